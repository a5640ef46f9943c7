"""Serve a set of clusters, and report on all of them.

`configure` takes the complete set: clusters that are missing from it are stopped, new ones are started, and unchanged
ones are not interrupted. A cluster whose new configuration is rejected keeps the old one. Each cluster has a
`Supervisor`, and the daemon calls a cluster only through it, so that an error in one does not affect the others.

Configurations have three sources: kube-sync, a manifest file, and the state directory, which has what kube-sync sent
to the previous run. `program.py` creates the daemon, and `control/handlers.py` passes the requests to it.

A cluster that is no longer wanted is *leaving* while it hands over its groups, which may take seconds. All others are
*staying*. `configure` waits for a leaving cluster only if a wanted one needs its addresses or other resources.
Dictionaries of clusters are keyed by the cluster ID, a hash of the cluster's name.

A configuration is *waiting* if it was rejected because another process has the lock of one of its routes, rules or
macvlans. No supervisor gets it until the lock is free, so until then it has no more effect than any rejected one.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import logging
import uuid
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from vyos_agent.core.events import Forced
from vyos_agent.core.ownership.handover import PREPARE_LIMIT_MS
from vyos_agent.daemon.cluster import Cluster, SharedResources
from vyos_agent.daemon.components import fence
from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.config.configure_request import DesiredCluster, DesiredClusters, RejectedCluster
from vyos_agent.daemon.gateway.host_next_hops import HostNextHops
from vyos_agent.daemon.host import verdict_hook
from vyos_agent.daemon.host.hooks import Hooks
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.host.unit_ledger import SavedUnits
from vyos_agent.daemon.kernel.addresses.interface_lookup import InterfaceFinder
from vyos_agent.daemon.kernel.addresses.kube_proxy import has_harmless_copies
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.default_routes import DefaultRoutes
from vyos_agent.daemon.kernel.retry import NFTABLES_MAX_MS, Retry
from vyos_agent.daemon.kernel.routing import objects
from vyos_agent.daemon.kernel.rtnetlink import Kernel, Link
from vyos_agent.daemon.lan import socket_closer
from vyos_agent.daemon.process import clock, handover_pace
from vyos_agent.daemon.process.object_locks import ObjectLocks
from vyos_agent.daemon.process.realtime import ProcessTuning
from vyos_agent.daemon.saved_configs import SavedConfigs
from vyos_agent.daemon.self_check import SelfCheck
from vyos_agent.daemon.state_store import StateStore
from vyos_agent.daemon.supervisor import DaemonPorts, Supervisor
from vyos_agent.daemon.system import LINUX, System
from vyos_agent.daemon.telemetry.revision import ReportRevision
from vyos_agent.daemon.telemetry.status import awaits_target, lacking_copies
from vyos_agent.daemon.transport.link_state import watched
from vyos_agent.daemon.transport.memberships import Memberships
from vyos_agent.daemon.transport.unicast import Unicast
from vyos_agent.daemon.witness import WitnessQueue
from vyos_agent.guardian.plan import PLANS_MAX, ReleasePlans
from vyos_agent.netlink.nft_messages import UNSUPPORTED
from vyos_api import __version__
from vyos_api.agent import control_protocol as protocol
from vyos_api.agent.node_config import ConfigError
from vyos_api.names import FILE_UID
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states_and_reasons import Force

logger = logging.getLogger(__name__)

CLUSTERS_MAX = PLANS_MAX
"""Maximum number of clusters on a node. Each needs one of the guardian's release plans."""
CONFIRM_S = 30.0
"""How long the daemon in a new pod waits for kube-sync before it serves the clusters in its state directory."""
TARGETS_POLL_S = 0.05
"""How often a `force` command checks whether its target is ready and in sync."""
LOCKS_POLL_S = 1.0
"""How often the locks of waiting configurations are tried. The kernel sends no event when one is free."""

T = TypeVar("T")


@dataclasses.dataclass(frozen=True, slots=True)
class _Waiting:
    """A configuration that is applied when a lock is free."""

    desired: DesiredCluster
    rejection: RejectedCluster
    needs_lock: bool
    """False if it only needs something, such as an address, that another cluster gives up in a waiting edit."""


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
        self.instance = str(uuid.uuid4())
        """Identifies this run of the daemon."""
        self._supervisors: dict[bytes, Supervisor] = {}
        self._leaving: dict[bytes, asyncio.Task[None]] = {}
        """The task of each cluster that is stopping. Stopping takes seconds if a host service is slow."""
        self._rejected: tuple[RejectedCluster, ...] = ()
        """The clusters of the latest `configure` request that failed validation."""
        self._waiting: dict[bytes, _Waiting] = {}
        self._lock_poller: asyncio.Task[None] | None = None
        self._lock = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_host_shutting_down = False
        self._swept = False
        """Whether `sweep` has removed the leftovers of the previous run."""
        self._sweep_retry = Retry(logger, NFTABLES_MAX_MS)
        self._object_locks = ObjectLocks(system.lock)
        self._worker = system.address_worker(asyncio.get_running_loop(), on_crash=self._fail)
        self._links = system.links(
            on_links=self._links_changed,
            on_address=self._address_moved,
            on_routing=self._routing_changed,
            on_subnet_route=self._worker.check,
            on_topology=lambda: self._shared.announcer.budget.forget_ports(),
            is_routed=lambda index: self._shared.addresses.is_routed(index),
            own_port=lambda: self._worker.port,
        )
        services = services or HostServices()
        executor = services if keep_configs else system.child_processes()
        programs = Hooks(hooks, executor, system.inspect_script)
        addresses = NodeAddresses(self._links, system.kernel, system.interface_name)
        sync = system.sync_process(addresses)
        announcer = system.announcer(self._links.get)
        prober = system.prober(self._links.get, addresses.on)
        self._shared = SharedResources(
            system=system,
            plans=plans or ReleasePlans(),
            record_lag=self.tuning.record_lag,
            worker=self._worker,
            links=self._links,
            addresses=addresses,
            default_routes=DefaultRoutes(self._links, system.kernel, system.nat_sources),
            host_next_hops=HostNextHops(lambda: system.next_hop_requests(addresses)),
            ruleset=system.ruleset(self._links.run),
            announcer=announcer,
            state=state,
            monitors=system.monitors(),
            checks=system.checks(programs, services, self._links.get),
            services=services,
            unicast=Unicast(),
            memberships=Memberships(self._links, system.refresh_membership),
            prober=prober,
            neighborhood=system.neighborhood(self._links, addresses, announcer, prober),
            hooks=programs,
            executor=executor,
            witness=self.witness,
            sync=sync,
            profile_reader=system.profile_reader(self._links, addresses, sync),
        )
        self._commands: dict[Supervisor, dict[str | None, Forced]] = {}
        """The commands that wait for `HandoverPace`, by cluster and group."""
        self._finder = InterfaceFinder()
        self._shared.addresses.listeners.add(self._addresses_changed)
        self._report_revision = ReportRevision(self._revised_fields)
        self._ports = DaemonPorts(
            spawn=self._spawn,
            capacity_error=self._capacity_error,
            applied=self._save,
            changed=self._report_revision.compare_soon,
            is_host_shutting_down=lambda: self._is_host_shutting_down,
        )

    # -- lifecycle

    def start(self) -> None:
        """Start watching interfaces and addresses. Raises OSError."""
        self._state.start()
        self._shared.services.restorer.load(self._state.units(), self._save_units)
        self._links.start()
        self._spawn(self._shared.default_routes.watch(self._state.default_routes(), self._state.save_default_routes))
        self._shared.ruleset.listeners.add(self._shared.default_routes.ruleset_changed)
        self._shared.ruleset.start()
        self._worker.start()
        self._shared.hooks.start()
        self._spawn(verdict_hook.watch(self._shared.hooks, lambda: self.status(None, 0), self.history))

    def start_self_check(self) -> None:
        """Start the periodic check of this process's disk, CPU limit and scheduling."""
        changed = self._report_revision.compare_soon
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
        named = {entry.uid for entry in request.unchanged} | {entry.uid for entry in request.rejected}
        configured = {entry.uid for entry in request.clusters}
        confirmed = []
        for desired in saved:
            if desired.uid in configured:
                continue
            if desired.uid in named:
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
        self._spawn(self._for_each_paced(Supervisor.apply_again))

    async def stop(self) -> None:
        """Leave all clusters and end every thread, within a bounded time."""
        self._shared.pace.end_soon()  # an edit that waits for its turn has the lock
        async with self._lock:
            await asyncio.gather(*self._leaving.values(), self._for_each_paced(Supervisor.stop))
            self._supervisors.clear()
            self._waiting.clear()
        self._sweep_retry.end()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._shared.monitors.close()
        await self._shared.checks.close()
        self._shared.unicast.close()
        self._shared.neighborhood.close()
        self._shared.prober.close()
        self._shared.profile_reader.close()
        await self._shared.sync.close()
        await self._shared.hooks.close()
        await self._shared.services.close()
        await self._shared.addresses.close()
        await self._shared.ruleset.close()
        await self._shared.memberships.close()
        await self._links.close()
        await asyncio.to_thread(self._worker.stop)
        await asyncio.to_thread(socket_closer.finish)
        self._object_locks.hold(())
        await asyncio.to_thread(self._state.stop)
        self._shared.announcer.close()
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
            wanted = _without_shared_targets(wanted, previous)
            targets = configure_request.node_targets(wanted.values())

            # Leave the other clusters, but spare those that may be missing only because their entry is invalid.
            missing = self._staying().keys() - wanted.keys()
            spared = {
                cluster_id: previous[cluster_id]
                for cluster_id in missing
                if _may_concern(request.rejected, previous[cluster_id])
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
            self._waiting = waiting | {
                cluster_id: entry
                for cluster_id, entry in self._waiting.items()
                if _still_wanted(entry.desired, request)
            }
            if self._waiting and (self._lock_poller is None or self._lock_poller.done()):
                self._lock_poller = self._spawn(self._poll_locks())
            self._log_rejections(was_rejected)
            self._report_revision.compare_soon()
            return self._rejections()

    async def _admit(
        self, wanted: Mapping[bytes, DesiredCluster], kept: Mapping[bytes, DesiredCluster], targets: Mapping[str, str]
    ) -> tuple[list[RejectedCluster], dict[bytes, _Waiting]]:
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
            if error := _conflict(desired, kept, targets):
                conflicts.append(configure_request.reject(desired, error))
            elif error := lock_errors[cluster_id] or _conflict(desired, held_back, {}):
                rejection = configure_request.reject(desired, error)
                waiting[cluster_id] = _Waiting(desired, rejection, needs_lock=bool(lock_errors[cluster_id]))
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
        self._report_revision.compare_soon()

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
        waiting = {cluster_id: entry.desired for cluster_id, entry in self._waiting.items()}
        configs = waiting | {cluster_id: supervisor.desired for cluster_id, supervisor in self._staying().items()}
        self._rejected = (
            *(rejection for rejection in self._rejected if rejection.uid != FILE_UID),
            *(configure_request.reject(desired, message) for desired in configs.values() if desired.from_file),
        )
        self._report_revision.compare_soon()

    async def sweep(self) -> None:
        """After the first configuration, remove the kernel objects that no cluster uses, because they never expire."""
        if not self._swept and not self._saved:
            self._swept = True
            await self._remove_leftovers()

    async def _remove_leftovers(self) -> None:
        kernel = self._shared.system.kernel
        clusters = [supervisor.cluster for supervisor in self._staying().values() if supervisor.cluster is not None]
        named = {address.ip for cluster in clusters for address in cluster.desired.core.addresses}
        try:
            if any(map(_is_removed_owner, clusters)):  # it has no locks on the objects that it still uses
                raise OSError(errno.EBUSY, "a handover is under way")
            await self._links.run(lambda: objects.sweep(kernel, self._object_locks.is_locked))
            unknown = await self._links.run(lambda: _marked_addresses(kernel)) - named
            await fence.sweep(
                self._shared.executor, self._shared.ruleset, self.cluster_names, may_be_needed=bool(unknown)
            )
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
        self._report_revision.compare_soon()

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
        await self._links.want(interfaces)
        await self._shared.ruleset.untrack(ports)

    async def _track_remaining(self) -> None:
        async with self._lock:
            await self._track()
        if self._swept:  # the cluster that has left had only one attempt to remove its objects
            await self._remove_leftovers()

    # -- configurations that wait for a lock

    async def _poll_locks(self) -> None:
        while self._waiting:
            await asyncio.sleep(LOCKS_POLL_S)
            async with self._lock:
                # The sources take turns, because only the clusters of one request are known not to collide.
                await self._retry_waiting(from_file=False)
                await self._retry_waiting(from_file=True)

    async def _retry_waiting(self, *, from_file: bool) -> None:
        """Try the waiting configurations of one source again, unless all the locks that they need are still taken."""
        entries = [entry for entry in self._waiting.values() if entry.desired.from_file == from_file]
        lock_errors = [self._object_locks.take(entry.desired.core) for entry in entries if entry.needs_lock]
        if not entries or (lock_errors and all(lock_errors)):
            return

        was_rejected = {rejection.cluster for rejection in self._rejections()}
        located = await self._located([entry.desired for entry in entries])
        await self._await_conflicting(located)
        running = {cluster_id: supervisor.desired for cluster_id, supervisor in self._staying().items()}
        retried = {desired.core.cluster_id: desired for desired in located}
        wanted = _without_shared_targets(retried, running)
        kept = {cluster_id: desired for cluster_id, desired in running.items() if cluster_id not in wanted}
        for desired in wanted.values():
            self._shared.services.restorer.ledger.list_units(desired.config.cluster, desired.core)
        targets = configure_request.node_targets((kept | wanted).values())
        conflicts, waiting = await self._admit(wanted, kept, targets)

        await self._track()
        self._rejected = (*self._rejected, *conflicts)
        self._waiting = waiting | {
            cluster_id: entry for cluster_id, entry in self._waiting.items() if cluster_id not in wanted
        }
        self._log_rejections(was_rejected)
        self._report_revision.compare_soon()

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

    def _addresses_changed(self) -> None:
        for supervisor in self._supervisors.values():
            supervisor.call(Cluster.addresses_changed)
        if any(supervisor.desired.unlocated for supervisor in self._supervisors.values()):
            self._spawn(self._locate_again())

    def _routing_changed(self) -> None:
        self._worker.check_objects()
        self._shared.default_routes.read_soon()

    def _address_moved(self, index: int | None) -> None:
        """Handle another program's change of an address on the interface `index`, or on any."""
        self._shared.addresses.moved()
        self._worker.check(index)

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

    # -- reports

    async def report(self, after: int | None, timeout_s: float) -> protocol.Report:
        """Return the report as soon as its revision differs from `after`, or after the timeout."""
        await self._report_revision.wait(after, timeout_s)
        return protocol.Report(
            revision=self._report_revision.revision,
            node=self.node,
            agent_version=__version__,
            instance=self.instance,
            clusters=self._query("report", _report_with_drops),
            refused=tuple(rejection.report for rejection in self._rejections()),
            process=self.tuning.report(),
            daemon_problems=self._self_check.problems,
            listed_units=dict(self._shared.services.restorer.ledger.listed),
        )

    def _revised_fields(self) -> object:
        """Return the part of the report whose changes create a new revision: everything except the counters."""
        listed_units = self._shared.services.restorer.ledger.listed
        return self._query("revision", Cluster.report), self._rejections(), self._self_check.problems, listed_units

    async def status(self, after: int | None, timeout_s: float) -> protocol.StatusAnswer:
        """Return the detailed state of all clusters once the revision differs from `after`, or after the timeout."""
        await self._report_revision.wait(after, timeout_s)
        return protocol.StatusAnswer(
            node=self.node,
            revision=self._report_revision.revision,
            clusters=self._query("status", Cluster.status),
            refused=(*(rejection.report for rejection in self._rejections()), *self._saved_configs.unusable),
            daemon_problems=self._self_check.problems,
        )

    def history(self, cluster: str | None) -> tuple[protocol.ClusterHistory, ...]:
        """Return this node's changes of ownership, by cluster."""
        return self._query("history", Cluster.history, cluster)

    def metrics(self) -> protocol.Metrics:
        """Return counters and gauges for monitoring. Never waits."""
        return protocol.Metrics(
            node=self.node,
            agent_version=__version__,
            refused=len(self._rejections()) + len(self._saved_configs.unusable),
            process=self.tuning.report(),
            clusters=self._query("metrics", Cluster.metrics),
            sync_errors=self._shared.sync.errors,
            daemon_problems=self._self_check.problems,
        )

    async def await_targets(
        self, command: Force, cluster: str | None, group: str | None, *, override: bool
    ) -> list[str]:
        """Wait until a command's targets are ready and in sync. After a timeout, return why they are not in sync."""
        end_ms = clock.now() + PREPARE_LIMIT_MS
        while True:
            reasons = list[str]()
            are_targets_ready = True
            for supervisor in self._named(cluster):
                status = supervisor.query("status", Cluster.status)
                if status is None:
                    continue
                me = supervisor.desired.core.me
                reasons += lacking_copies(status, me, command, group, override=override)
                if not override and awaits_target(status, me, command, group):
                    are_targets_ready = False
            if are_targets_ready and not reasons:
                return []
            if clock.now() >= end_ms:
                return reasons
            await asyncio.sleep(TARGETS_POLL_S)

    def force(self, command: Force, cluster: str | None, group: str | None, **options: bool) -> list[str]:
        """Apply an administrator's command. Returns the clusters it applies to; the report shows the outcome.

        `options` are fields of the event `Forced`.
        """
        affected = [supervisor for supervisor in self._named(cluster) if supervisor.call(Cluster.has_group, group)]
        for supervisor in affected:
            self._queue_command(supervisor, Forced(command, group, **options))
        if len(affected) == 1:
            self._pass_commands_to(affected[0])
        else:
            self._spawn(self._pass_commands())
        return [supervisor.desired.config.cluster for supervisor in affected]

    def _queue_command(self, supervisor: Supervisor, forced: Forced) -> None:
        """Let a command wait. For the groups that it concerns, it replaces those that wait already."""
        earlier = {} if forced.group is None else self._commands.get(supervisor, {})
        if None in earlier:
            groups = supervisor.desired.core.my_groups
            earlier = {group.name: dataclasses.replace(earlier[None], group=group.name) for group in groups}
        self._commands[supervisor] = earlier | {forced.group: forced}

    async def _pass_commands(self) -> None:
        while self._commands:
            self._pass_commands_to(next(iter(self._commands)))
            await self._shared.pace.await_room()

    def _pass_commands_to(self, supervisor: Supervisor) -> None:
        for forced in self._commands.pop(supervisor).values():
            supervisor.call(Cluster.force, forced)

    async def _for_each_paced(self, step: Callable[[Supervisor], Coroutine[Any, Any, None]]) -> None:
        """Run a step that may begin handovers for each cluster that stays, and wait until all have ended."""
        end_s = asyncio.get_running_loop().time() + handover_pace.LEAVING_S
        async with asyncio.TaskGroup() as tasks:
            for supervisor in self._staying().values():
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(end_s):
                        await self._shared.pace.await_room()
                tasks.create_task(step(supervisor))
                await asyncio.sleep(0)  # lets it begin its handover

    def _rejections(self) -> tuple[RejectedCluster, ...]:
        of_supervisors = (supervisor.rejection for supervisor in self._staying().values())
        of_waiting = (waiting.rejection for waiting in self._waiting.values())
        return (*self._rejected, *of_waiting, *filter(None, of_supervisors))

    def _query(self, name: str, read: Callable[[Cluster], T | None], cluster: str | None = None) -> tuple[T, ...]:
        results = (supervisor.query(name, read) for supervisor in self._named(cluster))
        return tuple(result for result in results if result is not None)

    def _named(self, name: str | None) -> list[Supervisor]:
        """Return the supervisor of the cluster with this name or, for None, all supervisors sorted by name."""
        matching = [
            supervisor for supervisor in self._supervisors.values() if name in (None, supervisor.desired.config.cluster)
        ]
        return sorted(matching, key=lambda supervisor: supervisor.desired.config.cluster)


def _report_with_drops(cluster: Cluster) -> protocol.ClusterReport | None:
    report = cluster.report()
    return None if report is None else msgspec.structs.replace(report, drops=cluster.drops)


def _without_shared_targets(
    wanted: Mapping[bytes, DesiredCluster], previous: Mapping[bytes, DesiredCluster]
) -> dict[bytes, DesiredCluster]:
    """Return the wanted clusters without the unicast heartbeat targets that any cluster has as a shared address.

    A target that is already in use stays. `configure` rejects the cluster that wants to share it instead.
    """
    targets_in_use = configure_request.node_targets(previous.values())
    shared_ips = configure_request.shared_ips((*wanted.values(), *previous.values())) - targets_in_use.keys()
    return {
        cluster_id: configure_request.without_targets(desired, shared_ips, previous.get(cluster_id))
        for cluster_id, desired in wanted.items()
    }


def _conflict(desired: DesiredCluster, others: Mapping[bytes, DesiredCluster], targets: Mapping[str, str]) -> str:
    """Return why a configuration cannot run beside the other clusters and their heartbeat `targets`, or ""."""
    try:
        configure_request.check_shares_no_target(desired, targets)
        for other_id, other in others.items():
            if other_id != desired.core.cluster_id:
                configure_request.check_no_collision(desired, other)
    except ConfigError as error:
        return str(error)
    return ""


def _still_wanted(waiting: DesiredCluster, request: DesiredClusters) -> bool:
    """Return whether a request neither replaces nor removes a waiting configuration."""
    if request.from_file and not waiting.from_file:  # a file never replaces a configuration from Kubernetes
        return True
    if any(desired.core.cluster_id == waiting.core.cluster_id for desired in request.clusters):
        return False
    return request.keeps(waiting) or _may_concern(request.rejected, waiting)


def _may_concern(rejected: Iterable[RejectedCluster], desired: DesiredCluster) -> bool:
    """Return whether a rejected entry may belong to this cluster. If so, the cluster keeps its configuration."""
    config = desired.config
    for entry in rejected:
        is_unidentified = not entry.uid and not entry.cluster
        if is_unidentified or entry.uid == config.uid or entry.cluster == config.cluster:
            return True
    return False


def _is_removed_owner(cluster: Cluster) -> bool:
    core = cluster.desired.core
    return any(cluster.owns(group.name) for group in core.groups if core.me not in group.members)


def _marked_addresses(open_kernel: type[Kernel]) -> set[str]:
    """Return the IP addresses that any daemon has added. Blocks. Raises OSError."""
    with contextlib.closing(open_kernel()) as kernel:
        return {address.address for address in kernel.addresses(skip=has_harmless_copies) if address.marked}
