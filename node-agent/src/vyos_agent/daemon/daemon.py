"""Serve a set of clusters: start, update and stop them as their configurations come and go.

`configure` takes the complete set: clusters that are missing from it are stopped, new ones are started, and unchanged
ones are not interrupted. A cluster whose new configuration is rejected keeps the old one. Each cluster has a
`Supervisor`, and the daemon calls a cluster only through it, so that an error in one does not affect the others.

Configurations have three sources: kube-sync, a manifest file, and the state directory, which has what kube-sync sent
to the previous run. `program.py` creates the daemon, and `control/handlers.py` passes the requests to it.

A cluster that is no longer wanted is *leaving* while it hands over its groups, which may take seconds. All others are
*staying*. `configure` waits for a leaving cluster only if a wanted one needs its addresses or other resources.
Dictionaries of clusters are keyed by the cluster ID, a hash of the cluster's name.

A configuration that needs a lock of another process waits in `WaitingConfigs`.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Collection, Coroutine, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from vyos_agent.core.events import Forced
from vyos_agent.daemon import force_targets, leftovers, shared_resources
from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.config import admission, configure_request
from vyos_agent.daemon.config.configure_request import DesiredCluster, DesiredClusters, RejectedCluster
from vyos_agent.daemon.host import verdict_hook
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.host.unit_ledger import SavedUnits
from vyos_agent.daemon.kernel.addresses.interface_lookup import InterfaceFinder
from vyos_agent.daemon.kernel.retry import NFTABLES_MAX_MS, Retry
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process import clock
from vyos_agent.daemon.process.object_locks import ObjectLocks
from vyos_agent.daemon.process.paced_commands import PacedCommands
from vyos_agent.daemon.process.realtime import ProcessTuning
from vyos_agent.daemon.reports import DaemonReports
from vyos_agent.daemon.saved_configs import SavedConfigs
from vyos_agent.daemon.self_check import SelfCheck
from vyos_agent.daemon.state_store import StateStore
from vyos_agent.daemon.supervisor import DaemonPorts, Supervisor, named
from vyos_agent.daemon.system import LINUX, System
from vyos_agent.daemon.transport.link_state import watched
from vyos_agent.daemon.waiting_configs import WaitingConfig, WaitingConfigs
from vyos_agent.daemon.witness import WitnessQueue
from vyos_agent.guardian.plan import PLANS_MAX, ReleasePlans
from vyos_agent.netlink.nft_messages import UNSUPPORTED
from vyos_api.names import FILE_UID
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import Force

logger = logging.getLogger(__name__)

CLUSTERS_MAX = PLANS_MAX
"""Maximum number of clusters on a node. Each needs one of the guardian's release plans."""
CONFIRM_S = 30.0
"""How long the daemon in a new pod waits for kube-sync before it serves the clusters in its state directory."""


class Daemon:
    """The clusters of this process. Call `start` once, `configure` for each change, and `stop` once."""

    def __init__(
        self,
        node: str,
        state: StateStore,
        *,
        keep_configs: bool = True,
        services: HostServices | None = None,
        hooks: Path | None = None,
        plans: ReleasePlans | None = None,
        system: System = LINUX,
    ) -> None:
        """With `keep_configs`, configurations are saved in the state directory for the next start. Without it, the
        daemon is assumed to run directly on the router with a manifest, and runs programs as child processes.

        `services` decides which host services clusters may use. `hooks` is the directory of the hooks. `plans` is the
        memory that this process shares with its guardian.
        """
        clock.SOURCE.set(system.clock)
        self.node = node
        self.broken: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Completed with the error if the process cannot continue."""
        self.tuning = ProcessTuning()
        self.witness = WitnessQueue()
        self.file_unread = False
        """Whether there is an initial manifest that has not been read. It may have a cluster that Kubernetes lacks."""
        self._previous_file: DesiredCluster | None = None
        """The cluster that `warn_of_secret` got last."""
        self._state = state
        self._self_check = SelfCheck(node, state, self.tuning)
        self._saved_configs = SavedConfigs(node, state)
        self._saved: tuple[DesiredCluster, ...] = ()
        """The clusters in the state directory, until kube-sync confirms them."""
        self._keep_configs = keep_configs
        self._supervisors: dict[bytes, Supervisor] = {}
        self._leaving: dict[bytes, asyncio.Task[None]] = {}
        """The task of each cluster that is stopping. Stopping takes seconds if a host service is slow."""
        self._rejected: tuple[RejectedCluster, ...] = ()
        """The clusters of the latest `configure` request that failed validation."""
        self._lock = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_host_shutting_down = False
        self._swept = False
        """Whether `sweep` has removed the leftovers of the previous run."""
        self._sweep_retry = Retry(logger, NFTABLES_MAX_MS)
        self._object_locks = ObjectLocks(system.lock)
        self._waiting = WaitingConfigs(self._object_locks, self._lock, self._spawn, self._retry_waiting)
        self._shared = shared_resources.create(
            system,
            state,
            services=services or HostServices(),
            hooks=hooks,
            plans=plans or ReleasePlans(),
            witness=self.witness,
            has_child_processes=not keep_configs,
            record_lag=self.tuning.record_lag,
            on_links=self._links_changed,
            on_setting=self._setting_changed,
            on_crash=self._fail,
        )
        self._commands = PacedCommands[Supervisor](
            self._shared.pace, lambda supervisor, forced: supervisor.call(Cluster.force, forced)
        )
        self._finder = InterfaceFinder()
        self._shared.addresses.listeners.add(self._addresses_changed)
        self.reports = DaemonReports(
            node,
            self._supervisors,
            self._rejections,
            shared=self._shared,
            saved_configs=self._saved_configs,
            self_check=self._self_check,
            tuning=self.tuning,
        )
        self._ports = DaemonPorts(
            spawn=self._spawn,
            capacity_error=self._capacity_error,
            applied=self._save,
            changed=self.reports.changed,
            is_host_shutting_down=lambda: self._is_host_shutting_down,
        )

    # -- lifecycle

    def start(self) -> None:
        """Start watching interfaces and addresses. Raises OSError."""
        self._state.start()
        self._shared.services.restorer.load(self._state.units(), self._save_units)
        self._shared.start(self._spawn)
        self._spawn(verdict_hook.watch(self._shared.hooks, lambda: self.reports.status(None, 0), self.reports.history))

    def start_self_check(self) -> None:
        """Start the periodic check of this process's disk, CPU limit and scheduling."""
        changed = self.reports.changed
        self._spawn(
            self._self_check.watch(lambda: [supervisor.desired.config for supervisor in self._running()], changed)
        )

    async def resume(self, pod: str | None = None) -> None:
        """Serve the clusters in the state directory until they are configured again.

        `pod` is the UID of this pod, if the API server has created it. A new pod may belong to a new installation, so
        it serves only the clusters that kube-sync confirms, unless that takes too long.
        """
        wanted = self._saved_configs.read()
        if pod is not None and self._state.is_new_pod(pod):
            self._saved = wanted
            self._spawn(self._resume_unconfirmed())
        else:
            await self._configure(DesiredClusters(wanted, ()))

    async def _resume_unconfirmed(self) -> None:
        await asyncio.sleep(CONFIRM_S)
        if self._saved:
            logger.warning("kube-sync has sent nothing for %.0f s: serving the saved clusters", CONFIRM_S)
            await self._configure(DesiredClusters(self._saved, ()))

    def _with_saved(self, request: DesiredClusters) -> DesiredClusters:
        """Add saved clusters to the first request if it names them without a configuration. Forget the others."""
        saved = self._saved
        self._saved = ()
        mentioned = {entry.uid for entry in request.unchanged} | {entry.uid for entry in request.rejected}
        configured = {entry.uid for entry in request.clusters}
        confirmed = []
        for desired in saved:
            if desired.uid in configured:
                continue
            if desired.uid in mentioned:
                confirmed.append(desired)
            else:
                self._state.forget(desired.core.cluster_id)
        return dataclasses.replace(request, clusters=(*request.clusters, *confirmed))

    def takes_file(self, desired: DesiredCluster) -> bool:
        """Return whether a cluster's manifest applies, which it does until Kubernetes configures the cluster here."""
        cluster_id = desired.core.cluster_id
        if cluster_id in self._supervisors and not self._supervisors[cluster_id].desired.from_file:
            self._state.retire_manifest(cluster_id)
        return not self._state.is_manifest_retired(cluster_id)

    def set_host_shutdown(self, has_begun: bool) -> None:
        """Hand the groups over because the host shuts down, or serve them again because it has not."""
        self._is_host_shutting_down = has_begun
        self._spawn(self._apply_again())

    async def _apply_again(self) -> None:
        with self._shared.pace.deadline():
            await self._shared.pace.run_each([supervisor.apply_again for supervisor in self._staying().values()])

    async def stop(self) -> None:
        """Leave all clusters and end every thread, within a bounded time."""
        with self._shared.pace.deadline():  # before the lock, which an edit holds while it waits for its turn
            async with self._lock:
                stops = [supervisor.stop for supervisor in self._staying().values()]
                await asyncio.gather(*self._leaving.values(), self._shared.pace.run_each(stops))
                self._supervisors.clear()
                self._waiting.clear()
        self._sweep_retry.end()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._shared.close()
        self._object_locks.hold(())
        await asyncio.to_thread(self._state.stop)
        self.broken.cancel()

    # -- the set of clusters

    async def configure(self, request: DesiredClusters) -> tuple[RejectedCluster, ...]:
        """Serve exactly these clusters. Returns those that were rejected, or that do not run as requested."""
        self._saved_configs.note_configured(request.clusters)
        if not request.from_file:
            self._saved_configs.forget_deleted(request)
        return await self._configure(request)

    async def _configure(self, request: DesiredClusters) -> tuple[RejectedCluster, ...]:
        async with self._lock:
            listed_units = self._shared.services.restorer.ledger.listed
            request = configure_request.reject_shared_units(request, [*self.running, *self._saved], listed_units)
            request = self._with_saved(request)
            was_rejected = {rejection.cluster for rejection in self._rejections()}
            previous = {cluster_id: supervisor.desired for cluster_id, supervisor in self._supervisors.items()}
            self._finder.keep({desired.config.cluster for desired in (*request.clusters, *previous.values())})

            # Determine what should run.
            unchanged = {
                cluster_id: previous[cluster_id]
                for cluster_id in self._staying()
                if request.keeps(previous[cluster_id])
            }
            located = await self._located(request.clusters)
            wanted = unchanged | {desired.core.cluster_id: desired for desired in located}
            wanted = admission.without_shared_targets(wanted, previous)
            targets = configure_request.node_targets(wanted.values())

            # Leave the other clusters, but spare those that may be missing only because their entry is invalid.
            missing = self._staying().keys() - wanted.keys()
            spared = {
                cluster_id: previous[cluster_id]
                for cluster_id in missing
                if admission.may_concern(request.rejected, previous[cluster_id])
            }
            self._update_ledger(request, (wanted | spared).values())
            for cluster_id in missing - spared.keys():
                self._leaving[cluster_id] = self._spawn(self._leave(cluster_id))
            await self._await_conflicting(wanted.values())

            conflicts, waiting = await self._admit(wanted, spared | unchanged, targets)

            # Clean up what is no longer used, and report.
            await self._track()
            if not self.file_unread:  # the manifest's cluster may adopt its objects from the previous run
                await self.sweep()
            self._rejected = (*request.rejected, *conflicts)
            self._waiting.record_request(request, waiting)
            self._log_rejections(was_rejected)
            self.reports.changed()
            return self._rejections()

    async def _admit(
        self, wanted: Mapping[bytes, DesiredCluster], kept: Mapping[bytes, DesiredCluster], targets: Mapping[str, str]
    ) -> tuple[list[RejectedCluster], dict[bytes, WaitingConfig]]:
        """Start or update each wanted cluster that can run now.

        Returns those that conflict with a `kept` configuration or the heartbeat `targets`, and those that must wait.
        """
        await self._track(wanted.values())
        lock_errors = {cluster_id: self._object_locks.take(desired.core) for cluster_id, desired in wanted.items()}
        held_back = {
            cluster_id: supervisor.desired
            for cluster_id, supervisor in self._supervisors.items()
            if lock_errors.get(cluster_id)
        }
        conflicts = []
        waiting = {}
        for cluster_id, desired in wanted.items():
            if error := admission.conflict(desired, kept, targets):
                conflicts.append(configure_request.reject(desired, error))
            elif error := lock_errors[cluster_id] or admission.conflict(desired, held_back, {}):
                rejection = configure_request.reject(desired, error)
                waiting[cluster_id] = WaitingConfig(desired, rejection, needs_lock=bool(lock_errors[cluster_id]))
            else:
                await self._serve(desired)
        return conflicts, waiting

    async def _serve(self, desired: DesiredCluster) -> None:
        cluster_id = desired.core.cluster_id
        if cluster_id not in self._supervisors:
            self._supervisors[cluster_id] = Supervisor(desired, self._shared, self._ports)
        elif self._supervisors[cluster_id].desired.from_file and not desired.from_file:
            log = ClusterLogger(logger, desired.config.cluster)
            log.info("Kubernetes has taken over: the file no longer applies")
            self._state.retire_manifest(cluster_id)
        elif self._supervisors[cluster_id].desired.core != desired.core:
            await self._shared.pace.await_room()  # the edit may be a cordon, which moves the groups of all clusters
        await self._supervisors[cluster_id].configure(desired)

    def _rejections(self) -> tuple[RejectedCluster, ...]:
        of_supervisors = (supervisor.rejection for supervisor in self._staying().values())
        return (*self._rejected, *self._waiting.rejections, *filter(None, of_supervisors))

    def _log_rejections(self, was_rejected: set[str]) -> None:
        """Log the present rejections, and the end of those of the clusters in `was_rejected`."""
        rejections = self._rejections()
        for rejection in rejections:
            ClusterLogger(logger, rejection.cluster or "?").error("configuration rejected: %s", rejection.message)
        for cluster in sorted(was_rejected - {rejection.cluster for rejection in rejections}):
            ClusterLogger(logger, cluster or "?").info("the configuration is no longer rejected")

    def _update_ledger(self, request: DesiredClusters, staying: Collection[DesiredCluster]) -> None:
        """Record which systemd units each cluster lists. One that none lists is restored to its earlier state.

        This comes before a cluster leaves, so that it does not stop such a unit.
        """
        ledger = self._shared.services.restorer.ledger
        for desired in staying:
            ledger.list_units(desired.config.cluster, desired.core)
        for cluster in ledger.listed.keys() - {desired.config.cluster for desired in staying}:
            if not self._keep_configs and request.clusters:  # the manifest has replaced that cluster
                ledger.unlist_missing(cluster, request.clusters[0].core)
            elif cluster in self.cluster_names or not self.file_unread:
                ledger.unlist(cluster, request.unlisted_units.get(cluster, ()))

    def _save_units(self, units: SavedUnits) -> None:
        self._state.save_units(units)
        self.reports.changed()

    def warn_of_secret(self, desired: DesiredCluster) -> None:
        """Log the warning about a manifest's secret, unless the previous manifest had the same one and secret."""
        previous = self._previous_file
        self._previous_file = desired
        is_repeat = previous and previous.keys == desired.keys and previous.secret_warning == desired.secret_warning
        if desired.secret_warning and not is_repeat:
            logger.warning("%s", desired.secret_warning)

    def reject_file(self, message: str) -> None:
        """Log that the manifest is invalid, and report that for its cluster until the next `configure`."""
        # One record has all errors, because the log's rate limit would drop some of many records.
        logger.error(
            "the file is invalid; the previous configuration stays in use: %s", "; ".join(message.splitlines())
        )
        running = {cluster_id: supervisor.desired for cluster_id, supervisor in self._staying().items()}
        configs = self._waiting.configs | running
        self._rejected = (
            *(rejection for rejection in self._rejected if rejection.uid != FILE_UID),
            *(configure_request.reject(desired, message) for desired in configs.values() if desired.from_file),
        )
        self.reports.changed()

    async def sweep(self) -> None:
        """After the first configuration, remove the kernel objects that no cluster uses, because they never expire."""
        if not self._swept and not self._saved:
            self._swept = True
            await self._remove_leftovers()

    async def _remove_leftovers(self) -> None:
        clusters = [supervisor.cluster for supervisor in self._staying().values() if supervisor.cluster is not None]
        try:
            await leftovers.remove(self._shared, self._object_locks, clusters, lambda: self.cluster_names)
            self._sweep_retry.end()
        except OSError as error:
            if error.errno not in UNSUPPORTED:  # without nftables, there is no fence
                self._sweep_retry.failed(f"cannot sweep: {error}", lambda: self._spawn(self._remove_leftovers()))

    @property
    def running(self) -> list[DesiredCluster]:
        """The configurations of the clusters that are being served."""
        return [supervisor.desired for supervisor in self._staying().values()]

    @property
    def cluster_names(self) -> frozenset[str]:
        """The names of the clusters that are being served."""
        return frozenset(desired.config.cluster for desired in self.running)

    def _staying(self) -> dict[bytes, Supervisor]:
        return {
            cluster_id: supervisor
            for cluster_id, supervisor in self._supervisors.items()
            if cluster_id not in self._leaving
        }

    def _running(self) -> list[Supervisor]:
        return [supervisor for supervisor in self._supervisors.values() if supervisor.cluster is not None]

    def _capacity_error(self) -> str:
        if len(self._running()) < CLUSTERS_MAX:
            return ""
        return f"this node already serves {CLUSTERS_MAX} clusters, which is the maximum: use another node"

    def _save(self, desired: DesiredCluster) -> None:
        if not self._keep_configs:
            self._state.save_last_valid(desired.config, desired.keys)
        elif not desired.from_file:
            self._state.save(desired.core.cluster_id, desired.config, desired.keys)

    async def _leave(self, cluster_id: bytes) -> None:
        supervisor = self._supervisors[cluster_id]
        await supervisor.stop()
        del self._supervisors[cluster_id]
        del self._leaving[cluster_id]
        self._state.forget(cluster_id)
        ClusterLogger(logger, supervisor.desired.config.cluster).info("no longer served on this node")
        self._spawn(self._track_remaining())
        self.reports.changed()

    async def _await_conflicting(self, wanted: Collection[DesiredCluster]) -> None:
        """Wait until this node has left the clusters that conflict with `wanted` (`configure_request.shares`)."""
        conflicting = []
        for cluster_id, task in self._leaving.items():
            leaving = self._supervisors[cluster_id].configurations
            if any(configure_request.shares(new, old) for old in leaving for new in wanted):
                conflicting.append(task)
        if conflicting:
            await asyncio.wait(conflicting)  # if this is cancelled, the tasks continue, unlike with `gather`

    async def _track(self, coming: Iterable[DesiredCluster] = ()) -> None:
        """For all current and `coming` clusters, monitor interfaces, exempt ports from conntrack, and lock objects."""
        configs = list(coming)
        for supervisor in self._supervisors.values():
            configs += supervisor.configurations
        self._object_locks.hold([desired.core for desired in configs])

        interfaces: set[str] = set()
        ports: set[int] = set()
        for desired in configs:
            cluster_id = desired.core.cluster_id
            interfaces.update(watched(desired))
            ports.add(desired.config.port)
            # A cluster that starts may have to keep the groups and the heartbeat endpoints of its previous run.
            previous = dataclasses.replace(desired.core, groups=self._state.groups(cluster_id).in_use)
            interfaces.update(watched(dataclasses.replace(desired, core=previous)))
            for endpoints in self._state.endpoints(cluster_id):
                interfaces.update(endpoints.interfaces)
                ports.add(endpoints.port)
        await self._shared.links.want(interfaces)
        await self._shared.ruleset.untrack(ports)

    async def _track_remaining(self) -> None:
        async with self._lock:
            await self._track()
        if self._swept:  # the cluster that has left had only one attempt to remove its objects
            await self._remove_leftovers()

    async def _retry_waiting(self, configs: Sequence[DesiredCluster]) -> None:
        """Admit configurations that have waited for a lock."""
        was_rejected = {rejection.cluster for rejection in self._rejections()}
        located = await self._located(configs)
        await self._await_conflicting(located)
        running = {cluster_id: supervisor.desired for cluster_id, supervisor in self._staying().items()}
        retried = {desired.core.cluster_id: desired for desired in located}
        wanted = admission.without_shared_targets(retried, running)
        kept = {cluster_id: desired for cluster_id, desired in running.items() if cluster_id not in wanted}
        for desired in wanted.values():
            self._shared.services.restorer.ledger.list_units(desired.config.cluster, desired.core)
        targets = configure_request.node_targets((kept | wanted).values())
        conflicts, waiting = await self._admit(wanted, kept, targets)

        await self._track()
        self._rejected = (*self._rejected, *conflicts)
        self._waiting.record_retry(wanted.keys(), waiting)
        self._log_rejections(was_rejected)
        self.reports.changed()

    # -- addresses without an interface

    async def _located(self, wanted: Sequence[DesiredCluster]) -> list[DesiredCluster]:
        """Return the clusters, with the interface of each address that names none looked up by its subnet."""
        if not any(desired.unlocated for desired in wanted):
            return list(wanted)
        await self._shared.addresses.read()
        subnets = self._shared.addresses.subnets()
        return [self._finder.locate(desired, subnets) for desired in wanted]

    async def _locate_again(self) -> None:
        """Find the interfaces of shared addresses again after the node's own addresses changed."""
        async with self._lock:
            supervisors = self._staying().values()
            located = await self._located([supervisor.desired for supervisor in supervisors])
            await self._track(located)
            for supervisor, desired in zip(supervisors, located, strict=True):
                if desired.core != supervisor.desired.core:
                    await supervisor.configure(desired)

    # -- events of the kernel

    def _links_changed(self, links: Mapping[str, Link | None]) -> None:
        for supervisor in self._supervisors.values():
            supervisor.call(Cluster.links_changed, links)

    def _setting_changed(self) -> None:
        for supervisor in self._supervisors.values():
            supervisor.call(Cluster.setting_changed)

    def _addresses_changed(self) -> None:
        for supervisor in self._supervisors.values():
            supervisor.call(Cluster.addresses_changed)
        if any(supervisor.desired.unlocated for supervisor in self._supervisors.values()):
            self._spawn(self._locate_again())

    def _fail(self, error: Exception) -> None:
        if not self.broken.done():
            self.broken.set_exception(error)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a background task. An exception in it ends the daemon."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, Exception):
            self._fail(error)

    # -- commands

    async def await_targets(
        self, command: Force, cluster: str | None, group: str | None, *, override: bool
    ) -> list[str]:
        """Wait until a command's targets are ready and in sync. After a timeout, return why they are not in sync."""
        return await force_targets.wait(
            lambda: named(self._supervisors.values(), cluster), command, group, override=override
        )

    def force(self, command: Force, cluster: str | None, group: str | None, **options: bool) -> list[str]:
        """Apply an administrator's command. Returns the clusters it applies to; the report shows the outcome.

        `options` are fields of the event `Forced`.
        """
        supervisors = named(self._supervisors.values(), cluster)
        affected = [supervisor for supervisor in supervisors if supervisor.call(Cluster.has_group, group)]
        for supervisor in affected:
            groups = [mine.name for mine in supervisor.desired.core.my_groups]
            self._commands.add(supervisor, groups, Forced(command, group, **options))
        if len(affected) == 1:
            self._commands.apply_now(affected[0])
        else:
            self._spawn(self._commands.apply_all())
        return [supervisor.desired.config.cluster for supervisor in affected]
