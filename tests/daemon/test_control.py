"""The control socket: the documented answers, and invalid requests."""
# ruff: noqa: ASYNC240 - the test files are local and tiny

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import os
import random
import socket
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from vyos_agent import control_client as client
from vyos_agent.daemon.control.server import ControlServer, Handlers, InUse, RequestError
from vyos_api.agent.control_protocol import Answer, Request, StatusRequest

REQUEST_MAX = 4 * 1024 * 1024
"""The size in bytes that docs/control-socket.md allows."""


class Echo(Request, frozen=True, tag="echo"):
    say: Any = None


class Echoed(Answer, frozen=True):
    echo: Any


class Refuse(Request, frozen=True, tag="refuse"):
    pass


class Wait(Request, frozen=True, tag="wait"):
    pass


class Fail(Request, frozen=True, tag="fail"):
    times: int = 1


async def echo(request: Echo) -> Echoed:
    return Echoed(request.say)


async def refuse(request: Refuse) -> Answer:
    raise RequestError("say: is not what I like to hear")


async def wait(request: Wait) -> Answer:
    await asyncio.sleep(60)
    return Answer()


async def fail(request: Fail) -> Answer:
    raise ZeroDivisionError


HANDLERS: Handlers = {Echo: echo, Refuse: refuse, Wait: wait, Fail: fail}


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "run" / "control.sock"


@pytest.fixture
async def server(path: Path) -> AsyncIterator[ControlServer]:
    server = ControlServer(path, HANDLERS)
    await server.start()
    yield server
    await server.stop()
    assert not path.exists()


class Client:
    """A raw connection to the control socket."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def send(self, data: bytes) -> None:
        self.writer.write(data)
        await self.writer.drain()

    async def answer(self) -> dict[str, Any] | None:
        async with asyncio.timeout(30):
            line = await self.reader.readline()
        answer: dict[str, Any] | None = json.loads(line) if line else None
        return answer


@contextlib.asynccontextmanager
async def connect(path: Path) -> AsyncIterator[Client]:
    reader, writer = await asyncio.open_unix_connection(path)
    try:
        yield Client(reader, writer)
    finally:
        writer.close()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()


async def test_requests_are_answered_in_their_order(server: ControlServer, path: Path) -> None:
    async with connect(path) as c:
        await c.send(b"".join(json.dumps({"op": "echo", "say": i}).encode() + b"\n" for i in range(50)))
        assert [await c.answer() for _ in range(50)] == [{"ok": True, "echo": i} for i in range(50)]


@pytest.mark.parametrize(
    ("line", "error"),
    [
        (b"\n", "the line is not JSON"),
        (b"hello\n", "the line is not JSON"),
        (b"\xff\xfe\x00\n", "the line is not JSON"),
        (b'{"op": "echo"\n', "the line is not JSON"),
        (b"[" * 100_000 + b"\n", "the line is not JSON"),
        (b"7\n", "a request is a JSON object with an op"),
        (b"{}\n", "unknown op; known are: echo, fail, refuse, wait"),
        (b'{"op": "shutdown"}\n', "unknown op; known are: echo, fail, refuse, wait"),
        (b'{"op": ["echo"]}\n', "unknown op; known are: echo, fail, refuse, wait"),
        (b'{"op": "fail", "times": "x"}\n', "times: Expected `int`, got `str`"),
        (b'{"op": "fail"}\n', "internal error; see the daemon's log"),
        (b'{"op": "refuse"}\n', "say: is not what I like to hear"),
    ],
)
async def test_invalid_line_is_answered_and_the_connection_stays(
    server: ControlServer, path: Path, line: bytes, error: str
) -> None:
    async with connect(path) as c:
        await c.send(line)
        assert await c.answer() == {"ok": False, "error": error}
        await c.send(b'{"op": "echo", "say": "still here"}\n')
        assert await c.answer() == {"ok": True, "echo": "still here"}


async def test_internal_error_does_not_log_the_request(
    server: ControlServer, path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A `configure` request contains keys."""
    async with connect(path) as connection:
        await connection.send(b'{"op": "fail", "times": 918273645}\n')
        await connection.answer()
    assert ZeroDivisionError.__name__ in caplog.text
    assert "918273645" not in caplog.text


@pytest.mark.threat("LOCAL-13")
async def test_random_lines_never_end_the_server(server: ControlServer, path: Path) -> None:
    rng = random.Random(694)
    async with connect(path) as c:
        for _ in range(300):
            line = bytes(rng.choices(b'{}[]":,0123456789abcop \\\xff\x00truefalsenull', k=rng.randrange(200)))
            await c.send(line.replace(b"\n", b"") + b"\n")
            answer = await c.answer()
            assert answer is not None
            assert answer["ok"] is False


@pytest.mark.threat("LOCAL-13")
async def test_line_length_is_limited(server: ControlServer, path: Path) -> None:
    frame = len(b'{"op":"echo","say":""}')
    longest = json.dumps({"op": "echo", "say": "x" * (REQUEST_MAX - frame - 1)}, separators=(",", ":"))
    async with connect(path) as c:
        await c.send(longest.encode() + b"\n")
        async with asyncio.timeout(30):
            assert b'{"echo":"xxx' in await c.reader.read(100)
    async with connect(path) as c:
        with contextlib.suppress(ConnectionError):
            await c.send(b"x" * (REQUEST_MAX + 2))
        answer = await c.answer()
        assert str(REQUEST_MAX) in answer["error"]
        assert await c.answer() is None


async def test_client_that_disconnects_after_half_a_line(server: ControlServer, path: Path) -> None:
    async with connect(path) as c:
        await c.send(b'{"op": "ec')
    async with connect(path) as c:
        await c.send(b'{"op": "echo"}\n')
        assert await c.answer() == {"ok": True, "echo": None}


@pytest.mark.threat("LOCAL-13")
async def test_number_of_connections_is_limited(server: ControlServer, path: Path) -> None:
    async with contextlib.AsyncExitStack() as stack:
        crowd = [await stack.enter_async_context(connect(path)) for _ in range(16)]
        for c in crowd:
            await c.send(b'{"op": "echo", "say": 1}\n')
            assert await c.answer() == {"ok": True, "echo": 1}
        async with connect(path) as extra:
            assert "16" in (await extra.answer())["error"]
            assert await extra.answer() is None
    async with connect(path) as c:
        await c.send(b'{"op": "echo", "say": 2}\n')
        assert await c.answer() == {"ok": True, "echo": 2}


async def test_polls_of_clients_that_have_gone_free_their_slots(path: Path) -> None:
    """The first client has only closed its sending side, as socat does. The second has left during a command."""
    begun: asyncio.Queue[None] = asyncio.Queue()
    may_end = asyncio.Event()
    ended: list[Request] = []

    async def slow(request: Request) -> Answer:
        begun.put_nowait(None)
        await may_end.wait()
        ended.append(request)
        return Answer()

    server = ControlServer(path, {Echo: echo, StatusRequest: slow, Wait: slow})
    await server.start()
    async with connect(path) as patient:
        await patient.send(b'{"op": "status", "after": 1}\n')
        patient.writer.write_eof()
        await begun.get()
        for request in (b'{"op": "wait"}\n', *[b'{"op": "status", "after": 2}\n'] * 14):
            async with connect(path) as c:
                await c.send(request)
                await begun.get()
        async with connect(path) as c:
            await c.send(b'{"op": "echo", "say": 1}\n')
            assert await c.answer() == {"ok": True, "echo": 1}
        may_end.set()
        assert await patient.answer() == {"ok": True}
    assert ended == [StatusRequest(after=1), Wait()]
    await server.stop()


async def test_stop_does_not_wait_for_a_poll(path: Path) -> None:
    server = ControlServer(path, HANDLERS)
    await server.start()
    async with connect(path) as c:
        await c.send(b'{"op": "wait"}\n')
        await asyncio.sleep(0.05)
        async with asyncio.timeout(30):
            await server.stop()
        assert await c.answer() is None


@pytest.mark.threat("POD-3", "LOCAL-2")
async def test_socket_owner_and_permissions(path: Path) -> None:
    server = ControlServer(path, HANDLERS)
    await server.start()
    assert path.stat().st_mode & 0o777 == 0o600
    await server.stop()
    server = ControlServer(path, HANDLERS, gid=os.getgid())
    await server.start()
    assert (path.stat().st_mode & 0o777, path.stat().st_gid) == (0o660, os.getgid())
    await server.stop()


async def test_stale_socket_is_replaced(path: Path) -> None:
    path.parent.mkdir()
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(path))
    server = ControlServer(path, HANDLERS)
    await server.start()
    with pytest.raises(InUse, match=r"another daemon listens"):
        await ControlServer(path, HANDLERS).start()
    await server.stop()


async def test_other_file_at_the_socket_path_is_not_removed(path: Path) -> None:
    path.parent.mkdir()
    path.write_text("mine")
    with pytest.raises(FileExistsError, match=r"is not a socket"):
        await ControlServer(path, HANDLERS).start()
    assert path.read_text() == "mine"


async def test_blocking_client(
    server: ControlServer, path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert await asyncio.to_thread(client.main, [str(path), "echo", '{"say": 7}']) == 0
    assert json.loads(capsys.readouterr().out) == {"ok": True, "echo": 7}
    monkeypatch.setattr(sys, "stdin", io.StringIO('{"say": 8}'))
    assert await asyncio.to_thread(client.main, [str(path), "echo", "-"]) == 0
    assert json.loads(capsys.readouterr().out) == {"ok": True, "echo": 8}
    assert await asyncio.to_thread(client.main, [str(path), "refuse"]) == 1
    assert await asyncio.to_thread(client.main, [str(path) + ".none", "echo"]) == 1
    assert "No such file" in capsys.readouterr().err
    assert await asyncio.to_thread(client.main, [str(path), "echo", "[]"]) == 2
    assert await asyncio.to_thread(client.main, []) == 2
