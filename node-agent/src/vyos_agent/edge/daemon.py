"""Serve a set of clusters, and report on all of them.

`configure` takes the complete set: clusters that are missing from it are stopped, new ones are started, and unchanged
ones are not interrupted. A cluster whose new configuration is refused keeps the former one. A cluster that cannot be
started now, for example because another process still serves it, is reported as refused and retried.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
import uuid
from collections.abc import Coroutine, Iterable, Sequence
from pathlib import Path
from typing import Any

import msgspec

from vyos_agent.core.model import Ending
from vyos_agent.edge.cluster import Cluster, SharedResources
from vyos_agent.edge.config import configure_request
from vyos_agent.edge.config.configure_request import DesiredCluster, DesiredClusters, Refusal
from vyos_agent.edge.health.checks import Checks
from vyos_agent.edge.health.monitors import Monitors
from vyos_agent.edge.host.child_process import ChildProcesses
from vyos_agent.edge.host.hooks import Hooks
from vyos_agent.edge.host.services import HostServices
from vyos_agent.edge.kernel.address_worker import AddressKeeper
from vyos_agent.edge.kernel.interface_lookup import Finder
from vyos_agent.edge.kernel.link_monitor import Links
from vyos_agent.edge.kernel.node_addresses import NodeAddresses
from vyos_agent.edge.kernel.rtnetlink import Link
from vyos_agent.edge.lan.announcer import Announcer
from vyos_agent.edge.lan.prober import Prober
from vyos_agent.edge.process.clock import now
from vyos_agent.edge.process.cluster_lock import ClusterLocked
from vyos_agent.edge.process.realtime import ProcessTuning
from vyos_agent.edge.process.timer_wheel import TimerWheel
from vyos_agent.edge.state_store import StateStore
from vyos_agent.edge.telemetry.revision import ReportRevision
from vyos_agent.edge.transport.link_state import interfaces
from vyos_agent.edge.transport.unicast import Unicast
from vyos_agent.edge.witness import WitnessQueue
from vyos_agent.guardian.plan import PLANS_MAX, ReleasePlans
from vyos_api import __version__
from vyos_api import control_protocol as protocol
from vyos_api.node_config import ConfigError
from vyos_api.runtime.backoff import Backoff
from vyos_api.runtime.log_format import About
from vyos_api.states_and_reasons import Force

logger = logging.getLogger(__name__)

CLUSTERS_MAX = PLANS_MAX
"""The guardian has a plan for each cluster."""
RETRY_MS, RETRY_MAX_MS = 1_000, 60_000
"""First and longest delay between attempts to start a cluster."""


@dataclasses.dataclass(slots=True)
class Pending:
    """A cluster that should run but could not be started."""

    desired: DesiredCluster
    message: str
    backoff: Backoff = dataclasses.field(default_factory=lambda: Backoff(RETRY_MS, RETRY_MAX_MS))
    timer: asyncio.TimerHandle | None = None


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
    ) -> None:
        """`keep_configs`: whether the state directory keeps the configurations for the next start.

        `services` decides which host services clusters may use. `hooks` is the directory of the hooks. `plans` is the
        memory that this process shares with its guardian.
        """
        self.node = node
        self.broken: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Completed with the error if the process cannot continue."""
        self.tuning = ProcessTuning()
        self.witness = WitnessQueue()
        self._state = state
        self._keep_configs = keep_configs
        self.instance = str(uuid.uuid4())
        """Identifies this run of the daemon."""
        self._clusters: dict[bytes, Cluster] = {}
        self._leaving: dict[bytes, asyncio.Task[None]] = {}
        """Those of `_clusters` that this node is leaving, which takes seconds if a host service stops slowly."""
        self._pending: dict[bytes, Pending] = {}
        self._crashes: dict[bytes, Backoff] = {}
        """Delays before crashed clusters are started again. They increase until a cluster has run for RETRY_MAX_MS."""
        self._refused: tuple[Refusal, ...] = ()
        self._turns = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._links = Links(on_link=self._link, on_address=self._address_moved)
        self._keeper = AddressKeeper(asyncio.get_running_loop(), on_crash=self._break)
        services = services or HostServices()
        # A daemon that reads a manifest runs on the router itself, not in a container.
        executor = services if keep_configs else ChildProcesses()
        programs = Hooks(hooks, executor)
        self._shared = SharedResources(
            plans=plans or ReleasePlans(),
            timers=TimerWheel(self.tuning.note_lag),
            keeper=self._keeper,
            links=self._links,
            addresses=NodeAddresses(self._links),
            announcer=Announcer(self._links.get),
            state=state,
            monitors=Monitors(),
            checks=Checks(programs),
            services=services,
            unicast=Unicast(),
            prober=Prober(self._links.get),
            hooks=programs,
            executor=executor,
            witness=self.witness,
        )
        self._finder = Finder()
        self._shared.addresses.listeners.add(self._addresses_changed)
        self._report_revision = ReportRevision(self._shown)

    # -- lifecycle

    def start(self) -> None:
        """Start watching interfaces and addresses. Raises OSError."""
        self._state.start()
        self._links.start()
        self._keeper.start()
        self._shared.hooks.start()

    async def resume(self) -> None:
        """Serve the clusters in the state directory until they are configured again."""
        wanted = []
        for saved in self._state.clusters():
            try:
                wanted.append(configure_request.validate(saved.config, saved.keys, {}, self.node))
            except ConfigError as error:
                About(logger, saved.config.cluster).error("its saved state is ignored: %s", error)
        await self._serve(DesiredClusters(tuple(wanted), ()), fresh=False)

    async def configure(self, request: DesiredClusters) -> tuple[Refusal, ...]:
        """Serve exactly these clusters. Returns those that were refused."""
        return await self._serve(request, fresh=True)

    async def stop(self) -> None:
        """Leave all clusters and end every thread, within a bounded time."""
        async with self._turns:
            self._forget_pending()
            staying = [c for i, c in self._clusters.items() if i not in self._leaving]
            await asyncio.gather(*self._leaving.values(), *(_stopped(c) for c in staying))
            self._clusters.clear()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._shared.monitors.close()
        await self._shared.checks.close()
        self._shared.unicast.close()
        self._shared.prober.close()
        await self._shared.hooks.close()
        await self._shared.services.close()
        await self._shared.addresses.close()
        await self._links.close()
        await asyncio.to_thread(self._keeper.stop)
        await asyncio.to_thread(self._state.stop)
        self._shared.announcer.close()
        self.broken.cancel()

    # -- the set of clusters

    async def _serve(self, request: DesiredClusters, *, fresh: bool) -> tuple[Refusal, ...]:
        async with self._turns:
            former = (*(p.desired for p in self._pending.values()), *(c.desired for c in self._clusters.values()))
            unchanged = {desired.core.cluster_id: desired for desired in former if desired.uid in request.unchanged}
            self._finder.keep({desired.uid for desired in (*request.clusters, *former)})
            ids = unchanged | {desired.core.cluster_id: desired for desired in await self._located(request.clusters)}
            gone = {i: c for i, c in self._clusters.items() if i not in ids and i not in self._leaving}
            spared = {i for i, c in gone.items() if _names(request.refused, c)}
            self._forget_pending()
            self._crashes = {i: backoff for i, backoff in self._crashes.items() if i in ids}
            self._leaving |= {i: self._run(self._leave(i)) for i in gone if i not in spared}
            await self._make_room(ids.values())
            staying = [self._clusters[i].desired for i in {*spared, *self._leaving}]
            prior = {i: self._clusters[i].desired for i in spared} | unchanged
            await self._links.want(self._interfaces([*ids.values(), *staying]))
            refused = list(request.refused)
            for cluster_id, desired in ids.items():
                await asyncio.sleep(0)  # updating hundreds of clusters must not delay their heartbeats
                others = [other for i, other in prior.items() if i != cluster_id]
                message = await self._bring(cluster_id, desired, others, fresh=fresh)
                if message is not None:
                    refused.append(configure_request.refusal(desired, message))
            self._align()
            self._refused = tuple(refused)
            for refusal in refused:
                About(logger, refusal.cluster or "?").error("refused: %s", refusal.message)
            self._report_revision.compare_soon()
            return self._refused

    def _align(self) -> None:
        """Let clusters with the same keepalive interval send their frames together."""
        clusters = list(self._clusters.values())
        phases_ms = self._shared.timers.phases([cluster.desired.core.keepalive_ms for cluster in clusters])
        for cluster, phase_ms in zip(clusters, phases_ms, strict=True):
            cluster.align(phase_ms)

    async def _bring(
        self, cluster_id: bytes, desired: DesiredCluster, spared: Iterable[DesiredCluster], *, fresh: bool
    ) -> str | None:
        """Start or update one cluster. Returns why that is not possible now, or None if it succeeded."""
        try:
            for other in spared:
                configure_request.apart(desired, other)
        except ConfigError as error:
            return str(error)
        running = self._clusters.get(cluster_id)
        same = running is not None and (running.desired.config, running.desired.keys) == (desired.config, desired.keys)
        if running is not None:
            await running.update(desired)
        else:
            message = await self._begin(cluster_id, desired)
            if message is not None:
                self._try_again(cluster_id, Pending(desired, message))
                return message
        if fresh and self._keep_configs and not same:
            self._state.save(cluster_id, desired.config, desired.keys)
        return None

    async def _begin(self, cluster_id: bytes, desired: DesiredCluster) -> str | None:
        if len(self._clusters) >= CLUSTERS_MAX:
            return f"this node already serves {CLUSTERS_MAX} clusters, which is the maximum: use another node"
        try:
            cluster = Cluster(
                desired,
                self._shared,
                on_change=self._report_revision.compare_soon,
                on_crash=self._crashed,
                on_end=self._ended_itself,
            )
        except ClusterLocked as error:
            return str(error)
        except OSError as error:  # no file descriptor is free
            return f"cannot be started: {error.strerror}"
        self._clusters[cluster_id] = cluster
        try:
            await cluster.start()
        except Exception:
            About(logger, desired.config.cluster).exception("cannot be started")
            del self._clusters[cluster_id]
            await cluster.close()
            return "the agent failed to start it and tries again; see the agent's log"
        About(logger, desired.config.cluster).info("serving generation %d as %s", desired.config.generation, self.node)
        self._align()
        return None

    async def _leave(self, cluster_id: bytes) -> None:
        cluster = self._clusters[cluster_id]
        await _stopped(cluster)
        del self._clusters[cluster_id], self._leaving[cluster_id]
        self._state.forget(cluster_id)
        About(logger, cluster.desired.config.cluster).info("no longer served on this node")
        self._report_revision.compare_soon()

    async def _make_room(self, wanted: Iterable[DesiredCluster]) -> None:
        """Wait until this node has left the clusters that conflict with these (`configure_request.shares`)."""
        in_the_way = [
            task
            for cluster_id, task in self._leaving.items()
            if any(configure_request.shares(desired, self._clusters[cluster_id].desired) for desired in wanted)
        ]
        if in_the_way:
            await asyncio.wait(in_the_way)  # if this is cancelled, the tasks continue, unlike with `gather`

    def _interfaces(self, wanted: Iterable[DesiredCluster]) -> set[str]:
        found = list(wanted)
        saved = (each for desired in found for each in self._state.endpoints(desired.core.cluster_id))
        return {name for desired in found for name in interfaces(desired)}.union(*(each.interfaces for each in saved))

    # -- addresses without an interface

    async def _located(self, wanted: Sequence[DesiredCluster]) -> list[DesiredCluster]:
        if not any(desired.sought for desired in wanted):
            return list(wanted)
        await self._shared.addresses.look()
        subnets = self._shared.addresses.subnets()
        return [self._finder.locate(desired, subnets) for desired in wanted]

    def _addresses_changed(self) -> None:
        if any(cluster.desired.sought for cluster in self._clusters.values()):
            self._run(self._locate_again())

    async def _locate_again(self) -> None:
        """Find the interfaces of shared addresses again after the node's own addresses changed."""
        async with self._turns:
            running = [c for i, c in self._clusters.items() if i not in self._leaving]
            wanted = await self._located([cluster.desired for cluster in running])
            await self._track(*wanted)
            for cluster, desired in zip(running, wanted, strict=True):
                if desired.core != cluster.desired.core:
                    await cluster.update(desired)

    async def _track(self, *wanted: DesiredCluster) -> None:
        """Track the interfaces of all clusters, also of those that are being left, and of these clusters."""
        known = (*(c.desired for c in self._clusters.values()), *(p.desired for p in self._pending.values()))
        await self._links.want(self._interfaces([*wanted, *known]))

    # -- retries

    def _forget_pending(self) -> None:
        for pending in self._pending.values():
            if pending.timer is not None:
                pending.timer.cancel()
        self._pending.clear()

    def _try_again(self, cluster_id: bytes, pending: Pending) -> None:
        self._pending[cluster_id] = pending
        loop = asyncio.get_running_loop()
        # Create the coroutine when the timer fires: a cancelled timer would leave it unawaited.
        wait_s = pending.backoff.failed() / 1000
        pending.timer = loop.call_later(wait_s, lambda: self._run(self._again(cluster_id, pending)))

    async def _again(self, cluster_id: bytes, pending: Pending) -> None:
        async with self._turns:
            if self._pending.get(cluster_id) is not pending:
                return
            (pending.desired,) = await self._located([pending.desired])
            await self._track()
            message = await self._begin(cluster_id, pending.desired)
            if message is not None:
                self._try_again(cluster_id, pending)
                return
            del self._pending[cluster_id]
            self._refused = tuple(r for r in self._refused if r.uid != pending.desired.uid)
            if self._keep_configs:
                self._state.save(cluster_id, pending.desired.config, pending.desired.keys)
            self._report_revision.compare_soon()

    def _crashed(self, cluster: Cluster, error: Exception) -> None:
        """Remove the failed cluster and start it again with a new incarnation."""
        About(logger, cluster.desired.config.cluster).critical("ended by an internal error", exc_info=error)
        self._run(self._replace(cluster, "the agent failed while serving it and restarts it; see the agent's log"))

    def _ended_itself(self, cluster: Cluster, ending: Ending) -> None:
        name = cluster.desired.config.cluster
        if ending is Ending.ROLLED_BACK:
            About(logger, name).warning("this node was rolled back or cloned: restarting with a new incarnation")
            self._run(self._replace(cluster, "this node was rolled back or cloned; restarting"))
        else:
            message = f"another node calls itself {self.node}; one of the two must get another name"
            About(logger, name).critical("%s", message)
            self._run(self._replace(cluster, message, again=False))

    async def _replace(self, cluster: Cluster, message: str, *, again: bool = True) -> None:
        async with self._turns:
            cluster_id = cluster.desired.core.cluster_id
            if self._clusters.get(cluster_id) is not cluster or cluster_id in self._leaving:
                return
            del self._clusters[cluster_id]
            await cluster.close()
            self._refused = (*self._refused, configure_request.refusal(cluster.desired, message))
            if again:
                if now() - cluster.since_ms >= RETRY_MAX_MS:
                    self._crashes.pop(cluster_id, None)
                backoff = self._crashes.setdefault(cluster_id, Backoff(RETRY_MS, RETRY_MAX_MS))
                self._try_again(cluster_id, Pending(cluster.desired, message, backoff))
            self._report_revision.compare_soon()

    # -- events of the kernel

    def _link(self, name: str, link: Link | None) -> None:
        for cluster in self._clusters.values():
            cluster.link_changed(name, link)

    def _address_moved(self, index: int | None, port: int, removed: bool) -> None:
        if port and port == self._keeper.port:
            self._links.ignore(port)
            return
        self._shared.addresses.moved()
        if removed:
            self._keeper.check(index)

    def _break(self, error: Exception) -> None:
        if not self.broken.done():
            self.broken.set_exception(error)

    def _run(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, Exception):
            self._break(error)

    # -- reports

    async def report(self, after: int | None, timeout_s: float) -> protocol.Report:
        """Return the report as soon as its revision differs from `after`, or after the timeout."""
        await self._report_revision.wait(after, timeout_s)
        return protocol.Report(
            revision=self._report_revision.revision,
            node=self.node,
            agent_version=__version__,
            instance=self.instance,
            clusters=tuple(
                msgspec.structs.replace(found, drops=c.drops)
                for c in self._named(None)
                if (found := c.report()) is not None
            ),
            refused=tuple(refusal.report for refusal in self._refused),
            process=self.tuning.report(),
        )

    def _shown(self) -> object:
        """Return the part of the report whose changes create a new revision: everything except the counters."""
        return [cluster.report() for cluster in self._clusters.values()], self._refused

    async def status(self, after: int | None, timeout_s: float) -> protocol.StatusAnswer:
        """Return the state of all clusters and what explains it. Waits like `report`."""
        await self._report_revision.wait(after, timeout_s)
        return protocol.StatusAnswer(
            node=self.node,
            revision=self._report_revision.revision,
            clusters=tuple(found for c in self._named(None) if (found := c.status()) is not None),
            refused=tuple(refusal.report for refusal in self._refused),
        )

    def history(self, cluster: str | None) -> tuple[protocol.ClusterHistory, ...]:
        """Return this node's changes of ownership, by cluster."""
        return tuple(c.history() for c in self._named(cluster))

    def metrics(self) -> protocol.Metrics:
        """Return counters and gauges for monitoring. Never waits."""
        return protocol.Metrics(
            node=self.node,
            agent_version=__version__,
            refused=len(self._refused),
            process=self.tuning.report(),
            clusters=tuple(found for c in self._named(None) if (found := c.metrics()) is not None),
        )

    def force(self, command: Force, cluster: str | None, group: str | None) -> list[str]:
        """Apply an administrator's command. Returns the clusters it applies to; the report shows the outcome."""
        return [c.desired.config.cluster for c in self._named(cluster) if c.force(command, group)]

    def _named(self, name: str | None) -> list[Cluster]:
        found = [c for c in self._clusters.values() if name in (None, c.desired.config.cluster)]
        return sorted(found, key=lambda c: c.desired.config.cluster)


def _names(refused: Iterable[Refusal], cluster: Cluster) -> bool:
    """Return whether a refusal belongs, or may belong, to this cluster, which then keeps running unchanged."""
    config = cluster.desired.config
    return any(r.uid == config.uid or r.cluster == config.cluster or not (r.uid or r.cluster) for r in refused)


async def _stopped(cluster: Cluster) -> None:
    """Stop a cluster. An internal error in one must not prevent the others from handing over."""
    try:
        await cluster.stop()
    except Exception:
        About(logger, cluster.desired.config.cluster).exception("cannot stop cleanly; ending it")
        try:
            await cluster.close()
        except Exception:
            About(logger, cluster.desired.config.cluster).exception(
                "cannot end it; the kernel removes its addresses when their lifetimes end",
            )
