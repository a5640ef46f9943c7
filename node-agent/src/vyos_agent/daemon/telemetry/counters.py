"""Count changes of state, and build the reply to the `metrics` request.

The reply has plain numbers (docs/control-socket.md). kube-sync renders them for Prometheus, so this process needs no
library for it and opens no port. All names come from the configuration or the core, so packets from other hosts cannot
create a time series.
"""

from __future__ import annotations

import collections
from collections.abc import Mapping

import msgspec

from vyos_agent.core.effects import Decided
from vyos_agent.core.membership.gaps import BOUNDS_MS, GapHistogram
from vyos_agent.core.model import Drop
from vyos_api.agent import control_protocol as protocol


class TransitionCounter:
    """Counts the state changes of one cluster's groups since it was started here."""

    def __init__(self) -> None:
        self._moves: collections.Counter[tuple[str, str, str]] = collections.Counter()
        """The counts by group, new state and reason."""

    def decided(self, decision: Decided) -> None:
        """Count one state change of a group."""
        self._moves[decision.group, decision.after, decision.reason.value] += 1

    def moves(self, groups: frozenset[str]) -> tuple[protocol.Transitions, ...]:
        """Return the counts of these groups, sorted; forget those of other groups."""
        for group, state, reason in list(self._moves):
            if group not in groups:
                del self._moves[group, state, reason]
        return tuple(protocol.Transitions(*key, count) for key, count in sorted(self._moves.items()))


def cluster(
    status: protocol.ClusterStatus,
    transitions: TransitionCounter,
    errors: Mapping[str, Mapping[str, int]],
    gaps: Mapping[str, GapHistogram],
    silences: protocol.Silences | None = None,
) -> protocol.ClusterMetrics:
    """Add the counters to the status of a cluster.

    `errors` counts datagrams that could not be sent, by path and error. `gaps` has the times between each peer's
    frames. `silences` has the times that a fast takeover has waited for the owner's echo replies.
    """
    groups = tuple(
        msgspec.structs.replace(group, members=(), resources=(), objects=(), candidates=()) for group in status.groups
    )
    # Include zeros, so that the first dropped frame of each kind is visible as an increase.
    drops = {drop.value: status.drops.get(drop.value, 0) for drop in Drop}
    return protocol.ClusterMetrics(
        **msgspec.structs.asdict(msgspec.structs.replace(status, groups=groups, drops=drops)),
        transitions=transitions.moves(frozenset(group.name for group in groups)),
        send_errors={path: dict(counts) for path, counts in errors.items()},
        silences=silences,
        gaps=protocol.Gaps(
            BOUNDS_MS, {name: protocol.PeerGaps(tuple(g.counts), g.sum_ms) for name, g in sorted(gaps.items())}
        ),
    )
