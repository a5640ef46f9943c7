"""Find the host's default route in a real kernel, among routes that only look like one, or that hide it."""

from __future__ import annotations

import contextlib

import pytest

from testbed.netns import run, veth
from vyos_agent.daemon.kernel.rtnetlink import Kernel

pytestmark = [pytest.mark.netns, pytest.mark.rule("MOVE-15")]

NEXT_HOPS = {4: "192.168.1.1", 6: "fd00::1"}


def ip(command: str) -> None:
    run("ip", *command.split())


def default_route(version: int = 4):
    with contextlib.closing(Kernel()) as kernel:
        return kernel.host_default_route(version)


@pytest.fixture(autouse=True)
def uplink(own_netns: None) -> None:
    veth("eth1", "peer1")
    for name in ("lo", "eth1", "peer1"):
        ip(f"link set {name} up")


@pytest.mark.parametrize("null_route", ["blackhole {}", "unreachable {}", "prohibit {}", "{} dev peer1"])
@pytest.mark.parametrize(("version", "bogons"), [(4, "192.0.0.0/24"), (6, "3fff::/20")])
def test_null_route_for_bogons_is_not_the_default_route(null_route: str, version: int, bogons: str) -> None:
    ip("address add 192.168.1.2/24 dev eth1")
    ip("address add fd00::2/64 dev eth1 nodad")
    ip(f"-{version} route add {null_route.format(bogons)}")
    assert default_route(version) is None
    ip(f"-{version} route add default via {NEXT_HOPS[version]}")
    assert default_route(version).via == NEXT_HOPS[version]


@pytest.mark.parametrize("options", ["src 169.254.7.7 metric 1001003", "metric 1002"], ids=["dhcpcd", "avahi-autoipd"])
def test_route_for_a_link_local_address_is_no_default_route(options: str) -> None:
    ip("address add 169.254.7.7/16 dev eth1")
    ip(f"route add default dev eth1 {options}")
    assert default_route() is None


@pytest.mark.parametrize(
    ("address", "route"),
    [
        ("10.8.0.2/32", "default dev eth1"),
        ("10.8.0.2/32", "128.0.0.0/1 dev eth1"),
        ("169.254.0.2/30", "default via 169.254.0.1"),
    ],
    ids=["tunnel", "half of a VPN's route", "link-local transfer network"],
)
def test_unusual_default_route(address: str, route: str) -> None:
    ip(f"address add {address} dev eth1")
    ip(f"route add {route}")
    assert default_route() is not None


def test_tunnel_may_have_a_link_local_address() -> None:
    for command in ("tuntap add tun0 mode tun", "link set tun0 up", "address add 169.254.10.2/30 dev tun0"):
        ip(command)
    ip("route add default dev tun0")
    assert default_route() is not None


def test_route_of_a_full_bgp_table_may_hide_the_default_route() -> None:
    ip("address add 192.168.1.2/24 dev eth1")
    ip("route add blackhole 192.0.0.0/24")
    ip("route add 198.41.0.0/24 via 192.168.1.1")
    assert default_route().is_specific
