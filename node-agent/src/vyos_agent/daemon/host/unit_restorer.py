"""Let a unit run again once no cluster lists it, if it was enabled and running before, and is still enabled.

For example, dnsmasq runs on both routers. A group then lists it as a host service, so the standby stops it. When the
cluster is deleted, both routers run it again. The ledger remembers the earlier state, also across restarts.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection

from vyos_agent.daemon.host import service_lease
from vyos_agent.daemon.host.systemd import Systemd, SystemdError, SystemdUnreachable
from vyos_agent.daemon.host.unit_ledger import SavedUnits, UnitLedger, UnitRecord
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import Calendar, now
from vyos_api.host_units import HostUnits

logger = logging.getLogger(__name__)

RETRY_S = 0.5
"""How often a unit is checked while a group or a lease could still stop it, or while systemd is unreachable."""
CLOSE_S = 2.0
"""How long a stopping daemon waits for units to be restored. Its next run restores the rest."""


class UnitRestorer:
    """Restores the units of one daemon. The ledger is only in memory unless `load` is called."""

    def __init__(
        self, connection: Callable[[], Systemd], allowed: HostUnits, is_managed: Callable[[Collection[str]], bool]
    ) -> None:
        """`is_managed(names)` returns whether a group may still start or stop a unit with one of these names."""
        self._connection = connection
        self._allowed = allowed
        self._is_managed = is_managed
        self._task: asyncio.Task[None] | None = None
        self._due = False
        """Whether `_run` must look at the unlisted units once more."""
        self._save: Callable[[SavedUnits], None] = lambda saved: None
        self.ledger = UnitLedger(SavedUnits(), self._changed)

    def load(self, saved: SavedUnits, save: Callable[[SavedUnits], None]) -> None:
        """Continue with the ledger of the previous run, and pass it to `save` now and after each change."""
        self._save = save
        self.ledger = UnitLedger(saved, self._changed)
        if saved != SavedUnits():
            self._changed(saved)

    async def examine(self, unit: str) -> None:
        """Record a unit's state, before it is first started or stopped. Raises SystemdUnreachable or SystemdError."""
        state = await self._connection().state(unit, watch=False)
        # During a boot, the unit may still wait for its start.
        running = not state.at_rest and state.active != "deactivating"
        restore = running and await self._connection().is_enabled(unit)
        self.ledger.record(unit, UnitRecord(restore, Calendar().wall_ms(unit, now())))
        if restore:
            logger.warning("taking over %s, which is enabled and running: it now runs only on the owner", unit)

    async def should_run(self, unit: str) -> bool:
        """Return whether a unit is to be restored. Raises SystemdUnreachable or SystemdError."""
        record = self.ledger.records.get(unit)
        if record is None or not record.restore or self.ledger.is_listed([unit]):
            return False
        affected = await self._connection().affected(unit)
        if self._allowed.refusal(affected.names, affected.stopped) is not None:
            return False
        return await self._connection().is_enabled(unit) and not self.ledger.is_listed(affected.names)

    async def close(self) -> None:
        """Finish within CLOSE_S. An uninstallation may stop the agent right after the deletion of a cluster."""
        if self._task is not None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._task, CLOSE_S)

    def _changed(self, saved: SavedUnits) -> None:
        self._save(saved)
        self._due = True
        if self._unlisted() and (self._task is None or self._task.done()):
            self._task = background.start("restore units", self._run)

    def _unlisted(self) -> list[str]:
        """Return the recorded units that no cluster lists. Sockets are first: they cannot start after their service."""
        units = (unit for unit in self.ledger.records if not self.ledger.is_listed([unit]))
        return sorted(units, key=lambda unit: (not unit.endswith(".socket"), unit))

    async def _run(self) -> None:
        self._due = True  # also after an exception
        while self._due:
            await asyncio.sleep(RETRY_S)
            self._due = False
            for unit in self._unlisted():
                try:
                    await self._restore(unit)
                except SystemdUnreachable:
                    self._due = True  # `Systemd` reports the lost connection
                except SystemdError as error:
                    logger.error("cannot start %s again: %s; start it with systemctl", unit, error)
                    self._forget(unit)

    async def _restore(self, unit: str) -> None:
        """Start a unit if it should run, and forget it. If that is too early, request another attempt."""
        if self._is_managed([unit]):
            self._due = True
            return
        if self._allowed.none or not self.ledger.records[unit].restore:
            self._forget(unit)
            return
        systemd = self._connection()
        affected = await systemd.affected(unit)
        if self.ledger.is_listed(affected.names):
            return  # under an alias; the next change of the ledger causes another attempt
        if self._is_managed(affected.names) or any(map(service_lease.is_stopper, affected.conflicted_by)):
            self._due = True
            return
        if await self.should_run(unit):
            await systemd.reset_failed(unit)
            await systemd.start_unit(unit)
            logger.info("restoring %s: no cluster lists it any more", unit)
        else:
            logger.info("not restoring %s: it is disabled, masked or not allowed", unit)
        self._forget(unit)

    def _forget(self, unit: str) -> None:
        if not self.ledger.is_listed([unit]):  # a cluster may have listed it during a request to systemd
            self.ledger.forget(unit)
