"""The answer of a running daemon to the `metrics` request. Strangers' frames must not add label values."""

from __future__ import annotations

import socket
import time
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from daemon.support import values, wire
from daemon.support.in_process_daemon import Desk, at_work, first
from daemon.support.observing import instances
from daemon.support.wire import is_heartbeat
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import until, wait
from testbed.netns import ip
from vyos_agent.control_client import AsyncSession
from vyos_agent.core.effects import Decided
from vyos_agent.core.model import Drop
from vyos_agent.daemon.telemetry.counters import TransitionCounter
from vyos_agent.daemon.transport.staged_heartbeats import StagedHeartbeats
from vyos_agent.kube_sync import metrics
from vyos_agent.kube_sync.api.kube_client import Counts
from vyos_agent.kube_sync.state import SharedState
from vyos_api.agent.control_protocol import MetricsAnswer, Transitions
from vyos_api.states import Reason, State


@pytest.fixture
async def desk(tmp_path: Path, own_netns: None) -> AsyncIterator[Desk]:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    async with at_work(tmp_path) as desk:
        yield desk


async def ask(desk: Desk) -> dict[str, Any]:
    counters: dict[str, Any] = (await desk.ask("metrics"))["metrics"]
    return counters


def test_removed_group_has_no_metrics() -> None:
    transitions = TransitionCounter()
    for group, reason in (("a", Reason.PEER_DEAD), ("a", Reason.PEER_DEAD), ("b", Reason.FIRST_CLAIM)):
        transitions.decided(Decided(group, State.STANDBY, State.OWNER, 1, reason))
    two = Transitions("a", "Owner", "PeerDead", 2)
    one = Transitions("b", "Owner", "FirstClaim", 1)
    assert transitions.moves(frozenset({"a", "b"})) == (two, one)
    assert transitions.moves(frozenset({"b"})) == (one,)
    assert transitions.moves(frozenset({"a", "b"})) == (one,), "a new group with the same name must start at zero"


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
async def test_owner_reports_its_state_and_reason(desk: Desk) -> None:
    assert (await ask(desk))["clusters"] == []
    await desk.configure(first())
    await desk.owns("edge")
    counters = await ask(desk)
    assert counters["node"] == "r1"
    assert counters["refused"] == 0
    assert set(counters["process"]) == {"memoryLocked", "realTime", "loopLagMs", "loopLate", "collectMs"}
    (edge,) = counters["clusters"]
    assert edge["cluster"] == "edge"
    (group,) = edge["groups"]
    assert group["epoch"] >= 1
    assert (group["name"], group["state"], len(group["addresses"])) == ("cluster", "Owner", 1)
    assert {"group": "cluster", "state": "Owner", "reason": "FirstClaim", "count": 1} in edge["transitions"]
    assert edge["interfaces"] == {"eth0": True}
    page = metrics.MetricsPage("", SharedState(), Counts())
    without_daemon = await page.page()
    with mock.patch.object(AsyncSession, "ask", return_value=MetricsAnswer(metrics=desk.daemon.reports.metrics())):
        with_daemon = await page.page()
    assert with_daemon.count(b"# TYPE") - without_daemon.count(b"# TYPE") == 37, (
        "kube-sync must convert a real daemon's answer into all its metrics"
    )
    assert [(peer["name"], peer["state"]) for peer in edge["peers"]] == [("r2", "Unheard")]
    assert edge["gaps"]["peers"] == {"r2": {"counts": [0] * 12, "sumMs": 0}}, (
        "a peer's series must exist from the start, with zeros"
    )


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
async def test_foreign_frames_are_counted_by_known_reasons(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    await desk.configure(first())
    await desk.owns("edge")
    sent: list[bytes] = []
    send = StagedHeartbeats.send

    def copy(self: StagedHeartbeats, datagrams: Mapping[str, tuple[bytes, ...]]) -> bool:
        sent.extend(part for parts in datagrams.values() for part in parts)
        return send(self, datagrams)

    monkeypatch.setattr(StagedHeartbeats, "send", copy)
    await until(lambda: sent)
    forged = sent[0][:-1] + bytes([sent[0][-1] ^ 1])
    config = values.config("r1")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
        stranger.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton("192.168.0.11"))
        for _ in range(3):
            stranger.sendto(forged, (config.mcast_group, config.port))
    await until(lambda: desk.daemon.reports.metrics().clusters[0].drops["BadTag"] >= 3)
    (edge,) = (await ask(desk))["clusters"]
    assert edge["drops"]["BadTag"] == 3
    assert {drop for drop, count in edge["drops"].items() if count} == {"BadTag"}
    assert set(edge["drops"]) == {drop.value for drop in Drop}
    assert [(peer["name"], peer["state"]) for peer in edge["peers"]] == [("r2", "Unheard")], (
        "a stranger must not appear among the peers"
    )


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
async def test_send_errors_are_counted_across_endpoint_changes(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    opened = instances(monkeypatch, StagedHeartbeats)
    await desk.configure(first())
    await desk.owns("edge")
    (heartbeats,) = opened
    with mock.patch.object(socket.socket, "sendmsg", side_effect=OSError(101, "Network is unreachable")):
        heartbeats.send({"eth0": (b"frame",)})

    async def errors() -> dict[str, int]:
        (edge,) = (await ask(desk))["clusters"]
        errors: dict[str, int] = edge["sendErrors"]["multicast"]
        return errors

    assert (await errors())["ENETUNREACH"] == 1
    assert await desk.configure(first(generation=2, mcast_group="239.1.1.1")) == []
    await until(lambda: heartbeats.current.endpoints.group == "239.1.1.1")
    assert (await errors())["ENETUNREACH"] == 1, "a counter must not decrease"


@pytest.mark.netns
def test_heartbeat_gaps_of_running_daemons(tmp_path: Path) -> None:
    """Two members send heartbeats every 200 ms. Then a cut of about 800 ms causes one long gap, but no dead peer."""

    def gaps(router: Router) -> tuple[int, int, float]:
        """Return the number of gaps, the number above 750 ms, and the sum of all gaps in seconds.

        A gap ends when a heartbeat arrives, according to the kernel's time stamp.
        """
        answer = router.ask("metrics")
        assert answer is not None
        histogram = answer["metrics"]["clusters"][0]["gaps"]
        (peer,) = histogram["peers"].values()
        above = histogram["boundsMs"].index(750) + 1
        return sum(peer["counts"]), sum(peer["counts"][above:]), peer["sumMs"] / 1000

    with lan(tmp_path, "r1", "r2") as both:
        for router in both.routers.values():
            router.start()
            config = values.config(router.name, keepalive_ms=200, dead_ms=5000, init_dead_ms=5000)
            router.configure(values.entry(config))
        both.all_hear_all()
        r2 = both["r2"].exec("cat", "/sys/class/net/eth0/address").strip().replace(":", "")
        heard: list[float] = []

        def hear() -> int:
            heard.extend(at for at, data in ear.frames() if data[6:12].hex() == r2 and is_heartbeat(data))
            return len(heard)

        with wire.listening(both["r1"].place) as ear:
            wait(lambda: hear() > 2, "heartbeats before those that are counted")
            count, long, sum_s = gaps(both["r1"])
            wait(lambda: gaps(both["r1"])[0] >= count + 10, "ten more heartbeats")
            counted, _, summed_s = gaps(both["r1"])
            hear()
        new = counted - count
        spans_s = [end - begin for begin, end in zip(heard, heard[new:], strict=False)]
        assert any(summed_s - sum_s == pytest.approx(span_s, abs=0.02) for span_s in spans_s), (
            "there must be one gap between two heartbeats, and their sum must be the time from the first to the last"
        )
        both.isolate("r2", cut=True)
        time.sleep(0.8)
        both.isolate("r2", cut=False)
        wait(lambda: gaps(both["r1"])[1] > long, "the cut to be counted")
        assert both["r1"].problems() == []
