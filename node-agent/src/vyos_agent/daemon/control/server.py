"""Serve the daemon's control socket: one JSON object per line in each direction (docs/control-socket.md).

Connections, line lengths and poll times are limited.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import select
import socket
import stat
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from vyos_agent.control_client import REQUEST_MAX
from vyos_agent.daemon.process import background
from vyos_api.agent import control_protocol as protocol

logger = logging.getLogger(__name__)

CONNECTIONS_MAX = 16
"""Maximum number of concurrent clients (docs/control-socket.md)."""
PRIVATE = 0o600
"""The socket's file mode, which is its only access control."""
GROUP = 0o660
"""The socket's file mode with --control-gid."""

POLLS = (protocol.ReportRequest, protocol.StatusRequest, protocol.WitnessRequest)
"""The requests that may wait for a long time. Unlike a command, they can be cancelled without harm."""

Handlers = Mapping[type[protocol.Request], Callable[[Any], Awaitable[protocol.Answer]]]
"""The handler function for each type of request."""


class RequestError(Exception):
    """A request that failed. The client gets the message."""


class InUse(Exception):
    """Another daemon listens on the socket."""


class ControlServer:
    """Listens on a unix socket and passes each request to its handler."""

    def __init__(
        self,
        path: Path,
        handlers: Handlers,
        gid: int | None = None,
        *,
        request_bytes_max: int = REQUEST_MAX,
        pause_s: float = 0,
    ) -> None:
        """`pause_s` is the wait before each reply. In that time, at most CONNECTIONS_MAX clients are accepted."""
        self._request_bytes_max = request_bytes_max
        self._pause_s = pause_s
        self._path = path
        self._handlers = handlers
        self._gid = gid
        self._server: asyncio.Server | socket.socket | None = None
        self._accepting: asyncio.Task[None] | None = None
        self._clients: set[asyncio.Task[None]] = set()
        self._polling: dict[asyncio.Task[None], asyncio.StreamWriter] = {}
        """The clients that wait for the reply to one of POLLS."""

    async def start(self) -> None:
        """Start listening. Raises OSError or InUse."""
        self._path.parent.mkdir(parents=True, exist_ok=True)
        _clear(self._path)
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
        try:
            # `bind` creates the file. With a later chmod, others could connect in between.
            before = os.umask(0o777 & ~PRIVATE)
            try:
                sock.bind(str(self._path))
            finally:
                os.umask(before)
            if self._gid is not None:
                os.chown(self._path, -1, self._gid)
                self._path.chmod(GROUP)
            if self._pause_s:
                sock.listen(CONNECTIONS_MAX)
                self._server = sock
                self._accepting = background.start("metrics socket", lambda: self._accept_slowly(sock))
            else:
                limit = self._request_bytes_max
                self._server = await asyncio.start_unix_server(self._connected, sock=sock, limit=limit)
        except OSError:
            sock.close()
            raise

    async def stop(self) -> None:
        """Close every connection and remove the socket."""
        if self._server is None:
            return
        if self._accepting is not None:
            self._accepting.cancel()
            await asyncio.wait([self._accepting])
        self._server.close()
        for client in self._clients:
            client.cancel()
        await asyncio.gather(*self._clients, return_exceptions=True)
        self._path.unlink(missing_ok=True)

    async def _accept_slowly(self, sock: socket.socket) -> None:
        """Accept clients with pauses. With asyncio's server, a loop of connections keeps this real-time thread busy."""
        loop = asyncio.get_running_loop()

        def stream() -> asyncio.StreamReaderProtocol:
            return asyncio.StreamReaderProtocol(asyncio.StreamReader(self._request_bytes_max), self._connected)

        while True:
            with contextlib.suppress(OSError):  # no file descriptor is free
                connection, _ = await loop.sock_accept(sock)
                await loop.connect_accepted_socket(stream, connection)
            await asyncio.sleep(self._pause_s / CONNECTIONS_MAX)

    async def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._clients.add(task)

        def begin_poll() -> None:
            self._polling[task] = writer

        try:
            if len(self._clients) > CONNECTIONS_MAX:
                self._cancel_abandoned_polls()
            if len(self._clients) > CONNECTIONS_MAX:
                await _write(writer, protocol.Failure(f"at most {CONNECTIONS_MAX} connections are served at once"))
                return
            while (line := await _line(reader)) is not None:
                if self._pause_s:
                    await asyncio.sleep(self._pause_s)
                reply = await answer(self._handlers, line, begin_poll)
                self._polling.pop(task, None)
                await _write(writer, reply)
        except (ConnectionError, asyncio.CancelledError):
            pass  # the client has disconnected, or the daemon is stopping
        except asyncio.LimitOverrunError:
            with contextlib.suppress(ConnectionError):
                await _write(
                    writer, protocol.Failure(f"a request has at most {self._request_bytes_max} bytes; closing")
                )
        finally:
            self._clients.discard(task)
            self._polling.pop(task, None)
            writer.close()

    def _cancel_abandoned_polls(self) -> None:
        """Free the slots of the clients that have disconnected while they waited."""
        for task, writer in self._polling.items():
            if _has_disconnected(writer):
                self._clients.discard(task)
                task.cancel()


def _has_disconnected(writer: asyncio.StreamWriter) -> bool:
    """Return whether a client has closed its socket. The end of its input proves nothing: socat still reads then."""
    if writer.is_closing():
        return True
    poll = select.poll()
    poll.register(writer.get_extra_info("socket"), select.POLLHUP)
    return bool(poll.poll(0))


async def answer(
    handlers: Handlers, line: bytes, begin_poll: Callable[[], None] = lambda: None
) -> protocol.Answer | protocol.Failure:
    """Return the reply to a request. An invalid request gets a `Failure`. `begin_poll` is called for POLLS."""
    try:
        request = msgspec.json.decode(line)
    except (ValueError, RecursionError):
        return protocol.Failure("the line is not JSON")
    if not isinstance(request, dict):
        return protocol.Failure("a request is a JSON object with an op")
    known = {str(kind.__struct_config__.tag): kind for kind in handlers}
    op = request.get("op")
    if not isinstance(op, str) or op not in known:
        return protocol.Failure(f"unknown op; known are: {', '.join(sorted(known))}")

    request_type = known[op]
    handler = handlers[request_type]
    if request_type in POLLS:
        begin_poll()
    try:
        return await handler(msgspec.convert(request, request_type))
    except msgspec.ValidationError as error:
        return protocol.Failure(protocol.validation_text(error))
    except RequestError as error:
        return protocol.Failure(str(error))
    except Exception:
        logger.exception("control: %s failed", op)
        return protocol.Failure("internal error; see the daemon's log")


async def _line(reader: asyncio.StreamReader) -> bytes | None:
    """Return the next line, or None at the end. Raises LimitOverrunError."""
    try:
        return await reader.readuntil(b"\n")
    except asyncio.IncompleteReadError:
        return None


async def _write(writer: asyncio.StreamWriter, message: protocol.Answer | protocol.Failure) -> None:
    writer.write(msgspec.json.encode(message) + b"\n")
    await writer.drain()


def _clear(path: Path) -> None:
    """Remove a socket that an earlier process left. Anything else at this path is an error."""
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(mode):
        raise FileExistsError(f"{path} exists and is not a socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.settimeout(1)
        try:
            probe.connect(str(path))
        except OSError:
            path.unlink(missing_ok=True)
            return
    raise InUse(f"another daemon listens on {path}; stop it, or give this one another --control")
