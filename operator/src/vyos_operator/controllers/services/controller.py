"""Gives shared addresses to the Services of type LoadBalancer.

Watches: Services, Namespaces, VyosClusters, the members' ConfigMaps, and the assessment of each cluster. Plans:
`load_balancer.plan`, `ignored` and `outages`. Writes: the status of Services, and Events about them.
"""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import logging
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from vyos_api.status import interruptions
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.controller import ClusterController
from vyos_operator.controllers.cluster.plan import Assessment
from vyos_operator.controllers.controller import Controller, collect
from vyos_operator.controllers.services import ignored, load_balancer, outages, service_events
from vyos_operator.controllers.services.ignored import IntendedService
from vyos_operator.controllers.services.load_balancer import Assignment, Groups, Service, ServicesPlan
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Cache, ObjectKey
from vyos_operator.kube.kube_client import ApiError, KubeClient, NotFound
from vyos_operator.kube.resources import Body, ResourceWatch
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.settings import Settings

logger = logging.getLogger(__name__)

ALL = "Services"
"""The only item of the queue, because Services compete for ports."""


class _Pools(NamedTuple):
    """The address pools in one member's ConfigMap."""

    cluster: str | None
    uid: str
    generation: int
    groups: Groups

    @classmethod
    def parse(cls, body: Body) -> _Pools | None:
        config = manifests.config_of(body)
        if config is None:
            return None
        return cls(manifests.cluster_of(body), config.uid, config.generation, load_balancer.groups(config))


class ServiceController(Controller):
    """The controller of Services. Without `settings.services`, it only reports that it may not write."""

    def __init__(self, settings: Settings, cache: Cache, queue: WorkQueue, clusters: ClusterController) -> None:
        super().__init__(queue)
        self._settings = settings
        self._clusters = clusters
        self._intended: Mapping[ObjectKey, IntendedService] = {}
        self._interrupted: dict[str, frozenset[str]] = {}
        """The paths of the Services that a move would interrupt, by cluster."""
        self._outages: dict[str, outages.Outages] = {}
        """The Services that are down, by cluster."""
        if settings.services or settings.report_external_ips:  # each of them comes with the right to watch Services
            watch = ResourceWatch(resources.SERVICES)
            self._intended = cache.table(watch, ignored.of_body, lambda *_: self.enqueue_all()).rows
        if not settings.services:
            clusters.reviewers.append(lambda assessment: ignored.problems_while_disabled(assessment.running))
            return
        self._services = cache.table(
            ResourceWatch(resources.SERVICES), load_balancer.of_body, self._service_changed, index=lambda s: s.cluster
        )
        self._namespaces = cache.table(ResourceWatch(resources.NAMESPACES), _labels, self._namespace_changed)
        self._uids = cache.table(ResourceWatch(resources.CLUSTERS), manifests.uid_of, self._cluster_changed)
        self._freezes = cache.table(
            ResourceWatch(resources.CLUSTERS), load_balancer.freeze_of, lambda *_: self.enqueue_all()
        )
        self._pools = cache.table(
            ResourceWatch(resources.CONFIG_MAPS, settings.agent_namespace),
            _Pools.parse,
            lambda *_: self.enqueue_all(),
            index=lambda pools: pools.cluster,
        )
        # The members' configurations depend on the Services, so the cluster controller asks for them.
        clusters.local_services = lambda cluster: load_balancer.local_services(self._of_cluster(cluster))
        clusters.service_addresses.append(self._addresses_in_use)
        clusters.reviewers.append(self._review)

    def enqueue_all(self) -> None:
        """Enqueue the Services."""
        if self._settings.services or self._intended:
            self.queue.enqueue(ALL)

    def begin_leading(self) -> None:
        """Discard what earlier assessments have shown."""
        self._interrupted.clear()
        self._outages.clear()
        super().begin_leading()

    def assignments(self) -> Iterable[Assignment]:
        """Return the addresses that each Service should have."""
        return load_balancer.assign(*self._inputs(self._services.rows.values())) if self._settings.services else ()

    def plan(self, now: datetime.datetime) -> ServicesPlan:
        """Plan the addresses and the Events of all Services."""
        instance = self._settings.instance
        if not self._settings.services:
            return ServicesPlan(events=tuple(ignored.events_while_disabled(self._intended.values(), now, instance)))
        plan = load_balancer.plan(*self._inputs(self._services.rows.values()), now, instance)
        events = [*plan.events, *ignored.events(self._intended.values(), now, instance)]
        for service in self._services.rows.values():
            if service.path in self._interrupted.get(service.cluster, ()):
                events.append(service_events.event(service, service_events.NO_POD_ON_STANDBY, now, instance))
            outage = self._outages.get(service.cluster, {}).get(service.path)
            if outage is not None and outage.due <= now:
                occasion = outage.occasion(now)
                events.append(service_events.event(service, service_events.SERVICE_DOWN, now, instance, occasion))
        return ServicesPlan(plan.writes, tuple(events))

    async def reconcile(self, name: str, api: KubeClient, now: datetime.datetime) -> float | None:
        """Write the status of each Service, replacing any addresses that another controller wrote."""
        plan = self.plan(now)
        errors = list[ApiError]()
        for assignment in plan.writes:
            service = assignment.service
            # With the uid, the patch is rejected if another Service has replaced this one.
            meta = {"namespace": service.namespace, "name": service.name, "uid": service.uid}
            status = {"loadBalancer": {"ingress": list(assignment.ingress) or None}}
            with collect(errors), contextlib.suppress(NotFound):  # deleted meanwhile
                await api.patch(resources.SERVICES, {"metadata": meta, "status": status}, sub="status")
                logger.info("Service %s: addresses: %s", service.path, ", ".join(assignment.addresses) or "none")
        await api.send_events(plan.events)
        if errors:
            raise errors[0]
        pending = (outage.due for of_cluster in self._outages.values() for outage in of_cluster.values())
        return min(((due - now).total_seconds() for due in pending if due > now), default=None)

    def waiting_clusters(self, now: datetime.datetime) -> Collection[str]:
        """Return the clusters of the Services whose status is out of date."""
        return {assignment.service.cluster for assignment in self.plan(now).writes}

    def _review(self, assessment: Assessment) -> Iterable[Problem]:
        """Record the Services that are down, or that a move would interrupt. The members report that themselves."""
        groups = assessment.health.groups.values() if assessment.health else ()
        paths = frozenset(path for group in groups for path in interruptions.services(group))
        if paths != self._interrupted.get(assessment.name, frozenset()):
            self._interrupted[assessment.name] = paths
            self.enqueue_all()
        before = self._outages.get(assessment.name, {})
        present = outages.update(before, assessment)
        if present != before:
            self._outages[assessment.name] = present
            self.enqueue_all()
        return ()

    def _cluster_changed(self, key: ObjectKey, *_: str | None) -> None:
        self._interrupted.pop(key.name, None)
        self._outages.pop(key.name, None)
        self.enqueue_all()

    def _addresses_in_use(self, cluster: str) -> Iterable[str]:
        for assignment in self._of_cluster(cluster):
            yield from assignment.addresses

    def _of_cluster(self, cluster: str) -> Iterable[Assignment]:
        return load_balancer.assign(*self._inputs(self._services.of(cluster)))

    def _inputs(self, services: Iterable[Service]) -> tuple[list[Service], dict[str, Groups | None]]:
        """Return the Services with the labels of their namespaces, and the groups of all clusters."""
        labeled = [
            dataclasses.replace(service, namespace_labels=labels)
            for service in services
            if (labels := self._namespaces.get(service.namespace)) is not None
        ]
        return labeled, {key.name: self._groups(key.name) for key in self._uids.rows} if labeled else {}

    def _groups(self, cluster: str) -> Groups | None:
        """Return the groups in the newest configuration of a cluster's members; None if there is none."""
        current = [pools for pools in self._pools.of(cluster) if pools.uid == self._uids.get(cluster)]
        if not current:
            return None
        newest = max(current, key=lambda pools: pools.generation)
        return {name: pool._replace(freeze=self._freezes.get(cluster)) for name, pool in newest.groups.items()}

    def _service_changed(self, key: ObjectKey, before: Service | None, after: Service | None) -> None:
        self.enqueue_all()
        self._clusters.watches.enqueue(service.cluster for service in (before, after) if service is not None)

    def _namespace_changed(self, key: ObjectKey, *_: Mapping[str, str] | None) -> None:
        self.enqueue_all()
        services = self._services.rows.values()
        self._clusters.watches.enqueue(service.cluster for service in services if service.namespace == key.name)


def _labels(body: Body) -> Mapping[str, str]:
    return body["metadata"].get("labels") or {}
