"""Decide whether a `force` command may proceed, from the status of the members to which it would move groups.

In the arguments, `me` is this node, and `group` or `name` is a group's name, or None for all groups.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator

from vyos_agent.core.member_health import Health
from vyos_agent.core.ownership.handover import PREPARE_LIMIT_MS
from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.process import clock
from vyos_agent.daemon.supervisor import Supervisor
from vyos_api.agent import control_protocol as protocol
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import Force

TARGETS_POLL_S = 0.05
"""How often a `force` command checks whether its target is ready and in sync."""


async def wait(
    supervisors: Callable[[], Iterable[Supervisor]], command: Force, group: str | None, *, override: bool
) -> list[str]:
    """Wait until a command's targets are ready and in sync. After a timeout, return why they are not in sync."""
    end_ms = clock.now() + PREPARE_LIMIT_MS
    while True:
        reasons = list[str]()
        are_targets_ready = True
        for supervisor in supervisors():
            status = supervisor.query("status", Cluster.status)
            if status is None:
                continue
            me = supervisor.desired.core.me
            reasons += _lacking_copies(status, me, command, group, override=override)
            if not override and _awaits_target(status, me, command, group):
                are_targets_ready = False
        if are_targets_ready and not reasons:
            return []
        if clock.now() >= end_ms:
            return reasons
        await asyncio.sleep(TARGETS_POLL_S)


def _forced_moves(
    status: protocol.ClusterStatus, me: str, command: Force, name: str | None
) -> Iterator[tuple[protocol.GroupStatus, list[protocol.CandidateReport]]]:
    """Yield each group that a command would move, with its possible targets, best first."""
    takes = command is Force.ACTIVE
    for group in status.groups:
        if name not in (None, group.name) or group.owner is None:
            continue
        if takes and group.owner != me:
            yield group, [member for member in group.candidates if member.name == me]
        elif not takes and group.owner == me:
            yield group, [member for member in group.candidates if member.name != me]


def _awaits_target(status: protocol.ClusterStatus, me: str, command: Force, name: str | None) -> bool:
    """Return whether a group of this command has candidates, but none is ready yet, as just after their start."""
    return any(
        any(target.candidate for target in targets) and not any(target.ready for target in targets)
        for _, targets in _forced_moves(status, me, command, name)
    )


def _lacking_copies(
    status: protocol.ClusterStatus, me: str, command: Force, name: str | None, *, override: bool
) -> Iterator[str]:
    """Yield a message for each group that this command would move to a member that cannot carry its connections."""
    for group, targets in _forced_moves(status, me, command, name):
        target = next((member for member in targets if member.ready or override or command is Force.ACTIVE), None)
        if target is None or target.in_sync is None:
            continue
        of_sync = [p for p in status.problems if p.kind == ProblemKind.CONNECTIONS and p.concerns(group.name)]
        # The flag stays set until the owner's next frame ([SYNC-1]), which may already belong to this move.
        has_just_lost_copy = target.name == me and any(p.effect == FailoverEffect.LOSES_CONNECTIONS for p in of_sync)
        if has_just_lost_copy or not target.in_sync:
            mine = (problem.message for problem in of_sync)
            theirs = group.peer_problems.get(target.name, "its status gives the reason")
            why = next(mine, theirs) if target.name == me else theirs
        elif Health.from_handicap(target.handicap).unfit:
            why = "it lacks IP forwarding, NAT or a next hop"
        else:
            continue
        yield f"{target.name} could not carry the connections of group {group.name} ({why})"
