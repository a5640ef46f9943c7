"""examples/pppoe with Debian's pppd, and a provider that permits one session and always assigns the same address."""

import re

import pytest

from testbed.paths import REPO
from vm.gateway import INTERNET, Gateway, shell

pytestmark = [pytest.mark.e2e_vm, pytest.mark.timeout(1200, func_only=True)]

EXAMPLE = REPO / "examples/pppoe"
FILES = {
    "wan-pppoe.service": "/etc/systemd/system/wan-pppoe.service",
    "peer": "/etc/ppp/peers/wan",
    "default-route": "/etc/ppp/ip-up.d/default-route",
}
PUBLIC, VIRTUAL_MAC = "203.0.113.2", "00:00:5e:00:01:33"
# The session of a dead owner lasts 15 to 20 s, longer than the takeover. The server offers the MSS of Ethernet.
PROVIDER = f"""
echo require-chap lcp-echo-interval 5 lcp-echo-failure 3 >/etc/ppp/pppoe-server-options
printf '#!/bin/sh\\nip route replace {PUBLIC} dev $1 advmss 1460' >/etc/ppp/ip-up
nft 'table netdev callers {{ set macs {{ type ether_addr; flags dynamic; }};
  chain in {{ type filter hook ingress device eth1 priority 1; ether type 0x8863 add @macs {{ ether saddr }}; }}; }}'
systemd-run pppoe-server -F -I eth1 -N 1 -L 203.0.113.1 -R {PUBLIC}
"""


def install(gateway: Gateway) -> None:
    for machine in (*gateway.routers, gateway.outside):
        machine.write("/etc/ppp/chap-secrets", '"customer@example.net" * "password" *\n')
        shell(machine, "modprobe --all pppoe ppp_async")  # the guests have no udev
        shell(machine, "rm /etc/ppp/ip-*.d/0000usepeerdns")  # unused, and takes a guest 2 s
    shell(gateway.outside, PROVIDER)
    for router in gateway.routers:
        for name, path in FILES.items():
            router.write(path, (EXAMPLE / name).read_text())
        router.exec("chmod", "+x", FILES["default-route"])


def callers(gateway: Gateway) -> set[str]:
    """Return the MAC addresses that have sent PPPoE discovery frames to the provider."""
    return set(re.findall(r"(?:\w\w:){5}\w\w", shell(gateway.outside, "nft list set netdev callers macs")))


def assert_only_the_owner_dials(gateway: Gateway) -> None:
    for router in gateway.routers:
        owns = router is gateway.owner
        assert bool(shell(router, "pidof pppd || true").strip()) == owns
        assert gateway.group(router)["uplinks"] == ([f"{PUBLIC}/32/ppp0"] if owns else [])


@pytest.mark.parametrize("virtual_mac", [False, True], ids=["real-mac", "virtual-mac"])
def test_connections_survive_planned_moves_and_a_power_off(gateway: Gateway, virtual_mac: bool) -> None:
    install(gateway)
    if virtual_mac:
        for router in gateway.routers:
            shell(router, "echo 1 >/proc/sys/net/ipv6/conf/eth1/disable_ipv6")
            router.exec("sed", "-i", "s/nic-eth1/nic-eth1v51v4/", FILES["peer"])
        gateway.start(EXAMPLE / "gateway.yaml", INTERNET, uplinks=["eth1", "ppp0"], virtualMAC={"vrid": 51})
    else:
        gateway.start(EXAMPLE / "gateway.yaml", INTERNET)
    gateway.connect(0)  # waits for the session
    assert gateway.connect(50).mss == 1492 - 52  # the headers of IP and TCP, with timestamps
    assert_only_the_owner_dials(gateway)
    assert callers(gateway) == {VIRTUAL_MAC if virtual_mac else gateway.owner.mac}

    for _ in range(2):
        gateway.move()
        assert_only_the_owner_dials(gateway)
        # When ppp0 disappears, the kernel deletes the entries that it has masqueraded itself, but no copies.
        gateway.connect(25)
    gateway.assert_no_problems()

    gateway.power_off()
    assert callers(gateway) == ({VIRTUAL_MAC} if virtual_mac else {router.mac for router in gateway.routers})
