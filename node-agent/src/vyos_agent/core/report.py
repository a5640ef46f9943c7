"""An immutable snapshot of one node's state, for the control socket and the status."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

import msgspec

from vyos_agent.core.cut_off import CutOff
from vyos_agent.core.election import ranking
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.election.ranking import Candidate
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.fast_takeover import FalseTakeover
from vyos_agent.core.groups import Groups
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, LinkName, MemberId, Obstacle, member_ids, placeholder_name, rank_of, wire_id
from vyos_agent.core.ownership import handover, obstacles, states
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.waits import NoClaim, NoMove
from vyos_agent.core.ports.ports import Ports
from vyos_agent.core.quorum_rule import QuorumReport
from vyos_api.agent.control_protocol import CandidateReport, HandoverReport
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import OWNING, Arming, LinkProblem, Liveness, Reason, Serving, State


@dataclasses.dataclass(frozen=True, slots=True)
class CoreGroupReport:
    """One group as this member sees it. `report_facts` says for each field how a change of it is noticed."""

    name: str
    state: State
    owner: str | None
    """The owner, as far as this member knows."""
    epoch: int
    reason: Reason | None
    """Why this member's state last changed."""
    since_ms: int
    """When this member's state last changed, on the core's clock."""
    addresses: tuple[Address, ...]
    """The group's addresses that the kernel holds on this node."""
    services: Serving | None = None
    """The state of the group's host services on this node; None if there are none, or nothing is known yet."""
    message: str = ""
    """The daemon's explanation of services that failed or are absent."""
    handover: HandoverReport | None = None
    candidates: tuple[CandidateReport, ...] = ()
    """All members of the group, best first. The ranking explains the choice of the owner."""
    occupied: tuple[str, ...] = ()
    """Living members with one of the group's addresses permanently configured."""
    withheld: tuple[Address, ...] = ()
    """Addresses that this owner does not add, because another host has them."""
    needs_conflict_probe: frozenset[str] = frozenset()
    """The addresses that no owner may add before a conflict probe, by `Address.scoped`. Another host may have them."""
    held_by_peer: tuple[Address, ...] = ()
    """The addresses that another owner is known to hold."""
    in_sync: bool | None = None
    """Whether this standby has the owner's conntrack entries; None if it is the owner, or connection sync is off."""
    connections_lost: bool = False
    favored: bool = False
    needs_proxy: bool = False
    failed_forwarding: frozenset[str] = frozenset()
    """The forwarding checks that this member failed when it was last tested."""
    owner_forwarding: Mapping[str, bool | None] = dataclasses.field(default_factory=dict)
    """The result of each forwarding check that this standby runs through the present owner."""
    profiles: Mapping[str, bytes] = dataclasses.field(default_factory=dict)
    """The `GatewayHealth.profile` of each other living member that has one."""
    overridden: bool = False
    """Whether the owner has the group by `force --override`."""
    ceded: tuple[Address, ...] = ()
    """The addresses that this owner leaves to a peer that it does not hear."""
    wait: NoClaim | NoMove | None = None
    """Why this member leaves the group without an owner, or keeps it despite a fault."""
    obstacles: Mapping[str, Obstacle] = dataclasses.field(default_factory=dict)
    """What would prevent or delay a failover, for this member and each living peer."""
    obstacle_causes: Mapping[Obstacle, str] = dataclasses.field(default_factory=dict)
    """What has failed, for this member's obstacles that follow a failure. Frames do not carry this."""
    unverified: frozenset[str] = frozenset()
    """This member's interfaces that have not passed traffic yet."""
    with_other_checks: frozenset[str] = frozenset()
    """The peers that have other monitors or checks in this group."""
    unready: frozenset[str] = frozenset()
    """The members that, by their own frames, are not ready for a planned move ([MOVE-3]). Meaningless for an owner."""

    def has_last_resort(self, in_maintenance: Collection[str]) -> bool:
        """Return whether a standby would take over, if only as a last resort: cordoned, backing off or damaged.

        The guardian asks `GroupSnapshot.has_successor` instead, for which a damaged standby does not count. The kernel
        of a dead daemon may still serve better than that standby, but a host that shuts down will not.
        """
        last_resort = Obstacle.CORDONED | Obstacle.BACKING_OFF
        return any(
            member.candidate or member.handicap or self.obstacles.get(member.name, Obstacle.NONE) & last_resort
            for member in self.candidates
            if member.state == State.STANDBY and member.name not in in_maintenance
        )


@dataclasses.dataclass(frozen=True, slots=True)
class PeerReport:
    """One other member as this member sees it."""

    name: str
    state: Liveness
    since_ms: int
    links: tuple[LinkName, ...] = ()
    """Heartbeat interfaces on which the peer was heard within its dead interval."""
    macs: tuple[bytes, ...] = ()
    """The MAC addresses that the peer has stated to this incarnation."""
    has_failed: bool = False
    """Whether the peer has left because its daemon crashed or hangs, and not because it was stopped."""
    is_deaf: bool = False
    """Whether the peer is heard, and says that it does not hear this member ([LIFE-12])."""


@dataclasses.dataclass(frozen=True, slots=True)
class FastTakeoverReport:
    """The fast takeover of this member."""

    state: Arming
    pinged: str | None
    """The member that the daemon must ping."""
    false_takeover: FalseTakeover | None


@dataclasses.dataclass(frozen=True, slots=True)
class NodeReport:
    """The state of one cluster on one node."""

    generation: int
    groups: tuple[CoreGroupReport, ...]
    peers: tuple[PeerReport, ...]
    links: Mapping[LinkName, bool]
    monitors: Mapping[str, bool | None] = dataclasses.field(default_factory=dict)
    """Whether each monitor is reachable; None if not known yet."""
    checks: Mapping[str, Mapping[str, bool | None]] = dataclasses.field(default_factory=dict)
    """Whether each check passes on this node, by group; None if not known yet."""
    link_problems: Mapping[tuple[str, str], LinkProblem] = dataclasses.field(default_factory=dict)
    """The heartbeat links that lose the frames of a living peer, by interface and peer."""
    damaged_ports: Mapping[str, tuple[str, ...]] = dataclasses.field(default_factory=dict)
    """The interfaces that get far fewer replies from their neighbors than those of another member, by group."""
    unstable_ports: frozenset[str] = frozenset()
    """The interfaces that have failed again and again. They count as damaged."""
    cut_off: bool = False
    """Whether this member hears neither a peer nor a neighbor."""
    mute: bool = False
    """Whether no heartbeat link can carry a frame. If so, this member makes no first claim."""
    quorum: QuorumReport | None = None
    """The available votes; None if the members do not vote, or not yet."""
    fast_takeover: FastTakeoverReport | None = None
    """The state of the fast takeover; None if it is not configured."""

    @property
    def interfaces(self) -> dict[str, bool]:
        """Whether each interface is up. The other `links` are not interfaces."""
        return {name: up for name, up in self.links.items() if isinstance(name, str)}


class _Offer(NamedTuple):
    """What a member states about its part in a group."""

    state: State
    candidate: bool
    ready: bool
    holds_addresses: bool
    awaits_services: bool


def groups(
    entries: Iterable[tuple[GroupMachine, GroupSnapshot]], held: frozenset[Address]
) -> tuple[CoreGroupReport, ...]:
    """Return a report for every group of which this node is a member, or which it has not released yet."""
    return tuple(_group(machine, snap, held) for machine, snap in entries if machine.rank >= 0 or machine.is_busy)


def peers(config: Config, table: Peers) -> tuple[PeerReport, ...]:
    """Return a report for every other member of the configuration."""
    others = [name for name in config.members if name != config.me]
    return tuple(_peer(name, table.table[MemberId(wire_id(name))], config.interfaces) for name in others)


def damaged_ports(group: Group, health: LocalHealth, ports: Ports, cut_off: CutOff) -> tuple[str, ...]:
    """Return the interfaces of a group that have a carrier, but do not work."""
    with_carrier = {name: port for name, port in health.ports_of(group).items() if name and health.up(name)}
    # This member cedes addresses only to a peer that it does not hear, so its heartbeat ports count as deaf.
    deaf = () if cut_off.view.ceded.isdisjoint(group.addresses) else ports.heartbeat_lans
    return tuple(name for name, port in with_carrier.items() if port.is_faulty(group.name) or name in deaf)


def checks(config: Config, health: LocalHealth, machines: Groups) -> dict[str, dict[str, bool | None]]:
    """Return the value of `NodeReport.checks`. It includes the forwarding checks that standbys run on this node."""
    results = {}
    for group in config.my_groups:
        if group.checks or group.has_objects:
            machine = machines.get(group.name)
            forwarding = machine.forwarding.results if machine else {}
            results[group.name] = health.checks.of(group) | forwarding
    return results


def _group(machine: GroupMachine, snap: GroupSnapshot, held: frozenset[Address]) -> CoreGroupReport:
    # The condition Available must not become true before the group's addresses can be used.
    owner = machine.owner_tracker.owner if not machine.is_about_to_add else None
    waits = machine.state is State.OWNER and machine.services.wanted is not True
    syncs = machine.group.connection_sync is not None
    of_peers = {_name(member, snap.node.names): standing.entry for member, standing in snap.view.standings.items()}
    readiness = {name: entry.ready for name, entry in of_peers.items()} | {machine.me: machine.is_ready(snap)}
    return CoreGroupReport(
        name=machine.group.name,
        state=machine.state,
        owner=_name(owner.owner, snap.node.names) if owner is not None else None,
        epoch=owner.epoch if owner is not None else machine.epoch,
        reason=machine.reason,
        since_ms=machine.since_ms,
        addresses=tuple(
            address for address in (*machine.group.addresses, *machine.relocations.addresses) if address in held
        ),
        services=machine.services.reported if machine.group.units else None,
        message=_waits_for(machine, snap) if waits and machine.group.units else machine.services.message,
        handover=_handover(machine, snap),
        candidates=_candidates(machine, snap),
        occupied=_occupied(machine, snap),
        withheld=machine.withheld,
        needs_conflict_probe=machine.first_use.withheld,
        held_by_peer=machine.peer_addresses.held,
        in_sync=machine.copy.in_sync if syncs and machine.state not in OWNING else None,
        connections_lost=syncs and machine.state in OWNING and machine.copy.missed,
        favored=snap.mine.health.favored,
        needs_proxy=snap.view.needs_proxy,
        failed_forwarding=machine.forwarding.failed,
        owner_forwarding=_owner_forwarding(machine, snap),
        overridden=machine.is_overridden
        or any(standing.entry.is_overridden for standing in snap.view.standings.values()),
        ceded=tuple(
            address for address in machine.group.addresses if address in machine.ceded and machine.state in OWNING
        ),
        wait=machine.results.wait,
        obstacles={name: entry.obstacles for name, entry in of_peers.items()}
        | {machine.me: obstacles.find(machine, snap)},
        obstacle_causes=_obstacle_causes(machine, snap),
        unverified=snap.unverified,
        with_other_checks=frozenset(_name(member, snap.node.names) for member in snap.with_other_checks),
        unready=frozenset(name for name, is_ready in readiness.items() if not is_ready),
        profiles={name: entry.profile for name, entry in of_peers.items() if entry.profile},
    )


def _obstacle_causes(machine: GroupMachine, snap: GroupSnapshot) -> dict[Obstacle, str]:
    targets = sorted(_name(member, snap.node.names) for member in obstacles.failed_targets(machine, snap))
    return {
        Obstacle.BACKING_OFF: machine.failures.backoff_cause,
        Obstacle.HANDOVER_FAILED: machine.failures.handover_cause,
        Obstacle.TRIAL_FAILED: ", ".join(targets),
    }


def _occupied(machine: GroupMachine, snap: GroupSnapshot) -> tuple[str, ...]:
    names = {_name(member, snap.node.names) for member in snap.view.occupied}
    if snap.occupied:
        names.add(machine.me)
    return tuple(sorted(names))


def _waits_for(machine: GroupMachine, snap: GroupSnapshot) -> str:
    names = ", ".join(sorted(_name(member, snap.node.names) for member in machine.services.awaited))
    return f"waiting for {names} to stop them" if names else ""


def _handover(machine: GroupMachine, snap: GroupSnapshot) -> HandoverReport | None:
    if isinstance(machine.current, states.Moving):
        move = machine.current.move
        return HandoverReport(_name(move.target, snap.node.names), move.reason, given=move.go_ms is not None)
    if machine.accepted is not None and machine.reason is not None:
        return HandoverReport(machine.me, machine.reason, given=True)
    asker = handover.asker(snap)
    if asker is None or machine.state in OWNING:
        return None
    return HandoverReport(machine.me, handover.taker_reason(asker), given=False)


def _owner_forwarding(machine: GroupMachine, snap: GroupSnapshot) -> Mapping[str, bool | None]:
    latest = machine.forwarding.gateway_health
    current = any((claim.owner, claim.epoch) == (latest.owner, latest.epoch) for claim in snap.view.claims)
    return latest.results if current else {}


def _candidates(machine: GroupMachine, snap: GroupSnapshot) -> tuple[CandidateReport, ...]:
    """Return all members of the group, best first. Members without a report come last."""
    mine = _Offer(
        machine.state,
        machine.is_candidate(snap),
        machine.is_ready(snap),
        machine.holds_all(snap) and not machine.withheld,
        machine.awaits_services,
    )
    known = {snap.mine: mine}
    for standing in snap.view.standings.values():
        entry = standing.entry
        holds_addresses = entry.state in OWNING and entry.ready and not entry.withheld
        known[standing.candidate] = _Offer(
            entry.state, entry.candidate, handover.is_ready(standing, snap), holds_addresses, entry.awaits_services
        )
    ranked = [candidate for candidate in known if candidate.member in member_ids(machine.group)]
    # Members that could take the group come before those that could not, however healthy.
    order = sorted(
        ranked, key=lambda member: (not known[member].candidate, ranking.position(ranked, member), member.rank)
    )
    reports = [_row(machine.group, candidate, known[candidate], mine=snap.mine, best=order[0]) for candidate in order]
    reported = {report.name for report in reports}
    for rank, name in enumerate(machine.group.members):
        if name not in reported:
            reports.append(CandidateReport(name, None, rank, candidate=False, ready=False, monitors=None))
    return tuple(reports)


def _row(group: Group, candidate: Candidate, offer: _Offer, *, mine: Candidate, best: Candidate) -> CandidateReport:
    row = CandidateReport(
        name=group.members[rank_of(candidate.member, group)],
        state=offer.state,
        rank=candidate.rank,
        candidate=offer.candidate,
        ready=offer.ready,
        monitors=None,
        in_sync=candidate.in_sync if group.connection_sync is not None else None,
        worse_in="" if candidate is best else candidate.worse_in(best),
        holds_addresses=offer.holds_addresses if offer.state in OWNING else None,
        awaits_services=offer.awaits_services,
    )
    if candidate.list_hash != mine.list_hash:
        return row  # its counts refer to other checks and monitors

    # The report has one number for all passed checks, while `Health` counts three kinds separately.
    health = candidate.health
    service_checks = [check for check in group.checks if check.of_service]
    unserved = min(health.unserved, len(service_checks))
    passed_services = len(service_checks) - unserved
    failed_forwarding = health.failures
    if health.suspect and not health.failures:
        failed_forwarding = 1  # frames do not state how many checks failed in an earlier outage
    passed_forwarding = len(group.forwarding_checks) - failed_forwarding
    return msgspec.structs.replace(
        row,
        monitors=health.monitors,
        checks=health.checks + passed_services + passed_forwarding,
        unserved=unserved,
        favored=health.favored,
        handicap=health.to_handicap(),
    )


def _peer(name: str, peer: Peer, interfaces: tuple[LinkName, ...]) -> PeerReport:
    heard = tuple(interfaces[link] for link in sorted(peer.life.heard_on) if link < len(interfaces))
    return PeerReport(
        name,
        _liveness(peer),
        peer.since_ms,
        links=heard,
        macs=peer.options.macs,
        has_failed=peer.has_failed,
        is_deaf=peer.alive and bool(heard) and peer.life.is_deaf,
    )


def _liveness(peer: Peer) -> Liveness:
    if peer.leaving:
        return Liveness.LEFT
    if peer.alive:
        return Liveness.LISTENING if peer.listening else Liveness.ALIVE
    return Liveness.DEAD if peer.was_alive else Liveness.UNHEARD


def _name(member: MemberId, names: Mapping[MemberId, str]) -> str:
    """Return a member's name, or its identity if the configuration does not name it."""
    return names.get(member, placeholder_name(member))
