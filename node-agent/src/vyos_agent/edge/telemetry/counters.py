"""Measure the gaps between each peer's heartbeats, and build the answer to the `metrics` request.

A gap is measured between frames that the core has accepted, as only the core detects forged, replayed or delayed ones.
The cost of a frame is one bisect and one increment.
"""

from __future__ import annotations

import bisect
import collections
import dataclasses
from collections.abc import Callable, Iterable, Mapping

from vyos_agent.core import wire
from vyos_agent.core.effects import Decided
from vyos_agent.core.events import Frame
from vyos_agent.core.model import Drop, MemberId, wire_id
from vyos_agent.core.report import NodeReport
from vyos_agent.edge.telemetry.report import interfaces, votes
from vyos_api import control_protocol as protocol
from vyos_api.node_config import NodeConfig
from vyos_api.states_and_reasons import OWNING

BOUNDS_MS = (15, 30, 75, 150, 300, 750, 1_500, 3_000, 7_500, 15_000, 30_000)
"""Upper bounds of the histogram: one and a half times each common keepalive interval (10, 20, 50, 100 ms ... 20 s).

With one of these intervals, a gap above its bound means a lost frame. The bounds cover every interval that the API
accepts (vyos_api.models.v1alpha1: keepaliveInterval from 10 ms, deadInterval under 30 s).
"""


@dataclasses.dataclass(slots=True)
class _Silence:
    """One peer's histogram and its latest heartbeat."""

    member: MemberId
    counts: list[int] = dataclasses.field(default_factory=lambda: [0] * (len(BOUNDS_MS) + 1))
    sum_ms: int = 0
    incarnation: int = 0
    number: int = 0
    at_ms: int = 0


class GapHistograms:
    """The histograms of one cluster since it was started here."""

    def __init__(self) -> None:
        self._peers: dict[str, _Silence] = {}
        self._senders: dict[MemberId, _Silence] = {}

    def configure(self, peers: Iterable[str]) -> None:
        """Keep a histogram for exactly these peers."""
        self._peers = {name: self._peers.get(name) or _Silence(MemberId(wire_id(name))) for name in peers}
        self._senders = {silence.member: silence for silence in self._peers.values()}

    def heard(self, frames: Iterable[Frame], newest_of: Callable[[MemberId], tuple[int, int] | None]) -> None:
        """Count the gaps before these frames, oldest first. `newest_of` returns the latest frame that the core
        accepted.

        A heartbeat over two links, or in several parts, counts once. There is no gap between two incarnations of a
        peer.
        """
        for frame in frames:
            label = wire.label(frame.data)
            silence = None if label is None else self._senders.get(label.sender)
            if label is None or silence is None:
                continue
            number = label.sequence - label.part  # parts have consecutive numbers
            same_life = label.incarnation == silence.incarnation
            if same_life and number <= silence.number:
                continue
            life, newest = newest_of(silence.member) or (0, 0)
            if label.incarnation != life or label.sequence > newest:
                continue  # not accepted, or from an incarnation that is not believed
            if same_life:
                gap_ms = max(0, frame.at_ms - silence.at_ms)
                silence.counts[bisect.bisect_left(BOUNDS_MS, gap_ms)] += 1
                silence.sum_ms += gap_ms
            silence.incarnation, silence.number, silence.at_ms = label.incarnation, number, frame.at_ms

    def report(self) -> protocol.Gaps:
        """Return the number of gaps between each bound and the previous one."""
        peers = {name: protocol.PeerGaps(tuple(s.counts), s.sum_ms) for name, s in sorted(self._peers.items())}
        return protocol.Gaps(BOUNDS_MS, peers)


# The `metrics` answer has plain numbers (docs/control-socket.md). kube-sync renders them for Prometheus, so this
# process needs no library for it and opens no port. All names come from the configuration or the core, so packets from
# other hosts cannot create a time series.
class TransitionCounter:
    """Counts the state changes of one cluster's groups since it was started here."""

    def __init__(self) -> None:
        self._moves: collections.Counter[tuple[str, str, str]] = collections.Counter()

    def decided(self, decision: Decided) -> None:
        """Count one change."""
        self._moves[decision.group, decision.after, decision.reason.value] += 1

    def moves(self, groups: frozenset[str]) -> tuple[protocol.Transitions, ...]:
        """Return the counts of these groups, sorted; forget those of other groups."""
        for key in [key for key in self._moves if key[0] not in groups]:
            del self._moves[key]
        return tuple(protocol.Transitions(*key, count) for key, count in sorted(self._moves.items()))


def cluster(
    config: NodeConfig,
    report: NodeReport,
    transitions: TransitionCounter,
    errors: Mapping[str, Mapping[str, int]],
    gaps: GapHistograms,
) -> protocol.ClusterMetrics:
    """Return the metrics of one cluster. `errors` counts datagrams that could not be sent, by path and error."""
    members = {name for group in config.groups for name in group.members}
    return protocol.ClusterMetrics(
        cluster=config.cluster,
        generation=report.generation,
        groups=tuple(
            protocol.GroupMetrics(g.name, g.state, g.state in OWNING, g.epoch, len(g.vips)) for g in report.groups
        ),
        peers={peer.name: peer.state for peer in report.peers if peer.name in members},
        interfaces=interfaces(report),
        monitors=dict(report.monitors),
        checks={group: dict(checks) for group, checks in report.checks.items()},
        quorum=None if report.quorum is None else report.quorum.reached,
        votes=votes(report),
        transitions=transitions.moves(frozenset(group.name for group in config.groups)),
        # Include zeros, so that the first dropped frame of each kind is visible as an increase.
        drops={drop.value: report.drops.get(drop.value, 0) for drop in Drop},
        send_errors={path: dict(found) for path, found in errors.items()},
        gaps=gaps.report(),
    )
