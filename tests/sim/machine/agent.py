"""One run of the product's daemon and its guardian on a simulated machine.

Everything is the product's code, except for the models of the clock, the kernel, the network, systemd and the disk
that this module passes in.
"""

from __future__ import annotations

import contextlib
import functools
import io
import struct
import typing
from collections.abc import Callable, Sequence
from pathlib import Path

from sim.build import desired
from sim.machine import echoes, surroundings, systemd
from sim.machine.kernel import INTERFACES, FenceSocket, LinkMonitor, Netlink, Ruleset
from sim.machine.process import Process
from sim.machine.sockets import Poll, Socket
from vyos_agent.core.events import Event
from vyos_agent.daemon import daemon
from vyos_agent.daemon.config.configure_request import DesiredClusters
from vyos_agent.daemon.host import services
from vyos_agent.daemon.kernel.addresses.address_worker import AddressWorker
from vyos_agent.daemon.runner import Runner
from vyos_agent.daemon.system import System
from vyos_agent.guardian import process as guardian
from vyos_agent.guardian.plan import PreparedDatagram, ReleasePlans
from vyos_api.agent.control_protocol import Report, StatusAnswer

if typing.TYPE_CHECKING:
    from sim.machine.host import Host

GUARDIAN_STEP_MS = (0, 2)
"""How long a system call of the guardian takes."""


class Agent:
    """The daemon's process, and the guardian's if the host has one."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.process = Process(host)
        self.guardian = Guardian(host) if host.guarded else None
        self.netlink = Netlink(self.process)
        self.monitors, self.checks = surroundings.Monitors(host), surroundings.Checks(host)
        self._runner: Runner | None = None
        self.stopping = False
        self.process.run(self._start)

    def call(self, callback: Callable[..., object], *arguments: object) -> None:
        """Call a function in the daemon's event loop: now, or when the daemon runs again."""
        self.process.loop.call_soon(callback, *arguments)
        self.process.loop.run()

    def configure(self) -> None:
        """Pass the host's configuration to the daemon, as kube-sync does."""
        request = DesiredClusters((desired(self._host.config, self._host.port, self._host.world.status),), ())
        if not self.stopping:
            self.call(lambda: self.process.loop.create_task(self.daemon.configure(request)))

    def stop(self) -> None:
        """Send SIGTERM."""
        if not self.stopping:
            self.stopping = True
            self.call(lambda: self.process.loop.create_task(self.daemon.stop()))

    def feed(self, event: Event) -> None:
        """Give the core an event for which the control socket would be needed."""
        self.call(lambda: self._runner.turn(event) if self._runner is not None else None)

    def report(self) -> Report:
        """Return the report of a daemon that runs."""
        task = self.process.loop.create_task(self.daemon.reports.report(None, 0))
        self.process.loop.run()
        return typing.cast(Report, task.result())

    def status(self) -> StatusAnswer:
        """Return what `vyos-cluster status` gets from a daemon that runs."""
        task = self.process.loop.create_task(self.daemon.reports.status(None, 0))
        self.process.loop.run()
        return typing.cast(StatusAnswer, task.result())

    def _start(self) -> None:
        host = self._host
        client: typing.Any = functools.partial(systemd.Connection, self.process)
        self.daemon = daemon.Daemon(
            host.config.me,
            surroundings.Disk(host),
            keep_configs=False,
            services=services.HostServices(address="unix:path=bus", client=client),
            hooks=Path("hooks") if host.hooks_ms else None,
            plans=self.guardian.plans if self.guardian is not None else None,
            system=System(**self._models()),
        )
        self.daemon.start()

    def _models(self) -> dict[str, typing.Any]:
        host, process = self._host, self.process
        return {
            "clock": host.clock,
            "kernel": lambda: self.netlink,
            "boot_id": lambda: str(host.boots),
            "links": functools.partial(LinkMonitor, process),
            "interface_name": INTERFACES.__getitem__,
            "address_worker": functools.partial(_Worker, process, self.netlink),
            "address_inspector": lambda *arguments: surroundings.AddressInspector(),
            "ruleset": lambda run: Ruleset(host.kernel),
            "nat_sources": host.kernel.nat_sources,
            "snat_addresses": frozenset,
            "next_hop_requests": lambda addresses: surroundings.NextHopRequests(host),
            "request_listener": surroundings.RequestListener,
            "profile_reader": lambda *arguments: surroundings.ProfileReader(host),
            "multicast_socket": lambda endpoints, _, index: Socket(host, INTERFACES[index], endpoints.port),
            "refresh_membership": lambda sock, membership: None,  # the simulated switches do not snoop
            "close_sockets": _close_no_sockets,
            "poll": Poll,
            "fence_socket": lambda: FenceSocket(host.kernel),
            "lock": lambda name: io.BytesIO(),
            "announcer": lambda links: surroundings.Lan(host),
            "prober": lambda links, addresses: surroundings.Lan(host),
            "neighborhood": lambda *arguments: surroundings.Lan(host),
            "monitors": lambda: self.monitors,
            "checks": lambda *arguments: self.checks,
            "ping_thread": functools.partial(echoes.PingThread, host),
            "inspect_script": functools.partial(surroundings.inspect_script, host),
            "child_processes": lambda: surroundings.Programs(host),
            "sync_process": lambda addresses: surroundings.SyncProcess(host),
            "node": host.make_node,
            "runner": self._make_runner,
        }

    def _make_runner(self, *arguments: typing.Any) -> Runner:
        self._runner = Runner(*arguments)
        return self._runner


async def _close_no_sockets(ips: object) -> int:
    """The simulated kernel has no TCP."""
    return 0


class _Worker(AddressWorker):
    """The address worker, in a simulated thread that exists while it has work."""

    def __init__(self, process: Process, netlink: typing.Any, loop: typing.Any, **options: typing.Any) -> None:
        super().__init__(loop, **options)
        self._process, self._netlink = process, netlink
        self._working = False

    def start(self) -> None:
        pass

    def stop(self) -> None:
        pass

    def wake_thread(self) -> None:
        if not self._working:
            self._working = True
            self._process.start_thread(self._work)

    def _work(self) -> None:
        self.work(self._netlink)
        self._working = False


class Guardian:
    """The guardian's process. Each of its system calls takes time, and it may die before any of them."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.process = Process(host)
        self.steps_left = host.guardian_steps
        """How many system calls it makes before it dies; None: it does not die by itself."""
        self.plans = ReleasePlans(typing.cast(typing.Any, self))
        self._guardian = guardian.Guardian(0, self.plans, typing.cast(typing.Any, self))
        self._armed_ms: int | None = None
        self._work: list[Callable[[], None]] = []
        self.monotonic_ns = host.clock.monotonic_ns

    @property
    def count(self) -> int:
        """How often it has begun to release the addresses."""
        return sum(self.plans.releases[:8])

    def set(self, number: int, at_ms: int) -> None:
        """Set the kernel's timer. A later time is noticed when the earlier one has come, which saves events."""
        if at_ms and (self._armed_ms is None or at_ms < self._armed_ms):
            self._armed_ms = at_ms
            self._host.at_local(at_ms, lambda: self._ring(number, at_ms))

    def daemon_ended(self) -> None:
        self._do(self._guardian.release_all)

    def _ring(self, number: int, at_ms: int) -> None:
        if at_ms == self._armed_ms:
            self._armed_ms = None
            if self.plans.run_by_ms[number] > self._host.now:
                self.set(number, self.plans.run_by_ms[number])
            else:
                self._do(self._guardian.release_overdue)

    def _do(self, work: Callable[[], None]) -> None:
        self._work.append(work)
        if len(self._work) == 1:
            self.process.start_thread(self._run)

    def _run(self) -> None:
        with contextlib.suppress(_Died):
            while self._work:
                self._work[0]()
                del self._work[0]

    def _step(self) -> None:
        self.process.sleep(self._host.rng.randint(*GUARDIAN_STEP_MS))
        if self.steps_left is not None:
            self.steps_left -= 1
            if self.steps_left < 0:
                raise _Died

    def sleep(self, wait_s: float) -> None:
        self.process.sleep(round(wait_s * 1000))

    def remove(self, requests: tuple[bytes, ...]) -> bool:
        self._step()
        self._host.kernel.request(requests)
        return True

    def send(self, prepared: Sequence[PreparedDatagram]) -> None:
        self._step()
        network = self._host.world.network
        network.begin_frame(self._host.name)
        for _, port, _, ancillary, data in prepared:
            (index,) = struct.unpack_from("=i", ancillary[0][2])
            network.send(self._host.name, INTERFACES[index], data, port)

    def call(self, path: str, messages: tuple[bytes, ...]) -> None:
        self._step()
        for lease in [name for name in self._host.systemd.leases if name.encode() in b"".join(messages)]:
            self._host.systemd.kill_lease(lease)


class _Died(Exception):
    """The guardian has died. Its work stays in the list, so it never starts again."""
