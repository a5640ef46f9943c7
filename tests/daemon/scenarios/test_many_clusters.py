"""The largest numbers of clusters and addresses that docs/limits.md allows, on real daemons."""

import time
from pathlib import Path

import pytest

from testbed.lan import many_clusters
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.lan.watcher import AddressListener

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.alone]
FAST = {"keepaliveInterval": "500ms", "deadInterval": "3s"}


@pytest.mark.parametrize("how", ["force", "stop"])
@pytest.mark.parametrize(("clusters", "intervals"), [(100, FAST), (256, {})], ids=["100", "256"])
def test_all_clusters_move_without_a_gap(tmp_path: Path, clusters: int, intervals: dict, how: str) -> None:
    with many_clusters.pair(tmp_path, clusters, **intervals) as network:
        began = time.monotonic()
        if how == "force":
            assert network["r2"].ask("force", to="Active")["ok"]
        else:
            assert network["r1"].end() == 0
        many_clusters.await_holder(network, "r2", clusters)
        assert not [ip for ip in many_clusters.addresses(clusters) if network.watcher.without_holder_s(ip, began)]
        assert "AddFailed" not in network["r1"].log + network["r2"].log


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
