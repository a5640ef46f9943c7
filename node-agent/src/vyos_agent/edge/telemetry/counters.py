"""Count changes of state, and build the answer to the `metrics` request.

The answer has plain numbers (docs/control-socket.md). kube-sync renders them for Prometheus, so this process needs no
library for it and opens no port. All names come from the configuration or the core, so packets from other hosts cannot
create a time series.
"""

from __future__ import annotations

import collections
from collections.abc import Mapping

from vyos_agent.core.effects import Decided
from vyos_agent.core.membership.gaps import BOUNDS_MS, Gaps
from vyos_agent.core.model import Drop
from vyos_agent.core.report import NodeReport
from vyos_agent.edge.telemetry.report import interfaces, votes
from vyos_api import control_protocol as protocol
from vyos_api.node_config import NodeConfig
from vyos_api.states_and_reasons import OWNING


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
    gaps: Mapping[str, Gaps],
) -> protocol.ClusterMetrics:
    """Return the metrics of one cluster. `errors` counts datagrams that could not be sent, by path and error."""
    members = {name for group in config.groups for name in group.members}
    return protocol.ClusterMetrics(
        cluster=config.cluster,
        generation=report.generation,
        groups=tuple(
            protocol.GroupMetrics(g.name, g.state, g.state in OWNING, g.epoch, len(g.addresses)) for g in report.groups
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
        gaps=protocol.Gaps(
            BOUNDS_MS, {name: protocol.PeerGaps(tuple(g.counts), g.sum_ms) for name, g in sorted(gaps.items())}
        ),
    )
