"""The page's list of where we are behind follows from the results."""

from __future__ import annotations

import pytest

from benchmarks.report import comparisons
from benchmarks.results import Results


def behind(field: str, ours: list[int], theirs: list[int]) -> str:
    trial = {"trial": "survival", "fault": "kill", "survived": 1, "stall_ms": 1}
    systems = {"vyoscluster": ours, "keepalived-best": theirs}
    rows = [trial | {"system": system, field: value} for system, values in systems.items() for value in values]
    return "".join(comparisons.behind(comparisons.sections(Results({}, gateway=rows))["connections"]))


@pytest.mark.parametrize(
    ("field", "theirs", "listed"),
    [
        ("stall_ms", [10, 39, 99], True),
        ("stall_ms", [10, 45, 99], False),
        ("stall_ms", [70, 80, 90], False),
        ("survived", [10, 61, 99], True),
        ("survived", [10, 55, 99], False),
        ("survived", [10, 20, 30], False),
    ],
)
def test_a_case_is_listed_if_their_median_beats_our_best_trial(field: str, theirs: list[int], listed: bool) -> None:
    text = behind(field, [40, 50, 60], theirs)
    assert f"50 against {theirs[1]} (keepalived)" in text if listed else not text
