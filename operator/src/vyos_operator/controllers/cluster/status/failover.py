"""What endangers a failover, for the condition FailoverReady and for rollouts. Pure.

Members report their own problems, each with its effect on a failover. This module adds what follows from their states:
that a group has no standby, or that a standby lacks a copy of the owner's conntrack entries. `running` is the
configuration that the agents run.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from vyos_api import problems as stated_problems
from vyos_api import standby_rules
from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.models.status import NodeStatus, Status
from vyos_api.states_and_reasons import OWNING, FailoverEffect, FailoverReason, Quorum, State
from vyos_operator.controllers.cluster.status import problems, wording
from vyos_operator.controllers.cluster.status.health import ClusterHealth

_ORDER = {reason.value: position for position, reason in enumerate(FailoverReason)}


def dangers(
    running: NodeConfig, health: ClusterHealth, status: Status, observed: Sequence[Problem] = ()
) -> list[Problem]:
    """Return the problems that cut clients off, or would in a failover, in the order of their FailoverReason.

    `observed` are the operator's own problems of the whole cluster.
    """
    living = [entry for entry in status.nodes if entry.name in health.living]
    listed = [problem for problem in observed if problem.endangers_failover]
    for group in running.groups:
        members = [entry for entry in living if entry.name in group.members]
        owners = {entry.name for entry in members if entry.state(group.name) in OWNING}
        in_maintenance = set(group.maintenance) - owners
        for problem in of_group(group, members):
            # A member in maintenance does not take over, so its problem matters only if the others may have it, too.
            if problem.member not in in_maintenance or problem.effect == FailoverEffect.RISKS_OUTAGE:
                listed.append(msgspec.structs.replace(problem, reason=_failover_reason(problem, owners)))
        if set(health.starting).isdisjoint(group.members):
            listed += _of_standbys(group, members, owners, health)
    return sorted(listed, key=lambda problem: _ORDER.get(problem.reason, len(_ORDER)))


def of_group(group: Group, entries: Sequence[NodeStatus]) -> Iterator[Problem]:
    """Yield the problems with an effect that these members report about a group, and the copies that they lack."""
    for entry in entries:
        reported = [p for p in stated_problems.of_entry(entry) if p.concerns(group.name) and p.endangers_failover]
        yield from reported
        is_explained = any(problem.effect == FailoverEffect.LOSES_CONNECTIONS for problem in reported)
        danger = _sync_danger(entry, group)
        if danger and not is_explained:
            message = f"{entry.name} is still syncing conntrack entries"
            syncing = problems.observed(danger.reason, message, danger.effect)
            yield msgspec.structs.replace(syncing, group=group.name, member=entry.name)


def unknowns(running: NodeConfig, health: ClusterHealth, status: Status) -> Iterator[str]:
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


def _failover_reason(problem: Problem, owners: set[str]) -> str:
    """Return the problem's own reason if FailoverReady has it, and otherwise one that says who has the problem."""
    if problem.reason in _ORDER:
        return problem.reason
    return FailoverReason.OWNER_UNHEALTHY if problem.member in owners else FailoverReason.STANDBY_UNHEALTHY


def _of_standbys(
    group: Group, living: Sequence[NodeStatus], owners: set[str], health: ClusterHealth
) -> Iterator[Problem]:
    """Yield that a group has no standby and why, or that its failback waits for connection sync."""
    entries = {entry.name: entry for entry in living}
    standbys = standby_rules.standbys(entries, owners, group.maintenance)
    if danger := standby_rules.no_standby(standbys):
        sentences = [health.why_down(member) for member in group.members if member not in entries]
        for member in entries:
            if member in group.maintenance:
                sentences.append(f"{member} is in maintenance: remove it from the group's maintenance")
        sentences.append(f"Group {group.name} has no standby that could take over")
        yield from (problems.observed(danger.reason, sentence, danger.effect) for sentence in sentences)

    for standby in standbys:
        is_preferred = any(group.members.index(standby) < group.members.index(owner) for owner in owners)
        danger = _sync_danger(entries[standby], group)
        if danger and group.auto_failback and is_preferred:
            message = f"The failback of group {group.name} waits until {standby} is in sync"
            yield problems.observed(danger.reason, message, danger.effect)


def _sync_danger(entry: NodeStatus, group: Group) -> standby_rules.Danger | None:
    if group.connection_sync is None or entry.state(group.name) in OWNING:
        return None
    return standby_rules.not_in_sync(in_sync=bool(entry.in_sync(group.name)))
