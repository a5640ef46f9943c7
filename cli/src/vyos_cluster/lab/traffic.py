"""TCP connections through a gateway, and which of them survive. A client and a server run in two network namespaces.

Some connections are busy, and show how long a failover stalls them. The others are idle. On half of the idle
connections, the server sends first after the failover. This reveals a lost NAT mapping even if NAT keeps the port.

The lab and the tests use `Connections`. It runs this file as a script in each namespace, and sends commands to both
processes. A command and its reply are one line of JSON each. On a connection, a message is one byte, and the server
echoes all that it receives:

    opening           the client sends INSIDE or OUTSIDE; the echo shows that the connection is open
    a busy one        the client sends a BEAT in each tick, if the previous one has come back
    check of INSIDE   the client sends a QUESTION; the echo shows that the connection has survived
    check of OUTSIDE  the server sends a PROMPT, and only then does the client send its QUESTION
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import json
import math
import resource
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

PORT = 7000
BUSY = 50
"""How many connections are busy. They are the first ones that are opened."""
TICK_S = 0.02
"""The time between two messages of a busy connection."""
BURST = 200
"""How many connections are opened or probed in one tick, so that no queue of the kernel overflows."""
OPENING_MAX = 10 * BURST
"""How many connections may wait for their first echo at the same time."""
TIMEOUT_S = 8.0
"""How long a connection may take to open or to reply. A lost SYN is repeated after 1, 3 and 7 s."""
INSIDE = b"i"
OUTSIDE = b"o"
BEAT = b"."
QUESTION = b"?"
PROMPT = b"!"


@dataclasses.dataclass(frozen=True, slots=True)
class Survival:
    """Which connections have survived a failover, and how long they stalled."""

    opened: int
    lost_s: list[float]
    """When each lost connection was opened, by `time.monotonic`."""
    stalls_s: list[float]
    """For each surviving busy connection, the longest gap between replies that began between the last two checks."""

    @property
    def survived(self) -> int:
        """The number of connections that still work."""
        return self.opened - len(self.lost_s)

    def __str__(self) -> str:
        stall = f"; the longest stall was {max(self.stalls_s):.1f} s" if self.stalls_s else ""
        return f"{self.survived:,} of {self.opened:,} connections survived{stall}"


class Connections:
    """A TCP client and server in two child processes. The methods raise EOFError if either has exited."""

    def __init__(
        self, client_namespace: str, server_namespace: str, server_address: str, port: int = PORT, via: str = ""
    ) -> None:
        """Start both processes. The client connects to `via`, or by default to `server_address`."""
        self._server = _start(server_namespace, "server", server_address, port)
        self._client = _start(client_namespace, "client", via or server_address, port)
        _ask(self._server, "ready")

    def open(self, count: int, per_second: float = BURST / TICK_S) -> None:
        """Begin to open more connections, and return at once."""
        _ask(self._client, "open", count, per_second)

    def wait(self) -> int:
        """Wait until each connection is open or has failed. Returns how many are open."""
        return int(_ask(self._client, "wait"))

    def check(self) -> Survival:
        """Send a message over each connection, and wait for the replies."""
        self.wait()
        _ask(self._client, "prepare")
        _ask(self._server, "ask")
        return Survival(*_ask(self._client, "ask"))

    def close(self) -> None:
        """End both processes."""
        for process in (self._client, self._server):
            with contextlib.suppress(BrokenPipeError), process:
                process.kill()


def _start(namespace: str, *arguments: object) -> subprocess.Popen[str]:
    command = ["ip", "netns", "exec", namespace, sys.executable, "-I", __file__, *map(str, arguments)]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)


def _ask(process: subprocess.Popen[str], *command: object) -> Any:
    assert process.stdin is not None
    assert process.stdout is not None
    with contextlib.suppress(BrokenPipeError):
        print(json.dumps(command), file=process.stdin, flush=True)
    if not (reply := process.stdout.readline()):
        raise EOFError("the traffic's client or server has ended")
    return json.loads(reply)


class _Peer:
    """The base class of the client and the server. It polls their sockets, and reads commands from stdin."""

    first_message: bytes
    """What a check sends. The client replies to a PROMPT with a QUESTION, so that both directions are checked."""

    def __init__(self, address: str, port: int) -> None:
        self.family = socket.AF_INET6 if ":" in address else socket.AF_INET
        self.address = (address, port)
        self.sockets: dict[int, socket.socket] = {}
        self.to_ask: collections.deque[socket.socket] = collections.deque()
        """The connections on which the current check has yet to send `first_message`."""
        self.poller = select.epoll()
        self.poller.register(sys.stdin, select.EPOLLIN)

    def ticks(self) -> Iterator[list[Any] | None]:
        """Handle the sockets until the input ends. Yield each command, and None for each tick."""
        tick_s = 0.0
        while True:
            if time.monotonic() >= tick_s:
                tick_s = time.monotonic() + TICK_S
                for _ in range(min(BURST, len(self.to_ask))):
                    _send(self.to_ask.popleft(), self.first_message)
                yield None
            for descriptor, events in self.poller.poll(max(0.0, tick_s - time.monotonic())):
                if descriptor != sys.stdin.fileno():
                    self.handle(descriptor, events)
                elif line := sys.stdin.readline():
                    yield json.loads(line)
                else:
                    return

    def handle(self, descriptor: int, events: int) -> None:
        raise NotImplementedError

    def watch(self, sock: socket.socket, events: int) -> None:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sockets[sock.fileno()] = sock
        self.poller.register(sock, events)

    def receive(self, descriptor: int) -> bytes:
        """Return the received data. A dead connection's socket stays open, because its descriptor is used as an ID."""
        try:
            data = self.sockets[descriptor].recv(64)
        except OSError:
            data = b""
        if not data:
            self.poller.unregister(descriptor)
        return data


class _Server(_Peer):
    first_message = PROMPT

    def run(self) -> None:
        self._listener = socket.create_server(self.address, family=self.family, backlog=4096)
        self._outside: list[socket.socket] = []
        self.poller.register(self._listener, select.EPOLLIN)
        for command in filter(None, self.ticks()):
            if command == ["ask"]:
                self.to_ask += self._outside
            print("null", flush=True)

    def handle(self, descriptor: int, events: int) -> None:
        if descriptor == self._listener.fileno():
            connection, _ = self._listener.accept()
            self.watch(connection, select.EPOLLIN)
        elif data := self.receive(descriptor):
            if OUTSIDE in data:
                self._outside.append(self.sockets[descriptor])
            _send(self.sockets[descriptor], data)


class _Client(_Peer):
    """Opens the connections, and records their replies. Each connection is identified by its file descriptor."""

    first_message = QUESTION

    def __init__(self, address: str, port: int) -> None:
        super().__init__(address, port)
        self._planned_s: collections.deque[float] = collections.deque()
        """When to open each of the remaining connections."""
        self._opened_s: dict[int, float] = {}
        self._kinds: dict[int, bytes] = {}
        """The side that sends first in a check: INSIDE or OUTSIDE."""
        self._opening: set[int] = set()
        self._open: set[int] = set()
        self._replied: set[int] = set()
        """The connections whose QUESTION has come back in the current check."""
        self._heard_s: dict[int, float] = {}
        """When each busy connection got its last reply."""
        self._stalls_s: dict[int, float] = {}
        """The longest gap between the replies of each busy connection since the last check."""
        self._checking_since_s = math.inf
        """When the current check began. Its thousands of messages delay the busy connections, so that is no stall."""
        self._idle: list[int] = []
        """The busy connections whose last message got a reply."""

    def run(self) -> None:
        pending = ""  # "wait" or "ask", until the command is complete or has timed out
        limit_s = 0.0
        for command in self.ticks():
            now_s = time.monotonic()
            match command:
                case None:
                    self._tick(now_s)
                case ["open", count, per_second]:
                    self._planned_s += (now_s + number / per_second for number in range(count))
                    print("null", flush=True)
                case ["prepare"]:
                    self._replied = set()
                    self._checking_since_s = now_s
                    print("null", flush=True)
                case ["wait" | "ask" as name]:
                    pending = name
                    sending_s = len(self.sockets) * TICK_S / BURST
                    limit_s = now_s + TIMEOUT_S + sending_s
                    if name == "ask":
                        self.to_ask += (self.sockets[fd] for fd in self._open if self._kinds[fd] == INSIDE)

            if self._can_open_more():  # the timeout does not run while the opening makes progress
                limit_s = now_s + TIMEOUT_S
            if pending and (now_s >= limit_s or self._is_complete(pending)):
                reply = len(self._open) if pending == "wait" else self._end_check()
                print(json.dumps(reply), flush=True)
                pending = ""

    def _tick(self, now_s: float) -> None:
        for _ in range(BURST):
            if not self._can_open_more() or self._planned_s[0] > now_s:
                break
            self._connect(self._planned_s.popleft())
        while self._idle:
            _send(self.sockets[self._idle.pop()], BEAT)

    def _can_open_more(self) -> bool:
        return bool(self._planned_s) and len(self._opening) < OPENING_MAX

    def _is_complete(self, command: str) -> bool:
        if command == "wait":
            return not self._planned_s and not self._opening
        return self._open.issubset(self._replied)

    def handle(self, descriptor: int, events: int) -> None:
        if events & select.EPOLLOUT:  # the handshake has ended
            self.poller.modify(descriptor, select.EPOLLIN)
            _send(self.sockets[descriptor], self._kinds[descriptor])
            return

        data = self.receive(descriptor)
        now_s = time.monotonic()
        self._opening.discard(descriptor)
        if data:
            self._open.add(descriptor)
        else:
            self._open.discard(descriptor)

        if PROMPT in data:
            _send(self.sockets[descriptor], QUESTION)
        if QUESTION in data:
            self._replied.add(descriptor)

        is_busy = descriptor in self._stalls_s
        if is_busy and data not in (b"", QUESTION):
            heard_s = self._heard_s.get(descriptor, now_s)
            self._heard_s[descriptor] = now_s
            if heard_s < self._checking_since_s:
                self._stalls_s[descriptor] = max(self._stalls_s[descriptor], now_s - heard_s)
            self._idle.append(descriptor)

    def _connect(self, planned_s: float) -> None:
        sock = socket.socket(self.family)
        number = len(self.sockets)
        self.watch(sock, select.EPOLLOUT)
        descriptor = sock.fileno()
        self._opened_s[descriptor] = max(planned_s, time.monotonic())
        self._kinds[descriptor] = OUTSIDE if number >= BUSY and number % 2 else INSIDE
        if number < BUSY:
            self._stalls_s[descriptor] = 0.0
        self._opening.add(descriptor)
        sock.connect_ex(self.address)

    def _end_check(self) -> tuple[int, list[float], list[float]]:
        """Return the fields of `Survival`, and restart the measurement of the stalls."""
        lost_s = [at_s for descriptor, at_s in self._opened_s.items() if descriptor not in self._replied]
        stalls_s = [stall_s for descriptor, stall_s in self._stalls_s.items() if descriptor in self._replied]
        self._stalls_s = dict.fromkeys(self._stalls_s, 0.0)
        self._checking_since_s = math.inf
        return len(self.sockets), lost_s, stalls_s


def _send(sock: socket.socket, data: bytes) -> None:
    with contextlib.suppress(OSError):  # the connection has ended, and will not reply
        sock.send(data)


def _main(role: str, address: str, port: str) -> None:
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    if role == "server":
        _Server(address, int(port)).run()
    else:
        _Client(address, int(port)).run()


if __name__ == "__main__":
    _main(*sys.argv[1:])
