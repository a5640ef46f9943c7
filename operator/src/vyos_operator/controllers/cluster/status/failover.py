"""The reasons and sentences of the condition FailoverReady, for what `vyos_api.status.takeover` has found. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.condition_reasons import FailoverReason
from vyos_api.status import standby_rules, takeover
from vyos_api.status.group_summary import GroupSummary
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster.status import problems, wording
from vyos_operator.controllers.cluster.status.health import ClusterHealth

_ORDER = {reason.value: position for position, reason in enumerate(FailoverReason)}


def dangers(running: NodeConfig, health: ClusterHealth, observed: Sequence[Problem] = ()) -> list[Problem]:
    """Return the problems that cut clients off, or would in a failover, in the order of their FailoverReason.

    `running` is the configuration that the agents run. `observed` are the operator's own problems of the cluster.
    """
    listed = [problem for problem in observed if problem.endangers_failover]
    for group in running.groups:
        summary = health.groups[group.name]
        for problem in takeover.dangers(summary):
            listed.append(msgspec.structs.replace(problem, reason=_failover_reason(problem, summary)))
        if set(health.starting).isdisjoint(group.members):
            listed += _of_standbys(group, summary, health)
    return sorted(listed, key=lambda problem: _ORDER.get(problem.reason, len(_ORDER)))


def unknowns(health: ClusterHealth) -> Iterator[str]:
    """Yield a sentence for each group whose owner, standbys or checks are not established yet."""
    for group in health.groups.values():
        if group.name in health.ownerless:
            yield f"Group {group.name} has no owner: see the Available condition."
        elif not takeover.standbys(group):
            yield f"The standbys of group {group.name} are still starting."
        elif pending := takeover.pending(group):
            yield f"Group {group.name}: {wording.names(pending)}."


def _failover_reason(problem: Problem, group: GroupSummary) -> str:
    """Return the problem's own reason if FailoverReady has it, and otherwise one that says who has the problem."""
    if problem.reason in _ORDER:
        return problem.reason
    is_of_owner = problem.member in (group.owner, *group.rivals)
    return FailoverReason.OWNER_UNHEALTHY if is_of_owner else FailoverReason.STANDBY_UNHEALTHY


def _of_standbys(group: Group, summary: GroupSummary, health: ClusterHealth) -> Iterator[Problem]:
    """Yield that a group has no standby, not even one that starts, and why; or that its failback waits for the sync."""
    living = {member.name: member for member in summary.members if member.name in health.living}
    owners = [member for member in living if member in (summary.owner, *summary.rivals)]
    standbys = standby_rules.standbys(living, owners, group.maintenance)
    if danger := standby_rules.no_standby(standbys):
        sentences = [health.why_down(member) for member in group.members if member not in living]
        for member in living:
            if member in group.maintenance:
                sentences.append(f"{member} is in maintenance: remove it from the group's maintenance")
        sentences.append(f"Group {group.name} has no standby that could take over")
        yield from (problems.observed(danger.reason, sentence, danger.effect) for sentence in sentences)

    for standby in standbys:
        is_preferred = any(group.members.index(standby) < group.members.index(owner) for owner in owners)
        danger = standby_rules.not_in_sync(in_sync=living[standby].in_sync)
        if danger and group.auto_failback and is_preferred:
            message = f"The failback of group {group.name} waits until {standby} is in sync"
            yield problems.observed(danger.reason, message, danger.effect)
