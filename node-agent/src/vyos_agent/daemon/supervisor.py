"""Keep one cluster running: start it, update it, restart it after a failure, and keep its errors from other clusters.

* A failed start or update is repeated after a delay, or at the next `configure`.
* Parts of an edit that this node cannot apply yet are *deferred* (kernel/deferred_edits.py,
  health/deferred_checks.py). The rest is applied, and the edit is repeated until it is complete.
* After an internal error, the cluster releases everything, and restarts after a delay that `configure` cannot shorten.
* If the node was restored from a snapshot, the cluster restarts at once, and adopts its addresses and host services.
* If another node has the same name, the cluster releases everything, and is not started again.
* While the host shuts down, the member leaves the cluster as on SIGTERM, and stays away. But if no standby could take
  one of its groups, it stays as if it were cordoned: it serves that group until the end, and moves the others.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Concatenate, ParamSpec, TypeVar

from vyos_agent.core.model import Ending
from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.config.configure_request import AppliedGroups, DesiredCluster, RejectedCluster
from vyos_agent.daemon.health import deferred_checks
from vyos_agent.daemon.kernel import deferred_edits
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.process.cluster_lock import ClusterLocked
from vyos_agent.daemon.shared_resources import SharedResources
from vyos_api.names import FILE_UID
from vyos_api.runtime.backoff import Backoff
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

P = ParamSpec("P")
T = TypeVar("T")
RETRY_MS = 1_000
"""The delay before the first retry. It doubles with each failure."""
RETRY_MAX_MS = 60_000
"""The longest delay before a retry. The delay after a crash is reset once a cluster has run for this long."""
DEFERRED_S = 1.0
"""How often deferred edits are tried. The daemon gets no events for the routes of other programs."""


@dataclasses.dataclass(frozen=True, slots=True)
class DaemonPorts:
    """What a supervisor needs from the daemon."""

    spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
    capacity_error: Callable[[], str]
    """Returns why no further cluster may start, or ""."""
    applied: Callable[[DesiredCluster], None]
    """Called after a successful start or update, so that the daemon saves the configuration."""
    changed: Callable[[], None]
    """Called when the report or the rejection may have changed."""
    is_host_shutting_down: Callable[[], bool]


class Supervisor:
    """One cluster that this node should serve, whether it runs or not.

    No method raises a cluster's error; `rejection` reports it. Each supervisor has its own lock, so a cluster that
    starts or stops slowly does not delay the restart of another.
    """

    def __init__(self, desired: DesiredCluster, shared: SharedResources, daemon: DaemonPorts) -> None:
        self.desired = desired
        self.cluster: Cluster | None = None
        """The running cluster; None before it has started, and after it has failed or stopped."""
        self._shared = shared
        self._daemon = daemon
        self._lock = asyncio.Lock()
        self._problem = ""
        """Why `desired` is not in use."""
        self._failing_queries: set[str] = set()
        """The names of the queries whose last call raised an exception. Only the first one in a row is logged."""
        self._retries = Backoff(RETRY_MS, RETRY_MAX_MS)
        self._crashes = Backoff(RETRY_MS, RETRY_MAX_MS)
        self._timer: asyncio.TimerHandle | None = None
        self._may_start = True
        """False during the delay after a crash, and permanently if another node has this node's name."""
        self._stopping = False
        self._is_report_due = False

    @property
    def configurations(self) -> tuple[DesiredCluster, ...]:
        """The desired configuration, and the running one if it differs."""
        if self.cluster is None or self.cluster.desired is self.desired:
            return (self.desired,)
        return self.desired, self.cluster.desired

    @property
    def rejection(self) -> RejectedCluster | None:
        """What is wrong with this cluster, for the daemon's report."""
        if self._problem:
            return configure_request.reject(self.desired, self._problem)
        if self._failing_queries:
            return configure_request.reject(self.desired, "the agent fails to report on it; see the agent's log")
        return None

    async def configure(self, desired: DesiredCluster) -> None:
        """Start or update the cluster, unless starts are blocked. The work continues if the caller is cancelled."""
        self.desired = desired
        self._retries.worked()
        await asyncio.shield(self._daemon.spawn(self._attempt()))

    async def stop(self) -> None:
        """Hand over the groups and end the cluster. It is not started again."""
        self._stopping = True
        async with self._lock:
            self._cancel_timer()
            await self._leave()

    async def apply_again(self) -> None:
        """Apply the configuration again, because the host's shutdown has begun or ended."""
        await self._attempt()

    def call(self, step: Callable[Concatenate[Cluster, P], T], *arguments: P.args, **keywords: P.kwargs) -> T | None:
        """Return `step(cluster, *arguments)` if the cluster runs. An exception restarts the cluster."""
        if self.cluster is None:
            return None
        try:
            return step(self.cluster, *arguments, **keywords)
        except Exception as error:
            self._crashed(self.cluster, error)
            return None

    def query(self, name: str, read: Callable[[Cluster], T | None]) -> T | None:
        """Return `read(cluster)` if the cluster runs. An exception is logged, and the cluster keeps running."""
        before = set(self._failing_queries)
        self._failing_queries.discard(name)
        result = None
        try:
            result = None if self.cluster is None else read(self.cluster)
        except Exception:
            self._failing_queries.add(name)
            if name not in before:
                self._log.exception("internal error in the cluster's %s; the addresses are not affected", name)
        if name in before - self._failing_queries:
            self._log.info("the internal error in the cluster's %s has ended", name)
        if self._failing_queries != before:
            self._daemon.changed()
        return result

    def _report_changed(self) -> None:
        """Build the report after this iteration of the event loop, because the heartbeats state its problems."""
        if not self._is_report_due:
            self._is_report_due = True
            asyncio.get_running_loop().call_soon(self._build_report)

    def _build_report(self) -> None:
        self._is_report_due = False
        self.query("revision", Cluster.report)
        self._daemon.changed()

    # -- starting and updating

    async def _attempt(self) -> None:
        async with self._lock:
            if self._may_start and not self._stopping:
                await self._apply()
        self._daemon.changed()

    async def _apply(self) -> None:
        """Start or update the cluster, or schedule another attempt. The caller has the lock."""
        self._cancel_timer()
        desired = self.desired
        is_shutting_down = self._daemon.is_host_shutting_down()
        if is_shutting_down and not self.query("irreplaceable groups", Cluster.is_irreplaceable):
            await self._leave()
            return

        try:
            usable = await self._usable(desired)
        except Exception:
            self._log.exception("cannot compare generation %d with the kernel", desired.config.generation)
            self._problem = "the agent failed to apply it and tries again; see the agent's log"
        else:
            if is_shutting_down:
                usable = dataclasses.replace(usable, core=dataclasses.replace(usable.core, standby=True))
            if self.cluster is None:
                self._problem = await self._start(usable)
            else:
                self._problem = await self._update(self.cluster, usable)
        if self._problem:
            self._try_again(self._retries)
            return

        self._retries.worked()
        groups = AppliedGroups(written=desired.core.groups, in_use=usable.core.groups)
        self._shared.state.save_groups(desired.core.cluster_id, groups)
        self._daemon.applied(desired)
        if usable.deferred:
            self._timer = asyncio.get_running_loop().call_later(DEFERRED_S, self._delay_ended)

    async def _usable(self, desired: DesiredCluster) -> DesiredCluster:
        """Return the configuration without the edits that must be deferred. Raises OSError."""
        shared = self._shared
        previous = shared.state.groups(desired.core.cluster_id)
        usable = desired
        if deferred_edits.has_new_parts(desired, previous):
            usable = await shared.links.run(lambda: deferred_edits.defer(shared.system.kernel, desired, previous))
        installation = deferred_checks.Installation(shared.hooks, shared.services, shared.executor)
        return await deferred_checks.defer(installation, usable, previous)

    async def _start(self, desired: DesiredCluster) -> str:
        """Start the cluster. Returns an error message, or "" for success."""
        if problem := self._daemon.capacity_error():
            return problem
        cluster = None
        try:
            cluster = Cluster(
                desired, self._shared, on_change=self._report_changed, on_crash=self._crashed, on_end=self._ended
            )
            await cluster.start()
        except ClusterLocked as error:
            return str(error)
        except Exception as error:
            if cluster is not None:
                await self._close(cluster)
            if isinstance(error, OSError):  # such as no free file descriptor
                return f"cannot be started: {error.strerror}"
            self._log.exception("cannot start the cluster")
            return "the agent failed to start it and tries again; see the agent's log"
        self.cluster = cluster
        self._log.info("serving generation %d as %s", desired.config.generation, desired.config.node)
        return ""

    async def _update(self, cluster: Cluster, desired: DesiredCluster) -> str:
        """Apply a configuration to the running cluster. Returns an error message, or "" for success."""
        try:
            await cluster.update(desired)
        except Exception as error:
            if cluster.desired is desired:  # the update is half applied, and a retry would skip it
                self._crashed(cluster, error)
            else:
                self._log.exception("cannot apply generation %d", desired.config.generation)
            return "the agent failed to apply it and tries again; see the agent's log"
        return ""

    async def _leave(self) -> None:
        """Hand over the groups and end the cluster, if it runs. The caller has the lock."""
        if self.cluster is not None:
            try:
                await self.cluster.stop()
            except Exception:
                self._log.exception("the cluster cannot stop cleanly; releasing its addresses now")
                await self._close(self.cluster)
        self.cluster = None

    def _try_again(self, backoff: Backoff) -> None:
        self._timer = asyncio.get_running_loop().call_later(backoff.failed() / 1000, self._delay_ended)

    def _delay_ended(self) -> None:
        self._may_start = True
        self._daemon.spawn(self._attempt())

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    # -- the end of a cluster that was not asked to stop

    def _crashed(self, cluster: Cluster, error: Exception) -> None:
        self._log.critical("the cluster was ended by an internal error", exc_info=error)
        self._ended(cluster, None)

    def _ended(self, cluster: Cluster, ending: Ending | None) -> None:
        self._daemon.spawn(self._replace(cluster, ending))

    async def _replace(self, cluster: Cluster, ending: Ending | None) -> None:
        """Close a cluster that has ended, and restart it if that is safe. `ending` is None after a crash."""
        async with self._lock:
            if self.cluster is not cluster or self._stopping:
                return
            self.cluster = None
            self._cancel_timer()
            await self._close(cluster, keep=ending is Ending.ROLLED_BACK)
            if ending is Ending.ROLLED_BACK:
                self._log.warning("this node was rolled back or cloned: restarting with a new incarnation")
                await self._apply()
            elif ending is Ending.TWIN:
                # Both nodes get the same configurations, so a new configuration cannot resolve the name conflict.
                self._may_start = False
                config = self.desired.config
                restart = "restart this agent"
                if config.uid == FILE_UID:  # the unit keeps the previous host name until systemd is reloaded
                    restart = "run systemctl daemon-reload and systemctl restart vyos-cluster on both"
                self._problem = (
                    f"another node calls itself {config.node}; give one of the two another name, then {restart}"
                )
                self._log.critical("%s", self._problem)
            else:
                self._may_start = False
                self._problem = "the agent failed while serving it and restarts it; see the agent's log"
                if now() - cluster.since_ms >= RETRY_MAX_MS:
                    self._crashes.worked()
                self._try_again(self._crashes)
        self._daemon.changed()

    async def _close(self, cluster: Cluster, *, keep: bool = False) -> None:
        try:
            await cluster.close(keep=keep)
        except Exception:
            self._log.exception("cannot close the cluster; the kernel removes its addresses when their lifetimes end")

    @property
    def _log(self) -> ClusterLogger:
        return ClusterLogger(logger, self.desired.config.cluster)


def named(supervisors: Iterable[Supervisor], name: str | None) -> list[Supervisor]:
    """Return the supervisor of the cluster with this name or, for None, all supervisors sorted by name."""
    matching = [supervisor for supervisor in supervisors if name in (None, supervisor.desired.config.cluster)]
    return sorted(matching, key=lambda supervisor: supervisor.desired.config.cluster)
