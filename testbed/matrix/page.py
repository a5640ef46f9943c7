"""Fills page.template with the outcomes of one complete run. Every statement about the results is computed here."""

from __future__ import annotations

import string
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from testbed.matrix import faults, picture
from testbed.matrix.comparison import COMPARED, WINDOW_S, Outcomes, Service, sections, service
from testbed.matrix.faults import PAIR, Row
from testbed.matrix.systems import SYSTEMS, Recommended
from testbed.matrix.trial import NOTICED_S, Outcome
from testbed.programs import packages
from vyos_api import __version__

TEMPLATE = Path(__file__).with_name("page.template")


def write(outcomes: Outcomes, commit: str, directory: Path) -> Path:
    """Write matrix.md and its picture, and return the path of the page."""
    picture.draw(outcomes, directory / "matrix.svg")
    ours = {system: outcomes[system] for system, kind in SYSTEMS.items() if kind.is_ours}
    text = string.Template(TEMPLATE.read_text()).substitute(
        summary=_summary(outcomes),
        configurations=_configurations(ours),
        not_kept=_not_kept(ours),
        figures=_figures(outcomes),
        window_s=WINDOW_S,
        limit_s=Recommended.limit_s,
        noticed_s=f"{NOTICED_S:g}",
        date=time.strftime("%Y-%m-%d"),
        version=__version__,
        commit=commit,
        keepalived=packages.version("keepalived"),
    )
    path = directory / "matrix.md"
    path.write_text(text)
    return path


def _summary(outcomes: Outcomes) -> str:
    common = set.intersection(*(set(outcomes[system]) for system in COMPARED))
    rows = [row for row in common if faults.able(row, PAIR)]
    served = {system: sum(service(row, outcomes[system][row]) is Service.SERVED for row in rows) for system in COMPARED}
    return (
        f"Of the faults that all systems have, {len(rows)} leave a router that can serve. Clients are served in "
        f"**{served['gateway']}** of them with VyosCluster, in **{served['keepalived']}** with one instance of "
        f"keepalived, and in **{served['sync-group']}** with its sync group, or **{served['scripts']}** "
        "with two more scripts."
    )


def _configurations(ours: Outcomes) -> str:
    lines = []
    for system, by_row in ours.items():
        right = sum(not outcome.marks for outcome in by_row.values())
        lines.append([f"{SYSTEMS[system].title} (`{system}`)", f"{right} of {len(by_row)}"])
    return _table(["configuration", "right rows"], lines)


def _not_kept(ours: Outcomes) -> str:
    items = [
        f"* `{system}={faults.name(row)}`: {', '.join(outcome.marks)}; clients lost {outcome.lost_s:g} s."
        for system, by_row in ours.items()
        for row, outcome in by_row.items()
        if outcome.marks
    ]
    return "\n".join(["These rows are not right:\n", *items]) if items else "All rows were right in this run."


def _figures(outcomes: Outcomes) -> str:
    lines = (
        [str(fault), *(_cell((fault,), outcomes[system].get((fault,))) for system in COMPARED)]
        for labels in sections().values()
        for fault in labels
    )
    return _table(["fault", *COMPARED.values()], lines)


def _cell(row: Row, outcome: Outcome | None) -> str:
    if outcome is None:
        return "–"
    lost = f"**{outcome.lost_s:g}**" if service(row, outcome) is Service.NOT_SERVED else f"{outcome.lost_s:g}"
    return f"{lost} ({outcome.repair_lost_s:g})" if outcome.repair_lost_s else lost


def _table(headings: Sequence[str], lines: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in (headings, ["---"] * len(headings), *lines))
