"""Send the pings of the fast takeover from a thread, because the event loop would need 50 % more CPU time for them.

A standby pings the owner's kernel on each heartbeat link. `OwnerPings` decides when, and what a silence means. This
module gives it the sockets, and runs its steps: the thread sleeps for each wait, and hands each event to the core.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Set
from typing import NamedTuple

from vyos_agent.core.events import Event
from vyos_agent.daemon.health import icmp
from vyos_agent.daemon.health.owner_pings import Step
from vyos_agent.daemon.kernel.links.lower_devices import lower_devices
from vyos_agent.daemon.process import realtime
from vyos_agent.daemon.transport.datagrams import SO_TIMESTAMPNS_NEW, SPACE, STAMP
from vyos_agent.guardian.process import prioritize
from vyos_agent.netlink import socket_filter
from vyos_agent.netlink.socket_filter import JEQ, LD_B, LD_W

SO_BINDTOIFINDEX = 62
ETHERTYPES = {4: 0x0800, 6: 0x86DD}
REPLIES_MAX = 64
"""How many replies are read from a socket at a time."""


class _Link(NamedTuple):
    sender: socket.socket
    receiver: socket.socket
    """A packet socket. It gets replies before this node's firewall, so a wrong rule cannot cause a takeover."""
    request: bytes
    secret: bytes


class PingThread:
    """Pings one owner from a separate thread (implements `EchoLinks`). Only that thread uses the sockets."""

    def __init__(self) -> None:
        self.addresses: Mapping[str, tuple[int, str, str]] = {}
        """The index, local address and owner's address of each interface. The event loop replaces the whole map."""
        self._opened: Mapping[str, tuple[int, str, str]] = {}
        """The `addresses` for which the sockets were opened."""
        self._identifier = secrets.randbelow(0xFFFF) + 1
        self._links: dict[str, _Link] = {}
        self._sockets = contextlib.ExitStack()
        self._sent_ns = 0
        """When the last request was sent, by the wall clock, which the kernel uses for the timestamps of replies."""
        self._stopped = False
        self._processed = threading.Semaphore(0)
        """The thread waits on this until the core has processed its event, or until `stop`."""

    def start(self, steps: Iterator[Step], turn: Callable[[Event], None]) -> None:
        """Run the steps in a new thread. Until `stop`, their events are passed to `turn` in the event loop."""
        loop = asyncio.get_running_loop()

        def process(event: Event) -> None:
            if not self._stopped:
                turn(event)
            self._processed.release()

        def report(event: Event) -> None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(process, event)
                self._processed.acquire()

        thread = threading.Thread(target=self._run, args=(steps, report), name="pings", daemon=True)
        loop.run_in_executor(None, thread.start)  # `start` blocks until the new thread gets a CPU

    def stop(self) -> None:
        """Let the thread end after its current step."""
        self._stopped = True
        self._processed.release()

    def is_outdated(self) -> bool:
        """Return whether `addresses` has changed since `reopen`."""
        return self._opened != self.addresses

    def reopen(self) -> dict[str, Set[object]]:
        """Open sockets for each link in `addresses`. Returns the physical devices of each link that was opened."""
        self._sockets.close()
        devices: dict[str, Set[object]] = {}
        self._opened = self.addresses
        for link, (index, source, owner) in self._opened.items():
            with contextlib.suppress(OSError):  # the interface or its address is gone
                self._links[link] = self._open(index, source, owner)
                devices[link] = lower_devices(index)
        return devices

    def send(self, link: str) -> bool:
        """Send an echo request without blocking. Returns whether the kernel has accepted it."""
        sender, _, request, _ = self._links[link]
        self._sent_ns = time.time_ns()
        try:
            return bool(sender.send(request))
        except OSError:
            return False

    def reply_ms(self, link: str) -> float | None:
        """Return the last request's round-trip time, 0 if only older requests got a reply, or None without a reply."""
        _, receiver, _, secret = self._links[link]
        late_ms = None
        for _ in range(REPLIES_MAX):
            try:
                reply, control, _, _ = receiver.recvmsg(icmp.PAYLOAD_MAX, SPACE)
            except BlockingIOError:
                break
            except OSError:  # the interface was down; replies may be queued behind this error
                continue
            if secret in reply:
                _level, _type, stamp = control[0]
                seconds, nanoseconds = STAMP.unpack_from(stamp)
                round_trip_ns: int = seconds * 10**9 + nanoseconds - self._sent_ns
                if round_trip_ns >= 0:
                    return round_trip_ns / 1e6
                late_ms = 0.0
        return late_ms

    def _run(self, steps: Iterator[Step], report: Callable[[Event], None]) -> None:
        realtime.use_worker_priority()
        try:
            while not self._stopped:
                step = next(steps)
                if isinstance(step, float):
                    time.sleep(step / 1000)
                else:
                    report(step)
        finally:
            self._sockets.close()

    def _open(self, index: int, source: str, owner: str) -> _Link:
        version = 6 if ":" in owner else 4
        secret = secrets.token_bytes(8)
        if version == 4:
            sender = self._socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
        else:
            sender = self._socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        prioritize(sender)
        socket_filter.attach(sender, socket_filter.NOTHING)
        sender.setsockopt(socket.SOL_SOCKET, SO_BINDTOIFINDEX, index)
        sender.bind((source, 0))
        sender.connect((owner, 0))

        receiver = self._socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0)
        socket_filter.attach(receiver, _reply_filter(version, secret))
        receiver.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS_NEW, 1)
        receiver.bind((socket.if_indextoname(index), ETHERTYPES[version]))
        return _Link(sender, receiver, icmp.echo_request(version, self._identifier, 0, secret), secret)

    def _socket(self, family: int, kind: int, protocol: int) -> socket.socket:
        return self._sockets.enter_context(socket.socket(family, kind | socket.SOCK_NONBLOCK, protocol))


def _reply_filter(version: int, secret: bytes) -> bytes:
    """Build a socket filter that matches echo replies by their secret, because NAT may change the identifier."""
    icmp_at = 20 if version == 4 else 40  # after the IP header
    kind = icmp.ECHO_REPLY if version == 4 else icmp.ECHO_REPLY_V6
    checks = [(LD_B, icmp_at), (JEQ, kind)]
    return socket_filter.program([*checks, (LD_W, icmp_at + icmp.ECHO.size), (JEQ, int.from_bytes(secret[:4]))])
