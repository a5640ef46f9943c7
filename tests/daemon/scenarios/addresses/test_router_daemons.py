"""What hooks, clients and a router's other daemons notice of the shared addresses."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, gateway
from testbed.lan.routers import Router
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns


def deprecated(router: Router) -> set[str]:
    return {line.split()[3].partition("/")[0] for line in router.ip("-o", "address", "show", "deprecated").splitlines()}


def test_address_is_deprecated_only_beside_another_ipv6_address_of_its_scope(tmp_path: Path) -> None:
    services = [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", "fe80::1/64/eth0", "2001:db8::1/64/eth0"]
    with gateway(tmp_path, group={"services": services}) as routers:
        routers.start_all()
        r1 = routers.routers[0]
        assert deprecated(r1) == {"fe80::1", "2001:db8::1"}
        r1.ip("address", "del", "fd00::11/64", "dev", "eth0")
        wait(lambda: deprecated(r1) == {"fe80::1"}, "the only global address to be preferred", 5)
        r1.ip("address", "add", "fd00::11/64", "dev", "eth0", "nodad")
        wait(lambda: deprecated(r1) == {"fe80::1", "2001:db8::1"}, "it to be deprecated again", 5)


def test_hooks_follow_the_addresses(tmp_path: Path) -> None:
    """The routers have only the shared address on the WAN, so the kernel accepts the route only after that address."""
    calls = tmp_path / "calls"
    calls.touch()
    with gateway(tmp_path) as routers:
        r1, r2 = routers.routers
        route = "ip route replace default via 192.168.1.50"
        routers.hook("acquire", f"{route} && echo $VYOS_CLUSTER_NODE $1 $VYOS_CLUSTER_AGAIN >> {calls}")
        routers.hook("standby", f"echo $VYOS_CLUSTER_NODE $1 >> {calls}")
        for router in routers.routers:
            router.ip("-4", "address", "flush", "dev", "eth1")
        routers.start_all()
        wait(lambda: sorted(calls.read_text().splitlines()) == ["r1 acquire 0", "r2 standby"], "the first hooks")
        r1.ip("address", "del", f"{OUTSIDE}/24", "dev", "eth1")
        wait(lambda: calls.read_text().endswith("r1 acquire 1\n"), "the hook to run again")
        assert r1.ip("route", "show", "default")
        routers.move_to(r2)
        wait(lambda: calls.read_text().splitlines()[3:] == ["r2 acquire 0"], "the hook of the new owner")


def test_clients_follow_a_new_mac_address(tmp_path: Path) -> None:
    with gateway(tmp_path) as routers:
        routers.start_all()
        time.sleep(1)  # until the announcements of the first claim are over
        routers.routers[0].ip("link", "set", "eth0", "address", "02:00:00:00:01:11")
        wait(lambda: "02:00:00:00:01:11" in routers.client.ip("neighbor", "show", INSIDE), "the announcement", 5)


def test_own_address_that_returns_is_the_source_of_the_routers_connections_again(tmp_path: Path) -> None:
    with gateway(tmp_path) as routers:
        routers.start_all()
        r1 = routers.routers[0]
        r1.ip("address", "del", routers.own_address(r1), "dev", "eth0")
        wait(lambda: f"{INSIDE}/24" in r1.ip("address"), "the shared address to replace the subnet")
        r1.ip("route", "add", "203.0.113.0/24", "via", CLIENT)
        r1.ip("address", "add", routers.own_address(r1), "dev", "eth0")
        wait(lambda: "src 192.168.0.11 " in r1.ip("route", "get", CLIENT), "the own address to be the source")
        assert f"via {CLIENT}" in r1.ip("route")
        routers.settle(r1)
