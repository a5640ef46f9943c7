"""Interfaces of kube-sync: settings, the control socket's client, health, the readiness probe, and waiting."""

import asyncio
import contextlib
import json
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from lightkube import KubeConfig
from lightkube.config.models import Cluster, User

from daemon.support.fakes import Clock
from testbed.fake_daemon import Daemon
from testbed.ports import reserve_port
from vyos_agent.control_client import REPLY_MAX, AsyncSession, ControlError, Session
from vyos_agent.kube_sync import loop_activity
from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem, WatchedKind
from vyos_agent.kube_sync.loop_activity import LoopActivity, probes
from vyos_agent.kube_sync.settings import Settings, from_environment
from vyos_agent.kube_sync.state import Signal
from vyos_agent.metrics import http_server
from vyos_agent.metrics.http_server import Server
from vyos_api.agent.control_protocol import (
    Answer,
    ConfigureAnswer,
    ConfigureRequest,
    ReportAnswer,
    ReportRequest,
    Request,
)
from vyos_api.runtime.backoff import Backoff
from vyos_api.runtime.env_settings import SettingsError

NEEDED = {"NODE_NAME": "node1.example.org", "AGENT_NAMESPACE": "agents"}


class TestSettings:
    def test_defaults(self) -> None:
        assert from_environment(NEEDED) == Settings(
            node="node1.example.org",
            namespace="agents",
            control_socket="/run/vyos-cluster/control.sock",
            health_port=9694,
            metrics_address="",
            metrics_port=9695,
            relist_s=60,
            log_level="INFO",
            log_format="text",
        )

    def test_all_variables_set(self) -> None:
        given = {
            "CONTROL_SOCKET": "/x",
            "HEALTH_PORT": "0",
            "METRICS_ADDRESS": "192.0.2.1",
            "METRICS_PORT": "9000",
            "RELIST_SECONDS": "5",
            "LOG_LEVEL": "DEBUG",
            "LOG_FORMAT": "json",
        }
        assert from_environment(NEEDED | given) == Settings(
            "node1.example.org", "agents", "/x", 0, "192.0.2.1", 9000, 5, "DEBUG", "json"
        )

    @pytest.mark.parametrize(
        ("given", "problem"),
        [
            ({"NODE_NAME": ""}, "NODE_NAME: is not set; it must name the node that this agent runs on"),
            ({"AGENT_NAMESPACE": ""}, "AGENT_NAMESPACE: is not set; it must name the namespace of the agents"),
            (
                {"NODE_NAME": "Node"},
                "NODE_NAME: 'Node' is not a valid node name (lower-case letters, digits, '-' and '.')",
            ),
            (
                {"AGENT_NAMESPACE": "a.b"},
                "AGENT_NAMESPACE: 'a.b' is not a valid namespace name (lower-case letters, digits and '-')",
            ),
            ({"CONTROL_SOCKET": "x"}, "CONTROL_SOCKET: 'x' must be an absolute path"),
            ({"HEALTH_PORT": "65536"}, "HEALTH_PORT: '65536' is not a whole number from 0 to 65535"),
            ({"METRICS_ADDRESS": "eth0"}, "METRICS_ADDRESS: 'eth0' is not an IP address"),
            ({"RELIST_SECONDS": "1m"}, "RELIST_SECONDS: '1m' is not a whole number from 1 to 3600"),
            ({"LOG_LEVEL": "info"}, "LOG_LEVEL: 'info' is not one of DEBUG, INFO, WARNING, ERROR"),
            ({"LOG_FORMAT": "xml"}, "LOG_FORMAT: 'xml' is not one of text, json"),
        ],
    )
    def test_invalid_variables_are_refused(self, given: dict[str, str], problem: str) -> None:
        with pytest.raises(SettingsError) as caught:
            from_environment(NEEDED | given)
        assert str(caught.value) == problem


class TestProcess:
    @pytest.mark.parametrize(
        ("arguments", "environ", "code", "text"),
        [
            ([], {}, 2, "NODE_NAME: is not set"),
            (["--verbose"], {}, 2, "usage: vyos-cluster-kube-sync"),
            ([], NEEDED | {"KUBECONFIG": "/nonexistent"}, 2, "/nonexistent"),
        ],
    )
    def test_invalid_environment_is_reported(
        self, arguments: list[str], environ: dict[str, str], code: int, text: str
    ) -> None:
        command = [sys.executable, "-m", "vyos_agent.kube_sync", *arguments]
        done = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=30)
        assert done.returncode == code
        assert text in done.stderr
        assert "Traceback" not in done.stderr

    @pytest.mark.parametrize(
        ("user", "code", "text"),
        [pytest.param("agent", 1, "HEALTH_PORT", id="port in use"), pytest.param(None, 2, "user", id="no user")],
    )
    def test_failed_start_is_reported(self, tmp_path: Path, user: str | None, code: int, text: str) -> None:
        kubeconfig = {
            "clusters": [{"name": "down", "cluster": {"server": "http://127.0.0.1:1"}}],
            "contexts": [{"name": "down", "context": {"cluster": "down", "user": user}}],
            "users": [{"name": "agent", "user": {}}],
            "current-context": "down",
        }
        (tmp_path / "config").write_text(json.dumps(kubeconfig))
        environ = NEEDED | {"KUBECONFIG": str(tmp_path / "config"), "CONTROL_SOCKET": str(tmp_path / "socket")}
        command = [sys.executable, "-m", "vyos_agent.kube_sync"]
        with socket.create_server(("127.0.0.1", 0)) as listener:
            environ["HEALTH_PORT"] = str(listener.getsockname()[1])
            done = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=30)
        assert done.returncode == code
        assert text in done.stderr
        assert "Traceback" not in done.stderr


class UnknownRequest(Request, frozen=True, tag="sing"):
    """A request that no daemon knows."""


async def serve(path: Path, answer: bytes) -> asyncio.Server:
    async def once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readline()
        writer.write(answer)
        writer.close()
        await writer.wait_closed()

    return await asyncio.start_unix_server(once, str(path))


async def ask_async(path: Path) -> None:
    with contextlib.closing(AsyncSession(path)) as session:
        await session.ask(ReportRequest(), ReportAnswer, timeout_s=5)


async def ask_blocking(path: Path) -> None:
    with contextlib.closing(Session(path, timeout_s=5)) as session:
        await asyncio.to_thread(session.ask, ReportRequest(), ReportAnswer)


class TestControl:
    async def test_refusal_has_the_daemons_message_and_keeps_the_connection(self, tmp_path: Path) -> None:
        daemon = Daemon(tmp_path / "s")
        async with daemon.life():
            with contextlib.closing(AsyncSession(daemon.path)) as session:
                with pytest.raises(ControlError) as caught:
                    await session.ask(UnknownRequest(), Answer)
                assert str(caught.value) == f"{daemon.path}: unknown op 'sing'"
                assert (await session.ask(ReportRequest(), ReportAnswer)).report.node == "node1"

    @pytest.mark.parametrize("ask", [ask_async, ask_blocking])
    @pytest.mark.parametrize(
        ("answer", "problem"),
        [
            (b"", "the daemon closed the connection"),
            (b'{"ok": tr', "the daemon closed the connection"),
            (b"[1]\n", "the daemon is from another release: Expected `object`, got `array`"),
            (b'{"ok": true}\n', "the daemon is from another release: Object missing required field `report`"),
            (
                b'{"ok": true, "report": {"revision": true}}\n',
                "the daemon is from another release: report.revision: Expected `int`, got `bool`",
            ),
            (b"hello\n", "the daemon's reply is not JSON"),
            (b"{}\n", "the daemon rejected the request without a reason"),
            (b"x" * (REPLY_MAX + 1), f"the daemon's reply has more than {REPLY_MAX} bytes"),
        ],
        ids=["nothing", "half a line", "a list", "no report", "no revision", "no JSON", "no ok", "too long"],
    )
    async def test_invalid_answers(
        self, tmp_path: Path, answer: bytes, problem: str, ask: Callable[[Path], Awaitable[None]]
    ) -> None:
        async with await serve(tmp_path / "s", answer):
            with pytest.raises(ControlError) as caught:
                await ask(tmp_path / "s")
        assert str(caught.value) == f"{tmp_path / 's'}: {problem}"

    async def test_daemon_of_another_release(self, tmp_path: Path) -> None:
        """A newer daemon may send more fields. An older one does not send those that have a default."""
        report = {"revision": 1, "node": "n", "agentVersion": "9", "instance": "i", "clusters": [], "refused": []}
        answer = json.dumps({"ok": True, "report": {**report, "mood": "good"}, "since": 7}).encode() + b"\n"
        async with await serve(tmp_path / "s", answer):
            with contextlib.closing(AsyncSession(tmp_path / "s")) as session:
                received = (await session.ask(ReportRequest(), ReportAnswer)).report
        assert (received.agent_version, received.process) == ("9", None)

    @pytest.mark.parametrize("ask", [ask_async, ask_blocking])
    async def test_missing_daemon(self, tmp_path: Path, ask: Callable[[Path], Awaitable[None]]) -> None:
        with pytest.raises(ControlError) as caught:
            await ask(tmp_path / "s")
        assert str(caught.value) == f"{tmp_path / 's'}: No such file or directory"

    async def test_oversized_request_is_not_sent(self, tmp_path: Path) -> None:
        daemon = Daemon(tmp_path / "s")
        async with daemon.life():
            session = AsyncSession(daemon.path)
            with pytest.raises(ControlError, match="the daemon takes 4194304"):
                await session.ask(ConfigureRequest(["x" * (4 << 20)]), ConfigureAnswer)
        assert daemon.requests == []

    async def test_after_a_timeout_the_next_request_has_its_own_connection(self, tmp_path: Path) -> None:
        daemon = Daemon(tmp_path / "s")
        async with daemon.life():
            with contextlib.closing(AsyncSession(daemon.path)) as session:
                revision = (await session.ask(ReportRequest(), ReportAnswer)).report.revision
                with pytest.raises(ControlError, match="the daemon did not reply in time"):
                    await session.ask(ReportRequest(revision, 5000), ReportAnswer, timeout_s=0.05)
                with pytest.raises(ControlError, match="unknown op 'sing'"):
                    await session.ask(UnknownRequest(), Answer)


class TestProbe:
    @staticmethod
    async def probe(path: Path) -> tuple[int, str]:
        command = [sys.executable, "-I", "-m", "vyos_agent.kube_sync.probe", str(path)]
        done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=30)
        return done.returncode, done.stderr

    async def test_probe_succeeds_if_the_daemon_answers(self, tmp_path: Path) -> None:
        daemon = Daemon(tmp_path / "s")
        async with daemon.life():
            assert await self.probe(daemon.path) == (0, "")

    async def test_probe_fails_if_the_daemon_closes_the_connection(self, tmp_path: Path) -> None:
        async with await serve(tmp_path / "s", b""):
            assert await self.probe(tmp_path / "s") == (
                1,
                f"the daemon does not respond: {tmp_path / 's'}: the daemon closed the connection\n",
            )

    async def test_missing_daemon(self, tmp_path: Path) -> None:
        assert await self.probe(tmp_path / "s") == (
            1,
            f"the daemon does not respond: {tmp_path / 's'}: No such file or directory\n",
        )

    def test_probe_imports_few_modules(self) -> None:
        heavy = "any(m in sys.modules for m in ('asyncio', 'json', 'logging'))"
        program = f"import sys, vyos_agent.kube_sync.probe; sys.exit({heavy})"
        assert subprocess.run([sys.executable, "-I", "-c", program], timeout=30).returncode == 0


async def ask(port: int, text: bytes) -> str:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(text)
    answer = await reader.read()
    writer.close()
    return answer.decode()


async def listens(port: int) -> None:
    """Wait until a server accepts connections."""
    async with asyncio.timeout(30):
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                _, writer = await asyncio.open_connection("127.0.0.1", port)
                writer.close()
                return
            await asyncio.sleep(0.01)


class TestHealth:
    @pytest.fixture
    def ready(self) -> list[bool]:
        return [False]

    @pytest.mark.threat("LOCAL-17")
    async def test_health_endpoints(self, ready: list[bool], monkeypatch: pytest.MonkeyPatch) -> None:
        clock = Clock()
        monkeypatch.setattr(loop_activity, "now_ms", clock)
        activity = LoopActivity()
        mark_active = activity.add("configure", 50)
        port = reserve_port()
        server = asyncio.create_task(Server(probes(activity, lambda: ready[0])).serve(port))
        try:
            await listens(port)
            get = b"GET /%s HTTP/1.1\r\nHost: x\r\n\r\n"
            mark_active()
            assert (await ask(port, get % b"healthz")).startswith("HTTP/1.1 200 OK\r\n")
            clock.ms += 51
            stuck = await ask(port, get % b"healthz")
            assert stuck.startswith("HTTP/1.1 503 ")
            assert stuck.endswith("stuck: configure\n")
            assert (await ask(port, get % b"readyz")).startswith("HTTP/1.1 503 ")
            ready[0] = True
            assert (await ask(port, get % b"readyz")).startswith("HTTP/1.1 200 OK\r\n")
            assert (await ask(port, get % b"metrics")).startswith("HTTP/1.1 404 ")
            assert await ask(port, b"\x16\x03\r\n\r\n") == ""
            assert await ask(port, b"x" * 20_000) == ""
        finally:
            server.cancel()
            await asyncio.gather(server, return_exceptions=True)

    async def test_at_most_16_connections_are_served_at_a_time(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(http_server, "REQUEST_S", 60)  # on a busy machine, too, no connection times out
        get = b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"
        begun = asyncio.Semaphore(0)
        may_end = asyncio.Event()

        async def slow_page() -> http_server.Response:
            begun.release()
            await may_end.wait()
            return 200, b"", "text/plain"

        port = reserve_port()
        server = asyncio.create_task(Server({b"/metrics": slow_page}).serve(port))
        try:
            await listens(port)
            scrapes = []
            async with asyncio.timeout(30):
                for _ in range(16):
                    scrapes.append(asyncio.create_task(ask(port, get)))
                    await begun.acquire()
                assert await ask(port, b"") == "", "a further connection is closed at once"
            may_end.set()
            assert all(reply.startswith("HTTP/1.1 200 ") for reply in await asyncio.gather(*scrapes))
        finally:
            server.cancel()
            await asyncio.gather(server, return_exceptions=True)

    async def test_head_request_is_answered_without_a_body(self) -> None:
        port = reserve_port()
        server = asyncio.create_task(Server({}).serve(port))
        try:
            await listens(port)
            sent = await ask(port, b"HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
        finally:
            server.cancel()
            await asyncio.gather(server, return_exceptions=True)
        assert sent.startswith("HTTP/1.1 404 ")
        assert sent.endswith("\r\n\r\n")


@contextlib.asynccontextmanager
async def api_server(answer: bytes) -> AsyncIterator[tuple[Api, list[bytes]]]:
    """Return a client, and the requests that its API server has received. All get the same answer without a body."""
    requests: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(answer + b"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        writer.close()
        await writer.wait_closed()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    config = KubeConfig.from_one(cluster=Cluster(server=url), user=User()).get()
    assert config is not None
    api = Api(config, "agents", "node1")
    try:
        yield api, requests
    finally:
        await api.close()
        server.close()


class TestApi:
    async def test_error_of_a_load_balancer_without_content_type(self) -> None:
        async with api_server(b"HTTP/1.1 503 Service Unavailable") as (api, _):
            with pytest.raises(ApiProblem) as caught:
                await api.list(WatchedKind.CONFIG_MAP)
        assert caught.value.status == 503

    async def test_watches_that_end_at_once_are_not_repeated_without_a_delay(self) -> None:
        async with api_server(b"HTTP/1.1 200 OK") as (api, requests):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.5):
                    await anext(api.watch(WatchedKind.CONFIG_MAP, "1", 60))
        assert len(requests) == 1


class TestSignal:
    async def test_change_before_the_wait_is_not_missed(self) -> None:
        signal = Signal()
        seen = signal.version
        signal.notify()
        async with asyncio.timeout(30):
            await signal.wait(seen, 60_000)

    async def test_all_waiting_clients_are_notified(self) -> None:
        signal = Signal()
        waiting = [asyncio.create_task(signal.wait(signal.version, 60_000)) for _ in range(3)]
        await asyncio.sleep(0)
        signal.notify()
        async with asyncio.timeout(30):
            await asyncio.gather(*waiting)

    async def test_wait_ends_after_the_timeout(self) -> None:
        signal = Signal()
        await signal.wait(signal.version, 10)

    async def test_cancellation_is_not_lost_during_a_change(self) -> None:
        signal = Signal()
        waiting = asyncio.create_task(signal.wait(signal.version, 60_000))
        await asyncio.sleep(0)
        signal.notify()
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting


def test_backoff_grows_to_its_maximum_and_is_reset() -> None:
    backoff = Backoff(100, 300, jitter=True)
    waits = [backoff.failed() for _ in range(4)]
    assert all(
        low <= w <= high for w, (low, high) in zip(waits, [(50, 100), (100, 200), (150, 300), (150, 300)], strict=True)
    )
    backoff.worked()
    assert backoff.failed() <= 100


def test_models_of_the_api_are_not_loaded() -> None:
    """pydantic would cost 6 MiB on each node."""
    code = "import sys, vyos_agent.kube_sync.__main__; print(*sys.modules)"
    assert "pydantic" not in subprocess.check_output([sys.executable, "-c", code], text=True).split()
