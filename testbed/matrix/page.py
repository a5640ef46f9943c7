"""Fills page.template with the outcomes of one complete run. Every statement about the results is computed here."""

from __future__ import annotations

from pathlib import Path

import yaml

from testbed import measurements
from testbed.matrix import faults, picture
from testbed.matrix.comparison import (
    COMPARED,
    LEVEL_S,
    LOSS_TRIALS,
    WINDOW_S,
    Outcomes,
    Service,
    leader,
    sections,
    service,
)
from testbed.matrix.faults import PAIR, Row
from testbed.matrix.systems import SYSTEMS, Recommended
from testbed.matrix.trial import NOTICED_S, Outcome
from testbed.measurements import table
from testbed.programs import packages
from vyos_api import __version__

TEMPLATE = Path(__file__).with_name("page.template")
HEALABLE: list[Row] = [(fault,) for fault in faults.SINGLES if faults.able([fault], PAIR)]
"""The single faults that leave a router that can serve."""


def write(outcomes: Outcomes, commit: str, results: Path, root: Path) -> Path:
    """Write the report and its picture below `root`, and return the report's path. `results` has the rows' files."""
    picture.draw(outcomes, measurements.plot_path("faults", root))
    ours = {system: outcomes[system] for system, kind in SYSTEMS.items() if kind.is_ours}
    spec = yaml.safe_load(_used_file(results, "gateway", "cluster.yaml"))["spec"]
    fields = {
        "summary": _summary(outcomes),
        "differences": _differences(outcomes),
        "level_s": f"{LEVEL_S:g}",
        "spec": yaml.safe_dump({"spec": spec}, sort_keys=False, default_flow_style=None).strip(),
        "keepalived_conf": _used_file(results, "keepalived", "keepalived.conf"),
        "keepalived_setup": _used_file(results, "keepalived", "setup.sh"),
        "configurations": _configurations(ours),
        "not_kept": _not_kept(ours),
        "figures": _figures(outcomes),
        "trials": f"With 50 % loss, the figures of both systems are medians of {LOSS_TRIALS}. Other rows ran once.",
        "repeated": _repeated(outcomes),
        "window_s": WINDOW_S,
        "limit_s": Recommended.limit_s,
        "noticed_s": f"{NOTICED_S:g}",
        "provenance": measurements.provenance(commit),
        "version": __version__,
        "keepalived": packages.version("keepalived"),
    }
    return measurements.write("faults", TEMPLATE, fields, root)


def _used_file(results: Path, system: str, name: str) -> str:
    """Return a file with which r1 has run. It is the same in all rows."""
    return (results / system / "r1:off" / "r1" / name).read_text().strip()


def _summary(outcomes: Outcomes) -> str:
    services = {system: [service(row, outcomes[system][row]) for row in HEALABLE] for system in COMPARED}
    leaders = [leader(row, outcomes) for row in HEALABLE]
    return (
        f"Of the {len(faults.SINGLES)} single faults, {len(HEALABLE)} leave a router that can serve. "
        f"Clients are served in **{services['gateway'].count(Service.SERVED)}** of them with VyosCluster, "
        f"and in **{services['keepalived'].count(Service.SERVED)}** with keepalived.\n"
        f"keepalived is better in {leaders.count('keepalived')}, level in {leaders.count(None)}, "
        f"and worse in {leaders.count('gateway')}."
    )


def _differences(outcomes: Outcomes) -> str:
    lines = []
    for better in reversed(COMPARED):
        for heading, labels in sections().items():
            for fault, label in labels.items():
                row = (fault,)
                if row in HEALABLE and leader(row, outcomes) == better:
                    losses = (f"{outcomes[system][row].lost_s:g} s" for system in COMPARED)
                    lines.append([f"{heading}: {label}", *losses, COMPARED[better]])
    return table(["fault", *COMPARED.values(), "better"], lines) if lines else "There are none in this run."


def _configurations(ours: Outcomes) -> str:
    lines = []
    for system, by_row in ours.items():
        right = sum(not outcome.marks for outcome in by_row.values())
        lines.append([f"{SYSTEMS[system].title} (`{system}`)", f"{right} of {len(by_row)}"])
    return table(["configuration", "right rows"], lines)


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
        [str(fault), *(_cell((fault,), outcomes[system][(fault,)]) for system in COMPARED)]
        for labels in sections().values()
        for fault in labels
    )
    return table(["fault", *COMPARED.values()], lines)


def _cell(row: Row, outcome: Outcome) -> str:
    lost = f"**{outcome.lost_s:g}**" if service(row, outcome) is Service.NOT_SERVED else f"{outcome.lost_s:g}"
    return f"{lost} ({outcome.repair_lost_s:g})" if outcome.repair_lost_s else lost


def _repeated(outcomes: Outcomes) -> str:
    lines = (
        [faults.name(row), *(", ".join(f"{s:g}" for s in outcomes[system][row].trials_lost_s) for system in COMPARED)]
        for row in HEALABLE
        if outcomes["gateway"][row].trials_lost_s
    )
    introduction = "These are the trials of the medians. Clients count as served only if they were in each."
    return f"\n{introduction}\n\n{table(['fault', *COMPARED.values()], lines)}\n"
