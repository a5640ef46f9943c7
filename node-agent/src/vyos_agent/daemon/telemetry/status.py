"""Build the snapshot of a cluster for `status` and `metrics`: the report, and everything else about each group.

The snapshot is separate from the report, because it changes with nearly every frame, too often for Kubernetes.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from vyos_agent.core.model import LinkName
from vyos_agent.core.report import CoreGroupReport, NodeReport
from vyos_agent.daemon.telemetry.report import interfaces
from vyos_agent.sync_protocol import GroupState
from vyos_api.agent import control_protocol as protocol
from vyos_api.agent.node_config import OBJECTS_CHECK, Group, NodeConfig, object_texts
from vyos_api.states_and_reasons import DeviationKind, Force


def cluster(
    config: NodeConfig,
    reported: protocol.ClusterReport,
    report: NodeReport,
    connections: Mapping[str, GroupState],
) -> protocol.ClusterStatus:
    """Return the status of one cluster from its report, `reported`, and the core's report."""
    written, known = {group.name: group for group in config.groups}, {group.name: group for group in report.groups}
    return protocol.ClusterStatus(
        cluster=config.cluster,
        generation=report.generation,
        groups=tuple(
            _group(
                written[group.name], group, known[group.name], report, reported.deviations, connections.get(group.name)
            )
            for group in reported.groups
            if group.name in written
        ),
        peers=tuple(protocol.PeerStatus(p.name, p.state, tuple(map(_link, p.links))) for p in report.peers),
        interfaces=interfaces(report),
        monitors=dict(report.monitors),
        deviations=reported.deviations,
        votes=reported.votes,
        fast_takeover=reported.fast_takeover,
    )


def _group(
    written: Group,
    reported: protocol.GroupReport,
    group: CoreGroupReport,
    report: NodeReport,
    deviations: Sequence[protocol.Deviation],
    connections: GroupState | None,
) -> protocol.GroupStatus:
    problems = {d.name: d.message for d in deviations if (d.kind, d.group) == (DeviationKind.CHECK, group.name)}
    rejected = (d for d in deviations if (d.kind, d.group) == (DeviationKind.ROUTING, group.name))
    problems[OBJECTS_CHECK] = "; ".join(f"{d.name}: {d.message}" for d in rejected)
    owner_checks = (check for check in written.checks if check.periodic and check.when == "Owner")
    return protocol.GroupStatus(
        **msgspec.structs.asdict(reported),
        members=written.members,
        maintenance=written.maintenance,
        failback_ms=written.failback_delay_ms if written.auto_failback else None,
        resources=(*(address.text for address in written.addresses), *written.units),
        monitors={text: report.monitors.get(str(ipaddress.ip_address(text))) for text in written.monitors},
        checks={
            name: protocol.CheckStatus(passes, problems.get(name, ""))
            for name, passes in report.checks.get(group.name, {}).items()
        },
        service_state=group.services,
        waits=tuple(_waits(group, report, deviations)),
        handover=group.handover,
        candidates=group.candidates,
        objects=object_texts(written.addresses, written.objects),
        connections=connections.counts if connections else None,
        owner_forwarding={check.name: group.owner_forwarding.get(check.name) for check in written.forwarding_checks},
        settle_ms=max((c.fall * max(c.interval_ms, c.timeout_ms) + c.timeout_ms for c in owner_checks), default=0),
        peer_problems={name: text for name, text in connections.peer_problems.items() if text} if connections else {},
    )


def lacking_copies(status: protocol.ClusterStatus, me: str, command: Force, name: str | None) -> Iterator[str]:
    """Yield a message for each group that this command would move to a member that lacks its conntrack entries."""
    for group in (g for g in status.groups if name in (None, g.name) and g.owner is not None):
        if (group.owner == me) == (command is Force.ACTIVE):
            continue
        targets = (
            c for c in group.candidates if (c.name == me if command is Force.ACTIVE else c.ready and c.name != me)
        )
        target = next(targets, None)
        if target is not None and target.in_sync is False:
            mine = (d for d in status.deviations if d.kind == DeviationKind.CONNECTIONS and d.group in ("", group.name))
            theirs = group.peer_problems.get(target.name, "its status gives the reason")
            why = next((d.message for d in mine if target.name == me), theirs)
            yield f"{target.name} could not carry the connections of group {group.name} ({why})"


def _waits(group: CoreGroupReport, report: NodeReport, deviations: Sequence[protocol.Deviation]) -> list[str]:
    """Return why this member does not claim a group without an owner."""
    if group.owner is not None:
        return []
    reasons = [f"{name} has one of its addresses permanently, not set by VyosCluster" for name in group.occupied]
    if report.quorum is not None and not report.quorum.reached:
        witness = f"; the vote of the Kubernetes API is {report.quorum.witness}" if report.quorum.witness else ""
        reasons.append(f"it has {report.quorum.votes} of {report.quorum.needed} votes{witness}")
    if report.mute:
        reasons.append("no heartbeat link carries a frame here")
        reasons += [d.text for d in deviations if d.kind == DeviationKind.HEARTBEAT and d.name]
    return reasons


def _link(link: LinkName) -> str:
    """Return the name of a link for the status."""
    if isinstance(link, str):
        return link
    return (link.interface or "unicast") + (" (before the change)" if link.former else "")
