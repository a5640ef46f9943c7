"""The Kubernetes Services that are down, and those that a move of a group would interrupt.

With externalTrafficPolicy Local, a node serves a Service only from its own pods. A member without one reports a failed
health check that has no effect on a failover. Tenants decide where their pods run, so this is only ever a remark: it
changes no condition's status, and holds back no rollout and no reboot.
"""

from __future__ import annotations

from collections.abc import Sequence

from vyos_api import service_checks
from vyos_api.problem_kinds import CHECK_WAITS, ProblemKind
from vyos_api.status import takeover
from vyos_api.status.group_summary import GroupSummary, MemberSummary
from vyos_api.status.problems import Problem

NAMED_MAX = 3


def services(group: GroupSummary) -> list[str]:
    """Return NAMESPACE/NAME of each Service that the owner can serve, and none of the standbys."""
    owner = group.owning_member
    standbys = takeover.standbys(group)
    if owner is None or not standbys:
        return []
    failing_on_all = set.intersection(*(_failing_checks(group, standby) for standby in standbys))
    return sorted(name.removeprefix(service_checks.PREFIX) for name in failing_on_all - _failing_checks(group, owner))


def clause(paths: Sequence[str]) -> str:
    """Return a clause that names the result of `services`; "" if that is empty."""
    if not paths:
        return ""
    return f"a move would interrupt Service {_listed(paths)}, which no standby can serve"


def down(group: GroupSummary) -> list[str]:
    """Return NAMESPACE/NAME of each Service that the owner cannot serve. A pod serves before its check has passed."""
    owner = group.owning_member
    if owner is None:
        return []
    waiting = {problem.name for problem in owner.problems if problem.cause == CHECK_WAITS}
    return sorted(name.removeprefix(service_checks.PREFIX) for name in _failing_checks(group, owner) - waiting)


def outage(group: GroupSummary) -> str:
    """Return a clause that names the Services that the owner cannot serve; "" if there are none.

    The clause says "may", because a check also fails while kube-proxy is away, although its rules still work.
    """
    owner = group.owning_member
    if owner is None:
        return ""
    if paths := down(group):
        return f"Service {_listed(paths)} may be down on the owner {owner.name}"
    if owner.unserved and owner.name != group.node and not _failing_checks(group, owner):
        return f"a Service may be down on the owner {owner.name}, and vyos-cluster status there names it"
    return ""


def is_of_tenant(problem: Problem) -> bool:
    """Return whether a problem is the failed check of a Service."""
    return problem.kind == ProblemKind.CHECK and problem.name.startswith(service_checks.PREFIX)


def _listed(paths: Sequence[str]) -> str:
    more = f" and {len(paths) - NAMED_MAX} more" if len(paths) > NAMED_MAX else ""
    return ", ".join(paths[:NAMED_MAX]) + more


def _failing_checks(group: GroupSummary, member: MemberSummary) -> set[str]:
    """Return the checks of Services that are known to fail on a member. Heartbeats state only their number."""
    configured = {name for name in group.checks if name.startswith(service_checks.PREFIX)}
    if configured and member.unserved >= len(configured):
        return configured
    return {problem.name for problem in member.problems if is_of_tenant(problem)}
