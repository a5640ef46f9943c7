"""Start, connect and stop the loops of kube-sync.

    ConfigMaps -> Informer -> SharedState -> Configurer -> heartbeat daemon
    heartbeat daemon -> ReportListener -> SharedState -> Publisher -> status of the VyosClusters

If a loop fails, the process ends and the kubelet restarts it. The daemon is not affected.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Mapping

from vyos_agent.kube_sync import desired
from vyos_agent.kube_sync.api.cluster_cache import Clusters
from vyos_agent.kube_sync.api.deletions import Deletions
from vyos_agent.kube_sync.api.informer import Informer
from vyos_agent.kube_sync.api.kube_client import Api, WatchedKind, WatchedObject
from vyos_agent.kube_sync.configurer import Configurer
from vyos_agent.kube_sync.loop_activity import LoopActivity, probes
from vyos_agent.kube_sync.metrics import MetricsPage
from vyos_agent.kube_sync.settings import Settings
from vyos_agent.kube_sync.state import SharedState, now_ms
from vyos_agent.kube_sync.status import lease_renewal, report_listener
from vyos_agent.kube_sync.status.status_publisher import Publisher
from vyos_agent.kube_sync.witness import WitnessClient
from vyos_agent.metrics.daemon_page import CONTENT_TYPE
from vyos_agent.metrics.http_server import Response, Server
from vyos_api import names
from vyos_api.keys import sealed_keys

logger = logging.getLogger(__name__)

STUCK_MS = 120_000
"""A loop that has reported no activity for this time is stuck. Loops wait for at most 30 s, or for the time between two
lists."""
STOP_MS = 10_000
"""How long to wait after SIGTERM for the daemon in the same pod, so that its last report reaches the status."""
LAST_WRITE_MS = 2_000
LISTEN_AGAIN_S = 30.0
"""Delay before trying again to listen on the address for /metrics, which may not exist yet."""


class KubeSync:
    """The kube-sync of one node."""

    def __init__(self, settings: Settings, api: Api) -> None:
        self._settings = settings
        self._api = api
        self.shared = SharedState()
        self._my_config_maps: Mapping[str, WatchedObject] | None = None
        """This node's ConfigMaps by cluster; None until the first complete list."""
        self._deletions = Deletions(api, self.shared, settings.relist_s, self._decode)
        self._clusters = Clusters(api, settings.node, self.shared.changed, self._deletions.is_deleted)
        activity = LoopActivity()
        idle_ms = max(STUCK_MS, 2 * settings.relist_s * 1000)
        socket = settings.control_socket
        node = settings.node
        self._listener = report_listener.ReportListener(self.shared, socket, activity.add("report", STUCK_MS))
        self._configurer = Configurer(self.shared, self._clusters, node, socket, activity.add("configure", STUCK_MS))
        # This key is never stored. After a restart, the operator encrypts the heartbeat keys again for the new key.
        self._private_key = sealed_keys.new_private_key()
        public_key = sealed_keys.public_key(self._private_key)
        mark_active = activity.add("publish", idle_ms)
        self._publisher = Publisher(self.shared, self._clusters, node, public_key, settings.relist_s, mark_active)
        mark_active = activity.add(WatchedKind.CONFIG_MAP.value, idle_ms)
        self._informer = Informer(
            api, WatchedKind.CONFIG_MAP, settings.relist_s, self._config_maps, mark_active, self._read_again
        )
        self._witness = WitnessClient(
            self.shared, api, node, socket, settings.relist_s, lambda name: activity.add(name, idle_ms)
        )
        self._metrics = MetricsPage(socket, self.shared, api.counts)
        pages = {b"/metrics": self._page}
        self._health = Server(probes(activity, lambda: self.shared.ready) | pages)
        self._public = Server(pages)  # separate, so that scrapers on the LAN cannot use up the kubelet's connections

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set and the daemon's last report is published, or until a loop fails."""
        async with asyncio.TaskGroup() as group:
            renewal = lease_renewal.run(
                self.shared, self._api, self._settings.node, self._settings.control_socket, self._publisher.can_publish
            )
            tasks = [
                group.create_task(self._listener.run(), name="report"),
                group.create_task(self._configurer.run(), name="configure"),
                group.create_task(self._publisher.run(), name="publish"),
                group.create_task(renewal, name="renew"),
                group.create_task(self._witness.run(), name="witness"),
                group.create_task(self._deletions.run(), name="deletions"),
                group.create_task(self._informer.run(), name=WatchedKind.CONFIG_MAP.value),
            ]
            if self._settings.health_port:
                tasks.append(group.create_task(self._health.serve(self._settings.health_port), name="health"))
            if self._settings.metrics_address:
                tasks.append(group.create_task(self._serve_metrics(), name="metrics"))
            await stop.wait()
            await self._publish_last_report()
            for task in tasks:
                task.cancel()

    async def _page(self) -> Response:
        return 200, await self._metrics.page(), CONTENT_TYPE

    async def _serve_metrics(self) -> None:
        address = self._settings.metrics_address
        port = self._settings.metrics_port
        while True:
            try:
                await self._public.serve(port, address)
            except OSError as error:
                logger.warning("METRICS_ADDRESS: no metrics on %s port %d: %s; trying again", address, port, error)
            await asyncio.sleep(LISTEN_AGAIN_S)

    async def _publish_last_report(self) -> None:
        """Wait at most STOP_MS for the daemon's last report, and publish it."""
        logger.info("stopping")
        end_ms = now_ms() + STOP_MS
        while self.shared.connected and now_ms() < end_ms:
            await self.shared.changed.wait(self.shared.changed.version, end_ms - now_ms())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LAST_WRITE_MS / 1000):
                await self._publisher.caught_up(self.shared.changed.version)

    def _read_again(self) -> None:
        """Compare the status with the report again: the API server may have been restored from a backup."""
        self._clusters.invalidate(self.shared.configs or ())
        self.shared.changed.notify()

    def _config_maps(self, objects: Mapping[str, WatchedObject], _list_version: str) -> None:
        node = self._settings.node
        mine = {}
        for watched in objects.values():
            cluster = watched.labels.get(names.LABEL_CLUSTER)
            if cluster and watched.name == names.config_map(cluster, node):
                mine[cluster] = watched
        self._my_config_maps = mine
        self._decode()

    def _decode(self) -> None:
        """Decode this node's ConfigMaps into the shared state, and wake the loops if that has changed."""
        if self._my_config_maps is None:
            return
        node = self._settings.node
        mine = self._deletions.without_garbage(self._my_config_maps)
        configs = {cluster: desired.config_of(watched.labels, watched.data, node) for cluster, watched in mine.items()}
        keys = {
            cluster: desired.keys_of(config, mine[cluster].data, self._private_key)
            for cluster, config in configs.items()
            if isinstance(config, desired.PartialNodeConfig)
        }

        before = self.shared.configs or {}
        if self.shared.configs is None or (configs, keys) != (before, self.shared.keys):
            changed = [cluster for cluster in {*before, *configs} if before.get(cluster) != configs.get(cluster)]
            self._clusters.invalidate(changed)
            self.shared.configs = configs
            self.shared.keys = keys
            self.shared.changed.notify()
