"""The table of faults: its rows on each system, and its report. Every statement about the results is computed here."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import os
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import yaml

from testbed import measurements
from testbed.matrix import comparison, faults, judge, picture, trial
from testbed.matrix.comparison import COMPARED, Outcomes, Service, leader, sections, service
from testbed.matrix.faults import PAIR, Row
from testbed.matrix.judge import NOTICED_S, Outcome
from testbed.matrix.runner import Table
from testbed.matrix.site import DaemonSite, site
from testbed.matrix.systems import SYSTEMS, Recommended
from testbed.measurements import table
from testbed.programs import packages
from vyos_api import __version__

HEALABLE: list[Row] = [(fault,) for fault in faults.SINGLES if faults.able([fault], PAIR)]
"""The single faults that leave a router that can serve."""


class Case(NamedTuple):
    """Faults on one of SYSTEMS."""

    system: str
    faults: Row
    repeat: int = 0
    """A repeat measures only the outage again."""

    def __str__(self) -> str:
        return f"{self.system}={faults.name(self.faults)}" + (f".{self.repeat}" if self.repeat else "")


@dataclasses.dataclass
class Faults(Table[Case, DaemonSite]):
    watch_s: float = trial.WATCH_S

    report = "faults"
    template = Path(__file__).with_name("page.template")
    everything = (
        "gateway,plain,keepalived=singles",
        "ipv6,virtual-mac,fast,three,second-lan=ports",
        "gateway=hard",
        "gateway=traps",
        "gateway=random",
    )
    sites = 7 * len(os.sched_getaffinity(0))  # a site at rest needs about 3 % of a processor
    has_machines = False

    def matching(self, pattern: str) -> list[Case]:
        """A pattern has the form [SYSTEM,...=]ROWS."""
        names, _, text = pattern.rpartition("=")
        rows = faults.select(f"random:{secrets.randbelow(10**9)}" if text == "random" else text)
        cases = []
        for name in (names or "gateway").split(","):
            if name not in SYSTEMS:
                raise ValueError(f"there is no system {name}: use {', '.join(SYSTEMS)}")
            cases += [Case(name, row) for row in rows if all(map(SYSTEMS[name].has_part, row))]
        if not cases:
            raise ValueError(f"{pattern} matches no row: these systems do not have what the faults break")
        return cases

    def repeats(self, row: Case) -> list[Case]:
        return [row._replace(repeat=number) for number in range(1, comparison.trials(row.system, row.faults))]

    def combine(self, outcomes: Mapping[Case, Outcome]) -> Mapping[Case, Outcome]:
        return {
            row: comparison.combined([outcome, *filter(None, map(outcomes.get, self.repeats(row)))])
            for row, outcome in outcomes.items()
            if not row.repeat
        }

    def is_ours(self, row: Case) -> bool:
        return SYSTEMS[row.system].is_ours

    def site(self, row: Case, directory: Path, layers: Sequence[Path]) -> contextlib.AbstractContextManager[DaemonSite]:
        return site(directory, SYSTEMS[row.system])

    def judge(self, row: Case, site: DaemonSite) -> Outcome:
        judge.await_service(site)
        return (trial.run_outage if row.repeat else trial.run)(site, row.faults, self.watch_s)

    def describe(self, row: Case) -> str:
        return f"{'. '.join(map(comparison.in_words, row.faults))}. Tried with {SYSTEMS[row.system].title}."

    def fields(self, outcomes: Mapping[Case, Outcome], results: Path, root: Path) -> dict[str, object]:
        by_system: dict[str, dict[Row, Outcome]] = collections.defaultdict(dict)
        for row, outcome in outcomes.items():
            by_system[row.system][row.faults] = outcome
        picture.draw(by_system, measurements.plot_path(self.report, root))
        spec = yaml.safe_load(_used_file(results, "gateway", "cluster.yaml"))["spec"]
        return {
            "singles": len(faults.SINGLES),
            "healable": len(HEALABLE),
            "summary": _summary(by_system),
            "differences": _differences(by_system),
            "level_s": f"{comparison.LEVEL_S:g}",
            "spec": yaml.safe_dump({"spec": spec}, sort_keys=False, default_flow_style=None).strip(),
            "keepalived_conf": _used_file(results, "keepalived", "keepalived.conf"),
            "keepalived_setup": _used_file(results, "keepalived", "setup.sh"),
            "configurations": _configurations(by_system),
            "figures": _figures(by_system),
            "trials": comparison.LOSS_TRIALS,
            "repeated": _repeated(by_system),
            "window_s": comparison.WINDOW_S,
            "limit_s": Recommended.limit_s,
            "noticed_s": f"{NOTICED_S:g}",
            "version": __version__,
            "keepalived": packages.version("keepalived"),
        }


def _used_file(results: Path, system: str, name: str) -> str:
    """Return a file with which r1 has run. It is the same in all rows."""
    return (results / f"{system}=r1:off" / "r1" / name).read_text().strip()


def _summary(outcomes: Outcomes) -> str:
    leaders = [leader(row, outcomes) for row in HEALABLE]
    lines = []
    for system, title in COMPARED.items():
        served = [service(row, outcomes[system][row]) for row in HEALABLE].count(Service.SERVED)
        lines.append([title, f"**{served}**", str(leaders.count(system)), str(leaders.count(None))])
    return table(["system", "faults in which it serves the clients", "is better", "is level"], lines)


def _differences(outcomes: Outcomes) -> str:
    lines = [
        [comparison.in_words(*row), *(f"{outcomes[system][row].lost_s:g} s" for system in COMPARED), COMPARED[better]]
        for better in reversed(COMPARED)
        for row in HEALABLE
        if leader(row, outcomes) == better
    ]
    return table(["fault", *COMPARED.values(), "better"], lines) if lines else "There are none in this run."


def _configurations(outcomes: Outcomes) -> str:
    lines = []
    for system, kind in SYSTEMS.items():
        if kind.is_ours:
            right = sum(not outcome.findings for outcome in outcomes[system].values())
            lines.append([f"{kind.title} (`{system}`)", f"{right} of {len(outcomes[system])}"])
    return table(["configuration", "right rows"], lines)


def _figures(outcomes: Outcomes) -> str:
    rows = [(fault,) for labels in sections().values() for fault in labels]
    lines = (
        [faults.name(row), *(cell for system in COMPARED for cell in _cells(row, outcomes[system][row]))]
        for row in rows
    )
    return table(["fault", *(heading for title in COMPARED.values() for heading in (title, "its repair"))], lines)


def _cells(row: Row, outcome: Outcome) -> tuple[str, str]:
    lost = f"**{outcome.lost_s:g}**" if service(row, outcome) is Service.NOT_SERVED else f"{outcome.lost_s:g}"
    return lost, f"{outcome.repair_lost_s:g}"


def _repeated(outcomes: Outcomes) -> str:
    lines = (
        [faults.name(row), *(", ".join(f"{s:g}" for s in outcomes[system][row].trials_lost_s) for system in COMPARED)]
        for row in HEALABLE
        if outcomes["gateway"][row].trials_lost_s
    )
    return table(["fault", *COMPARED.values()], lines)
