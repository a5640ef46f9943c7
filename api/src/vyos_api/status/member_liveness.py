"""Determines which members are alive, from their own reports in the status of a VyosCluster.

An agent updates its status entry only when something changes, so the entry of a dead agent stays and may be wrong. A
member is alive if it has reported and no living member reports it as dead. This definition is circular, so `living`
starts with the members that no member reports as dead. Members that these members report as dead are dead, and the
reports of dead members are ignored. Failover does not depend on this; it uses heartbeats.

For example, r2 is down, and r1 reports that at 10:00. Then r1 dies, and its entry keeps saying that r2 is dead. r2
returns, and at 11:00 reports r1 as dead. The much later report is the survivor's, so only r2 is alive. Had both
reported at 10:00, the network would probably be partitioned, and both would count as alive.

A partition can also begin one direction at a time, as when a firewall rule reaches r2 at 10:00 and r1 at 11:00. The
reports are then the same as in the example. Only r2's Lease shows the difference: a dead agent does not renew it.

`deaths` extracts the reports from the status, and `living` judges them. A report's *subject* is the member that its
*reporter* does not hear.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING

from vyos_api.condition_reasons import AvailableReason, ConditionType
from vyos_api.problem_kinds import ProblemKind
from vyos_api.runtime.times import milliseconds
from vyos_api.states import AWAY, Liveness

if TYPE_CHECKING:  # a query of a daemon starts without the models
    from vyos_api.models.status import NodeStatus, ProblemStatus, Status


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
        suspected = {subject for reporter, subject in reports if reporter not in dead}
        cleared = undecided - suspected
        if cleared:
            alive |= cleared
            dead |= {subject for reporter, subject in reports if reporter in cleared and subject in undecided}
        else:
            # Members report each other as dead in a cycle. The author of the newest report outlived the others.
            cycle = [
                (since_ms, reporter, subject)
                for (reporter, subject), since_ms in reports.items()
                if reporter in undecided and subject in undecided
            ]
            _, _, newest_subject = max(cycle)
            dead.add(newest_subject)
        undecided -= alive | dead
    return frozenset(alive)


def _valid_reports(reporters: Collection[str], deaths: Iterable[Death], dead_ms: int) -> dict[tuple[str, str], int]:
    """Return the reports that count. If two members report each other as dead, only a much later report counts.

    A report that is more than two dead intervals later is from the survivor. If the reports are closer together, both
    members may be alive, in a partitioned network. The result has the time of each report, by reporter and subject.
    """
    reports = {}
    for death in deaths:
        both_have_entries = death.reporter in reporters and death.subject in reporters
        if both_have_entries and death.reporter != death.subject:
            reports[death.reporter, death.subject] = death.since_ms

    valid = {}
    for (reporter, subject), since_ms in reports.items():
        reverse_ms = reports.get((subject, reporter))
        if reverse_ms is None or since_ms > reverse_ms + 2 * dead_ms:
            valid[reporter, subject] = since_ms
    return valid


def deaths(entries: Mapping[str, NodeStatus], absent: Collection[str], seen_running: Collection[str]) -> list[Death]:
    """Return the members' reports of dead peers. A peer that has left counts as dead.

    `absent` are members whose agent does not run, or cannot report, according to Kubernetes. A restarted member has
    never heard a member that died before the restart. Its "Unheard" therefore counts like "Dead", unless a member that
    all others hear still hears the unheard member. If neither of two members hears the other, both may be alive in the
    two parts of a partition. Then neither report counts, unless Kubernetes reports the unheard member as absent.

    `seen_running` are members whose daemon is known to have run after a peer reported it as dead. If such a member
    misses that peer, too, the two are partitioned, however far apart their reports are.
    """
    away: dict[tuple[str, str], ProblemStatus] = {}  # by reporter and subject
    for reporter, entry in entries.items():
        for problem in entry.problems or ():
            if is_away(problem):
                away[reporter, problem.name] = problem

    # "Dead" and "Left" always count.
    reports = []
    unheard = set()
    for (reporter, subject), problem in away.items():
        if problem.state != Liveness.UNHEARD:
            since_ms = milliseconds(problem.since)
            reverse = away.get((subject, reporter))
            is_disproved = problem.state == Liveness.DEAD and subject in seen_running and subject not in absent
            if is_disproved and reverse is not None and reverse.state != Liveness.UNHEARD:
                # Opposite reports with the same time cancel each other in `living`.
                since_ms = min(since_ms, milliseconds(reverse.since))
            reports.append(Death(reporter, subject, since_ms))
        elif subject in entries:
            unheard.add((reporter, subject))

    # These members do not miss a peer that has never heard them, so their entries may be stale.
    vanished = {subject for reporter, subject in unheard if (subject, reporter) not in away}
    for reporter, subject in sorted(unheard):
        reverse = away.get((subject, reporter))
        since_ms = milliseconds(away[reporter, subject].since)
        if reverse is None:
            observers = entries.keys() - vanished - {subject}
            if all((observer, subject) in away for observer in observers):
                reports.append(Death(reporter, subject, since_ms))
        elif subject in absent:
            reports.append(Death(reporter, subject, since_ms))
        elif reverse.state != Liveness.UNHEARD:
            # The subject reports the reporter as dead. An opposite report with the same time cancels that in `living`.
            reports.append(Death(reporter, subject, milliseconds(reverse.since)))
    return reports


def shows_split_brain(status: Status) -> bool:
    """Return whether the operator has reported a split brain.

    The command line and a restarted operator rely on this, because they have not watched the renewals of the Leases.
    """
    return any(
        condition.type == ConditionType.AVAILABLE and condition.reason == AvailableReason.SPLIT_BRAIN
        for condition in status.conditions
    )


def is_away(problem: ProblemStatus) -> bool:
    """Return whether a problem says that the heartbeats of another member do not arrive."""
    return problem.kind == ProblemKind.PEER and problem.state in AWAY


def misses(entry: NodeStatus, member: str) -> bool:
    """Return whether a member reports that the heartbeats of `member` do not arrive."""
    return any(is_away(problem) and problem.name == member for problem in entry.problems or ())
