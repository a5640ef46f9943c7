"""Several clusters in one daemon: configuration, rejections, retries and reports."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from daemon.support import values
from daemon.support.in_process_daemon import ALONE, Desk, at_work, first, second
from daemon.support.observing import instances, udp_sockets
from testbed.lan.waiting import until
from testbed.netns import ip, veth
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.daemon import daemon, supervisor
from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.components.fence import NftablesFence
from vyos_agent.daemon.components.hooks import HookComponent
from vyos_agent.daemon.components.journal import Journal
from vyos_agent.daemon.components.lan import LanComponent
from vyos_agent.daemon.control.handlers import handlers
from vyos_agent.daemon.control.server import RequestError
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.kernel.addresses.address_worker import AddressWorker
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.state_store import StateStore
from vyos_agent.daemon.telemetry.report import ClusterReporter
from vyos_agent.daemon.transport.staged_heartbeats import StagedHeartbeats
from vyos_agent.guardian.plan import ReleasePlans
from vyos_agent.guardian.process import Guardian, SystemCalls
from vyos_api.agent import control_protocol as protocol
from vyos_api.agent.node_config import Address, NodeConfig, Route, RoutingRule
from vyos_api.states import Serving

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]


@pytest.fixture
async def desk(tmp_path: Path, own_netns: None) -> AsyncIterator[Desk]:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    async with at_work(tmp_path) as desk:
        yield desk
    assert "192.168.0.123" not in shown(), "a cluster that is removed must remove its addresses"


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Cluster]:
    """Return every cluster that a daemon creates during the test."""
    return instances(monkeypatch, Cluster)


@pytest.fixture
def links(monkeypatch: pytest.MonkeyPatch) -> list[Links]:
    """Return each daemon's table of interfaces. Request it before `desk`."""
    return instances(monkeypatch, Links)


@pytest.fixture
def quick_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do not wait at the end for host services that cannot be stopped, because there is no systemd."""
    monkeypatch.setattr("vyos_agent.daemon.cluster.STOP_S", 0.1)
    monkeypatch.setattr("vyos_agent.daemon.host.services.CLOSE_S", 0.1)


def receives_heartbeats(interface: str) -> bool:
    return values.config("r1").mcast_group in ip("maddr", "show", "dev", interface).split()


def shown() -> str:
    return ip("-o", "addr", "show")


async def test_configure_request_replaces_the_set_of_clusters(desk: Desk, started: list[Cluster]) -> None:
    assert await desk.configure(first(), second()) == []
    await desk.owns("edge", "second")
    assert "192.168.0.123/32" in shown()
    assert "192.168.0.200/32" in shown()
    assert await desk.configure(second(), first()) == []
    assert (desk.served(), len(started)) == (["edge", "second"], 2), "an unchanged cluster must keep its objects"
    assert await desk.configure(second()) == []
    await until(lambda: len(desk.served()) == 1)
    assert list(await desk.clusters()) == ["second"]
    assert "192.168.0.123" not in shown()
    assert "192.168.0.200/32" in shown()


async def test_fence_is_renewed_between_renewals_of_the_addresses(desk: Desk) -> None:
    with (
        mock.patch.object(NftablesFence, "configure"),
        mock.patch.object(NftablesFence, "renew") as fence_renewals,
        mock.patch.object(AddressWorker, "hold", autospec=True, side_effect=AddressWorker.hold) as holds,
    ):
        assert await desk.configure(first(fence="Nftables", dead_ms=300)) == []
        await until(lambda: fence_renewals.call_count > holds.call_count + 2)


@pytest.mark.rule("GUARD-6")
async def test_address_worker_has_no_authority_after_the_guardians_release(
    tmp_path: Path, started: list[Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The worker's thread may run before the event loop has noticed the release, while the lease is still valid."""
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    created_plans = instances(monkeypatch, ReleasePlans)
    async with at_work(tmp_path) as desk:
        await desk.configure(first(dead_ms=2000))
        await desk.owns("edge")
        (cluster,) = started
        (plans,) = created_plans
        at_ms = now()
        assert cluster.may_hold(at_ms)
        Guardian(os.getpid(), plans, SystemCalls()).release([0])
        assert not cluster.may_hold(at_ms)


async def test_refused_configuration_keeps_the_previous_one(desk: Desk) -> None:
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    bad = values.entry(values.config("r1", generation=2, fence="Iptables"))
    message = "fence: Invalid enum value 'Iptables'"
    assert await desk.configure(bad, second()) == [f"edge@2: {message}"]
    assert "192.168.0.123/32" in shown()
    report = await desk.report()
    assert report["refused"] == [{"cluster": "edge", "generation": 2, "message": message}]
    assert [c["generation"] for c in report["clusters"]] == [1, 1]
    assert await desk.configure({"config": "torn"}, second()) == ["@0: Expected `object`, got `str`"]
    assert list(await desk.clusters()) == ["edge", "second"], (
        "a refused entry may belong to any cluster, so none is stopped"
    )
    assert await desk.configure(first(generation=2)) == []
    assert (await desk.report())["refused"] == []


async def test_address_of_a_cluster_with_a_refused_configuration_stays_reserved(desk: Desk) -> None:
    await desk.configure(first())
    bad = values.entry(values.config("r2"))
    (other, taken) = await desk.configure(bad, second("192.168.0.123/24/eth0"))
    assert other.startswith("edge@1: node:")
    assert taken.startswith("second@1: groups[0].addresses[0]: 192.168.0.123")


@pytest.mark.parametrize("shared", [Route("0.0.0.0/0", "192.168.0.1"), RoutingRule(4, 7, 9, mark=1)])
async def test_second_cluster_with_the_same_object_is_rejected_and_removes_nothing(
    desk: Desk, tmp_path: Path, shared: Route | RoutingRule
) -> None:
    def installed() -> int:
        return (ip("route") + ip("-details", "rule")).count("proto 118")

    running = values.entry(values.config("r1", values.group(objects=(shared,)), **ALONE))
    rival = second(groups=(values.group("g2", "192.168.0.200/24/eth0", objects=(shared,)),))
    await desk.configure(running)
    await until(installed)
    (rejected,) = await desk.configure(rival, running)
    assert (rejected.split(":")[0], shared.text in rejected) == ("second@1", True)
    with mock.patch.object(Kernel, "remove_objects", autospec=True, side_effect=Kernel.remove_objects) as removals:
        async with at_work(tmp_path / "other") as other_daemon:
            (rejected,) = await other_daemon.configure(rival)
            assert (rejected.split(":")[0], shared.text in rejected) == ("second@1", True)
    assert not any(call.args[1] for call in removals.call_args_list), "the first daemon would restore it at once"
    assert installed() == 1


@pytest.mark.parametrize("reported", [(), ("192.168.0.123",), ("192.168.0.200",)])
async def test_heartbeats_go_to_the_last_known_address_instead_of_a_shared_one(
    desk: Desk, reported: tuple[str, ...]
) -> None:
    ip("link", "set", "lo", "up")
    ip("address", "add", "192.168.0.12/32", "dev", "lo")
    assert await desk.configure(first(unicast=True, nodes={"r2": ("192.168.0.12",)}), second()) == []
    assert await desk.configure(first(unicast=True, nodes={"r2": reported} if reported else {}), second()) == []
    (rejected,) = await desk.configure(first() | {"keys": None}, second("192.168.0.12/24/eth0", generation=2))
    assert rejected.startswith("second@2: groups:"), "a mistyped address must not take the target away"
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as peer:
        peer.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        peer.bind(("192.168.0.12", values.config("r1").port))
        assert await asyncio.wait_for(asyncio.get_running_loop().sock_recv(peer, 1500), 10)


async def test_cluster_without_keys_keeps_its_configuration(desk: Desk) -> None:
    """kube-sync has no keys for a moment after its start. It must not release what the daemon serves."""
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    waiting = first(generation=2) | {"keys": None}
    assert await desk.configure(waiting) == []
    await until(lambda: len(desk.served()) == 1)
    assert "192.168.0.123/32" in shown()
    assert [(name, c["generation"]) for name, c in (await desk.clusters()).items()] == [("edge", 1)]
    (taken,) = await desk.configure(waiting, second("192.168.0.123/24/eth0"))
    assert taken.startswith("second@1: groups[0].addresses[0]: 192.168.0.123")
    assert await desk.configure(first(generation=2)) == []
    assert (await desk.clusters())["edge"]["generation"] == 2


async def test_cluster_without_keys_that_waits_to_start_is_retried(desk: Desk) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other:
        other.bind("\0vyos-cluster/edge")
        for request in (first(), first() | {"keys": None}):
            (rejected,) = await desk.configure(request)
            assert rejected.startswith("edge@1:")
    await desk.owns("edge")


@pytest.mark.threat("LOCAL-15")
@pytest.mark.rule("ADOPT-4")
async def test_only_one_daemon_per_cluster(desk: Desk) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other:
        other.bind("\0vyos-cluster/edge")
        (rejected,) = await desk.configure(first(), second())
        assert rejected.startswith("edge@1:")
        assert list(await desk.clusters()) == ["second"]
    await desk.owns("edge")
    assert (await desk.report())["refused"] == [], "the cluster must be tried again after the other agent has ended"


async def test_cluster_without_a_free_file_descriptor_is_tried_again(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(cluster: Cluster, *_: object, **__: object) -> None:
        attempts.append(cluster)
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    attempts: list[Cluster] = []
    monkeypatch.setattr(supervisor, "RETRY_MS", 1)
    with monkeypatch.context() as patch:
        patch.setattr(Cluster, "__init__", full)
        assert os.strerror(errno.EMFILE) in (await desk.configure(first()))[0]
        await until(lambda: len(attempts) > 1)
    await desk.owns("edge")
    assert not desk.daemon.broken.done()


async def test_cluster_above_the_limit_does_not_affect_others(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(daemon, "CLUSTERS_MAX", 1)
    monkeypatch.setattr(supervisor, "RETRY_MS", 1)
    await desk.configure(second())
    (rejected,) = await desk.configure(first(), second(generation=2))
    assert rejected.startswith("edge@1:")
    assert [(name, c["generation"]) for name, c in (await desk.clusters()).items()] == [("second", 2)]
    await desk.configure(first())
    await desk.owns("edge")


async def test_accepted_configuration_is_used_after_a_restart(tmp_path: Path) -> None:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    async with at_work(tmp_path) as desk:
        await desk.configure(first(), second())
        await desk.owns("edge", "second")
        epoch = (await desk.clusters())["edge"]["groups"][0]["epoch"]
        await desk.configure(first())
    async with at_work(tmp_path) as again:
        await again.daemon.resume()
        assert list(await again.clusters()) == ["edge"]
        await again.owns("edge")
        assert (await again.clusters())["edge"]["groups"][0]["epoch"] > epoch


@pytest.mark.rule("BELIEF-10")
async def test_each_run_has_its_own_incarnation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    tables = instances(monkeypatch, Peers)
    lives: list[tuple[int, int]] = []
    for _ in range(3):
        async with at_work(tmp_path) as desk:
            await desk.configure(first())
            await desk.owns("edge")
            peers = tables[-1]
            lives.append((peers.incarnation, peers.sent.newest))
    incarnations = {incarnation for incarnation, _ in lives}
    assert len(incarnations) == 3
    assert max(incarnations) >= 2**32, (
        "incarnations must have 64 bits: all three are below 2^32 with a probability of 1 in 2^96"
    )
    assert max(sent for _, sent in lives) < 1_000, "the frame counter must start at 1"


async def test_state_directory_of_another_node(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    state = StateStore(tmp_path)
    state.start()
    desired = values.desired("r2")
    state.save(desired.core.cluster_id, desired.config, desired.keys)
    state.stop()
    async with at_work(tmp_path) as desk:
        await desk.daemon.resume()
        assert await desk.clusters() == {}
    assert "'r2'" in caplog.text


async def test_epochs_from_the_status_are_used(desk: Desk, started: list[Cluster]) -> None:
    await desk.configure({**first(), "claims": {"cluster": {"epoch": 41, "owner": "r1"}}})
    await desk.owns("edge")
    assert (await desk.clusters())["edge"]["groups"][0]["epoch"] == 42
    await desk.configure({**first(), "claims": {"cluster": {"epoch": 99, "owner": "r1"}}})
    await until(lambda: _epoch(started[0]) == 100)
    assert "192.168.0.123/32" in shown(), "an owner raises its epoch without moving the group"


def _epoch(cluster: Cluster) -> int:
    report = cluster.report()
    return (report and report.groups[0].epoch) or 0


async def test_poll_waits_for_a_change(desk: Desk) -> None:
    await desk.configure(first(dead_ms=2000))  # with a short dead interval, a busy machine causes changes in the report
    await desk.owns("edge")
    revision = await desk.rests()  # eight renewals must not count as a change
    poll = asyncio.create_task(desk.report(after=revision, timeoutMs=10_000))
    await asyncio.sleep(0.05)
    ip("link", "set", "peer0", "down")
    report = await poll
    assert report["revision"] > revision
    (cluster,) = report["clusters"]
    assert [(d["kind"], d["name"], d["state"]) for d in cluster["deviations"] if d["kind"] == "Interface"] == [
        ("Interface", "eth0", "Down")
    ]
    assert (await desk.report(after=revision - 1, timeoutMs=10_000))["revision"] >= report["revision"]


async def test_change_in_one_cluster_builds_no_other_report(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    await desk.configure(first(dead_ms=2000), second(dead_ms=2000))
    await desk.owns("edge", "second")
    revision = await desk.rests()
    built: list[str] = []
    build = ClusterReporter.build

    def counted(self: ClusterReporter, config: NodeConfig, *more: Any, **options: Any) -> protocol.ClusterReport:
        built.append(config.cluster)
        return build(self, config, *more, **options)

    monkeypatch.setattr(ClusterReporter, "build", counted)
    ip("addr", "add", "192.168.0.200/24", "dev", "eth0")
    assert (await desk.report(after=revision, timeoutMs=10_000))["revision"] > revision
    assert set(built) == {"second"}


async def test_interface_that_appears_later(desk: Desk) -> None:
    await desk.configure(first(interfaces=("eth0", "late0")))
    assert receives_heartbeats("eth0")
    assert len(udp_sockets()) == 1
    assert {"kind": "Interface", "name": "late0", "state": "Missing"}.items() <= (await desk.clusters())["edge"][
        "deviations"
    ][0].items()
    for _ in range(2):
        veth("late0", "late1")
        await until(lambda: receives_heartbeats("late0"))
        ip("link", "del", "late0")
        await until(lambda: len(udp_sockets()) == 1)
    await desk.owns("edge")


async def test_interface_of_an_address_that_appears_without_a_carrier(desk: Desk) -> None:
    group = values.group("cluster", "192.168.0.123/24/late0")

    def late(report: dict[str, Any]) -> str | None:
        problems = report["clusters"][0]["deviations"]
        return next((d["state"] for d in problems if (d["kind"], d["name"]) == ("Interface", "late0")), None)

    await desk.configure(first(groups=(group,)))
    await desk.reports(lambda report: late(report) == "Missing")
    ip("link", "add", "late0", "type", "veth", "peer", "name", "late1")
    await desk.reports(lambda report: late(report) == "Down")


async def test_interface_that_is_replaced_during_the_start(
    links: list[Links], desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def begin(self: StagedHeartbeats, *args: Any) -> None:
        await opened(self, *args)
        ip("link", "del", "late0")
        veth("late0", "late1")
        index = socket.if_nametoindex("late0")
        await until(lambda: (link := links[0].get("late0")) is not None and link.index == index)

    opened = StagedHeartbeats.begin
    monkeypatch.setattr(StagedHeartbeats, "begin", begin)
    veth("late0", "late1")
    await desk.configure(first(interfaces=("eth0", "late0")))
    await until(lambda: receives_heartbeats("late0"))


async def test_address_without_an_interface(desk: Desk) -> None:
    veth("lan0", "lan1")
    unnamed = values.group("g", addresses=(Address("10.7.0.9", 24),))
    await desk.configure(values.entry(values.config("r1", unnamed, **ALONE)))
    missing = ("Address", "10.7.0.9/24", "NoInterface")

    def others(report: dict[str, Any]) -> list[tuple[str, str, str]]:
        (cluster,) = report["clusters"]
        return [(d["kind"], d["name"], d["state"]) for d in cluster["deviations"] if d["kind"] != "Peer"]

    await desk.reports(lambda report: others(report) == [missing])
    await asyncio.sleep(0.5)  # longer than initDeadInterval
    report = await desk.report()
    assert others(report) == [missing]
    (cluster,) = report["clusters"]
    assert cluster["interfaces"] == {"ready": 1, "all": 1}
    assert cluster["groups"][0]["state"] != "Owner", "without an interface the address cannot be held"
    ip("addr", "add", "10.7.0.1/24", "dev", "lan0")
    await desk.owns("edge")
    assert "10.7.0.9/32" in ip("addr", "show", "dev", "lan0")
    ip("addr", "add", "10.7.0.2/25", "dev", "eth0")
    await until(lambda: "10.7.0.9/32" in ip("addr", "show", "dev", "eth0"))
    assert "10.7.0.9" not in ip("addr", "show", "dev", "lan0")
    await desk.configure()
    await until(lambda: "10.7.0.9" not in shown())


async def test_interface_that_is_found_before_a_cluster_is_tried_again(desk: Desk) -> None:
    veth("lan0", "lan1")
    unnamed = values.group("g", addresses=(Address("10.7.0.9", 24),))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other:
        other.bind("\0vyos-cluster/edge")
        await desk.configure(values.entry(values.config("r1", unnamed, **ALONE)))
        ip("addr", "add", "10.7.0.1/24", "dev", "lan0")
    await desk.owns("edge")


def delay_stop(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> asyncio.Event:
    """Make the stop of a cluster wait until the returned event is set."""
    allowed, stop = asyncio.Event(), cluster.stop

    async def slow() -> None:
        await allowed.wait()
        await stop()

    monkeypatch.setattr(cluster, "stop", slow)
    return allowed


async def test_search_for_interfaces_does_not_affect_a_stopping_cluster(
    links: list[Links], desk: Desk, monkeypatch: pytest.MonkeyPatch, started: list[Cluster]
) -> None:
    veth("lan0", "lan1")
    await desk.configure(first(interfaces=("lan0",)))
    (cluster,) = started
    stopped = delay_stop(cluster, monkeypatch)
    await desk.configure(second(groups=(values.group("g2", addresses=(Address("10.7.0.9", 24),)),)))
    ip("addr", "add", "10.7.0.1/24", "dev", "eth0")
    await desk.owns("second")
    link = links[0].get("lan0")
    stopped.set()
    assert link is not None


async def test_address_that_the_node_has_permanently(desk: Desk) -> None:
    ip("addr", "add", "192.168.0.200/24", "dev", "eth0")
    await desk.configure(second())

    def occupied(report: dict[str, Any]) -> bool:
        problems = [d for c in report["clusters"] for d in c["deviations"]]
        return [d["state"] for d in problems if d["kind"] == "Address"] == ["Occupied"]

    (cluster,) = (await desk.reports(occupied))["clusters"]
    assert cluster["groups"][0]["addresses"] == []
    await desk.configure()
    assert "192.168.0.200/24" in shown()


async def test_invalid_requests(desk: Desk) -> None:
    for op, fields, named in [
        ("configure", {}, "^clusters:"),
        ("force", {"to": "active"}, "^to:"),
        ("force", {"to": "Active", "group": 7}, "^group:"),
        ("force", {"to": "Active"}, "r1"),
        ("force", {"to": "Active", "cluster": "x", "group": "g"}, "x/g"),
        ("status", {"after": -1}, "^after:"),
        ("history", {"cluster": "x", "group": "g"}, "x/g"),
        ("report", {"after": True}, "^after:"),
        ("report", {"timeoutMs": 10**9}, "^timeoutMs:"),
    ]:
        with pytest.raises(RequestError, match=named):
            await desk.ask(op, **fields)


async def test_daemon_with_a_configuration_file_refuses_configure(desk: Desk) -> None:
    desk.handlers = handlers(desk.daemon, file="/etc/cluster.yaml", restart=asyncio.Event().wait)
    with pytest.raises(RequestError, match=r"/etc/cluster.yaml"):
        await desk.ask("configure", clusters=[])


async def test_restart_request_names_the_run_that_it_ends(desk: Desk) -> None:
    assert await desk.ask("restart") == {"instance": (await desk.report())["instance"]}
    assert desk.restarts == [None]


@pytest.mark.rule("SERVICE-3")
@pytest.mark.usefixtures("quick_stop")
async def test_services_do_not_count_as_stopped_when_this_member_joins_the_group(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They may run since boot, and systemd has not answered yet."""
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    machines = instances(monkeypatch, GroupMachine)

    async def configure(generation: int, *members: str) -> None:
        group = values.group(members=members, units=("a.service",))
        await desk.configure(values.entry(values.config("r1", group, generation=generation, **ALONE)))

    def state() -> Serving | None:
        return machines[-1].services.reported if machines else None

    async with at_work(tmp_path, services=HostServices(address=f"unix:path={tmp_path}/nothing")) as desk:
        await configure(1, "r2", "r3")
        await until(lambda: state() is Serving.STOPPED)
        await configure(2, "r1", "r2")
        assert state() is Serving.STOPPING


@pytest.mark.usefixtures("quick_stop")
async def test_status_answer(desk: Desk) -> None:
    more = {"monitors": ("0:0:0:0:0:0:0:1",), "units": ("none.service",), "maintenance": ("r2",)}
    await desk.configure(first(groups=(values.group(**more),)), second())
    await desk.owns("edge", "second")
    reply = await desk.ask("status")
    assert reply["node"] == "r1"
    assert (
        reply["clusters"][0]["groups"][0].items()
        >= {
            "members": ["r1", "r2"],
            "maintenance": ["r2"],
            "failbackMs": None,
            "resources": ["192.168.0.123/24/eth0", "none.service"],
            "monitors": {"0:0:0:0:0:0:0:1": True},
        }.items()
    )
    assert [c["cluster"] for c in reply["clusters"]] == ["edge", "second"]
    groups = reply["clusters"][0]["groups"]
    assert groups[0]["addresses"] == ["192.168.0.123/24/eth0"]
    assert reply["clusters"][0]["interfaces"] == {"eth0": True}
    assert reply["clusters"][0]["peers"] == [{"name": "r2", "state": "Unheard", "links": [], "hasFailed": False}]
    assert (groups[0]["owner"], groups[0]["state"], groups[0]["handover"]) == ("r1", "Owner", None)
    assert [(c["name"], c["rank"], c["candidate"]) for c in groups[0]["candidates"]] == [
        ("r1", 0, True),
        ("r2", 1, False),
    ]


async def test_history_answer(desk: Desk) -> None:
    assert await desk.ask("history") == {"node": "r1", "clusters": []}
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    await until(lambda: all("announced" in m.steps_ms for c in desk.daemon.reports.history(None) for m in c.moves))
    reply = await desk.ask("history", group="g2")
    assert reply["node"] == "r1"
    ((cluster, groups, (move,)),) = [(c["cluster"], c["groups"], c["moves"]) for c in reply["clusters"]]
    assert (cluster, groups) == ("second", ["g2"])
    assert (move["group"], move["kind"], move["reason"], move["peer"]) == ("g2", "Taken", "FirstClaim", None)
    assert list(move["stepsMs"]) == ["addresses", "announced"]
    assert 0 <= move["stepsMs"]["addresses"] <= move["stepsMs"]["announced"]
    both = (await desk.ask("history"))["clusters"]
    assert [(c["cluster"], c["groups"], len(c["moves"])) for c in both] == [
        ("edge", ["cluster"], 1),
        ("second", ["g2"], 1),
    ]
    assert all(c["sinceMs"] <= m["atMs"] for c in both for m in c["moves"])
    assert [c["cluster"] for c in (await desk.ask("history", cluster="edge"))["clusters"]] == ["edge"]
    with pytest.raises(RequestError, match=r"x.*edge/cluster, second/g2$"):
        await desk.ask("history", group="x")
    with pytest.raises(RequestError, match=r"edge/g2.*edge/cluster, second/g2$"):
        await desk.ask("history", cluster="edge", group="g2")


async def test_force_affects_only_the_named_groups(desk: Desk) -> None:
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    assert await desk.ask("force", to="Standby", group="g2") == {"clusters": ["second"]}
    assert await desk.ask("force", to="Standby") == {"clusters": ["edge", "second"]}
    await asyncio.sleep(0.3)
    await desk.owns("edge", "second")  # no other member can take the groups


async def test_failing_observers_do_not_stop_a_cluster(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, started: list[Cluster], caplog: pytest.LogCaptureFixture
) -> None:
    def fault(*_: object) -> None:
        raise KeyError("a counter")

    for component in (HookComponent, Journal, LanComponent):
        monkeypatch.setattr(component, "observe", fault)
    await desk.configure(first())
    await desk.owns("edge")
    (cluster,) = started
    await asyncio.sleep(0.3)
    assert (desk.served(), started) == (["edge"], [cluster]), "the cluster must not have been replaced"
    assert "192.168.0.123/32" in shown()
    assert [record.levelname for record in caplog.records if record.exc_info] == ["ERROR"], "it must be logged once"


async def test_slow_disk_does_not_delay_other_clusters(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    """A slow disk does not delay other clusters: a thread reads the epochs of a new cluster."""
    await desk.configure(first())

    readers: list[threading.Thread] = []

    def noted(state: StateStore, cluster_id: bytes) -> dict[str, int]:
        readers.append(threading.current_thread())
        return {}

    monkeypatch.setattr(StateStore, "epochs", noted)
    await desk.configure(first(), second())
    assert readers
    assert threading.current_thread() not in readers


async def test_cluster_that_cannot_stop_does_not_affect_others(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, started: list[Cluster]
) -> None:
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    cluster = started[0]

    async def broken() -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(cluster, "stop", broken)
    assert await desk.configure() == []
    await until(lambda: "192.168.0.123" not in shown() and "192.168.0.200" not in shown())
    await until(lambda: not desk.served())
    assert await desk.configure(first()) == [], "the cluster's lock must have been released"
    await desk.owns("edge")


async def test_slowly_stopping_cluster_delays_only_clusters_that_share_its_resources(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, started: list[Cluster]
) -> None:
    await desk.configure(first())
    await desk.owns("edge")
    (cluster,) = started
    stopped = delay_stop(cluster, monkeypatch)
    await desk.configure(second())
    await desk.owns("second")
    again = asyncio.create_task(desk.configure(first(generation=2), second()))
    await asyncio.sleep(0.3)
    assert not again.done(), "the address is still in use"
    stopped.set()
    assert await again == []
    await desk.owns("edge", "second")


async def test_cancelled_request_does_not_interrupt_a_stopping_cluster(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, started: list[Cluster]
) -> None:
    """At SIGTERM, the control server cancels its requests before the daemon leaves its clusters."""
    await desk.configure(first())
    await desk.owns("edge")
    (cluster,) = started
    stopped = delay_stop(cluster, monkeypatch)
    await desk.configure()
    again = asyncio.create_task(desk.configure(first(generation=2)))
    await asyncio.sleep(0.3)
    again.cancel()
    await asyncio.gather(again, return_exceptions=True)
    stopped.set()
    await until(lambda: not desk.served(), what="the end of the stop")
    assert "192.168.0.123" not in shown()


async def test_cluster_that_cannot_start_leaves_nothing_behind(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: object, **__: object) -> None:
        raise ZeroDivisionError

    with (
        monkeypatch.context() as patch,
        mock.patch.object(AddressWorker, "open", autospec=True, side_effect=AddressWorker.open) as opened,
        mock.patch.object(AddressWorker, "close", autospec=True, side_effect=AddressWorker.close) as closed,
    ):
        patch.setattr("vyos_agent.daemon.runner.Runner.__init__", broken)
        (rejected,) = await desk.configure(first())
        assert rejected.startswith("edge@1:")
        assert [call.args for call in closed.call_args_list] == [call.args for call in opened.call_args_list]
    await desk.owns("edge")


@pytest.mark.parametrize("is_listed_first", [True, False])
async def test_edit_that_takes_an_address_of_another_cluster_is_the_one_rejected(
    desk: Desk, is_listed_first: bool
) -> None:
    await desk.configure(first(), second())
    greedy = first(generation=2, groups=(values.group("cluster", "192.168.0.123/24/eth0", "192.168.0.200/24/eth0"),))
    innocent = second(generation=2, ttl=2)
    (rejection,) = await desk.configure(*((greedy, innocent) if is_listed_first else (innocent, greedy)))
    assert rejection.startswith("edge@2")
    assert await desk.configure(greedy, second("192.168.0.201/24/eth0", generation=3)) == []
