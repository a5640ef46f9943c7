"""One member of one cluster: the entry point of the core.

The daemon calls `step(event, now)` for each event, and carries out the returned effects in order. It also calls `step`
at `deadline` if no event comes before. Every step has the same order: process the event, check for a stall, judge the
peers, decide, send, renew the addresses ([SLEEP-1]). Frames only update what is known. Decisions follow when all queued
frames are processed.
"""

from __future__ import annotations

import collections
from collections.abc import Collection, Iterator, Mapping
from typing import assert_never

from vyos_agent.core import events, frame_builder, guardian_plan, wire
from vyos_agent.core import report as reports
from vyos_agent.core.address_plan import AddressPlan
from vyos_agent.core.cut_off import CutOff
from vyos_agent.core.effects import AnnounceAgain, AskLan, Effect, Hold, Send, Serve, Stopped
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.election.reachability import Reachability
from vyos_agent.core.election.snapshot import NodeSnapshot
from vyos_agent.core.fast_takeover import CLAIM_GAP_MS, FastTakeover
from vyos_agent.core.groups import Groups
from vyos_agent.core.guardian_plan import Leave
from vyos_agent.core.lifecycle import GracefulLeave, StallGuard
from vyos_agent.core.membership import late_peers
from vyos_agent.core.membership.gaps import GapHistogram
from vyos_agent.core.membership.path_change import PathChange
from vyos_agent.core.membership.peer import FOREVER_AGO
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.membership.send_schedule import SendSchedule
from vyos_agent.core.model import (
    NEVER_MS,
    NOBODY,
    Config,
    Drop,
    Ending,
    LinkName,
    MemberId,
    group_id,
    interface_of,
    placeholder_name,
    wire_id,
)
from vyos_agent.core.ownership.handover import RESEND_MS
from vyos_agent.core.ports.ports import Ports
from vyos_agent.core.quorum_rule import QuorumRule
from vyos_agent.core.report import FastTakeoverReport, NodeReport
from vyos_api.agent.node_config import Address, Group
from vyos_api.states_and_reasons import OWNING, Quorum, Reason, State

SEQUENCE_MAX = wire.LOW_32 - 256
"""The number of frames after which a node restarts with a new incarnation (16 months at 100 frames a second). Peer
lists contain only the low half of a sequence number, so a replay from before an overflow would count as fresh."""


class Node:
    """The state of one member, changed by `step` only."""

    def __init__(self, config: Config, *, incarnation: int, epochs: Mapping[str, int], now: int) -> None:
        self.config = config
        self.deadline = now
        """When `step` must be called again at the latest. This time is always later than the last step."""
        self.revision = 0
        """Increases when the report changes."""
        self.drops: collections.Counter[Drop] = collections.Counter()
        self._me = MemberId(wire_id(config.me))

        # What this node knows about itself and its peers.
        self._health = LocalHealth()
        self._peers = Peers(self._me, incarnation)
        self._reachability = Reachability(now)
        self._ports = Ports(self._peers, self._health, now)
        self._cut_off = CutOff(self._ports, self._health)

        # What this node decides, and when.
        self._groups = Groups(self._health, epochs)
        self._quorum = QuorumRule(self._me, incarnation, now)
        self._fast_takeover = FastTakeover(self._peers, self._groups, self._health)
        self._decide_ms = now

        # What this node sends and holds.
        self._schedule = SendSchedule(now)
        self._macs: tuple[bytes, ...] = ()
        self._stated_ports: object = ((), False)
        self._path_change = PathChange()
        self._address_plan = AddressPlan()

        # The lifecycle of this node.
        self._first = True
        self._listening_since_ms: int | None = now
        """When this node started; None once it has heard all members, or the initial dead interval is over."""
        self._stall_guard = StallGuard()
        self._graceful_leave = GracefulLeave()
        self._ending: Ending | None = None
        self._configure(config, now)

    # -- public interface

    def step(self, event: events.Event, now: int) -> tuple[Effect, ...]:
        """Process one event, and return the effects to carry out in order."""
        if isinstance(event, events.Sent):
            return self._sent(event.accepted, now)
        stall_reason = self._stall_reason(event, now)
        changed = self._handle(event, now)
        if stall_reason is not None:
            self._suspend(now, stall_reason, spare_linked=False)
        if self._ending is not None:
            self.deadline = NEVER_MS
            return self._end(self._ending)
        changed |= self._judge(now) or stall_reason is not None
        confirmed = (changed or self._quorum.votes) and self._count_votes(event, now)
        self._path_change.update(self._peers, now)
        out: list[Effect] = [self._address_plan.first(self.config)] if self._first else []
        changed |= self._first or not self._stall_guard.awake or self._peers.changed
        self._first = False
        decided = changed or confirmed or self._groups.awaits_ack or now >= self._decide_ms
        news = self._decide(now, out) if decided else False
        news |= self._update_fast_takeover(now)
        asks = isinstance(event, events.EchoesMissed) and self._fast_takeover.doubt(now, first=event.first)
        asks |= now >= late_peers.request_ms(self._peers, self.config, self._schedule.last_ms)
        self._send_if_due(now, out, news=news or confirmed or asks, asks=asks)
        self._act(now, out, decided=decided)
        if self._quorum.votes and (question := self._quorum.ask(self._groups.all, self._peers, self.config, now)):
            out.append(question)
        self.deadline = self._next_deadline(now)
        return tuple(out)

    def may_hold(self, now: int) -> bool:
        """Whether this node may add, renew and announce addresses now ([LEASE-5])."""
        return self._address_plan.may_hold(now)

    def served(self, now: int) -> list[Address]:
        """Return the addresses that this node may announce now, or use as the sender of an ARP request ([ARP-2])."""
        return self._address_plan.served(self._groups.all, now)

    def may_defend(self, address: Address, mac: bytes) -> bool:
        """Whether to announce an address that `mac` also uses. A deaf owner would hold back a peer ([PORT-9])."""
        is_muted = address in self._cut_off.muted(self._groups.all, self.config)
        return not (is_muted and self._cut_off.senders(address, mac))

    def outranks_unheard(self, address: Address, now: int) -> bool:
        """Whether to take an address from an unheard member, because this one serves the group's LAN ([ELECT-22]).

        That member has not replied for the group's address on the LAN, so it cannot reach the clients there.
        """
        machine = self._groups.get(self.config.group_of(address))
        if machine is None or any(withheld.interface in self.config.interfaces for withheld in machine.withheld):
            return False
        return self._cut_off.serves_lan(self._address_plan.served([machine], now))

    def leave(self, send: Send) -> Leave | None:
        """Return what the guardian must do if this process dies after sending this frame.

        Returns None if no other member could take any of this node's groups ([GUARD-4]).
        """
        if self._quorum.votes and not self._quorum.spares_me(self._peers):
            return None
        return guardian_plan.leave(self._groups.summary.releasable, send, self.config.keyring)

    @property
    def run_by_ms(self) -> int:
        """The deadline for this process to run again. After it, the guardian releases the addresses ([GUARD-5])."""
        by_ms = self._schedule.last_ms + self._stall_limit_ms
        lease_end_ms = self._address_plan.lease.end_ms
        return min(by_ms, lease_end_ms) if lease_end_ms > self.deadline else by_ms

    @property
    def former_links_unused(self) -> bool:
        """Whether all members have stopped using the old links, so that these can be closed ([SKEW-9])."""
        return self._path_change.over

    @property
    def alone(self) -> bool:
        """Whether no other living member of the configuration could take this node's groups."""
        return not any(p.id in self._peers.members and not p.leaving for p in self._peers.living())

    @property
    def has_lost_all_peers(self) -> bool:
        """Whether there are other members, and each is dead, has left, or is cut off ([ADOPT-8])."""
        peers = [self._peers.table[member] for member in self._peers.members]
        return bool(peers) and all(peer.leaving or peer.cut_off or not peer.alive for peer in peers)

    @property
    def wants_address_use(self) -> bool:
        """Whether the event `AddressUsed` can have an effect now."""
        return self._cut_off.listens

    def state(self, group: str) -> State:
        """Return this member's state in a group."""
        machine = self._groups.get(group)
        return State.NONE if machine is None else machine.state

    def last_heard_ms(self, member: str) -> int | None:
        """Return when the newest valid frame of a member was received; None if this incarnation has received none."""
        peer = self._peers.table.get(MemberId(wire_id(member)))
        return None if peer is None or peer.last_ms == FOREVER_AGO else peer.last_ms

    def followers(self, group: str) -> frozenset[str]:
        """Return the peers that stand by in a group, and name this member as its owner."""
        entries = self._peer_entries(group).items()
        return frozenset(
            name for name, entry in entries if entry.state is State.STANDBY and entry.claim_owner == self._me
        )

    def rivals(self, group: str) -> frozenset[str]:
        """Return the peers that own a group, and are not handing it over."""
        return frozenset(name for name, entry in self._peer_entries(group).items() if entry.state is State.OWNER)

    def _peer_entries(self, group: str) -> dict[str, wire.GroupEntry]:
        return {
            self._names[member]: standing.entry
            for member, standing in self._groups.standings(group).items()
            if member in self._names and not standing.peer.leaving
        }

    def excuses_silence(self, interface: str, replying_next_hops: Collection[bytes]) -> bool:
        """See `Port.excuses_silence`."""
        return self._ports.excuses_silence(interface, replying_next_hops)

    def sources(self) -> dict[str, dict[str | None, str]]:
        """Return where the authentic frames of each peer last came from, by interface. The key None is for unicast.

        A living peer that was removed from the configuration is included, because it may still own a group.
        """
        members = self._peers.members.union(peer.id for peer in self._peers.living())
        return {
            self._names.get(member) or placeholder_name(member): self._peers.table[member].sources for member in members
        }

    def gaps(self) -> dict[str, GapHistogram]:
        """Return the gaps between the heartbeats of each other member, by name. The values change with each frame."""
        return {self._names[member]: self._peers.table[member].gaps for member in self._peers.members}

    @property
    def relocated(self) -> frozenset[Address]:
        """Addresses that belong to another group now, and are held until that group's owner has them."""
        return frozenset(address for machine in self._groups.all for address in machine.relocated)

    def report(self) -> NodeReport:
        """Return a snapshot of this node for the status and the control socket."""
        held = self._address_plan.held or frozenset()
        return NodeReport(
            generation=self.config.generation,
            groups=reports.groups(self._groups.pairs(), held),
            peers=self.peers(),
            links=self._health.links(self.config),
            link_problems={
                (link, self._names[member]): problem
                for (link, member), problem in self._ports.problems.items()
                if member in self._names
            },
            damaged_ports={group.name: self._damaged_ports(group) for group in self.config.my_groups},
            unstable_ports=frozenset(name for name, port in self._health.ports.items() if name and port.is_unstable),
            cut_off=self._cut_off.is_cut_off,
            mute=self._reachability.mute,
            monitors={address: self._health.monitors.get(address) for address in self.config.monitors},
            checks={g.name: self._checks(g) for g in self.config.my_groups if g.checks or g.has_objects},
            quorum=self._quorum.shown,
            fast_takeover=self.fast_takeover() if self.config.fast_takeover_ms else None,
        )

    def peers(self) -> tuple[reports.PeerReport, ...]:
        """Return a snapshot of the other members."""
        return reports.peers(self.config, self._peers)

    def owns(self, group: str) -> bool:
        """Return whether this member claims a group."""
        machine = self._groups.get(group)
        return machine is not None and machine.state in OWNING

    def digests(self) -> dict[str, int]:
        """Return the `Config.digest` of this member, and that in each peer's latest frame; 0 if it has stated none."""
        stated = {
            name: self._peers.table[member].options.digest
            for member, name in self._names.items()
            if member in self._peers.table
        }
        return stated | {self.config.me: self._digest}

    def fast_takeover(self) -> FastTakeoverReport:
        """Return whether the fast takeover is armed, and which member must be pinged."""
        fast = self._fast_takeover
        return FastTakeoverReport(fast.state, self._names.get(fast.pinged or NOBODY), fast.false_takeover)

    def _damaged_ports(self, group: Group) -> tuple[str, ...]:
        ports = {name: port for name, port in self._health.ports_of(group).items() if name and self._health.up(name)}
        deaf = () if self._cut_off.view.ceded.isdisjoint(group.addresses) else self._ports.heartbeat_lans
        return tuple(name for name, port in ports.items() if port.is_faulty or name in deaf)

    def _checks(self, group: Group) -> dict[str, bool | None]:
        machine = self._groups.get(group.name)
        return self._health.checks.of(group) | (machine.forwarding.results if machine else {})

    # -- events

    def _handle(self, event: events.Notification, now: int) -> bool:
        """Process one event. Returns whether a decision may depend on the event. Frames set `Peers.changed` instead."""
        match event:
            case events.Woke():
                if event.released:
                    self._peers.sent.skip(2 * wire.LEAVE_AHEAD)
                for datagram in event.frames:
                    self._receive(datagram)
                return False
            case events.NeighborsReplied():
                self._ports.record(event, now)
                return False
            case events.AddressUsed():
                self._cut_off.record(event, self.config, now)
                return False
            case events.EchoesMissed():
                return False
            case events.EchoesStopped():
                if self._stall_guard.awake and self._reachability.accepted:
                    self._fast_takeover.judge_silence(now)
            case events.EchoesChanged(state):
                self._fast_takeover.echoes = state
            case events.Listing(active):
                self._fast_takeover.listing = active
            case events.Held():
                self._record_held(event, now)
            case events.LinkChanged(interface, up, carries, mac):
                if self._health.record_mac(interface, mac):
                    self._groups.announce_on(interface, now, self.config.announce_count)
                    self._address_plan.repeats.begin([interface], self.config, now)
                if up and not self._health.up(interface):
                    self._address_plan.repeats.begin([interface], self.config, now)
                if up != self._health.up(interface) and interface_of(interface):
                    self._reachability.forget_restart()
                self._health.record_link(interface, up=up, carries=carries)
                self._ports.review_soon()
                self._record_carrier(now)
            case events.ConflictEnded(address):
                self._address_plan.repeats.begin([address.interface], self.config, now)
            case events.Occupied(addresses):
                self._health.occupied = addresses
            case events.LanAnswered(asked, taken):
                unasked = {address for address in asked if not self._health.up(address.interface)}
                for machine in self._groups.all:
                    machine.record_probe(asked, taken | unasked)
                    machine.record_kernel_result(self._address_plan.held or frozenset())
            case events.Monitored(reachable):
                self._health.monitors = dict(reachable)
            case events.Checked(results):
                self._health.checks.report(results)
            case events.Rechecked(group, number):
                self._health.checks.rechecked[group] = number
            case events.Unprepared(groups):
                self._health.unprepared = groups
            case events.ObjectsRejected(groups):
                self._health.checks.refused = groups
            case events.InSync(groups):
                self._health.in_sync = groups
            case events.GatewaysChecked(gateways):
                self._health.gateways = gateways
            case events.Served(group, state, message):
                if (serving := self._groups.get(group)) is not None:
                    serving.served(state, message, now)
            case events.Forced(command, group, override):
                for machine in self._groups.all:
                    if group in (None, machine.group.name):
                        machine.force(command, now, self.config.keepalive_ms, override=override)
            case events.Restarted(groups):
                self._reachability.record_restart(groups, now + self.config.dead_ms)
            case events.Configured(config):
                self._configure(config, now)
                self._record_carrier(now)
            case events.Hinted(hints):
                self._groups.hint(hints, self.config.me, now)
            case events.WitnessAnswered():
                self._quorum.witness.answered(event, now)
            case events.Stopping():
                self._graceful_leave.begin(now)
                self._groups.stop(now, at_once=False)
            case _:
                assert_never(event)
        self.revision += 1
        return True

    def _receive(self, datagram: events.Datagram) -> None:
        frame = wire.unseal(datagram.data, self.config.cluster_id, self.config.keyring)
        if isinstance(frame, Drop):
            self.drops[frame] += 1 + datagram.copies
            return
        if datagram.copies:
            self.drops[Drop.OLD] += datagram.copies
        peer = self._peers.table.get(frame.sender)
        before = (peer.alive, peer.incarnation, peer.leaving) if peer else None
        newest = peer.newest if peer else 0
        link = self._link_of(datagram.interface)
        drop = self._peers.take(frame, datagram.at_ms, link, dead_ms=self.config.dead_ms)
        peer = self._peers.table.get(frame.sender)
        after = (peer.alive, peer.incarnation, peer.leaving) if peer else None
        if before != after:
            self.revision += 1
        if drop is None:
            here = interface_of(datagram.interface)
            if peer is not None and frame.link == link and peer.sources.get(here, "") != datagram.source:
                peer.sources[here] = datagram.source
                self.revision += 1
            if frame.reply_requested or before != after:
                self._schedule.request_reply(datagram.at_ms)
            if frame.sequence > newest and self._joins_peer(frame, datagram.at_ms):
                self._schedule.send_by(datagram.at_ms)
        else:
            self.drops[drop] += 1
            if drop in (Drop.UNPROVED, Drop.OWN_NAME):
                self._schedule.request_reply(datagram.at_ms)
            if drop is Drop.NEVER_SENT:
                self._ending = Ending.ROLLED_BACK
        duplicate = self._peers.duplicate
        settled = self._listening_since_ms is None
        if duplicate is not None and (duplicate.settled, duplicate.incarnation) > (settled, self._peers.incarnation):
            self._ending = Ending.TWIN

    def _joins_peer(self, frame: wire.Frame, at_ms: int) -> bool:
        """Whether to send the next heartbeat right after this frame of the peer, to save a wake-up ([SEND-6])."""
        if len(self._peers.members) != 1 or self._quorum.votes or self.config.former:
            return False
        half_ms = self.config.keepalive_ms // 2
        # Ignore a frame that the peer sent right after this node's frame, or both would send once per round trip.
        return at_ms - self._schedule.last_ms > half_ms and all(entry.age_ms > half_ms for entry in frame.peers)

    def _record_held(self, held: events.Held, now: int) -> None:
        before = self._address_plan.held or frozenset()
        first = self._address_plan.held is None
        self._address_plan.record(held)
        addresses = {address.scoped for address in held.addresses}
        for machine in self._groups.all:
            machine.first_use.held(addresses)
            machine.record_kernel_result(held.addresses | held.failed.keys())
            if first:
                machine.record_leftovers(held.left_ms, now, quiet=self.config.quiet)
            for address in held.failed.keys() & machine.relocated.keys():
                machine.release_relocated(address)
            if rejected := held.failed.keys() & machine.wanted:
                machine.record_rejected(rejected, self._health.down(machine.group), now)
            if not (held.added | (held.addresses - before)).isdisjoint(machine.announced):
                machine.addresses_added(now, self.config.announce_count)
                # What caused a takeover, or broke a port, may also have disturbed the switches.
                if machine.accepted is None or machine.reason is Reason.PORT_FAILED:
                    interfaces = [address.interface for address in machine.announced]
                    self._address_plan.repeats.restart(interfaces, self.config, now)

    def _record_carrier(self, now: int) -> None:
        up = [link for link in self.config.interfaces if self._health.up(link)]
        plugged = any(map(interface_of, up))
        if self._stall_guard.record_carrier(up=bool(up), plugged=plugged, now=now, dead_ms=self.config.dead_ms):
            self._suspend(now, Reason.SLEPT, spare_linked=True)

    def _configure(self, config: Config, now: int) -> None:
        before = self.config
        self.config = config
        self._configured_ms = now
        self.revision += 1
        self._stall_limit_ms = guardian_plan.stall_limit_ms(config.dead_ms)
        self._address_plan.lease.outdate()
        self._path_change.configure(config, now)
        self._names = {MemberId(wire_id(m)): m for m in config.members}
        self._digest = config.digest
        self._peers.configure(frozenset(self._names), now, frozenset(group_id(g) for g in config.groups))
        self._ports.configure(config, now)
        self._quorum.configure(config, self._peers, self._groups.all, now, first=self._first)
        numbered = config.generation > before.generation
        held = self._address_plan.maybe_held or ()
        self._groups.configure(config, held, now, running=self._listening_since_ms is None, numbered=numbered)
        if self._graceful_leave.begun:
            self._groups.stop(now, at_once=False)
        # Send a frame now, because the timeouts of the guardian and the fence start at the last frame, which may be too
        # old for the new limits ([SKEW-13]). Edited routes, rules and macvlans also wait for the next frame.
        if _lease_settings(config) != _lease_settings(before) or _objects(config) != _objects(before):
            self._schedule.next_ms = now

    # -- timeouts of this node and its peers

    def _stall_reason(self, event: events.Notification, now: int) -> Reason | None:
        """Return the reason to suspend this node if it has stalled or its lease has ended, and None otherwise."""
        slept_ms = event.slept_ms if isinstance(event, events.Woke) else 0
        if self._stall_guard.is_late(now - self.deadline, slept_ms, self.config.dead_ms):
            return Reason.SLEPT
        released = isinstance(event, events.Woke) and event.released
        if not (released or self._address_plan.lapsed(self._groups.all, now + slept_ms)):
            return None
        return Reason.SLEPT if self._reachability.accepted or not self._peers.living() else Reason.HEARTBEATS_REFUSED

    def _suspend(self, now: int, reason: Reason, *, spare_linked: bool) -> None:
        """Suspend all groups and listen again. `spare_linked` skips owners whose address links have a carrier."""
        self._stall_guard.begin_recovery(self._peers, self.config.dead_ms, now)
        if not spare_linked:
            self._address_plan.lease.lapse()
        self._groups.sleep(now, reason, spare_linked=spare_linked)

    def _judge(self, now: int) -> bool:
        """Apply the timeouts of this node and its peers. Returns whether this node's own state has changed."""
        changed = self._stall_guard.wake(now)
        self._peers.judge(now, awake=self._stall_guard.awake, ahead_ms=self.config.keepalive_ms)
        self.revision += self._peers.revised
        self._peers.revised = False
        if self._listening_since_ms is not None:
            timed_out = now - self._listening_since_ms >= self.config.init_dead_ms
            if timed_out or self._peers.all_members_alive():
                self._listening_since_ms = None
                changed = True
        contact_changed = self._reachability.update(self.config, self._health, self._peers, now)
        self.revision += contact_changed
        if self._stall_guard.isolated(now, self.config.dead_ms):
            changed |= self._groups.suspend_isolated(now, withdraw=self.config.quiet)
        if self._stall_guard.awake and self._review_ports(now):
            self.revision += 1
            changed = True
        changed |= self._fast_takeover.review(self.config, now)
        if self._graceful_leave.is_over_time(now):
            self._groups.stop(now, at_once=True)
            changed = True
        return changed or contact_changed

    def _review_ports(self, now: int) -> bool:
        """Returns whether a decision may depend on the result."""
        doubted = [name for name, port in self._health.ports.items() if port.is_doubted]
        changed = self._ports.update(self.config, self._groups.summary, now)
        for name in doubted:
            if name in self._health.ports and not self._health.ports[name].is_doubted:
                self._address_plan.repeats.begin([name], self.config, now)  # it may have lost announcements, too
        changed |= self._cut_off.update(self._groups.all, self.config, now)
        before = self._stated_ports
        self._stated_ports = (self._ports.reports, self._cut_off.is_cut_off)
        if self._stated_ports != before and self._ports.heard:
            self._schedule.request_reply(now)
        return changed

    def _update_fast_takeover(self, now: int) -> bool:
        """Arm or disarm the fast takeover. Returns whether the peer must be notified at once."""
        fast = self._fast_takeover
        consent = fast.consent
        shown = (fast.state, fast.pinged)
        fast.update(self.config, now)
        self.revision += (fast.state, fast.pinged) != shown
        return fast.consent is not consent

    def _count_votes(self, event: events.Notification, now: int) -> bool:
        """Count the votes for this node's claims. Returns whether one of them has just reached a quorum."""
        slept = isinstance(event, events.Woke) and (event.slept_ms > 0 or event.released)
        if self._quorum.update(self._peers, self.config, now, slept=slept, machines=self._groups.all):
            self._schedule.request_reply(now)
        self.revision += self._quorum.revised(self._peers, self.config, now)
        return self._quorum.in_force and self._recount(now)

    def _recount(self, now: int) -> bool:
        confirmed = self._quorum.count(self._groups.all, self._peers, now)
        self._groups.summarize()
        return confirmed

    # -- decisions

    def _snapshot(self, now: int) -> NodeSnapshot:
        others = [p for p in self._peers.table.values() if p.id in self._peers.members]
        living = [p for p in others if p.alive]
        heard = [p for p in others if p.alive or p.unproved]
        reconfirmed = self._stall_guard.acknowledged(self._peers)
        may_reclaim = reconfirmed and self.config.quorum is Quorum.NONE
        return NodeSnapshot(
            now=now,
            me=self._me,
            config=self.config,
            names=self._names,
            listened=self._listening_since_ms is None and reconfirmed,
            reconfirmed=reconfirmed,
            awake=self._stall_guard.awake,
            isolated=self._stall_guard.isolated(now, self.config.dead_ms),
            heard=bool(heard),
            acknowledged=all(p.alive or any(life.acked for life in p.unproved.values()) for p in heard),
            configured_ms=self._configured_ms,
            may_claim_first=self._reachability.may_claim_first(self.config.init_dead_ms, now),
            may_claim=self._reachability.may_claim(now),
            may_resume=self._reachability.may_resume(now),
            same_generation=all(p.generation >= self.config.generation for p in living),
            dead=frozenset(p.id for p in self._peers.table.values() if not p.alive and not p.leaving),
            left=frozenset(p.id for p in self._peers.table.values() if p.leaving),
            sent=self._peers.sent,
            held=self._address_plan.held or frozenset(),
            maybe_held=self._address_plan.maybe_held,
            relocated=self.relocated,
            mute=self._reachability.mute,
            presumed_dead=self._fast_takeover.presumed_dead,
            reclaimable=self._reachability.reclaimable(now) if may_reclaim else frozenset(),
            barred=self._fast_takeover.barred,
            cut_off=self._cut_off.view,
            voting=self._quorum.votes,
            quorum_needed=self._quorum.in_force,
            quorum_possible=self._quorum.possible(self._peers, now),
            without_voters=frozenset(
                group_id(g) for g in self.config.groups if not self._quorum.possible(self._peers, now, group_id(g))
            ),
        )

    def _decide(self, now: int, out: list[Effect]) -> bool:
        """Make the decisions of all groups. Returns whether a frame must be sent at once."""
        self._peers.changed = False
        self._macs = self._health.macs(self.config)
        self._address_plan.repeats.track_peers(self._peers, self.config, now)
        outcome = self._groups.decide(self._snapshot(now), self._peers)
        out.extend(outcome.decided)
        out.extend(outcome.acquired)
        if any(d.reason is Reason.NO_QUORUM for d in outcome.decided):
            self._quorum.record_loss(self._peers)
        self.revision += outcome.moved
        if outcome.moved and self._stall_guard.awake:  # the requests depend on who holds the addresses
            self._ports.review_soon()
        if outcome.soon:
            self._schedule.request_reply(now)
        asked = self._groups.ask_lan(now)
        out.extend([AskLan(asked)] if asked else [])
        self._decide_ms = self._groups.deadline_ms()
        self._decide_ms = min([self._decide_ms, *self._reachability.due_ms(self.config.init_dead_ms, now)])
        out += self._groups.changed_epochs()
        return outcome.news

    # -- effects

    def _send_if_due(self, now: int, out: list[Effect], *, news: bool, asks: bool = False) -> None:
        """Send a frame if there is `news` or a frame is due. If `asks` is true, the frame requests a reply."""
        reply = self._schedule.take_reply(now)
        self._path_change.proving = False
        if not (news or reply or now >= self._schedule.next_ms):
            if now < self._path_change.due_ms or self._graceful_leave.begun:
                return
            self._path_change.proving = True
        # A reply does not request a reply, or two nodes would answer each other endlessly. A test frame on the new
        # links does request a reply, because peers acknowledge only the newest frame.
        waits = self._path_change.proving or not self._stall_guard.awake or self._groups.summary.wants_reply
        waits |= self._fast_takeover.unsettled
        wants_reply = (waits and not reply) or self._quorum.wants_reply(self._groups.all, self._peers, self.config, now)
        first = self._peers.sent.newest + 1
        out.append(self._frame(now, reply_requested=wants_reply or asks))
        self._path_change.sent(first, self._peers.sent.newest, now, proof=self._path_change.proving)

    def _frame(self, now: int, *, reply_requested: bool) -> Send:
        """Return the next frame, and schedule the following frame."""
        send, newest = frame_builder.frame(
            self.config,
            self._peers,
            self._groups.entries.values(),
            now,
            node=wire.NodeOptions(self._macs, self._ports.reports, self._digest),
            cut_off=self._cut_off.is_cut_off,
            leaving=self._graceful_leave.begun,
            reply_requested=reply_requested,
            former=self._path_change.uses_old_links and not self._path_change.proving,
            votes=self._quorum.promise(now),
            consent=self._fast_takeover.consent,
        )
        if newest > SEQUENCE_MAX:
            self._ending = Ending.ROLLED_BACK
        self._peers.sent.sent(newest, now, self.config.dead_ms)
        if self._path_change.proving:
            return Send(send.datagrams, proof=True)
        self._schedule.last_ms = now
        gap_ms = self.config.keepalive_ms
        if self._fast_takeover.unsettled:
            gap_ms = min(CLAIM_GAP_MS, gap_ms)
        elif self._groups.summary.fast_frames:
            gap_ms = min(RESEND_MS, gap_ms)
        self._schedule.next_ms = now + gap_ms
        return send

    def _sent(self, accepted: bool, now: int) -> tuple[Effect, ...]:
        """Renew the addresses after a frame was sent. If sending failed, renew them only if no peer is alive."""
        if self._path_change.proving:  # a test frame renews nothing, because members on the old links miss it
            self._path_change.proving = False
            return ()
        lease = self._address_plan.lease
        failed = not accepted and bool(self._peers.living())
        if accepted != self._reachability.accepted:
            self._reachability.accepted = accepted
            self._decide_ms = now + 1
            self._schedule.failing_since_ms = now
        if failed:
            return self._send_failed(now)
        if accepted:
            lease.frame_sent(now, self.config.dead_ms)
        lease.limit_ms = now + self._stall_limit_ms if self.config.quiet else NEVER_MS
        if self._quorum.in_force:
            self._recount(now)
        out: tuple[Effect, ...] = self._address_plan.renewal(self._groups, self.config, now)
        if out:  # an announcement may wait for this renewal after a stall or restart
            out += tuple(self._announcements(now))
        self.deadline = self._next_deadline(now)
        return out

    def _send_failed(self, now: int) -> tuple[Effect, ...]:
        """Retry a failed send ([SEND-8]), and remove quiet addresses before a peer takes over ([LEASE-13])."""
        lease = self._address_plan.lease
        if now < lease.end_ms and self._groups.summary.renews:
            self._schedule.retry(now)
            self._schedule.send_by(lease.end_ms)
        elif now < lease.limit_ms:
            self._schedule.send_by(lease.limit_ms)
        self.deadline = self._next_deadline(now)
        return self._address_plan.withdrawal() if now >= lease.limit_ms else ()

    def _act(self, now: int, out: list[Effect], *, decided: bool) -> None:
        """Add the effects on addresses, announcements and services. `decided` is true after group decisions."""
        lease = self._address_plan.lease
        removal = self._address_plan.removal(self._groups.all) if decided else None
        if removal is not None:
            out.insert(0, removal)  # before the frame that reports the release
        elif 0 < lease.top_up_ms <= now and lease.may_top_up(now, self.config.keepalive_ms, not self._peers.living()):
            out += self._address_plan.renewal(self._groups, self.config, now)
        out += self._announcements(now)
        if self._stall_guard.awake:
            out += self._ports.requests(now)
        if self._cut_off.is_due(now):
            out += self._cut_off.announcements(self._groups.all, self.served(now), self.config, now)
        if decided:
            out += self._groups.changed_requests()
        if self._graceful_leave.begun:
            self._leave(now, out)

    def _announcements(self, now: int) -> Iterator[Effect]:
        for effect in self._address_plan.announcements(self._groups, self.config, now):
            if not isinstance(effect, AnnounceAgain):
                yield effect
                continue
            muted = self._cut_off.muted(self._groups.all, self.config)
            if addresses := tuple(address for address in effect.addresses if address not in muted):
                yield AnnounceAgain(addresses)

    def _leave(self, now: int, out: list[Effect]) -> None:
        busy = any(m.busy for m in self._groups.all)
        if self._graceful_leave.take_leave_frame(busy=busy, now=now):
            returned = None if busy else self._quorum.leave(self.config)
            out.extend([] if returned is None else [returned])
            self._send_if_due(now, out, news=True)
        if self._graceful_leave.over:
            out.append(Stopped())

    def _end(self, ending: Ending) -> tuple[Effect, ...]:
        """Stop without a leave frame, which peers could not distinguish from a frame of the duplicate member."""
        if ending is Ending.ROLLED_BACK:
            return (Stopped(ending),)  # the next incarnation adopts the addresses
        serving = dict.fromkeys(self._groups.serving(), ())
        return (Hold({}), *([Serve(serving)] if serving else []), Stopped(ending))

    # -- deadlines

    def _next_deadline(self, now: int) -> int:
        due = [self._schedule.next_ms, self._schedule.reply_ms, self._decide_ms, self._path_change.due_ms]
        due.append(late_peers.request_ms(self._peers, self.config, self._schedule.last_ms))
        due += self._groups.summary.announce_ms
        due += self._address_plan.repeats.due_ms()
        due += self._stall_guard.due_ms(self.config.dead_ms)
        due += self._ports.due_ms()
        due += self._cut_off.due_ms()
        due += self._graceful_leave.due_ms()
        due += self._fast_takeover.due_ms()
        due += self._quorum.due_ms(self.config)
        if self._listening_since_ms is not None:
            due.append(self._listening_since_ms + self.config.init_dead_ms)
        if self._stall_guard.awake:
            due.append(self._peers.judge_ms)
        if self._address_plan.lease.end_ms and self._groups.summary.renews:
            due.append(self._address_plan.lease.top_up_ms)
        first_ms = min(due)
        return first_ms if first_ms > now else min(d for d in due if d > now)

    def _link_of(self, interface: LinkName) -> int:
        return self.config.interfaces.index(interface) if interface in self.config.interfaces else -1


def _lease_settings(config: Config) -> tuple[object, ...]:
    return config.keepalive_ms, config.dead_ms, config.fence, config.quiet


def _objects(config: Config) -> dict[str, object]:
    return {group.name: (group.objects, group.macvlans) for group in config.groups if group.has_objects}
