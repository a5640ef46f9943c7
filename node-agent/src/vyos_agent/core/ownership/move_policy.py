"""Why an owner should move its group, and to which member. The most urgent reason comes first.

After a hard reason (this member leaves, or must not own the group) the group is given away or released. After a soft
reason (a user's request, a cordon, more passed checks, more monitors or a better rank elsewhere) the group is given
away or kept. A failed host service is in between: any candidate may take the group, but it is kept if there is none.
`handover` describes how a move proceeds.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable
from typing import NamedTuple

from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.election.ranking import BetterMembers, Candidate
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.member_health import Criterion
from vyos_agent.core.model import OWN_UPLINK_MS, Cause, Damage, MemberId
from vyos_agent.core.ownership import cordon, handover
from vyos_agent.core.ownership.failed_handovers import FailedHandovers
from vyos_agent.core.ownership.recheck import OwnRecheck, RecheckRequest
from vyos_agent.core.ownership.waits import NoMove
from vyos_api.agent.node_config import Group
from vyos_api.states import Reason, State

CARRIER_MS = 200
"""The longest wait before a move if only link checks fail ([CHECK-7]). It can be short, because all members of a failed
switch notice the failure together, and each sends a frame at once."""
FAVORED_MS = 5_000
"""The shortest wait before a move to a member whose only advantage is that its Node is Ready ([FAVOR-1])."""

RESTART_MS = 10_000
"""How long a failed host service may take to run again, before the group goes to a member that may not forward."""

_CONFIGURED = frozenset({Reason.MAINTENANCE, Reason.REMOVED})
"""The hard reasons that come from an edit, which the best successor may not have received yet."""

YIELDED_MS = 2_000
"""How long an owner that must release the group waits for the previous owner to become a standby ([HAND-17]). This
owner may be leaving, so the wait equals the reply timeout `handover.LEAVING_REPLY_MS`."""
_STANDS_BY_SOON = frozenset({State.GIVING, State.YIELDING})
_ONLY_DELAYS = frozenset({NoMove.BACKING_OFF, NoMove.CONFIRMING})
"""The objections to a standby that is worth a move. They end with time."""


@dataclasses.dataclass(frozen=True, slots=True)
class ProposedMove:
    """A move that should begin now. If `target` is None, no member can take the group."""

    reason: Reason
    target: MemberId | None
    override: bool = False


class MovePolicy:
    """The reasons to move one group away from this node. Only an owner uses them."""

    def __init__(self) -> None:
        self.leave_reason: Reason | None = None
        """Why this member must no longer own the group: Leaving or Removed; None if it may own it."""
        self.forced: Cause | None = None
        """REQUESTED or OVERRIDE if a user has asked this owner to stand by."""
        self.forced_until_ms = 0
        """When that request expires, if no move could begin, as on a suspended owner ([MOVE-6])."""
        self.failed_here = False
        """A host service failed on this owner."""
        self.cordon = cordon.Cordon()
        self.failed_handovers = FailedHandovers()
        self.recheck = RecheckRequest()
        self.own_recheck = OwnRecheck()
        self._tried: set[MemberId] = set()
        """The targets to which a hard move has failed. The next attempt asks another one."""
        self._tried_for: Reason | None = None
        """The hard reason of those moves. A move for a later reason may ask all targets again ([HAND-1])."""
        self._hard_since_ms = 0
        self._declined_backoff = FailureBackoff()
        """The backoff before this owner retries the targets that declined the group after a service failure."""
        self._kept = False
        """Whether the decision to keep the group despite a failed service has been recorded."""
        self._healthier = BetterMembers()
        self._outranking = BetterMembers()
        self._last_resorts = BetterMembers()
        self._due_ms: list[int] = []
        self._alone_ms: int | None = None
        """When this owner began to wait for its only possible target, which is still releasing the group."""

    def restart(self) -> None:
        """Forget everything, because this member began or ceased to own the group."""
        self.forced = None
        self.failed_here = False
        self.recheck = RecheckRequest()
        self._tried_for = None
        self._alone_ms = None
        self._kept = False
        self._tried.clear()
        self._restart_watches()

    def leave(self, reason: Reason) -> None:
        """Give the group away for good, because this member leaves or is no longer configured."""
        self.leave_reason = reason

    def reconfigure(self, old: Group, new: Group, me: str) -> None:
        """Forget the reasons for a move that an edit of the group has removed."""
        if not set(old.units).issubset(new.units):
            self.failed_here = False  # if a remaining unit is the failed one, the daemon reports it again
        if me in new.members:
            self.leave_reason = None

    def request_move(self, until_ms: int, *, override: bool) -> None:
        """Record a user's `force standby`, which expires at `until_ms`."""
        self.forced = Cause.OVERRIDE if override else Cause.REQUESTED
        self.forced_until_ms = until_ms

    def end_request(self) -> None:
        """Forget a user's `force standby`, because no member can take the group, or a new command replaces it."""
        self.forced = None

    def record_abandoned_move(self, move: handover.PlannedMove, snap: GroupSnapshot, *, needed: bool) -> None:
        """Record that a move ended without a new owner. `needed` is true if the reason for the move still applies."""
        if move.hard and not needed:
            self._tried.clear()  # the next move may try all targets again
        elif move.hard:
            self._tried.add(move.target)
            self._declined_backoff.fail(snap.now)
        elif move.ready_ms is not None or move.reason is Reason.CORDONED:
            self.failed_handovers.record(move.target, snap, was_for_fault=move.reason in handover.FAULTS)
        self.forced = None
        self._restart_watches()

    def record_services(self, *, running: bool, failed: bool) -> bool:
        """Record the state of the host services. Returns whether they have just failed."""
        is_new = failed and not self.failed_here
        self.failed_here = not running and (failed or self.failed_here)
        return is_new

    def excuse_services(self) -> None:
        """Forget the failure of the host services, because the end of their lease has stopped them."""
        self.failed_here = False

    def hard_reason(self, group: Group, me: str, snap: GroupSnapshot) -> Reason | None:
        """Return the hard reason to move the group, if there is one."""
        if self.leave_reason is not None:
            return self.leave_reason
        if me in group.maintenance:
            return Reason.MAINTENANCE
        if snap.healthy is False:
            return Reason.CHECK_FAILED
        return Reason.SERVICE_FAILED if self.failed_here else None

    def choose(
        self, group: Group, me: str, snap: GroupSnapshot, *, is_overridden: bool
    ) -> ProposedMove | NoMove | None:
        """Return the move that should begin now, or why none should. None is a short wait before a hard move."""
        self._due_ms = [*self.failed_handovers.due_ms(), self._declined_backoff.until_ms]
        hard = self.hard_reason(group, me, snap)
        if hard is not self._tried_for:
            self._tried.clear()
            self._tried_for = hard
            self._hard_since_ms = snap.now
        if snap.now >= self.forced_until_ms:
            self.forced = None
        if hard is not None:
            proposal = self._for_hard_reason(hard, group, snap)
            self.forced = None  # it has had its chance, and would otherwise move the group after the repair
            return proposal
        ready = handover.targets(snap, hard=False, tried=())
        if (requested := self._requested(group, ready, snap)) is not None:
            return requested
        if is_overridden:
            self._restart_watches()
            return NoMove.OVERRIDDEN

        targets = handover.health_targets(group, snap)
        objections = {standby.member: self._objection(standby, targets, snap) for standby in _standbys(snap)}
        # Track since when each member has been better, even during a backoff.
        self.recheck.update(snap)
        self._healthier.update((member for member, why in objections.items() if why in _ONLY_DELAYS), snap.now)
        self._outranking.update(_failback_targets(ready, targets, snap) if group.auto_failback else [], snap.now)
        return (
            self._for_cordon(group, ready, snap)
            or self._for_better_member(group, targets, snap)
            or self._to_last_resort(group, snap)
            or max(objections.values(), key=list(NoMove).index, default=NoMove.NO_STANDBY)  # the closest miss
        )

    def _for_hard_reason(self, reason: Reason, group: Group, snap: GroupSnapshot) -> ProposedMove | NoMove | None:
        """Propose a move to any standby, or to none. None is a short wait for a better target."""
        if reason in _CONFIGURED and not self._successor_has_config(group, snap):
            return None
        if reason is Reason.SERVICE_FAILED:
            return self._to_a_candidate(group, snap)
        targets = handover.targets(snap, hard=True, tried=self._tried)
        return None if not targets and self._target_comes_soon(snap) else _to_best(reason, targets)

    def _objection(self, standby: Candidate, targets: list[Candidate], snap: GroupSnapshot) -> NoMove:
        """Return the first reason why a standby does not get the group at once for being healthier."""
        mine = snap.mine
        if not standby.is_healthier(mine):
            return NoMove.OTHER_CHECKS if snap.with_other_checks else NoMove.NONE_HEALTHIER
        if standby not in targets:
            return NoMove.NOT_READY
        if not standby.is_healthier(mine.passing(len(snap.recovering_checks))):  # [CHECK-11]
            return NoMove.RECOVERING
        if standby.health.cannot_forward and standby.health.damage >= mine.health.damage:  # [GATEWAY-3]
            return NoMove.CANNOT_FORWARD
        if not self._may_try(standby, snap, is_for_fault=standby.lacks_fault_of(mine)):
            return NoMove.BACKING_OFF
        return NoMove.CONFIRMING

    def _for_cordon(self, group: Group, ready: list[Candidate], snap: GroupSnapshot) -> ProposedMove | None:
        """Propose a move from a cordoned node to a standby that is as healthy ([MOVE-18])."""
        successors = self.cordon.successors(ready, snap)
        allowed = [target for target in successors if self._may_try(target, snap, is_for_fault=False)]
        if not allowed or not self._successor_has_config(group, snap):
            return None
        self.cordon.record_handover(snap.now)
        return _to_best(Reason.CORDONED, allowed)

    def _for_better_member(
        self, group: Group, targets: list[Candidate], snap: GroupSnapshot
    ) -> ProposedMove | NoMove | None:
        """Propose a move to the first target that has been better for long enough, in rank or in health."""
        allowed = [
            target for target in targets if self._may_try(target, snap, is_for_fault=target.lacks_fault_of(snap.mine))
        ]
        for target in allowed:
            is_best = target is allowed[0]
            result = self._for_failback(group, target, snap) or self._for_health(group, target, snap, is_best=is_best)
            if result is not None:
                return result
        self.own_recheck = OwnRecheck()
        return None

    def _to_last_resort(self, group: Group, snap: GroupSnapshot) -> ProposedMove | None:
        """Propose a move to a standby that is no candidate, if this owner serves nobody ([LINK-1]).

        That standby may back off. Frames do not say if it could hold the group at all, so it is asked.
        """
        tried = self._tried if self._declined_backoff.is_active(snap.now) else ()
        standbys = _any_standbys(group, snap, tried) if snap.mine.health.damage == Damage.USELESS else []
        able = [standby for standby in standbys if not standby.health.cannot_forward]
        has_candidate = any(handover.is_candidate(standby, snap) for standby in able)
        self._last_resorts.update([] if has_candidate else [standby.member for standby in able], snap.now)
        for standby in able:
            since_ms = self._last_resorts.since_ms(standby.member)
            if since_ms is not None and not self._waits_until(since_ms + snap.frames_ms(standby.member), snap):
                return ProposedMove(Reason.PORT_FAILED, standby.member)
        return None

    def _for_failback(self, group: Group, target: Candidate, snap: GroupSnapshot) -> ProposedMove | None:
        """Propose a move to this target if it has outranked this owner for `failbackDelay` ([MOVE-1])."""
        since_ms = self._outranking.since_ms(target.member)
        if since_ms is None or _lacks_connections(target, group):
            return None
        # A switch may still block the port of a member that is not heard on the LANs ([MOVE-13]).
        doubt_ms = 0 if snap.on_lans(target.member) else snap.node.config.init_dead_ms
        if self._waits_until(since_ms + max(group.failback_delay_ms, doubt_ms), snap):
            return None
        return ProposedMove(Reason.FAILBACK, target.member)

    def _for_health(
        self, group: Group, target: Candidate, snap: GroupSnapshot, *, is_best: bool
    ) -> ProposedMove | NoMove | None:
        """Propose a move to this target if it has been healthier for long enough.

        While this owner runs its checks again, the result is CONFIRMING, so that no worse target gets the group.
        """
        since_ms = self._healthier.since_ms(target.member)
        if since_ms is None:
            return None
        checks_ms = self.recheck.wait_ms(target.member, since_ms, group, snap, is_best=is_best)
        advantage = _advantage(target, group, snap, checks_ms)
        if _lacks_connections(target, group) and not advantage.is_urgent:
            return None
        if self._waits_until(since_ms + advantage.wait_ms, snap):
            return None
        if self._awaits_own_recheck(target, group, snap):
            return NoMove.CONFIRMING
        return ProposedMove(advantage.reason, target.member)

    def _waits_until(self, due_ms: int, snap: GroupSnapshot) -> bool:
        """Have `choose` called again at this time. Returns whether it is still to come."""
        self._due_ms.append(due_ms)
        return snap.now < due_ms

    def _may_try(self, target: Candidate, snap: GroupSnapshot, *, is_for_fault: bool) -> bool:
        """Whether a soft move to a ready member may begin, other than on request ([MOVE-16])."""
        if target.member in snap.node.cut_off.overruled:  # for a moment after a repair; its claim would lose at once
            return False
        if is_for_fault:
            return not self.failed_handovers.is_blocking(target.member, snap.now)
        return not self.failed_handovers.is_backing_off(target.member, snap.now)

    def _awaits_own_recheck(self, target: Candidate, group: Group, snap: GroupSnapshot) -> bool:
        """Run the failed checks again if the move depends on them. Returns whether it must wait ([CHECK-11])."""
        failed = [check for check in group.common_checks if check.name in snap.failed_checks]
        if target.is_healthier(snap.mine.passing(len(failed))):
            return False
        self.own_recheck.begin(failed, snap)
        self._due_ms.append(self.own_recheck.limit_ms)
        return not self.own_recheck.has_ended(snap)

    def _requested(self, group: Group, ready: list[Candidate], snap: GroupSnapshot) -> ProposedMove | None:
        """Return the move that a user has asked for, on this member or on a standby."""
        if self.forced is Cause.OVERRIDE:
            return dataclasses.replace(_to_best(Reason.HANDOVER_REQUESTED, _any_standbys(group, snap)), override=True)
        if self.forced:
            return _to_best(Reason.HANDOVER_REQUESTED, ready)
        wanting = handover.wanting(snap)
        if wanting is None:
            return None
        return ProposedMove(Reason.HANDOVER_REQUESTED, wanting.peer.id, override=wanting.entry.cause is Cause.OVERRIDE)

    def _successor_has_config(self, group: Group, snap: GroupSnapshot) -> bool:
        """Whether the best successor has the new configuration, or has had a dead interval to get it ([MOVE-10]).

        Without this wait, the group would go to the first member that is updated, and stay there if autoFailback is
        off.
        """
        limit_ms = snap.node.configured_ms + snap.node.config.dead_ms
        self._due_ms.append(limit_ms)
        if snap.node.same_generation or snap.now >= limit_ms:
            return True
        successor = handover.successor(group, snap, tried=self._tried)
        return successor is not None and successor.peer.generation >= snap.node.config.generation

    def _to_a_candidate(self, group: Group, snap: GroupSnapshot) -> ProposedMove | NoMove:
        """Propose a move away from a failed service.

        A member that backs off after its own failure is no target, because the group would move back and forth. Without
        a candidate the addresses stay, and the services are started again ([MOVE-9]). A candidate that is known not to
        forward gets the group only if a user asks for that.
        """
        tried = self._tried if self._declined_backoff.is_active(snap.now) else ()
        candidates = [
            candidate
            for candidate in handover.targets(snap, hard=True, tried=tried)
            if handover.is_candidate(candidate, snap) or cordon.is_only_obstacle(candidate, snap)
        ]
        targets = [candidate for candidate in candidates if not _is_ruled_out(candidate, snap)]
        if self._waits_until(self._hard_since_ms + RESTART_MS, snap):
            targets = [target for target in targets if not target.health.suspect or snap.mine.health.has_handicap]
        requested = None if targets else self._requested(group, candidates, snap)
        if requested is not None and any(candidate.member == requested.target for candidate in candidates):
            return dataclasses.replace(requested, reason=Reason.SERVICE_FAILED)  # the move stays a hard one
        if not targets and (last_resort := self._to_last_resort(group, snap)):
            return dataclasses.replace(last_resort, reason=Reason.SERVICE_FAILED)
        if not targets and self._kept:
            return why_no_candidate(snap)
        self._kept = not targets
        return _to_best(Reason.SERVICE_FAILED, targets)

    def _target_comes_soon(self, snap: GroupSnapshot) -> bool:
        """Whether the previous owner will soon be a standby, and can then take the group back."""
        coming = any(
            standing.direct
            and not standing.peer.leaving
            and standing.entry.state in _STANDS_BY_SOON
            and standing.candidate.member not in self._tried
            for standing in snap.view.standings.values()
        )
        if not coming:
            return False
        if self._alone_ms is None:
            self._alone_ms = snap.now
        return self._waits_until(self._alone_ms + YIELDED_MS, snap)

    def is_still_needed(self, move: handover.PlannedMove, group: Group, me: str, snap: GroupSnapshot) -> bool:
        """Whether the reason for a move that has begun still holds, and no hard reason has replaced it."""
        hard = self.hard_reason(group, me, snap)
        if hard is not None or (move.hard and move.reason is not Reason.PORT_FAILED):
            return move.reason is hard
        target = snap.view.standings.get(move.target)
        if move.reason is Reason.CORDONED:
            return target is not None and cordon.prefers(target.candidate, snap)
        if move.reason in handover.FAULTS:
            return target is not None and target.candidate.is_healthier(snap.mine)
        if move.reason is Reason.FAILBACK:
            return target is not None and group.auto_failback and target.candidate.outranks(snap.mine)
        return True

    def due_ms(self) -> list[int]:
        """When to call `choose` again if no event comes before."""
        return self._due_ms

    def _restart_watches(self) -> None:
        self.own_recheck = OwnRecheck()
        self._healthier.restart()
        self._outranking.restart()
        self._last_resorts.restart()
        self._due_ms = []


class _Advantage(NamedTuple):
    reason: Reason
    wait_ms: int
    """How much later the other member may notice a fault that both share."""
    is_urgent: bool = True
    """Whether the move is worth the connections that the other member lacks."""


def _advantage(candidate: Candidate, group: Group, snap: GroupSnapshot, checks_ms: int) -> _Advantage:
    """Return the reason for a move to a healthier member, by the criterion in which it is ahead of this owner.

    `checks_ms` is the wait if that criterion is the number of passed checks.
    """
    mine = snap.mine
    frames_ms = snap.frames_ms(candidate.member)
    soon_ms = min(frames_ms, CARRIER_MS)
    match candidate.first_difference(mine):
        case Criterion.MINOR_DAMAGE:
            return _Advantage(Reason.PORT_FAILED, OWN_UPLINK_MS if snap.waits_for_uplink(candidate) else soon_ms)
        case Criterion.DAMAGE if snap.damaged or snap.down:
            return _Advantage(Reason.PORT_FAILED, soon_ms)
        case Criterion.CHECKS if snap.check_lag_ms is not None:
            return _Advantage(Reason.CHECK_FAILED, checks_ms)
        case Criterion.DAMAGE | Criterion.FORWARDING | Criterion.CHECKS:
            return _Advantage(Reason.CHECK_FAILED, soon_ms)
        case Criterion.MONITORS:
            return _Advantage(Reason.MONITORS_LOST, frames_ms)
    lags_ms = (check.interval_ms + check.timeout_ms for check in group.checks if check.of_service)
    wait_ms = frames_ms + max(lags_ms, default=0)  # [CHECK-9]
    if candidate.health.favored and candidate.health.unserved == mine.health.unserved:
        wait_ms = max(wait_ms, FAVORED_MS)
    return _Advantage(Reason.CHECK_FAILED, wait_ms, is_urgent=False)


def why_no_candidate(snap: GroupSnapshot) -> NoMove:
    """Return why an owner finds no member to take its group."""
    standbys = _standbys(snap)
    if not standbys:
        return NoMove.NO_STANDBY
    return NoMove.CANNOT_FORWARD if all(_is_ruled_out(standby, snap) for standby in standbys) else NoMove.NO_CANDIDATE


def _is_ruled_out(target: Candidate, snap: GroupSnapshot) -> bool:
    """Whether a member is known not to forward, and has more damage than this owner ([GATEWAY-3]).

    A move there for a failed service would cut all clients off. With equal damage, as when both have lost their
    uplink, it costs nothing, and may bring a service of the LAN back. A member that has also failed its trial as
    owner counts as not forwarding, while this owner forwards.
    """
    if target.health.suspect and not target.health.awaits_trial and not snap.mine.health.has_handicap:
        return True
    return target.health.cannot_forward and target.health.damage > snap.mine.health.damage


def _lacks_connections(target: Candidate, group: Group) -> bool:
    """Whether a move to this target would lose connections that the group syncs ([SYNC-4])."""
    return group.connection_sync is not None and not target.in_sync


def _standbys(snap: GroupSnapshot) -> list[Candidate]:
    heard = (standing for standing in snap.view.standings.values() if standing.direct and not standing.peer.leaving)
    return [standing.candidate for standing in heard if standing.entry.state is not State.NONE]


def _any_standbys(group: Group, snap: GroupSnapshot, tried: Iterable[MemberId] = ()) -> list[Candidate]:
    standbys = handover.targets(snap, hard=True, tried=tried)
    return [standby for standby in standbys if snap.name(standby.member) not in group.maintenance]


def _failback_targets(ready: list[Candidate], health_targets: list[Candidate], snap: GroupSnapshot) -> list[MemberId]:
    """Return the undamaged members among `ready` that outrank this owner, and would keep the group."""
    targets = []
    for candidate in ready:
        is_preferred = candidate.outranks(snap.mine) and not candidate.health.is_damaged
        if not is_preferred or not snap.may_be_on_lans(candidate.member):
            continue
        # A target that reaches fewer monitors than a third member would soon lose the group again ([MOVE-12]).
        if not any(other.is_healthier(candidate) for other in health_targets):
            targets.append(candidate.member)
    return targets


def _to_best(reason: Reason, targets: list[Candidate]) -> ProposedMove:
    return ProposedMove(reason, targets[0].member if targets else None)
