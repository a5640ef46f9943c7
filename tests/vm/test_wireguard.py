"""The WireGuard recipe of docs/gateway-options.md, with Debian's wg-quick unit."""

import re

import pytest

from testbed.paths import REPO
from testbed.shell import progress
from vm.gateway import INTERNET, Gateway, shell

pytestmark = [pytest.mark.e2e_vm, pytest.mark.timeout(1200, func_only=True)]

REMOTE, SERVER = "10.8.0.0/24", "10.8.0.1"
CONFIGURATION = "[Interface]\nPrivateKey={}\nListenPort=51820\n[Peer]\nPublicKey={}\nAllowedIPs={}\n"
PROVIDER = f"""
ip address add 203.0.113.1/30 dev eth1
ip address add {SERVER} dev lo
wg-quick up wg0
nft 'table ip leaks {{ chain in {{ type filter hook prerouting priority raw;
  iifname eth1 ip daddr {REMOTE} counter drop; }}; }}'
"""


def unencrypted(gateway: Gateway) -> int:
    """Return how many packets for the remote network have reached the provider outside the tunnel."""
    return int(re.findall(r"packets (\d+)", shell(gateway.outside, "nft list table ip leaks"))[0])


def test_nothing_leaves_unencrypted_in_three_moves(gateway: Gateway) -> None:
    outside, path = gateway.outside, "/etc/wireguard/wg0.conf"
    private = [outside.exec("wg", "genkey") for _ in range(2)]
    public = [outside.exec("wg", "pubkey", stdin=key) for key in private]
    outside.write(path, CONFIGURATION.format(private[0], public[1], "192.168.0.0/24"))
    shell(outside, PROVIDER)
    (blackhole,) = re.findall(
        r"^ip route replace blackhole .*", (REPO / "docs/gateway-options.md").read_text(), re.MULTILINE
    )
    for router in gateway.routers:
        peer = f"Endpoint={INTERNET}:51820\nPersistentKeepalive=25\n"
        router.write(path, CONFIGURATION.format(private[1], public[0], REMOTE) + peer)
        shell(router, blackhole)
    services = ["192.168.0.254/24/eth0", "203.0.113.2/30/eth1", "wg-quick@wg0"]
    gateway.start(REPO / "examples/gateway.yaml", SERVER, services=services)
    gateway.connect(50)

    for _ in range(3):
        gateway.move()
    gateway.assert_no_problems()
    assert unencrypted(gateway) == 0

    for router in gateway.routers:
        shell(router, blackhole.replace(" add ", " delete "))
    gateway.move()
    progress(f"unencrypted packets: 0 in three moves; {unencrypted(gateway)} in one move without the blackhole route")
    assert unencrypted(gateway) > 0
