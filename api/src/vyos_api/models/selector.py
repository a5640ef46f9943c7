"""The model of a label selector (`spec.groups[].namespaceSelector`), as everywhere in Kubernetes."""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from vyos_api import limits
from vyos_api.agent import node_config
from vyos_api.schema.cel_rules import Rule
from vyos_api.schema.field_types import ApiModel, Many, Ordered

Value = Annotated[str, Field(max_length=limits.LABEL_VALUE)]


class Requirement(ApiModel):
    """A requirement for one label."""

    key: Annotated[str, Field(min_length=1, max_length=limits.LABEL_KEY)]
    """The name of the label."""
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]
    """How the label relates to the values."""
    values: Annotated[Many[Value], Field(max_length=limits.LABEL_VALUES), Ordered] = ()
    """The values for In and NotIn."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            cel="(self.operator in ['In', 'NotIn']) == (self.values.size() > 0)",
            message="In and NotIn need values, and the other operators take none",
            at=".values",
            holds=lambda r: (r.operator in ("In", "NotIn")) == bool(r.values),
        ),
    )


class LabelSelector(ApiModel):
    """Selects the objects that meet all of its requirements."""

    match_labels: Annotated[dict[str, Value], Field(max_length=limits.REQUIREMENTS)] | None = None
    """Labels that must have these values."""
    match_expressions: Annotated[Many[Requirement], Field(max_length=limits.REQUIREMENTS), Ordered] = ()
    """Further requirements."""

    def __hash__(self) -> int:
        return hash(frozenset(self.rendered()))

    def rendered(self) -> tuple[node_config.Requirement, ...]:
        """Return all requirements."""
        equal = (node_config.Requirement(key, "In", (value,)) for key, value in (self.match_labels or {}).items())
        return (*equal, *(node_config.Requirement(r.key, r.operator, r.values) for r in self.match_expressions))
