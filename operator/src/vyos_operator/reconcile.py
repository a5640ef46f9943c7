"""Reconciliation: read a VyosCluster from the cache, write a ConfigMap for each member, and update the status.

`plan.plan_for` makes all decisions, without I/O. If a function here raises an exception, the work queue retries it.
"""

from __future__ import annotations

import contextlib
import datetime
import logging
from collections.abc import Iterator

from vyos_api import names
from vyos_api.runtime.log_format import ClusterLogger
from vyos_operator import manifests
from vyos_operator.kube import cache, resources
from vyos_operator.kube.cache import Store
from vyos_operator.kube.kube_client import ApiError, KubeClient, Overloaded
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.observed import Plan
from vyos_operator.plan import plan_for

logger = logging.getLogger(__name__)


async def reconcile(name: str, store: Store, api: KubeClient, queue: WorkQueue) -> None:
    """Reconcile one item of the work queue: a VyosCluster, or objects that all clusters share."""
    now, requeue_s = datetime.datetime.now(datetime.UTC), None
    match name:
        case cache.SERVICES:
            await _reconcile_services(store, api, now)
        case cache.POLICY:
            await apply_plan(name, store.policy_plan(), store, api)
        case cache.LABELS:
            await api.label_nodes(store.label_changes(), store)
        case cache.ROLLOUT:
            protection = store.protection_plan(now)
            for patch in protection.patches:
                await api.patch_pod_status(patch, store)
            requeue_s = protection.requeue_s
        case _:
            requeue_s = await reconcile_cluster(name, store, api, now)
    if requeue_s is not None:
        queue.enqueue(name, delay_s=requeue_s)


async def reconcile_cluster(name: str, store: Store, api: KubeClient, now: datetime.datetime) -> float | None:
    """Reconcile a VyosCluster. Return the seconds after which to do so again, or None to wait for a change."""
    world = store.world(name, now)
    if world is None:  # deleted: the garbage collector removes its ConfigMaps
        return None
    plan = plan_for(world)
    if plan.unreadable_status:
        ClusterLogger(logger, name).warning("the status cannot be read, so keys, status and Events stay unchanged")
    store.record_plan(name, plan)  # before any request, so that no other worker assigns the same address
    if plan.verify_uid is not None and not await api.cluster_exists(name, plan.verify_uid):
        logger.warning("VyosCluster %s was deleted, but the watch missed the event", name)
        store.drop(resources.CLUSTERS, None, name, plan.verify_uid)
    else:
        await apply_plan(name, plan, store, api)
    return plan.requeue_s


async def apply_plan(name: str, plan: Plan, store: Store, api: KubeClient) -> None:
    """Write the objects, Events and status of a plan. A rejected write is raised only after the status is updated."""
    errors: list[ApiError] = []
    try:
        for body in plan.apply:
            # If the write of the witness Lease fails, write no ConfigMap. Otherwise, a member with an outdated list of
            # voters could get the vote (docs/protocol.md [QUORUM-12]).
            is_witness = body["kind"] == resources.LEASES.name and manifests.node_of_lease(body) is None
            with contextlib.nullcontext() if is_witness else _collect(errors):
                await api.apply(body, store)
        for ref in plan.delete:
            with _collect(errors):
                await api.delete(ref, store)
        for manager in plan.prune:
            with _collect(errors):
                await api.apply_status(name, None, manager, store)
    except ApiError as error:
        if isinstance(error, Overloaded) and error.status != 500:  # a failing admission webhook also causes a 500
            raise
        errors.append(error)
    await api.send_events(plan.events)
    if plan.status is not None:
        with _collect(errors):
            await api.apply_status(name, plan.status, names.OPERATOR_MANAGER, store)
    if errors:
        raise errors[0]


async def _reconcile_services(store: Store, api: KubeClient, now: datetime.datetime) -> None:
    plan = store.services_plan(now)
    errors: list[ApiError] = []
    for assignment in plan.writes:
        with _collect(errors):
            await api.patch_service_status(assignment, store)
    await api.send_events(plan.events)
    if errors:
        raise errors[0]


@contextlib.contextmanager
def _collect(errors: list[ApiError]) -> Iterator[None]:
    """Append an ApiError to `errors` instead of raising it, unless the API server is overloaded."""
    try:
        yield
    except Overloaded:
        raise
    except ApiError as error:
        errors.append(error)
