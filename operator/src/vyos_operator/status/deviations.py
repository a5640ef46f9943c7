"""Deviations that agents report, as condition reasons and as sentences: the cause first, then the fix. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from vyos_api import service_checks
from vyos_api.agent.node_config import Group
from vyos_api.host_units import NONE_ALLOWED, NOT_ALLOWED, TRIGGERED
from vyos_api.models.status import Deviation, NodeStatus
from vyos_api.models.v1alpha1 import Spec
from vyos_api.states_and_reasons import (
    CONNECTIONS_LOST,
    WITNESS_TEXTS,
    AddressProblem,
    DegradedReason,
    DeviationKind,
    FailoverReason,
    VerifiedReason,
    connections_outcome,
)
from vyos_operator.spec import spec_fields
from vyos_operator.status import wording

OCCUPIED = (DeviationKind.ADDRESS, AddressProblem.OCCUPIED)
IN_USE = (DeviationKind.ADDRESS, AddressProblem.IN_USE)
"""The kind and state of the deviation for an address that another host uses."""
SYNC_NOT_RUNNING = "SyncNotRunning"
REASONS: Mapping[str, DegradedReason] = {
    DeviationKind.HEARTBEAT: DegradedReason.NO_HEARTBEAT_LINK,
    DeviationKind.INTERFACE: DegradedReason.INTERFACE_DOWN,
    DeviationKind.MONITOR: DegradedReason.MONITOR_UNREACHABLE,
    DeviationKind.CHECK: DegradedReason.CHECK_FAILED,
    DeviationKind.SERVICE: DegradedReason.SERVICE_FAILED,
    DeviationKind.ADDRESS: DegradedReason.ADDRESS_FAILED,
    DeviationKind.ROUTING: DegradedReason.ROUTING_FAILED,
    DeviationKind.MULTICAST: DegradedReason.MULTICAST_LOST,
    DeviationKind.LINK: DegradedReason.HEARTBEATS_LOST,
    DeviationKind.QUORUM: DegradedReason.NO_QUORUM,
    DeviationKind.FENCE: DegradedReason.FENCE_FAILED,
    DeviationKind.PEER: DegradedReason.PEER_UNHEARD,
}
"""Condition reasons by kind of deviation. Kinds of newer agents are missing here and become OTHER."""


class MemberDeviation(NamedTuple):
    """One deviation and the member that reports it."""

    member: str
    kind: str
    name: str
    state: str
    group: str = ""
    message: str = ""
    cause: str = ""


def of_entry(entry: NodeStatus, deviation: Deviation) -> MemberDeviation:
    """Return a member's deviation. If it is about the quorum, add the witness's vote to the message."""
    vote = WITNESS_TEXTS.get(entry.quorum.witness) if entry.quorum and deviation.kind == DeviationKind.QUORUM else None
    message = f"{deviation.message} ({vote})" if vote else deviation.message
    return MemberDeviation(
        entry.name, deviation.kind, deviation.name, deviation.state, deviation.group, message, deviation.cause
    )


def reason(kind: str, state: str) -> DegradedReason:
    """Return the reason under which Degraded lists a deviation."""
    if (kind, state) in (OCCUPIED, IN_USE):
        return DegradedReason.ADDRESS_OCCUPIED
    if kind == DeviationKind.AGENT:
        return next((candidate for candidate in DegradedReason if candidate == state), DegradedReason.OTHER)
    if (kind, state) == (DeviationKind.SERVICE, TRIGGERED):
        return DegradedReason.SERVICE_TRIGGERED
    return DegradedReason.SERVICE_NOT_ALLOWED if state == NOT_ALLOWED else REASONS.get(kind, DegradedReason.OTHER)


def keeps_unserved(kind: str, state: str) -> bool:
    """Return whether this deviation prevents members from claiming an unowned group or from adding an address."""
    return kind in (DeviationKind.HEARTBEAT, DeviationKind.QUORUM) or (kind, state) in (OCCUPIED, IN_USE)


def event_reason(kind: str, state: str) -> str | None:
    """Return the reason of the Event for a deviation; None if only a condition reports it."""
    if (kind, state) == (DeviationKind.CONNECTIONS, FailoverReason.NOT_RUNNING):
        return SYNC_NOT_RUNNING
    if (kind, state) == (DeviationKind.CONNECTIONS, CONNECTIONS_LOST):
        return CONNECTIONS_LOST
    if kind == DeviationKind.GATEWAY:
        return state
    return reason(kind, state) if keeps_unserved(kind, state) or kind == DeviationKind.ROUTING else None


def reported_by_all(
    kind: DeviationKind, group: Group, living: frozenset[str], reported: Iterable[MemberDeviation]
) -> list[MemberDeviation]:
    """Return the deviations of a kind if all live members of a group report one; nothing otherwise."""
    blocked = [deviation for deviation in reported if deviation.kind == kind and deviation.member in group.members]
    return blocked if living.intersection(group.members) <= {deviation.member for deviation in blocked} else []


def occupied_addresses(group: Group, reported: Iterable[MemberDeviation]) -> list[MemberDeviation]:
    """Return the reports that an address of the group is configured permanently on a member."""
    occupied = [deviation for deviation in reported if (deviation.kind, deviation.state) == OCCUPIED]
    return [deviation for deviation in occupied if any(spec_fields.is_same(a, deviation.name) for a in group.addresses)]


def explain(reported: Iterable[MemberDeviation], spec: Spec | None) -> list[str]:
    """Return one sentence for each deviation, naming all members that report it. `spec` is None if it is invalid."""
    members: dict[MemberDeviation, list[str]] = {}
    for deviation in reported:
        members.setdefault(deviation._replace(member=""), []).append(deviation.member)
    return [_sentence(what, wording.names(who), spec) for what, who in members.items()]


def _sentence(deviation: MemberDeviation, members: str, spec: Spec | None) -> str:
    kind, name, state, message = deviation.kind, deviation.name, deviation.state, deviation.message
    if kind in (DeviationKind.INTERFACE, DeviationKind.HEARTBEAT):
        return _interface(deviation, members, spec)
    if kind == DeviationKind.ADDRESS:
        return _address(deviation, members, spec)
    if kind == DeviationKind.SERVICE:
        return _service(deviation, members, spec)
    if kind == DeviationKind.ANSWER:
        return _verification(name, state, deviation.cause, members)
    if kind == DeviationKind.PEER:
        hint = "check the network between them, and that the firewalls allow spec.port and IGMP or MLD"
        return f"Heartbeats from {name} do not reach {members}: {hint}."
    if kind == DeviationKind.LINK:  # the message names the members
        return f"{message}."
    if kind == DeviationKind.MULTICAST:
        return (
            f"Multicast heartbeats from {name} do not reach {members}, only unicast does: check IGMP snooping on the "
            "switches, which needs a querier."
        )
    if kind == DeviationKind.MONITOR:
        field = spec_fields.monitor(spec, name)
        return f"Monitor {name} is unreachable from {members}: check it and its route, or correct {field}."
    if kind == DeviationKind.CHECK:
        return _check(deviation, members, spec)
    if kind == DeviationKind.ROUTING:
        return (
            f"{members} cannot add the {name} of group {deviation.group} ({message}): correct the node, or "
            f"{spec_fields.kernel_object(spec, deviation.group, name)}. To retry at once, use force active."
        )
    if kind == DeviationKind.CONNECTIONS:
        of_group = f" of group {deviation.group}" if deviation.group else ""
        return f"Connections{of_group} {connections_outcome(state)} (reported by {members}): {message}."
    if kind == DeviationKind.GATEWAY:  # the message names the members
        return f"Group {deviation.group}: {message}."
    if kind == DeviationKind.AGENT:
        return f"On {members}, {message}."
    if kind == DeviationKind.QUORUM:
        return (
            f"{members} cannot own a group with only {message}: restore the network between the members, or start "
            "those that are down."
        )
    if kind == DeviationKind.CONFIGURATION:
        field = spec_fields.deferred(spec, deviation.group, name)
        return f"{field} is not applied on {members}: {message}. Correct the field, or the node."
    if kind == DeviationKind.FENCE:
        return f"The nftables fence failed on {members} ({message}): correct this there, or change spec.fence."
    what = " ".join(filter(None, (kind, name)))
    why = f" ({message})" if message else ""
    return f"{what} is {state} on {members}{why}: this operator is too old to explain it, so update the operator."


def _check(deviation: MemberDeviation, members: str, spec: Spec | None) -> str:
    if sentence := service_checks.explain(deviation.name, deviation.message, members):
        return sentence
    field = spec_fields.check(spec, deviation.group, deviation.name)
    why = f" ({deviation.message})" if deviation.message else ""
    return (
        f"Health check {deviation.name} of group {deviation.group} fails on {members}{why}: correct this there, "
        f"or change {field}."
    )


def _interface(deviation: MemberDeviation, members: str, spec: Spec | None) -> str:
    interface, state = deviation.name, deviation.state
    field = spec_fields.interface(spec, interface)
    if state == "Missing":
        return f"{interface} does not exist on {members}: correct {field}, or create the interface."
    if state == "Down":
        return f"{interface} is down on {members}: connect it and set it up, or correct {field}."
    if state == "NoAddress" and deviation.cause:
        return f"{members} does not have {deviation.cause}: add it to {interface}, or correct spec.unicastAddresses."
    if state == "NoAddress":
        group = f" {spec.mcast_group}" if spec else ""
        return (
            f"{interface} on {members} has no address of the same IP version as spec.mcastGroup{group}: add an address "
            "to the interface, or change spec.mcastGroup."
        )
    if state == "Refused":
        on = f" on {interface}" if interface else ""
        why = f" ({deviation.cause})" if deviation.cause else ""
        return f"{members} cannot send heartbeats{on}{why}: check the firewall and the agent's log there."
    return f"{interface} is {state} on {members}: check the interface, or correct {field}."


def _address(deviation: MemberDeviation, members: str, spec: Spec | None) -> str:
    text, state, holder = deviation.name, deviation.state, deviation.cause
    field = spec_fields.address(spec, text)
    if state == AddressProblem.OCCUPIED:
        on = f"{holder} of {members}" if holder else members
        return f"{text.partition('/')[0]} is configured permanently on {on}: remove it there, or remove {field}."
    if state == AddressProblem.IN_USE:
        other = f"{holder} on the LAN" if holder else "another host on the LAN"
        taken = f"{text.partition('/')[0]} belongs to {other}"
        hint = f"if that is a member, repair the heartbeats; otherwise remove it there, or remove {field}"
        return f"{taken}, so {members} does not add it: {hint}."
    if state == AddressProblem.NO_INTERFACE:
        return f"No interface of {members} is in the subnet of {text}: add the interface's name to {field}."
    return f"{members} cannot add {text}: the log of the agent's heartbeat container there gives the reason."


def _service(deviation: MemberDeviation, members: str, spec: Spec | None) -> str:
    unit, group = deviation.name, deviation.group
    if deviation.state == NOT_ALLOWED:
        fix = "allow the unit in agents.hostServices.allow of the chart"
        if deviation.cause == NONE_ALLOWED:
            fix = f"set agents.hostServices.enabled=true and {fix}"
        return (
            f"{unit} of group {group} is neither started nor stopped on {members}, because {deviation.cause}: remove "
            f"{spec_fields.unit(spec, group, unit)}, or {fix}."
        )
    if deviation.state == TRIGGERED:
        field = spec_fields.unit(spec, group, unit)
        return f"{unit} ({field}) is not confined to the owner. On {members}, {deviation.message}."
    hint = "check it there with systemctl status"
    return f"A host service of group {group} failed on {members} ({deviation.message}): {hint}."


def _verification(address: str, state: str, mac: str, members: str) -> str:
    if state == VerifiedReason.NO_ANSWER:
        also = f", which must permit the virtual MAC {mac}" if mac else ""
        hint = f"check the switch port and VLAN of {members}, those of the owner, and the network between them"
        return f"{members} got no reply from {address}: {hint}{also}."
    if state == VerifiedReason.VIRTUAL_MAC_DROPPED:
        return (
            f"The owner of {address} replies to {members}, but not at the virtual MAC {mac}: let the switch or the "
            "hypervisor permit a second MAC address on the members' ports, or remove virtualMAC."
        )
    if state == VerifiedReason.WRONG_MAC:
        return f"A host other than the owner replies for {address} (seen by {members}): remove the address from it."
    if state == VerifiedReason.TWO_MACS:
        return (
            f"Two hosts reply for {address} (seen by {members}): remove the address from the one that is not the owner."
        )
    return f"{members} reported {state} for {address}: this operator is too old to explain it, so update the operator."
