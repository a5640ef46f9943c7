"""The operator's Prometheus metrics: leadership, duration and errors of reconciliations, clusters, and Services.

No metric has a label for the cluster or the error, to limit cardinality. Each cluster's status has these details.
"""

from __future__ import annotations

import collections
import time
from collections.abc import Awaitable, Callable, Collection, Iterable

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, exposition
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from vyos_api.condition_reasons import ConditionType
from vyos_operator.controllers.services.load_balancer import Assignment
from vyos_operator.kube.resources import Body

BUCKETS_S = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0)
"""Histogram buckets, from a reconciliation without changes (below 1 ms) to one that waits for the API server."""
SECONDS = "vyos_cluster_operator_reconcile_seconds"
ERRORS = "vyos_cluster_operator_reconcile_errors_total"
LEADER = "vyos_cluster_operator_leader"
CLUSTERS = "vyos_cluster_operator_clusters"
PAUSED = "vyos_cluster_operator_paused_clusters"
MISLABELED = "vyos_cluster_operator_mislabeled_nodes"
SERVICES = "vyos_cluster_operator_services"
STATUSES = ("True", "False", "Unknown")


class OperatorMetrics:
    """The metrics of this process."""

    def __init__(
        self,
        clusters: Collection[Body],
        assignments: Callable[[], Iterable[Assignment]] = lambda: (),
        mislabeled: Callable[[], int] = lambda: 0,
    ) -> None:
        """Register the metrics. `clusters` is a live view, and the callbacks are called at each scrape."""
        self._registry = CollectorRegistry()
        self._seconds = Histogram(
            SECONDS, "Duration of reconciliations of a cluster.", registry=self._registry, buckets=BUCKETS_S
        )
        self._errors = Counter(ERRORS, "Failed reconciliations, which are retried.", registry=self._registry)
        self._leader = Gauge(LEADER, "Whether this operator is the leader.", registry=self._registry)
        self._registry.register(_Conditions(clusters))
        paused = Gauge(PAUSED, "Clusters with spec.paused.", registry=self._registry)
        paused.set_function(lambda: len([body for body in clusters if (body.get("spec") or {}).get("paused")]))
        Gauge(MISLABELED, "Nodes whose owner labels are out of date.", registry=self._registry).set_function(mislabeled)
        self._registry.register(_Services(assignments))

    def follow(self, leading: Callable[[], bool]) -> None:
        """Set the callback for the leader metric, which is 0 until then."""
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
    def __init__(self, clusters: Collection[Body]) -> None:
        self._clusters = clusters

    def collect(self) -> Iterable[Metric]:
        """Return a series for every condition and status, including those without clusters."""
        conditions = (c for body in self._clusters for c in (body.get("status") or {}).get("conditions") or ())
        counted = collections.Counter((condition.get("type"), condition.get("status")) for condition in conditions)
        family = GaugeMetricFamily(CLUSTERS, "Clusters by condition.", labels=("condition", "status"))
        for kind in ConditionType:
            for status in STATUSES:
                family.add_metric((kind.value, status), counted[kind.value, status])
        return [family]


class _Services(Collector):
    def __init__(self, assignments: Callable[[], Iterable[Assignment]]) -> None:
        self._assignments = assignments

    def collect(self) -> Iterable[Metric]:
        """Return a series for every state, including those without Services."""
        states = [_state(assignment) for assignment in self._assignments()]
        family = GaugeMetricFamily(SERVICES, "Services of type LoadBalancer by state.", labels=("state",))
        for state in ("Served", "Refused", "Pending"):
            family.add_metric((state,), states.count(state))
        return [family]


def _state(assignment: Assignment) -> str:
    if assignment.addresses:
        return "Served"
    return "Refused" if assignment.rejection else "Pending"
