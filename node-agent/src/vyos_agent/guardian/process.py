"""The guardian: the heartbeat daemon's parent process, which releases the daemon's addresses if it dies or hangs.

The daemon prepares everything in shared memory (`plan`). The guardian removes the addresses, and only then
sends the frames that announce this. Another member then takes over immediately, instead of waiting for the dead
interval. The rules are in docs/protocol.md, section 28.

    the daemon dies     Its end of a pipe closes, which raises SIGIO here. All plans are carried out.
    the daemon hangs    It stops postponing a plan's timer. That plan is carried out when the timer expires.

In a container, the guardian is PID 1. It therefore forwards signals, reaps orphaned processes, and exits with the
daemon's exit code.

Under systemd, it is the unit's main process, and the only one that may send notifications. Otherwise, a check that runs
as nobody could declare itself the main process, whose command line a reload runs as root. So the daemon signals the
guardian when it is ready, and the guardian notifies systemd.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import resource
import signal
import socket
import struct
import sys
import time

from vyos_agent.guardian.alarms import Alarms
from vyos_agent.guardian.plan import PLANS_MAX, Calls, PreparedDatagram, ReleasePlans

FORWARDED = frozenset({signal.SIGTERM, signal.SIGINT, signal.SIGHUP})
DAEMON_ENDED = frozenset({signal.SIGCHLD, signal.SIGIO})
"""Signals that report the end of the daemon."""
DAEMON_READY = signal.SIGUSR1
"""The signal with which the daemon reports that it serves its clusters."""
AWAITED = FORWARDED | DAEMON_ENDED | {DAEMON_READY}
FILES_MAX = 16_384
"""Enough open files for 256 clusters with 8 interfaces each, and for their old endpoints after a change. systemd's
default limit is 1024."""
RESTART = 113
"""The exit code with which the daemon requests a restart."""
PRIORITY = 3
"""The guardian's real-time priority. It exceeds the priority of the daemon (daemon/process/realtime.py)."""
RECHECK_S = 0.002
"""Delay before a daemon that seems to hang is checked again. Both processes may have waited for a CPU."""
REPEAT_S = 0.02
REPEATS = 3
"""Each frame is sent three times, at intervals of REPEAT_S, because frames can be lost ([SEND-5])."""
CALL_S = 1.0
"""Timeout for each reply from systemd. A restart of the daemon waits for these replies."""
BATCH_MAX = 64
"""Maximum number of netlink requests in one datagram. Their errors must fit into the default receive buffer."""
NETLINK_HEADER = struct.Struct("=IHHII")
GONE = frozenset({errno.EADDRNOTAVAIL, errno.ENODEV, errno.ESRCH, errno.ENOENT, errno.EAFNOSUPPORT})
"""Errors that mean that there is nothing to remove, because the address, interface, route or rule does not exist, or
because the kernel does not support IPv6."""
NETWORK_CONTROL = 0xC0
"""DSCP CS6, for the queues of switches (RFC 4594 section 3.2)."""
CONTROL_PRIORITY = 7
"""TC_PRIO_CONTROL, for this node's queues."""
DBUS_HEADER = struct.Struct("=xB2xI4xI")
"""The type of a D-Bus message, the length of its body, and the length of its header fields."""
DBUS_METHOD_RETURN = 2
DBUS_ERROR = 3
IPV6_TRANSPARENT = 75
"""Missing in Python's socket module; from linux/in6.h."""


def start() -> ReleasePlans:
    """Fork the daemon, and return only in the child. The parent becomes the guardian and exits with the daemon."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    files = min(hard, FILES_MAX)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, files), hard))
    alarms = Alarms(PLANS_MAX)
    plans = ReleasePlans(alarms)
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)

    reader, writer = os.pipe()
    daemon = os.fork()
    if daemon == 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked - DAEMON_ENDED - {DAEMON_READY})
        # The pipe reveals the daemon's death. A dying process closes its highest descriptors first, and closing its
        # heartbeat sockets takes up to 60 ms, because that needs the kernel's RTNL lock.
        fcntl.fcntl(writer, fcntl.F_DUPFD_CLOEXEC, files - 1)
        os.close(writer)
        os.close(reader)
        return plans

    os.close(writer)
    fcntl.fcntl(reader, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(reader, fcntl.F_SETFL, os.O_ASYNC)  # sends SIGIO when the daemon's end of the pipe is closed
    os._exit(Guardian(daemon, plans, SystemCalls()).run(alarms))


class Guardian:
    """Watches one daemon."""

    def __init__(self, daemon: int, plans: ReleasePlans, system: SystemCalls) -> None:
        self._system = system
        self._daemon = daemon
        self._plans = plans
        self._done: dict[int, int] = {}
        """The `run_by_ms` for which each plan was last carried out, so that no plan runs twice."""
        self._stopping = False
        """Whether SIGTERM or SIGINT has arrived. The daemon is then not restarted."""

    def run(self, alarms: Alarms) -> int:
        """Wait until the daemon ends, and return the exit code for this process."""
        _set_priority()
        events = alarms.events(AWAITED)
        while True:
            number = next(events)
            if number is None:  # a timer has expired
                self.release_overdue()
            elif number == signal.SIGIO:
                self.release_all()
            elif number == DAEMON_READY:
                _notify_systemd(b"READY=1")
            elif number in FORWARDED:
                if number != signal.SIGHUP:
                    self._stopping = True
                os.kill(self._daemon, number)
            elif (status := self._reap()) is not None:  # SIGCHLD
                self.release_all()
                return self._restart_or_exit(os.waitstatus_to_exitcode(status))

    def _restart_or_exit(self, code: int) -> int:
        """Restart the daemon if it requested that. Otherwise, return its exit code as a shell does."""
        if code == RESTART and not self._stopping:
            # Replace this program, so that its supervisor sees no exit and adds no delay. Signals stay pending.
            os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
        if code == RESTART:
            return 0
        if code < 0:  # the negated number of the signal that killed the daemon
            return 128 - code
        return code

    def _reap(self) -> int | None:
        """Return the daemon's wait status, or None if only other processes have ended."""
        while True:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if pid == self._daemon:
                return status
            if pid == 0:
                return None

    # -- the release

    def release_all(self) -> None:
        """Carry out all plans, because the daemon has ended."""
        self.release(self._due(sys.maxsize))

    def release_overdue(self) -> None:
        """Carry out the plans of the clusters for which the daemon has not run in time."""
        if self._due(self._system.monotonic_ns() // 1_000_000):
            self._system.sleep(RECHECK_S)
            self.release(self._due(self._system.monotonic_ns() // 1_000_000))

    def _due(self, at_ms: int) -> list[int]:
        """Return the plans that are due at this time and have not been carried out yet."""
        return [
            number
            for number, by_ms in enumerate(self._plans.run_by_ms)
            if 0 < by_ms <= at_ms and self._done.get(number) != by_ms
        ]

    def release(self, numbers: list[int]) -> None:
        """Carry out these plans: remove the addresses, send the leave frames, and stop the host services."""
        datagrams: list[PreparedDatagram] = []
        calls: list[Calls] = []
        for number in numbers:
            self._done[number] = self._plans.run_by_ms[number]
            plan = self._plans.read(number)  # read first, because the daemon replaces the plan after a release
            self._plans.releases[number] += 1
            if plan is None:
                continue
            removals, leave_frames, stop_calls = plan
            if self._system.remove(removals):  # otherwise, the frames could make a second member hold the addresses
                self._system.send(leave_frames)
                datagrams += leave_frames
                calls.append(stop_calls)

        if datagrams:
            for _ in range(REPEATS - 1):
                self._system.sleep(REPEAT_S)
                self._system.send(datagrams)

        with contextlib.suppress(OSError):  # the leases of the services expire anyway
            for path, messages in calls:
                if messages:
                    self._system.call(path, messages)


def remove(requests: tuple[bytes, ...]) -> bool:
    """Remove addresses, routes and rules. Returns whether it is certain that the kernel no longer has any of them."""
    errors: set[int] = set()
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE) as sock:
            for begin in range(0, len(requests), BATCH_MAX):
                sock.send(b"".join(requests[begin : begin + BATCH_MAX]))  # returns when the kernel has processed them
                errors |= _errors(sock)
    except OSError:
        return False
    return errors <= GONE


def _errors(sock: socket.socket) -> set[int]:
    """Return the error numbers in the kernel's replies. The kernel replies only to failed requests."""
    errors: set[int] = set()
    while True:
        try:
            replies = sock.recv(1 << 16)
        except BlockingIOError:
            return errors
        at = 0
        while at + NETLINK_HEADER.size < len(replies):
            length, *_ = NETLINK_HEADER.unpack_from(replies, at)
            (negated_errno,) = struct.unpack_from("=i", replies, at + NETLINK_HEADER.size)
            errors.add(-negated_errno)
            at += (length + 3) & ~3  # messages are padded to a multiple of 4 bytes


def send(datagrams: list[PreparedDatagram] | tuple[PreparedDatagram, ...]) -> None:
    """Send datagrams as the daemon does. Errors are ignored: another link may work."""
    sockets: dict[tuple[int, int], socket.socket] = {}
    for family, port, target, ancillary, data in datagrams:
        try:
            if (family, port) not in sockets:
                sockets[family, port] = _open(family, port)
            sockets[family, port].sendmsg([data], ancillary, 0, target)
        except OSError:
            continue
    for sock in sockets.values():
        sock.close()


def prepare_sending(sock: socket.socket) -> None:
    """Let a UDP socket send network control traffic, also from an address that the node has lost. Raises OSError."""
    prioritize(sock)
    if sock.family == socket.AF_INET:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_TRANSPARENT, 1)
    else:
        sock.setsockopt(socket.IPPROTO_IPV6, IPV6_TRANSPARENT, 1)


def prioritize(sock: socket.socket) -> None:
    """Give the packets of an IP socket the DSCP and the queue of network control traffic. Raises OSError."""
    if sock.family == socket.AF_INET:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, NETWORK_CONTROL)
    else:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, NETWORK_CONTROL)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, CONTROL_PRIORITY)  # last, because IP_TOS changes it


def _open(family: int, port: int) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    prepare_sending(sock)
    if family == socket.AF_INET:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
    else:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    sock.bind(("", port))
    return sock


def call(path: str, messages: tuple[bytes, ...]) -> None:
    """Send messages to a D-Bus socket, and wait for the replies, because systemd ignores disconnected callers.

    Raises OSError.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as sock:
        sock.settimeout(CALL_S)
        sock.connect(path)
        sock.sendall(b"\0AUTH EXTERNAL %s\r\n" % str(os.getuid()).encode().hex().encode())
        sock.recv(512)  # OK and the bus's ID
        sock.sendall(b"BEGIN\r\n" + b"".join(messages))
        replies = b""
        while _count(replies) < len(messages) and (more := sock.recv(1 << 16)):
            replies += more


def _count(replies: bytes) -> int:
    """Return the number of complete replies, including errors (D-Bus specification, message format)."""
    count = 0
    at = 0
    while at + DBUS_HEADER.size <= len(replies):
        kind, body_bytes, fields_bytes = DBUS_HEADER.unpack_from(replies, at)
        if kind in (DBUS_METHOD_RETURN, DBUS_ERROR):
            count += 1
        padded_fields_bytes = (fields_bytes + 7) & ~7
        at += DBUS_HEADER.size + padded_fields_bytes + body_bytes
    return count if at <= len(replies) else count - 1


def _notify_systemd(message: bytes) -> None:
    """Send a message to the service manager, if there is one (sd_notify(3))."""
    if path := os.environ.get("NOTIFY_SOCKET"):
        if path.startswith("@"):  # an abstract socket
            path = "\0" + path.removeprefix("@")
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sock.sendto(message, socket.MSG_DONTWAIT, path)


def _set_priority() -> None:
    """Request real-time scheduling, and set a process name that differs from the daemon's."""
    with contextlib.suppress(OSError):  # if this is not permitted, the guardian keeps its ordinary priority
        os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(PRIORITY))
    with open("/proc/self/comm", "w") as name:
        name.write("guardian")


class SystemCalls:
    """The guardian's access to the clock, the kernel, the network and systemd. The simulator passes in a model."""

    monotonic_ns = staticmethod(time.monotonic_ns)
    sleep = staticmethod(time.sleep)
    remove = staticmethod(remove)
    send = staticmethod(send)
    call = staticmethod(call)
