"""Chooses the members of a cluster whose pods a rollout must not replace now (docs/decisions/0019). Pure.

Each group has a protected member even between rollouts, because the DaemonSet controller can delete all pods before the
operator reacts. The protection moves to the first member that works with the new pod template.
"""

from __future__ import annotations

import dataclasses
import datetime
from collections.abc import Iterator, Mapping, Sequence

from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.models.status import NodeStatus, Status
from vyos_api.states_and_reasons import (
    OWNING,
    UNABLE_TO_FORWARD,
    AddressProblem,
    DeviationKind,
    FailoverReason,
    Serving,
)
from vyos_operator.observed import ObservedAgent, Protection, World
from vyos_operator.status import deviations, failover, wording
from vyos_operator.status.deviations import MemberDeviation
from vyos_operator.status.health import READY, Health

REDETECTION_S = 30
"""How long a new agent may need to detect a fault that its predecessor reported."""
OWNER_STATES = (
    Serving.FAILED,
    AddressProblem.FAILED,
    AddressProblem.IN_USE,
    FailoverReason.FORWARDING_FAILED,
    FailoverReason.NEXT_HOP_UNREACHABLE,
)
"""States of deviations that only the owner reports, even if all members have the same underlying fault."""
Faults = dict[tuple[str, str, str], MemberDeviation]
"""The deviations that keep a member from serving a group, by kind, name and state."""


@dataclasses.dataclass(frozen=True, slots=True)
class Decision:
    """The protected pods of a cluster."""

    pods: Mapping[str, Protection] = dataclasses.field(default_factory=dict)
    """Why each protected pod is protected, by pod name."""
    waiting: tuple[str, ...] = ()
    """Sentences that say why a rollout waits; empty if none waits."""
    requeue_s: float | None = None
    """When the decision may change without an event."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Budget:
    """A disruption budget: how many members must keep running, for a group or for the quorum."""

    purpose: str
    count: int
    members: Sequence[str]
    obstacles: Mapping[str, list[str]]
    """The members that do not work, each with sentences that say why."""
    fallback: Sequence[str]
    """The members to protect if too few work."""
    protection: Protection = Protection.WORKING


def decide(world: World, running: NodeConfig, health: Health, status: Status) -> Decision:
    """Return which pods to protect. `running` is the configuration that the agents run."""
    pods = world.pods
    if not pods:
        return Decision()
    protected: dict[str, Protection] = {}
    waiting: list[str] = []
    for budget in _budgets(world, running, health, status):
        working = [member for member in budget.members if member not in budget.obstacles]
        # All groups and clusters use the same order. Otherwise two groups could protect both routers of a pair.
        working.sort(key=lambda member: (pods[member].outdated, member not in protected, member))
        kept = working[: budget.count] if len(working) >= budget.count else budget.fallback
        for member in kept:
            protected[member] = budget.protection.stricter(protected.get(member))
        blocked = [member for member in kept if pods[member].outdated]
        if blocked and len(working) <= budget.count:
            waiting.append(f"The rollout does not replace {wording.names(blocked)}, which {budget.purpose} needs.")
            waiting += (sentence for sentences in budget.obstacles.values() for sentence in sentences)
    starts = [*(pod.ready_since for pod in pods.values()), *_moves(status).values()]
    remaining_s = [wait_s for start in starts if (wait_s := _redetection_s(start, world))]
    return Decision(
        pods={name: protection for member, protection in protected.items() if (name := pods[member].name)},
        waiting=tuple(waiting),
        requeue_s=min(remaining_s, default=None),
    )


def _budgets(world: World, running: NodeConfig, health: Health, status: Status) -> Iterator[_Budget]:
    """Yield a disruption budget for each group, and for the quorum unless it needs every member."""
    down = {member: [why] for member in running.members if (why := _down(member, world.pods.get(member), health))}
    for group in running.groups:
        if not set(group.members) <= set(group.maintenance):
            yield _of_group(group, down, world, health, status)
    voters = len(running.members)
    needed = (voters + 1) // 2 if running.quorum == "Witness" else voters // 2 + 1
    if running.quorum != "None" and needed < voters:
        running_daemons = [member for member, pod in world.pods.items() if pod.protection or member not in down]
        yield _Budget("the quorum", needed, running.members, down, running_daemons[:needed])


def _down(member: str, pod: ObservedAgent | None, health: Health) -> str | None:
    """Return a sentence that says why a member is not known to run; None if it runs."""
    if why := health.ignored.get(member) or health.stale.get(member):
        return why
    if pod is None or member not in health.living:
        return f"{member} is down."
    return f"The agent pod of {member} is not ready." if pod.ready_since is None else None


def _of_group(group: Group, down: Mapping[str, list[str]], world: World, health: Health, status: Status) -> _Budget:
    pods = {member: world.pods[member] for member in group.members if member in world.pods}
    protected = [member for member, pod in pods.items() if pod.protection]
    # Use a protected member's last report while it restarts. Otherwise, its peers' faults would seem to affect
    # everyone.
    counted = health.living.union(protected).intersection(pods).difference(group.maintenance)
    entries = {entry.name: entry for entry in status.nodes if entry.name in counted}
    owners = [name for name, entry in entries.items() if name in health.living and entry.state(group.name) in OWNING]
    faults = _own_faults(group, entries, owners, status)
    was_faulty = any(pods[member].protection is not Protection.WORKING for member in protected)
    untested = _untested(group, world, health, status)
    obstacles: dict[str, list[str]] = {}
    for member in group.members:
        if member in group.maintenance:
            obstacles[member] = [f"{member} is in maintenance."]
        elif faults.get(member):
            obstacles[member] = deviations.explain(faults[member], world.rendered().spec)
        elif member in down:
            obstacles[member] = down[member]
        elif entries[member].state(group.name) not in READY:
            obstacles[member] = [f"{member} is not a standby of group {group.name} yet."]
        elif member in untested:
            obstacles[member] = [f"A standby had failed a forwarding check: test {member} with vyos-cluster drill."]
        elif was_faulty and member not in protected and _redetection_s(pods[member].ready_since, world):
            obstacles[member] = [f"The new agent of {member} must first run for {REDETECTION_S} s without a fault."]
    # Keep only one of the protected members, so that a repair can be rolled out to the others
    fallback = sorted(protected, key=lambda member: (len(faults.get(member, ())), member))[:1] or owners[:1]
    fallback += [owner for owner in owners if owner not in down and owner not in fallback]
    states = {fault.state for member in faults.keys() - down.keys() for fault in faults[member]}
    protection = Protection.PEER_FAULTY if states or (was_faulty and obstacles) else Protection.WORKING
    if untested or FailoverReason.FORWARDING_FAILED in states:
        protection = Protection.PEER_UNTESTED
    return _Budget(f"group {group.name}", 1, group.members, obstacles, fallback, protection)


def _untested(group: Group, world: World, health: Health, status: Status) -> set[str]:
    """Return the members whose forwarding is untested since this rollout restarted them. Only a move tests it."""
    pods = {member: pod for member, pod in world.pods.items() if member in group.members}
    waiting = {member for member, pod in pods.items() if pod.outdated and pod.protection is Protection.PEER_UNTESTED}
    failing = {d.member for d in health.deviations if d.state == FailoverReason.FORWARDING_FAILED}
    if not group.forwarding_checks or waiting <= failing:
        return set()
    moved = _moves(status).get(group.name)
    if moved is None or _redetection_s(moved, world):
        return set(group.members) - waiting
    tested = {member for member, pod in pods.items() if pod.ready_since and pod.ready_since <= moved}
    return set(group.members) - waiting - tested


def _moves(status: Status) -> dict[str, datetime.datetime]:
    return {record.name: datetime.datetime.fromisoformat(record.since) for record in status.groups if record.since}


def _own_faults(
    group: Group, entries: Mapping[str, NodeStatus], owners: Sequence[str], status: Status
) -> dict[str, list[MemberDeviation]]:
    """Return each member's faults, except faults that all members have, or that only the owner can detect."""
    faults = {member: _faults(group, entry, status) for member, entry in entries.items()}
    common = {key for owner in owners for key, fault in faults[owner].items() if _needs_ownership(fault, group)}
    common.update(key for own in faults.values() for key in own if all(key in other for other in faults.values()))
    return {member: [fault for key, fault in own.items() if key not in common] for member, own in faults.items()}


def _faults(group: Group, entry: NodeStatus, status: Status) -> Faults:
    interfaces = failover.needed_interfaces(group, status)
    reported = (deviations.of_entry(entry, deviation) for deviation in entry.deviations or ())
    return {
        (fault.kind, fault.name, fault.state): fault
        for fault in reported
        if failover.impairs(fault, group, interfaces)
        or (fault.state in UNABLE_TO_FORWARD and fault.group in ("", group.name))
    }


def _needs_ownership(fault: MemberDeviation, group: Group) -> bool:
    """Return whether a standby would not notice this fault."""
    if fault.kind == DeviationKind.CHECK:
        return any(check.name == fault.name and check.when == "Owner" for check in group.checks)
    return fault.kind == DeviationKind.ROUTING or fault.state in OWNER_STATES


def _redetection_s(start: datetime.datetime | None, world: World) -> float:
    """Return how much of REDETECTION_S is left. It is 0 if the node's clock is far ahead."""
    elapsed_s = REDETECTION_S if start is None else (world.now - start).total_seconds()
    return REDETECTION_S - elapsed_s if abs(elapsed_s) < REDETECTION_S else 0
