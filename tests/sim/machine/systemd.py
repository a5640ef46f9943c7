"""The systemd of one machine: units whose jobs take time and may fail, and the transient units of a lease.

It survives the daemon, and its jobs continue while the daemon is killed or frozen.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fnmatch
import re
import typing
from collections.abc import Callable, Sequence

from vyos_agent.daemon.host.restart_history import RestartHistory
from vyos_agent.daemon.host.systemd import NO_SUCH_UNIT, AffectedUnits, Properties, SystemdError, UnitState

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.machine.process import Process


@dataclasses.dataclass(frozen=True, slots=True)
class Lease:
    """A transient unit that stops other units when it ends."""

    units: tuple[str, ...]
    life_ms: int
    ends_ms: int
    script: str
    """The input of its stopper, which removes addresses; "" for none."""


class Systemd:
    """The units of one machine, with their faults."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.running: list[str] = []
        """Running units in the order of their start. A unit that is being stopped still counts."""
        self.fails: set[str] = set()
        """Units that fail to start."""
        self.stuck: set[str] = set()
        """Units that do not stop, even after SIGKILL."""
        self.unstuck_ms = 0
        """Simulator time at which a unit was last able to stop again."""
        self.absent: set[str] = set()
        """Units that do not exist on this machine."""
        self.job_ms = (1, 60)
        self.failed: set[str] = set()
        self.jobs: dict[str, Callable[[], None]] = {}
        self.leases: dict[str, Lease] = {}
        self._stoppers: list[Lease] = []
        """The ended leases whose stoppers wait to remove addresses."""
        self.on_unit: Callable[[str], object] = lambda unit: None

    def restore(self, running: Sequence[str]) -> None:
        """Replace the state, after a power loss or from a snapshot."""
        self.running, self.failed, self.jobs, self.leases = list(running), set(), {}, {}
        self._stoppers = []
        self._host.world.services_changed(self._host)

    def crash(self, unit: str) -> None:
        """Let a running unit end by itself."""
        self.failed.add(unit)
        self._set(unit, runs=False)

    def queue(self, unit: str, *, start: bool) -> None:
        """Queue a job, which replaces the unit's previous one."""

        def finish() -> None:
            if self.jobs.get(unit) is not finish:
                return
            if not start and unit in self.stuck and unit in self.running:
                self._host.at_local(self._host.now + max(self.job_ms), finish)
                return
            del self.jobs[unit]
            if start and unit in self.fails:
                self.failed.add(unit)
            self._set(unit, runs=start and unit not in self.fails)

        if start:  # a stopper conflicts with its units
            self._stoppers = [lease for lease in self._stoppers if unit not in lease.units]
        self.jobs[unit] = finish
        self._host.at_local(self._host.now + self._host.rng.randint(*self.job_ms), finish)

    def start_lease(self, name: str, units: tuple[str, ...], life_ms: int, script: str) -> None:
        lease = self.leases[name] = Lease(units, life_ms, self._host.now + life_ms, script)
        self._host.at_local(lease.ends_ms, lambda: self.kill_lease(name) if self.leases.get(name) is lease else None)

    def kill_lease(self, name: str) -> None:
        """End a lease as failed, which stops its units, and runs the script of its stopper."""
        lease = self.leases.pop(name)
        for unit in lease.units:
            self.queue(unit, start=False)
        if sleep := re.match(r"sleep ([\d.]+)", lease.script):
            self._stoppers.append(lease)
            self._host.at_local(self._host.now + round(1000 * float(sleep[1])), lambda: self._remove_addresses(lease))

    def _remove_addresses(self, lease: Lease) -> None:
        if lease not in self._stoppers:
            return
        self._stoppers.remove(lease)
        agent = self._host.agent
        if agent is not None and agent.process.alive:
            return  # it has the cluster's lock
        named = re.findall(r"ip address flush dev (\S+) to (\S+)", lease.script)
        held = [entry.address for entry in self._host.kernel.tables.leases.values()]
        self._host.kernel.remove([address for address in held if (address.device, address.ip) in named])

    def _set(self, unit: str, *, runs: bool) -> None:
        if runs != (unit in self.running):
            (self.running.append if runs else self.running.remove)(unit)
            self._host.world.services_changed(self._host)
        self.on_unit(unit)


class Watchdog:
    """The socket through which the daemon renews a lease."""

    def __init__(self, systemd: Systemd, timeout_ms: int) -> None:
        self._systemd = systemd
        self.timeout_ms = timeout_ms
        self.unit = ""
        self.reader = contextlib.nullcontext(self)

    def feed(self) -> bool:
        lease = self._systemd.leases.get(self.unit)
        if lease is not None:
            self._systemd.start_lease(self.unit, lease.units, lease.life_ms, lease.script)
        return lease is not None

    def close(self) -> None:
        pass


class Connection:
    """The daemon's connection to systemd, in place of `systemd.Systemd`."""

    silence_s = 0.0

    def __init__(self, process: Process, address: str, on_unit: Callable[[], None], on_link: object) -> None:
        self._systemd = process.host.systemd
        self._systemd.on_unit = lambda unit: process.loop.call_soon(on_unit)

    def start(self) -> None:
        pass

    async def close(self) -> None:
        pass

    async def state(self, unit: str, *, watch: bool = True) -> UnitState:
        systemd = self._systemd
        is_running = unit in systemd.running or unit in systemd.leases
        active = "active" if is_running else "failed" if unit in systemd.failed else "inactive"
        return UnitState(unit, "not-found" if unit in systemd.absent else "loaded", active, "", unit in systemd.jobs)

    def history(self, state: UnitState) -> RestartHistory:
        """No simulated unit has Restart=."""
        return RestartHistory()

    async def affected(self, unit: str) -> AffectedUnits:
        return AffectedUnits(frozenset({unit}))

    async def is_enabled(self, unit: str) -> bool:
        return False

    async def start_unit(self, unit: str) -> str:
        self._systemd.queue(unit, start=True)
        return "job"

    def why_not_run(self, state: UnitState, job: str) -> str:
        """No simulated unit has a dependency."""
        return ""

    async def stop_unit(self, unit: str) -> None:
        if not unit.startswith("vyos-cluster-lease-"):
            self._systemd.queue(unit, start=False)
        elif self._systemd.leases.pop(unit, None) is None:
            raise SystemdError(NO_SUCH_UNIT, unit)

    async def thaw_if_frozen(self, state: UnitState) -> None:
        """No simulated unit is frozen."""

    async def kill_unit(self, unit: str, number: int) -> None:
        """A unit that is stuck does not react."""

    async def reset_failed(self, unit: str) -> None:
        self._systemd.failed.discard(unit)

    def watchdog(self, timeout_ms: int) -> Watchdog:
        return Watchdog(self._systemd, timeout_ms)

    async def start_transient(
        self, unit: str, properties: Properties, aux: Sequence[tuple[str, Properties]], stdin: Watchdog
    ) -> None:
        stopper = dict(aux)[properties["OnFailure"].value[0]]
        script = stopper["StandardInputData"].value.decode() if "StandardInputData" in stopper else ""
        stdin.unit = unit
        self._systemd.start_lease(unit, tuple(stopper["Conflicts"].value), stdin.timeout_ms, script)

    async def names(self, pattern: str) -> list[str]:
        return fnmatch.filter(self._systemd.leases, pattern)

    async def is_oneshot(self, unit: str) -> bool:
        return False

    async def result(self, unit: str) -> tuple[str, int]:
        return "exit-code", 1
