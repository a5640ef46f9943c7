"""The cases of refused.yaml and traps.yaml."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import yaml

from api import objects
from vyos_api.models import v1alpha1
from vyos_api.schema.validation_errors import InvalidObject

HERE = Path(__file__).parent


@dataclasses.dataclass(frozen=True)
class Case:
    """An invalid object, and the fields that are rejected. The top of refused.yaml describes the attributes."""

    set: dict[str, Any]
    fields: list[str]
    api_fields: list[str] | None = None
    same_message: bool = True

    @property
    def about_status(self) -> bool:
        return any(path.startswith("status") for path in self.set)

    def object(self, good: dict[str, Any]) -> dict[str, Any]:
        return objects.changed(good, self.set)

    def model_errors(self) -> list[tuple[str, str]]:
        """Return the field and the message of each error that the models report."""
        try:
            v1alpha1.parse(self.object(objects.cluster("edge", status=objects.status())))
        except InvalidObject as error:
            return list(error.problems)
        return []

    def __str__(self) -> str:
        return str(self.set)[:100]


def load(name: str) -> list[Case]:
    return [Case(**case) for case in yaml.safe_load((HERE / name).read_text())]


REFUSED = load("refused.yaml")
TRAPS = load("traps.yaml")
