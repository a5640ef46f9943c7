"""A TCP proxy in front of an API server, which can hang or drop connections."""

import contextlib
import socket
import threading
from collections.abc import Callable

_IP_MINTTL = 21  # from linux/in.h


class Proxy:
    """Forwards connections. `freeze` silences open ones, `refuse` prevents new ones, and `cut` closes and refuses."""

    def __init__(self, target: tuple[str, int]) -> None:
        self._target = target
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._open: list[tuple[socket.socket, socket.socket]] = []
        self._may_pass: dict[socket.socket, threading.Event] = {}
        self._refusing = self._hanging = False
        self._threads: list[threading.Thread] = []
        self._start(self._accept)

    @property
    def accepted(self) -> int:
        """The number of connections that were forwarded so far."""
        return len(self._open)

    def blackhole(self) -> None:
        """Silence the open connections like a host without power: unlike with `freeze`, not even TCP acknowledges."""
        self.freeze()
        for near, _ in self._open:
            near.setsockopt(socket.IPPROTO_IP, _IP_MINTTL, 255)  # the kernel drops segments with a lower TTL

    def freeze(self) -> None:
        for event in list(self._may_pass.values()):
            event.clear()

    def hang(self) -> None:
        """Silence new connections as well as the open ones, until `thaw`."""
        self._hanging = True
        self.freeze()

    def thaw(self) -> None:
        self._hanging = False
        for event in list(self._may_pass.values()):
            event.set()

    def refuse(self) -> None:
        self._refusing = True

    def cut(self) -> None:
        self.refuse()
        for pair in self._open:
            for end in pair:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)
        self.thaw()

    def mend(self) -> None:
        self._refusing = False

    def close(self) -> None:
        self.cut()
        self._listener.shutdown(socket.SHUT_RDWR)
        for thread in self._threads:
            thread.join()
        for pair in self._open:
            for end in pair:
                end.close()
        self._listener.close()

    def _start(self, target: Callable[..., None], *args: object) -> None:
        thread = threading.Thread(target=target, args=args, daemon=True)
        self._threads.append(thread)
        thread.start()

    def _accept(self) -> None:
        while True:
            try:
                near, _ = self._listener.accept()
            except OSError:
                return
            if self._refusing:
                near.close()
                continue
            far = socket.create_connection(self._target)
            self._open.append((near, far))
            event = threading.Event()
            self._may_pass[near] = event
            if not self._hanging:
                event.set()
            for source, sink in ((near, far), (far, near)):
                self._start(self._pump, source, sink, event)

    def _pump(self, source: socket.socket, sink: socket.socket, may_pass: threading.Event) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                may_pass.wait()
                sink.sendall(data)
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)  # the other direction ends too, and `close` closes both


def proxy(port: int) -> contextlib.closing[Proxy]:
    return contextlib.closing(Proxy(("127.0.0.1", port)))
