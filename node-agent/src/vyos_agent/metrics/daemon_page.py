"""Build the /metrics page from the daemon's `metrics` reply.

Each scrape asks the daemon, so that deleted clusters have no time series. docs/monitoring.md lists all metrics.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import itertools
import logging
from collections.abc import Iterable, Iterator

from prometheus_client import exposition
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from vyos_agent import control_client
from vyos_agent.daemon_version import daemon_problems
from vyos_api import states
from vyos_api.agent import control_protocol as protocol
from vyos_api.agent.node_config import OBJECTS_CHECK
from vyos_api.problem_kinds import ProblemKind
from vyos_api.status.problems import complete

logger = logging.getLogger(__name__)

CONTENT_TYPE = exposition.CONTENT_TYPE_PLAIN_0_0_4
ASK_S = 2.0
"""The timeout for the daemon's reply. It is shorter than the HTTP timeout, so that the page can report the failure."""

Sample = tuple[tuple[str, ...], float]
"""Label values and the sample's value."""
Histogram = tuple[tuple[str, ...], tuple[int, ...], tuple[int, ...], float]
"""Label values, the bounds in milliseconds, the counts between them, and the sum in milliseconds."""


@dataclasses.dataclass(frozen=True, slots=True)
class Series:
    """One metric. The name of a counter ends in _total."""

    name: str
    text: str
    labels: tuple[str, ...] = ()

    def of(self, samples: Iterable[Sample]) -> Metric:
        """Return the metric with these samples."""
        kind = CounterMetricFamily if self.name.endswith("_total") else GaugeMetricFamily
        family = kind(self.name, self.text, labels=self.labels)
        for labels, value in samples:
            family.add_metric(labels, value)
        return family

    def histogram(self, histograms: Iterable[Histogram]) -> Metric:
        """Return the metric with these histograms, after making the daemon's buckets cumulative for Prometheus."""
        family = HistogramMetricFamily(self.name, self.text, labels=self.labels)
        for labels, bounds_ms, counts, sum_ms in histograms:
            bounds = [*(str(ms / 1000) for ms in bounds_ms), "+Inf"]
            family.add_metric(labels, list(zip(bounds, itertools.accumulate(counts), strict=True)), sum_ms / 1000)
        return family


_CLUSTER = "vyoscluster"
"""The label with the name of the VyosCluster. Monitoring of several Kubernetes clusters would overwrite `cluster`."""
_GROUP = (_CLUSTER, "group")
UP = Series("vyos_cluster_agent_up", "Whether the heartbeat daemon responds.")
INFO = Series("vyos_cluster_agent_info", "Always 1. The label has the daemon's version.", ("version",))
REJECTED = Series("vyos_cluster_agent_refused_configurations", "Number of configurations that the daemon rejected.")
LOCKED = Series("vyos_cluster_agent_memory_locked", "Whether the daemon's memory is locked.")
REAL_TIME = Series("vyos_cluster_agent_real_time", "Whether the daemon runs with real-time scheduling.")
PROBLEM = Series("vyos_cluster_agent_problem", "1 for each reason for which the daemon is less reliable.", ("reason",))
LAG = Series("vyos_cluster_agent_loop_lag_seconds", "Longest delay of the daemon's event loop in the last minute.")
LATE = Series("vyos_cluster_agent_loop_late_total", "How often the daemon's event loop was at least 20 ms late.")
COLLECT = Series("vyos_cluster_agent_collection_max_seconds", "The daemon's longest garbage collection.")
GENERATION = Series("vyos_cluster_generation", "Generation of the configuration in force.", (_CLUSTER,))
STATE = Series(
    "vyos_cluster_group_state", "1 for this member's current state; other states have no series.", (*_GROUP, "state")
)
OWNING = Series("vyos_cluster_group_owning", "Whether this member claims the group.", _GROUP)
EPOCH = Series("vyos_cluster_group_epoch", "Epoch of the group as this member knows it.", _GROUP)
ADDRESSES = Series("vyos_cluster_group_addresses", "Shared addresses that this node's kernel holds.", _GROUP)
PEER = Series(
    "vyos_cluster_peer_state", "1 for the state of the peer, as this member sees it.", (_CLUSTER, "peer", "state")
)
INTERFACE = Series("vyos_cluster_interface_up", "Whether an interface exists and is up.", (_CLUSTER, "interface"))
MONITOR = Series(
    "vyos_cluster_monitor_reachable",
    "Whether a monitor replies; no series until this is known.",
    (_CLUSTER, "monitor"),
)
CHECK = Series(
    "vyos_cluster_check_passes",
    "Whether a health check passes on this member; no series until this is known.",
    (*_GROUP, "check"),
)
REJECTED_OBJECTS = Series(
    "vyos_cluster_routing_refused", "Routes and rules of the group that this member cannot add.", _GROUP
)
IN_SYNC = Series("vyos_cluster_connection_sync_in_sync", "Whether this standby has the conntrack entries.", _GROUP)
UPLINK_ADDRESSES = Series("vyos_cluster_uplink_addresses", "Addresses from the provider; 0 on a standby.", _GROUP)
FAILOVER_PROBLEM = Series(
    "vyos_cluster_failover_problem",
    "1 for each reason and effect of the problems that endanger a failover.",
    (*_GROUP, "reason", "effect"),
)
GATEWAY_PROBLEM = Series(
    "vyos_cluster_gateway_problem",
    "1 for each reason for which this member may not forward the traffic of a group.",
    (*_GROUP, "reason"),
)
SYNC_PROBLEM = Series(
    "vyos_cluster_connection_sync_problem",
    "1 for each reason for which connections would not survive a failover.",
    (*_GROUP, "reason"),
)
ENTRIES = Series("vyos_cluster_connection_sync_entries", "Conntrack entries of the group on its owner.", _GROUP)
SYNC_LAG = Series(
    "vyos_cluster_connection_sync_lag_seconds", "How far this standby, or the slowest one, is behind.", _GROUP
)
CHANGES = Series(
    "vyos_cluster_connection_sync_changes_total",
    "Entries that were sent or received, and received ones that could not be used.",
    (*_GROUP, "result"),
)
SYNC_ERRORS = Series(
    "vyos_cluster_connection_sync_errors_total", "Errors from which connection sync recovers.", ("reason",)
)
QUORUM = Series(
    "vyos_cluster_quorum",
    "Whether this member has enough votes to own a group; no series without spec.quorum.",
    (_CLUSTER,),
)
VOTES = Series("vyos_cluster_votes", "Votes that this member has; no series without spec.quorum.", (_CLUSTER,))
NEEDED = Series("vyos_cluster_votes_needed", "Votes needed to own a group; no series without spec.quorum.", (_CLUSTER,))
MOVES = Series("vyos_cluster_transitions_total", "Changes of this member's state.", (*_GROUP, "state", "reason"))
DROPS = Series(
    "vyos_cluster_frames_dropped_total",
    "Dropped frames. Every reason has a series, even if it is 0.",
    (_CLUSTER, "reason"),
)
UNSENT = Series("vyos_cluster_send_errors_total", "Datagrams that could not be sent.", (_CLUSTER, "path", "error"))
GAPS = Series(
    "vyos_cluster_heartbeat_gap_seconds", "Histogram of the time between two heartbeats of a peer.", (_CLUSTER, "peer")
)
ARMING = Series(
    "vyos_cluster_fast_takeover_state", "1 for the state of this member's fast takeover.", (_CLUSTER, "state")
)
FALSE_TAKEOVERS = Series(
    "vyos_cluster_false_takeovers_total", "Fast takeovers from an owner that was alive.", (_CLUSTER,)
)
SILENCES = Series(
    "vyos_cluster_owner_silence_seconds",
    "Histogram of the time from an echo request to the owner's next reply.",
    (_CLUSTER,),
)


class DaemonPage:
    """The /metrics page with the daemon's metrics, as the exporter serves it."""

    def __init__(self, socket: str) -> None:
        self._socket = socket
        self._asking: asyncio.Task[list[Metric]] | None = None

    async def page(self) -> bytes:
        """Ask the daemon and render the page.

        Concurrent scrapes share one request. The daemon limits its connections, and a queue of requests to a hung
        daemon would outlast the HTTP timeout.
        """
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._daemon())
        families = [*await asyncio.shield(self._asking), *self._own()]
        return exposition.generate_latest(_Snapshot(families))

    async def _daemon(self) -> list[Metric]:
        try:
            with contextlib.closing(control_client.AsyncSession(self._socket)) as session:
                reply = await session.ask(protocol.MetricsRequest(), protocol.MetricsAnswer, ASK_S)
        except control_client.ControlError as error:
            logger.debug("no metrics from the daemon: %s", error)
            return [UP.of([((), 0)])]
        return [UP.of([((), 1)]), *_families(reply.metrics)]

    def _own(self) -> Iterable[Metric]:
        return ()


class _Snapshot(Collector):
    def __init__(self, families: Iterable[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families


def _families(metrics: protocol.Metrics) -> list[Metric]:
    return [
        *_process(metrics),
        *_state(metrics),
        *_heartbeats(metrics),
        *_gateways(metrics),
        *_connection_sync(metrics),
    ]


def _groups(metrics: protocol.Metrics) -> list[tuple[tuple[str, str], protocol.GroupStatus]]:
    """Return the groups of all clusters, each after the values of its labels `vyoscluster` and `group`."""
    return [((cluster.cluster, group.name), group) for cluster in metrics.clusters for group in cluster.groups]


def _process(metrics: protocol.Metrics) -> list[Metric]:
    process = metrics.process
    reasons = {problem.state for problem in daemon_problems(metrics)}
    return [
        INFO.of([((metrics.agent_version,), 1)]),
        REJECTED.of([((), metrics.refused)]),
        LOCKED.of([((), process.memory_locked)]),
        REAL_TIME.of([((), process.real_time)]),
        PROBLEM.of(((reason,), 1) for reason in sorted(reasons)),
        LAG.of([((), process.loop_lag_ms / 1000)]),
        LATE.of([((), process.loop_late)]),
        COLLECT.of([((), process.collect_ms / 1000)]),
    ]


def _state(metrics: protocol.Metrics) -> list[Metric]:
    clusters = metrics.clusters
    groups = _groups(metrics)
    votes = [((cluster.cluster,), cluster.votes) for cluster in clusters if cluster.votes is not None]
    return [
        GENERATION.of(((cluster.cluster,), cluster.generation) for cluster in clusters),
        STATE.of(((*key, group.state), 1) for key, group in groups),
        OWNING.of((key, group.state in states.OWNING) for key, group in groups),
        EPOCH.of((key, group.epoch or 0) for key, group in groups),
        ADDRESSES.of((key, len(group.addresses)) for key, group in groups),
        PEER.of(((cluster.cluster, peer.name, peer.state), 1) for cluster in clusters for peer in cluster.peers),
        INTERFACE.of(((cluster.cluster, name), up) for cluster in clusters for name, up in cluster.interfaces.items()),
        MONITOR.of(
            ((cluster.cluster, name), up)
            for cluster in clusters
            for name, up in cluster.monitors.items()
            if up is not None
        ),
        CHECK.of(
            ((*key, name), check.passes)
            for key, group in groups
            for name, check in group.checks.items()
            if check.passes is not None
        ),
        QUORUM.of((key, count.present >= count.needed) for key, count in votes),
        VOTES.of((key, count.present) for key, count in votes),
        NEEDED.of((key, count.needed) for key, count in votes),
        MOVES.of(
            ((cluster.cluster, move.group, move.state, move.reason), move.count)
            for cluster in clusters
            for move in cluster.transitions
        ),
    ]


def _heartbeats(metrics: protocol.Metrics) -> list[Metric]:
    drops: list[Sample] = []
    unsent: list[Sample] = []
    gaps: list[Histogram] = []
    arming: list[Sample] = []
    false_takeovers: list[Sample] = []
    silences: list[Histogram] = []
    for cluster in metrics.clusters:
        name = cluster.cluster
        drops += [((name, reason), count) for reason, count in cluster.drops.items()]
        for path, errors in cluster.send_errors.items():
            unsent += [((name, path, error), count) for error, count in errors.items()]
        for peer, of_peer in cluster.gaps.peers.items():
            gaps.append(((name, peer), cluster.gaps.bounds_ms, of_peer.counts, of_peer.sum_ms))
        if cluster.fast_takeover:
            arming.append(((name, cluster.fast_takeover.state), 1))
            false_takeovers.append(((name,), cluster.fast_takeover.false_takeovers))
        if cluster.silences:
            silences.append(((name,), cluster.silences.bounds_ms, cluster.silences.counts, cluster.silences.sum_ms))
    return [
        DROPS.of(drops),
        UNSENT.of(unsent),
        GAPS.histogram(gaps),
        ARMING.of(arming),
        FALSE_TAKEOVERS.of(false_takeovers),
        SILENCES.histogram(silences),
    ]


def _gateways(metrics: protocol.Metrics) -> list[Metric]:
    rejected: list[Sample] = []
    for cluster in metrics.clusters:
        affected = [problem.group for problem in cluster.problems if problem.kind == ProblemKind.ROUTING]
        for group in cluster.groups:
            if OBJECTS_CHECK in group.checks:
                rejected.append(((cluster.cluster, group.name), affected.count(group.name)))
    return [
        REJECTED_OBJECTS.of(rejected),
        UPLINK_ADDRESSES.of((key, len(group.uplinks)) for key, group in _groups(metrics) if group.uplinks is not None),
        GATEWAY_PROBLEM.of(_once_each(_problems(metrics, ProblemKind.GATEWAY))),
        FAILOVER_PROBLEM.of(_once_each(_failover_problems(metrics))),
    ]


def _once_each(labels: Iterable[tuple[str, ...]]) -> Iterable[Sample]:
    """Return the sample 1 for each distinct set of label values. Several problems can have the same."""
    return dict.fromkeys(labels, 1).items()


def _problems(metrics: protocol.Metrics, kind: ProblemKind) -> Iterator[tuple[str, ...]]:
    for cluster in metrics.clusters:
        for problem in cluster.problems:
            if problem.kind == kind:
                yield cluster.cluster, problem.group, problem.state


def _failover_problems(metrics: protocol.Metrics) -> Iterator[tuple[str, ...]]:
    for cluster in metrics.clusters:
        for stated in cluster.problems:
            problem = complete(stated, metrics.node)
            if problem.endangers_failover:
                yield cluster.cluster, problem.group, problem.reason, problem.effect


def _connection_sync(metrics: protocol.Metrics) -> list[Metric]:
    groups = [(key, group, group.connections) for key, group in _groups(metrics) if group.connections]
    return [
        IN_SYNC.of((key, group.in_sync) for key, group, _ in groups if group.in_sync is not None),
        SYNC_PROBLEM.of((labels, 1) for labels in _problems(metrics, ProblemKind.CONNECTIONS)),
        ENTRIES.of((key, counts.entries) for key, _, counts in groups if counts.entries is not None),
        SYNC_LAG.of((key, counts.lag_ms / 1000) for key, _, counts in groups if counts.lag_ms is not None),
        CHANGES.of(
            ((*key, result), getattr(counts, result))
            for key, _, counts in groups
            for result in ("sent", "received", "refused")
        ),
        SYNC_ERRORS.of(((reason,), count) for reason, count in metrics.sync_errors.items()),
    ]
