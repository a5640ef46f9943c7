"""Build the daemon's report of one cluster.

It names deviations but only counts what is in order, so that the status of a healthy cluster does not change.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Mapping

from vyos_agent.core.model import UNICAST, Keyring
from vyos_agent.core.report import GroupReport, NodeReport, PeerReport
from vyos_agent.edge.process.clock import Calendar
from vyos_agent.edge.transport.link_check import Trouble
from vyos_api import control_protocol as protocol
from vyos_api import host_units
from vyos_api.node_config import NodeConfig
from vyos_api.states_and_reasons import DeviationKind, Liveness, Serving, State, WitnessState


@dataclasses.dataclass(frozen=True, slots=True)
class Facts:
    """Deviations that the core does not know of."""

    failed: Collection[str] = ()
    """Addresses that the kernel refused at the last attempt."""
    fence: str = ""
    """Why the configured fence is missing, or "" if it is not."""
    unfound: Collection[str] = ()
    """Addresses that are in no interface's subnet."""
    troubles: Mapping[str, Trouble] = dataclasses.field(default_factory=dict)
    """Heartbeat interfaces that cannot carry frames, with the reason."""
    occupied: Collection[str] = ()
    """Shared addresses that the administrator has set permanently on this node, with what to do."""
    in_use: Collection[str] = ()
    """Shared addresses that this owner does not add, because another host has them, with what to do."""
    answers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """Addresses with a wrong answer on the LAN: NoAnswer, WrongMAC or TwoMACs."""
    failed_checks: Mapping[str, Mapping[str, str]] = dataclasses.field(default_factory=dict)
    """Health checks that fail here, by group, with the reason."""
    refused_units: Mapping[str, Mapping[str, str]] = dataclasses.field(default_factory=dict)
    """Host services that this daemon may not start or stop, by group, with the reason."""


class ClusterReporter:
    """Builds one cluster's reports, and keeps the wall-clock time of everything in them."""

    def __init__(self, here: Callable[[str], bool], clock: Callable[[], int]) -> None:
        """`here(name)` returns whether an interface exists."""
        self._here = here
        self._clock = clock
        self._calendar = Calendar()
        self._used: set[object] = set()
        self._witness: str | None = None

    def build(self, config: NodeConfig, keyring: Keyring, report: NodeReport, facts: Facts) -> protocol.ClusterReport:
        """Return the report. It contains the numbers of the heartbeat keys, never the keys."""
        self._used = set()
        refused = facts.refused_units
        units = {g.name: tuple(u for u in g.units if u not in refused.get(g.name, ())) for g in config.groups}
        links = interfaces(report)
        alive = sum(p.state is Liveness.ALIVE for p in report.peers)
        built = protocol.ClusterReport(
            cluster=config.cluster,
            uid=config.uid,
            generation=report.generation,
            keys=protocol.KeyNumbers(keyring.send_id, tuple(keyring.keys)),
            groups=tuple(self._group(g, units.get(g.name, ())) for g in report.groups),
            peers=protocol.Count(alive, len(report.peers)),
            monitors=protocol.Count(sum(v is True for v in report.monitors.values()), len(report.monitors)),
            interfaces=protocol.Count(sum(links.values()), len(links)),
            checks=_checks(report),
            votes=self._votes(report),
            deviations=tuple(self._deviations(report, links, facts)),
        )
        self._calendar.keep(self._used)
        return built

    def _votes(self, report: NodeReport) -> protocol.Votes | None:
        """Keep the last answer while the witness is asked again. Otherwise each attempt would change the status."""
        found = votes(report)
        denied = self._witness in (WitnessState.REFUSED, WitnessState.UNREACHABLE)
        if denied and found is not None and found.witness == WitnessState.ASKED:
            return protocol.Votes(found.present, found.needed, self._witness)
        self._witness = found.witness if found is not None else None
        return found

    def _group(self, group: GroupReport, units: tuple[str, ...]) -> protocol.GroupReport:
        return protocol.GroupReport(
            name=group.name,
            state=group.state,
            owner=group.owner,
            epoch=group.epoch or None,
            since_ms=self._wall_ms(("group", group.name, group.since_ms), group.since_ms),
            reason=group.reason,
            addresses=tuple(address.text for address in group.addresses),
            services=units if group.services is Serving.RUNNING else (),
        )

    def _deviations(self, report: NodeReport, links: Mapping[str, bool], facts: Facts) -> list[protocol.Deviation]:
        listening = any(g.state is State.LISTENING for g in report.groups)
        found = [self._peer(p) for p in report.peers if _deviates(p, listening=listening)]
        deaf = sorted(p.name for p in report.peers if p.state is Liveness.ALIVE and p.links == (UNICAST,))
        found += [self._other(DeviationKind.MULTICAST, name, "Lost") for name in deaf]
        down = sorted(name for name, up in links.items() if not up)
        found += [
            self._other(DeviationKind.INTERFACE, name, "Down" if self._here(name) else "Missing") for name in down
        ]
        found += [self._other(*trouble) for trouble in _heartbeat(report, facts.troubles)]
        found += [self._other(DeviationKind.QUORUM, text, "Missing") for text in _missing_votes(report)]
        found += [self._other(DeviationKind.ADDRESS, text, "Occupied") for text in sorted(facts.occupied)]
        found += [self._other(DeviationKind.ADDRESS, text, "InUse") for text in sorted(facts.in_use)]
        found += [self._other(DeviationKind.ADDRESS, text, "Failed") for text in sorted(facts.failed)]
        found += [self._other(DeviationKind.ADDRESS, text, "NoInterface") for text in sorted(facts.unfound)]
        found += [self._other(DeviationKind.FENCE, facts.fence, "Failed")] if facts.fence else []
        found += [self._other(DeviationKind.ANSWER, text, state) for text, state in sorted(facts.answers.items())]
        dead = sorted(text for text, verdict in report.monitors.items() if verdict is False)
        found += [self._other(DeviationKind.MONITOR, text, "Unreachable") for text in dead]
        broken = [
            f"{group}: {name}: {why}" for group, each in facts.failed_checks.items() for name, why in each.items()
        ]
        found += [self._other(DeviationKind.CHECK, text, "Failed") for text in sorted(broken)]
        refused = facts.refused_units.items()
        denied = [f"{group}: {text}: {host_units.CURE}" for group, units in refused for text in units.values()]
        found += [self._other(DeviationKind.SERVICE, text, host_units.NOT_ALLOWED) for text in sorted(denied)]
        ailing = [g for g in report.groups if g.services in (Serving.FAILED, Serving.ABSENT)]
        return found + [self._other(DeviationKind.SERVICE, f"{g.name}: {g.message}", str(g.services)) for g in ailing]

    def _peer(self, peer: PeerReport) -> protocol.Deviation:
        since_ms = self._wall_ms(("peer", peer.name, peer.state, peer.since_ms), peer.since_ms)
        return protocol.Deviation(DeviationKind.PEER, peer.name, peer.state, since_ms)

    def _other(self, kind: DeviationKind, name: str, state: str) -> protocol.Deviation:
        """Return a deviation that has no time of its own; it begins when it is first reported."""
        return protocol.Deviation(kind, name, state, self._wall_ms((kind, name, state), None))

    def _wall_ms(self, key: object, at_ms: int | None) -> int:
        self._used.add(key)
        return self._calendar.wall_ms(key, self._clock() if at_ms is None else at_ms)


def _checks(report: NodeReport) -> protocol.Count | None:
    """Return how many checks pass, or None if there are none, which keeps them out of the status."""
    found = [passes for checks in report.checks.values() for passes in checks.values()]
    return protocol.Count(sum(passes is True for passes in found), len(found)) if found else None


def votes(report: NodeReport) -> protocol.Votes | None:
    """Return this member's votes; None if the members do not vote."""
    quorum = report.quorum
    return protocol.Votes(quorum.votes, quorum.needed, quorum.witness) if quorum is not None else None


def _missing_votes(report: NodeReport) -> list[str]:
    """Return how many votes this member has, if they are too few. While it is listening, no member can vote yet."""
    quorum = report.quorum
    if quorum is None or quorum.reached or any(g.state is State.LISTENING for g in report.groups):
        return []
    return [f"{quorum.votes} of {quorum.needed} votes"]


def interfaces(report: NodeReport) -> dict[str, bool]:
    """Return whether each interface is up. The core's other links are not interfaces."""
    return {name: up for name, up in report.links.items() if isinstance(name, str)}


def _heartbeat(report: NodeReport, troubles: Mapping[str, Trouble]) -> list[tuple[DeviationKind, str, str]]:
    """Return why no link carries heartbeats or, if one does, why other links that are up do not."""
    if report.mute and not troubles:
        cure = "no heartbeat is accepted for sending: look at the node's firewall and log"
        return [(DeviationKind.HEARTBEAT, cure, "Refused")]
    if report.mute:
        return [(DeviationKind.HEARTBEAT, why.text, why.state) for _, why in sorted(troubles.items())]
    return [
        (DeviationKind.INTERFACE, w.text, w.state)
        for _, w in sorted(troubles.items())
        if w.state not in ("Missing", "Down")
    ]


def _deviates(peer: PeerReport, *, listening: bool) -> bool:
    """Return whether a peer deviates. One that was never heard does so when this member has finished listening."""
    if peer.state in (Liveness.ALIVE, Liveness.LISTENING):
        return False
    return peer.state is not Liveness.UNHEARD or not listening
