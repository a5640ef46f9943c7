"""The figures with loss are medians, and a report rewrites only its own part of docs/measurements.md."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from testbed import measurements
from testbed.matrix import comparison, faults, trial
from testbed.matrix.hosts import STEP_S
from testbed.matrix.trial import Mark, Outcome
from testbed.paths import REPO


def outcome(lost_s: float, *marks: Mark) -> Outcome:
    return Outcome(list(marks), holders=["r2"], lost_s=lost_s, reported=[])


@pytest.mark.parametrize("system", comparison.COMPARED)
def test_only_the_compared_figures_with_loss_have_five_trials(system: str) -> None:
    repeated = {fault for fault in faults.SINGLES if comparison.trials(system, (fault,)) == 5}
    assert repeated == {row[0] for row in faults.select("*:loss")}
    assert comparison.trials(system, faults.parse("r1.lan:loss+r2.lan:silent")) == 1


def test_a_row_has_the_median_outage_of_its_trials() -> None:
    row = comparison.combined([outcome(lost_s) for lost_s in (9, 3, 4, 14, 2)])
    assert (row.lost_s, row.marks) == (4, [])


def test_a_median_does_not_hide_a_trial_without_service() -> None:
    assert comparison.combined([outcome(3), outcome(40, Mark.UNSERVED), outcome(4)]).marks == [Mark.UNSERVED]


@pytest.mark.parametrize(("lost", "until_s"), [({0, 1, 2, 100}, 0.4), ({0, 1, 2, 99, 100}, 20)])
def test_a_single_lost_ping_counts_but_does_not_prolong_an_outage(lost: set[int], until_s: float) -> None:
    pings = [(step * STEP_S, step not in lost) for step in range(120)]
    assert trial.loss_of([pings], since_s=0) == pytest.approx((len(lost) * STEP_S, until_s))


def test_a_report_rewrites_only_its_own_section(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    before = measurements.page()
    shutil.copytree(REPO / measurements.RESULTS, tmp_path / measurements.RESULTS)
    (tmp_path / "docs").mkdir()
    template = tmp_path / "page.template"
    template.write_text("# Faults\n\n$figure, see [limits](${docs}limits.md).\n\n$summary_end\n## All figures\n")
    monkeypatch.setattr(measurements, "REPO", tmp_path)
    measurements.write("faults", template, {"figure": "1 s"}, tmp_path)
    section, _, others = (tmp_path / measurements.PAGE).read_text().partition("## Routine events")
    assert "\n## Faults\n\n1 s, see [limits](limits.md).\n" in section
    assert "## All figures" not in section
    assert others == before.partition("## Routine events")[2] != ""
