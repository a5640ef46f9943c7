"""Reconciles a VyosCluster.

Watches: see `ClusterWatches`. Plans: `plan.assess` and `plan.plan_for`. Writes: the key Secret, a ConfigMap for each
member, Leases, Events, and the status.

This controller knows no other. The others register with it, to read its assessments and to add their problems.
"""

from __future__ import annotations

import dataclasses
import datetime
import logging
import time
from collections.abc import Callable, Iterable
from http import HTTPStatus

from vyos_api import names
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.observed import Plan, World
from vyos_operator.controllers.cluster.plan import Assessment, assess, plan_for
from vyos_operator.controllers.cluster.redundancy import RedundancyEvents
from vyos_operator.controllers.cluster.spec.service_checks import LocalServices
from vyos_operator.controllers.cluster.watches import ClusterWatches
from vyos_operator.controllers.controller import Controller, collect
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Cache
from vyos_operator.kube.kube_client import ApiError, KubeClient, Overloaded
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.settings import Settings

logger = logging.getLogger(__name__)


class ClusterController(Controller):
    """The controller of VyosClusters. Its queue has their names."""

    def __init__(self, settings: Settings, cache: Cache, queue: WorkQueue) -> None:
        super().__init__(queue)
        self.watches = ClusterWatches(settings, cache, queue.enqueue)
        self.reviewers: list[Callable[[Assessment], Iterable[Problem]]] = []
        """Each gets every assessment of a cluster, and returns the problems that the status must show."""
        self.service_addresses: list[Callable[[str], Iterable[str]]] = []
        """Each returns the addresses that Services use, at least those of the named cluster."""
        self.local_services: Callable[[str], LocalServices] = lambda cluster: {}
        """Returns the named cluster's Services with externalTrafficPolicy Local."""
        self._cache = cache

    def enqueue_all(self) -> None:
        """Enqueue all clusters."""
        self.watches.enqueue(self.watches.histories)

    def begin_leading(self) -> None:
        """Discard the earlier plans, and give the agents time to renew their Leases."""
        for name, history in self.watches.histories.items():
            self.watches.reserve_addresses(name, frozenset())
            history.contradicted_since_s = None
            history.down = frozenset()
            history.redundancy = RedundancyEvents()
        self.watches.agent_leases.extend()
        super().begin_leading()

    def world(self, name: str, now: datetime.datetime) -> World | None:
        """Return everything that affects a cluster, including its Services; None if it does not exist."""
        world = self.watches.world(name, now)
        if world is None:
            return None
        with_services = self._groups_with_services(name)
        ready = self.watches.node_facts.ready
        favored = {
            group: tuple(member for member in members if member in ready)
            for group, members in with_services.items()
            if not ready.issuperset(members)
        }
        return dataclasses.replace(
            world, local_services=self.local_services(name), with_services=frozenset(with_services), favored=favored
        )

    def review(self, assessment: Assessment) -> list[Problem]:
        """Pass an assessment to the other controllers, and return their problems."""
        return [problem for reviewer in self.reviewers for problem in reviewer(assessment)]

    async def reconcile(self, name: str, api: KubeClient, now: datetime.datetime) -> float | None:
        """Write the objects, Events and status of a cluster. A denied write is raised only after the status says so."""
        world = self.world(name, now)
        if world is None:  # deleted: the garbage collector removes its ConfigMaps
            return None

        assessment = assess(world)
        problems = self.review(assessment)
        plan = plan_for(assessment, problems)
        self._record(name, plan)  # before any request, so that no other worker assigns the same address
        redundancy = self.watches.histories[name].redundancy
        redundancy_due_s = redundancy.observe(world, assessment.health, plan.status)
        if plan.verify_uid is not None and not await api.cluster_exists(name, plan.verify_uid):
            logger.warning("VyosCluster %s was deleted, but the watch missed the event", name)
            self._cache.drop(resources.CLUSTERS, None, name, plan.verify_uid)
            return None

        errors = await _write_objects(name, plan, api)
        with collect(errors):
            await self._remove_unpruned_entries(name, plan, api)
        if denials := [error.denial for error in errors if error.denial]:
            plan = plan_for(assessment, problems, denials)
        await api.send_events((*plan.events, *redundancy.recent(world)))
        if plan.status is not None:
            with collect(errors):
                await api.apply_status(name, plan.status, names.OPERATOR_MANAGER)
        if errors:
            raise errors[0]
        return min(filter(None, (plan.requeue_s, redundancy_due_s)), default=None)

    async def _remove_unpruned_entries(self, name: str, plan: Plan, api: KubeClient) -> None:
        """Remove the status entries of removed nodes that a compromised agent has given to another field manager."""
        cluster = self.watches.clusters.get(name) or {}
        entries = (cluster.get("status") or {}).get("nodes") or []
        kept = [entry for entry in entries if names.node_manager(entry["name"]) not in plan.prune]
        if kept != entries:
            metadata = {"name": name, "resourceVersion": cluster["metadata"]["resourceVersion"]}
            await api.patch(resources.CLUSTERS, {"metadata": metadata, "status": {"nodes": kept}}, sub="status")

    def _record(self, name: str, plan: Plan) -> None:
        """Remember what the next plan needs to know of this one, and reserve its addresses."""
        history = self.watches.histories[name]
        history.down = plan.down
        if not plan.contradicted:
            history.contradicted_since_s = None
        elif not history.contradicted_since_s:
            history.contradicted_since_s = time.monotonic()
        if plan.holds is not None:
            self.watches.reserve_addresses(name, plan.holds)

    def _groups_with_services(self, name: str) -> dict[str, tuple[str, ...]]:
        """Return the members of each group that serves a Service."""
        spec = self.watches.histories[name].rendering.spec
        served = {address for addresses_of in self.service_addresses for address in addresses_of(name)}
        groups = spec.groups if spec and served else ()
        return {group.name: group.members for group in groups if any(shared.ip in served for shared in group.addresses)}


async def _write_objects(name: str, plan: Plan, api: KubeClient) -> list[ApiError]:
    """Write and delete the objects of a plan. Returns the errors, but raises those of an overloaded API server."""
    errors: list[ApiError] = []
    try:
        for body in plan.apply:
            # If the write of the witness Lease fails, write no ConfigMap. Otherwise, a member with an outdated list of
            # voters could get the vote (docs/protocol.md [QUORUM-12]).
            is_witness = body["kind"] == resources.LEASES.name and manifests.node_of_lease(body) is None
            if is_witness:
                await api.apply(body)
            else:
                with collect(errors):
                    await api.apply(body)
        for ref in plan.delete:
            with collect(errors):
                await api.delete(ref)
        for manager in plan.prune:
            with collect(errors):
                await api.apply_status(name, None, manager)
    except ApiError as error:
        if isinstance(error, Overloaded) and error.status != HTTPStatus.INTERNAL_SERVER_ERROR:
            raise
        errors.append(error)  # a failing admission webhook also causes a 500
    return errors
