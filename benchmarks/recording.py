"""The results of one run, and their files in build/. README.md explains the fields."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path
from typing import Any

from testbed.paths import REPO
from testbed.shell import TestbedError

Row = dict[str, Any]
BUILD = REPO / "build"
FILES = {
    "run": "bench-run.json",
    "failover": "bench.json",
    "trials": "bench-trials.json",
    "rest": "bench-rest.json",
    "gateway": "bench-gateway.json",
    "takeover": "bench-takeover.json",
}


@dataclasses.dataclass(slots=True)
class Results:
    """What a run has measured so far."""

    run: Row
    failover: list[Row] = dataclasses.field(default_factory=list)
    trials: list[Row] = dataclasses.field(default_factory=list)
    """The trials of which `failover` has the medians."""
    rest: list[Row] = dataclasses.field(default_factory=list)
    gateway: list[Row] = dataclasses.field(default_factory=list)
    takeover: list[Row] = dataclasses.field(default_factory=list)

    def save(self, directory: Path = BUILD) -> None:
        """Write all files, including empty ones, so that none of an earlier run remains."""
        directory.mkdir(exist_ok=True)
        for field, name in FILES.items():
            new = directory / f"{name}.new"
            new.write_text(json.dumps(getattr(self, field), indent=1) + "\n")
            new.replace(directory / name)

    @classmethod
    def load(cls, directory: Path = BUILD) -> Results:
        """Read the files of the last run. Raises TestbedError if one is missing."""
        try:
            return cls(**{field: json.loads((directory / name).read_text()) for field, name in FILES.items()})
        except FileNotFoundError as error:
            raise TestbedError(f"there is no {error.filename}: run make bench first") from None
