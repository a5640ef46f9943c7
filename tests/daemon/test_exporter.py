"""The daemon's metrics socket, and the page that the exporter builds from it."""

import asyncio
import json
import socket
import stat
from pathlib import Path
from unittest import mock

import pytest

import virtual_time
from daemon.support.in_process_daemon import at_work, first
from vyos_agent import control_client
from vyos_agent.daemon.control import metrics_socket
from vyos_agent.metrics.daemon_page import DaemonPage
from vyos_agent.metrics.http_server import CONNECTIONS_MAX, REQUEST_S
from vyos_api.agent.control_protocol import Answer, MetricsRequest

pytestmark = pytest.mark.usefixtures("own_netns")


@pytest.mark.threat("LOCAL-3")
async def test_metrics_socket_rejects_every_other_request(tmp_path: Path) -> None:
    path = tmp_path / "metrics.sock"
    async with at_work(tmp_path / "state") as desk:
        server = await metrics_socket.start(path, "root", desk.handlers)
        assert server is not None
        assert stat.S_IMODE(path.stat().st_mode) == 0o660
        ops = {str(kind.__struct_config__.tag) for kind in desk.handlers} - {"metrics"}
        metrics, unknown, *others = await asyncio.gather(
            *(asyncio.to_thread(control_client.request, path, op) for op in ("metrics", "unknown", *ops))
        )
        await server.stop()
    assert metrics["ok"]
    assert not unknown["ok"]
    assert others == [unknown] * len(ops)


async def test_metrics_socket_rejects_a_long_request(tmp_path: Path) -> None:
    path = tmp_path / "metrics.sock"
    async with at_work(tmp_path / "state") as desk:
        server = await metrics_socket.start(path, None, desk.handlers)
        assert server is not None
        short = await asyncio.to_thread(control_client.request, path, "metrics", {"padding": "x" * 200})
        long = await asyncio.to_thread(control_client.request, path, "metrics", {"padding": "x" * 256})
        await server.stop()
    assert short["ok"]
    assert not long["ok"]


def test_metrics_socket_slows_a_stream_of_requests(tmp_path: Path) -> None:
    """Each reply waits for 0.2 s, even if the client has already sent its next request on the same connection."""
    path = tmp_path / "metrics.sock"

    async def main() -> None:
        server = await metrics_socket.start(path, None, {MetricsRequest: mock.AsyncMock(return_value=Answer())})
        assert server is not None
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(b'{"op": "metrics"}\n' * 3)
        for due_s in (0.2, 0.4, 0.6):
            assert json.loads(await reader.readline())["ok"]
            assert virtual_time.now_s() == pytest.approx(due_s, abs=0.05)
        writer.close()
        await server.stop()

    virtual_time.run(main())


async def test_page_follows_a_daemon_that_stops_and_returns(tmp_path: Path) -> None:
    path = tmp_path / "metrics.sock"
    page = DaemonPage(str(path))

    async def samples() -> set[str]:
        return {line for line in (await page.page()).decode().splitlines() if not line.startswith("#")}

    for _ in range(2):
        assert await samples() == {"vyos_cluster_agent_up 0.0"}
        async with at_work(tmp_path / "state") as desk:
            await desk.configure(first())
            server = await metrics_socket.start(path, None, desk.handlers)
            assert server is not None
            assert await samples() > {"vyos_cluster_agent_up 1.0"}
            await server.stop()


async def test_concurrent_scrapes_all_report_a_hung_daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They end before the HTTP timeout, even if the first one is cancelled."""
    monkeypatch.setattr("vyos_agent.metrics.daemon_page.ASK_S", 0.3)
    path = str(tmp_path / "metrics.sock")
    page = DaemonPage(path)
    with socket.socket(socket.AF_UNIX) as hung_daemon:
        hung_daemon.bind(path)
        hung_daemon.listen()
        cancelled, *scrapes = [asyncio.create_task(page.page()) for _ in range(CONNECTIONS_MAX)]
        await asyncio.sleep(0)
        cancelled.cancel()
        bodies = await asyncio.wait_for(asyncio.gather(*scrapes), REQUEST_S)
    assert all(b"vyos_cluster_agent_up 0.0" in body for body in bodies)


async def test_missing_group_or_unusable_path_does_not_prevent_the_start(tmp_path: Path) -> None:
    async with at_work(tmp_path / "state") as desk:
        assert await metrics_socket.start(tmp_path / "metrics.sock", "no-such-group", desk.handlers) is None
        assert await metrics_socket.start(tmp_path, None, desk.handlers) is None


async def test_stream_of_connections_waits_in_the_kernel(tmp_path: Path) -> None:
    path = tmp_path / "metrics.sock"
    async with at_work(tmp_path / "state") as desk:
        server = await metrics_socket.start(path, None, desk.handlers)
        assert server is not None
        connected = 0
        for _ in range(1_000):
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as client:
                connected += client.connect_ex(str(path)) == 0
            await asyncio.sleep(0)
        await server.stop()
    assert 0 < connected < 500
