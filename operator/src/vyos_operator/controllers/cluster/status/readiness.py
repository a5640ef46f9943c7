"""What keeps the clients from being served with the running configuration, for the condition Ready. Pure.

`conditions` asks three questions: whether something is broken (`faults`), whether an owner lacks the newest edit
(`has_outdated_owner`), and whether an owner is still `starting`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.models.status import GroupRecord, NodeStatus, Status
from vyos_api.problems import causes_first, stops_service
from vyos_api.states_and_reasons import FailoverEffect, ProblemKind
from vyos_operator.controllers.cluster.status import wording
from vyos_operator.controllers.cluster.status.health import ClusterHealth


def faults(running: NodeConfig, health: ClusterHealth, status: Status) -> list[Problem]:
    """Return the reported problems that explain why a group is not served, or not as configured; the cause first."""
    owners = {record.name: record.owner for record in status.groups}
    listed: list[Problem] = []
    for group in running.groups:
        of_members = (problem for problem in health.problems if problem.member in group.members)
        reported = [problem for problem in of_members if problem.concerns(group.name)]
        if group.name in health.ownerless:
            # Without an owner, a member's problem is the cause only if no member is free of such problems.
            obstacles = [
                problem
                for problem in reported
                if problem.effect == FailoverEffect.BLOCKS_TAKEOVER or _is_fault(problem, problem.member, reported)
            ]
            if health.living.intersection(group.members) <= {problem.member for problem in obstacles}:
                listed += obstacles
        elif group.name in owners:
            listed += (problem for problem in reported if _is_fault(problem, owners[group.name], reported))
    return causes_first(listed)


def has_outdated_owner(running: NodeConfig, status: Status) -> bool:
    """Return whether the owner of a group does not run this configuration yet."""
    return any(entry.config_generation != running.generation for _, _, entry in _owners(running, status))


def starting(running: NodeConfig, status: Status, excused: Collection[str]) -> Iterator[str]:
    """Yield a sentence for each group whose owner has not brought everything up yet, except the `excused` groups."""
    for group, record, entry in _owners(running, status):
        awaited = list(_awaited(group, record, entry))
        if awaited and group.name not in excused:
            yield f"{entry.name} owns group {group.name}, and is waiting for {wording.names(awaited)}."


def _is_fault(problem: Problem, owner: str, reported: Collection[Problem]) -> bool:
    """Return whether a problem keeps `owner` from serving as configured. `reported` are all problems of the group."""
    lacks_edit = problem.kind == ProblemKind.CONFIGURATION and problem.member == owner
    return lacks_edit or stops_service(problem, owner, reported)


def _owners(running: NodeConfig, status: Status) -> Iterator[tuple[Group, GroupRecord, NodeStatus]]:
    """Yield each group with its record in status.groups, and with its owner's entry in status.nodes."""
    records = {record.name: record for record in status.groups}
    entries = {entry.name: entry for entry in status.nodes}
    for group in running.groups:
        record = records.get(group.name)
        if record is not None and record.owner in entries:
            yield group, record, entries[record.owner]


def _awaited(group: Group, record: GroupRecord, entry: NodeStatus) -> Iterator[str]:
    """Yield the addresses, host services and check results that an owner does not have yet."""
    if record.addresses is not None:
        held = {text.partition("/")[0] for text in record.addresses}
        yield from (address.ip for address in group.addresses if address.ip not in held)
    undecided = entry.undecided(group.name)
    yield from (unit for unit in group.units if unit not in (record.services or ()) or unit in undecided)
    if group.uplinks and not record.uplinks:
        yield "an address on its uplink"
    # Only a standby can run a forwarding check, and Ready does not depend on a standby.
    own_checks = (check for check in group.checks if check not in group.forwarding_checks)
    yield from (f"the check {check.name}" for check in own_checks if check.name in undecided)
