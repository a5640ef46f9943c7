"""The real clients of server.py: a warm one, a cold one, and a connection that stays open."""

from __future__ import annotations

import contextlib
import fcntl
import socket
import struct
import threading
import time
from collections.abc import Mapping

from testbed import netns
from testbed.instruments.pinger import Repeater
from testbed.lan.gateway import INSIDE
from testbed.matrix.judge import STEP_S
from testbed.matrix.smallest.server import PORT
from testbed.matrix.smallest.trial import COLD_S, Attempt, Attempts

_REPLY_S = 0.7
"""A later reply fails a new connection. This is less than the time after which TCP repeats a SYN."""
_RECOVERY_S = 15
"""How long an open connection may take to repeat what it has lost."""
_SIOCDARP = 0x8953
_GATEWAY_ENTRY = struct.pack("H2x4s8x16xi16x16s", socket.AF_INET, socket.inet_aton(INSIDE), 0, b"eth0")
"""A `struct arpreq`."""


class Visitor(Repeater):
    """Opens one connection after another. `routers` has the router for which each reply of a server stands."""

    def __init__(self, place: str, target: str, routers: Mapping[str, str], *, is_cold: bool) -> None:
        self.attempts = Attempts()
        self._place = place
        self._server = (target, PORT)
        self._routers = routers
        self._is_cold = is_cold
        super().__init__()

    def run(self) -> None:
        netns.within(self._place, super().run)

    def _step(self, number: int) -> None:
        began_s = time.monotonic()
        self.attempts.append(Attempt(began_s, self._visit()))
        self._over.wait(began_s + (COLD_S if self._is_cold else STEP_S) - time.monotonic())

    def _visit(self) -> str | None:
        with socket.socket() as connection, contextlib.suppress(OSError):
            connection.settimeout(_REPLY_S)
            # It ends with a reset, because a repeated FIN would make the cold client ask for the gateway again.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            if self._is_cold:
                with contextlib.suppress(OSError):  # there is no entry
                    fcntl.ioctl(connection, _SIOCDARP, _GATEWAY_ENTRY)
            connection.connect(self._server)
            reply = _ask(connection)
            for _ in range(round(COLD_S / STEP_S) - 1 if self._is_cold else 0):
                time.sleep(STEP_S)
                _ask(connection)
            return self._routers[reply]
        return None


class BusyConnection(Repeater):
    """Sends a request every STEP_S, and waits for its reply."""

    def __init__(self, place: str, target: str) -> None:
        self._replied = threading.Event()
        self._connection = netns.within(place, lambda: socket.create_connection((target, PORT), _RECOVERY_S))
        self._connection.settimeout(STEP_S)
        super().__init__()
        assert self.works(), "a new connection does not work"

    def works(self) -> bool:
        self._replied.clear()
        return self._replied.wait(_RECOVERY_S)

    def close(self) -> None:
        super().close()
        self._connection.close()

    def _step(self, number: int) -> None:
        with contextlib.suppress(OSError):  # a timeout or a reset
            _ask(self._connection)
            self._replied.set()
        time.sleep(STEP_S)


def _ask(connection: socket.socket) -> str:
    connection.sendall(b"?")
    if not (reply := connection.recv(4096)):
        raise ConnectionResetError
    return reply.decode().strip()
