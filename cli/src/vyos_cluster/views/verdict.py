"""The beginning of `status`: who serves each group, whether a standby could take over, and then what is wrong.

edge/lan: r2 serves; a failover is at risk: PortFailed on r1.

  Problem: r1 rarely or never reaches its neighbors on eth0: check the cable, the switch port and the VLAN of r1
    also: r1 misses all heartbeats of r2 on eth0: ...
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from vyos_api.agent.control_protocol import Problem
from vyos_api.models.status import Condition
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.problems import causes_first, stops_service
from vyos_api.states_and_reasons import (
    OWNING,
    AcceptedReason,
    ConditionType,
    LinkProblem,
    ProgrammedReason,
    State,
    VerifiedReason,
)
from vyos_cluster.views.from_resource import abnormal_conditions
from vyos_cluster.views.group_summary import GroupSummary, MemberSummary, Presence


def of_daemon(groups: Sequence[GroupSummary], rejections: Sequence[str], remarks: Sequence[str]) -> str:
    """Return the text for one daemon's view. `rejections` are listed before the groups' problems, `remarks` after."""
    verdicts = []
    for group in groups:
        failover = _why_no_failover(group)
        if not failover:
            failover = _takeover(group)
            if group.owner == group.node:  # a standby knows more about itself, such as a host service that has failed
                failover += ", as far as heartbeats show"
        verdicts.append(_line(group, failover, "a configuration is rejected" if rejections else ""))
    return _text(verdicts, [*rejections, *_messages(groups), *remarks])


def of_resources(groups: Sequence[GroupSummary], clusters: Iterable[VyosCluster]) -> str:
    """Return the text for the status in Kubernetes, whose conditions add what only the operator knows."""
    verdicts: list[str] = []
    messages: list[str] = []
    for cluster in clusters:
        selected = [group for group in groups if group.cluster == cluster.metadata.name]
        if not selected:
            continue
        unmet = {condition.type: condition for condition in cluster.status.conditions if condition.status != "True"}
        # FailoverReady covers the whole cluster. It is quoted only if no selected group has a more precise reason.
        is_explained = any(map(_why_no_failover, selected))
        for group in selected:
            failover = _why_no_failover(group) or _takeover(group)
            if ConditionType.FAILOVER_READY in unmet and not is_explained:
                failover = f"the cluster is not ready for a failover ({unmet[ConditionType.FAILOVER_READY].reason})"
            verdicts.append(_line(group, failover, _why_not_ready(unmet)))
        prefix = f"{cluster.metadata.name}: " if len(selected) < len(groups) else ""
        messages += (prefix + message for message in _messages_with_conditions(selected, cluster))
    return _text(verdicts, messages)


def _line(group: GroupSummary, failover: str, remark: str) -> str:
    """Return a group's verdict. `failover` and `remark` are clauses that follow the one about its owner."""
    owners = [member.name for member in group.members if member.state in OWNING and member.state != State.GIVING]
    if len(owners) > 1:
        clauses = [f"split brain: {' and '.join(owners)} each own the group", remark]
    else:
        clauses = [_service(group), failover if group.owner else "", remark]
    return f"{group.cluster}/{group.name}: {'; '.join(filter(None, clauses))}."


def _service(group: GroupSummary) -> str:
    if group.owner_is_unknown:
        return "the owner is unknown, because a member does not report"
    if group.owner is None:
        is_starting = any(member.state == State.LISTENING for member in group.members)
        return "no member serves yet" if is_starting else "no member serves"
    if faults := _faults(group):
        return f"{group.owner} owns the group, but has a fault ({faults[0].reason})"
    if group.fails_through_owner:
        return f"{group.owner} owns the group, but the check {group.fails_through_owner[0]} fails through it"
    cause = next(iter(_problems(group.members)), None)
    if cause is not None and cause.state == VerifiedReason.NO_ANSWER:
        return f"{group.owner} owns the group, but {cause.member} gets no reply for {cause.name}"
    return f"{group.owner} serves"


def _faults(group: GroupSummary) -> list[Problem]:
    """Return the problems that the clients of the owner have now."""
    reported = _problems(group.members)
    return [problem for problem in reported if group.owner and stops_service(problem, group.owner, reported)]


def _why_no_failover(group: GroupSummary) -> str:
    """Return a clause that says what endangers a failover; "" if nothing does."""
    standbys = [member for member in group.members if member.name != group.owner]
    present = [member for member in standbys if not _why_away(member)]
    if not present:
        absences = ", ".join(f"{member.name} {_why_absent(group, member)}" for member in standbys)
        return f"no standby could take over: {absences}"
    in_service = (member for member in group.members if member.name == group.owner or member in present)
    dangers = [problem for problem in _problems(in_service) if problem.endangers_failover]
    if dangers:
        return f"a failover is at risk: {dangers[0].reason} on {dangers[0].member}"
    for member in present:
        if not member.candidate:
            return f"a failover is at risk: {member.name} is not a candidate"
        if member.in_sync is False:
            return f"a failover would lose connections: {member.name} is not in sync"
    return ""


def _takeover(group: GroupSummary) -> str:
    standbys = (member.name for member in group.members if member.name != group.owner and not _why_away(member))
    return f"{' or '.join(standbys)} could take over"


def _why_absent(group: GroupSummary, member: MemberSummary) -> str:
    """Like `_why_away`, but do not call a member down if it replies on the LAN, or nothing is known of it."""
    if any(
        problem.state == LinkProblem.BLOCKED and problem.cause == member.name for problem in _problems(group.members)
    ):
        return "replies on the LAN, but its heartbeats do not arrive"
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


def _why_not_ready(unmet: dict[str, Condition]) -> str:
    if ConditionType.ACCEPTED in unmet:
        return f"the latest spec is rejected ({unmet[ConditionType.ACCEPTED].reason})"
    if ConditionType.READY in unmet:
        return f"the cluster is not Ready ({unmet[ConditionType.READY].reason})"
    return ""


def _problems(members: Iterable[MemberSummary]) -> list[Problem]:
    return causes_first(problem for member in members for problem in member.problems)


def _messages(groups: Sequence[GroupSummary]) -> Iterator[str]:
    """Yield the messages of the members' problems, beginning with those that affect clients now."""
    faults = [fault for group in groups for fault in _faults(group)]
    reported = _problems(member for group in groups for member in group.members)
    for problem in sorted(reported, key=lambda problem: problem not in faults):
        yield f"group {problem.group}: {problem.message}" if problem.group and len(groups) > 1 else problem.message


def _messages_with_conditions(groups: Sequence[GroupSummary], cluster: VyosCluster) -> Iterator[str]:
    """Yield an objection to the spec, the members' problems, and what else the conditions say."""
    for condition in cluster.status.conditions:
        if condition.type == ConditionType.ACCEPTED and condition.reason != AcceptedReason.ACCEPTED:
            yield condition.message
    yield from _messages(groups)
    listed = [problem.message for group in groups for problem in _problems(group.members)]
    # Degraded says why a member is missing, and the others what follows from that.
    for condition in sorted(abnormal_conditions(cluster), key=lambda other: other.type != ConditionType.DEGRADED):
        if condition.type != ConditionType.ACCEPTED and condition.reason != ProgrammedReason.NOT_ACCEPTED:
            sentences = condition.message.split(". ")
            yield from (sentence for sentence in sentences if not any(message in sentence for message in listed))


def _text(verdicts: Sequence[str], messages: Iterable[str]) -> str:
    lines = [*verdicts, ""] if verdicts else []
    if distinct := list(dict.fromkeys(message.removesuffix(".") for message in messages)):
        first, *others = distinct
        lines += [f"  Problem: {first}", *(f"    also: {message}" for message in others), ""]
    return "".join(f"{line}\n" for line in lines)
