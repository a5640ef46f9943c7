"""The operator's Prometheus metrics: leadership, duration and errors of reconciliations, and clusters by condition.

There are no labels for clusters or errors, because their number is unlimited. The status of each cluster has them.
"""

from __future__ import annotations

import collections
import time
from collections.abc import Awaitable, Callable, Iterable

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, exposition
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from vyos_api.states_and_reasons import ConditionType

CONTENT_TYPE = exposition.CONTENT_TYPE_PLAIN_0_0_4
BUCKETS_S = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0)
"""From a reconciliation without changes (below 1 ms) to one that waits for the API server."""
SECONDS = "vyos_cluster_operator_reconcile_seconds"
ERRORS = "vyos_cluster_operator_reconcile_errors_total"
LEADER = "vyos_cluster_operator_leader"
CLUSTERS = "vyos_cluster_operator_clusters"
STATUSES = ("True", "False", "Unknown")

Condition = tuple[str, str]
"""(type, status)"""


class OperatorMetrics:
    """The metrics of this process."""

    def __init__(self, conditions: Callable[[], Iterable[Condition]]) -> None:
        """`conditions()`: the conditions of all clusters, called at each scrape."""
        self._registry = CollectorRegistry()
        self._seconds = Histogram(
            SECONDS, "Duration of reconciliations of a cluster.", registry=self._registry, buckets=BUCKETS_S
        )
        self._errors = Counter(ERRORS, "Failed reconciliations, which are retried.", registry=self._registry)
        self._leader = Gauge(LEADER, "Whether this operator is the leader.", registry=self._registry)
        self._registry.register(_Conditions(conditions))

    def follow(self, leading: Callable[[], bool]) -> None:
        """Report `leading()` at each scrape. Until this is called, the metric is 0."""
        self._leader.set_function(leading)

    async def timed(self, work: Awaitable[None]) -> None:
        """Await a reconciliation, and record its duration and errors."""
        before = time.monotonic()
        try:
            await work
        except Exception:
            self._errors.inc()
            raise
        finally:
            self._seconds.observe(time.monotonic() - before)

    def page(self) -> bytes:
        """Return all metrics in Prometheus' text format."""
        return exposition.generate_latest(self._registry)


class _Conditions(Collector):
    def __init__(self, conditions: Callable[[], Iterable[Condition]]) -> None:
        self._conditions = conditions

    def collect(self) -> Iterable[Metric]:
        """Return a series for every condition and status, including those without clusters."""
        counted = collections.Counter(self._conditions())
        family = GaugeMetricFamily(CLUSTERS, "Clusters by condition.", labels=("condition", "status"))
        for kind in ConditionType:
            for status in STATUSES:
                family.add_metric((kind.value, status), counted[kind.value, status])
        return [family]
