"""The real clients of server.py: a warm one, a cold one, and a connection that stays open."""

from __future__ import annotations

import abc
import contextlib
import fcntl
import socket
import struct
import threading
import time
from collections.abc import Mapping

from testbed import netns
from testbed.lan.gateway import INSIDE
from testbed.matrix.hosts import STEP_S, STEPS_MAX
from testbed.matrix.smallest.judge import COLD_S, Attempt
from testbed.matrix.smallest.server import PORT

_REPLY_S = 0.7
"""A later reply fails a new connection. This is less than the time after which TCP repeats a SYN."""
_RECOVERY_S = 15
"""How long an open connection may take to repeat what it has lost."""
_SIOCDARP = 0x8953
_GATEWAY_ENTRY = struct.pack("H2x4s8x16xi16x16s", socket.AF_INET, socket.inet_aton(INSIDE), 0, b"eth0")
"""A `struct arpreq`."""


class _Client(abc.ABC):
    """Repeats a step in a thread that is in the namespace `place`."""

    def __init__(self, place: str, target: str) -> None:
        self._server = (target, PORT)
        self._over = threading.Event()
        self._thread = threading.Thread(target=netns.within, args=(place, self._run), daemon=True)
        self._thread.start()

    @abc.abstractmethod
    def _run(self) -> None: ...

    def close(self) -> None:
        self._over.set()
        self._thread.join()


class Visitor(_Client):
    """Opens one connection after another. `routers` has the router for which each reply of a server stands."""

    def __init__(self, place: str, target: str, routers: Mapping[str, str], *, is_cold: bool) -> None:
        self.attempts: list[Attempt] = []
        self._routers = routers
        self._is_cold = is_cold
        super().__init__(place, target)

    def _run(self) -> None:
        for _ in range(STEPS_MAX):
            began_s = time.monotonic()
            self.attempts.append(Attempt(began_s, self._visit()))
            if self._over.wait(began_s + (COLD_S if self._is_cold else STEP_S) - time.monotonic()):
                return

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


class BusyConnection(_Client):
    """Sends a request every STEP_S, and waits for its reply until the connection is reset."""

    def __init__(self, place: str, target: str) -> None:
        self._replied = threading.Event()
        super().__init__(place, target)
        assert self.works(), "a new connection does not work"

    def works(self) -> bool:
        self._replied.clear()
        return self._replied.wait(_RECOVERY_S)

    def _run(self) -> None:
        with contextlib.suppress(OSError), socket.create_connection(self._server, _RECOVERY_S) as connection:
            connection.settimeout(STEP_S)
            for _ in range(STEPS_MAX):
                with contextlib.suppress(TimeoutError):
                    _ask(connection)
                    self._replied.set()
                if self._over.wait(STEP_S):
                    return


def _ask(connection: socket.socket) -> str:
    connection.sendall(b"?")
    if not (reply := connection.recv(4096)):
        raise ConnectionResetError
    return reply.decode().strip()
