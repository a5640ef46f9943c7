"""The drill of one group, built from the requests `force`, `status` and `history`.

A drill rehearses a failover, because some faults of a standby show only when it owns the group. `vyos-cluster drill`
runs one *trial* for each standby. With the owner r1 and the standby r2:

1. Wait until r2 is ready and in sync, and record the problems that both have.
2. Move the group to r2.
3. Wait until r2 serves the group and passes its checks, or until a check fails.
4. Move the group back to r1, also after a failure or Ctrl-C, and wait until r1 serves it.
5. Fail the trial if a problem from step 1 endangers a failover, unless the moves have disproved it. For example, a
   host service that had failed on r2 has now started there.

Over Kubernetes, each standby is asked to take the group, and reports its own checks. A socket reaches only one daemon.
That daemon can hand the group only to the best other member, whose state it knows only from heartbeats.
"""

from __future__ import annotations

import enum
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import msgspec

from vyos_agent.control_client import ControlError
from vyos_api.agent.control_protocol import (
    ForceAnswer,
    ForceRequest,
    GroupStatus,
    HistoryAnswer,
    HistoryRequest,
    StatusAnswer,
    StatusRequest,
)
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import NOT_READY, FailoverEffect, ProblemKind
from vyos_api.states import OWNING, Force, Reason, Serving, State
from vyos_api.status import from_daemon
from vyos_api.status.from_daemon import candidate_of
from vyos_api.status.group_summary import GroupSummary, of_member, problem_line
from vyos_api.status.problems import Problem
from vyos_api.status.serving import first_shortfall, shortfalls
from vyos_cluster.connect.agent_pod import AgentPod, ask, of_node
from vyos_cluster.moves.move_result import HOLD_S, MoveJudge, Stage
from vyos_cluster.output.diagnostics import CommandError

POLL_S = 0.1
REPEAT_S = 1.0
"""The interval between `force` requests. A daemon drops such a request if no member is ready."""
READY_S = 10.0
"""How long a standby may take to become ready, and to sync the conntrack entries after the previous move."""
MOVE_S = 30.0
"""The timeout for one move."""
STALE_S = 2.0
"""For how long after a move the owner may still repeat what a standby said about its connection sync."""
ERRORS = (ControlError, CommandError)


class DrillOutcome(enum.StrEnum):
    """The result for one standby."""

    PASSED = "Passed"
    FAILED = "Failed"
    SKIPPED = "Skipped"
    INTERRUPTED = "Interrupted"


class Trial(msgspec.Struct, rename="camel"):
    """The test of one standby. docs/cli.md describes the fields."""

    cluster: str
    group: str
    owner: str
    member: str
    result: DrillOutcome = DrillOutcome.FAILED
    checks: dict[str, bool | None] = {}
    messages: list[str] = []
    move_ms: int | None = None
    checks_ms: int | None = None
    return_ms: int | None = None
    returned: bool = True
    hooks_off: list[str] = []


class GroupDrill:
    """Moves one group to each standby and back."""

    def __init__(
        self, daemon: Path | AgentPod, cluster: str, group: str, wait_s: float, interrupted: Callable[[], bool]
    ) -> None:
        """Read the group's state from any member's `daemon`. Raises one of ERRORS, also if no drill may begin."""
        self._daemon = daemon
        self._names = (cluster, group)
        self._wait_s = wait_s
        self._interrupted = interrupted
        self._node = ask(daemon, StatusRequest(), StatusAnswer).node
        """The member on which `daemon` runs."""
        self._daemons = {self._node: daemon}
        """The daemons that are queried directly, by member. With --socket, no other is ever added."""
        self._without_hooks: set[str] = set()
        """The members whose daemon has said that it runs no hooks."""
        _, self._initial = self._status(self._node)
        if self._initial.owner is None:
            raise CommandError(f"{cluster}/{group} has no owner; vyos-cluster explain shows why")
        if self._initial.overridden:
            raise CommandError(f"{cluster}/{group}: {_why_pinned(self._initial)}")
        self._owner = self._initial.owner

    def run(self) -> Iterator[Trial]:
        """Yield the result for each standby. Ends early after an interruption, or if the group has not moved back."""
        for member in (name for name in self._initial.members if name != self._owner):
            if self._interrupted():
                return
            trial = Trial(*self._names, self._owner, member)
            if reason := self._reason_to_skip(member):
                trial.result = DrillOutcome.SKIPPED
                trial.messages = [reason]
            else:
                self._test(trial)
                trial.hooks_off = sorted(self._without_hooks & {self._owner, member})
            yield trial
            if not trial.returned:
                return

    def _reason_to_skip(self, member: str) -> str:
        if member in self._initial.maintenance:
            return f"{member} is in maintenance"
        best = next(c.name for c in self._initial.candidates if c.name != self._node)
        # A socket can move the group only between its own router and the best other member.
        if isinstance(self._daemon, Path) and {self._node, best} != {self._owner, member}:
            return f"{self._node} can exchange the group only with {best}; use Kubernetes, or another router's socket"
        return ""

    def _test(self, trial: Trial) -> None:
        ready = None
        before = list[Problem]()
        try:
            group = self._await_ready(trial.member)
            before = self._lasting_problems(trial.member)
            self._end_if_interrupted()
            ready = group
            self._mention_unknown_problem(trial, ready)
            began_s = time.monotonic()
            self._move_out(trial.member, ready.epoch or 0)
            trial.move_ms = _since_ms(began_s)

            began_s = time.monotonic()
            try:
                self._await_checks(trial)
            finally:
                trial.checks_ms = _since_ms(began_s)
            trial.result = DrillOutcome.PASSED
        except ERRORS as error:
            trial.result = DrillOutcome.INTERRUPTED if self._interrupted() else DrillOutcome.FAILED
            trial.messages.append(str(error))
        finally:
            if ready is not None:  # the standby was ready, so a move may have been requested
                self._move_back(trial, ready)
        if trial.result is not DrillOutcome.INTERRUPTED:
            self._judge(trial, before)

    # -- the steps

    def _await_ready(self, member: str) -> GroupStatus:
        """Wait until a member is ready and in sync, and return the group's status. Raises one of ERRORS."""
        for _ in _polls(READY_S):
            _, group = self._status(self._node)
            self._end_if_interrupted()
            if group.owner != self._owner:
                raise CommandError(f"the group has left {self._owner} for another reason; repeat the drill")
            if group.overridden:
                raise CommandError(_why_pinned(group))
            candidate = candidate_of(group, member)
            if (candidate.ready or self._backs_off(member, group)) and candidate.in_sync is not False:
                return group
        raise CommandError(f"{member} is not {'in sync' if candidate.ready else 'ready'}, so the group has not moved")

    def _backs_off(self, member: str, group: GroupStatus) -> bool:
        """Return whether a standby may be backing off after a host service failed. `force active` ends that."""
        if candidate_of(group, member).state != State.STANDBY:
            return False
        return any(_is_service_failure(problem) for problem in self._problems(member) if problem.member == member)

    def _mention_unknown_problem(self, trial: Trial, group: GroupStatus) -> None:
        """Add a message if a standby that is known only from its heartbeats reports a problem.

        That does not fail the trial. Heartbeats do not say which problem it is, so nothing shows whether the moves have
        disproved it: the same report stands for a host service that once failed, and for a slow resync after the drill.
        """
        if trial.member in self._daemons:
            return
        if any(problem.member == trial.member and problem.state == NOT_READY for problem in group.standby_problems):
            advice = "vyos-cluster status there shows whether it remains"
            trial.messages.append(f"{trial.member} reported a problem before the moves: {advice}")

    def _move_out(self, member: str, epoch: int) -> None:
        """Move the group to a member. A request cannot be withdrawn, so this waits even after an interruption."""
        requested = False
        problem = ""
        for _ in _polls(MOVE_S):
            try:
                _, group = self._status(member)
                # The epoch also shows a move that was undone between two polls. In other states, it is under way.
                if (group.epoch or 0) > epoch and group.state in (State.OWNER, State.STANDBY):
                    return
                if candidate_of(group, member).state is None:
                    problem = ": its heartbeats have stopped"
                if not requested:
                    if group.overridden:
                        raise CommandError(_why_pinned(group))
                    requested = True  # the request may arrive even if kubectl fails
                    requested = self._request(member, group, insist=False)
            except ERRORS as error:
                if not requested:
                    raise
                problem = f": {error}"
        raise CommandError(f"{member} has not taken the group within {MOVE_S:g} s{problem}")

    def _await_checks(self, trial: Trial) -> None:
        """Wait until the tested member passes its checks as the owner. Raises one of ERRORS.

        A pass counts only when the member has served for the group's `settle_ms`, because until then a check may still
        be about to fail. With autoFailback, the group may return before HOLD_S is over. That is a success if the member
        has passed by then.
        """
        member = trial.member
        passed = False
        lack = ""
        hold_until_s = HOLD_S
        settle_s = self._initial.settle_ms / 1000
        settled_at_s = settle_s
        limit_s = max(self._wait_s, HOLD_S) + settle_s
        for elapsed_s in _polls(limit_s):
            self._end_if_interrupted()
            summary, group = self._status(member)
            candidate = candidate_of(group, member)
            direct = member in self._daemons
            owns = group.owner == member and candidate.state in OWNING

            results = {name: check.passes for name, check in group.checks.items()} if direct else _remote(group, member)
            # A previous owner counts the checks that it does not run as passed.
            trial.checks |= {name: passes for name, passes in results.items() if owns or passes is False}
            if candidate.checks is not None and candidate.checks < len(group.checks):
                fails_forwarding = any(trial.checks.get(name) is False for name in group.owner_forwarding)
                raise CommandError(
                    f"{member} {'does not forward the traffic' if fails_forwarding else 'fails a check'}"
                )

            if not owns:
                if (reason := self._last_reason(member)) != Reason.FAILBACK:
                    raise CommandError(f"{member} has not kept the group ({reason})")
                if not passed:
                    raise CommandError("the group failed back before the checks had results; raise failbackDelay")
                return

            lack = first_shortfall(summary)
            if {shortfall.kind for shortfall in shortfalls(summary)} == {ProblemKind.CONFIGURATION}:
                raise CommandError(f"{member} owns the group, but {lack}")  # no wait can cure that
            if lack and group.service_state != Serving.RUNNING:  # a check with `when: Owner` has not begun
                settled_at_s = elapsed_s + settle_s
            if lack and not direct:  # heartbeats say that a host service runs before it counts as started
                hold_until_s = elapsed_s + HOLD_S
            is_well = not lack and all(results.values())
            if is_well and elapsed_s >= settled_at_s:
                passed = True
            if passed and is_well and elapsed_s >= hold_until_s:
                dangers = (problem for problem in self._problems(member) if problem.endangers_failover)
                if hooks := [problem for problem in dangers if problem.kind == ProblemKind.HOOK]:
                    raise CommandError(hooks[0].message)
                return

        why = f"{member} owns the group, but {lack or 'its checks have no results'}"
        raise CommandError(f"timed out after {limit_s:g} s: {why}")

    def _move_back(self, trial: Trial, before: GroupStatus) -> None:
        """Return the group to its original owner. The trial fails unless that member serves it in time.

        `before` is the group's status before the trial. A move that has failed is not repeated, because each attempt
        may interrupt the clients.
        """
        began_s = time.monotonic()
        repeat_s = 0.0
        problem = f"{self._owner} is not ready"
        judge = None
        for elapsed_s in _polls(max(MOVE_S, self._wait_s)):
            try:
                summary, group = self._status(self._owner)
                judge = judge or MoveJudge(before if group.owner == self._owner else group, [self._owner])
                result = judge.update(summary, group, time.monotonic())
                problem = result.detail or problem
                if result.is_served and trial.move_ms is not None and trial.return_ms is None:
                    trial.return_ms = _since_ms(began_s)
                was_undone = group.owner == judge.before.owner and group.epoch != judge.before.epoch
                if result.stage is Stage.FAILED and group.owner != self._owner and not was_undone:
                    judge = None  # the handover was only cancelled, or a broken standby has chosen a third member
                elif result.is_final:
                    break
                if group.overridden and group.owner != self._owner:  # an administrator has overtaken the drill
                    trial.result = DrillOutcome.FAILED
                    trial.returned = False
                    trial.messages.append(_why_pinned(group))
                    return
                if group.owner == self._owner or elapsed_s < repeat_s:
                    continue
                # After a failed test, do not wait for connection sync. The original owner still has its entries.
                if self._request(self._owner, group, insist=trial.result is DrillOutcome.FAILED):
                    repeat_s = elapsed_s + REPEAT_S
            except ERRORS as error:  # the path to the API server may lead through this very group
                problem = str(error)

        if judge is not None and judge.result.is_served:
            return
        trial.result = DrillOutcome.FAILED
        trial.return_ms = None
        trial.returned = judge is not None and judge.latest.owner == self._owner
        if trial.returned:
            trial.messages.append(f"the group has moved back: {problem}")
        else:
            trial.messages.append(f"the group has not moved back ({problem}); use force active on {self._owner}")

    def _judge(self, trial: Trial, before: Sequence[Problem]) -> None:
        """Add the problems to a trial. It fails if one endangered a failover, unless the moves have disproved it."""
        try:
            after = self._problems(trial.member)
        except ERRORS as error:
            trial.messages.append(str(error))
            after = list(before)

        # A move also restarts the detection of other problems, so their absence means nothing.
        remaining = set(map(_identity, after))
        standing = [p for p in before if not _is_tested_by_move(p) or _identity(p) in remaining]
        if any(problem.endangers_failover for problem in standing):
            trial.result = DrillOutcome.FAILED

        if trial.move_ms is not None:  # a member that has just given the group back is not in sync yet
            # Selecting by the effect, LosesConnections, would also hide lasting faults such as missing NAT rules.
            after = [problem for problem in after if problem.state != FailoverReason.NOT_IN_SYNC]
        problems = {_identity(problem): problem for problem in (*standing, *after)}
        trial.messages += map(problem_line, problems.values())
        suspect = trial.member if trial.returned else self._owner
        if trial.result is DrillOutcome.FAILED and suspect not in self._daemons:
            trial.messages.append(f"vyos-cluster status on {suspect} has the details")

    def _end_if_interrupted(self) -> None:
        if self._interrupted():
            raise CommandError("the drill was interrupted")

    # -- the daemons

    def _nearest(self, member: str) -> Path | AgentPod:
        """Return a member's daemon. With --socket, return the local daemon, because no other is reachable."""
        if isinstance(self._daemon, AgentPod) and member not in self._daemons:
            self._daemons[member] = of_node(self._daemon.kubectl, member)
        return self._daemons.get(member, self._daemon)

    def _status(self, member: str) -> tuple[GroupSummary, GroupStatus]:
        """Return the group as the daemon of `_nearest` sees it, and its summary first. Raises one of ERRORS."""
        status = ask(self._nearest(member), StatusRequest(), StatusAnswer)
        for cluster in status.clusters:
            if cluster.hooks_off:
                self._without_hooks.add(status.node)
            for group in cluster.groups:
                if (cluster.cluster, group.name) == self._names:
                    return from_daemon.summary(status.node, cluster, group), group
        raise CommandError(f"{status.node} is not a member of {'/'.join(self._names)}")

    def _request(self, member: str, group: GroupStatus, *, insist: bool) -> bool:
        """Request a move to a member. Returns False if the group would now go to a different member.

        With `insist`, the group moves even if the member's conntrack entries are not in sync.
        """
        daemon = self._nearest(member)
        to = Force.ACTIVE if member in self._daemons else Force.STANDBY
        best = next((c.name for c in group.candidates if c.ready and c.name != self._node), None)
        if to is Force.STANDBY and best != member:
            return False
        ask(daemon, ForceRequest(to, *self._names, insist, drop_if_unable=True), ForceAnswer)
        return True

    def _last_reason(self, member: str) -> str:
        history = ask(self._nearest(member), HistoryRequest(*self._names), HistoryAnswer)
        # The reason of a failed handover says only why it began.
        reasons = (
            move.reason if move.outcome in (None, Reason.HANDED_OVER) else str(move.outcome)
            for cluster in history.clusters
            for move in cluster.moves
        )
        return next(reasons, "its daemon has restarted")

    def _lasting_problems(self, member: str) -> list[Problem]:
        """Return `_problems`, but first give those that the previous move has caused the time to clear."""
        if any(problem.endangers_failover for problem in self._problems(member)):
            time.sleep(STALE_S)
        return self._problems(member)

    def _problems(self, member: str) -> list[Problem]:
        """Return the problems of a member and of the owner, as their daemons know them. Raises one of ERRORS."""
        observed = []
        for daemon in dict.fromkeys(map(self._nearest, (member, self._owner))):
            status = ask(daemon, StatusRequest(), StatusAnswer)
            for cluster in status.clusters:
                for group in cluster.groups:
                    if (cluster.cluster, group.name) == self._names:
                        observed += from_daemon.problems(status.node, cluster, group)

        observed = [problem for problem in observed if not _is_outranked_by_command(problem)]
        _, group_name = self._names
        problems = (*of_member(member, group_name, observed), *of_member(self._owner, group_name, observed))
        # A failed forwarding check is stated twice. The statement with the effect comes last, so that it is kept.
        ordered = sorted(problems, key=lambda problem: problem.endangers_failover)
        return list({problem.message: problem for problem in ordered}.values())


def _is_outranked_by_command(problem: Problem) -> bool:
    """Return whether a problem only says that the members wait or back off. The drill tests the move itself."""
    return problem.state == FailoverReason.CHECKING or problem.kind == ProblemKind.FAILOVER


def _why_pinned(group: GroupStatus) -> str:
    """Return why a drill does not move a group with an override."""
    advice = f"to end it yourself, run force active on {group.owner}"
    return f"force --override keeps the group on {group.owner}, and a drill would end that; {advice}"


def _is_service_failure(problem: Problem) -> bool:
    return problem.kind == ProblemKind.SERVICE and problem.state == Serving.FAILED


def _is_tested_by_move(problem: Problem) -> bool:
    """Return whether a successful move disproves a problem, provided that nobody reports it afterwards."""
    # Heartbeats do not say why a standby is unhealthy. The cause may be a back-off, which the move ends.
    is_unhealthy_peer = problem.kind == ProblemKind.PEER and problem.state == FailoverReason.STANDBY_UNHEALTHY
    return is_unhealthy_peer or problem.effect == FailoverEffect.RANKS_LOWER or _is_service_failure(problem)


def _identity(problem: Problem) -> tuple[str, str, str, str]:
    return problem.member, problem.kind, problem.name, problem.state


def _remote(group: GroupStatus, member: str) -> dict[str, bool | None]:
    """Return the check results of a remote owner. Its heartbeats carry only the number of checks that do not fail."""
    failures = list(group.owner_forwarding.values()).count(False)
    # If the forwarding checks explain all failures, the others pass. Otherwise, it is unknown which of them fails.
    others_pass = candidate_of(group, member).checks == len(group.checks) - failures
    return dict.fromkeys(group.checks, True if others_pass else None) | group.owner_forwarding


def _polls(limit_s: float) -> Iterator[float]:
    """Yield the elapsed seconds at once, and then after each pause until the limit."""
    began_s = time.monotonic()
    yield 0.0
    while time.monotonic() - began_s < limit_s:
        time.sleep(POLL_S)
        yield time.monotonic() - began_s


def _since_ms(began_s: float) -> int:
    return round(1000 * (time.monotonic() - began_s))
