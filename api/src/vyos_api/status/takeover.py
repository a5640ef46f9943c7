"""Whether a standby could take a group over.

It could if there is one (`standbys`), nothing endangers a failover (`dangers`), and nothing is still open (`pending`).
"""

from __future__ import annotations

from collections.abc import Iterator

from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import State
from vyos_api.status import standby_rules
from vyos_api.status.group_summary import GroupSummary, MemberSummary, Presence
from vyos_api.status.problems import Problem, causes_first


def is_possible(group: GroupSummary) -> bool:
    """Return whether a standby could take over."""
    return bool(standbys(group)) and not (dangers(group) or pending(group))


def standbys(group: GroupSummary) -> list[MemberSummary]:
    """Return the members that stand by, healthy or not."""
    owners = group.rivals or (group.owner,)
    return [member for member in group.members if member.name not in owners and not why_away(member)]


def why_away(member: MemberSummary) -> str:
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


def dangers(group: GroupSummary) -> list[Problem]:
    """Return the problems that cut clients off, or would in a failover, beginning with the most likely cause."""
    listed = list(group.observed)
    for member in group.members:
        # A member in maintenance does not take over, so its problem matters only if the others may have it, too.
        is_spared = member.maintenance and member.name != group.owner
        for problem in _dangers_of(group, member):
            if not is_spared or problem.effect == FailoverEffect.RISKS_OUTAGE:
                listed.append(problem)
    return causes_first(listed)


def _dangers_of(group: GroupSummary, member: MemberSummary) -> Iterator[Problem]:
    """Yield a member's problems that have an effect on a failover, and that it lacks the conntrack entries."""
    reported = [problem for problem in member.problems if problem.endangers_failover]
    yield from reported
    is_explained = any(problem.effect == FailoverEffect.LOSES_CONNECTIONS for problem in reported)
    danger = standby_rules.not_in_sync(in_sync=member.in_sync)
    if danger and member.name != group.owner and not is_explained:
        yield Problem(
            ProblemKind.KUBERNETES,
            "",
            danger.reason,
            group.name,
            message=f"{member.name} is still syncing conntrack entries",
            effect=danger.effect,
            reason=danger.reason,
            member=member.name,
        )


def pending(group: GroupSummary) -> list[str]:
    """Return a clause for each thing that is no fault, but must end before a takeover is sure to work."""
    in_service = [member for member in group.members if not member.maintenance]
    clauses = [f"{name} has no result on {member.name} yet" for member in in_service for name in member.undecided]
    for member in in_service:
        if member.may_lack_votes:  # [QUORUM-12]
            clauses.append(f"{member.name} may get no votes with an old configuration")
    if group.contradiction:
        clauses.append("the members' reports do not agree on the owner")
    if group.owner_is_outsider:
        clauses.append(f"{group.owner} has not handed the group over")
    return clauses + [f"{member.name} is not a candidate" for member in standbys(group) if not member.candidate]
