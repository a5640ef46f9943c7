"""The verdict of a group: one sentence that says who serves it, and whether a standby could take over."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from vyos_api.agent.control_protocol import Problem
from vyos_api.problems import causes_first, stops_service
from vyos_api.states_and_reasons import OWNING, LinkProblem, ProblemKind, State, VerifiedReason
from vyos_api.views.group_summary import GroupSummary, MemberSummary, Presence


@dataclasses.dataclass(frozen=True, slots=True)
class Verdict:
    """A group's verdict in the view of one daemon."""

    sentence: str
    is_healthy: bool
    """Whether the sentence says only that the owner serves, and that a standby could take over."""


def of_daemon(group: GroupSummary, *, has_rejection: bool) -> Verdict:
    """Return the verdict for one daemon's view. `has_rejection` is whether it has rejected a configuration."""
    ready = takeover(group)
    if group.owner == group.node:  # a standby knows more about itself, such as a host service that has failed
        ready += ", as far as heartbeats show"
    clauses = _clauses(group, why_no_failover(group) or ready, "a configuration is rejected" if has_rejection else "")
    return Verdict(_join(group, clauses), is_healthy=clauses == [_serves(group), ready])


def sentence(group: GroupSummary, failover: str, remark: str) -> str:
    """Return a group's verdict. `failover` and `remark` are clauses that follow the one about its owner."""
    return _join(group, _clauses(group, failover, remark))


def _join(group: GroupSummary, clauses: Iterable[str]) -> str:
    return f"{group.cluster}/{group.name}: {'; '.join(clauses)}."


def _clauses(group: GroupSummary, failover: str, remark: str) -> list[str]:
    owners = [member.name for member in group.members if member.state in OWNING and member.state != State.GIVING]
    if len(owners) > 1:
        clauses = [f"split brain: {' and '.join(owners)} each own the group", remark]
    else:
        clauses = [_service(group), failover if group.owner else "", remark]
    return list(filter(None, clauses))


def _service(group: GroupSummary) -> str:
    if group.owner_is_unknown:
        return "the owner is unknown, because a member does not report"
    if group.owner is None:
        is_starting = any(member.state == State.LISTENING for member in group.members)
        return "no member serves yet" if is_starting else "no member serves"
    if faults := owner_faults(group):
        return f"{group.owner} owns the group, but has a fault ({faults[0].reason})"
    if group.fails_through_owner:
        return f"{group.owner} owns the group, but the check {group.fails_through_owner[0]} fails through it"
    cause = next(iter(problems(group.members)), None)
    if cause is not None and cause.state == VerifiedReason.NO_ANSWER:
        return f"{group.owner} owns the group, but {cause.member} gets no reply for {cause.name}"
    return _serves(group)


def _serves(group: GroupSummary) -> str:
    return f"{group.owner} serves"


def owner_faults(group: GroupSummary) -> list[Problem]:
    """Return the problems that the clients of the owner have now."""
    reported = problems(group.members)
    return [problem for problem in reported if group.owner and stops_service(problem, group.owner, reported)]


def why_no_failover(group: GroupSummary) -> str:
    """Return a clause that says what endangers a failover; "" if nothing does."""
    standbys = [member for member in group.members if member.name != group.owner]
    present = [member for member in standbys if not _why_away(member)]
    if not present:
        absences = ", ".join(f"{member.name} {_why_absent(group, member)}" for member in standbys)
        return f"no standby could take over: {absences}"
    in_service = (member for member in group.members if member.name == group.owner or member in present)
    dangers = [problem for problem in problems(in_service) if problem.endangers_failover]
    if dangers:
        return f"a failover is at risk: {dangers[0].reason} on {dangers[0].member}"
    for member in present:
        if not member.candidate:
            return f"a failover is at risk: {member.name} is not a candidate"
        if member.in_sync is False:
            return f"a failover would lose connections: {member.name} is not in sync"
    return ""


def takeover(group: GroupSummary) -> str:
    """Return a clause that names the standbys that could take over."""
    standbys = (member.name for member in group.members if member.name != group.owner and not _why_away(member))
    return f"{' or '.join(standbys)} could take over"


def _why_absent(group: GroupSummary, member: MemberSummary) -> str:
    """Like `_why_away`, but do not call a member down if it may be running, or nothing is known of it."""
    if any(
        problem.state == LinkProblem.BLOCKED and problem.cause == member.name for problem in problems(group.members)
    ):
        return "replies on the LAN, but its heartbeats do not arrive"
    has_wrong_secret = any(problem.kind == ProblemKind.AUTHENTICATION for problem in problems(group.members))
    if has_wrong_secret and member.presence not in (Presence.HEARD, Presence.UNKNOWN):
        return "is not heard and may have another secret"
    return "has not been heard" if member.presence is Presence.UNHEARD else _why_away(member)


def _why_away(member: MemberSummary) -> str:
    """Return why a member is not a standby now, worded to follow its name; "" if it is one."""
    if member.presence is Presence.UNKNOWN:
        return "does not report"
    if member.presence is not Presence.HEARD:
        return "is down"
    if member.maintenance:
        return "is in maintenance"
    if member.state == State.LISTENING:
        return "is starting"
    return "does not run the group" if member.state in (None, State.NONE) else ""


def problems(members: Iterable[MemberSummary]) -> list[Problem]:
    """Return the problems of these members, beginning with the most likely cause."""
    return causes_first(problem for member in members for problem in member.problems)
