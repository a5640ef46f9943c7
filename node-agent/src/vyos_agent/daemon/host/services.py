"""Run the host services of all clusters: one connection to systemd, and one task per group.

A host service is a systemd unit that runs only on its group's owner. The daemon has one `HostServices`, which has a
`ClusterServices` for each cluster, which has a `UnitGroup` for each group. That starts and stops the units. Its *lease*
makes systemd stop them if this process dies. The *ledger* records which units to start again once no cluster lists
them.

systemd is contacted only when a host service or an executable on the host needs it. The core receives the results as
Served events. Everything runs in the event loop's thread, and only `close` waits.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import os
from collections.abc import Callable, Collection, Mapping

from vyos_agent.core.events import Served
from vyos_agent.core.model import Config
from vyos_agent.daemon.host import host_command, service_lease, systemd
from vyos_agent.daemon.host.address_removal import AddressRemoval
from vyos_agent.daemon.host.systemd import Systemd
from vyos_agent.daemon.host.unit_restorer import UnitRestorer
from vyos_agent.daemon.host.units import UnitGroup, UnitTimeouts
from vyos_agent.daemon.process.clock import now
from vyos_agent.guardian.plan import Calls
from vyos_api.host_units import ENABLE_HINT, HostUnits
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import Fence, Serving
from vyos_api.status.finding import Finding

logger = logging.getLogger(__name__)

CLOSE_S = 4.0
"""How long a stopping cluster waits for its services. systemd stops any remaining services when their lease expires."""


class ClusterServices:
    """The host services of one cluster."""

    def __init__(
        self,
        services: HostServices,
        name: str,
        on_result: Callable[[Served], None],
        on_crash: Callable[[Exception], None],
        on_change: Callable[[], None],
    ) -> None:
        self.name = name
        self.on_crash = on_crash
        self.on_change = on_change
        self._services = services
        self._on_result = on_result
        self._units: Mapping[str, tuple[str, ...]] = {}
        """The configured units of this member's groups, by group."""
        self._running: Mapping[str, tuple[str, ...]] = {}
        """The latest request of the core: the units that must run here, by group."""
        self._life_ms = 0
        self._keepalive_ms = 0
        self._removals: Mapping[str, AddressRemoval] = {}
        """What the lease of each group removes if another member can take the group."""
        self._groups: dict[str, UnitGroup] = {}
        self.closed = False

    def configure(self, config: Config) -> list[Served]:
        """Set the units of each group, and how long they may run without this process.

        Returns a Stopping event for each group that this member joins, whose services may be running since boot.
        """
        self._services.restorer.ledger.list_units(self.name, config)
        self._services.restorer.ledger.unlist_missing(self.name, config)
        self._units = {group.name: group.units for group in config.my_groups if group.units}
        self._life_ms = service_lease.life_ms(dead_ms=config.dead_ms, keepalive_ms=config.keepalive_ms)
        self._keepalive_ms = config.keepalive_ms
        delay_ms = service_lease.removal_delay_ms(dead_ms=config.dead_ms, keepalive_ms=config.keepalive_ms)
        unfenced = config.my_groups if config.fence is Fence.NONE else ()
        self._removals = {
            group.name: AddressRemoval(self.name, group.addresses, delay_ms) for group in unfenced if group.addresses
        }

        all_units = {unit for units in self._units.values() for unit in units}
        # A lease must not last longer than the new keepalive interval allows.
        for name, group in list(self._groups.items()):
            own = self._units.get(name, ())
            group.adjust(own, self._life_ms, elsewhere=all_units.difference(own))
            self._forget_removed(name)

        # The core sends no new request when this member joins a group, because it still wants no services to run.
        joined = (self._running.keys() & self._units.keys()) - self._groups.keys()
        for name in joined:
            self._serve(name, self._running[name])
        return [Served(name, Serving.STOPPING, "") for name in joined]

    def serve(self, running: Mapping[str, tuple[str, ...]]) -> None:
        """Run exactly these units of each group. The core gets a report for every group."""
        # The core keeps no state for a group that its request omits. So it needs a report when the group returns, even
        # if nothing has changed. Otherwise it could never tell the owner that the services have stopped here.
        for name, group in self._groups.items():
            if name in running and name not in self._running:
                group.report_again()

        self._running = running
        for name, wanted in running.items():
            self._serve(name, wanted)

    def _serve(self, name: str, wanted: tuple[str, ...]) -> None:
        if name not in self._groups:
            if not (wanted or self._units.get(name)):  # this member has no host services of the group
                asyncio.get_running_loop().call_soon(self.report, name, Serving.STOPPED, "")
                return
            self._groups[name] = self._services.start_group(self, name)
        self._groups[name].serve(wanted, self._units.get(name, ()), self._life_ms)

    def renew(self, releasable: Collection[str] = ()) -> None:
        """Renew the leases after a frame was sent. `releasable` are the groups that another member can take.

        Only their leases remove addresses. Those of other groups stay, for the clients that need no host service, and
        for the next run of the daemon. A change replaces the lease, which renews it, so it must wait for a frame, too.
        """
        for name, group in self._groups.items():
            group.lease.renew(now(), self._keepalive_ms)
            removal = self._removals.get(name) if name in releasable else None
            if removal != group.lease.removal:
                group.lease.removal = removal
                group.check_soon()

    def prepared_end(self, groups: Collection[str]) -> Calls:
        """Return the D-Bus calls with which the guardian ends the leases of these groups."""
        leases = [group.lease.unit for name, group in self._groups.items() if name in groups]
        return self._services.prepared_kills(tuple(unit for unit in leases if unit is not None))

    def check_soon(self) -> None:
        """Schedule a check of the units of all groups."""
        for group in self._groups.values():
            group.check_soon()

    def restart_at_once(self, name: str) -> None:
        """See `UnitGroup.restart_at_once`."""
        if name in self._groups:
            self._groups[name].restart_at_once()

    def report(self, name: str, state: Serving, message: str) -> None:
        """Report a group's state to the core."""
        if not self.closed:
            self._on_result(Served(name, state, message))
            self._forget_removed(name)

    def _forget_removed(self, name: str) -> None:
        """Forget a removed group when its services have stopped. If it is added again, its state is reported again."""
        group = self._groups.get(name)
        if group is not None and name not in self._units and group.idle.is_set():
            del self._groups[name]
            group.task.cancel()

    @property
    def forbidden(self) -> Mapping[str, Mapping[str, str]]:
        """The units that may not be started or stopped here, by group, with the reason."""
        return {
            name: group.forbidden for name, group in self._groups.items() if group.forbidden and name in self._units
        }

    @property
    def triggered(self) -> Mapping[str, Mapping[str, Finding]]:
        """`UnitGroup.triggered` by group."""
        return {name: group.triggered for name, group in self._groups.items() if name in self._units}

    @property
    def taken_over_ms(self) -> Mapping[str, int]:
        """The units that were enabled and running when this node first managed them, with that wall-clock time."""
        return {
            unit: record.since_ms
            for unit, record in self._services.restorer.ledger.records.items()
            if record.restore and record.since_ms is not None and self._configures(unit)
        }

    @property
    def failures(self) -> Mapping[str, str]:
        """How the units have failed in their last run on this node, by group. This outlasts a restart of the daemon."""
        records = self._services.restorer.ledger.records
        failures = {}
        for name, units in self._units.items():
            if texts := [records[unit].failure for unit in units if unit in records and records[unit].failure]:
                failures[name] = "; ".join(texts)
        return failures

    def delayed(self, name: str) -> str:
        """Return which units of a group wait long for their restart after a failure, or "" if none does."""
        group = self._groups.get(name)
        return "; ".join(group.delayed.values()) if group else ""

    def starting(self, name: str) -> tuple[str, ...]:
        """Return the units that a group must run here, and that do not count as started yet."""
        group = self._groups.get(name)
        return tuple(unit for unit in self._running.get(name, ()) if group is None or group.is_starting(unit))

    def attempted(self, name: str) -> Collection[str]:
        """Return the units that a group must run here, and whose first start has succeeded or failed."""
        group = self._groups.get(name)
        return group.attempted if group else ()

    def lease_has_expired(self, name: str) -> bool:
        """Return whether a group's lease has stopped its units, or is stopping them."""
        return name in self._groups and self._groups[name].lease.has_expired

    def record_run(self, unit: str, failure: str) -> None:
        """Remember how a unit has failed or, with "", that it has started."""
        self._services.restorer.ledger.record_run(unit, failure)
        self.on_change()

    def _configures(self, unit: str) -> bool:
        return any(unit in units for units in self._units.values())

    def manages(self, unit: str) -> bool:
        """Return whether this cluster may still start or stop a unit."""
        return self._configures(unit) or any(group.manages(unit) for group in self._groups.values())

    def runs(self, unit: str) -> bool:
        """Return whether this cluster lists a unit, and wants it to run here."""
        return not self.closed and self._lists(unit) and any(unit in wanted for wanted in self._running.values())

    def _lists(self, unit: str) -> bool:
        return unit in self._services.restorer.ledger.listed.get(self.name, ())

    async def record_original_state(self, unit: str) -> None:
        """Record a unit's state in the ledger, before it is first started or stopped."""
        if unit not in self._services.restorer.ledger.records:
            await self._services.restorer.examine(unit)
            self.on_change()

    async def spares(self, unit: str) -> bool:
        """Return whether this cluster no longer lists a unit, and must leave it running."""
        if self._lists(unit):
            return False
        return self._services.runs(unit) or await self._services.restorer.should_run(unit)

    async def close(self, *, keep: bool = False) -> None:
        """Stop all services, within at most CLOSE_S, and report nothing afterwards.

        With `keep`, the services run until their lease expires, unless the next incarnation renews it ([ADOPT-6]).
        """
        self.closed = True
        groups = list(self._groups.values())
        stopping = [] if keep else groups
        for group in stopping:
            group.stop()
        try:
            async with asyncio.timeout(CLOSE_S):
                for group in stopping:
                    await group.idle.wait()
        except TimeoutError:
            log = ClusterLogger(logger, self.name)
            log.error("the host services did not stop within %g s; systemd stops them when their lease ends", CLOSE_S)
        for group in groups:
            group.task.cancel()
        await asyncio.gather(*(group.task for group in groups), return_exceptions=True)
        self._groups.clear()
        self._services.forget(self)


class HostServices:
    """The host services of all clusters. There is one per daemon."""

    def __init__(
        self,
        *,
        address: str | None = None,
        times: UnitTimeouts | None = None,
        allowed: HostUnits | None = None,
        client: type[Systemd] = Systemd,
    ) -> None:
        """`allowed` are the units that clusters may use. The other parameters are for tests."""
        self._allowed = allowed or HostUnits()
        self._address = address
        self._client = client
        self._times = times
        self._systemd: Systemd | None = None
        self._clusters: list[ClusterServices] = []
        self._lost: str | None = None
        """Why there is no connection to systemd, as last logged."""
        self._hook_units = host_command.HookUnits()
        self.restorer = UnitRestorer(self.connection, self._allowed, self._manages)

    def open(
        self,
        name: str,
        on_result: Callable[[Served], None],
        on_crash: Callable[[Exception], None],
        on_change: Callable[[], None] = lambda: None,
    ) -> ClusterServices:
        """Add a cluster. `on_change` is called when a property of the result changes, or a unit has started."""
        cluster = ClusterServices(self, name, on_result, on_crash, on_change)
        self._clusters.append(cluster)
        return cluster

    def forget(self, cluster: ClusterServices) -> None:
        """Remove a cluster."""
        self._clusters.remove(cluster)

    def runs(self, unit: str) -> bool:
        """Return whether any cluster wants a unit to run here."""
        return any(cluster.runs(unit) for cluster in self._clusters)

    def _manages(self, names: Collection[str]) -> bool:
        return any(cluster.manages(name) for cluster in self._clusters for name in names)

    def prepared_kills(self, units: tuple[str, ...]) -> Calls:
        """Return the D-Bus calls with which another process can kill these units."""
        if not units:
            return "", ()
        return systemd.socket_path(self._address or systemd.address()), systemd.prepared_kills(units)

    async def close(self) -> None:
        """Close the connection, after all clusters are closed."""
        await self.restorer.close()
        await self._hook_units.close()
        if self._systemd is not None:
            await self._systemd.close()

    async def run(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Run an executable on the host (`hooks.Executor`)."""
        return await host_command.run(self.connection(), argv, environment, limit_s)

    async def run_hook(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        """Run a hook on the host (`hooks.Executor`)."""
        return await self._hook_units.run(self.connection(), argv, environment, limit_s)

    async def run_quietly(
        self, argv: list[str], environment: dict[str, str], limit_s: float, failures: int
    ) -> str | None:
        """Run a check's executable on the host (`hooks.Executor`)."""
        return await host_command.run_quietly(self.connection(), argv, environment, limit_s, failures)

    def start_group(self, cluster: ClusterServices, group: str) -> UnitGroup:
        """Start the task of a group."""
        connection = self._unconnected() if self._allowed.none else self.connection()
        started = UnitGroup(
            f"{cluster.name}/{group}",
            connection,
            service_lease.ServiceLease(connection, cluster.name, group),
            functools.partial(cluster.report, group),
            self._times or UnitTimeouts(),
            self._allowed,
            cluster,
        )
        started.task.add_done_callback(functools.partial(_ended, cluster))
        return started

    def connection(self) -> Systemd:
        """Return the connection to systemd, which the first call opens."""
        if self._systemd is None:
            self._systemd = self._unconnected()
            self._systemd.start()
        return self._systemd

    def obstacle(self) -> Finding | None:
        """Return why this installation has no access to systemd. This opens no connection."""
        path = systemd.socket_path(self._address or systemd.address())
        if path and not os.path.exists(path):
            return Finding(f"this daemon has no access to systemd ({path} does not exist)", ENABLE_HINT)
        return None

    def is_systemd_busy(self) -> bool:
        """See `Systemd.is_busy`. This opens no connection."""
        return self._systemd is not None and self._systemd.is_busy

    def _unconnected(self) -> Systemd:
        return self._client(self._address or systemd.address(), self._check_soon, self._link)

    def _check_soon(self) -> None:
        for cluster in self._clusters:
            cluster.check_soon()

    def _link(self, lost: str | None) -> None:
        if lost is None:
            logger.info("host services: connected to systemd")
            self._check_soon()
        elif lost != self._lost:
            logger.warning("host services: no connection to systemd: %s; trying again", lost)
        self._lost = lost


def _ended(cluster: ClusterServices, task: asyncio.Task[None]) -> None:
    error = None if task.cancelled() else task.exception()
    if isinstance(error, Exception) and not cluster.closed:
        cluster.on_crash(error)
