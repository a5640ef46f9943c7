"""What a daemon does when one of its clusters fails or ends by itself."""

from __future__ import annotations

import asyncio
import errno
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from daemon.support import hosts, values
from daemon.support.in_process_daemon import ALONE, Desk, at_work, first, second
from daemon.support.observing import instances
from testbed.lan.waiting import until
from testbed.netns import ip, veth
from vyos_agent.core.effects import Stopped
from vyos_agent.core.model import Ending
from vyos_agent.core.node import Node
from vyos_agent.daemon import supervisor
from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.daemon.transport.staged_heartbeats import StagedHeartbeats
from vyos_api.agent.node_config import Address
from vyos_api.runtime.backoff import Backoff

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

NEVER_MS = 3_600_000
"""A delay before a restart that no test outlasts."""
LONG_LIVED = {"dead_ms": 60_000}
"""The kernel removes no address, and systemd stops no service, before a test's wait has failed."""


@pytest.fixture
async def desk(tmp_path: Path, own_netns: None) -> AsyncIterator[Desk]:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    async with at_work(tmp_path) as desk:
        yield desk
    assert "192.168.0.123" not in shown(), "a daemon that stops must remove its addresses"


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Cluster]:
    """Return every cluster that a daemon creates during the test."""
    return instances(monkeypatch, Cluster)


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> list[Node]:
    """Return the core of each of these clusters."""
    return instances(monkeypatch, Node)


def shown() -> str:
    return ip("-o", "addr", "show")


def broken(*_: object) -> Any:
    raise ZeroDivisionError


def end(node: Node, ending: Ending) -> None:
    """Let a core end at its next step. tests/core shows when it does so."""
    node.step = lambda *_: (Stopped(ending),)  # type: ignore[method-assign]


def break_step(cluster: Cluster, name: str) -> AbstractContextManager[mock.Mock]:
    """Let a method fail for this cluster only. The mock records the calls for all clusters."""
    method = getattr(Cluster, name)

    def step(self: Cluster, *arguments: object) -> Any:
        return broken() if self is cluster else method(self, *arguments)

    async def later(self: Cluster, *arguments: object) -> None:
        await step(self, *arguments)

    return mock.patch.object(Cluster, name, autospec=True, side_effect=later if name == "update" else step)


async def refused(desk: Desk) -> list[str]:
    return [r["cluster"] for r in (await desk.reports(lambda report: report["refused"]))["refused"]]


# -- RolledBack


@pytest.mark.rule("ADOPT-1")
@pytest.mark.parametrize(
    "dead_ms", [1_000, pytest.param(4_500, marks=pytest.mark.e2e_long)], ids=["lifetime of 1 s", "longer lifetime"]
)
async def test_rolled_back_cluster_restarts_at_once_and_adopts_its_addresses(
    desk: Desk, nodes: list[Node], monkeypatch: pytest.MonkeyPatch, dead_ms: int
) -> None:
    monkeypatch.setattr(supervisor, "RETRY_MS", NEVER_MS)
    await desk.configure(first(dead_ms=dead_ms))
    await desk.owns("edge")
    with mock.patch.object(Kernel, "remove", autospec=True, side_effect=Kernel.remove) as remove:
        end(nodes[0], Ending.ROLLED_BACK)
        await desk.reports(lambda report: [c for c in report["clusters"] if c["groups"][0]["reason"] == "Adopted"])
    assert not [entry for call in remove.call_args_list for entry in call.args[1]]
    assert "192.168.0.123/32" in shown()
    assert (await desk.report())["refused"] == []


@pytest.mark.rule("ADOPT-6")
@pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible())
async def test_rolled_back_cluster_leaves_its_host_services_running(tmp_path: Path, nodes: list[Node]) -> None:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    with hosts.host(tmp_path / "host") as host:
        unit = host.service("sleeper", "ExecStart=/bin/sleep 1000")
        async with at_work(tmp_path / "state", services=HostServices(address=host.address)) as desk:
            await desk.configure(first(groups=(values.group(units=(unit,)),), **LONG_LIVED))
            await until(lambda: host.active(unit) == "active")
            started_s = host.started_s(unit)
            end(nodes[0], Ending.ROLLED_BACK)
            await until(lambda: len(nodes) == 2)
            await desk.rests()
            assert (host.active(unit), host.started_s(unit)) == ("active", started_s)
            assert host.leases(), "the service must still end if the daemon dies now"


async def test_rolled_back_cluster_that_cannot_restart_removes_its_addresses(
    desk: Desk, nodes: list[Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    await desk.configure(first(**LONG_LIVED))
    await desk.owns("edge")
    monkeypatch.setattr(StagedHeartbeats, "begin", broken)
    end(nodes[0], Ending.ROLLED_BACK)
    assert await refused(desk) == ["edge"]
    await until(lambda: "192.168.0.123" not in shown())


# -- Twin


async def test_twin_starts_again_only_after_it_was_removed(
    desk: Desk, nodes: list[Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "RETRY_MS", 1)
    await desk.configure(first())
    await desk.owns("edge")
    end(nodes[0], Ending.TWIN)
    assert await refused(desk) == ["edge"]
    await until(lambda: "192.168.0.123" not in shown())
    for request in (first(), first(generation=2), first() | {"keys": None}, first(fence="Iptables"), first()):
        answer = await desk.configure(request, second())
        assert "another node calls itself r1" in answer[-1]
    await desk.owns("second")
    assert desk.served() == ["second"]
    assert await desk.configure() == []
    assert await desk.configure(first()) == []
    await desk.owns("edge")


# -- internal errors


async def test_internal_error_restarts_the_cluster(desk: Desk, nodes: list[Node]) -> None:
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    nodes[0].step = broken  # type: ignore[method-assign]
    assert await refused(desk) == ["edge"]
    await desk.owns("edge", "second")
    assert (await desk.report())["refused"] == []
    assert len(nodes) == 3, "only the failed cluster may have been restarted"


async def test_cluster_that_fails_at_once_is_restarted_less_and_less_often(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    def failed(self: Backoff) -> int:
        delays_ms.append(wait(self))
        return 1  # the test need not wait for that long

    delays_ms: list[int] = []
    wait = Backoff.failed
    monkeypatch.setattr(Backoff, "failed", failed)
    monkeypatch.setattr(Node, "step", broken)
    while len(delays_ms) < 7:
        await desk.configure(first())
    assert delays_ms[:7] == [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000]


async def test_configure_does_not_shorten_the_delay_after_a_crash(
    desk: Desk, nodes: list[Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "RETRY_MS", NEVER_MS)
    await desk.configure(first())
    nodes[0].step = broken  # type: ignore[method-assign]
    assert await refused(desk) == ["edge"]
    (refusal,) = await desk.configure(first(generation=2))
    assert refusal.startswith("edge@2:")
    assert len(nodes) == 1


async def test_configure_tries_at_once_to_start_a_cluster_that_could_not_start(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "RETRY_MS", NEVER_MS)
    with mock.patch.object(Cluster, "__init__", side_effect=OSError(errno.EMFILE, "no descriptor")):
        assert "no descriptor" in (await desk.configure(first()))[0]
    assert await desk.configure(first()) == []


async def test_failed_update_affects_no_other_cluster_and_is_repeated(desk: Desk, started: list[Cluster]) -> None:
    def generations(report: dict[str, Any]) -> list[int]:
        return [cluster["generation"] for cluster in report["clusters"]]

    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    with mock.patch.object(started[0], "update", broken):
        (refusal,) = await desk.configure(first(generation=2), second(generation=2))
        assert refusal.startswith("edge@2: ")
        assert generations(await desk.report()) == [1, 2]
    await desk.reports(lambda report: generations(report) == [2, 2] and not report["refused"])
    assert len(started) == 2, "the former configuration must have stayed in use"


async def test_update_that_fails_halfway_restarts_the_cluster(desk: Desk, started: list[Cluster]) -> None:
    await desk.configure(first())
    with mock.patch("vyos_agent.daemon.health.monitors.ClusterMonitors.set", broken):
        (refusal,) = await desk.configure(first(generation=2))
    assert refusal.startswith("edge@2: ")
    await desk.owns("edge")
    assert len(started) == 2


def unplug() -> None:
    ip("link", "set", "peer0", "down")  # it stays down: the kernel may not report a short flap


def find_the_subnet() -> None:
    ip("addr", "add", "10.7.0.1/24", "dev", "lan0")


@pytest.mark.parametrize(
    ("step", "cause"), [("links_changed", unplug), ("addresses_changed", find_the_subnet), ("update", find_the_subnet)]
)
async def test_error_after_an_event_of_the_kernel_affects_no_other_cluster(
    desk: Desk, started: list[Cluster], step: str, cause: Callable[[], None]
) -> None:
    veth("lan0", "lan1")
    groups = [values.group("g", addresses=(Address(f"10.7.0.{n}", 24),)) for n in (8, 9)]
    await desk.configure(first(groups=groups[:1]), second(groups=groups[1:]))
    failing, other = started
    with break_step(failing, step) as calls:
        cause()
        assert await refused(desk) == ["edge"]
        await until(lambda: other in [call.args[0] for call in calls.call_args_list])
    assert not desk.daemon.broken.done()


@pytest.mark.parametrize("query", ["report", "status", "metrics", "history"])
async def test_error_in_a_query_hides_no_other_cluster_and_stops_none(
    desk: Desk, started: list[Cluster], query: str
) -> None:
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    with break_step(started[0], query):
        answer = await desk.ask(query)
        assert [cluster["cluster"] for cluster in answer.get(query, answer)["clusters"]] == ["second"]
        assert await refused(desk) == ["edge"]
    await desk.ask(query)
    assert (await desk.report())["refused"] == []
    assert (desk.served(), len(started)) == (["edge", "second"], 2)


async def test_timer_that_is_due_while_a_cluster_closes(
    desk: Desk, started: list[Cluster], caplog: pytest.LogCaptureFixture
) -> None:
    """While a peer is missing, a timer reads the core's counters once in each dead interval."""
    await desk.configure(first())
    await desk.owns("edge")
    time.sleep(ALONE["dead_ms"] / 1000)  # noqa: ASYNC251 (the timer must become due without running)
    await asyncio.sleep(0)  # the loop queues it behind this task
    await started[0].close()
    assert not [record.message for record in caplog.records if record.exc_info]
