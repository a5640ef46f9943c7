"""What would keep a shared address from working on this node. The kernel is real."""

from __future__ import annotations

import contextlib

import pytest

from testbed.netns import ip, run, veth
from vyos_agent.daemon.kernel.addresses import inspector
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_api.agent.node_config import Address

pytestmark = pytest.mark.usefixtures("own_netns")

SHARED = Address("192.0.2.123", 24, "eth0")
SHARED6 = Address("2001:db8::123", 64, "eth0")
OTHER_SUBNET = Address("198.51.100.123", 24, "eth0")
CAPTURE = "ip route add 192.0.2.0/24 dev vpn0 table 52; ip rule add priority 5270 lookup 52"
KILL_SWITCH = "ip route add unreachable 192.0.2.0/24 table 52; ip rule add priority 52 lookup 52"
OWN_TABLE = "ip route add 192.0.2.0/24 dev eth0 table 9; ip rule add priority 9 lookup 9"

REJECTED = {
    "sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1": SHARED6,
    "ip link set eth0 mtu 1200": SHARED6,
    "ip address add 198.51.100.1/24 dev vpn0": OTHER_SUBNET,
}
DIVERTED = {
    CAPTURE: SHARED,
    KILL_SWITCH: SHARED,
    "ip -6 route add prohibit 2001:db8::/64 metric 5": SHARED6,
    "ip route add 192.0.2.0/25 dev vpn0; ip route add 192.0.2.128/25 dev vpn0": SHARED,
    "ip route add default dev vpn0 table 52; ip rule add priority 5270 lookup 52": SHARED,
    "ip -6 route add 2001:db8::/64 dev vpn0 metric 5": SHARED6,
    f"{CAPTURE}; ip rule add from 10.0.0.0/8 lookup 9": SHARED,
}
HARMLESS = {
    "nothing": "true",
    "a part of the subnet": "ip route add 192.0.2.0/25 dev vpn0",
    "a part of the subnet is dropped": "ip route add blackhole 192.0.2.0/25",
    "a missing subnet route, and no other": "ip route del 192.0.2.0/24",
    "a kill switch, and source routing for the shared address": f"{KILL_SWITCH}; {OWN_TABLE} from {SHARED.ip}",
    "a wider route": "ip route add 192.0.0.0/16 dev vpn0",
    "a missing subnet route, which an owner restores": "ip route del 192.0.2.0/24; ip route add default dev vpn0",
    "an exception for the LAN": f"{CAPTURE}; ip rule add priority 9 to 192.0.2.0/24 lookup main",
    "source routing for the node": f"{CAPTURE}; {OWN_TABLE} from 192.0.2.1",
    "source routing for the shared address": f"{CAPTURE}; {OWN_TABLE} from {SHARED.ip}",
    "two cards": "ip address add 192.0.2.2/24 dev vpn0; ip route replace 192.0.2.0/24 dev vpn0",
    "a macvlan": "ip link add mv0 link eth0 up type macvlan; ip route replace 192.0.2.0/24 dev mv0",
    "an interface that is down": f"{CAPTURE}; ip link set eth0 down",
}


def findings(change: str) -> list[tuple[Address, bool]]:
    """Change the node, and return each affected address, and whether it would be rejected."""
    veth("vpn0", "vpn1")
    ip("address", "add", "192.0.2.1/24", "dev", "eth0")
    ip("address", "add", "2001:db8::1/64", "dev", "eth0", "nodad")
    run("sh", "-ec", change)
    with contextlib.closing(Kernel()) as kernel:
        faults = list(
            inspector.inspect(kernel, (SHARED, SHARED6, OTHER_SUBNET), {SHARED.ip}, kernel.link, kernel.addresses())
        )
    return [(finding.address, isinstance(finding, inspector.Rejected)) for finding in faults]


@pytest.mark.parametrize("change", REJECTED)
def test_address_that_an_owner_could_not_add(change: str) -> None:
    assert findings(change) == [(REJECTED[change], True)]


@pytest.mark.parametrize("change", DIVERTED)
def test_subnet_that_is_routed_elsewhere(change: str) -> None:
    assert findings(change) == [(DIVERTED[change], False)]


@pytest.mark.parametrize("name", HARMLESS)
def test_harmless_routing(name: str) -> None:
    assert findings(HARMLESS[name]) == []
