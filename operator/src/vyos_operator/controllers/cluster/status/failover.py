"""What endangers a failover, for the condition FailoverReady and for rollouts. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from vyos_api import problems as stated_problems
from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.models.status import NodeStatus, Status
from vyos_api.states_and_reasons import OWNING, FailoverEffect, FailoverReason, Quorum, State
from vyos_operator.controllers.cluster.status import problems, wording
from vyos_operator.controllers.cluster.status.health import Health

_ORDER = {reason.value: position for position, reason in enumerate(FailoverReason)}


def dangers(running: NodeConfig, health: Health, status: Status, observed: Sequence[Problem] = ()) -> list[Problem]:
    """Return the problems that cut clients off, or would in a failover, in the order of their FailoverReason.

    `observed` are the operator's own problems of the whole cluster.
    """
    living = [entry for entry in status.nodes if entry.name in health.living]
    listed = [problem for problem in observed if problem.endangers_failover]
    for group in running.groups:
        members = [entry for entry in living if entry.name in group.members]
        owners = {entry.name for entry in members if entry.state(group.name) in OWNING}
        resting = set(group.maintenance) - owners
        for problem in of_group(group, members):
            if problem.member not in resting or problem.effect == FailoverEffect.RISKS_OUTAGE:
                unhealthy = FailoverReason.STANDBY_UNHEALTHY
                if problem.member in owners:
                    unhealthy = FailoverReason.OWNER_UNHEALTHY
                reason = problem.reason if problem.reason in _ORDER else unhealthy
                listed.append(msgspec.structs.replace(problem, reason=reason))
        if set(health.starting).isdisjoint(group.members):
            listed += _of_standbys(group, members, owners)
    return sorted(listed, key=lambda problem: _ORDER.get(problem.reason, len(_ORDER)))


def of_group(group: Group, entries: Sequence[NodeStatus]) -> Iterator[Problem]:
    """Yield the problems with an effect that these members report about a group, and the copies that they lack."""
    for entry in entries:
        reported = [p for p in stated_problems.of_entry(entry) if p.concerns(group.name) and p.endangers_failover]
        yield from reported
        is_explained = any(problem.effect == FailoverEffect.LOSES_CONNECTIONS for problem in reported)
        if _lacks_copy(entry, group) and not is_explained:
            message = f"{entry.name} is still syncing conntrack entries"
            syncing = problems.observed(FailoverReason.NOT_IN_SYNC, message, FailoverEffect.LOSES_CONNECTIONS)
            yield msgspec.structs.replace(syncing, group=group.name, member=entry.name)


def unknowns(running: NodeConfig, health: Health, status: Status) -> Iterator[str]:
    """Yield a sentence for each group whose owner, standbys or checks are not established yet."""
    for group in running.groups:
        living = (entry for entry in status.nodes if entry.name in health.living and entry.name in group.members)
        members = [entry for entry in living if entry.name not in group.maintenance]
        states = {entry.state(group.name) for entry in members}
        undecided = [f"{name} on {entry.name}" for entry in members for name in entry.undecided(group.name)]
        outdated = [entry.name for entry in members if (entry.config_generation or 0) < running.generation]
        if states.isdisjoint(OWNING) or group.name in health.ownerless:
            yield f"Group {group.name} has no owner: see the Available condition."
        elif states.isdisjoint({State.STANDBY, State.YIELDING}):
            yield f"The standbys of group {group.name} are still starting."
        elif undecided:
            yield f"Group {group.name} has no result yet for {wording.names(undecided)}."
        elif outdated and Quorum(running.quorum) is not Quorum.NONE:  # [QUORUM-12]
            yield f"{wording.names(outdated)} may get no votes with an old configuration: see the Programmed condition."


def _of_standbys(group: Group, living: Sequence[NodeStatus], owners: set[str]) -> Iterator[Problem]:
    standbys = [entry for entry in living if entry.name not in owners and entry.name not in group.maintenance]
    if not standbys:
        resting = [entry.name for entry in living if entry.name in group.maintenance]
        hint = f"end the maintenance of {wording.names(resting)}" if resting else "see the Degraded condition"
        message = f"Group {group.name} has no standby that could take over: {hint}"
        yield problems.observed(FailoverReason.NO_STANDBY, message, FailoverEffect.RISKS_OUTAGE)
    for entry in standbys:
        is_preferred = any(group.members.index(entry.name) < group.members.index(owner) for owner in owners)
        if group.auto_failback and is_preferred and _lacks_copy(entry, group):
            message = f"The failback of group {group.name} waits until {entry.name} is in sync"
            yield problems.observed(FailoverReason.NOT_IN_SYNC, message, FailoverEffect.LOSES_CONNECTIONS)


def _lacks_copy(entry: NodeStatus, group: Group) -> bool:
    is_standby = entry.state(group.name) not in OWNING
    return group.connection_sync is not None and is_standby and not entry.in_sync(group.name)
