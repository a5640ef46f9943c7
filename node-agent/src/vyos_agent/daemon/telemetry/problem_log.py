"""Log each problem when it begins and when it ends. No other module logs a `Problem`.

    WARNING edge/lan: InterfaceDown: eth1 is down on r2: connect it and set it up, or correct the spec
    INFO    edge/lan: InterfaceDown cleared after 41 s (was: eth1 is down on r2)

A problem's *kind* is the type of the affected object, and its *state* is what is wrong with that. Its lines begin with
its *reason*, which is the state by default. A problem that lasts is logged again only if its *cause* changes: a detail
such as the kernel's error.

A flapping trunk changes a hundred problems each second. So problems of the same kind and state, a *family*, share a
budget of lines: for example, all monitors that are Unreachable. When that is used up, one line a minute counts the
changes and names the problems that remain. The last state is therefore always logged, and no family can silence another
one. Problems that recur have their own budget, so that one flapping check does not hide the first failure of another.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Collection, Iterable
from typing import NamedTuple

from vyos_agent.daemon.process.clock import now
from vyos_api.condition_reasons import FailoverReason
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import LinkProblem
from vyos_api.status.problems import EDIT_MS, Problem, causes_first, complete, stops_service

logger = logging.getLogger(__name__)

BURST_LINES = 10
LINE_MS = 60_000
"""A family may log BURST_LINES lines at once, and regains one in each LINE_MS."""
RECURS_MS = BURST_LINES * LINE_MS
"""A problem recurs if it begins this soon after its end. A budget takes as long to refill."""
NAMES_MAX = 8
"""How many of the remaining problems a summary names."""

NOT_CLAIMED = "NotClaimed"
NOT_MOVED = "NotMoved"
"""The states of a group that stays without an owner, or on an owner with a fault."""
EDIT_PENDING = "EditPending"
"""The state of a change of the secret or the heartbeat links that a member lacks."""
STOPPED = "Stopped"
"""The cause of a missing peer that was stopped on purpose. That is no fault, so it is logged at the level INFO."""
GRACE_MS = {
    EDIT_PENDING: EDIT_MS,
    LinkProblem.ONE_WAY: 1_000,  # after a stall, the peers' queued frames say that they miss this member
    "Refused": 1_000,  # an interface that is up again keeps its last send error until the next heartbeat
    FailoverReason.NOT_IN_SYNC: 5_000,
    FailoverReason.PORT_UNVERIFIED: 5_000,
    NOT_CLAIMED: 1_000,
    NOT_MOVED: 3_000,  # a new owner clears an earlier failure of a host service after 2 s
}
"""How long a problem with one of these states must last to be logged. Healthy starts, moves and edits cause them."""


_Fault = tuple[str, str]
_Identity = tuple[str, ...]


class _Family(NamedTuple):
    kind: str
    state: str
    endangers_failover: bool
    """This keeps checks of tenants' Kubernetes Services from using up the lines of the administrator's checks."""
    recurs: bool

    @classmethod
    def of(cls, problem: Problem, *, recurs: bool) -> _Family:
        return cls(problem.kind, problem.state, problem.endangers_failover, recurs)


@dataclasses.dataclass(slots=True)
class _Budget:
    next_ms: int
    """The earliest time of the family's next line. It lies in the past while lines are saved up."""
    omitted: int = 0
    omitted_ms: int = 0
    """When the last of the omitted changes happened."""


@dataclasses.dataclass(slots=True)
class _Present:
    problem: Problem
    since_ms: int
    recurs: bool
    level: int = logging.WARNING
    logged_cause: str | None = None
    """The `cause` in the problem's last line; None before its first."""

    @property
    def was_logged(self) -> bool:
        return self.logged_cause is not None


def _fault(problem: Problem) -> _Fault:
    """Return what all reports of one fault have in common, whatever their group or kind."""
    return problem.name or problem.group, problem.message


def _identity(problem: Problem) -> _Identity:
    """Return what stays the same when the message of a problem changes. Several problems may share it."""
    return problem.kind, problem.state, problem.group, problem.name


def _pop_continued(
    previous: dict[tuple[_Identity, _Fault], _Present], current: dict[_Fault, Problem]
) -> dict[_Fault, _Present | None]:
    """Remove and return the previous entry of each current problem: an unchanged one, or one with another message."""
    continued = {fault: previous.pop((_identity(problem), fault), None) for fault, problem in current.items()}
    for fault, problem in current.items():
        if continued[fault] is None:
            identity = _identity(problem)
            old_faults = [old_fault for old_identity, old_fault in previous if old_identity == identity]
            continued[fault] = previous.pop((identity, old_faults[0])) if old_faults else None
    return continued


def _hides(successor: Problem, problem: Problem) -> bool:
    """Return whether a report of the same fault implies a problem, as NoHeartbeatLink implies InterfaceDown."""
    return successor.reason == problem.reason or causes_first([successor, problem])[0] is successor


class ProblemLog:
    """The problems of one cluster or, with the name "daemon", of the process. Use it in the event loop's thread."""

    def __init__(self, name: str, me: str) -> None:
        self._name = name
        self._me = me
        self._present: list[_Present] = []
        self._ended_ms: dict[_Identity, int] = {}
        """When each logged problem has ended, for RECURS_MS."""
        self._budgets: dict[_Family, _Budget] = {}
        self._timer: asyncio.TimerHandle | None = None

    def update(self, problems: Iterable[Problem], owned: Collection[str] = ()) -> None:
        """Log the changes since the last call. A problem that cuts off clients of an `owned` group is an error."""
        # `complete` fills in the defaults of empty fields, such as `reason` and `message`.
        reported = causes_first(complete(problem, self._me) for problem in problems)
        # One interface is reported for each group that uses it, and a forwarding check also as a health check.
        distinct: dict[_Fault, Problem] = {}
        outages = set()
        for problem in reported:
            distinct.setdefault(_fault(problem), problem)
            if any(map(problem.concerns, owned)) and stops_service(problem, self._me, reported):
                outages.add(_fault(problem))

        recent_ms = now() - RECURS_MS
        self._ended_ms = {identity: at_ms for identity, at_ms in self._ended_ms.items() if at_ms > recent_ms}
        began_ms = {_fault(present.problem): present.since_ms for present in self._present}
        previous = {(_identity(present.problem), _fault(present.problem)): present for present in self._present}
        continued = _pop_continued(previous, distinct)
        self._present = []
        for fault, problem in distinct.items():
            present = continued[fault]
            if present is None:
                present = _Present(problem, began_ms.get(fault, now()), recurs=_identity(problem) in self._ended_ms)
            present.problem = problem
            present.level = logging.ERROR if fault in outages else logging.WARNING
            if problem.cause == STOPPED:
                present.level = logging.INFO
            self._present.append(present)

        for (identity, fault), present in previous.items():  # the problems that are no longer reported
            successor = distinct.get(fault)
            if not present.was_logged:
                continue
            if successor is not None and _hides(successor, present.problem):
                self._present.append(present)  # it ends with its fault
                continue
            self._ended_ms[identity] = now()
            self._log_end(present, "cleared" if successor is None else f"became {successor.reason}")
        self._log_due()

    def close(self) -> None:
        """Log the last line of each problem and the pending summaries, and stop."""
        if self._timer is not None:
            self._timer.cancel()
        for present in self._present:
            if present.was_logged:
                self._log_end(present, "is no longer monitored")  # it may well continue
        for family, budget in self._budgets.items():
            if budget.omitted:
                self._summarize(family, budget)
        self._present = []

    def _log_due(self) -> None:
        """Log the new problems and the summaries whose time has come, and set the timer for the others."""
        later_ms = []
        for present in self._present:
            problem = present.problem
            due_ms = present.since_ms + GRACE_MS.get(problem.state, 0)
            if now() < due_ms:
                later_ms.append(due_ms)
            elif not present.was_logged or present.logged_cause != problem.cause:
                present.logged_cause = problem.cause
                self._log(present, present.level, f"{problem.reason}: {problem.message}")

        for family, budget in self._budgets.items():
            if budget.omitted and now() < budget.next_ms:
                later_ms.append(budget.next_ms)
            elif budget.omitted:
                self._summarize(family, budget)

        if self._timer is not None:
            self._timer.cancel()
        if later_ms:
            self._timer = asyncio.get_running_loop().call_later((min(later_ms) - now()) / 1000, self._log_due)

    def _log_end(self, present: _Present, outcome: str) -> None:
        problem = present.problem
        lasted_s = (now() - present.since_ms) / 1000
        self._log(present, logging.INFO, f"{problem.reason} {outcome} after {lasted_s:.0f} s (was: {problem.fact})")

    def _log(self, present: _Present, level: int, text: str) -> None:
        """Write a line if the family's budget allows that, and otherwise count it."""
        problem = present.problem
        saved_up_ms = now() - (BURST_LINES - 1) * LINE_MS
        budget = self._budgets.setdefault(_Family.of(problem, recurs=present.recurs), _Budget(saved_up_ms))
        log = ClusterLogger(logger, f"{self._name}/{problem.group}".removesuffix("/"), reason=problem.reason)
        if budget.omitted or now() < budget.next_ms:
            budget.omitted += 1
            budget.omitted_ms = now()
            return
        budget.next_ms = max(budget.next_ms, saved_up_ms) + LINE_MS
        if now() < budget.next_ms:
            text += " [further changes of this kind are summarized once a minute]"
        log.log(level, "%s", text)

    def _summarize(self, family: _Family, budget: _Budget) -> None:
        remaining = [
            present for present in self._present if _Family.of(present.problem, recurs=family.recurs) == family
        ]
        remaining.sort(key=lambda present: present.since_ms, reverse=True)
        names = [present.problem.name or present.problem.group or self._me for present in remaining[:NAMES_MAX]]
        if len(remaining) > NAMES_MAX:
            names.append(f"{len(remaining) - NAMES_MAX} more")
        ClusterLogger(logger, self._name).log(
            max((present.level for present in remaining), default=logging.WARNING),
            "%s %s began or ended %d more times, last %d s ago; affected now: %s",
            family.kind,
            family.state,
            budget.omitted,
            (now() - budget.omitted_ms) // 1000,
            ", ".join(names) or "none",
        )
        budget.omitted = 0
        budget.next_ms = now() + LINE_MS
