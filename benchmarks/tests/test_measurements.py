"""The figures with loss are medians, a report names wrong rows in words, and docs/measurements.md joins the reports."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from testbed import measurements
from testbed.matrix import comparison, faults, trial
from testbed.matrix.healthy.table import HealthyOwner
from testbed.matrix.judge import STEP_S, Finding, Mark, Outcome
from testbed.matrix.runner import Table
from testbed.matrix.smallest.table import SmallestManifest
from testbed.matrix.table import Faults
from testbed.paths import REPO
from testbed.programs import packages
from vyos_api import __version__

SEEN = "Something was noticed."


def outcome(lost_s: float, *marks: Mark) -> Outcome:
    return Outcome([Finding(mark, SEEN) for mark in marks], lost_s)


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


@pytest.mark.parametrize("table", [Faults(), HealthyOwner(), SmallestManifest()], ids=lambda table: table.report)
def test_a_summary_names_each_row_that_is_not_right_in_words(
    table: Table, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(packages, "version", lambda name: "1")
    for name in (
        "gateway=r1:off/r1/cluster.yaml",
        "keepalived=r1:off/r1/keepalived.conf",
        "keepalived=r1:off/r1/setup.sh",
    ):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("spec: {}")
    right, *wrong = table.select(table.everything)
    outcomes = {right: outcome(1)} | {row: outcome(1, Mark.MOVED) for row in wrong}
    summary, _ = table.write(outcomes, "0", tmp_path, tmp_path).read_text().split(measurements.SUMMARY_END)
    ours = [row for row in wrong if table.is_ours(row)]
    assert summary.count(SEEN) == len(ours)
    assert all(f"| {table.describe(row)} | {SEEN} |" in summary and f"`{row}`" not in summary for row in ours)


def test_the_page_names_the_version_and_the_machine_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copytree(REPO / measurements.RESULTS, tmp_path / measurements.RESULTS)
    (tmp_path / "docs").mkdir()
    template = tmp_path / "page.template"
    template.write_text("# Report\n\nEach row ran once, $provenance.\n\n$summary_end")
    monkeypatch.setattr(measurements, "REPO", tmp_path)
    for name in measurements.REPORTS:
        measurements.write(name, template, {"provenance": measurements.provenance("0badc0de")}, tmp_path)
    page = measurements.page()
    assert page.count(measurements.machine()) == page.count(f"VyosCluster {__version__}") == 1
    assert page.count("Each row ran once.") == len(measurements.REPORTS)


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
