"""Build the daemon's report of one cluster.

The report lists problems, but only counts healthy items, so that the status of a healthy cluster does not change.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

import msgspec

from vyos_agent.core.model import UNICAST, Keyring
from vyos_agent.core.report import CoreGroupReport, FastTakeoverReport, NodeReport, PeerReport
from vyos_agent.daemon.process.clock import Calendar
from vyos_api import host_units
from vyos_api.agent import control_protocol as protocol
from vyos_api.agent.control_protocol import Deviation
from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.states_and_reasons import (
    OWNING,
    DeviationKind,
    FailoverReason,
    LinkProblem,
    Liveness,
    Serving,
    State,
    WitnessState,
)

KINDS: tuple[str, ...] = tuple(DeviationKind)
_LINK_PROBLEMS = {
    LinkProblem.SILENT: "{me} misses all heartbeats of {peers}",
    LinkProblem.LOSSY: "{me} misses many heartbeats of {peers}",
    LinkProblem.ONE_WAY: "{me} hears {peers}, but no frame reaches {peers}",
    LinkProblem.UNREACHABLE: "{me} gets few or no ARP or NDP replies from {peers}",
}


class ClusterReporter:
    """Builds one cluster's reports, and keeps the wall-clock time of everything in them."""

    def __init__(
        self,
        exists: Callable[[str], bool],
        clock: Callable[[], int],
        uplinks: Callable[[Group], tuple[str, ...]] = lambda _: (),
    ) -> None:
        """`exists(name)` returns whether an interface exists, and `uplinks(group)` the addresses on its uplinks."""
        self._uplinks = uplinks
        self._exists = exists
        self._clock = clock
        self._calendar = Calendar()
        self._used: set[object] = set()
        self._witness: str | None = None

    def build(
        self, config: NodeConfig, keyring: Keyring, report: NodeReport, deviations: Sequence[Deviation]
    ) -> protocol.ClusterReport:
        """Return the report. It contains the numbers of the heartbeat keys, never the keys.

        `deviations` are the problems that the core does not know of, in any order and without times. Those of the kind
        Interface say why a link cannot carry heartbeats.
        """
        self._used = set()
        forbidden = {(d.group, d.name) for d in deviations if d.state == host_units.NOT_ALLOWED}
        units = {g.name: tuple(u for u in g.units if (g.name, u) not in forbidden) for g in config.groups}
        uplinks = {group.name: self._uplinks(group) for group in config.groups if group.uplinks}
        links = interfaces(report)
        alive = sum(p.state is Liveness.ALIVE for p in report.peers)
        built = protocol.ClusterReport(
            cluster=config.cluster,
            uid=config.uid,
            generation=report.generation,
            keys=protocol.KeyNumbers(keyring.send_id, tuple(keyring.keys)),
            groups=tuple(self._group(g, units.get(g.name, ()), uplinks.get(g.name)) for g in report.groups),
            peers=protocol.Count(alive, len(report.peers)),
            monitors=protocol.Count(sum(reached is True for reached in report.monitors.values()), len(report.monitors)),
            interfaces=protocol.Count(sum(links.values()), len(links)),
            checks=_checks(report),
            votes=self._votes(report),
            fast_takeover=self._fast_takeover(report.fast_takeover) if report.fast_takeover else None,
            deviations=self._deviations(report, [*deviations, *port_deviations(config.node, report)]),
        )
        self._calendar.keep(self._used)
        return built

    def _fast_takeover(self, report: FastTakeoverReport) -> protocol.FastTakeover:
        if (last := report.false_takeover) is None:
            return protocol.FastTakeover(report.state)
        return protocol.FastTakeover(report.state, last.count, self._wall_ms(last, last.at_ms), last.silence_ms)

    def _votes(self, report: NodeReport) -> protocol.Votes | None:
        """Return the votes. The witness's last result stays during a retry, so that the status does not flap."""
        quorum = report.quorum
        if quorum is None:
            self._witness = None
            return None
        denied = self._witness in (WitnessState.REFUSED, WitnessState.UNREACHABLE)
        if not (denied and quorum.witness is WitnessState.ASKED):
            self._witness = quorum.witness
        return protocol.Votes(quorum.votes, quorum.needed, self._witness)

    def _group(
        self, group: CoreGroupReport, units: tuple[str, ...], uplinks: tuple[str, ...] | None
    ) -> protocol.GroupReport:
        return protocol.GroupReport(
            name=group.name,
            state=group.state,
            owner=group.owner,
            epoch=group.epoch or None,
            since_ms=self._wall_ms(("group", group.name, group.since_ms), group.since_ms),
            reason=group.reason,
            addresses=tuple(address.text for address in group.addresses),
            services=units if group.services is Serving.RUNNING else (),
            in_sync=group.in_sync,
            connections_lost=group.connections_lost,
            favored=group.favored,
            uplinks=() if uplinks and group.state not in OWNING else uplinks,
        )

    def _deviations(self, report: NodeReport, of_daemon: Sequence[Deviation]) -> tuple[Deviation, ...]:
        listening = any(g.state is State.LISTENING for g in report.groups)
        deviations = [self._peer(p) for p in report.peers if _deviates(p, listening=listening)]
        for deviation in (*self._of_core(report, listening=listening), *_relevant(report, of_daemon)):
            deviations.append(msgspec.structs.replace(deviation, since_ms=self._wall_ms(deviation, None)))
        return tuple(sorted(deviations, key=lambda d: (KINDS.index(d.kind), d.group, d.name, d.state)))

    def _of_core(self, report: NodeReport, *, listening: bool) -> Iterator[Deviation]:
        for name in _heard_by_unicast_only(report):
            yield Deviation(DeviationKind.MULTICAST, name, "Lost")
        for name, up in interfaces(report).items():
            if not up:
                yield Deviation(DeviationKind.INTERFACE, name, "Down" if self._exists(name) else "Missing")
        quorum = report.quorum
        if quorum is not None and not quorum.reached and not listening:  # a listening member gets no votes
            yield Deviation(DeviationKind.QUORUM, "", "Missing", message=f"{quorum.votes} of {quorum.needed} votes")
        for text, reached in report.monitors.items():
            if reached is False:
                yield Deviation(DeviationKind.MONITOR, text, "Unreachable")
        for group in report.groups:
            if group.services in (Serving.FAILED, Serving.ABSENT):
                yield Deviation(DeviationKind.SERVICE, "", str(group.services), group.name, group.message)

    def _peer(self, peer: PeerReport) -> Deviation:
        since_ms = self._wall_ms(("peer", peer.name, peer.state, peer.since_ms), peer.since_ms)
        return Deviation(DeviationKind.PEER, peer.name, peer.state, since_ms=since_ms)

    def _wall_ms(self, key: object, at_ms: int | None) -> int:
        self._used.add(key)
        return self._calendar.wall_ms(key, self._clock() if at_ms is None else at_ms)


def port_deviations(me: str, report: NodeReport) -> Iterator[Deviation]:
    """Yield the heartbeat links that lose frames, and the ports that the neighbors show to be at fault."""
    without_multicast = _heard_by_unicast_only(report)
    senders: dict[tuple[str, LinkProblem], list[str]] = {}
    for (interface, peer), problem in sorted(report.link_problems.items()):
        if problem is not LinkProblem.SILENT or peer not in without_multicast:  # that has its own deviation
            senders.setdefault((interface, problem), []).append(peer)
    for (interface, problem), peers in senders.items():
        names = ", ".join(peers)
        hint = "check the cables, switch ports, VLANs and firewalls at both ends"
        message = f"{_LINK_PROBLEMS[problem].format(me=me, peers=names)} on {interface}: {hint}"
        yield Deviation(DeviationKind.LINK, interface, problem, message=message, cause=names)
    for group, damaged in report.damaged_ports.items():
        for interface in damaged:
            hint = f"check the cable, the switch port and the VLAN of {me}"
            message = f"{me} rarely or never reaches its neighbors on {interface}: {hint}"
            yield Deviation(DeviationKind.GATEWAY, interface, FailoverReason.PORT_FAILED, group, message)


def _heard_by_unicast_only(report: NodeReport) -> list[str]:
    return [peer.name for peer in report.peers if peer.state is Liveness.ALIVE and peer.links == (UNICAST,)]


def _checks(report: NodeReport) -> protocol.Count | None:
    """Return how many checks pass. Without checks, return None, so that the status omits the count."""
    results = [passes for checks in report.checks.values() for passes in checks.values()]
    return protocol.Count(sum(passes is True for passes in results), len(results)) if results else None


def interfaces(report: NodeReport) -> dict[str, bool]:
    """Return whether each interface is up. The core's other links are not interfaces."""
    return {name: up for name, up in report.links.items() if isinstance(name, str)}


def _relevant(report: NodeReport, of_daemon: Sequence[Deviation]) -> Iterator[Deviation]:
    """Yield the deviations that were detected outside the core, if they matter in its current state."""
    withheld = {address.text for group in report.groups for address in group.withheld}
    for deviation in of_daemon:
        if deviation.kind == DeviationKind.INTERFACE:
            if report.mute:
                yield msgspec.structs.replace(deviation, kind=DeviationKind.HEARTBEAT)
            elif deviation.state not in ("Missing", "Down"):  # the core reports these two, for all interfaces
                yield deviation
        elif deviation.state != "InUse" or deviation.name in withheld:  # only the owner keeps probing the LAN
            yield deviation
    if report.mute and not any(deviation.kind == DeviationKind.INTERFACE for deviation in of_daemon):
        message = "no heartbeat is accepted for sending: look at the node's firewall and log"
        yield Deviation(DeviationKind.HEARTBEAT, "", "Refused", message=message)


def _deviates(peer: PeerReport, *, listening: bool) -> bool:
    """Return whether a peer is reported as a problem. An unheard peer is not reported while this member listens."""
    if peer.state in (Liveness.ALIVE, Liveness.LISTENING):
        return False
    return peer.state is not Liveness.UNHEARD or not listening
