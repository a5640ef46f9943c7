"""Random status entries that the CRD's schema admits."""

from __future__ import annotations

from typing import Any

from hypothesis import strategies as st

from vyos_api.condition_reasons import DegradedReason, FailoverReason, ProgrammedReason, VerifiedReason
from vyos_api.problem_kinds import AddressProblem, FailoverEffect, ProblemKind
from vyos_api.schema import crd
from vyos_api.states import Liveness, Reason, State, WitnessState

YEAR_ZERO = "0000-01-01T00:00:00Z"
TIMES = (
    YEAR_ZERO,
    "0001-01-01T00:00:00+23:59",
    "9999-12-31T23:59:59-23:59",
    "2026-11-24t12:00:00z",
    "2026-11-24T12:00:00Z",
    "2026-11-24T12:00:00.123456789+99:99",
)
NAMES = ("node1", "node2", "node3", "cluster", "eth0", "192.168.0.123/24/eth0", "fe80::/", "", "\0\x85\uffff\N{FIRE}")
KNOWN = {
    "kind": [*ProblemKind],
    "state": [*State, *Liveness, *AddressProblem, *VerifiedReason, *ProgrammedReason],
    "effect": [*FailoverEffect],
    "reason": [*DegradedReason, *FailoverReason, *Reason],
    "witness": [*WitnessState],
}
"""Texts that mean something to the operator, by field. Chance would not find them."""


def admitted(schema: dict[str, Any], field: str = "") -> st.SearchStrategy[Any]:
    match schema:
        case {"type": "object", "properties": properties}:
            optional = {name: admitted(inner, name) for name, inner in properties.items()}
            required = {name: optional.pop(name) for name in schema.get("required", ())}
            return st.fixed_dictionaries(required, optional=optional) | st.fixed_dictionaries(required | optional)
        case {"type": "array"}:
            return st.lists(admitted(schema["items"]), max_size=min(3, schema["maxItems"]))
        case {"type": "integer"}:
            return st.integers(schema["minimum"], schema.get("maximum", 2**63 - 1))
        case {"type": "boolean"}:
            return st.booleans()
        case {"format": "date-time"}:
            return st.sampled_from(TIMES)
        case {"pattern": pattern}:
            return st.from_regex(pattern, fullmatch=True)
    texts = [*map(str, KNOWN.get(field, NAMES)), "x" * schema["maxLength"]]
    return (st.sampled_from(texts) | st.text()).map(lambda text: text[: schema["maxLength"]])


_STATUS = crd.schema()["properties"]["status"]["properties"]
NODE_ENTRIES = admitted(_STATUS["nodes"]["items"])
GROUP_ENTRIES = admitted(_STATUS["groups"]["items"])
