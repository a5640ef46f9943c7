"""A web server that both routers check, and that can hang."""

from __future__ import annotations

import contextlib
import socket
import threading

from testbed import netns
from testbed.lan.waiting import wait


class Backend(threading.Thread):
    """Responds to each request with 200."""

    def __init__(self, place: str, port: int) -> None:
        super().__init__(daemon=True)
        self._listener = netns.within(place, lambda: socket.create_server(("", port)))
        self._counted_source = ""
        self._requests_left = 0
        self._hangs = False
        self.start()

    def hang(self, source: str, requests: int) -> None:
        """Respond to nobody from the next request of an address, until that address has sent so many requests."""
        self._counted_source = source
        self._requests_left = requests
        wait(lambda: not self._requests_left, f"{requests} requests from {source}")

    def run(self) -> None:
        with contextlib.ExitStack() as ignored, contextlib.suppress(OSError):  # `close` ends `accept`
            while True:
                connection, (source, _) = self._listener.accept()
                is_counted = self._requests_left > 0 and source == self._counted_source
                if is_counted:
                    self._requests_left -= 1
                    self._hangs = self._requests_left > 0
                if is_counted or self._hangs:
                    ignored.enter_context(connection)
                else:
                    _respond(connection)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self.join()
        self._listener.close()


def _respond(connection: socket.socket) -> None:
    with connection, contextlib.suppress(OSError):
        connection.settimeout(0.3)  # a router that has just been unplugged must not fail the other's check
        connection.recv(4096)
        connection.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
