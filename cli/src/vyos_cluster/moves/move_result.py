"""Decides from a daemon's status whether a requested move has worked, for `force` and `drill`.

A claim proves nothing. The target claims the group first, and only then adds the addresses and routes, starts the host
services, and is tested as the owner. Each of these steps can fail, and the group then usually returns.

Only facts about the move count here. Problems that endanger the next failover do not.
"""

from __future__ import annotations

import enum
from collections.abc import Collection
from typing import NamedTuple

from vyos_api.agent.control_protocol import GroupStatus
from vyos_api.condition_reasons import ProgrammedReason
from vyos_api.problem_kinds import ProblemKind
from vyos_api.states import RankingCriterion, Reason, State, reason_text
from vyos_api.status.from_daemon import candidate_of
from vyos_api.status.group_summary import GroupSummary
from vyos_api.status.serving import shortfalls

REFRESH_MS = 100
"""The timeout of a long poll during a move. Only a change of the daemon's report ends a poll early, and the report
lacks what the heartbeats say about other members."""
HOLD_S = 3.0
"""How long a failure may go unreported. A daemon reports a rejected route after 2 s. A host service counts as started
after 2 s, and its end is reported after 1 s."""
RETURN_S = 15.0
"""How long to wait for a group to leave a faulty target, so that the result names its final owner. That takes two
keepalive intervals, 10 s with the timers of VyOS, and one run of a check."""
_AT_REST = (State.OWNER, State.STANDBY)
_MOVES_A_GROUP = set(RankingCriterion) - {RankingCriterion.IN_SYNC, RankingCriterion.PREFERENCE}


class Stage(enum.Enum):
    """How far a move has come."""

    REQUESTED = enum.auto()
    """No target has claimed the group yet."""
    CLAIMED = enum.auto()
    """A target has claimed the group, but does not serve it, or is about to lose it."""
    SERVING = enum.auto()
    """A target serves the group, but a failure may not have been reported yet."""
    SUCCEEDED = enum.auto()
    FAILED = enum.auto()


class MoveResult(NamedTuple):
    """The stage of a move. `detail` is a clause that says what has failed, or what is not known yet."""

    stage: Stage
    detail: str = ""

    @property
    def is_final(self) -> bool:
        """Whether there is nothing more to wait for."""
        return self.stage in (Stage.SUCCEEDED, Stage.FAILED)

    @property
    def is_served(self) -> bool:
        """Whether a target serves the group, as far as is known."""
        return self.stage in (Stage.SERVING, Stage.SUCCEEDED)


class MoveJudge:
    """Follows the move of one group to any of `targets`. `before` is the group's status before the request."""

    def __init__(self, before: GroupStatus, targets: Collection[str]) -> None:
        self.before = before
        self.targets = targets
        self.latest = before
        self.result = MoveResult(Stage.REQUESTED)
        self._tried: str | None = None
        """The last target that was seen to be asked, or to own the group."""
        self._last_fault = ""
        self._phase: object = None
        self._phase_began_s = 0.0

    def update(self, summary: GroupSummary, group: GroupStatus, now_s: float) -> MoveResult:
        """Judge the group as a daemon reports it now. `summary` is made from `group`."""
        self.latest = group
        if group.owner is None or group.owner not in self.targets:
            self.result = self._elsewhere(group)
        elif (group.owner, group.epoch) == (self.before.owner, self.before.epoch) and _is_at_rest(self.before):
            self.result = self._unmoved(summary, group, now_s)
        else:
            self.result = self._on_target(summary, group, group.owner, now_s)
        return self.result

    def _unmoved(self, summary: GroupSummary, group: GroupStatus, now_s: float) -> MoveResult:
        """Judge a group that a target already had. Its checks do not count, because no move has put them at risk."""
        lack, has_failed = self._shortfall(summary, group)
        has_lasted = self._elapsed_s(lack, now_s) >= HOLD_S  # the command may follow a repair
        if has_failed and has_lasted:
            return MoveResult(Stage.FAILED, lack)
        return MoveResult(Stage.CLAIMED if lack else Stage.SUCCEEDED, lack)

    def _shortfall(self, summary: GroupSummary, group: GroupStatus) -> tuple[str, bool]:
        """Return why the owner does not serve the group, or "", and whether that is known to be a failure."""
        before = candidate_of(self.before, group.owner or "")
        # An override accepts the failed checks, which include the routes, and the broken ports that the member had.
        had_fault = {
            ProblemKind.ROUTING: (before.checks or 0) < len(group.checks),
            ProblemKind.ADDRESS: before.handicap and candidate_of(group, before.name).holds_addresses,
        }
        for lack in shortfalls(summary):
            if not (group.overridden and had_fault.get(lack.kind)):
                return f"{group.owner} owns the group, but {lack.clause}", lack.is_failure
        return "", False

    def _elapsed_s(self, phase: object, now_s: float) -> float:
        """Return for how long the move has been in this phase."""
        if phase != self._phase:
            self._phase = phase
            self._phase_began_s = now_s
        return now_s - self._phase_began_s

    def _elsewhere(self, group: GroupStatus) -> MoveResult:
        if group.handover is not None and group.handover.target in self.targets:
            self._tried = group.handover.target
        # The epoch also shows a move that was undone between two requests.
        has_new_claim = (group.epoch or 0) > (self.before.epoch or 0)
        if not _is_at_rest(group) or not (has_new_claim or self._tried):
            return MoveResult(Stage.REQUESTED)

        target = self._tried or " or ".join(self.targets)
        # A reason is that of the last claim or release of the queried member, and may be from an earlier move.
        if group.since_ms != self.before.since_ms and group.reason not in (None, Reason.HANDED_OVER):
            why = _explained(str(group.reason))
        elif not has_new_claim:
            why = _explained(Reason.CANCELLED)
        elif group.state == State.OWNER:
            why = "it has not confirmed that it holds the addresses"
        else:
            why = f"it has handed the group over to {group.owner}"
        return MoveResult(Stage.FAILED, f"the move to {target} has failed: {self._last_fault or why}")

    def _on_target(self, summary: GroupSummary, group: GroupStatus, owner: str, now_s: float) -> MoveResult:
        self._tried = owner
        direct = summary.node == owner
        lack, has_failed = self._shortfall(summary, group)
        fault = lack if has_failed else self._fault(group, owner, direct=direct)
        if not lack and not _is_at_rest(group):
            lack = f"{owner} is still in a handover"
        if _is_at_rest(group):
            self._last_fault = fault

        elapsed_s = self._elapsed_s((owner, group.epoch, fault or lack), now_s)
        if fault and elapsed_s >= RETURN_S:
            return MoveResult(Stage.FAILED, fault)
        if fault or lack:
            return MoveResult(Stage.CLAIMED, fault or lack)

        if elapsed_s < HOLD_S and (group.objects or (has_services(group) and not direct)):
            return MoveResult(Stage.SERVING, f"a route or a host service may still fail on {owner}")
        if elapsed_s < group.settle_ms / 1000:
            return MoveResult(Stage.SERVING, f"a check with when: Owner may still fail on {owner}")
        if None in _forwarding(group, direct=direct).values():
            # A result may never come, for example if the group was moved because the only other member is broken.
            stage = Stage.SERVING if elapsed_s < group.forwarding_ms / 1000 else Stage.SUCCEEDED
            return MoveResult(stage, f"no standby has confirmed that {owner} forwards the traffic")
        # A deferred address is only mentioned, because the previous owner may have lacked it, too.
        problems = (problem for member in summary.members if member.name == owner for problem in member.problems)
        deferred = [problem.message for problem in problems if problem.state == ProgrammedReason.DEFERRED]
        return MoveResult(Stage.SUCCEEDED, "; ".join(deferred))

    def _fault(self, group: GroupStatus, owner: str, *, direct: bool) -> str:
        """Return which check the new owner fails, or why it will lose the group; empty if nothing shows that."""
        member = candidate_of(group, owner)
        passed_before = candidate_of(self.before, owner).checks or 0
        # An override accepts the faults that the member already had. A new fault ends it.
        if group.overridden and passed_before < len(group.checks):
            return ""
        if failed := [name for name, passes in _forwarding(group, direct=direct).items() if passes is False]:
            return f"{owner} fails the forwarding check {', '.join(failed)}"
        if member.checks is not None and member.checks < passed_before:
            return f"{owner} fails a health check" + (", or cannot add a route or a rule" if group.objects else "")
        if group.overridden:
            return ""
        for criterion in _MOVES_A_GROUP:
            if member.candidate and member.worse_in == criterion:
                return f"{owner} ranks below {group.candidates[0].name}, because {criterion.text}"
        if member.candidate:
            return ""
        return f"{owner} is no longer a candidate" + (
            ", and its host services do not run" if member.awaits_services else ""
        )


def has_services(group: GroupStatus) -> bool:
    """Return whether a group has host services."""
    return any("/" not in resource for resource in group.resources)


def _is_at_rest(group: GroupStatus) -> bool:
    """Return whether a group has an owner, and no handover is under way."""
    if group.owner is None or group.handover is not None or group.state not in _AT_REST:
        return False
    return candidate_of(group, group.owner).state == State.OWNER


def _forwarding(group: GroupStatus, *, direct: bool) -> dict[str, bool | None]:
    """Return whether the owner passes each forwarding check; None without a result."""
    if not direct:
        return group.owner_forwarding
    return {name: check.passes for name, check in group.checks.items() if name in group.owner_forwarding}


def _explained(reason: str) -> str:
    return f"{reason} ({reason_text(reason).removesuffix('.')})"
