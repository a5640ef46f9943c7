"""A planned move of a group: make before break, in steps that every frame repeats (docs/protocol.md, section 12).

If the owner just released the group, clients would have no router until another member had added the addresses. So
the owner keeps them until its *target* has them, too, and for a moment both reply:

                  owner                                    target
    asked_ms      sends ASK                            ->
                                                       <-  READY or REFUSE; until it is ready, PREPARING
    ready_ms      stops services, sets lifetimes of 1 s
    go_ms         sends GO                             ->
    claimed_ms                                         <-  claims the next epoch, and begins to add the addresses
    taken_ms                                           <-  READY again: holds the addresses, and announces them
    20 ms later   removes the addresses

These signals are fields of the heartbeat frames, and any step can fail:

* A frame is lost. The next one repeats the signal.
* A reply belongs to an earlier move. So it counts only if its frame acknowledges the request (`ack_floor`).
* The target refuses or falls silent before GO. The owner cancels the move, and has never stopped holding the addresses.
* The owner is killed after GO. The short lifetimes limit the time for which both members hold the addresses.
* GO is delayed, and arrives after the owner has taken the group back. So GO expires after the *handover timeout* V
  (`go_is_fresh`), and the owner waits for a frame that proves that it has expired unused (`PlannedMove.not_taken`).

A move is *hard* if the owner must give the group up, for example because it shuts down. Any standby will then do. In
a *soft* move, such as a failback, the owner keeps the group unless a target is ready.

A `Standing` is a living peer, with the group's `entry` in its newest frame. It is `direct` if this node receives the
peer's own frames, and not only a third member's reports. A *generation* is a version of the configuration.

`move_policy` decides when to move, and `guards` takes the steps. `PlannedMove` is the owner's side, and records the
times above. The target keeps no state before its claim: it replies to the owner's newest frame.
"""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Iterable

from vyos_agent.core.election import ranking
from vyos_agent.core.election.snapshot import GroupSnapshot, Standing
from vyos_agent.core.membership.sent_log import SentLog
from vyos_agent.core.model import NOBODY, Cause, MemberId, member_ids
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent.node_config import Group
from vyos_api.states import OWNING, Fence, Reason, State

TIMEOUT_KEEPALIVES = 4
TIMEOUT_MIN_MS = 500
"""The minimum of the handover timeout V, which limits the wait for a reply and the age of GO ([HAND-3], [HAND-6])."""
RESEND_MS = 50
"""The longest time between two frames during a handover ([HAND-2])."""
OVERLAP_MS = 20
"""How long the old owner keeps its addresses after the new owner reported them ([HAND-8])."""
LEAVING_REPLY_MS = 2_000
"""How long a leaving member waits for a reply before it asks the next target. The member must exit soon, and an
unanswered request is safe to abandon."""
PREPARE_LIMIT_MS = 5_000
"""How long a group waits for a member to prepare ([HAND-20], [HAND-21]). It leaves 3 s of a leaving member's time
(`lifecycle.STOP_LIMIT_MS`) for the rest of the handover."""
GO_DELAY_MS = 20
"""How long the owner waits before it sends GO, so that the kernel has shortened the addresses' lifetimes."""

ADDRESSES_PER_STEP = 64
"""A large group takes longer to add. Its timeouts double at this many addresses, triple at twice as many, and so on
([HAND-22])."""

ALWAYS_RELEASED = frozenset({Reason.LEAVING, Reason.REMOVED, Reason.MAINTENANCE, Reason.CHECK_FAILED})
"""Reasons for which an owner releases the group even if no member can take it. A check that only demotes the owner
never causes such a release, because it starts a move only if there is a target."""

FAULTS = frozenset({Reason.MONITORS_LOST, Reason.CHECK_FAILED, Reason.PORT_FAILED, Reason.SERVICE_FAILED})
"""The reasons that are a fault of the owner."""

PACED = (FAULTS - {Reason.PORT_FAILED}) | {Reason.FAILBACK, Reason.CORDONED, Reason.MAINTENANCE}
"""The moves that wait for those of other clusters. The daemon paces stops and commands, which have timeouts, itself."""

CAUSES = {
    Reason.HANDOVER_REQUESTED: Cause.REQUESTED,
    Reason.FAILBACK: Cause.FAILBACK,
    Reason.MONITORS_LOST: Cause.MONITORS,
    Reason.CORDONED: Cause.CORDON,
    Reason.LEAVING: Cause.LEAVING,
    Reason.MAINTENANCE: Cause.MAINTENANCE,
    Reason.SERVICE_FAILED: Cause.SERVICE,
    Reason.REMOVED: Cause.REMOVED,
    Reason.CHECK_FAILED: Cause.CHECK_FAILED,
    Reason.PORT_FAILED: Cause.PORT_FAILED,
}
"""How a frame states the owner's reason for a move."""
_REASONS = {cause: reason for reason, cause in CAUSES.items()} | {
    Cause.LEAVING: Reason.PEER_LEFT,
    Cause.REMOVED: Reason.PEER_RELEASED,
    Cause.OVERRIDE: Reason.HANDOVER_REQUESTED,
}
"""The reason that the target reports for each cause."""
_HARD_REASONS = frozenset({Reason.LEAVING, Reason.REMOVED, Reason.MAINTENANCE, Reason.SERVICE_FAILED})
"""Reasons for which an owner hands over to any standby, even one that is unhealthy or not ready."""


def taker_reason(giver: Standing) -> Reason:
    """Return why this member, the target, gets the group from its owner."""
    return _REASONS.get(giver.entry.cause, Reason.PEER_RELEASED)


def slowdown(group: Group) -> int:
    """Return the factor for the times that depend on adding, renewing or announcing all addresses of a group."""
    return 1 + len(group.addresses) // ADDRESSES_PER_STEP


def timeout_ms(mine_ms: int, theirs_ms: int) -> int:
    """Return the handover timeout V for two members with these keepalive intervals."""
    return max(TIMEOUT_KEEPALIVES * max(mine_ms, theirs_ms), TIMEOUT_MIN_MS)


@dataclasses.dataclass(frozen=True, slots=True)
class HandoverSignal:
    """What a member's frame says about a handover."""

    kind: Handover = Handover.NONE
    partner: MemberId = NOBODY
    cause: Cause = Cause.NONE
    hard: bool = False


SILENT = HandoverSignal()


class MovePhase(enum.IntEnum):
    """How far a move is on this node. A higher value takes more processor time."""

    NONE = 0
    PREPARING = 1
    """The partners only repeat their frames, until the target is prepared ([HAND-19])."""
    BEFORE_GO = 2
    """The owner waits for the reply to ASK, or for its host services to stop."""
    MOVING = 3
    """The rest of a handover, the wait for the votes for a new claim, or the removal of released addresses."""


@dataclasses.dataclass(slots=True)
class PlannedMove:
    """The owner's side of one planned move."""

    target: MemberId
    reason: Reason
    hard: bool
    """Whether this member must give the group away, so that the target need not be a candidate."""
    timeout_ms: int
    """The handover timeout V for the two members."""
    reply_ms: int
    """How long the reply to ASK may take: the handover timeout, or less if this member leaves."""
    adding_ms: int
    """How long the target may take to add the addresses after its claim."""
    go_delay_ms: int
    """How long the owner waits between READY and GO."""
    overlap_ms: int
    """How long the target may take to announce the addresses after it has added them."""
    asked_ms: int
    ack_floor: int
    """This node's sequence number before the pending ASK or GO. A reply must acknowledge a later frame ([HAND-4])."""
    override: bool = False
    """Whether a user has requested the move with `--override`."""
    preparing_ms: int | None = None
    """When the target last replied PREPARING."""
    ready_ms: int | None = None
    """When the target replied READY. Since then this member stops its services and shortens the lifetimes."""
    go_ms: int | None = None
    """When this member began to send GO. From then on, the target may own the group."""
    timeout_floor: int | None = None
    """This node's sequence number when GO timed out. A target that acknowledges a later frame can no longer claim."""
    claimed_ms: int | None = None
    """When the target's claim was heard. It owns the group, and its kernel adds the addresses."""
    taken_ms: int | None = None
    """When the target reported that it holds the addresses."""

    @property
    def signal(self) -> HandoverSignal:
        """The handover signal in the owner's frames."""
        kind = Handover.ASK if self.go_ms is None else Handover.GO
        cause = Cause.OVERRIDE if self.override else CAUSES[self.reason]
        return HandoverSignal(kind, self.target, cause, self.hard)

    def reply(self, target: Standing | None, me: MemberId) -> Handover:
        """Return PREPARING, READY or REFUSE if the target's frame answers the latest request, else NONE.

        A frame that does not acknowledge the request may answer an earlier move.
        """
        if target is None or target.peer.life.complete_ack <= self.ack_floor or target.entry.target != me:
            return Handover.NONE
        kind = target.entry.handover
        # After GO, a refusal lets this member take the group back. An unknown signal does not prove that this is safe.
        if kind is Handover.UNKNOWN and self.go_ms is None:
            return Handover.REFUSE
        return kind if kind in (Handover.PREPARING, Handover.READY, Handover.REFUSE) else Handover.NONE

    @property
    def reply_by_ms(self) -> int:
        """When the move is cancelled unless the target replies. Each PREPARING reply restarts the timeout."""
        return (self.preparing_ms or self.asked_ms) + self.reply_ms

    def await_preparation(self, target: Standing, now: int) -> Handover:
        """Wait for a target that is preparing. Returns the reply to act on ([HAND-20]).

        After the timeout, the result is READY if this owner must give the group away, and REFUSE otherwise.
        """
        self.preparing_ms = max(self.asked_ms, target.peer.last_ms)
        if now < self.asked_ms + PREPARE_LIMIT_MS:
            return Handover.PREPARING
        return Handover.READY if self.hard else Handover.REFUSE

    def await_copy(self, target: Standing, now: int) -> Handover:
        """Wait for a ready target to get the conntrack entries. Returns the reply to act on ([SYNC-3]).

        After the timeout, a failback is cancelled and other moves proceed. A user's request does not wait, because the
        daemon has already waited for the entries.
        """
        if self.reason is Reason.HANDOVER_REQUESTED:
            return Handover.READY
        if self.await_preparation(target, now) is Handover.PREPARING:
            return Handover.PREPARING
        return Handover.REFUSE if self.reason is Reason.FAILBACK else Handover.READY

    def go(self, snap: GroupSnapshot) -> None:
        """Give the group to the target, from the next frame on."""
        self.go_ms = snap.now
        self.ack_floor = snap.node.sent.newest

    def track_claim(self, epoch: int, snap: GroupSnapshot) -> bool:
        """Record the target's progress. Returns whether it claims the group with a higher epoch than this owner's.

        The target replies READY again when its kernel holds the addresses. Until then, this member keeps them, because
        otherwise no member would hold them. Without that reply, the wait ends after `adding_ms`.
        """
        if not any(claim.owner == self.target and claim.epoch > epoch for claim in snap.view.claims):
            return False
        if self.claimed_ms is None:
            self.claimed_ms = snap.now
        is_overdue = snap.now >= self.claimed_ms + self.adding_ms
        if self.taken_ms is None and (self._target_holds_addresses(snap) or is_overdue):
            self.taken_ms = snap.now
        return True

    def _target_holds_addresses(self, snap: GroupSnapshot) -> bool:
        target = snap.view.direct(self.target)
        if target is None or target.entry.state not in OWNING:
            return False
        # A target that no longer hears this member, or that has begun its own move, reports only `ready`.
        return target.entry.ready or target.entry.handover is Handover.READY

    def not_taken(self, target: Standing | None, snap: GroupSnapshot) -> bool:
        """Whether the handover failed after GO: the target is gone, declines, has released the group, or timed out.

        Call it only while no claim of the target is heard. The timeout alone proves nothing, because the frames with
        the claim may have been lost. The target must acknowledge a frame from after the timeout, and still not claim.
        """
        assert self.go_ms is not None
        has_released = self.claimed_ms is not None
        if target is None or has_released or self.reply(target, snap.node.me) is Handover.REFUSE:
            return True
        if self.timeout_floor is None and snap.now >= self.go_ms + self.timeout_ms:
            self.timeout_floor = snap.node.sent.newest
        return (
            self.timeout_floor is not None
            and target.entry.state not in OWNING
            and target.peer.life.complete_ack > self.timeout_floor
        )

    def due_ms(self) -> tuple[int, ...]:
        """When the next step is due if no event comes before."""
        if self.taken_ms is not None:
            return (self.taken_ms + self.overlap_ms,)
        if self.claimed_ms is not None:
            return (self.claimed_ms + self.adding_ms,)
        if self.go_ms is not None:
            return (self.go_ms + self.timeout_ms,)
        if self.ready_ms is not None:
            return (self.ready_ms + self.go_delay_ms,)
        return self.reply_by_ms, self.asked_ms + PREPARE_LIMIT_MS


def begin(group: Group, snap: GroupSnapshot, reason: Reason, target: MemberId) -> PlannedMove:
    """Start a move by asking the target."""
    wait_ms = timeout_ms(snap.node.config.keepalive_ms, snap.view.standings[target].peer.keepalive_ms)
    reply_ms = min(wait_ms, LEAVING_REPLY_MS) if reason is Reason.LEAVING else wait_ms
    # A standby that is no candidate accepts only a hard move.
    is_last_resort = reason is Reason.PORT_FAILED and not snap.view.standings[target].entry.candidate
    hard = is_last_resort or reason in _HARD_REASONS or (reason is Reason.CHECK_FAILED and snap.healthy is False)
    # A shutdown may stop the network within milliseconds. Without a fence, a kill leaves the addresses behind anyway.
    is_hurried = reason is Reason.LEAVING and snap.node.config.fence is Fence.NONE
    return PlannedMove(
        target=target,
        reason=reason,
        hard=hard,
        timeout_ms=wait_ms,
        reply_ms=reply_ms,
        adding_ms=2 * wait_ms * slowdown(group),  # twice the target's own limit, so that the target gives up first
        go_delay_ms=0 if is_hurried else GO_DELAY_MS,
        overlap_ms=OVERLAP_MS * slowdown(group),
        asked_ms=snap.now,
        ack_floor=snap.node.sent.newest,
    )


# -- the owner's choice of a target


def targets(snap: GroupSnapshot, *, hard: bool, tried: Iterable[MemberId]) -> list[ranking.Candidate]:
    """Return the members that can be asked, best first.

    With `hard`, any standby is acceptable, because otherwise the group would have no owner.
    """
    offering = [
        standing
        for standing in snap.view.standings.values()
        if standing.direct and not standing.peer.leaving and standing.candidate.member not in tried
    ]
    if not hard:
        return _preferred([standing.candidate for standing in offering if is_ready(standing, snap)], snap)

    ready = []
    willing = []
    unwilling = []
    for standing in offering:
        # A member with a newer configuration than this node knows better whether it belongs to the group.
        if _could_take(standing) and standing.peer.generation >= snap.node.config.generation:
            ready.append(standing.candidate)
        elif standing.entry.state is State.STANDBY and standing.entry.candidate:
            willing.append(standing.candidate)
        elif standing.entry.state is State.STANDBY:
            unwilling.append(standing.candidate)
    return _preferred(ready, snap) + _preferred(willing, snap) + _preferred(unwilling, snap)


def is_ready(standing: Standing, snap: GroupSnapshot) -> bool:
    """Whether a member is a ready candidate that is heard directly, and has the same generation as this node.

    With another configuration, the member might hold other addresses, or return the group at once.
    """
    return _could_take(standing) and standing.peer.generation == snap.node.config.generation


def health_targets(group: Group, snap: GroupSnapshot) -> list[ranking.Candidate]:
    """Return the ready members that may get the group for being healthier, best first ([MOVE-1]).

    This includes a member with another generation: it may miss an edit for days, and must still replace an owner that
    fails its clients. But it must be better in more than Kubernetes Services or the order of preference, because its
    own configuration may rank those the other way.
    """
    members = []
    for standing in snap.view.standings.values():
        name = snap.name(standing.peer.id)
        is_eligible = _could_take(standing) and name in group.members and name not in group.maintenance
        if is_ready(standing, snap) or (is_eligible and standing.candidate.lacks_fault_of(snap.mine)):
            members.append(standing.candidate)
    return _preferred(members, snap)


def successor(group: Group, snap: GroupSnapshot, *, tried: Iterable[MemberId]) -> Standing | None:
    """Return the best other member of the group that could take it now, regardless of its generation."""
    offering = [
        standing
        for member, standing in snap.view.standings.items()
        if member in member_ids(group) and member not in tried and _could_take(standing)
    ]
    ranked = _ranked([standing.candidate for standing in offering])
    return snap.view.standings[ranked[0].member] if ranked else None


def _could_take(standing: Standing) -> bool:
    entry = standing.entry
    return (
        standing.direct
        and entry.state is State.STANDBY
        and not standing.peer.leaving
        and entry.candidate
        and entry.ready
    )


def is_candidate(candidate: ranking.Candidate, snap: GroupSnapshot) -> bool:
    """Whether a peer's frames say that it is a candidate."""
    return snap.view.standings[candidate.member].entry.candidate


def wanting(snap: GroupSnapshot) -> Standing | None:
    """Return a member that asks this owner for the group (`force active`) and could take it."""
    for standing in snap.view.standings.values():
        entry = standing.entry
        if entry.handover is not Handover.WANT or entry.target != snap.node.me:
            continue
        if is_ready(standing, snap) or (entry.cause is Cause.OVERRIDE and standing.direct):
            return standing
    return None


def _preferred(candidates: list[ranking.Candidate], snap: GroupSnapshot) -> list[ranking.Candidate]:
    """Rank the targets. A target whose switch port may be blocked comes last ([MOVE-13])."""
    return sorted(_ranked(candidates), key=lambda candidate: not snap.on_lans(candidate.member))


def _ranked(candidates: list[ranking.Candidate]) -> list[ranking.Candidate]:
    return sorted(
        candidates, key=lambda candidate: (ranking.position(candidates, candidate), candidate.rank, candidate.member)
    )


# -- the target's reply


@dataclasses.dataclass(frozen=True, slots=True)
class AcceptedHandover:
    """A handover that this member accepted.

    Until the previous owner has released the group, address lifetimes are short and frames are frequent.
    """

    giver: MemberId
    until_ms: int
    """When the handover counts as over, even if the giver still claims the group."""
    add_by_ms: int
    """When the kernel must hold the addresses. After that this member releases the group, and the giver keeps it."""
    hard_wait_until_ms: int
    """Until when even a hard move of this member waits for the previous owner to release the group."""


def accept(group: Group, snap: GroupSnapshot, giver: Standing) -> AcceptedHandover:
    """Return the deadlines of a handover that this member accepts now."""
    wait_ms = timeout_ms(snap.node.config.keepalive_ms, giver.peer.keepalive_ms) * slowdown(group)
    return AcceptedHandover(
        giver=giver.peer.id,
        until_ms=snap.now + 2 * wait_ms,
        add_by_ms=snap.now + wait_ms,
        hard_wait_until_ms=snap.now + TIMEOUT_MIN_MS,
    )


def asker(snap: GroupSnapshot) -> Standing | None:
    """Return the owner that sends ASK or GO to this member. If several owners do, the strongest claim wins."""
    asking = [
        standing
        for standing in snap.view.standings.values()
        if standing.direct
        and standing.entry.target == snap.node.me
        and standing.entry.handover in (Handover.ASK, Handover.GO)
    ]
    return max(
        asking, key=lambda standing: (standing.entry.epoch, -standing.entry.rank, -standing.peer.id), default=None
    )


def refusal_of_unknown(snap: GroupSnapshot) -> HandoverSignal:
    """Return REFUSE if a peer sends this member an unknown signal, so that the peer need not wait; otherwise SILENT."""
    for standing in snap.view.standings.values():
        if standing.direct and standing.entry.target == snap.node.me and standing.entry.handover is Handover.UNKNOWN:
            return HandoverSignal(Handover.REFUSE, standing.peer.id, Cause.UNSUPPORTED)
    return SILENT


def go_is_fresh(giver: Standing, sent: SentLog, keepalive_ms: int, now: int) -> bool:
    """Whether the owner's newest frame says GO, and acknowledges a frame that this member sent within V ([HAND-6]).

    The acknowledgement shows the age of GO on this member's own clock. After the timeout V, the owner may resume.
    """
    sent_ms = sent.at_ms(giver.peer.life.complete_ack)
    fresh_ms = timeout_ms(keepalive_ms, giver.peer.keepalive_ms)
    return giver.entry.handover is Handover.GO and sent_ms is not None and now - sent_ms <= fresh_ms
