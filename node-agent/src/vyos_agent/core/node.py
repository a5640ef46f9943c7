"""One member of one cluster: the entry point of the core.

The core does no I/O and has no clock. The daemon calls `Node.step(event, now)` for each event, and at `Node.deadline`
if no event comes before. It carries out the returned effects in order, and reports their results as new events.

**The problem.** Two members must not hold an address at once, although a process can be paused at any moment. After a
pause, its peers look dead, because their frames are still unread. And it still looks like the owner to itself, although
a peer may have taken over.

**The idea.** Every turn has the same order, in which the node learns first and acts last ([SLEEP-1]):

    1. Record the event, which may be a batch of frames.
    2. Suspend the groups if this node has stalled.
    3. Apply the timeouts, which may declare peers dead, and count the votes.
    4. Decide who owns each group, unless nothing has changed.
    5. Send a frame, if one is due.
    6. Act on addresses, announcements and host services.

Addresses are added only after the daemon has reported that a frame was `Sent`, and they expire unless frames keep
going out ([LEASE-3]). So a member that cannot send loses its addresses. A removal has the opposite order: it comes
before the frame that reports it.

**A takeover** therefore needs several calls. With a dead interval of 3 s, a standby sees:

    time     event         what happens                                    main effects
    0 ms     Woke(frames)  the owner's last frame arrives
    3000 ms  Woke()        the owner is dead, and this member claims       Decided, Persist, Send
    3000 ms  Sent          the claim is out, so addresses may be added     Hold
    3002 ms  Held          the kernel has them, so they can be announced   Acquired, Announce

**Terms.** The *lease* is the time for which a sent frame lets this node hold addresses. *Quiet* addresses have a long
lifetime and are rarely renewed ([LEASE-11]), so they must be removed instead of left to expire. The *guardian* is a
second process, which removes the addresses if this one dies or hangs. An *unproved* frame may be a replay.

`Node` keeps this order and connects the parts. The rules themselves are in the parts that `__init__` lists.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping

from vyos_agent.core import events, guardian_plan, wire
from vyos_agent.core import report as reports
from vyos_agent.core.address_plan import AddressPlan
from vyos_agent.core.cut_off import CutOff
from vyos_agent.core.effects import AskLan, Effect, Hold, Send, Serve, Stopped
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.election.reachability import Reachability
from vyos_agent.core.election.snapshot import NodeSnapshot
from vyos_agent.core.fast_takeover import FastTakeoverMachine
from vyos_agent.core.groups import Groups
from vyos_agent.core.guardian_plan import Leave
from vyos_agent.core.lifecycle import GracefulLeave, StallGuard
from vyos_agent.core.members import MemberDirectory
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.membership.receiver import HeartbeatReceiver
from vyos_agent.core.membership.send_schedule import SendSchedule
from vyos_agent.core.model import (
    NEVER_MS,
    NOBODY,
    Config,
    Ending,
    MemberId,
    group_id,
    interface_of,
    wire_id,
)
from vyos_agent.core.owner_beacons import OwnerBeacons
from vyos_agent.core.ownership.handover import MovePhase
from vyos_agent.core.ports.ports import Ports
from vyos_agent.core.ports.verification import PortVerification
from vyos_agent.core.quorum_rule import QuorumRule
from vyos_agent.core.report import FastTakeoverReport, NodeReport
from vyos_agent.core.sender import HeartbeatSender
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, Quorum, Reason, State


@dataclasses.dataclass(slots=True)
class _Turn:
    """What the steps of one turn pass on to the later steps."""

    event: events.Notification
    now: int
    effects: list[Effect]
    must_decide: bool = False
    """Whether an input of the groups' decisions has changed. Most heartbeats change none, and skip that work."""
    has_news: bool = False
    """Whether the peers must get a frame now, and not only at the next keepalive."""
    after_pause: bool = False
    """See `Decided.after_pause`."""


class Node:
    """The state of one member, changed by `step` only."""

    def __init__(self, config: Config, *, incarnation: int, epochs: Mapping[str, int], now: int) -> None:
        """`incarnation` identifies this run of the node. `epochs` are those of the last `Persist`, by group."""
        self.config = config
        self.deadline = now
        """When `step` must be called again at the latest. This time is always later than the last step."""
        self.revision = 0
        """Increases when the report changes. `report_facts` names the exceptions."""
        self.profiles_revision = 0
        """Increases instead for the peers' gateway profiles, which change twice for each test of a next hop."""
        self._report: NodeReport | None = None
        """The report since the last step, if it was asked for. Eight parts of the daemon ask after each change."""
        self._me = MemberId(wire_id(config.me))

        # The lifecycle of this node.
        self._is_first_turn = True
        self._listening_since_ms: int | None = now
        """When this node started; None once it has heard all members, or the initial dead interval is over."""
        self._stall_guard = StallGuard()
        self._graceful_leave = GracefulLeave()

        # What this node knows about itself and its peers.
        self._health = LocalHealth()
        self._peers = Peers(self._me, incarnation)
        self._reachability = Reachability(now)
        self._ports = Ports(self._peers, self._health, now)
        self._verification = PortVerification(self._peers, self._health, now)
        self._cut_off = CutOff(self._ports, self._health)

        # What this node decides, and when.
        self._groups = Groups(self._health, epochs)
        self._quorum = QuorumRule(self._me, incarnation, now)
        self._fast_takeover = FastTakeoverMachine(self._peers, self._groups, self._health)
        self._owner_beacons = OwnerBeacons(self._groups, self._ports, self._cut_off)
        self._decide_ms = now
        """When the next decision is due, even if no input changes."""
        self._is_congested = False

        # What this node receives, sends and holds.
        self._schedule = SendSchedule(now)
        self._receiver = HeartbeatReceiver(self._peers, self._schedule)
        self.drops = self._receiver.drops
        """The number of dropped frames, by reason."""
        self._sender = HeartbeatSender(
            config,
            self._schedule,
            self._peers,
            self._groups,
            self._ports,
            self._cut_off,
            self._quorum,
            self._fast_takeover,
            self._stall_guard,
            self._graceful_leave,
        )
        self._address_plan = AddressPlan(config, self._groups, self._peers, self._health, self._cut_off)

        self.members = MemberDirectory(self._peers, self._groups)
        self._configure(config, now)

    def step(self, event: events.Event, now: int) -> tuple[Effect, ...]:
        """Process one event at `now`, in milliseconds of a monotonic clock. Returns the effects, in their order."""
        self._report = None
        if isinstance(event, events.Sent):
            return self._handle_send_result(event.accepted, now)
        turn = _Turn(event, now, effects=[])

        stall_reason = self._stall_reason(event, now)  # by the state before the event
        turn.after_pause = stall_reason is not None and self._was_paused(event, now)
        turn.must_decide = self._handle(event, now)
        if stall_reason is not None:
            self._suspend(now, stall_reason, spare_linked=False)
            turn.must_decide = True
        if self._receiver.ending is not None or self._sender.is_exhausted:
            return self._end()

        self._apply_timeouts(turn)
        self._count_votes(turn)
        self._decide(turn)
        self._update_fast_takeover(turn)
        self._send(turn)
        self._act(turn)

        self.deadline = self._next_deadline(now)
        return tuple(turn.effects)

    # -- 1. record the event

    def _handle(self, event: events.Notification, now: int) -> bool:
        """Pass an event to the part that it concerns. Returns whether a decision may depend on the event."""
        match event:
            # These are frequent, and mostly change nothing. If one does, its part says so later in the turn.
            case events.Woke():
                self._receive(event)
                self._is_congested = event.is_congested
                return self.awaits_room and not event.is_congested
            case events.NeighborsReplied():
                self._ports.record(event, now)
                self._verification.record(event, now)
                return False
            case events.PortProbed():
                self._verification.record(event, now)
                return False
            case events.AddressUsed():
                self._cut_off.record(event, self.config, now)
                return self._owner_beacons.record(event, self.config, now)
            case events.EchoesMissed():
                return False

            # An owner changes its profile twice for each test of a next hop. Only the peers' reports show that.
            case events.GatewaysChecked(gateways) if self._health.differs_only_in_profiles(gateways):
                self._health.record(event)
                return True

            case events.EchoesStopped():
                if self._stall_guard.awake and self._reachability.can_send:
                    self._fast_takeover.judge_silence(now)
            case events.EchoesChanged(state):
                self._fast_takeover.echoes = state
            case events.Listing(active):
                self._fast_takeover.listing = active
            case events.Held():
                self._address_plan.record_held(event, now)
            case events.LinkChanged():
                self._record_link(event, now)
            case events.ConflictEnded(addresses):
                for address in addresses:
                    self._address_plan.record_conflict_end(address, now)
            case events.LanAnswered():
                self._address_plan.record_probe(event)
            case events.Served(group, state, message):
                if (serving := self._groups.get(group)) is not None:
                    serving.record_services(state, message, now)
            case events.Forced():
                self._groups.force(event, now, self.config.keepalive_ms)
            case events.Restarted():
                self._reachability.record_restart(event, self.config.dead_ms, now)
            case events.Configured(config):
                self._configure(config, now)
                self._record_carrier(now)
            case events.Hinted(hints):
                self._groups.hint(hints, self.config.me, now)
            case events.WitnessAnswered():
                self._quorum.witness.record_reply(event, now)
            case events.Stopping():
                self._graceful_leave.begin(now)
                self._groups.stop(now, at_once=False)
            case _:
                self._health.record(event)
        self.revision += 1
        return True

    def _receive(self, woke: events.Woke) -> None:
        if woke.released:  # the guardian's leave frame has used sequence numbers ahead of this node's
            self._peers.sent.skip(2 * wire.LEAVE_AHEAD)
        settled = self._listening_since_ms is None
        for datagram in woke.frames:
            if self._receiver.receive(datagram, self.config, settled=settled, voting=self._quorum.voting):
                self.revision += 1

    def _record_link(self, link: events.LinkChanged, now: int) -> None:
        was_up = self._health.up(link.interface)
        has_new_mac = self._health.record_mac(link.interface, link.mac)
        self._health.record_link(link.interface, up=link.up, carries=link.carries)
        self._address_plan.record_link(link.interface, now, came_up=link.up and not was_up, has_new_mac=has_new_mac)
        if link.up != was_up and interface_of(link.interface):
            self._reachability.forget_restart()
        self._ports.record_carrier(link.interface, self._groups.summary, now, is_up=link.up)
        if link.up and not was_up:
            self._verification.record_carrier(link.interface, now)
        self._ports.request_review()
        self._record_carrier(now)

    def _record_carrier(self, now: int) -> None:
        """Treat the end of an isolation like the end of a stall, because a peer may have taken over ([LINK-2])."""
        up = [link for link in self.config.interfaces if self._health.up(link)]
        plugged = any(map(interface_of, up))  # unicast to the node addresses is a link without an interface
        if self._stall_guard.record_carrier(up=bool(up), plugged=plugged, now=now, dead_ms=self.config.dead_ms):
            self._suspend(now, Reason.SLEPT, spare_linked=True)

    def _configure(self, config: Config, now: int) -> None:
        before = self.config
        self.config = config
        self._configured_ms = now
        self.revision += 1
        self._stall_limit_ms = guardian_plan.stall_limit_ms(config.dead_ms)
        self._health.checks.deferred = config.with_deferred_objects
        self._address_plan.configure(config)
        self._sender.configure(config, now)
        self.members.configure(config)
        self._peers.configure(frozenset(self.members.names), now, frozenset(group_id(group) for group in config.groups))
        self._ports.configure(config, now)
        self._verification.configure(config)
        self._quorum.configure(config, self._peers, self._groups.all, now, first=self._is_first_turn)
        new_generation = config.generation > before.generation
        held = self._address_plan.maybe_held or ()
        self._groups.configure(
            config, held, now, running=self._listening_since_ms is None, new_generation=new_generation
        )
        if self._graceful_leave.begun:
            self._groups.stop(now, at_once=False)

    # -- 2. check whether this node may go on

    def _stall_reason(self, event: events.Notification, now: int) -> Reason | None:
        """Return the reason to suspend this node if it has stalled or its lease has ended, and None otherwise."""
        slept_ms = event.slept_ms if isinstance(event, events.Woke) else 0
        if self._stall_guard.is_late(now - self.deadline, slept_ms, self.config.dead_ms):
            return Reason.SLEPT
        released = isinstance(event, events.Woke) and event.released
        if not (released or self._address_plan.has_lapsed(now + slept_ms)):
            return None
        return Reason.SLEPT if self._reachability.can_send or not self._peers.living() else Reason.HEARTBEATS_REFUSED

    def _was_paused(self, event: events.Notification, now: int) -> bool:
        """Whether the cause of a stall is that this process did not run, and not that it could not send."""
        woke = event if isinstance(event, events.Woke) else events.Woke(())
        was_late = self._stall_guard.is_late(now - self.deadline, woke.slept_ms, self.config.dead_ms)
        return was_late or woke.released or self._reachability.can_send

    def _suspend(self, now: int, reason: Reason, *, spare_linked: bool) -> None:
        """Suspend all groups and listen again. `spare_linked` skips owners whose address links have a carrier."""
        self._stall_guard.begin_recovery(self._peers, self.config.dead_ms, now)
        if not spare_linked:
            self._address_plan.lease.lapse()
        self._groups.handle_stall(now, reason, spare_linked=spare_linked)

    def _end(self) -> tuple[Effect, ...]:
        """Stop at once, because another node has this member's name (TWIN), or this one needs a new incarnation.

        No leave frame is sent, because peers could not tell it from a frame of a twin or a clone.
        """
        self.deadline = NEVER_MS
        if self._receiver.ending is not Ending.TWIN:
            return (Stopped(Ending.ROLLED_BACK),)  # the next incarnation adopts the addresses
        effects: list[Effect] = [Hold({})]
        if groups_with_services := self._groups.serving():
            effects.append(Serve(dict.fromkeys(groups_with_services, ())))
        return (*effects, Stopped(Ending.TWIN))

    # -- 3. apply the timeouts, and count the votes

    def _apply_timeouts(self, turn: _Turn) -> None:
        """Bring each part up to the present. A part returns True if a decision may depend on its change."""
        now = turn.now
        turn.must_decide |= self._stall_guard.finish_recovery(self._peers, now)
        self._peers.judge(now, awake=self._stall_guard.awake, ahead_ms=self.config.keepalive_ms)
        if self._peers.report_changed:
            self._peers.report_changed = False
            self.revision += 1

        if self._listening_since_ms is not None:
            timed_out = now - self._listening_since_ms >= self.config.init_dead_ms
            if timed_out or self._peers.all_members_alive():
                self._listening_since_ms = None
                turn.must_decide = True

        if self._reachability.update(self.config, self._health, self._peers, now):
            self.revision += 1
            turn.must_decide = True
        if self._stall_guard.is_isolated(now, self.config.dead_ms):
            turn.must_decide |= self._groups.suspend_isolated(now, withdraw=self.config.quiet)
        if self._stall_guard.awake:
            self._review_ports(turn)
        if not self._verification.is_idle:
            turn.must_decide |= self._verification.update(self.config, self._ports.has_never_reached_peers, now)

        turn.must_decide |= self._fast_takeover.review(self.config, now)
        if self._graceful_leave.is_over_time(now):
            self._groups.stop(now, at_once=True)
            turn.must_decide = True
        self._sender.path_change.update(self._peers, now)

    def _review_ports(self, turn: _Turn) -> None:
        ports_changed = self._ports.update(self.config, self._groups.summary, turn.now)
        cut_off_changed = self._cut_off.update(self._groups.all, self.config, turn.now)
        self._address_plan.track_ports(turn.now)
        self._sender.track_ports(turn.now)
        if ports_changed or cut_off_changed:
            self.revision += 1
            turn.must_decide = True

    def _count_votes(self, turn: _Turn) -> None:
        """Count the votes for this node's claims, if a quorum rule applies or may just have been configured."""
        if not (turn.must_decide or self._quorum.voting):
            return
        slept = isinstance(turn.event, events.Woke) and (turn.event.slept_ms > 0 or turn.event.released)
        if self._quorum.update(self._peers, self.config, turn.now, slept=slept, machines=self._groups.all):
            self._schedule.request_reply(turn.now)
        if self._quorum.update_report(self._peers, self.config, turn.now):
            self.revision += 1
        if self._recount(turn.now):
            turn.must_decide = True
            turn.has_news = True  # addresses are added only after a frame

    def _recount(self, now: int) -> bool:
        """Update the votes of each claim. Returns whether one has just reached a quorum."""
        if not self._quorum.in_force:
            return False
        confirmed = self._quorum.count(self._groups.all, self._peers, now)
        self._groups.summarize()
        return confirmed

    # -- 4. decide

    def _decide(self, turn: _Turn) -> None:
        """Make the decisions of all groups, unless they would be the same as last time."""
        now = turn.now
        if self._is_first_turn:
            self._is_first_turn = False
            turn.effects.append(self._address_plan.first())
            turn.must_decide = True
        # A new acknowledgement does not set `needs_decision`, so a node that waits for one decides in every turn.
        awaits_ack = self._groups.awaits_ack or not self._stall_guard.awake
        if self._peers.needs_decision or awaits_ack or now >= self._decide_ms:
            turn.must_decide = True
        if not turn.must_decide:
            return

        self._peers.needs_decision = False
        self._sender.macs = self._health.macs(self.config)
        self._address_plan.track_peers(now)
        outcome = self._groups.decide(self._snapshot(now), self._peers)

        if any(decision.reason is Reason.NO_QUORUM for decision in outcome.decided):
            self._quorum.record_loss(self._peers)
        if outcome.report_changed:
            self.revision += 1
            if self._stall_guard.awake:
                self._ports.review_soon()  # their requests depend on who holds the addresses
        if outcome.profiles_changed:
            self.profiles_revision += 1
        if outcome.send_now:
            turn.has_news = True
        if outcome.send_soon:
            self._schedule.request_reply(now)

        turn.effects += (dataclasses.replace(decision, after_pause=turn.after_pause) for decision in outcome.decided)
        turn.effects += outcome.acquired
        if to_probe := self._groups.ask_lan(now):
            turn.effects.append(AskLan(to_probe))
        turn.effects += self._groups.changed_epochs()
        self._decide_ms = min([self._groups.deadline_ms(), *self._reachability.due_ms(self.config.init_dead_ms, now)])

    def _snapshot(self, now: int) -> NodeSnapshot:
        others = [peer for peer in self._peers.table.values() if peer.id in self._peers.members]
        living = [peer for peer in others if peer.alive]
        heard = [peer for peer in others if peer.alive or peer.unproved]
        reconfirmed = self._stall_guard.is_acknowledged(self._peers)
        may_reclaim = reconfirmed and self.config.quorum is Quorum.NONE
        return NodeSnapshot(
            now=now,
            me=self._me,
            config=self.config,
            names=self.members.names,
            listened=self._listening_since_ms is None and reconfirmed,
            reconfirmed=reconfirmed,
            awake=self._stall_guard.awake,
            isolated=self._stall_guard.is_isolated(now, self.config.dead_ms),
            heard=bool(heard),
            acknowledged=all(peer.alive or any(frame.acked for frame in peer.unproved.values()) for peer in heard),
            configured_ms=self._configured_ms,
            may_claim_first=self._reachability.may_claim_first(self.config.init_dead_ms, now),
            may_claim=self._reachability.may_claim(now),
            may_resume=self._reachability.may_resume(now),
            same_generation=all(peer.generation >= self.config.generation for peer in living),
            dead=frozenset(peer.id for peer in self._peers.table.values() if not peer.alive and not peer.leaving),
            left=frozenset(peer.id for peer in self._peers.table.values() if peer.leaving),
            sent=self._peers.sent,
            held=self._address_plan.held or frozenset(),
            maybe_held=self._address_plan.maybe_held,
            relocated=self.relocated,
            can_send=self._reachability.can_send,
            mute=self._reachability.mute,
            presumed_dead=self._fast_takeover.presumed_dead,
            reclaimable=self._reachability.reclaimable(now) if may_reclaim else frozenset(),
            blocked_by_fast_takeover=self._fast_takeover.blocked_groups,
            is_congested=self._is_congested,
            cut_off=self._cut_off.view,
            voting=self._quorum.voting,
            quorum_needed=self._quorum.in_force,
            quorum_possible=self._quorum.is_possible(self._peers, now),
            without_voters=frozenset(
                group_id(group)
                for group in self.config.groups
                if not self._quorum.is_possible(self._peers, now, group_id(group))
            ),
        )

    def _update_fast_takeover(self, turn: _Turn) -> None:
        """Arm or disarm the fast takeover. The peer must learn at once whether it may still use it on this node."""
        fast = self._fast_takeover
        consent = fast.consent
        reported = (fast.state, fast.pinged)
        fast.update(self.config, turn.now)
        if (fast.state, fast.pinged) != reported:
            self.revision += 1
        if fast.consent is not consent:
            turn.has_news = True

    # -- 5. send

    def _send(self, turn: _Turn) -> None:
        """Send a frame if one is due. A peer that is late, or misses pings, is asked for a sign of life."""
        is_request = turn.now >= self._sender.request_ms
        if isinstance(turn.event, events.EchoesMissed):
            is_request |= self._fast_takeover.record_missing_replies(turn.now, first=turn.event.first)
        turn.effects += self._sender.frame_if_due(turn.now, has_news=turn.has_news, is_request=is_request)

    # -- 6. act

    def _act(self, turn: _Turn) -> None:
        """Add the effects on addresses, neighbors, host services and the witness."""
        now = turn.now
        removal = self._address_plan.removal() if turn.must_decide else None
        if removal is not None:
            turn.effects.insert(0, removal)  # before the frame that reports the release
        else:
            turn.effects += self._address_plan.top_up(now)

        turn.effects += self._address_plan.announcements(now)
        self._look_for_owner(now)
        if self._stall_guard.awake:
            turn.effects += self._owner_beacons.take_due(self.config, now)
            turn.effects += self._ports.requests(now)
            turn.effects += self._verification.probes(self._groups.summary.held_by_peers, now)
        if self._cut_off.is_due(now):
            turn.effects += self._cut_off.announcements(self._groups.all, self.served(now), self.config, now)

        if turn.must_decide:
            turn.effects += self._groups.changed_requests()
        if self._graceful_leave.begun:
            self._continue_leaving(turn)
        if self._quorum.voting:
            self._ask_witness(turn)

    def _ask_witness(self, turn: _Turn) -> None:
        """Ask for the witness's vote, but not for groups that this node must not serve for lack of links ([QUORUM-10]).

        An unplugged owner may still reach the API server. If it kept the vote, no other member could take over.
        """
        is_isolated = self._stall_guard.is_isolated(turn.now, self.config.dead_ms)
        withdrawn = self._groups.lacking_a_link() if is_isolated else []
        machines = [machine for machine in self._groups.all if machine not in withdrawn]
        if request := self._quorum.ask(machines, self._peers, self.config, turn.now):
            turn.effects.append(request)

    def _look_for_owner(self, now: int) -> None:
        """Schedule extra frames before this member draws clients that an unheard owner may serve ([PORT-13])."""
        if self._cut_off.unused_claims.groups:
            self._sender.send_ahead_of(self._address_plan.announcements_ms(), now)
        has_no_peer = self._ports.alone and not self._peers.living()
        if has_no_peer and any(machine.state in (State.LISTENING, State.STANDBY) for machine in self._groups.all):
            self._sender.send_ahead_of([self._decide_ms, self._listening_until_ms], now)  # a claim may follow either

    def _continue_leaving(self, turn: _Turn) -> None:
        """Send the final frames once the groups are released or the time is up, and then stop ([SEND-5])."""
        busy = any(machine.is_busy for machine in self._groups.all)
        if self._graceful_leave.take_leave_frame(busy=busy, now=turn.now):
            if not busy and (returned_vote := self._quorum.leave(self.config)):
                turn.effects.append(returned_vote)
            turn.effects += self._sender.frame_if_due(turn.now, has_news=True)
        if self._graceful_leave.over:
            turn.effects.append(Stopped())

    @property
    def _listening_until_ms(self) -> int:
        if self._listening_since_ms is None:
            return NEVER_MS
        return self._listening_since_ms + self.config.init_dead_ms

    def _next_deadline(self, now: int) -> int:
        """Return the earliest future time at which a part needs a turn. Parts may also list times that have passed."""
        due = [self._decide_ms]
        due += self._sender.due_ms()
        due += self._address_plan.due_ms()
        due += self._stall_guard.due_ms(self.config.dead_ms)
        due += self._ports.due_ms()
        due += self._verification.due_ms()
        due += self._cut_off.due_ms()
        due += self._graceful_leave.due_ms()
        due += self._fast_takeover.due_ms()
        due += self._quorum.due_ms(self.config)
        due.append(self._owner_beacons.due_ms)
        due.append(self._listening_until_ms)
        if self._stall_guard.awake:
            due.append(self._peers.judge_ms)
        first_ms = min(due)
        return first_ms if first_ms > now else min(at_ms for at_ms in due if at_ms > now)

    # -- after the turn: the result of `Send`

    def _handle_send_result(self, accepted: bool, now: int) -> tuple[Effect, ...]:
        """Renew the addresses after a frame was sent. If sending failed, renew them only if no peer is alive."""
        if self._sender.path_change.proving:  # a test frame renews nothing, because members on the old links miss it
            self._sender.path_change.proving = False
            return ()
        if accepted != self._reachability.can_send:
            self._reachability.can_send = accepted
            self._decide_ms = now + 1  # as soon as possible: a deadline must be in the future
            self._schedule.failing_since_ms = now
        if not accepted and self._peers.living():
            return self._handle_send_failure(now)

        lease = self._address_plan.lease
        if accepted:
            lease.record_sent_frame(now, self.config.dead_ms)
        lease.limit_ms = now + self._stall_limit_ms if self.config.quiet else NEVER_MS
        if self._recount(now):
            self._decide_ms = now + 1  # in a group without addresses, no `Held` follows
        effects: tuple[Effect, ...] = self._address_plan.renewal(now)
        if effects:  # an announcement may wait for this renewal after a stall or restart
            effects += tuple(self._address_plan.announcements(now))
        self.deadline = self._next_deadline(now)
        return effects

    def _handle_send_failure(self, now: int) -> tuple[Effect, ...]:
        """Retry a failed send ([SEND-8]), and remove quiet addresses before a peer takes over ([LEASE-13])."""
        lease = self._address_plan.lease
        if now < lease.end_ms and self._groups.summary.renews:
            self._schedule.retry(now)
            self._schedule.send_by(lease.end_ms)
        elif now < lease.limit_ms:
            self._schedule.send_by(lease.limit_ms)
        self.deadline = self._next_deadline(now)
        return self._address_plan.withdrawal() if now >= lease.limit_ms else ()

    # -- queries of the daemon, which change nothing

    def may_hold(self, now: int) -> bool:
        """Whether this node may add, renew and announce addresses now ([LEASE-5])."""
        return self._address_plan.may_hold(now)

    def served(self, now: int) -> list[Address]:
        """Return the addresses that this node may announce now, or use as the sender of an ARP request ([ARP-2])."""
        return self._address_plan.served(self._groups.all, now)

    def serves(self, address: Address, now: int) -> bool:
        """Whether an address is among `served`."""
        return self._address_plan.serves(address, now)

    @property
    def can_receive(self) -> bool:
        """Whether this member hears no peer, but has heard all of them leave, or gets replies on a heartbeat LAN."""
        surveys = filter(None, self._ports.heartbeat_lans.values())
        return self._ports.awaits_return or any(survey.reliable_neighbors for survey in surveys)

    def is_unused(self, address: Address) -> bool:
        """Whether an address is on a heartbeat LAN where this member's claim has reached nobody yet ([PORT-13])."""
        groups = self._cut_off.unused_claims.groups
        return bool(groups) and address.interface in self.config.interfaces and self.config.group_of(address) in groups

    def may_defend(self, address: Address, mac: bytes) -> bool:
        """Whether to announce an address that `mac` also uses.

        A deaf owner would hold back a peer ([PORT-9]), and an unused claim would draw the peer's clients ([PORT-13]).
        """
        if self.is_unused(address):
            return False
        must_not_repeat = address in self._cut_off.not_to_repeat(self._groups.all, self.config)
        return not (must_not_repeat and self._cut_off.senders(address, mac))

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
        if self._quorum.voting and not self._quorum.holds_without_me(self._peers):
            return None
        return guardian_plan.leave(self._groups.summary.releasable, send, self.config.keyring)

    @property
    def run_by_ms(self) -> int:
        """The deadline for this process to run again. After it, the guardian releases the addresses ([GUARD-5])."""
        by_ms = self._schedule.last_ms + self._stall_limit_ms
        lease_end_ms = self._address_plan.lease.end_ms
        return min(by_ms, lease_end_ms) if lease_end_ms > self.deadline else by_ms

    @property
    def move_phase(self) -> MovePhase:
        """The highest phase of the moves of all groups."""
        return self._groups.summary.move_phase

    @property
    def awaits_room(self) -> bool:
        """Whether a move waits for a `Woke` without congestion."""
        return self._groups.summary.awaits_room

    @property
    def former_links_unused(self) -> bool:
        """Whether all members have stopped using the old links, so that these can be closed ([SKEW-9])."""
        return self._sender.path_change.over

    @property
    def wants_address_use(self) -> bool:
        """Whether the event `AddressUsed` can have an effect now."""
        return self._cut_off.listens

    def state(self, group: str) -> State:
        """Return this member's state in a group."""
        machine = self._groups.get(group)
        return State.NONE if machine is None else machine.state

    @property
    def doubted_links(self) -> frozenset[str]:
        """See `Ports.doubted_links`. A change raises `revision`."""
        return self._ports.doubted_links

    def excuses_silence(self, interface: str, replying_next_hops: Collection[bytes]) -> bool:
        """See `Port.excuses_silence`."""
        return self._ports.excuses_silence(interface, replying_next_hops)

    @property
    def relocated(self) -> frozenset[Address]:
        """Addresses that belong to another group now, and are held until that group's owner has them."""
        return frozenset(address for machine in self._groups.all for address in machine.relocations.addresses)

    @property
    def pending_addresses(self) -> frozenset[Address]:
        """Addresses that an edit has added, and that wait until the other members have that edit ([SKEW-2])."""
        return frozenset(address for machine in self._groups.all for address in machine.pending_config.addresses)

    def report(self) -> NodeReport:
        """Return a snapshot of this node for the status and the control socket."""
        if self._report is None:
            self._report = self._build_report()
        return self._report

    def _build_report(self) -> NodeReport:
        held = self._address_plan.held or frozenset()
        return NodeReport(
            generation=self.config.generation,
            groups=reports.groups(self._groups.pairs(), held),
            peers=self.peers(),
            links=self._health.links(self.config),
            link_problems={
                (link, self.members.names[member]): problem
                for (link, member), problem in self._ports.problems.items()
                if member in self.members.names
            },
            damaged_ports={
                group.name: reports.damaged_ports(group, self._health, self._ports, self._cut_off)
                for group in self.config.my_groups
            },
            unstable_ports=frozenset(name for name, port in self._health.ports.items() if name and port.unstable_for),
            cut_off=self._cut_off.is_cut_off,
            mute=self._reachability.mute,
            monitors={address: self._health.monitors.get(address) for address in self.config.monitors},
            checks=reports.checks(self.config, self._health, self._groups),
            quorum=self._quorum.report,
            fast_takeover=self.fast_takeover() if self.config.fast_takeover_ms else None,
        )

    def peers(self) -> tuple[reports.PeerReport, ...]:
        """Return a snapshot of the other members."""
        return reports.peers(self.config, self._peers)

    def owns(self, group: str) -> bool:
        """Return whether this member claims a group."""
        return self.state(group) in OWNING

    def fast_takeover(self) -> FastTakeoverReport:
        """Return whether the fast takeover is armed, and which member must be pinged."""
        fast = self._fast_takeover
        return FastTakeoverReport(fast.state, self.members.names.get(fast.pinged or NOBODY), fast.false_takeover)
