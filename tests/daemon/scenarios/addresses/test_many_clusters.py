"""The largest numbers of clusters and addresses that docs/limits.md allows, on real daemons."""

import contextlib
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from testbed.lan import many_clusters
from testbed.lan.routers import START_S, Lan, Router
from testbed.lan.waiting import wait
from testbed.lan.watcher import AddressListener

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.alone]
FAST = {"keepaliveInterval": "500ms", "deadInterval": "3s"}
largest = pytest.mark.parametrize(("clusters", "intervals"), [(100, FAST), (256, {})], ids=["100", "256"])
SERVER = "import socket\nserver = socket.create_server(('', 80), backlog=1024)\nwhile True: server.accept()"


@contextlib.contextmanager
def move_without_a_gap(network: Lan, clusters: int, to: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    many_clusters.await_holder(network, to, clusters)
    assert not [ip for ip in many_clusters.addresses(clusters) if network.watcher.without_holder_s(ip, began)]
    failure = r"AddFailed|PeerDead|TakenBack|Cancelled|Yielding \(Leaving"
    assert not re.findall(failure, network["r1"].log + network["r2"].log)


def entries(router: Router, clusters: int, **spec: Any) -> list[dict]:
    return [many_clusters.entry(router, many_clusters.manifest(number, 1, **spec)) for number in range(clusters)]


@largest
@pytest.mark.parametrize("how", ["force", "stop", "cordon"])
def test_all_clusters_move_without_a_gap(tmp_path: Path, clusters: int, intervals: dict, how: str) -> None:
    with many_clusters.pair(tmp_path, clusters, **intervals) as network, move_without_a_gap(network, clusters, "r2"):
        if how == "force":
            assert network["r2"].ask("force", to="Active")["ok"]
        elif how == "stop":
            assert network["r1"].end() == 0
        else:
            plain = entries(network["r1"], clusters, **intervals)
            network["r1"].configure(*(entry | {"config": entry["config"] | {"standby": True}} for entry in plain))


@largest
def test_all_clusters_fail_back_without_a_gap(tmp_path: Path, clusters: int, intervals: dict) -> None:
    group = {"autoFailback": True, "failbackDelay": "15s"}
    with many_clusters.pair(tmp_path, clusters, group=group, **intervals) as network:
        with move_without_a_gap(network, clusters, "r2"):
            assert network["r1"].end() == 0
        with move_without_a_gap(network, clusters, "r1"):
            network["r1"].start()
            wait(lambda: len(network["r1"].ask("report")["report"]["clusters"]) == clusters, "its clusters", START_S)


@largest
@pytest.mark.parametrize("on_failure", ["Demote", "Release"])
def test_check_that_fails_in_all_clusters_moves_them_without_a_gap(
    tmp_path: Path, clusters: int, intervals: dict, on_failure: str
) -> None:
    def pass_everywhere() -> bool:
        reports = (router.ask("report")["report"]["clusters"] for router in network.routers.values())
        return all(cluster["checks"] and cluster["checks"]["ready"] for report in reports for cluster in report)

    group = {"checks": [{"name": "web", "tcp": {"port": 80}, "onFailure": on_failure}]}
    with many_clusters.pair(tmp_path, clusters, **intervals) as network, contextlib.ExitStack() as stack:
        servers = {}
        for name, router in network.routers.items():
            command = ["ip", "netns", "exec", router.place, sys.executable, "-c", SERVER]
            servers[name] = stack.enter_context(subprocess.Popen(command))
            stack.callback(servers[name].kill)
            wait(lambda router=router: ":80 " in router.exec("ss", "-ltn"), "the server")
            router.configure(*entries(router, clusters, group=group, **intervals))
        wait(pass_everywhere, "the checks to pass", START_S)
        with move_without_a_gap(network, clusters, "r2"):
            servers["r1"].kill()


def test_status_of_the_changes_omits_the_other_clusters(tmp_path: Path) -> None:
    def changes(after: int) -> list[str]:
        reply = network["r1"].ask("status", after=after, timeoutMs=0, changesOnly=True)
        return [cluster["cluster"] for cluster in reply["clusters"]]

    with many_clusters.pair(tmp_path, 3, **FAST) as network:
        wait(
            lambda: not any(c.get("problems") for c in network["r1"].ask("report")["report"]["clusters"]), "no problem"
        )
        before = network["r1"].ask("status")["revision"]
        assert changes(before) == ["c0", "c1", "c2"], "without a change, the reply is complete"
        assert network["r1"].ask("force", to="Standby", cluster="c1")["ok"]
        network.held_by("r2", address=many_clusters.addresses(2)[1])
        assert changes(before) == ["c1"]


class Removals(AddressListener):
    def __init__(self, router: Router) -> None:
        super().__init__({router.name: router.place})
        self.addresses: list[str] = []

    def record(self, events) -> None:
        self.addresses += [event.address for event in events if not event.added]


def test_primary_address_of_a_subnet_is_removed_last(tmp_path: Path) -> None:
    """Otherwise, the kernel promotes each address in turn, which takes quadratic time."""
    with many_clusters.pair(tmp_path, 1, 16, **FAST) as network:
        primary = network["r1"].ip("-4", "-oneline", "address", "show", "primary", "to", "10.0.0.0/8").split()[3]
        removals = Removals(network["r1"])
        removals.start()
        assert network["r2"].ask("force", to="Active")["ok"]
        wait(lambda: len(removals.addresses) == 16, "the removals")
        removals.stop()
        assert f"{removals.addresses[-1]}/8" == primary


def test_command_for_one_group_replaces_that_for_all_which_still_waits(tmp_path: Path) -> None:
    """The clusters get a command in the order of their names, so c9 is the last."""
    with many_clusters.pair(tmp_path, 40, **FAST) as network:
        assert network["r1"].ask("force", to="Standby", insist=True)["ok"]
        assert network["r1"].ask("force", to="Active", cluster="c9", group="g", insist=True)["ok"]
        moving = many_clusters.addresses(40)
        staying = moving.pop(9)
        wait(lambda: all(network.watcher.holders(ip) == {"r2"} for ip in moving), "the other clusters to move")
        frames = network["r1"].frames()
        wait(lambda: network["r1"].frames() > frames + 2 * 40, "two more heartbeats in each cluster")
        assert network.watcher.holders(staying) == {"r1"}
