"""Addresses on bridges and macvlans: claimed, announced, and released when the carrier is lost.

The node's own address is on the same interface, as administrators configure it; below it is a veth pair. tests/vm has
the kinds of interfaces that need a module of the kernel.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import D, K
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

SHARED, SHARED6 = "192.168.0.123", "fd00::123"
ROUTERS = ("r1", "r2")
NAME = "lan0"
KINDS: dict[str, list[str]] = {
    "bridge": ["link add {name} type bridge", "link set eth0 master {name}"],
    "macvlan": ["link add {name} link eth0 type macvlan mode bridge"],
}
"""`ip` commands that create the interface above eth0."""


@pytest.fixture(params=KINDS)
def routers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Lan]:
    """Create two routers and a client, each with its address on an interface of the requested kind."""
    kind = str(request.param)
    with lan(tmp_path, *ROUTERS, "client") as network:
        for number, router in enumerate(network.routers.values(), 1):
            _build(router, kind, f"192.168.0.1{number}/24", f"fd00::1{number}/64")
        for name in ROUTERS:
            network[name].start()
            order = values.config(
                name,
                values.group("cluster", f"{SHARED}/24/{NAME}", f"{SHARED6}/64/{NAME}", members=ROUTERS),
                interfaces=(NAME,),
                keepalive_ms=K,
                dead_ms=D,
                init_dead_ms=4000,
            )
            network[name].configure(values.entry(order))
        network.held_by("r1")
        network.all_hear_all()
        yield network


def test_address_is_claimed_announced_and_moved(routers: Lan) -> None:
    client = routers["client"]
    for address in (SHARED, SHARED6):
        client.exec("ping", "-c1", "-W5", address)
        assert _neighbour(client, address) in _macs(routers["r1"])
    routers["r1"].end()
    routers.held_by("r2")
    for address in (SHARED, SHARED6):
        wait(
            lambda a=address: _neighbour(client, a) in _macs(routers["r2"]),  # type: ignore[misc]
            f"the client to learn where {address} is now, without asking",
        )
        client.exec("ping", "-c1", "-W5", address)


@pytest.mark.e2e_long
def test_lost_carrier_of_the_lower_interface_releases_the_address(routers: Lan) -> None:
    routers.cable("r1", plugged=False)
    wait(lambda: ("Interface", NAME, "Down") in routers["r1"].problems(), "the lost carrier to be reported")
    wait(lambda: "r2" in routers.watcher.holders(SHARED), "the standby to take over")
    routers.cable("r1", plugged=True)
    wait(lambda: len(routers.watcher.holders(SHARED)) == 1, "one to release it")
    wait(lambda: ("Interface", NAME, "Down") not in routers["r1"].problems(), "its return to be reported")


def _build(router: Router, kind: str, *addresses: str) -> None:
    for line in KINDS[kind]:
        router.ip(*line.format(name=NAME).split())
    router.ip("addr", "flush", "dev", "eth0")
    for address in addresses:
        router.ip("addr", "add", address, "dev", NAME, *(["nodad"] if ":" in address else []))
    router.ip("link", "set", "eth0", "up")
    router.ip("link", "set", NAME, "up")


def _macs(router: Router) -> set[str]:
    """Return the hardware addresses with which a router may answer.

    With arp_ignore 0, a macvlan and its parent both answer.
    """
    return {str(link["address"]) for link in json.loads(router.ip("-j", "link", "show")) if link["ifname"] != "lo"}


def _neighbour(router: Router, address: str) -> str | None:
    """Return the hardware address that the router's neighbour table has for the address."""
    entries = json.loads(router.ip("-j", "neigh", "show", address, "dev", NAME) or "[]")
    return next((str(e["lladdr"]) for e in entries if "lladdr" in e), None)
