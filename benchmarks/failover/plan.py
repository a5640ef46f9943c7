"""Decides which failovers and which costs at rest to measure, and in which order.

A run consists of rounds. The systems take turns in them, so that a busy period of the machine affects all.
"""

from __future__ import annotations

import dataclasses
import itertools
import random
from collections.abc import Sequence

from benchmarks.failover.systems import SYSTEMS
from benchmarks.failover.words import SETTINGS, Fault

MAIN_SETTING = "B"
"""The setting with all faults. The others have only a power-off, whose outage follows the intervals."""
COMPARED = (("vyoscluster", "keepalived-v3", "heartbeat"), ("vyoscluster", "keepalived-v3"))
"""The systems in alternate rounds of failovers. heartbeat's trials take longest, and half as many show that it is
slower. keepalived-newest differs from keepalived-v3 only in its costs."""
UNSTABLE = {("heartbeat", "C")}
"""At 30 ms, heartbeat declares its living peer dead, and then both routers keep the address."""
ROUND = 2
"""Number of trials of each fault in a job."""
AT_REST = (("A", 1), ("B", 1), ("C", 1), ("B", 10))
"""Settings and numbers of groups."""


@dataclasses.dataclass(frozen=True, slots=True)
class Job:
    """Trials of one system, without a restart between them if possible."""

    system: str
    setting: str
    wanted: tuple[Fault, ...] = ()
    links: int = 1
    groups: int = 1
    rests: int = 0
    """How often the costs at rest are measured, one time after another."""

    def __str__(self) -> str:
        what = ", ".join(dict.fromkeys(self.wanted)) or f"at rest with {self.groups} group(s)"
        return f"{self.system}, setting {self.setting}, {what}"


def failovers(n: int, systems: Sequence[str], settings: Sequence[str], faults: Sequence[Fault]) -> list[Job]:
    """Return the jobs for n trials of each fault. An empty sequence selects what the page shows."""
    plan: list[Job] = []
    for done, compared in zip(range(0, n, ROUND), itertools.cycle(COMPARED)):
        jobs, count = [], min(ROUND, n - done)
        for setting in settings or SETTINGS:
            wanted = faults or (list(Fault) if settings or setting == MAIN_SETTING else [Fault.POWER_OFF])
            for system in _stable(systems or compared, setting):
                two = tuple(f for f in wanted if f is Fault.LINK_CUT and SYSTEMS[system].second_link)
                one_link = tuple(f for f in wanted if f not in two)
                jobs += [Job(system, setting, part * count, links) for links, part in ((1, one_link), (2, two)) if part]
        random.shuffle(jobs)
        plan += sorted(jobs, key=lambda job: -len(job.wanted))  # no lane should begin a long job last
    return plan


def rests(n: int, systems: Sequence[str], settings: Sequence[str]) -> list[Job]:
    """Return the jobs for n measurements of each cost at rest. An empty sequence selects all."""
    cases = [(setting, groups) for setting, groups in AT_REST if not settings or setting in settings]
    return [
        Job(system, setting, groups=groups, rests=n)
        for setting, groups in cases
        for system in _stable(systems or [*SYSTEMS], setting)
        if systems or setting == MAIN_SETTING or system != "keepalived-newest"  # the intervals affect both alike
    ]


def _stable(systems: Sequence[str], setting: str) -> list[str]:
    return [system for system in systems if (system, setting) not in UNSTABLE]
