"""The verdict of a group: one sentence that says who serves it, and whether a standby could take over.

A verdict quotes the most likely cause of a fault. That text may change while the fault stays the same, as when a check
first times out and is then refused. So verdicts are compared by their *outline*: the same sentence, with each problem's
member and object in place of its text.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable

from vyos_api.condition_reasons import FailoverReason
from vyos_api.escaping import printable
from vyos_api.problem_kinds import EDIT_OVERDUE, OWNER_UNHEARD, FailoverEffect, ProblemKind
from vyos_api.states import LinkProblem, State
from vyos_api.status import interruptions, serving, takeover
from vyos_api.status.group_summary import GroupSummary, MemberSummary, Presence
from vyos_api.status.problems import Problem, is_about_owner
from vyos_api.status.takeover import why_away

_Describe = Callable[[Problem], str]
"""Returns the end of a clause that quotes a problem, such as "(NoNAT): r1 has no rule for source NAT"."""


@dataclasses.dataclass(frozen=True, slots=True)
class GroupVerdict:
    """A group's verdict in the view of one daemon. Two verdicts are equal if they describe the same state."""

    sentence: str = dataclasses.field(compare=False)
    outline: str
    is_healthy: bool
    """Whether the owner serves, a standby could take over, and no configuration is rejected."""
    owner: str | None = None
    once_started: GroupVerdict | None = dataclasses.field(default=None, compare=False)
    """While the owner may only be starting: the same sentence, with the outline and health of an owner that serves."""


def of_daemon(group: GroupSummary, *, has_rejection: bool) -> GroupVerdict:
    """Return the verdict for one daemon's view. `has_rejection` is whether it has rejected a configuration."""
    ready = _could_take_over(group)
    if group.owner == group.node:  # a heartbeat may be old, and does not show a rejected edit
        ready += ", as far as heartbeats show"
    rejection = f"{group.node} has rejected an edit of its configuration" if has_rejection else ""
    overdue = [notice.fact or notice.message for notice in group.notices if notice.reason == EDIT_OVERDUE]

    # Without the absences, the loss of a faulty third member would read like its repair. They are not in the outline,
    # so that the steps of its boot send no messages.
    ready_despite_absences = "; ".join(filter(None, (ready, _absences(group))))
    clauses = _clauses(group, _why_no_failover(group, _cause) or ready_despite_absences, rejection, _cause)
    outline = _clauses(group, _why_no_failover(group, _identity) or ready, rejection, _identity)
    text = _join(group, clauses + _interruptions(group) + overdue)
    once_started = None
    lacks = list(serving.shortfalls(group))
    if (lacks or serving.awaited_checks(group)) and not any(lack.is_failure for lack in lacks):
        started = dataclasses.replace(group, active_resources=None, undecided=(), uplinks=None)
        once_started = dataclasses.replace(of_daemon(started, has_rejection=has_rejection), sentence=text)
    return GroupVerdict(
        sentence=text,
        outline=_join(group, outline + overdue),
        is_healthy=is_ready(group) and not has_rejection,
        owner=group.owner,
        once_started=once_started,
    )


def is_ready(group: GroupSummary) -> bool:
    """Return whether a group's owner serves it, and a standby could take over."""
    return serving.serves(group) and takeover.is_possible(group)


def sentence(group: GroupSummary, remark: str = "") -> str:
    """Return a group's verdict. `remark` is a clause that follows the one about a failover."""
    failover = _why_no_failover(group, _cause) or _could_take_over(group)
    return _join(group, _clauses(group, failover, remark, _cause) + _interruptions(group))


def _interruptions(group: GroupSummary) -> list[str]:
    """Return the clauses about Services. They are not in the outline, so that a tenant's pods send no messages."""
    return list(filter(None, (interruptions.outage(group), interruptions.clause(interruptions.services(group)))))


def _cause(problem: Problem) -> str:
    needs_command = problem.kind == ProblemKind.SERVICE and problem.effect == FailoverEffect.IMPAIRS_SERVICE
    if needs_command:  # a repair alone does not end it
        return f"({problem.reason}): {problem.message}"
    if not problem.fact:  # it comes from the resource, which has only the whole message
        if not problem.member:
            return f"({problem.reason})"
        relation = "according to" if is_about_owner(problem) else "on"
        return f"({problem.reason} {relation} {problem.member})"
    return f"({problem.reason}): {problem.fact}"


def _identity(problem: Problem) -> str:
    return f"({problem.reason}): {problem.member} {problem.name}"


def _join(group: GroupSummary, clauses: Iterable[str]) -> str:
    return printable(f"{group.cluster}/{group.name}: {'; '.join(clauses)}.")


def _clauses(group: GroupSummary, failover: str, remark: str, describe: _Describe) -> list[str]:
    if ownership := _why_no_single_owner(group, describe):
        clauses = [ownership, remark]
    else:
        clauses = [_service(group, describe), failover, remark]
    return list(filter(None, clauses))


def _why_no_single_owner(group: GroupSummary, describe: _Describe) -> str:
    """Return a clause that says that the group has several owners, or none that is known; "" if it has one."""
    if group.rivals:
        return f"split brain: {' and '.join(group.rivals)} each own the group"
    only_remembers_ownership = group.is_suspended and _is_cut_off(group)  # a peer has probably taken over
    if group.owner is None or only_remembers_ownership:
        return _without_owner(group, describe)
    return ""


def _without_owner(group: GroupSummary, describe: _Describe) -> str:
    if group.owner_is_unknown:
        return "the owner is unknown, because a member does not report"
    may_miss_owner = _misses_a_member(group)
    if any(member.state == State.LISTENING for member in group.members):
        return f"{group.node} cannot tell yet who serves" if may_miss_owner else "no member serves yet"
    reported = group.problems
    is_in_minority = any(problem.kind == ProblemKind.QUORUM and problem.member == group.node for problem in reported)
    cannot_tell = _is_cut_off(group) or is_in_minority or any(problem.state == OWNER_UNHEARD for problem in reported)
    state = f"{group.node} cannot tell who serves" if cannot_tell or may_miss_owner else "no member serves"
    cause = next((problem for problem in reported if problem.endangers_failover), None)
    if cause is not None and cause.reason != FailoverReason.NO_STANDBY:
        return f"{state} {describe(cause)}"
    return ": ".join(filter(None, (state, _absences(group))))


def _misses_a_member(group: GroupSummary) -> bool:
    """Return whether the queried daemon does not hear a member that may serve, as one behind a firewall does."""
    silent = (member for member in group.members if member.presence is not Presence.HEARD)
    return group.node is not None and any(not (member.departure or member.maintenance) for member in silent)


def _is_cut_off(group: GroupSummary) -> bool:
    """Return whether the queried member has no heartbeat link, so that the silence of its peers means nothing."""
    reported = group.problems
    return any(problem.kind == ProblemKind.HEARTBEAT and problem.member == group.node for problem in reported)


def _service(group: GroupSummary, describe: _Describe) -> str:
    if serving.serves(group):
        return f"{group.owner} serves"
    if faults := serving.faults(group):
        return f"{group.owner} owns the group, but has a fault {describe(faults[0])}"
    return f"{group.owner} owns the group, but {serving.objection(group) or serving.doubt(group)}"


def _why_no_failover(group: GroupSummary, describe: _Describe) -> str:
    """Return a clause that says what endangers a failover; "" if nothing does."""
    if not takeover.standbys(group):
        return f"no standby could take over: {_absences(group)}"
    if dangers := takeover.dangers(group):
        faults = serving.faults(group)  # the clause before this one is about them
        cause = next((danger for danger in dangers if danger not in faults), None)
        return f"a failover is at risk {describe(cause)}" if cause else "a failover is at risk"
    return next((f"a failover is at risk: {clause}" for clause in takeover.pending(group)), "")


def _could_take_over(group: GroupSummary) -> str:
    return f"{' or '.join(member.name for member in takeover.standbys(group))} could take over"


def _absences(group: GroupSummary) -> str:
    """Return a clause that says which members are not standbys now, and why; "" if all but the owner are."""
    absent = (member for member in group.members if member.name != group.owner and why_away(member))
    return ", ".join(f"{member.name} {_why_absent(group, member)}" for member in absent)


def _why_absent(group: GroupSummary, member: MemberSummary) -> str:
    """Like `why_away`, but do not call a member down if it may be running, or nothing is known of it."""
    if any(problem.state == LinkProblem.BLOCKED and problem.cause == member.name for problem in group.problems):
        return "replies on the LAN, but its heartbeats do not arrive"
    has_wrong_secret = any(problem.kind == ProblemKind.AUTHENTICATION for problem in group.problems)
    if has_wrong_secret and member.presence not in (Presence.HEARD, Presence.UNKNOWN):
        return "is not heard and may have another secret"
    if member.departure:
        return f"is down ({member.departure})"
    has_address_conflict = any(map(is_about_owner, group.problems))  # the member may be the other holder
    if member.presence is Presence.GONE:
        return "is not heard" if has_address_conflict or _is_cut_off(group) else "is down or unreachable"
    return "has not been heard" if member.presence is Presence.UNHEARD else why_away(member)
