"""Send requests to a heartbeat daemon over its control socket (docs/control-socket.md).

`Session` is for synchronous programs, `AsyncSession` for asyncio. From a shell:

    python -m vyos_agent.control_client SOCKET OP [JSON]

JSON contains the fields of the request except `op`. With '-', they are read from stdin, so that keys do not appear on
the command line. The program prints the reply. Its exit code is 0 for success, 1 for a failure, and 2 for a usage
error.
"""

from __future__ import annotations

import contextlib
import socket
import sys
import typing

if typing.TYPE_CHECKING:
    import asyncio
    from collections.abc import Mapping, Sequence
    from pathlib import Path
    from typing import Any, BinaryIO

    from vyos_api.agent.control_protocol import Answer, Request

# asyncio, json and msgspec are imported only where they are needed: the kubelet's probe (kube_sync/probe.py) needs none
# of them, and each probe starts a new process.

A = typing.TypeVar("A", bound="Answer")

TIMEOUT_S = 90.0
"""Default timeout of a request. It exceeds the longest poll (`Timeout` in vyos_api/agent/control_protocol.py)."""
REQUEST_MAX = 4 << 20
"""Limit of a request in bytes, including the newline (docs/control-socket.md)."""
REPLY_MAX = 8 << 20
"""Limit of a reply in bytes. A report of 32 clusters with 32 groups of 32 addresses is smaller than 4 MiB."""
TOO_LONG = f"the daemon's reply has more than {REPLY_MAX} bytes"


class ControlError(Exception):
    """The request failed; the message names the socket and the reason."""


class NoDaemon(ControlError):
    """No daemon listens at the socket."""


class Session:
    """A connection for several requests. It is opened on first use, and again after an error."""

    def __init__(self, path: str | Path, timeout_s: float = TIMEOUT_S) -> None:
        self._path = path
        self._timeout_s = timeout_s
        self._open = contextlib.ExitStack()
        self._connected: tuple[socket.socket, BinaryIO] | None = None

    def __str__(self) -> str:
        return str(self._path)

    def ask(self, request: Request, kind: type[A]) -> A:
        """Send a request, and decode its reply as this type. Raises ControlError, also if the daemon rejects it."""
        return decode(self, self.exchange(encode(self, request)), kind)

    def exchange(self, line: bytes) -> bytes:
        """Send a line of JSON and return the daemon's line. Raises ControlError."""
        with contextlib.ExitStack() as on_error:
            on_error.callback(self.close)
            try:
                sock, replies = self._connected or self._connect()
                sock.sendall(line)
                reply = replies.readline(REPLY_MAX)
            except OSError as error:
                raise _failure(self, error) from None
            _check_complete(self, reply)
            on_error.pop_all()
        return reply

    def close(self) -> None:
        """Close the connection if it is open."""
        self._connected = None
        self._open.close()

    def _connect(self) -> tuple[socket.socket, BinaryIO]:
        sock = self._open.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        sock.settimeout(self._timeout_s)
        sock.connect(str(self._path))
        self._connected = sock, self._open.enter_context(sock.makefile("rb"))
        return self._connected


class AsyncSession:
    """A `Session` for asyncio. It handles one request at a time."""

    def __init__(self, path: str | Path) -> None:
        self._path = path
        self._connected: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    def __str__(self) -> str:
        return str(self._path)

    async def ask(self, request: Request, kind: type[A], timeout_s: float = TIMEOUT_S) -> A:
        """Send a request, and decode its reply as this type. Raises ControlError, also if the daemon rejects it."""
        import asyncio

        line = encode(self, request)
        with contextlib.ExitStack() as on_error:
            on_error.callback(self.close)
            try:
                async with asyncio.timeout(timeout_s):
                    reader, writer = self._connected or await self._connect()
                    writer.write(line)
                    await writer.drain()
                    reply = await reader.readuntil(b"\n")
            except asyncio.IncompleteReadError as error:
                reply = error.partial
            except asyncio.LimitOverrunError:
                raise ControlError(f"{self}: {TOO_LONG}") from None
            except OSError as error:
                raise _failure(self, error) from None
            _check_complete(self, reply)
            on_error.pop_all()
        return decode(self, reply, kind)

    def close(self) -> None:
        """Close the connection if it is open."""
        if self._connected is not None:
            _, writer = self._connected
            writer.close()
        self._connected = None

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        import asyncio

        self._connected = await asyncio.open_unix_connection(self._path, limit=REPLY_MAX)
        return self._connected


def encode(source: object, request: Request) -> bytes:
    """Encode a request as one line. Raises ControlError if it is too long for the daemon.

    Error messages begin with `source`, for example the session.
    """
    import msgspec

    line = msgspec.json.encode(request) + b"\n"
    if len(line) > REQUEST_MAX:
        raise ControlError(f"{source}: the request has {len(line)} bytes; the daemon takes {REQUEST_MAX}")
    return line


def decode(source: object, line: bytes | str, kind: type[A]) -> A:
    """Decode the reply to a request. Raises ControlError if it is invalid, or if the daemon rejected the request."""
    import msgspec

    from vyos_api.agent import control_protocol

    try:
        outcome = msgspec.json.decode(line, type=control_protocol.Failure)
        if not outcome.ok:
            raise ControlError(f"{source}: {outcome.error or 'the daemon rejected the request without a reason'}")
        return msgspec.json.decode(line, type=kind)
    except msgspec.ValidationError as error:
        problem = control_protocol.validation_text(error)
        raise ControlError(f"{source}: the daemon is from another release: {problem}") from None
    except ValueError:
        raise ControlError(f"{source}: the daemon's reply is not JSON") from None


def request(path: str | Path, op: str, fields: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Send a request over a new connection, and return the reply, even if it is an error. Raises ControlError."""
    import json

    with contextlib.closing(Session(path)) as session:
        reply = session.exchange(json.dumps({**(fields or {}), "op": op}).encode() + b"\n")
    try:
        return dict(json.loads(reply))
    except (TypeError, ValueError):
        raise ControlError(f"{path}: the daemon's reply is not a JSON object") from None


def _check_complete(source: object, line: bytes) -> None:
    if not line.endswith(b"\n"):
        raise ControlError(f"{source}: {TOO_LONG if len(line) >= REPLY_MAX else 'the daemon closed the connection'}")


def _failure(source: object, error: OSError) -> ControlError:
    if isinstance(error, TimeoutError):
        return ControlError(f"{source}: the daemon did not reply in time")
    if isinstance(error, FileNotFoundError | ConnectionRefusedError):
        return NoDaemon(f"{source}: {error.strerror}")
    return ControlError(f"{source}: {error.strerror or error}")


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    import json

    from vyos_api.runtime import env_settings

    args = sys.argv[1:] if argv is None else list(argv)
    if len(args) not in (2, 3):
        print("usage: python -m vyos_agent.control_client SOCKET OP [JSON | -]", file=sys.stderr)
        return 2
    path, op, *optional = args
    text = optional[0] if optional else "{}"
    if text == "-":
        text = sys.stdin.read()
    try:
        fields = json.loads(text)
    except ValueError:
        fields = None
    if not isinstance(fields, dict):
        print("the fields of the request must be a JSON object", file=sys.stderr)
        return 2

    try:
        reply = request(path, op, fields)
    except ControlError as error:
        print(error, file=sys.stderr)
        return 1
    with env_settings.quiet_broken_pipe():
        print(json.dumps(reply, indent=2))
    return 0 if reply.get("ok") is True else 1


if __name__ == "__main__":
    sys.exit(main())
