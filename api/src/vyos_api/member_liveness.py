"""Determines which members are alive, from their own reports in the status of a VyosCluster.

An agent updates its status entry only when something changes, so the entry of a dead agent stays and may be wrong. A
member is alive if it has reported and no living member reports it as dead. This definition is circular, so `living`
starts with the members that no member reports as dead. Members that these members report as dead are dead, and the
reports of dead members are ignored. Failover does not depend on this; it uses heartbeats.
"""

from __future__ import annotations

import dataclasses
import datetime
from collections.abc import Collection, Iterable, Mapping

from vyos_api.models.status import NodeStatus, ProblemStatus
from vyos_api.states_and_reasons import AWAY, Liveness, ProblemKind


@dataclasses.dataclass(frozen=True, slots=True)
class Death:
    """A report that `subject` has been dead since `since_ms`."""

    reporter: str
    subject: str
    since_ms: int


def living(reporters: Collection[str], deaths: Iterable[Death], dead_ms: int) -> frozenset[str]:
    """Return the living members among those that have a status entry (`reporters`)."""
    reports = _valid_reports(reporters, deaths, dead_ms)
    alive: set[str] = set()
    dead: set[str] = set()
    undecided = set(reporters)
    while undecided:
        cleared = {m for m in undecided if all(reporter in dead for reporter, subject in reports if subject == m)}
        if cleared:
            alive |= cleared
            dead |= {subject for reporter, subject in reports if reporter in cleared and subject in undecided}
        else:
            # Members report each other as dead in a cycle. The author of the newest report outlived the others.
            cycle = {pair: at for pair, at in reports.items() if set(pair) <= undecided}
            dead.add(max(cycle, key=lambda pair: (cycle[pair], pair))[1])
        undecided -= alive | dead
    return frozenset(alive)


def _valid_reports(reporters: Collection[str], deaths: Iterable[Death], dead_ms: int) -> dict[tuple[str, str], int]:
    """Return the reports that count. If two members report each other as dead, only a much later report counts.

    A report that is more than two dead intervals later is from the survivor. If the reports are closer together, both
    members may be alive, in a partitioned network.
    """
    at = {
        (d.reporter, d.subject): d.since_ms
        for d in deaths
        if d.reporter != d.subject and d.reporter in reporters and d.subject in reporters
    }
    return {
        (reporter, subject): since
        for (reporter, subject), since in at.items()
        if since > at.get((subject, reporter), -1 << 62) + 2 * dead_ms
    }


def deaths(entries: Mapping[str, NodeStatus], absent: Collection[str]) -> list[Death]:
    """Return the members' reports of dead peers. A peer that has left counts as dead.

    `absent` are members whose agent does not run, or cannot report, according to Kubernetes. A restarted member has
    never heard a member that died before the restart. Its "Unheard" therefore counts like "Dead", unless a member that
    all others hear still hears the unheard member. If neither of two members hears the other, both may be alive in the
    two parts of a partition. Then neither report counts, unless Kubernetes reports the unheard member as absent.
    """
    away = {(r, d.name): d for r, entry in entries.items() for d in entry.problems or () if is_away(d)}
    unheard = {pair for pair, d in away.items() if d.state == Liveness.UNHEARD and pair[1] in entries}
    vanished = {subject for reporter, subject in unheard if (subject, reporter) not in away}
    reports = [Death(r, s, milliseconds(d.since)) for (r, s), d in away.items() if d.state != Liveness.UNHEARD]
    for reporter, subject in sorted(unheard):
        reverse = away.get((subject, reporter))
        since_ms = milliseconds(away[reporter, subject].since)
        if reverse is None:
            counts = all((witness, subject) in away for witness in entries.keys() - vanished - {subject})
        else:
            counts = subject in absent
            if not counts and reverse.state != Liveness.UNHEARD:
                reports.append(Death(reporter, subject, milliseconds(reverse.since)))
        if counts:
            reports.append(Death(reporter, subject, since_ms))
    return reports


def milliseconds(timestamp: str | None) -> int:
    """Convert an RFC 3339 timestamp to milliseconds since 1970; 0 if it is missing or invalid."""
    try:
        return int(datetime.datetime.fromisoformat(timestamp or "").timestamp() * 1000)
    except ValueError:
        return 0


def is_away(problem: ProblemStatus) -> bool:
    """Return whether a problem says that the heartbeats of another member do not arrive."""
    return problem.kind == ProblemKind.PEER and problem.state in AWAY


def misses(entry: NodeStatus, member: str) -> bool:
    """Return whether a member reports that the heartbeats of `member` do not arrive."""
    return any(is_away(d) and d.name == member for d in entry.problems or ())
