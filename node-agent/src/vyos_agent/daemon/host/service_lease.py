"""Let systemd stop a group's host services if this process dies. Unlike addresses, they have no lifetime in the kernel.

There are two transient units. The *lease* fails unless it is renewed in time. Its `OnFailure` starts the *stopper*,
which conflicts with the services, so systemd stops them first. It can also remove the group's addresses
(`address_removal`).

A renewal must not pass through systemd, which reads no request during a `daemon-reload`, and handles its expired timers
first afterwards. So the lease is a process that reads from a `Watchdog` socket, and fails when a read times out.

A security policy such as SELinux may forbid passing that socket over D-Bus, and a host may lack the program that reads
it. The lease is then a sleeping process with `RuntimeMaxSec`, and restarting it renews it.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import secrets

from dbus_fast import Variant

from vyos_agent.daemon.host.address_removal import AddressRemoval
from vyos_agent.daemon.host.systemd import NO_SUCH_UNIT, Properties, Systemd, SystemdError, SystemdUnreachable
from vyos_agent.daemon.host.watchdog import Watchdog
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

MARGIN_MS = 500
"""Time for systemd to stop the services before another member starts them."""
LATE_MS = 250
"""The part of that margin by which the lease may expire late. It is the default accuracy of systemd's timers."""
STALL_MS = 600
"""How late a renewal may be on a busy machine."""
WARNING = 4
"""Syslog level from which systemd's own messages about the lease are logged."""
READ = ["/bin/bash", "--norc", "-c", "while read -r renewal\ndo :\ndone\nexit 1"]
"""Fails at its first timeout, and at the end of its input. It must be a single process: with cgroup v1, systemd may
miss the end of a shell's child, and then fail a lease that was only stopped.

Few programs do that. grep waits for a second timeout. cmp and sed also fail when a short pause interrupts their read
(EINTR). /bin/sh may be BusyBox, which waits in poll(2), where the socket's timeout does not apply. Without --norc,
bash takes a socket for a remote login, and runs ~/.bashrc. The script has no semicolon, because systemd 252 escapes
that in a transient unit, and keeps the backslash after a `daemon-reload`."""
IS_BASH = ["--norc", "-c", "shopt -q sourcepath"]
"""Arguments with which the reader succeeds only if it is GNU bash. /bin/bash may be BusyBox, too."""
SLEEP = ["/bin/sleep", "2147483647"]
NOTHING = ["/bin/true"]
SHELL = ["/bin/sh", "-s"]
"""Gets its script as input, which systemd leaves as it is. In a command line, it would expand `$`, and more after a
`daemon-reload`."""
SOCKET_TRIES = 2
"""One failure to pass the socket may be a restart of systemd or of the bus."""
START_POLL_S = 0.002
START_POLLS = 500
"""How often to ask whether systemd has started a lease. That takes a few milliseconds, unless the host is booting."""
USEC_PER_MS = 1000
STOPPER_PREFIX = "vyos-cluster-stop-"


def is_stopper(unit: str) -> bool:
    """Return whether this unit stops the services of a lease. systemd unloads it when the lease is over."""
    return unit.startswith(STOPPER_PREFIX)


def life_ms(*, dead_ms: int, keepalive_ms: int) -> int:
    """Return how long the services may run without a renewal. As with addresses, two frames may be lost.

    The time is never shorter than the interval between renewals. With a dead interval below about 2 s, or close to two
    keepalives, the services may therefore overlap briefly with those of the next owner.
    """
    limit_ms = dead_ms - 2 * keepalive_ms - MARGIN_MS
    # The kernel rounds a socket's timeout up by as much as an eighth (kernel/time/timer.c).
    before_rounding_ms = (limit_ms + LATE_MS) * 8 // 9
    return max(min(limit_ms, before_rounding_ms), keepalive_ms + STALL_MS)


def removal_delay_ms(*, dead_ms: int, keepalive_ms: int) -> int:
    """Return the time from the latest end of a lease until the peers take over."""
    return max(0, dead_ms - life_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms) - LATE_MS)


class ServiceLease:
    """The lease of one group. Use it in the event loop's thread, and call `abandon` at the end."""

    def __init__(self, systemd: Systemd, cluster: str, group: str) -> None:
        self.unit: str | None = None
        """The lease's unit, or None if the lease is not armed. Killing this unit makes systemd stop the services."""
        self.has_expired = False
        """Whether a renewal has come too late. Reset it when the services are started again."""
        self.removal: AddressRemoval | None = None
        """What the stopper removes besides. A change applies from the next `arm` on."""
        self._armed_removal: AddressRemoval | None = None
        self._systemd = systemd
        self._group = f"{cluster}/{group}"
        self._log = ClusterLogger(logger, self._group)
        digest = hashlib.sha256(f"{cluster}\0{group}".encode()).hexdigest()[:8]
        self._name = f"{cluster}-{group}-{digest}"
        self._units: tuple[str, ...] = ()
        self._life_ms = 0
        self._watchdogs: dict[str, Watchdog] = {}
        """The socket of each lease that systemd may have. All are renewed, because a busy systemd may be slow to
        confirm a new lease, or to end the previous one."""
        self._socket_errors: list[str] = []
        """Why the attempts to pass a socket have failed since the last lease was started."""
        self._restarted_ms = 0
        """When a lease without a socket was last renewed."""
        self._restart_task: asyncio.Task[None] | None = None
        self._logged = False
        """Whether the current failure to arm the lease has been logged."""

    async def arm(self, units: tuple[str, ...], life: int) -> None:
        """Let systemd stop these units unless `renew` is called within `life` ms. Raises SystemdUnreachable."""
        removal = self.removal
        if (units, life, removal) == (self._units, self._life_ms, self._armed_removal) and self.unit is not None:
            return
        try:
            # The new lease comes first, so that running services are never without one.
            self._units = ()
            self.unit = await self._make(self._stopper(units, removal), life)
            await self._end_others()
            self._units = units
            self._life_ms = life
            self._armed_removal = removal
            if self._logged:
                self._log.info("the host services have a lease again, and will be stopped if this process dies")
            self._logged = False
        except SystemdError as error:
            if not self._logged:
                self._logged = True
                self._log.error("the host services will not be stopped if this process dies: %s", error)

    def renew(self, at_ms: int, keepalive_ms: int) -> None:
        """Renew the lease. Never waits."""
        for lease, watchdog in self._watchdogs.items():
            if not watchdog.feed():
                self._record_expiry(lease)

        if self.unit is None or self.unit in self._watchdogs or self._restart_task is not None:
            return
        # A restart takes 4 ms of CPU time. It can wait if the lease lasts for another keepalive interval and a stall.
        after_ms = min(self._life_ms // 4, self._life_ms - keepalive_ms - STALL_MS)
        if at_ms - self._restarted_ms >= after_ms:
            self._restart_task = asyncio.get_running_loop().create_task(self._restart(self.unit, at_ms))

    async def check_expiry(self) -> bool:
        """Update `has_expired` from systemd, and return it. Raises SystemdUnreachable or SystemdError.

        A renewal also notices an expiry, but there is none while no link accepts the heartbeats.
        """
        lease = self.unit
        if lease is not None and (await self._systemd.state(lease, watch=False)).at_rest:
            self._record_expiry(lease)
        return self.has_expired

    async def disarm(self) -> None:
        """End the lease without stopping the services. Raises SystemdUnreachable or SystemdError."""
        if self.unit is not None or self._watchdogs:
            await self.sweep()

    async def sweep(self) -> None:
        """End all leases of this group, also those from before a restart. Raises SystemdUnreachable or SystemdError."""
        self.unit = None
        await self._end_others()

    def expire(self) -> None:
        """Let systemd stop the services now, without a connection to it."""
        for watchdog in self._watchdogs.values():
            watchdog.expire()
        self.abandon()

    def abandon(self) -> None:
        """End the renewals. The services run until the lease expires, or the next daemon replaces it."""
        self.unit = None
        self._close_other_watchdogs()

    async def _end_others(self) -> None:
        """End all leases of this group except `unit`."""
        if self._restart_task is not None:
            await asyncio.gather(self._restart_task, return_exceptions=True)
        for lease in await self._systemd.names(f"vyos-cluster-lease-{self._name}-*.service"):
            if lease == self.unit:
                continue
            try:
                await self._systemd.stop_unit(lease)
            except SystemdError as error:
                if error.name != NO_SUCH_UNIT:
                    self._log.warning("cannot end %s: %s", lease, error)
        self._close_other_watchdogs()

    def _close_other_watchdogs(self) -> None:
        for lease in self._watchdogs.keys() - {self.unit}:
            self._watchdogs.pop(lease).close()

    async def _make(self, stopper: Properties, life: int) -> str:
        """Start a lease, and return its unit. Raises SystemdUnreachable or SystemdError."""
        lease = await self._start_reader(stopper, life)
        if lease is None:
            cause = f"cannot pass a socket to systemd ({self._socket_errors[-1]})"
        elif await self._is_skipped(lease):
            cause = f"this host has no GNU bash as {READ[0]}"
        else:
            return lease

        lease, stopper_name = self._new_names()
        properties = self._lease(SLEEP, stopper_name) | {"RuntimeMaxUSec": Variant("t", life * USEC_PER_MS)}
        await self._systemd.start_transient(lease, properties, [(stopper_name, stopper)])
        self._log.warning("%s: a slow daemon-reload may stop the host services", cause)
        self._socket_errors.clear()  # the cause may have been temporary
        return lease

    async def _start_reader(self, stopper: Properties, life: int) -> str | None:
        """Queue the start of a lease with a socket. Returns its unit, or None if the socket cannot be passed."""
        lease, stopper_name = self._new_names()
        # Without the program, systemd must skip the lease. A lease that fails would stop the running services.
        condition = ["ConditionFileIsExecutable", False, False, READ[0]]  # neither triggering nor negated
        properties = self._lease(READ, stopper_name) | {
            "Conditions": Variant("a(sbbs)", [condition]),
            "ExecCondition": Variant("a(sasb)", [[READ[0], [READ[0], *IS_BASH], False]]),
        }

        while len(self._socket_errors) < SOCKET_TRIES:
            watchdog = self._systemd.watchdog(life)
            self._watchdogs[lease] = watchdog
            try:
                with watchdog.reader as reader:
                    await self._systemd.start_transient(lease, properties, [(stopper_name, stopper)], reader)
                self._socket_errors.clear()
                return lease
            except SystemdUnreachable as error:  # a bus may reject the socket by closing the connection
                self._socket_errors.append(str(error))
                raise
            except SystemdError as error:
                self._socket_errors.append(str(error))
                self._watchdogs.pop(lease).close()
        return None

    async def _is_skipped(self, lease: str) -> bool:
        """Wait for the start job of a lease, and return whether it has ended without starting the lease."""
        for _ in range(START_POLLS):
            state = await self._systemd.state(lease, watch=False)
            if not state.job:
                return state.at_rest
            await asyncio.sleep(START_POLL_S)
        return False

    def _new_names(self) -> tuple[str, str]:
        """Return unused names for a lease and its stopper."""
        name = f"{self._name}-{secrets.token_hex(4)}.service"
        return f"vyos-cluster-lease-{name}", f"{STOPPER_PREFIX}{name}"

    async def _restart(self, lease: str, at_ms: int) -> None:
        try:
            await self._systemd.restart_unit(lease)
            self._restarted_ms = at_ms
        except SystemdError as error:
            if error.name == NO_SUCH_UNIT:
                self._record_expiry(lease)
        except SystemdUnreachable:
            pass  # `Systemd` reports the lost connection; the lease expires if it is not restored
        finally:
            self._restart_task = None

    def _record_expiry(self, lease: str) -> None:
        if lease == self.unit:
            self.unit = None
            self.has_expired = True
            self._log.warning("the host services were stopped because the lease was renewed too late")

    def _lease(self, command: list[str], stopper: str) -> Properties:
        return {
            "Description": Variant("s", f"Lets the host services of {self._group} run while the heartbeat daemon runs"),
            "ExecStart": Variant("a(sasb)", [[command[0], command, False]]),
            "StandardOutput": Variant("s", "null"),
            "OnFailure": Variant("as", [stopper]),
            "LogLevelMax": Variant("i", WARNING),
            "StartLimitIntervalUSec": Variant("t", 0),
            "CollectMode": Variant("s", "inactive-or-failed"),
        }

    def _stopper(self, units: tuple[str, ...], removal: AddressRemoval | None) -> Properties:
        properties = {
            "Description": Variant("s", f"Stops the host services of {self._group}: the heartbeat daemon is gone"),
            "Type": Variant("s", "oneshot"),
            "ExecStart": Variant("a(sasb)", [[NOTHING[0], NOTHING, False]]),
            "Conflicts": Variant("as", list(units)),
            "CollectMode": Variant("s", "inactive-or-failed"),
        }
        if removal is None:
            return properties
        return properties | {
            "Type": Variant("s", "simple"),  # a oneshot unit would fail when the start of a service ends it
            "ExecStart": Variant("a(sasb)", [[SHELL[0], SHELL, False]]),
            "StandardInput": Variant("s", "data"),
            "StandardInputData": Variant("ay", removal.script().encode()),
        }
