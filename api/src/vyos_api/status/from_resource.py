"""Conversion of a VyosCluster's status to the summary of a group, for the operator and for the commands."""

from __future__ import annotations

from typing import NamedTuple

from vyos_api.agent.node_config import Address
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import OWNING
from vyos_api.status import ownership
from vyos_api.status.group_summary import UNIT, GroupSummary, MemberSummary, of_member
from vyos_api.status.problems import Problem
from vyos_api.status.reports import Reports


class ConfiguredGroup(NamedTuple):
    """What the reports are compared with. The operator has it from the ConfigMaps, and the commands from the spec."""

    cluster: str
    name: str
    members: tuple[str, ...]
    maintenance: tuple[str, ...]
    addresses: tuple[Address, ...]
    units: tuple[str, ...]
    own_checks: tuple[str, ...]
    """The health checks that a member runs for itself: all but the forwarding checks."""
    has_uplinks: bool
    has_connection_sync: bool


class JudgedGroup(NamedTuple):
    """A group's summary, and the claims from which it has its owner."""

    summary: GroupSummary
    claim: ownership.ReportedOwnership


def judge(group: ConfiguredGroup, reports: Reports) -> JudgedGroup:
    """Return a group as all living members together report it."""
    claim = ownership.of_group(reports, group.name, group.members)
    return JudgedGroup(_summary(group, reports, claim), claim)


def _summary(group: ConfiguredGroup, reports: Reports, claim: ownership.ReportedOwnership) -> GroupSummary:
    problems = [problem for stated in reports.problems.values() for problem in stated]
    members = tuple(_member(group, reports, name, of_member(name, group.name, problems)) for name in group.members)
    blocking = [
        problem.message
        for member in members
        for problem in member.problems
        if problem.effect == FailoverEffect.BLOCKS_TAKEOVER
    ]
    addresses = tuple(address.text for address in group.addresses)

    active_resources = None
    uplinks = None
    if claim.owner is not None and claim.owner == claim.recorded:
        record = reports.records[group.name]
        active_resources = (
            *(addresses if record.addresses is None else record.addresses),
            *(group.units if record.services is None else record.services),
        )
        uplinks = (record.uplinks or ()) if group.has_uplinks else record.uplinks
    return GroupSummary(
        cluster=group.cluster,
        name=group.name,
        node=None,
        owner=claim.owner,
        rivals=claim.claimants if claim.is_split else (),
        owner_is_unknown=bool(claim.possible_owners),
        contradiction=_contradiction(claim),
        members=members,
        resources=(*addresses, *(unit.removesuffix(UNIT) for unit in group.units)),
        own_checks=group.own_checks,
        waits=tuple(blocking) if claim.owner is None else (),
        active_resources=active_resources,
        undecided=next((member.undecided for member in members if member.name == claim.owner), ()),
        uplinks=uplinks,
    )


def _contradiction(claim: ownership.ReportedOwnership) -> str:
    if claim.owner is None:
        return ""
    if claim.recorded is None:
        return "has not recorded this in status.groups yet"
    if claim.recorded != claim.owner:
        return f"status.groups still names {claim.recorded}"
    return ", and ".join(
        f"{member} sees {other or 'no member'} as the owner" for member, other in claim.dissent.items()
    )


def _member(group: ConfiguredGroup, reports: Reports, name: str, problems: tuple[Problem, ...]) -> MemberSummary:
    entry = reports.entries[name] if name in reports.living else None
    state = entry.state(group.name) if entry else None
    kinds = {problem.kind for problem in problems}
    effects = {problem.effect for problem in problems}
    in_sync = None
    if entry and group.has_connection_sync:
        in_sync = entry.in_sync(group.name) or state in OWNING
    newest_generation = max((reports.entries[peer].config_generation or 0 for peer in reports.living), default=0)
    return MemberSummary(
        name=name,
        state=state,
        presence=reports.presence(name),
        monitors_lost=ProblemKind.MONITOR in kinds,
        checks_failed=ProblemKind.CHECK in kinds or ProblemKind.ROUTING in kinds,
        maintenance=name in group.maintenance,
        candidate=name not in group.maintenance and FailoverEffect.BLOCKS_TAKEOVER not in effects,
        in_sync=in_sync,
        problems=problems,
        undecided=entry.undecided(group.name) if entry else (),
        may_lack_votes=bool(entry and entry.quorum and (entry.config_generation or 0) < newest_generation),
    )
