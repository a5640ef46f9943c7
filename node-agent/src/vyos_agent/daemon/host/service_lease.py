"""Let systemd stop a group's host services if this process dies. Unlike addresses, they have no lifetime in the kernel.

There are two transient units. The lease is a sleeping process that systemd ends as failed after `RuntimeMaxSec`. Its
`OnFailure` starts the second unit, which conflicts with the services, so systemd stops them first. Restarting the lease
renews it. A timer unit would take 2.5 ms of CPU time per renewal instead of 4 ms, but also write three lines to the
journal. A service's lines can be suppressed with `LogLevelMax`.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging

from dbus_fast import Variant

from vyos_agent.daemon.host.systemd import (
    NO_SUCH_UNIT,
    UNIT_EXISTS,
    Properties,
    Systemd,
    SystemdError,
    SystemdUnreachable,
)
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

MARGIN_MS = 500
"""Time for systemd to stop the services before another member starts them."""
STALL_MS = 600
"""How late a renewal may be. Half of this time allows for a busy machine, and the other half for a slow systemd."""
WARNING = 4
"""Syslog level from which systemd's own messages about the lease are logged."""
SLEEP = ["/bin/sleep", "2147483647"]
NOTHING = ["/bin/true"]
USEC_PER_MS = 1000
TRIES = 3
STOPPER_PREFIX = "vyos-cluster-stop-"


def is_stopper(unit: str) -> bool:
    """Return whether this unit stops the services of a lease. systemd unloads it when the lease is over."""
    return unit.startswith(STOPPER_PREFIX)


def life_ms(*, dead_ms: int, keepalive_ms: int) -> int:
    """Return how long the services may run without a renewal. As with addresses, two frames may be lost.

    The time is never shorter than the interval between renewals. With a dead interval below about 2 s, or close to two
    keepalives, the services may therefore overlap briefly with those of the next owner.
    """
    return max(dead_ms - 2 * keepalive_ms - MARGIN_MS, keepalive_ms + STALL_MS)


class ServiceLease:
    """The lease of one group. Use it in the event loop's thread."""

    def __init__(self, systemd: Systemd, cluster: str, group: str) -> None:
        self._systemd = systemd
        self._group = f"{cluster}/{group}"
        self._log = ClusterLogger(logger, self._group)
        self._name = f"{cluster}-{group}-{_digest(cluster, group)}"
        self._units: tuple[str, ...] = ()
        self._life_ms = 0
        self._armed: str | None = None
        """The lease's unit, while there is one."""
        self._armed_ms = 0
        """When the lease was created or last renewed."""
        self._renewal: asyncio.Task[None] | None = None
        self._logged = False
        """Whether the current failure to arm the lease has been logged."""

    async def arm(self, units: tuple[str, ...], life: int, at_ms: int) -> None:
        """Let systemd stop these units unless `renew` is called within `life` ms. Raises SystemdUnreachable."""
        if (units, life) == (self._units, self._life_ms) and self._armed is not None:
            return
        try:
            await self.disarm()
            self._units = units
            self._life_ms = life
            lease = f"vyos-cluster-lease-{self._name}-{_digest(*units, str(life))}.service"
            await self.sweep(but=lease)
            await self._make(lease, units, life)
            self._armed = lease
            self._armed_ms = at_ms
            self._logged = False
        except SystemdError as error:
            if not self._logged:
                self._logged = True
                self._log.error("the host services will not be stopped if this process dies: %s", error)

    @property
    def unit(self) -> str | None:
        """The lease's unit, or None if the lease is not armed. Killing this unit makes systemd stop the services."""
        return self._armed

    def renew(self, at_ms: int, keepalive_ms: int) -> None:
        """Renew the lease if it is due. Never waits."""
        # The next call may come a keepalive interval later, plus a stall. The lease must last until then.
        after_ms = min(self._life_ms // 4, self._life_ms - keepalive_ms - STALL_MS)
        if self._armed is None or self._renewal is not None or at_ms - self._armed_ms < after_ms:
            return
        self._renewal = asyncio.get_running_loop().create_task(self._renew(self._armed, at_ms))

    async def disarm(self) -> None:
        """End the lease without stopping the services. Raises SystemdUnreachable."""
        if self._renewal is not None:
            await asyncio.gather(self._renewal, return_exceptions=True)
        lease = self._armed
        self._armed = None
        if lease is not None:
            await self._end(lease)

    async def _make(self, lease: str, units: tuple[str, ...], life: int) -> None:
        """Create the lease. A lease from before a restart may be about to expire, and is renewed instead."""
        stopper = f"{STOPPER_PREFIX}{self._name}-{_digest(*units, str(life))}.service"
        for attempt in range(TRIES):
            try:
                await self._systemd.start_transient(
                    lease, self._lease(stopper, life), [(stopper, self._stopper(units))]
                )
                return
            except SystemdError as error:
                if error.name != UNIT_EXISTS:
                    raise
            try:
                await self._systemd.restart_unit(lease)
                return
            except SystemdError as error:
                if error.name != NO_SUCH_UNIT or attempt + 1 == TRIES:
                    raise

    async def _renew(self, lease: str, at_ms: int) -> None:
        try:
            await self._systemd.restart_unit(lease)
            self._armed_ms = at_ms
        except SystemdError as error:
            if error.name == NO_SUCH_UNIT and self._armed == lease:
                self._armed = None
                self._log.warning("the host services were stopped because the lease was renewed too late")
        except SystemdUnreachable:
            pass  # `Systemd` reports the lost connection; the lease expires if it is not restored
        finally:
            self._renewal = None

    async def sweep(self, *, but: str = "") -> None:
        """End this group's leases from before a restart, except the lease `but`. Raises SystemdUnreachable."""
        for lease in await self._systemd.names(f"vyos-cluster-lease-{self._name}-*.service"):
            if lease != but:
                await self._end(lease)

    async def _end(self, lease: str) -> None:
        try:
            await self._systemd.stop_unit(lease)
        except SystemdError as error:
            if error.name != NO_SUCH_UNIT:
                self._log.warning("cannot end %s: %s", lease, error)

    def _lease(self, stopper: str, life: int) -> Properties:
        return {
            "Description": Variant("s", f"Lets the host services of {self._group} run while the heartbeat daemon runs"),
            "ExecStart": Variant("a(sasb)", [[SLEEP[0], SLEEP, False]]),
            "RuntimeMaxUSec": Variant("t", life * USEC_PER_MS),
            "OnFailure": Variant("as", [stopper]),
            "LogLevelMax": Variant("i", WARNING),
            "StartLimitIntervalUSec": Variant("t", 0),
            "CollectMode": Variant("s", "inactive-or-failed"),
        }

    def _stopper(self, units: tuple[str, ...]) -> Properties:
        return {
            "Description": Variant("s", f"Stops the host services of {self._group}: the heartbeat daemon is gone"),
            "Type": Variant("s", "oneshot"),
            "ExecStart": Variant("a(sasb)", [[NOTHING[0], NOTHING, False]]),
            "Conflicts": Variant("as", list(units)),
            "CollectMode": Variant("s", "inactive-or-failed"),
        }


def _digest(*words: str) -> str:
    return hashlib.sha256("\0".join(words).encode()).hexdigest()[:8]
