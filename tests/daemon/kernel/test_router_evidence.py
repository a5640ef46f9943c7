"""Tell a router from a server by the NAT rules in a real kernel. The LAN is on eth0, and the default route on eth1."""

from __future__ import annotations

import contextlib
import itertools

import pytest

from testbed.netns import run, veth
from vyos_agent.daemon.gateway.router_evidence import shows_router
from vyos_agent.daemon.kernel.nftables import source_nat
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_api.agent.node_config import Address

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns"), pytest.mark.rule("MOVE-15")]

ROUTERS = {
    "the uplink": ("10.0.0.9/24", "oifname eth1"),
    "the LAN": ("10.0.0.9/24", "ip saddr 10.0.0.0/24"),
    "a large LAN": ("10.0.0.9/16", "ip saddr 10.0.0.0/16"),
    "a part of the LAN": ("10.0.0.9/16", "ip saddr 10.0.0.0/25"),
    "the LAN of a /32": ("10.0.0.9/32", "ip saddr 10.0.0.0/24"),
    "not back to the LAN's port": ("10.0.0.9/24", "ip saddr 10.0.0.0/24 oifname != eth0"),
    "not back to the LAN": ("10.0.0.9/24", "ip saddr 10.0.0.0/24 ip daddr != 10.0.0.0/24"),
    "two adjacent LANs": ("10.0.0.9/24", "ip saddr 10.0.1.0/24 masquerade; ip saddr 10.0.0.0/24"),
    "a set of LANs": ("10.0.0.9/24", "ip saddr { 10.0.0.0/24, 192.168.0.0/16 }"),
    "an IPv6 LAN": ("fd00::9/64", "ip6 saddr fd00::/64"),
}
SERVERS = {
    "Docker": ("172.16.0.9/12", "ip saddr 172.17.0.0/16 oifname != docker0"),
    "libvirt": ("192.168.0.9/16", "ip saddr 192.168.122.0/24 ip daddr != 192.168.122.0/24"),
    "flannel": ("10.0.0.9/8", "ip saddr 10.244.0.0/16 ip daddr != 224.0.0.0/4"),
    "pods in a network around the LAN": ("192.168.0.9/24", "ip saddr 192.168.0.0/16 ip daddr != 192.168.0.0/16"),
    "ip-masq-agent": ("10.0.0.9/24", "ip daddr != 10.0.0.0/8"),
    "a VPN": ("10.0.0.9/24", "ip saddr 10.0.0.0/8"),
    "a VPN with addresses of the LAN": ("10.0.0.9/24", "iifname wg0 ip saddr 10.0.0.0/24"),
    "a negation that leaves the LAN": ("10.0.0.9/24", "ip saddr != 10.0.1.0/24"),
    "the shared address alone": ("10.0.0.9/24", "ip saddr 10.0.0.9"),
    "hairpin NAT": ("10.0.0.9/24", "ip saddr 10.0.0.0/24 ip daddr 10.0.0.0/24"),
    "the LAN on other interfaces": ("10.0.0.9/24", "ip saddr 10.0.0.0/24 oifname != eth1"),
    "no condition": ("10.0.0.9/24", ""),
}


def is_router(shared: str, rules: str, chains: str = "") -> bool:
    veth("eth1", "peer1")
    run("nft", f"table inet t {{ {chains} chain out {{ type nat hook postrouting priority srcnat; {rules}; }}; }}")
    ip, prefix = shared.split("/")
    with contextlib.closing(Kernel()) as kernel:
        sources = source_nat.sources(kernel.link("eth1"))
    return any(shows_router(source, Address(ip, int(prefix), "eth0")) for source in sources)


@pytest.mark.parametrize("name", [*ROUTERS, *SERVERS])
def test_rule(name: str) -> None:
    shared, conditions = (ROUTERS | SERVERS)[name]
    assert is_router(shared, f"{conditions} masquerade") == (name in ROUTERS)


@pytest.mark.parametrize("zone", [["eth1"], ["eth0", "eth1"]], ids=["a zone for the uplink", "one zone"])
def test_masquerading_zone_of_firewalld_2(zone: list[str]) -> None:
    """firewalld 2 jumps to a zone for each pair of interfaces, and for the outgoing one alone."""
    pairs = itertools.product(["iifname eth0", "iifname eth1", ""], zone)
    jumps = "; ".join(f"{incoming} oifname {outgoing} jump public" for incoming, outgoing in pairs)
    assert is_router("10.0.0.9/24", jumps, "chain public { meta nfproto ipv4 oifname != lo masquerade; };")
