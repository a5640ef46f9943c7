"""One run of the product's daemon and its guardian on a simulated machine.

Everything is the product's code, except for the names that this module replaces: those by which the product reaches
the clock, the kernel, the network, systemd and the disk.
"""

from __future__ import annotations

import contextlib
import functools
import io
import logging
import select
import struct
import typing
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from sim.build import desired
from sim.machine import echoes, surroundings, systemd
from sim.machine.kernel import INTERFACES, FenceSocket, LinkMonitor, Netlink, Ruleset
from sim.machine.process import Process, Replacement
from sim.machine.sockets import Poll, Socket
from vyos_agent.core.events import Event
from vyos_agent.daemon import cluster, daemon
from vyos_agent.daemon.components import fast_takeover, fence
from vyos_agent.daemon.config.configure_request import DesiredClusters
from vyos_agent.daemon.host import hooks, services
from vyos_agent.daemon.kernel import deferred_edits
from vyos_agent.daemon.kernel.addresses import node_addresses
from vyos_agent.daemon.kernel.addresses.address_worker import AddressWorker
from vyos_agent.daemon.kernel.routing import objects
from vyos_agent.daemon.lan import verifier
from vyos_agent.daemon.process import clock, cluster_lock
from vyos_agent.daemon.runner import Runner
from vyos_agent.daemon.transport import datagrams, heartbeats
from vyos_agent.guardian import process as guardian
from vyos_agent.guardian.plan import PreparedDatagram, ReleasePlans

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
        self._programs, self._lan = surroundings.Programs(host), surroundings.Lan(host)
        self._runner: Runner | None = None
        self.stopping = False
        self.process.replace(self._machine())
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

    def _start(self) -> None:
        host, process = self._host, self.process
        with mock.patch.multiple(
            daemon,
            Links=functools.partial(LinkMonitor, process),
            Ruleset=lambda run: Ruleset(host.kernel),
            AddressWorker=functools.partial(_Worker, process, self.netlink),
            ChildProcesses=lambda: self._programs,
            Monitors=lambda: self.monitors,
            Checks=lambda *arguments: self.checks,
            SyncProcess=lambda addresses: surroundings.SyncProcess(host),
            Inspector=lambda links, addresses: surroundings.Inspector(host),
            Announcer=lambda links: self._lan,
            Prober=lambda links: self._lan,
        ):
            self.daemon = daemon.Daemon(
                host.config.me,
                surroundings.Disk(host),
                keep_configs=False,
                services=services.HostServices(address="unix:path=bus", times=systemd.TIMES),
                hooks=Path("hooks") if host.hooks_ms else None,
                plans=self.guardian.plans if self.guardian is not None else None,
            )
        self.daemon.start()

    def _machine(self) -> Iterator[Replacement]:
        host, log = self._host, logging.getLogger("vyos_agent")
        yield clock, "time", host.clock
        yield datagrams, "time", host.clock
        yield datagrams, "select", SimpleNamespace(poll=Poll, POLLIN=select.POLLIN)
        yield heartbeats, "open_socket", lambda endpoints, _, index: Socket(host, INTERFACES[index], endpoints.port)
        yield node_addresses, "Kernel", lambda: self.netlink
        yield deferred_edits, "Kernel", lambda: self.netlink
        yield objects, "Kernel", lambda: self.netlink
        yield node_addresses, "socket", SimpleNamespace(if_indextoname=INTERFACES.__getitem__)
        yield fast_takeover, "PingThread", functools.partial(echoes.PingThread, host)
        yield fence, "open_socket", lambda: FenceSocket(host.kernel)
        yield services, "Systemd", functools.partial(systemd.Connection, self.process)
        yield hooks, "_unsafe", self._programs.find
        yield verifier, "ClusterProbes", lambda *arguments: self._lan
        yield cluster_lock, "lock", lambda uid: io.BytesIO()
        yield cluster, "Node", host.make_node
        yield cluster, "Runner", self._make_runner
        yield log, "handlers", [_Errors(self.process)]
        yield log, "propagate", False

    def _make_runner(self, *arguments: typing.Any) -> Runner:
        self._runner = Runner(*arguments)
        return self._runner


class _Errors(logging.Handler):
    """Ends the simulation at an exception that the daemon survives, such as a broken invariant."""

    def __init__(self, process: Process) -> None:
        super().__init__(logging.ERROR)
        self._process = process

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and self._process.alive and self._process.error is None:
            self._process.error = record.exc_info[1]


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
        self._guardian = guardian.Guardian(0, self.plans)
        self._armed_ms: int | None = None
        self._work: list[Callable[[], None]] = []
        time = SimpleNamespace(monotonic_ns=host.clock.monotonic_ns, sleep=lambda s: self.process.sleep(round(s * 1e3)))
        calls = {"time": time, "remove": self._remove, "send": self._send, "call": self._call}
        self.process.replace((guardian, name, model) for name, model in calls.items())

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

    def _remove(self, requests: tuple[bytes, ...]) -> bool:
        self._step()
        self._host.kernel.request(requests)
        return True

    def _send(self, prepared: Sequence[PreparedDatagram]) -> None:
        self._step()
        network = self._host.world.network
        network.begin_frame(self._host.name)
        for _, port, _, ancillary, data in prepared:
            (index,) = struct.unpack_from("=i", ancillary[0][2])
            network.send(self._host.name, INTERFACES[index], data, port)

    def _call(self, path: str, messages: tuple[bytes, ...]) -> None:
        self._step()
        for lease in [name for name in self._host.systemd.leases if name.encode() in b"".join(messages)]:
            self._host.systemd.kill_lease(lease)


class _Died(Exception):
    """The guardian has died. Its work stays in the list, so it never starts again."""
