"""The problems in the core's report, each with its groups, its effect on a failover and its message. Pure.

The core is the state machine that decides who owns a group. It reports plain facts, such as an unreachable monitor.
`report` calls `find` to turn them into the problems that conditions, metrics and commands show.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

import msgspec

from vyos_agent.core.model import UNICAST, Config, Obstacle, interface_of
from vyos_agent.core.ownership.waits import NoClaim
from vyos_agent.core.report import CoreGroupReport, NodeReport
from vyos_agent.daemon.transport.link_check import interface_down
from vyos_api.agent.node_config import Group
from vyos_api.condition_reasons import DegradedReason, FailoverReason
from vyos_api.problem_kinds import MULTICAST_LOST, OWNER_UNHEARD, FailoverEffect, ProblemKind
from vyos_api.states import OWNING, WITNESS_TEXTS, LinkProblem, Liveness, Serving, State
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

_LINK_PROBLEMS = {
    LinkProblem.SILENT: "{me} misses all heartbeats of {peers}",
    LinkProblem.LOSSY: "{me} misses many heartbeats of {peers}",
    LinkProblem.UNREACHABLE: "{me} gets few or no ARP or NDP replies from {peers}",
}
_OBSTACLES = {
    Obstacle.PORT_UNVERIFIED: (
        FailoverReason.PORT_UNVERIFIED,
        "{member} has received nothing on {port} since its start or the return of the carrier, so spanning tree may "
        "still block the switch port",
        "wait, for at most 60 s",
    ),
    Obstacle.AWAITS_HEARTBEAT: (
        FailoverReason.PORT_UNVERIFIED,
        "{member} has heard no member since its heartbeat links failed, and does not claim the group until it hears "
        "one, or a link has been up for initDeadInterval",
        "check its switch port and its firewall",
    ),
    Obstacle.BACKING_OFF: (
        FailoverReason.BACKING_OFF,
        "{member} backs off after a failure ({cause}), and replaces only an owner that stops",
        "wait for 30 s (up to 1 h if it recurs), or repair it and run force active there",
    ),
    Obstacle.CORDONED: (
        FailoverReason.CORDONED,
        "the Node of {member} is cordoned, so it replaces only an owner that stops or is less healthy",
        "uncordon it",
    ),
    Obstacle.HANDOVER_FAILED: (
        FailoverReason.HANDOVER_FAILED,
        "{member} could not add the addresses in its last handover ({cause})",
        "repair it, and test it with force active there",
    ),
    Obstacle.TRIAL_FAILED: (
        FailoverReason.BACKING_OFF,
        "{member} backs off after a failed handover to {cause}, and keeps the group even if it has a fault",
        "wait for 30 s (up to 1 h if it recurs), or repair the standby and run force active there",
    ),
}
"""The reason, the fact and the advice of each obstacle."""
_UNKNOWN_CAUSES = {
    Obstacle.BACKING_OFF: "of a host service or an address",
    Obstacle.HANDOVER_FAILED: "an error or a timeout",
    Obstacle.TRIAL_FAILED: "a standby",
}
"""What stands for the cause of a peer's obstacle, because frames carry only a flag."""


def find(core: Config, report: NodeReport, exists: Callable[[str], bool], witness: str | None) -> Iterator[Problem]:
    """Yield the problems, except for missed peers.

    `exists(name)` returns whether an interface exists. `witness` is the WitnessState that the report shows.
    """
    for name, up in report.interfaces.items():
        if not up:
            yield from _for_users(interface_down(core.me, name, exists=exists(name)), core, FailoverEffect.RANKS_LOWER)
    yield from _of_lossy_links(core, report)
    yield from _of_deaf_peers(core, report)
    yield from _of_damaged_ports(core, report)
    yield from _of_overrides_and_unheard_owners(core.me, report)
    if all(group.state is not State.LISTENING for group in report.groups):  # a listening member gets no votes
        yield from _of_quorum(core.me, report, witness)
    yield from _of_monitors(core, report)
    yield from _of_host_services(core.me, report)
    for group in report.groups:
        # One port stands for all, so that the status does not change with each VLAN of a trunk.
        yield from obstacles(group, core.me, port=max(group.unverified, default=""), is_local=True)


def obstacles(group: CoreGroupReport, member: str, *, port: str = "", is_local: bool = False) -> Iterator[Problem]:
    """Yield a member's obstacles to a failover. `port` is one of its unverified ports, if that is known."""
    for obstacle, (reason, fact, advice) in _OBSTACLES.items():
        if obstacle in group.obstacles.get(member, Obstacle.NONE):
            cause = group.obstacle_causes.get(obstacle, "") if is_local else ""
            # Even an owner's own cause is only the name of the standby, which alone knows its error.
            is_known_elsewhere = obstacle is Obstacle.TRIAL_FAILED or (obstacle in _UNKNOWN_CAUSES and not is_local)
            where = "the standby" if obstacle is Obstacle.TRIAL_FAILED else member
            yield Problem(
                kind=ProblemKind.FAILOVER,
                name=port if obstacle is Obstacle.PORT_UNVERIFIED else "",
                state=reason,
                group=group.name,
                effect=FailoverEffect.RISKS_OUTAGE,  # any other effect would stop rollouts, for up to an hour
                fact=fact.format(member=member, port=port or "a port", cause=cause or _UNKNOWN_CAUSES.get(obstacle)),
                advice=f"vyos-cluster status on {where} has the cause; {advice}" if is_known_elsewhere else advice,
                cause=cause,
            )


def offline_owner(owner: str, group: str, finding: Finding, interface: str = "") -> Problem:
    """Return the problem of an owner whose default route does not work, as it or a standby reports it."""
    return Problem(
        kind=ProblemKind.FAILOVER,  # any other kind fails a drill
        name=interface,
        state=FailoverReason.OTHER,  # UplinkDown would mean that the owner does not serve
        reason=DegradedReason.INTERFACE_DOWN,
        group=group,
        member=owner,
        effect=FailoverEffect.RISKS_OUTAGE,  # any other effect would stop rollouts, or leave the status green
        fact=finding.fact,
        advice=finding.advice,
    )


def multicast_notices(me: str, report: NodeReport) -> Iterator[Problem]:
    """Yield the peers that are heard only by unicast. That needs `unicast: true`, which exists for such a LAN."""
    for peer in _heard_by_unicast_only(report):
        yield Problem(
            kind=ProblemKind.MULTICAST,
            name=peer,
            state="Lost",
            reason=MULTICAST_LOST,
            effect=FailoverEffect.NONE,
            fact=f"Multicast heartbeats from {peer} do not reach {me}, only unicast does",
            advice="if the LAN should forward multicast, check IGMP snooping on the switches, which needs a querier",
        )


def _of_lossy_links(core: Config, report: NodeReport) -> Iterator[Problem]:
    me = core.me
    without_multicast = _heard_by_unicast_only(report)
    senders: dict[tuple[str, LinkProblem], list[str]] = {}
    for (interface, peer), state in sorted(report.link_problems.items()):
        if state is LinkProblem.SILENT and peer in without_multicast:
            continue  # see `multicast_notices`
        senders.setdefault((interface, state), []).append(peer)

    for (interface, state), peers in senders.items():
        names = ", ".join(peers)
        hint = f"check the cables, switch ports, VLANs and firewalls of {me} and of {names}"
        if state is LinkProblem.SILENT:  # the kernel drops packets from one of its own addresses
            hint += ", and that each has its own IP address there"
        lossy_link = Problem(
            kind=ProblemKind.LINK,
            name=interface,
            state=state,
            reason=DegradedReason.HEARTBEATS_LOST,
            effect=FailoverEffect.NONE,
            fact=f"{_LINK_PROBLEMS[state].format(me=me, peers=names)} on {interface}",
            advice=hint,
            cause=names,
        )
        # Either end may lose heartbeats. But a standby that gets no reply from the owner may reach no client either.
        effect = FailoverEffect.IMPAIRS_SERVICE if state is LinkProblem.UNREACHABLE else FailoverEffect.RISKS_OUTAGE
        yield from _for_users(lossy_link, core, effect)


def _of_deaf_peers(core: Config, report: NodeReport) -> Iterator[Problem]:
    for group in core.my_groups:
        deaf = [peer for peer in report.peers if peer.is_deaf and peer.name in group.members]
        if not deaf:
            continue
        names = ", ".join(peer.name for peer in deaf)
        yield Problem(
            kind=ProblemKind.LINK,
            name=interface_of(deaf[0].links[0]) or "",
            state=LinkProblem.ONE_WAY,
            group=group.name,
            reason=DegradedReason.HEARTBEATS_LOST,
            effect=FailoverEffect.RISKS_OUTAGE,  # the fault may be at either end
            fact=f"{core.me} hears {names}, but its own heartbeats do not arrive there, so no handover would work",
            advice=f"check the firewall of {names}, then that of {core.me}, and their switch ports",
            cause=names,
        )


def _of_damaged_ports(core: Config, report: NodeReport) -> Iterator[Problem]:
    me = core.me
    owners = {group.name: group.owner for group in report.groups}
    for group, damaged in report.damaged_ports.items():
        for interface in damaged:
            fault = "rarely or never reaches its neighbors"
            hint = f"check the cable, the switch port and the VLAN of {me}"
            # A standby without an address cannot ask the neighbors, and only infers that the fault is its own
            # ([PORT-6]). On a heartbeat interface, it has an address.
            if interface not in core.interfaces and owners.get(group) not in (None, me):
                hint += f", and of {owners[group]} if {me} has no address there"
            if interface in report.unstable_ports:
                fault = "has repeatedly lost its carrier or its neighbors"
                hint += "; this ends when the port has worked for a while, at most 8 minutes"
            yield Problem(
                kind=ProblemKind.GATEWAY,
                name=interface,
                state=FailoverReason.PORT_FAILED,
                group=group,
                effect=FailoverEffect.RANKS_LOWER,
                fact=f"{me} {fault} on {interface}",
                advice=hint,
            )


def _of_overrides_and_unheard_owners(me: str, report: NodeReport) -> Iterator[Problem]:
    for owned in report.groups:
        if owned.overridden and owned.owner == me:
            yield override(owned)
        if owned.wait in (NoClaim.OWNER_ANNOUNCES, NoClaim.OWNER_REPLIES):
            yield Problem(
                kind=ProblemKind.LINK,
                name=owned.name,
                state=OWNER_UNHEARD,
                group=owned.name,
                reason=DegradedReason.HEARTBEATS_LOST,
                effect=FailoverEffect.RISKS_OUTAGE,
                fact=f"{me} leaves the group to an owner that it sees on the LAN, but whose heartbeats do not arrive",
                advice="check the firewalls, and that the switches pass the heartbeats",
            )
        for port in dict.fromkeys(address.interface or "" for address in owned.ceded):
            yield Problem(
                kind=ProblemKind.LINK,
                name=port,
                state="Ceded",
                group=owned.name,
                reason=DegradedReason.HEARTBEATS_LOST,
                effect=FailoverEffect.RISKS_OUTAGE,
                fact=f"{me} leaves the addresses on {port} to an unheard member that announces them",
                advice="repair the heartbeats or, if that member is off, find the host that uses its MAC address",
            )


def override(group: CoreGroupReport) -> Problem:
    """Return the problem that shows an override. It is one, because no verdict on a port moves the group meanwhile."""
    return Problem(
        kind=ProblemKind.AGENT,
        name=group.name,
        state=DegradedReason.OVERRIDDEN,
        group=group.name,
        effect=FailoverEffect.RISKS_OUTAGE,
        fact=f"{group.owner} keeps the group by force --override, whatever its ports and its rank",
        advice=f"to end that, run force active on {group.owner}",
    )


def _for_users(problem: Problem, core: Config, effect: FailoverEffect) -> list[Problem]:
    """Return an interface's problem with this effect for each group that needs it; unchanged if none does."""
    users = [group.name for group in core.my_groups if _needs(group, problem.name)]
    return [msgspec.structs.replace(problem, group=name, effect=effect) for name in users] or [problem]


def _needs(group: Group, interface: str) -> bool:
    return any(user.interface == interface for user in (*group.addresses, *group.objects))


def _of_quorum(me: str, report: NodeReport, witness: str | None) -> Iterator[Problem]:
    quorum = report.quorum
    if quorum is None:
        return
    if not quorum.reached:
        votes = f"{quorum.votes} of {quorum.needed} votes"
        if witness in WITNESS_TEXTS:
            votes += f" ({WITNESS_TEXTS[witness]})"
        yield Problem(
            kind=ProblemKind.QUORUM,
            name="",
            state="Missing",
            reason=DegradedReason.NO_QUORUM,
            effect=FailoverEffect.BLOCKS_TAKEOVER,
            fact=f"{me} cannot own a group with only {votes}",
            advice="restore the network between the members, or start those that are down",
            cause=votes,
        )
    elif quorum.spare < 1:
        missed = ", ".join(peer.name for peer in report.peers if peer.state is not Liveness.ALIVE)
        cause = f" without {missed}"
        hint = "start it, or restore the network to it"
        if not missed:
            cause = f" for {me}"
            hint = "let it exchange heartbeats with all members, add one, or change spec.quorum"
        yield Problem(
            kind=ProblemKind.VOTES,
            name="",
            state=FailoverReason.NO_SPARE_VOTE,
            effect=FailoverEffect.RISKS_OUTAGE,
            fact=f"No vote is spare{cause}, so if the owner dies, no member has the {quorum.needed} votes to take over",
            advice=hint,
            cause=missed,
        )


def _of_monitors(core: Config, report: NodeReport) -> Iterator[Problem]:
    for group in core.my_groups:
        for monitor in group.monitors:
            if report.monitors.get(monitor) is False:
                yield Problem(
                    kind=ProblemKind.MONITOR,
                    name=monitor,
                    state="Unreachable",
                    group=group.name,
                    reason=DegradedReason.MONITOR_UNREACHABLE,
                    effect=FailoverEffect.RANKS_LOWER,
                    fact=f"monitor {monitor} is unreachable from {core.me}",
                    advice="check that host and the way to it, such as the provider's line, or correct its address",
                )


def _of_host_services(me: str, report: NodeReport) -> Iterator[Problem]:
    for group in report.groups:
        if group.services is Serving.ABSENT:
            effect = FailoverEffect.BLOCKS_TAKEOVER
            hint = "install, unmask or repair it there, or correct its name in the spec"
        elif group.services is Serving.FAILED:  # only an owner starts them, so they may fail on a standby, too
            hint = "check it there with systemctl status"
            effect = FailoverEffect.RISKS_OUTAGE if group.state in OWNING else FailoverEffect.RANKS_LOWER
        else:
            continue
        yield Problem(
            kind=ProblemKind.SERVICE,
            name="",
            state=str(group.services),
            group=group.name,
            reason=DegradedReason.SERVICE_FAILED,
            effect=effect,
            fact=f"a host service failed on {me} ({group.message})",
            advice=hint,
            cause=group.message,
        )


def _heard_by_unicast_only(report: NodeReport) -> list[str]:
    return [peer.name for peer in report.peers if peer.state is Liveness.ALIVE and peer.links == (UNICAST,)]
