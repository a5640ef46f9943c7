"""The page's list of where we are behind follows from the results."""

from __future__ import annotations

import random
from collections.abc import Sequence

import pytest

from benchmarks.recording import Results
from benchmarks.report import comparisons, summary
from benchmarks.report.comparisons import Verdict


def verdict(field: str, ours: Sequence[float], theirs: Sequence[float], control: float = 0) -> Verdict | None:
    trial = {"trial": "survival", "fault": "kill", "survived": None, "stall_ms": None}
    systems = {"vyoscluster": ours, "keepalived-best": theirs}
    rows = [trial | {"system": system, field: value} for system, values in systems.items() for value in values]
    rows.append(trial | {"system": "vyoscluster", "fault": "none", field: control})
    (comparison,) = comparisons.sections(Results({}, gateway=rows))["connections"]
    result = comparison.keepalived("both killed")
    assert any(comparisons.behind([comparison])) == (result is Verdict.BETTER)
    return result


@pytest.mark.parametrize(
    ("field", "theirs", "expected"),
    [
        ("stall_ms", [100, 200, 210], Verdict.BETTER),
        ("stall_ms", [100, 200, 990], Verdict.LEVEL),
        ("stall_ms", [700, 800, 810], Verdict.WORSE),
        ("stall_ms", [100], None),
        ("survived", [700, 800, 810], Verdict.BETTER),
        ("survived", [100, 200, 210], Verdict.WORSE),
    ],
)
def test_a_clear_lead_wins(field: str, theirs: list[int], expected: Verdict | None) -> None:
    assert verdict(field, [450, 500, 550], theirs) is expected


def test_a_lead_within_the_probes_floor_does_not_win() -> None:
    assert verdict("stall_ms", [0] * 3, [50] * 3) is Verdict.WORSE
    assert verdict("stall_ms", [0] * 3, [50] * 3, control=60) is Verdict.LEVEL
    assert verdict("stall_ms", [0] * 3, [10] * 3) is Verdict.LEVEL, "the client sends only every 20 ms"


def test_summary_has_a_column_for_each_system_and_names_who_leads() -> None:
    case = {
        comparisons.OURS: comparisons.Spread(median=30, least=25, most=38, n=8),
        "keepalived": comparisons.Spread(median=7, least=5, most=9, n=8),
    }
    compared = [comparisons.Comparison(comparisons.OUTAGE, {"link cut": case})]
    heading, _rule, *rows = summary.table(compared).splitlines()
    assert heading.endswith("| VyosCluster | keepalived |")
    (measured,) = (row for row in rows if not row.endswith("| – | – |"))
    assert measured.endswith("link cut | 30 ms | 7 ms |")
    (lead,) = summary.leads(compared)
    assert "keepalived" in lead
    assert "link cut (by 23 ms)" in lead


@pytest.mark.parametrize("n", [3, 4, 8, 10])
def test_equal_systems_rarely_have_a_winner(n: int) -> None:
    chance = random.Random(0)

    def trials() -> list[float]:
        return [chance.uniform(2_000, 3_000) for _ in range(n)]

    verdicts = [verdict("stall_ms", trials(), trials()) for _ in range(300)]
    assert verdicts.count(Verdict.LEVEL) > 0.93 * len(verdicts)
