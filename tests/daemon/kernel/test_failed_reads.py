"""A failed read of the real kernel is repeated without a further event, and does not replace the previous result."""

from __future__ import annotations

import asyncio
import functools
import socket
from collections.abc import AsyncIterator, Mapping
from concurrent.futures import ThreadPoolExecutor

import pytest

from daemon.support.failing_calls import FailingCalls
from testbed.lan.waiting import until
from testbed.netns import ip, run
from vyos_agent.daemon.kernel.default_routes import DefaultRoutes
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.nftables.ruleset import Ruleset
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.netlink.netlink_socket import NetlinkSocket

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]


@pytest.fixture
async def ruleset(own_netns: None) -> AsyncIterator[Ruleset]:
    ruleset = Ruleset(functools.partial(asyncio.get_running_loop().run_in_executor, ThreadPoolExecutor(1)))
    yield ruleset
    await ruleset.close()


def has_table(port: int) -> bool:
    return f"vyos-heartbeats-{port}" in run("nft", "list", "tables")


async def test_default_route_outlasts_a_failed_read(monkeypatch: pytest.MonkeyPatch) -> None:
    ip("route", "add", "default", "dev", "eth0")
    links = Links(on_links=lambda links: None, on_address=lambda *_: None)
    routes = DefaultRoutes(links, Kernel)
    saved: list[Mapping[int, str]] = []
    watch = asyncio.create_task(routes.watch({}, saved.append, lambda version: False))
    await until(lambda: saved)

    FailingCalls(monkeypatch, Kernel, "host_default_route")
    ip("route", "replace", "default", "dev", "peer0")
    routes.read_soon()
    await until(lambda: len(saved) > 1)
    watch.cancel()
    await links.close()
    assert saved == [{4: "eth0"}, {4: "peer0"}]


async def test_tables_follow_a_new_port_after_failed_reads(
    ruleset: Ruleset, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    ruleset.start()
    await ruleset.untrack([694])
    FailingCalls(monkeypatch, NetlinkSocket, "dump", 3)
    await ruleset.untrack([695])
    await until(lambda: has_table(695) and not has_table(694))
    assert [record.levelname for record in caplog.records].count("WARNING") == 1


async def test_ruleset_is_watched_although_its_first_socket_has_failed(
    ruleset: Ruleset, monkeypatch: pytest.MonkeyPatch
) -> None:
    binds = FailingCalls(monkeypatch, socket.socket, "bind")
    ruleset.start()
    await until(lambda: binds.failed)
    await ruleset.untrack([694])
    for _ in range(2):  # the retry itself restores the table once
        run("nft", "flush", "ruleset")
        await until(lambda: has_table(694))
