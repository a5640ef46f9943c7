"""Whether each owner forwards, and each standby could replace it, for the condition FailoverReady. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from vyos_api import service_checks
from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.host_units import NOT_ALLOWED, TRIGGERED
from vyos_api.models.status import NodeStatus, Status
from vyos_api.models.v1alpha1 import Spec
from vyos_api.states_and_reasons import CONNECTIONS_LOST, OWNING, UNFIT, DeviationKind, FailoverReason
from vyos_operator.spec import spec_fields
from vyos_operator.status import deviations, wording
from vyos_operator.status.deviations import MemberDeviation
from vyos_operator.status.health import Health

Problem = tuple[FailoverReason, str]
"""A reason, and a sentence with the cause and the fix."""


def problems(running: NodeConfig, health: Health, status: Status, spec: Spec | None) -> list[Problem]:
    """Return why clients are cut off, or would be after a failover. Causes come before their effects."""
    reported = [d for d in health.deviations if d.kind == DeviationKind.CONNECTIONS and d.state != CONNECTIONS_LOST]
    of_gateways = [deviation for deviation in health.deviations if deviation.kind == DeviationKind.GATEWAY]
    # The sync process also compares NAT and forwarding, for peers of 0.1. Report each difference once.
    repeated = {(deviation.member, deviation.group, deviation.state) for deviation in of_gateways}
    distinct = [*of_gateways, *(d for d in reported if (d.member, d.group, d.state) not in repeated)]
    causes = list(dict.fromkeys((_reason(d.state), deviations.explain([d], None)[0]) for d in distinct))
    explained = {(d.member, d.group) for d in reported if d.state in (*UNFIT, FailoverReason.NOT_RUNNING)}
    living = {entry.name: entry for entry in status.nodes if entry.name in health.living}
    unhealthy: set[MemberDeviation] = set()
    links = [deviation for deviation in health.deviations if deviation.kind == DeviationKind.LINK]
    doubted: set[MemberDeviation] = set()
    for group in running.groups:
        members = [living[name] for name in group.members if name in living]
        causes += _of_group(group, members, explained)
        owners = {entry.name for entry in members if entry.state(group.name) in OWNING}
        unrouted = (d for d in health.deviations if (d.kind, d.group) == (DeviationKind.ROUTING, group.name))
        sentences = deviations.explain((deviation for deviation in unrouted if deviation.member in owners), spec)
        causes += [(FailoverReason.OWNER_UNHEALTHY, sentence) for sentence in sentences]
        standbys, interfaces = {entry.name for entry in _standbys(group, members)}, needed_interfaces(group, status)
        doubted.update(d for d in links if d.member in group.members and d.name in interfaces)
        unhealthy.update(d for d in health.deviations if d.member in standbys and impairs(d, group, interfaces))
    causes += [(FailoverReason.STANDBY_UNHEALTHY, text) for text in deviations.explain(sorted(unhealthy), spec)]
    causes += [(FailoverReason.HEARTBEATS_LOST, text) for text in deviations.explain(sorted(doubted), spec)]
    return sorted(causes, key=lambda problem: list(FailoverReason).index(problem[0]))


def untested(running: NodeConfig, health: Health, status: Status) -> list[str]:
    """Return the groups with a forwarding check that have no owner, or whose owner still lacks a check result."""
    tested: set[str] = set()
    for entry in (entry for entry in status.nodes if entry.name in health.living and entry.checks):
        passed, configured = map(int, (entry.checks or "").split("/"))
        failed = sum(d.kind in (DeviationKind.CHECK, DeviationKind.ROUTING) for d in entry.deviations or ())
        if passed + failed >= configured:
            tested.update(group.name for group in running.groups if entry.state(group.name) in OWNING)
    return [group.name for group in running.groups if group.forwarding_checks and group.name not in tested]


def _of_group(group: Group, living: list[NodeStatus], explained: set[tuple[str, str]]) -> Iterator[Problem]:
    """Yield a group's standby problems that are not `explained` by a deviation. `living` is sorted by preference."""
    owner = next((entry for entry in living if entry.state(group.name) in OWNING), None)
    standbys = _standbys(group, living)
    if not standbys:
        in_maintenance = [entry.name for entry in living if entry.name in group.maintenance]
        hint = (
            f"end the maintenance of {wording.names(in_maintenance)}"
            if in_maintenance
            else "see the Degraded condition"
        )
        yield FailoverReason.NO_STANDBY, f"Group {group.name} has no standby that could take over: {hint}."
    for entry in (entry for entry in standbys if group.connection_sync and not entry.in_sync(group.name)):
        if explained.isdisjoint({(entry.name, group.name), (entry.name, "")}):
            yield FailoverReason.NOT_IN_SYNC, f"{entry.name} is still syncing conntrack entries of group {group.name}."
        preferred = owner is not None and living.index(entry) < living.index(owner)
        if group.auto_failback and preferred:
            yield FailoverReason.NOT_IN_SYNC, f"The failback of group {group.name} waits until {entry.name} is in sync."


def _standbys(group: Group, living: list[NodeStatus]) -> list[NodeStatus]:
    return [entry for entry in living if entry.state(group.name) not in OWNING and entry.name not in group.maintenance]


def needed_interfaces(group: Group, status: Status) -> set[str | None]:
    """Return the interfaces that a group needs, including the interfaces that the owner chose for its addresses."""
    added = (text for record in status.groups if record.name == group.name for text in record.addresses or ())
    named = {entry.interface for entry in (*group.addresses, *group.objects)}
    return named.union(*(text.split("/")[2:3] for text in added))


def impairs(deviation: MemberDeviation, group: Group, interfaces: set[str | None]) -> bool:
    """Return whether a member with this deviation could not take the group, or could not serve its clients."""
    match deviation.kind:
        case DeviationKind.INTERFACE:
            return deviation.name in interfaces and deviation.state in ("Down", "Missing")
        case DeviationKind.ADDRESS:
            return any(spec_fields.is_same(address, deviation.name) for address in group.addresses)
        case DeviationKind.MONITOR:
            return deviation.name in group.monitors
        case DeviationKind.CHECK:  # the check of a Kubernetes Service says nothing about the router
            has_own_reason = any(check.name == deviation.name for check in group.forwarding_checks)
            return deviation.group == group.name and not (
                has_own_reason or deviation.name.startswith(service_checks.PREFIX)
            )
        case DeviationKind.ROUTING | DeviationKind.SERVICE:
            return deviation.group == group.name and deviation.state not in (NOT_ALLOWED, TRIGGERED)
    return deviation.kind == DeviationKind.QUORUM


def _reason(state: str) -> FailoverReason:
    return next((reason for reason in FailoverReason if reason == state), FailoverReason.OTHER)
