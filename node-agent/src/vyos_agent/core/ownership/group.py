"""The state machine of one group on this node: its data, and every transition.

`states` defines the states, `observations` keeps the data up to date, and `guards` decides when a transition is due.
Only `_enter` changes the state.

A field is assigned only in the module that defines it. The machine assigns its plain fields, such as `epoch`. The other
data is in parts, such as `failures`, which change only through their own methods. There are two exceptions. The
`guards` assign `results`. The machine and the guard of the `current` state both assign the data of that state.

The machine does no I/O. After each decision, the node reads what follows from the state, above all three sets of
addresses: those to keep in the kernel (`wanted`), those of them whose lifetimes may be extended (`renewed`), and those
to which clients may be drawn (`announced`). For example, an owner that has stalled keeps its addresses, but neither
renews nor announces them until it knows that no peer has taken over.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from vyos_agent.core.addresses import lease, routes
from vyos_agent.core.addresses.address_defence import AddressDefence
from vyos_agent.core.addresses.announcement_timer import AnnouncementTimer
from vyos_agent.core.addresses.first_use import FirstUse
from vyos_agent.core.addresses.rejected import RejectedAddresses
from vyos_agent.core.effects import Decided
from vyos_agent.core.election.ranking import Claim, wait_ms
from vyos_agent.core.election.snapshot import GroupSnapshot, Standing
from vyos_agent.core.events import Forced
from vyos_agent.core.model import NEVER_MS, Cause, MemberId, group_id
from vyos_agent.core.ownership import handover, states
from vyos_agent.core.ownership.connection_copy import ConnectionCopy
from vyos_agent.core.ownership.down_links import LINK_LOSS_WAIT_MS, DownLinks
from vyos_agent.core.ownership.force_active import ForceActive
from vyos_agent.core.ownership.forwarding import Forwarding
from vyos_agent.core.ownership.guard_results import GuardResults
from vyos_agent.core.ownership.host_services import Services
from vyos_agent.core.ownership.move_policy import MovePolicy
from vyos_agent.core.ownership.override import Override
from vyos_agent.core.ownership.own_failures import OwnFailures
from vyos_agent.core.ownership.owner_probe import OwnerProbe
from vyos_agent.core.ownership.peer_addresses import PeerAddresses
from vyos_agent.core.ownership.pending_config import PendingConfig
from vyos_agent.core.ownership.relocation import Relocations
from vyos_agent.core.ownership.status_claim import ReportedClaims
from vyos_agent.core.ownership.takeover import OwnerTracker
from vyos_agent.core.ownership.unheard_owner import UnheardOwner
from vyos_agent.core.votes.authority import Authority
from vyos_agent.core.votes.ballot import Ballot
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent.node_config import Address, Group, KernelObject
from vyos_api.limits import EPOCH_MAX
from vyos_api.states import OWNING, Force, Reason, Serving, State


class ImpossibleTransitionError(RuntimeError):
    """The core tried to change a group's state in a way that `TRANSITIONS` does not list: a programming error."""


class GroupMachine:
    """The state machine of one group. `current` is its state, with the data of that state."""

    def __init__(self, group: Group, me: str, now: int, *, epoch: int, fresh_since_ms: int | None) -> None:
        self.group = group
        self.id = group_id(group)
        self.me = me
        self.rank = group.members.index(me) if me in group.members else -1
        """This member's place in the order of preference; -1 if it is not a member of the group."""
        self.epoch = epoch
        """The epoch of this member's claim if it is the owner, and otherwise the highest known epoch."""
        self.current: states.StateData = states.Listening() if self.rank >= 0 else states.NotMember()
        self.state = self.current.state
        self.since_ms = now
        """When the state last changed. Changes between Owner, Asking, Giving and Suspended do not count."""
        self.reason: Reason | None = None
        """Why the state changed at `since_ms`."""
        self.ceded: frozenset[Address] = frozenset()
        """The addresses that this member leaves to a peer, because it is cut off and the peer uses them ([PORT-9])."""
        self._decided: list[Decided] = []
        self.results = GuardResults()

        # Only an owner uses these parts. They outlive a claim, so `_enter` resets them only in part.
        self.move_policy = MovePolicy()
        self.status_claims = ReportedClaims()
        self.defence = AddressDefence()
        self.authority = Authority()

        # What this member knows about other owners.
        self.owner_tracker = OwnerTracker()
        self.peer_addresses = PeerAddresses()
        self.unheard_owner = UnheardOwner()
        self.ballot = Ballot(self.id)
        """This member's vote for another member's claim."""

        # Which addresses an owner holds, and when it announces them.
        self.first_use = FirstUse()
        self.pending_config = PendingConfig(fresh_since_ms)
        self.relocations = Relocations()
        self.down_links = DownLinks()
        self.rejected = RejectedAddresses()
        self.announcements = AnnouncementTimer()

        # Whether this member can serve the group, or was asked to.
        self.services = Services()
        self.copy = ConnectionCopy()
        self.forwarding = Forwarding()
        self.failures = OwnFailures()
        self.force_active = ForceActive()

    # -- derived from the state

    @property
    def wanted(self) -> tuple[Address, ...]:
        """The addresses that this node must hold now."""
        if isinstance(self.current, states.Listening) and self.current.adoption is not None:
            return tuple(address for address in self.group.addresses if address in self.current.adoption.addresses)
        serves = self.state in OWNING and not (self.is_preparing or self.is_withdrawn)
        relocated = self.relocations.addresses
        return (*self._configured, *relocated) if serves else tuple(relocated)

    @property
    def accepted(self) -> handover.AcceptedHandover | None:
        """The unfinished handover by which this member became the owner, if there is one."""
        return self.current.ownership.accepted if isinstance(self.current, states.Owning) else None

    @property
    def objects(self) -> tuple[KernelObject, ...]:
        """The routes and rules of an owner, without the routes that the kernel would reject for a ceded address."""
        if not self.ceded:
            return self.group.objects
        return tuple(item for item in self.group.objects if not routes.depends_on(item, self.ceded))

    @property
    def is_overridden(self) -> bool:
        """Whether this member owns the group by `force --override`."""
        return isinstance(self.current, states.Owning) and self.current.ownership.override is not None

    @property
    def owner_probe(self) -> OwnerProbe | None:
        """The probes with which this standby asks the LAN for an owner that it no longer hears."""
        return self.current.owner_probe if isinstance(self.current, states.Standby) else None

    @property
    def expected_at_owner(self) -> tuple[Address, ...]:
        """The addresses for which another owner should reply, even if one of the two members has missed an edit."""
        if not self.peer_addresses.has_other_generation:
            return self.peer_addresses.held
        known = self.first_use.known(address.scoped for address in self.group.addresses)
        return tuple(address for address in self.group.addresses if address.scoped in known)

    @property
    def is_withdrawn(self) -> bool:
        """Whether this member is a suspended owner that must remove its addresses."""
        return isinstance(self.current, states.Suspended) and self.current.is_withdrawn

    @property
    def is_preparing(self) -> bool:
        """Whether this owner adds no addresses yet, because it is not prepared for the group."""
        return isinstance(self.current, states.Owning) and self.current.ownership.prepare_by_ms is not None

    @property
    def _waits(self) -> bool:
        """Whether this owner adds no addresses yet, because its preparation or its first conflict probe is running."""
        return self.is_preparing or self.first_use.awaited

    @property
    def _configured(self) -> tuple[Address, ...]:
        """The group's addresses, without those that an owner must not add yet."""
        withheld = self.first_use.withheld
        pending = self.down_links.rejected.union(self.pending_config.addresses, self.ceded, self.rejected.skipped)
        if not (withheld or pending):
            return self.group.addresses
        return tuple(
            address for address in self.group.addresses if address not in pending and address.scoped not in withheld
        )

    @property
    def withheld(self) -> tuple[Address, ...]:
        """The addresses that this owner does not add, because another host has them."""
        withheld = self.first_use.withheld if self.state in OWNING and not self.first_use.awaited else ()
        return tuple(address for address in self.group.addresses if withheld and address.scoped in withheld)

    @property
    def is_about_to_add(self) -> bool:
        """Whether this member has claimed the group for the first time, and is about to add its addresses."""
        if self.state not in OWNING:
            return False
        if self.first_use.awaited:
            return True
        return self.first_use.is_about_to_add and (self.is_preparing or bool(self.wanted))

    @property
    def renewed(self) -> tuple[Address, ...]:
        """The wanted addresses that this node may add and renew."""
        if self.state in OWNING and self.state is not State.SUSPENDED:
            return self.wanted if self.authority.open else ()
        return tuple(self.relocations.addresses)

    @property
    def announced(self) -> tuple[Address, ...]:
        """The wanted addresses that this node may announce on the LAN; none in the states Giving and Suspended."""
        wanted = self.wanted if self.state in (State.OWNER, State.ASKING) else ()
        relocated = self.relocations.addresses
        return tuple(address for address in wanted if address not in relocated) if relocated else wanted

    @property
    def short_lease(self) -> bool:
        """Whether addresses get the shortest lifetime, because another member may hold them too during a handover."""
        return self.state is State.GIVING or self.accepted is not None

    @property
    def fast_frames(self) -> bool:
        """Whether frames must be frequent, because a handover is under way or a new claim needs votes."""
        return self.accepted is not None or self.results.signal.kind is not Handover.NONE or self.authority.pending

    @property
    def move_phase(self) -> handover.MovePhase:
        """How far the group's move is, whether this member gives or takes it."""
        awaits_target = isinstance(self.current, states.Asking) and self.current.move.preparing_ms is not None
        if awaits_target or self.results.signal.kind is Handover.PREPARING:
            return handover.MovePhase.PREPARING
        if self.results.signal.kind is Handover.ASK:
            return handover.MovePhase.BEFORE_GO
        if self.fast_frames or self.state is State.YIELDING:
            return handover.MovePhase.MOVING
        return handover.MovePhase.NONE

    @property
    def is_busy(self) -> bool:
        """Whether this node still has an address of the group, or a host service that can be stopped."""
        serving = self.services.wanted is not None and not self.services.are_stopped(self.group.units)
        held = self.state in OWNING or self.state is State.YIELDING or bool(self.relocations.addresses)
        return held or (serving and not self.services.cannot_stop())

    @property
    def awaits_services(self) -> bool:
        """Whether this member is the owner, and its host services do not run."""
        return self.state is State.OWNER and bool(self.group.units) and self.services.reported is not Serving.RUNNING

    @property
    def awaits_ack(self) -> bool:
        """Whether an acknowledgement alone can change a decision."""
        match self.current:
            case states.Listening(adoption):
                waits = adoption is not None
            case states.Standby(vacant_since_ms):
                waits = vacant_since_ms is not None
            case states.Owner():
                waits = self.status_claims.pending is not None or self.defence.ack_floor is not None
            case states.Yielding():
                waits = self.rank < 0
            case _:
                waits = self.state is State.SUSPENDED
        if waits or self.fast_frames or self.wants_reply:
            return True
        return self.results.lacks_quorum or bool(self.relocations.addresses)

    @property
    def wants_reply(self) -> bool:
        """Whether the other members should answer this node's frames at once."""
        return self.down_links.loss is not None or self.copy.in_doubt

    def claim(self, snap: GroupSnapshot) -> Claim:
        """Return this member's claim, or the one that it would make."""
        return Claim(snap.node.me, self.epoch, max(0, self.rank), self.withholds_all(snap))

    def withholds_all(self, snap: GroupSnapshot) -> bool:
        """Whether this owner withholds all addresses, and so loses against an owner that holds any ([SETTLE-8]).

        Also true if it has ceded a port or its claim is unused, because the peer serves the clients. Otherwise, it is
        false for the target of a handover, which must win, and with a quorum rule, where the votes decide.
        """
        is_unused = self.group.name in snap.node.cut_off.unused and not self.is_overridden
        if (self.ceded or is_unused) and self.state in OWNING:
            return True
        withheld = self.first_use.withheld
        if not withheld or self.state not in OWNING or self.accepted is not None or snap.node.voting:
            return False
        return withheld.issuperset(address.scoped for address in self.group.addresses)

    def can_hold(self, snap: GroupSnapshot) -> bool:
        """Whether this node could hold the group."""
        if self.rank < 0 or self.move_policy.leave_reason is not None or self.me in self.group.maintenance:
            return False
        if self.group.units and self.services.reported is Serving.ABSENT:
            return False
        # A required check without a result stops a standby from taking the group, but no owner from keeping it.
        if snap.healthy is False or (snap.healthy is None and self.state is State.STANDBY):
            return False
        has_a_link = not snap.down or any(address.interface not in snap.down for address in self.group.addresses)
        return has_a_link and not snap.occupied

    def is_candidate(self, snap: GroupSnapshot) -> bool:
        """Whether this node is able to hold the group, and is not only a last resort ([ELECT-4])."""
        is_last_resort = self.failures.backoff.is_blocking(snap.now) or snap.is_more_damaged
        return self.can_hold(snap) and not is_last_resort and not self.move_policy.cordon.spares(snap)

    def is_ready(self, snap: GroupSnapshot) -> bool:
        """Whether a planned move to this node may begin ([MOVE-3]).

        A member with undecided checks or monitors seems healthier than it may be, and would have to return the group.
        """
        if self.state is not State.STANDBY or not snap.node.awake or not snap.judged:
            return False
        return self.services.are_stopped(self.group.units) and snap.node.quorum_possible and self.is_candidate(snap)

    def holds_all(self, snap: GroupSnapshot) -> bool:
        """Whether this owner's kernel holds all of its addresses. Without any, it needs votes instead ([QUORUM-15])."""
        if self.state not in OWNING or self._waits or self.is_withdrawn:
            return False
        wanted = self.wanted
        return snap.node.held.issuperset(wanted) if wanted else not self.authority.pending

    def deadline_ms(self, snap: GroupSnapshot) -> int:
        """When the next decision is due if no event comes before."""
        config = snap.node.config
        due = [snap.view.releasing_until_ms, snap.view.unknown_until_ms, self.force_active.until_ms]
        due += self.failures.backoff.until_ms, self.failures.backoff.retry_ms, self.failures.backoff.reclaim_ms
        due += self.unheard_owner.beacon_until_ms, *self.move_policy.cordon.due_ms(), self.rejected.retry_ms
        due += *self.ballot.due_ms(), *self.forwarding.due_ms(), *self.defence.due_ms()
        due += self.pending_config.due_ms(config.init_dead_ms)
        due += [ms for moved in self.relocations.addresses.values() for ms in moved.due_ms(config)]
        if self.down_links.loss is not None:
            due.append(self.down_links.loss.at_ms + LINK_LOSS_WAIT_MS)
        if isinstance(self.current, states.Owning):
            due += self.authority.due_ms(), self.current.ownership.prepare_by_ms
        if self.owner_probe is not None:
            due.append(self.owner_probe.due_ms)
        if accepted := self.accepted:
            due += accepted.until_ms, accepted.add_by_ms, accepted.hard_wait_until_ms
        match self.current:
            case states.Listening(adoption) if adoption is not None:
                due += adoption.due_ms, adoption.end_ms
            case states.Standby(vacant_since_ms) if vacant_since_ms is not None:
                place = self.owner_tracker.place(snap)
                due.append(vacant_since_ms + wait_ms(place, config.keepalive_ms))
            case states.Owner():
                due += *self.move_policy.due_ms(), *self.status_claims.due_ms(snap), self.first_use.due_ms()
            case states.Asking(move=move) | states.Giving(move=move):
                due += move.due_ms()
        return min((ms for ms in due if ms is not None and ms > snap.now), default=NEVER_MS)

    # -- changes of state

    def finish_listening(self, now: int) -> None:
        """Become a standby, because this member knows who owns the group, and holds none of its addresses."""
        self._enter(states.Standby(), Reason.LISTENED if self.rank >= 0 else Reason.REMOVED, now)

    def adopt(self, adoption: lease.Adoption, snap: GroupSnapshot) -> None:
        """Become the owner again after a restart, with the addresses that are still in the kernel."""
        self.epoch = max(self.epoch, 1)
        self._ask_for_votes(snap)
        if adoption.owned:
            self.authority.vote(snap.node.me)
        # The previous incarnation may have withheld an address. Only the kernel shows which ones it held ([ELECT-18]).
        self._probe_missing(snap)
        self.announcements.burst(snap.now, snap.node.config.announce_count)
        self._enter(states.Owner(states.Ownership()), Reason.ADOPTED, snap.now)

    def _probe_missing(self, snap: GroupSnapshot) -> None:
        """Schedule a conflict probe for the addresses that the kernel does not hold."""
        missing = (address.scoped for address in self.group.addresses if address not in snap.node.held)
        self.first_use.learn(frozenset(missing))
        self.first_use.begin(snap.now, first=False)

    def take_over(self, snap: GroupSnapshot) -> None:
        """Claim the group, which has no owner."""
        last = self.owner_tracker.last
        self._claim_above(snap)
        self.first_use.begin(snap.now, first=last is None)
        self.copy.record_claim(first=last is None, enabled=self.group.connection_sync is not None)
        peer = snap.name(last.owner) if last is not None else None
        ownership = states.Ownership(prepare_by_ms=None if snap.prepared else snap.now + handover.PREPARE_LIMIT_MS)
        if self.force_active.wants_override:
            ownership.override = Override()
        self._enter(states.Owner(ownership), self.owner_tracker.reason(snap), snap.now, peer)

    def take(self, snap: GroupSnapshot, giver: Standing) -> None:
        """Claim the group, which its owner gives to this member."""
        self._claim_above(snap)
        self.first_use.begin(snap.now, first=False)
        self.copy.record_claim(first=False, enabled=self.group.connection_sync is not None)
        ownership = states.Ownership(accepted=handover.accept(self.group, snap, giver))
        if giver.entry.cause is Cause.OVERRIDE:
            ownership.override = Override()
        self._enter(states.Owner(ownership), handover.taker_reason(giver), snap.now, snap.name(giver.peer.id))

    def ask(
        self, owner: states.Owner, snap: GroupSnapshot, reason: Reason, target: MemberId, *, override: bool
    ) -> None:
        """Begin a planned move."""
        move = handover.begin(self.group, snap, reason, target)
        move.override = override
        self._enter(states.Asking(owner.ownership, move), reason, snap.now, snap.name(target))

    def give(self, asking: states.Asking, snap: GroupSnapshot) -> None:
        """Enter the state Giving, which stops announcements and host services, and shortens the address lifetimes."""
        asking.move.ready_ms = snap.now
        self.announcements.cancel()
        self._enter(states.Giving(asking.ownership, asking.move), Reason.READY, snap.now, snap.name(asking.move.target))

    def keep(self, moving: states.Moving, snap: GroupSnapshot, reason: Reason) -> None:
        """End a move without changing the owner."""
        move = moving.move
        needed = self.move_policy.is_still_needed(move, self.group, self.me, snap)
        self.move_policy.record_abandoned_move(move, snap, needed=needed)
        if move.go_ms is not None:
            self._ask_for_votes(snap)
        if move.ready_ms is not None:
            self.announcements.burst(snap.now, snap.node.config.announce_count)
        self._enter(states.Owner(moving.ownership), reason, snap.now, snap.name(move.target))

    def release(self, reason: Reason, now: int, peer: str | None = None) -> None:
        """Release the group. This member reports Standby only when the kernel holds none of the addresses."""
        if self.accepted is not None and reason in (Reason.ADD_FAILED, Reason.NO_QUORUM):
            self.failures.decline(self.accepted.giver)
        self._enter(states.Yielding(), reason, now, peer)
        self.announcements.cancel()
        if reason is not Reason.REMOVED:
            self.relocations.forget()

    def finish_release(self, now: int) -> None:
        """Become a standby, because the kernel no longer holds any of the group's addresses."""
        self._enter(states.Standby(), self.reason or Reason.PEER_RELEASED, now)

    def handle_stall(self, now: int, reason: Reason, *, withdraw: bool = False) -> None:
        """Handle a stall of this node: an owner is suspended, and a standby listens again."""
        self.announcements.cancel()
        self.relocations.forget()
        match self.current:
            case states.Standby():
                self._enter(states.Listening(), reason, now)
            case states.Owner(ownership) | states.Asking(ownership):
                self._enter(states.Suspended(ownership, sent_go=False), reason, now)
            case states.Giving(ownership, move):
                self._enter(states.Suspended(ownership, sent_go=move.go_ms is not None), reason, now)
        if withdraw and isinstance(self.current, states.Suspended):
            self.current.is_withdrawn = True

    def resume(self, suspended: states.Suspended, snap: GroupSnapshot) -> None:
        """Own the group again after a suspension. If GO was sent, skip the epoch that the target may have claimed."""
        if snap.node.mute:  # a firewall may hide the frames of a new owner, but rarely its ARP replies
            self._probe_missing(snap)
        if suspended.sent_go:
            self.raise_epoch(self.epoch + 1)
            self._ask_for_votes(snap)
        self.announcements.burst(snap.now, snap.node.config.announce_count)
        self._enter(states.Owner(suspended.ownership), Reason.RESUMED, snap.now)

    def record_decision(self, reason: Reason) -> None:
        """Record a decision that changes no state."""
        self._decided.append(Decided(self.group.name, self.state, self.state, self.epoch, reason))

    def take_decided(self) -> list[Decided]:
        """Return the decisions made since the last call."""
        decided = self._decided
        self._decided = []
        return decided

    def _enter(self, new: states.StateData, reason: Reason, now: int, peer: str | None = None) -> None:
        """Change the state, and record the transition. Raises an error if `TRANSITIONS` does not list it."""
        if self.rank < 0 and isinstance(new, states.Standby):
            new = states.NotMember()
        state = new.state
        if state not in states.TRANSITIONS[self.state]:
            raise ImpossibleTransitionError(f"group {self.group.name}: {self.state.name} to {state.name} ({reason})")
        self._decided.append(Decided(self.group.name, self.state, state, self.epoch, reason, peer))
        if not (self.state in OWNING and state in OWNING):
            self.reason = reason
            self.since_ms = now
            self.move_policy.restart()
            self.status_claims.restart()
            self.defence.restart()
        if state not in OWNING:
            self.authority.end()
            self.rejected.forget()
        self.current = new
        self.state = state

    # -- epochs and votes

    def hint(self, epoch: int, other: MemberId | None, now: int) -> None:
        """Learn an epoch from the status. `other` is the peer that claimed the epoch, if a peer did."""
        if other is not None:
            if epoch >= self.epoch:
                self.status_claims.learn(other, epoch, now)
        elif epoch > self.epoch and self.state in OWNING:
            self.raise_epoch(epoch)
            self.record_decision(Reason.EPOCH_RAISED)
        else:
            self.learn_epoch(epoch)

    def learn_epoch(self, epoch: int) -> None:
        """Remember the highest known epoch. An owner's epoch is its claim, and only `raise_epoch` changes it."""
        if self.state not in OWNING:
            self.epoch = max(self.epoch, epoch)

    def raise_epoch(self, over: int) -> None:
        """Raise the epoch above `over`, without changing the state."""
        self.epoch = min(EPOCH_MAX, over + 1)

    def end_votes(self) -> None:
        """Forget all votes, because the members no longer vote."""
        self.authority.end()
        self.ballot = Ballot(self.id)
        self.results.end_votes()

    def _ask_for_votes(self, snap: GroupSnapshot) -> None:
        """Begin a claim that no vote supports yet, if votes are needed ([QUORUM-4]).

        Earlier votes do not count, because their voters may no longer be bound by them.
        """
        if snap.node.quorum_needed:
            self.authority.begin(snap.node.sent.newest, snap.now)

    def _claim_above(self, snap: GroupSnapshot) -> None:
        """Raise the epoch above every epoch that this member has learned from any source ([ELECT-9]).

        An old owner that returns then loses the settlement.
        """
        self.unheard_owner.record_claim()
        self._ask_for_votes(snap)
        self.raise_epoch(max(self.epoch, snap.view.epoch, self.status_claims.epoch))

    # -- adding addresses

    def record_kernel_result(self, answered: frozenset[Address]) -> None:
        """Record which addresses the kernel has added or rejected."""
        if not self._waits and answered.issuperset(self.wanted):
            self.first_use.record_added()

    def record_leftovers(self, left_ms: Mapping[Address, int], now: int, *, quiet: bool) -> None:
        """Consider adopting the addresses of a previous incarnation. `left_ms` has the lifetimes in the kernel."""
        if isinstance(self.current, states.Listening):
            leftovers = lease.left_behind(self.group.addresses, left_ms, quiet=quiet)
            if leftovers:
                self.current.adoption = lease.Adoption(leftovers, now)

    def announce_added(self, now: int, count: int) -> None:
        """Announce the group `count` times, and let `take_acquired` report it, because the kernel added an address."""
        if isinstance(self.current, states.Owning):
            self.current.ownership.acquiring = True
        self.announcements.burst(now, count)

    def take_acquired(self, snap: GroupSnapshot) -> bool:
        """Whether the kernel now has the addresses that were missing. True only once for each addition."""
        current = self.current
        if not (isinstance(current, states.Owner | states.Asking) and current.ownership.acquiring):
            return False
        if not self.holds_all(snap) or (self.group.addresses and not self.announced):
            return False  # the addresses wait for the kernel, for other members, or for another host
        current.ownership.acquiring = False
        return True

    def ask_lan(self, now: int) -> tuple[Address, ...]:
        """Return the addresses for which a conflict probe is due."""
        if self.owner_probe is not None:
            return self.owner_probe.ask(now)
        if self.state is not State.OWNER:
            return ()
        pending = self.pending_config.addresses
        return self.first_use.ask((address for address in self.group.addresses if address not in pending), now)

    def record_probe(self, asked: Collection[Address], taken: Collection[Address]) -> None:
        """Record the result of a conflict probe. It is ignored during a suspension or a move."""
        if self.owner_probe is not None:
            self.owner_probe.record(asked, taken)
        mine = {address.scoped for address in self.group.addresses} & {address.scoped for address in asked}
        if mine and self.state is State.OWNER:
            self.first_use.record_probe(mine - {address.scoped for address in taken})

    # -- failures

    def record_rejected(self, rejected: Mapping[Address, str], down: Collection[str | None], now: int) -> None:
        """Release the group, unless the rejected addresses are on dead interfaces, or no other member could serve it.

        `rejected` has the error of each address.
        """
        if all(address.interface in down for address in rejected):
            self.down_links.record_rejected(rejected)
        elif self.rejected.are_tolerated and any(address not in rejected for address in self._configured):
            self.rejected.record(rejected, now)
        else:
            address = min(rejected, key=lambda address: (address.interface in down, address.text))
            self.release_after_add_failure(f"{address.text}: {rejected[address]}", now)

    def release_after_add_failure(self, cause: str, now: int) -> None:
        """Release the group because the kernel rejected an address, and back off for a growing time."""
        if self.renewed:
            is_handover = self.accepted is not None
            allows_trial = is_handover and self.reason not in handover.FAULTS
            self.failures.record_add_failure(cause, now, in_handover=is_handover, allows_trial=allows_trial)
            self.release(Reason.ADD_FAILED, now)

    def record_services(self, reported: Serving, message: str, now: int) -> None:
        """Record the state of the host services. A failure starts a backoff, even if the services recover."""
        self.services.report(reported, message)
        failed = bool(self.group.units) and self.services.have_failed()  # a report may be about removed units
        if self.move_policy.record_services(running=reported is Serving.RUNNING, failed=failed):
            self.failures.record_service_failure(message, now)

    # -- commands and configuration

    def stop(self, now: int, reason: Reason, *, at_once: bool) -> None:
        """Give up the group, because this member leaves or is no longer configured. `at_once` skips the handover."""
        self.move_policy.leave(reason)
        if isinstance(self.current, states.Listening):
            self.current.adoption = None
        if self.state in OWNING and (at_once or self.state is State.SUSPENDED):
            self.release(reason, now)

    def remove(self, now: int) -> None:
        """Release the group at once, because the configuration no longer names it."""
        self.rank = -1
        self.stop(now, Reason.REMOVED, at_once=True)

    def force(self, forced: Forced, now: int, keepalive_ms: int) -> None:
        """Carry out a user's command: ask the owner for the group, or give it away if this member owns it.

        On the owner, `force active` begins or ends an override. Each command replaces one that is still pending.
        """
        timeout_ms = handover.timeout_ms(keepalive_ms, keepalive_ms)
        self.move_policy.end_request()
        self.force_active.end()
        if isinstance(self.current, states.Owning):
            if forced.command is Force.STANDBY:
                until_ms = now + max(timeout_ms, handover.PREPARE_LIMIT_MS)
                self.move_policy.request_move(until_ms, override=forced.override)
            else:
                self.current.ownership.override = Override() if forced.override else None
        elif forced.command is Force.ACTIVE:
            self.failures.backoff.reset()
            self.force_active.begin(forced, now + timeout_ms)

    def review_override(self, snap: GroupSnapshot) -> None:
        """End an override after a new fault. Find the addresses to leave to a peer; an override leaves none."""
        if isinstance(self.current, states.Owning):
            ownership = self.current.ownership
            if ownership.override and not ownership.override.review(self.group, snap, self.forwarding.failed):
                ownership.override = None
        ceded = snap.node.cut_off.ceded.intersection(self.group.addresses)
        self.ceded = frozenset() if self.is_overridden else ceded

    def reconfigure(self, group: Group, now: int, *, running: bool) -> None:
        """Apply a new configuration of this group. New addresses wait until every living member has it."""
        known = (*self.group.addresses, *self.relocations.addresses)
        self.pending_config.learn(known, group.addresses, now if running else None)
        self.relocations.take_back(group)

        was_removed = self.rank < 0 and self.state in (State.LISTENING, State.STANDBY)
        if group != self.group:
            self.failures.record_edit()
        self.move_policy.reconfigure(self.group, group, self.me)
        self.group = group
        self.rank = group.members.index(self.me) if self.me in group.members else -1
        if self.rank < 0:
            self.stop(now, Reason.REMOVED, at_once=False)
            if self.state in (State.LISTENING, State.STANDBY):
                self._enter(states.NotMember(), Reason.REMOVED, now)
            return
        if was_removed or self.state is State.NONE:
            self.pending_config.delay_group(now)
        if self.state is State.NONE:
            self._enter(states.Listening(), Reason.LISTENED, now)
