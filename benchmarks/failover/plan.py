"""Decides what to measure, and in which order.

A run consists of rounds. Each round has a job for each system and setting, so that a quiet or busy period of the
machine does not affect only one system.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
import random
from collections.abc import Iterable, Iterator, Mapping, Sequence

from benchmarks.failover.systems import SYSTEMS
from benchmarks.failover.words import SETTINGS, STORMS, Fault

ROUND, LONG_ROUND, LONG_MS = 2, 1, 10_000
"""Number of trials of each fault in a round. It is 1 if the dead interval is long: such a round takes minutes, and the
run ends only with its last job."""
BENCH_N, DEFAULTS_N = {"A": 4, "B": 12, "C": 12, "D3": 20}, {"default": 5}
"""Number of trials of each fault, by setting."""
VRRP3 = ("keepalived-v3", "keepalived-newest")
LOUD = {(system, "C") for system in VRRP3}
"""Systems and settings that disturb other lanes after a freeze, and while several instances start. At 10 ms, two
keepalived masters send advertisements as fast as they can. In other lanes, up to 14 probes were then over 20 ms late.
"""
GROUPS = (1, 10, 32)
"""Numbers of groups for which the costs at rest are measured."""
CLUSTERS = (1, 10, 50, 200)
"""The same for clusters of one group each, with keepalive intervals of a second or more."""
LARGE_MEMBERS, LARGE_GROUPS = (2, 4, 8, 16, 32, 64), (8, 32)
REST_LANES = 2
"""Fewer than for trials, because these measure CPU time."""


@dataclasses.dataclass(frozen=True, slots=True)
class Job:
    """Trials of one system, without a restart between them if possible."""

    system: str
    setting: str
    links: int
    wanted: tuple[tuple[Fault, int], ...]
    round: int
    loud: bool
    """The job keeps a CPU busy and therefore disturbs other lanes: a storm, or LOUD."""

    def __str__(self) -> str:
        links = ", two links" if self.links > 1 else ""
        return f"{self.system} {self.setting}{links}, round {self.round + 1}"

    @property
    def trials(self) -> int:
        """Return the number of trials."""
        return sum(n for _, n in self.wanted)


@dataclasses.dataclass(frozen=True, slots=True)
class Rest:
    """A measurement of one system's costs at rest."""

    system: str
    setting: str
    groups: int
    separate: bool = False
    """Whether each group is a cluster, or a VRRP instance, of its own."""

    @property
    def loud(self) -> bool:
        """Whether it disturbs other lanes."""
        return (self.system, self.setting) in LOUD

    def __str__(self) -> str:
        return f"{self.system} {self.setting} at rest, {self.groups} {'clusters' if self.separate else 'groups'}"


@dataclasses.dataclass(frozen=True, slots=True)
class Large:
    """A measurement of one cluster with many members."""

    members: int
    groups: int
    simulated: bool = False

    def __str__(self) -> str:
        return f"{self.members} {'simulated ' if self.simulated else ''}members, {self.groups} groups"


Work = Job | Rest | Large


@dataclasses.dataclass(frozen=True, slots=True)
class Limits:
    """The systems, settings, faults and sizes that the user selected. If empty, all."""

    systems: Sequence[str] = ()
    settings: Sequence[str] = ()
    faults: Sequence[Fault] = ()
    n: int | None = None
    groups: Sequence[int] = ()
    clusters: Sequence[int] = ()

    def has(self, system: str, setting: str) -> bool:
        """Return True if the user selected this system and setting, and the system supports it."""
        if self.systems and system not in self.systems:
            return False
        return setting in SYSTEMS[system].settings and (not self.settings or setting in self.settings)


def jobs(counts: Mapping[str, int], limits: Limits) -> list[Job]:
    """Return all jobs of a run, ordered by round. The order within each round is random."""
    found: list[Job] = []
    for setting, n in counts.items():
        for system in SYSTEMS:
            if limits.has(system, setting):
                trials = dict.fromkeys(limits.faults, n) or _trials(system, setting, n)
                found += _rounds(system, setting, dict.fromkeys(trials, limits.n) if limits.n else trials)
    random.shuffle(found)
    return sorted(found, key=lambda job: job.round)


def parts(rests: Sequence[Rest], todo: Sequence[Job], lanes: int) -> list[tuple[list[Work], int]]:
    """Return groups of jobs, each with its number of lanes. The jobs that disturb others come last, one at a time."""
    found: list[tuple[list[Work], int]] = [
        ([rest for rest in rests if not rest.loud], min(REST_LANES, lanes)),
        ([job for job in todo if not job.loud], lanes),
        ([*(job for job in todo if job.loud), *(rest for rest in rests if rest.loud)], 1),
    ]
    return [(jobs, at_once) for jobs, at_once in found if jobs]


def rests(settings: Iterable[str], limits: Limits) -> list[Rest]:
    """Return all measurements at rest. They would add nothing at D3."""
    found = []
    chosen = limits.groups or limits.clusters
    groups, clusters = (limits.groups, limits.clusters) if chosen else (GROUPS, CLUSTERS)
    for setting, system in itertools.product(settings, SYSTEMS):
        if setting != "D3" and limits.has(system, setting):
            found += [Rest(system, setting, n) for n in groups]
            if system in ("vyoscluster", *VRRP3) and SETTINGS[setting].keepalive_ms >= 1_000:
                found += [Rest(system, setting, n, separate=n > 1) for n in clusters]
    return list(dict.fromkeys(found))


def large_parts(members: Sequence[int], groups: Sequence[int]) -> list[list[Large]]:
    """Return lists of clusters that run in parallel. No list has more daemons than the largest cluster."""
    found: list[list[Large]] = [[]]
    for size in itertools.product(sorted(members), groups):
        if sum(job.members for job in found[-1]) + size[0] > max(members):
            found.append([])
        found[-1].append(Large(*size))
    return [*found, [Large(max(members), n, simulated=True) for n in groups]]


def _trials(system: str, setting: str, n: int) -> dict[Fault, int]:
    """Return the number of trials for each fault."""
    ours = system == "vyoscluster"
    if setting == "D3":  # we publish a guarantee for this setting; the other systems show only the difference
        faults = (Fault.KILL, Fault.OOM, Fault.FREEZE, Fault.STOP, Fault.SWITCHOVER)
        return dict.fromkeys(faults, n) if ours else {Fault.KILL: 4, Fault.FREEZE: 4}
    found = dict.fromkeys((fault for fault in Fault if fault not in STORMS), n)
    if setting == "B":  # the others only get replayed frames, because these trials are long
        found |= dict.fromkeys(STORMS, 6) if ours else {Fault.REPLAYED: 2}
    return found


def _rounds(system: str, setting: str, trials: Mapping[Fault, int]) -> Iterator[Job]:
    size = LONG_ROUND if SETTINGS[setting].dead_ms > LONG_MS else ROUND
    for number in range(math.ceil(max(trials.values()) / size)):
        wanted = [(fault, min(size, n - number * size)) for fault, n in trials.items() if n > number * size]
        loud = [one for one in wanted if one[0] in STORMS or (one[0] is Fault.FREEZE and (system, setting) in LOUD)]
        cuts = [one for one in wanted if one[0] is Fault.LINK_CUT and SYSTEMS[system].second_link]
        for links, part in ((1, [one for one in wanted if one not in loud]), (1, loud), (2, cuts)):
            if part:
                yield Job(system, setting, links, tuple(part), number, part is loud)
