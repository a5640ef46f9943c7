"""What keeps the clients from being served with the running configuration, for the condition Ready. Pure.

`conditions` asks three questions: whether something is broken (`faults`), whether an owner lacks the newest edit
(`has_outdated_owner`), and whether an owner is still `starting`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from vyos_api.agent.node_config import NodeConfig
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status import serving
from vyos_api.status.group_summary import GroupSummary
from vyos_api.status.problems import Problem, causes_first, stops_service
from vyos_operator.controllers.cluster.status.health import ClusterHealth


def faults(health: ClusterHealth) -> list[Problem]:
    """Return the reported problems that explain why a group is not served, or not as configured; the cause first."""
    listed: list[Problem] = []
    for group in health.groups.values():
        if group.owner is None:
            listed += _obstacles_of_all(group, health.living)
        else:
            listed += serving.faults(group)
            listed += (problem for problem in group.problems if problem.member == group.owner and _lacks_edit(problem))
    return causes_first(listed)


def has_outdated_owner(running: NodeConfig, health: ClusterHealth) -> bool:
    """Return whether the owner of a group does not run this configuration yet."""
    owners = {group.owner for group in health.groups.values()}
    entries = health.reports.entries.values()
    return any(entry.name in owners and entry.config_generation != running.generation for entry in entries)


def starting(health: ClusterHealth, excused: Collection[str]) -> Iterator[str]:
    """Yield a sentence for each group whose owner has not brought everything up yet, except the `excused` groups."""
    for group in health.groups.values():
        if group.name not in excused and (objection := serving.objection(group)):
            yield f"{group.owner} owns group {group.name}, but {objection}."


def _obstacles_of_all(group: GroupSummary, living: Collection[str]) -> list[Problem]:
    """Return what keeps the members from serving a group without an owner; nothing if one of them has no obstacle."""
    reported = group.problems
    obstacles = [
        problem
        for problem in reported
        if problem.effect == FailoverEffect.BLOCKS_TAKEOVER
        or _lacks_edit(problem)
        or stops_service(problem, problem.member, reported)
    ]
    hindered = {problem.member for problem in obstacles}
    return obstacles if all(member.name in hindered for member in group.members if member.name in living) else []


def _lacks_edit(problem: Problem) -> bool:
    return problem.kind == ProblemKind.CONFIGURATION
