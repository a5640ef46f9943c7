"""Creates the controllers, and runs their queues."""

from __future__ import annotations

import asyncio
import datetime
import functools
from collections.abc import Awaitable, Callable

from vyos_operator.controllers.cluster.controller import ClusterController
from vyos_operator.controllers.controller import Controller
from vyos_operator.controllers.denied_writes import DeniedWrites
from vyos_operator.controllers.external_ips import ExternalIpController
from vyos_operator.controllers.owner_labels import OwnerLabelController
from vyos_operator.controllers.rollout.controller import RolloutController
from vyos_operator.controllers.services.controller import ServiceController
from vyos_operator.kube.cache import Cache
from vyos_operator.kube.kube_client import KubeClient
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.settings import Settings


class Manager:
    """The controllers of this process, each with its own queue."""

    def __init__(self, settings: Settings, cache: Cache, new_queue: Callable[[], WorkQueue] = WorkQueue) -> None:
        self.clusters = ClusterController(settings, cache, new_queue())
        self.services = ServiceController(settings, cache, new_queue(), self.clusters)
        self.rollout = RolloutController(settings, cache, new_queue(), self.clusters)
        self.owner_labels = OwnerLabelController(settings, cache, new_queue(), self.clusters)
        self.external_ips = ExternalIpController(settings, cache, new_queue(), self.clusters)
        self._all: list[Controller] = [self.clusters, self.services, self.rollout, self.owner_labels, self.external_ips]
        self._denied_writes = {controller: DeniedWrites(controller, self.clusters) for controller in self._all}

    def enqueue_all(self) -> None:
        """Enqueue everything, in case a change was overlooked."""
        for controller in self._all:
            controller.enqueue_all()

    async def lead(self, api: KubeClient, timed: Callable[[Awaitable[None]], Awaitable[None]]) -> None:
        """Reconcile until cancelled. `timed` wraps each reconciliation."""

        def reconcile(controller: Controller, name: str) -> Awaitable[None]:
            return timed(self._reconcile(controller, name, api))

        api.begin_leading()
        async with asyncio.TaskGroup() as group:
            for controller in self._all:
                controller.begin_leading()
                group.create_task(controller.queue.run(functools.partial(reconcile, controller)))

    async def _reconcile(self, controller: Controller, name: str, api: KubeClient) -> None:
        now = datetime.datetime.now(datetime.UTC)
        with self._denied_writes[controller].attempt(now):
            requeue_s = await controller.reconcile(name, api, now)
        if requeue_s is not None:
            controller.queue.enqueue(name, delay_s=requeue_s)
