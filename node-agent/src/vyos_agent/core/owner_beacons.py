"""An owner whose heartbeats are blocked shows its peers by ARP that it lives, so that they do not claim ([LINK-10]).

For example, a firewall without the heartbeats' port is rolled out to both routers:

    2.25 keepalives   The owner r1 misses r2. Its neighbors reply, so it begins to send *beacons* to r2.
    dead interval     r2 declares r1 dead, but does not claim the group. The clients keep their connections.
    later             r1 loses power, or fails a check. Its beacons end, and r2 takes over.

An owner sends no beacons to a member that would serve better, and steps down when it sees that member's announcement.
It cannot know the member's present health, so it judges by the last frame (`_yields_to`).

A beacon is an announcement, which a kernel never sends for a dead daemon. It goes to the MAC address of the peer, so
that it cannot draw clients from a second owner. A standby asks nothing, so the takeover from a dead owner is not
delayed.

Beacons are not authenticated. They count only from a MAC address that a missing peer has stated in its frames.
"""

from __future__ import annotations

from collections.abc import Iterator

from vyos_agent.core.cut_off import CutOff
from vyos_agent.core.effects import AnnounceTo
from vyos_agent.core.election.ranking import Candidate
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.events import AddressUsed
from vyos_agent.core.groups import Groups
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.model import Config
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ports.ports import Ports
from vyos_api.states import Quorum, Reason, State

GAP_MIN_MS = 1_000
GAP_MAX_MS = 3_000
"""The limits of the time between two beacons, which is otherwise a quarter of the dead interval."""
HOLD_GAPS = 3.25
"""For how many of these gaps a beacon holds a standby back. Two in a row may be lost."""


class OwnerBeacons:
    """The beacons that this member sends as an owner, and those that it has received as a standby."""

    def __init__(self, groups: Groups, ports: Ports, cut_off: CutOff) -> None:
        self._groups = groups
        self._ports = ports
        self._cut_off = cut_off
        self.due_ms = 0
        """The earliest time for the next beacons."""

    def record(self, event: AddressUsed, config: Config, now: int) -> bool:
        """Apply an announcement of a peer that is not heard. Returns whether a decision is needed."""
        machine = self._groups.get(config.group_of(event.address))
        peer = next((peer for peer in self._ports.missing if event.mac in peer.options.macs), None)
        if not event.is_announcement or machine is None or peer is None:
            return False
        if event.is_beacon:  # a member that hears no frames may have missed a handover, so any peer's beacon counts
            machine.unheard_owner.record_beacon(now, int(HOLD_GAPS * _gap_ms(peer.dead_ms)))
        if not peer.alive and config.quorum is Quorum.NONE and self._has_left_it_to(peer, machine):
            machine.unheard_owner.yield_to(peer.id)
        return machine.unheard_owner.successor is not None

    def take_due(self, config: Config, now: int) -> Iterator[AnnounceTo]:
        """Yield the beacons that are due. The survey of the LAN causes a call after each of its rounds."""
        if now < self.due_ms or config.quorum is not Quorum.NONE:  # with a quorum rule, the votes decide
            return
        # A peer that is cut off receives no beacon, and the answers to its announcements need the port's budget.
        unheard = self._cut_off.unheard_peers() - self._cut_off.view.overruled
        if not unheard:
            return
        peers = [peer for peer in (*self._ports.missing, *self._ports.heard) if peer.id in unheard]
        for machine, snap in self._groups.pairs():
            held_back = {snap.name(peer.id) for peer in peers if not _yields_to(peer, machine, snap)}
            names = tuple(name for name in machine.group.members if name in held_back)
            if names and (beacon := self._beacon(machine, snap, names)):
                self.due_ms = now + _gap_ms(config.dead_ms)
                yield beacon

    def _beacon(self, machine: GroupMachine, snap: GroupSnapshot, names: tuple[str, ...]) -> AnnounceTo | None:
        """Return a beacon for a heartbeat LAN that works, if this member is the only owner."""
        if machine.state is not State.OWNER or snap.node.mute or self._may_have_rival(machine):
            return None
        for address in machine.announced:
            survey = self._ports.heartbeat_lans.get(address.interface or "")
            if survey is not None and survey.reliable_neighbors:
                return AnnounceTo(address, names, survey.reliable_neighbors)
        return None

    def _has_left_it_to(self, peer: Peer, machine: GroupMachine) -> bool:
        """Whether this member has owned a group since it last heard any peer, and yields to this one."""
        is_old_owner = machine.state is State.OWNER and machine.since_ms <= self._ports.alone_since_ms
        snaps = (snap for other, snap in self._groups.pairs() if other is machine)
        return is_old_owner and not machine.is_overridden and any(_yields_to(peer, machine, snap) for snap in snaps)

    def _may_have_rival(self, machine: GroupMachine) -> bool:
        """Whether the unheard peer may be an owner, too. It would take a beacon for a conflict, and announce."""
        took_over = machine.reason in (Reason.PEER_DEAD, Reason.FAST_TAKEOVER)
        if took_over and machine.since_ms > self._ports.alone_since_ms:
            return True
        return machine.group.name in self._cut_off.unused_claims.groups


def _yields_to(peer: Peer, machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether this owner has a fault that the peer lacked in its last frame. Two faults are no part of `Health`."""
    if machine.move_policy.failed_here or machine.rejected.addresses:
        return True
    entry = peer.life.groups.get(machine.id)
    if entry is not None and entry.list_hash != snap.mine.list_hash:  # the checks were edited since
        return snap.has_fault
    return entry is not None and Candidate(peer.id, entry.rank, entry.health, entry.list_hash).lacks_fault_of(snap.mine)


def _gap_ms(dead_ms: int) -> int:
    return min(max(dead_ms // 4, GAP_MIN_MS), GAP_MAX_MS)
