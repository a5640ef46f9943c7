"""Build the snapshot of a cluster for `status` and `metrics`: the report, and everything else about each group.

The snapshot is separate from the report, because it changes with nearly every frame, too often for Kubernetes.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from vyos_agent.core.member_health import Health
from vyos_agent.core.model import LinkName, Obstacle
from vyos_agent.core.ownership.waits import NoClaim, NoMove
from vyos_agent.core.report import CoreGroupReport, NodeReport
from vyos_agent.daemon.telemetry import core_problems, heartbeat_advice
from vyos_agent.daemon.telemetry.problem_log import NOT_CLAIMED, NOT_MOVED
from vyos_agent.sync_protocol import GroupState
from vyos_api.agent import control_protocol as protocol
from vyos_api.agent.node_config import OBJECTS_CHECK, Check, Group, NodeConfig, object_texts
from vyos_api.condition_reasons import FailoverReason
from vyos_api.names import FILE_UID
from vyos_api.problem_kinds import NOT_READY, FailoverEffect, ProblemKind
from vyos_api.states import AWAY, LinkProblem, Liveness, RankingCriterion, State
from vyos_api.status import standby_rules
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem, complete, is_about_owner, stops_service

_FAULTS: Mapping[str, str] = {
    criterion: criterion.text
    for criterion in (
        RankingCriterion.DAMAGE,
        RankingCriterion.FORWARDING,
        RankingCriterion.CHECKS,
        RankingCriterion.MONITORS,
    )
}
"""The texts of the criteria in which a member is behind because of a fault of its own."""


def cluster(
    config: NodeConfig,
    reported: protocol.ClusterReport,
    report: NodeReport,
    connections: Mapping[str, GroupState],
) -> protocol.ClusterStatus:
    """Return the status of one cluster from its report, `reported`, and the core's report."""
    configured = {group.name: group for group in config.groups}
    known = {group.name: group for group in report.groups}
    return protocol.ClusterStatus(
        cluster=config.cluster,
        generation=report.generation,
        groups=tuple(
            _group(
                group,
                config=config,
                configured=configured[group.name],
                group=known[group.name],
                report=report,
                problems=reported.problems,
                connections=connections.get(group.name),
            )
            for group in reported.groups
            if group.name in configured
        ),
        peers=tuple(
            protocol.PeerStatus(peer.name, peer.state, tuple(map(_link, peer.links)), peer.has_failed)
            for peer in report.peers
        ),
        interfaces=report.interfaces,
        monitors=dict(report.monitors),
        problems=reported.problems,
        votes=reported.votes,
        fast_takeover=reported.fast_takeover,
    )


def with_owner_addresses(status: protocol.ClusterStatus, addresses: Mapping[str, str]) -> protocol.ClusterStatus:
    """Show each owner that the configuration does not name by its address. `addresses` has it by placeholder name."""
    groups = tuple(
        msgspec.structs.replace(group, owner=addresses.get(group.owner or "", group.owner)) for group in status.groups
    )
    return msgspec.structs.replace(status, groups=groups)


def _group(
    reported: protocol.GroupReport,
    *,
    config: NodeConfig,
    configured: Group,
    group: CoreGroupReport,
    report: NodeReport,
    problems: Sequence[Problem],
    connections: GroupState | None,
) -> protocol.GroupStatus:
    """Merge a group's published report (`reported`), its configuration (`configured`) and the core's view (`group`)."""
    of_group = [problem for problem in problems if problem.group == group.name]
    errors = {problem.name: problem.cause for problem in of_group if problem.kind == ProblemKind.CHECK}
    rejected = (problem for problem in of_group if problem.kind == ProblemKind.ROUTING)
    errors[OBJECTS_CHECK] = "; ".join(f"{problem.name}: {problem.cause}" for problem in rejected)
    owner_checks = (check for check in configured.checks if check.periodic and check.when == "Owner")
    forwarding_checks = (check for check in configured.forwarding_checks if check.runs_on(group.owner or ""))
    peer_problems = {name: text for name, text in connections.peer_problems.items() if text} if connections else {}
    if_alone = _why_no_standby(config, configured, report, problems)
    failed = {peer.name: heartbeat_advice.failed_daemon(config, peer.name) for peer in report.peers if peer.has_failed}
    return protocol.GroupStatus(
        **msgspec.structs.asdict(reported),
        members=configured.members,
        maintenance=configured.maintenance,
        failback_ms=configured.failback_delay_ms if configured.auto_failback else None,
        resources=(*(address.text for address in configured.addresses), *configured.units),
        monitors={text: report.monitors.get(str(ipaddress.ip_address(text))) for text in configured.monitors},
        checks={
            name: protocol.CheckStatus(passes, errors.get(name, ""))
            for name, passes in report.checks.get(group.name, {}).items()
        },
        service_state=group.services,
        waits=tuple(_waits(group, report, problems)),
        kept_because=_why_kept(config.node, group, problems),
        handover=group.handover,
        candidates=group.candidates,
        objects=object_texts(configured.addresses, configured.objects),
        connections=connections.counts if connections else None,
        owner_forwarding={check.name: group.owner_forwarding.get(check.name) for check in configured.forwarding_checks},
        settle_ms=max(map(_time_to_fail_ms, owner_checks), default=0),
        forwarding_ms=max(map(_time_to_fail_ms, forwarding_checks), default=0),
        peer_problems=peer_problems,
        overridden=group.overridden,
        standby_problems=tuple(_of_standbys(config.node, configured, group, peer_problems, if_alone, failed=failed)),
    )


def _time_to_fail_ms(check: Check) -> int:
    """Return how long a check may need to fail `fall` times in a row."""
    return check.fall * max(check.interval_ms, check.timeout_ms) + check.timeout_ms


def _why_no_standby(config: NodeConfig, configured: Group, report: NodeReport, problems: Sequence[Problem]) -> Finding:
    """Return that a group has no standby, with the advice that fits what is known of the peers."""
    states = {
        peer.name: peer.state
        for peer in report.peers
        if peer.name in configured.members and peer.name not in configured.maintenance
    }
    for problem in problems:
        is_blocked = problem.state == LinkProblem.BLOCKED and problem.cause in states
        if is_blocked or (problem.kind == ProblemKind.AUTHENTICATION and not AWAY.isdisjoint(states.values())):
            return Finding(problem.fact, problem.advice)

    failed = {peer.name for peer in report.peers if peer.has_failed}
    hint = "wait until another member has started, or end its maintenance"
    for name, state in states.items():
        if state is Liveness.LEFT and name in failed:
            hint = ": ".join(heartbeat_advice.failed_daemon(config, name))
        elif state is Liveness.LEFT:
            start = "run systemctl start vyos-cluster there" if config.uid == FILE_UID else "check its agent pod"
            hint = f"{name} has left the cluster: {start}; if it runs, check the firewalls (UDP port {config.port})"
        elif state in (Liveness.DEAD, Liveness.UNHEARD):
            hint = f"{name} is not heard: {heartbeat_advice.for_silent_peer(config, name, state)}"
    return Finding("no standby could take over", hint)


def _of_standbys(
    me: str,
    configured: Group,
    group: CoreGroupReport,
    sync_problems: Mapping[str, str],
    if_alone: Finding,
    *,
    failed: Mapping[str, Finding],
) -> Iterator[Problem]:
    """Yield the problems of the other members, or `if_alone` if there is no standby at all.

    `failed` has the peers whose daemon has crashed or hangs. They count as living until the dead interval is over.
    """

    def problem(member: str, reason: FailoverReason, effect: FailoverEffect, finding: Finding) -> Problem:
        fact, advice = finding
        return Problem(
            ProblemKind.PEER, member, reason, group.name, effect=effect, member=member, fact=fact, advice=advice
        )

    if group.overridden and group.owner not in (None, me):
        yield msgspec.structs.replace(core_problems.override(group), member=group.owner)
    for peer in configured.members:
        if peer != me:
            yield from (msgspec.structs.replace(stated, member=peer) for stated in core_problems.obstacles(group, peer))

    living = {member.name: member for member in group.candidates if member.state}
    owners = [group.owner] if group.owner else []
    if group.owner != me and group.owner in living and Health.from_handicap(living[group.owner].handicap).has_dead_port:
        finding = Finding(
            f"{group.owner} says that a port of the group does not work", "vyos-cluster status there has the details"
        )
        yield problem(group.owner, FailoverReason.OWNER_UNHEALTHY, FailoverEffect.RANKS_LOWER, finding)
    if group.owner and group.owner != me and Obstacle.NOT_READY in group.obstacles.get(group.owner, Obstacle.NONE):
        finding = Finding(
            f"{group.owner} says that its default route does not work", "vyos-cluster status there has the details"
        )
        yield core_problems.offline_owner(group.owner, group.name, finding)
    standbys = standby_rules.standbys(living, owners, configured.maintenance)
    if danger := standby_rules.no_standby(standbys):
        yield problem("", danger.reason, danger.effect, if_alone)

    unhealthy = FailoverReason.STANDBY_UNHEALTHY
    for name in standbys:
        standby = living[name]
        hint = "vyos-cluster status there has the details"
        if standby.candidate and name in group.unready:
            why = "it is starting, awaits results, or is stopping host services"
            finding = Finding(f"{name} is not ready for a move yet", why)
            yield problem(name, FailoverReason.CHECKING, FailoverEffect.RISKS_OUTAGE, finding)
        if name == me:
            continue
        is_not_ready = Obstacle.NOT_READY in group.obstacles.get(name, Obstacle.NONE)
        unspecified = Finding(f"{name} reports a problem", hint)  # the fault may be that of a link to this member
        if not standby.candidate:
            finding = unspecified if is_not_ready else Finding(f"{name} is not a candidate", hint)
            yield problem(name, unhealthy, FailoverEffect.BLOCKS_TAKEOVER, failed.get(name, finding))
        elif standby.worse_in in _FAULTS:
            finding = Finding(f"{name} ranks lower, because {_FAULTS[standby.worse_in]}", hint)
            yield problem(name, unhealthy, FailoverEffect.RANKS_LOWER, finding)
        elif is_not_ready:
            # With this kind, it does not stop a drill, which is how a repaired host service is tested.
            stated = problem(name, unhealthy, FailoverEffect.RISKS_OUTAGE, unspecified)
            yield msgspec.structs.replace(stated, kind=ProblemKind.FAILOVER, state=NOT_READY, reason=unhealthy)
        if danger := standby_rules.not_in_sync(in_sync=standby.in_sync, has_sync_problem=name in sync_problems):
            # A peer sends its problems as one text, with their advice.
            finding = Finding(f"connection sync on {name}: {sync_problems.get(name, 'it is not in sync')}")
            yield problem(name, danger.reason, danger.effect, finding)


def not_ready(me: str, reported: protocol.ClusterReport) -> frozenset[str]:
    """Return the groups in which a problem of this member endangers a failover."""

    def is_own_danger(problem: Problem) -> bool:
        if problem.kind == ProblemKind.FAILOVER:  # frames already have the core's obstacles
            return False
        return problem.endangers_failover and problem.member in ("", me) and not is_about_owner(problem)

    dangers = list(filter(is_own_danger, reported.problems))
    return frozenset(group.name for group in reported.groups if any(danger.concerns(group.name) for danger in dangers))


def _waits(group: CoreGroupReport, report: NodeReport, problems: Sequence[Problem]) -> list[str]:
    """Return why this member does not claim a group without an owner."""
    if group.owner is not None:
        return []
    reasons = [f"{name} has one of its addresses permanently, not set by VyosCluster" for name in group.occupied]
    if report.quorum is not None and not report.quorum.reached:
        witness = f"; the vote of the Kubernetes API is {report.quorum.witness}" if report.quorum.witness else ""
        reasons.append(f"it has {report.quorum.votes} of {report.quorum.needed} votes{witness}")
    if report.mute:
        reasons.append("no heartbeat link carries a frame here")
        reasons += [problem.message for problem in problems if problem.kind == ProblemKind.HEARTBEAT and problem.name]
    if isinstance(group.wait, NoClaim) and not reasons:  # those are the same reason in more detail
        reasons.append(group.wait.value)
    return reasons


def _why_kept(me: str, group: CoreGroupReport, problems: Sequence[Problem]) -> str:
    """Return why this member keeps a group although it has a fault; "" if it has none, or is not the owner."""
    if isinstance(group.wait, NoMove):
        return group.wait.value
    reported = [complete(problem, me) for problem in problems if problem.concerns(group.name)]
    faults = [problem.reason for problem in reported if stops_service(problem, me, reported)]
    if group.state is State.OWNER and faults:
        return f"this fault ({faults[0]}) does not move a group"
    return ""


def waits_as_problems(me: str, report: NodeReport, problems: Sequence[Problem]) -> Iterator[Problem]:
    """Yield why groups stay without an owner, or on this owner despite a fault. For the log, these are problems."""
    for group in report.groups:
        if isinstance(group.wait, NoClaim):
            state = NOT_CLAIMED
            cause = "; ".join(_waits(group, report, problems)) or group.wait.value
            fact = f"{me} hears no owner, but does not claim the group: {cause}"
        elif group.wait not in (NoMove.CONFIRMING, NoMove.CONGESTED) and (cause := _why_kept(me, group, problems)):
            state = NOT_MOVED
            fact = f"the group stays on {me} despite its fault: {cause}"
        else:
            continue
        yield Problem(ProblemKind.FAILOVER, "", state, group.name, cause=cause, effect=FailoverEffect.NONE, fact=fact)


def _link(link: LinkName) -> str:
    """Return the name of a link for the status."""
    if isinstance(link, str):
        return link
    return (link.interface or "unicast") + (" (before the change)" if link.former else "")
