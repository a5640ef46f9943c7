"""A NAT gateway of two architectures: r1 is a network namespace of this machine, and r2 an emulated arm64 machine."""

import platform
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.gateway import FIREWALL, PUBLIC
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway, pair, talk
from testbed.lan.routers import Router
from testbed.product import ROOT
from testbed.shell import step, wait
from testbed.vm import arm64
from testbed.vm.api import powered, workspace
from testbed.vm.arm64 import Arm64Machine
from testbed.vm.machine import BOOT_S, EXEC_S

pytestmark = [
    pytest.mark.e2e_long,
    pytest.mark.alone,
    pytest.mark.root("a virtual machine"),
    pytest.mark.timeout(1200, func_only=True),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="this machine is the amd64 router"),
]

COUNT = 20
"""How many connections the client opens through each owner. They are idle: busy ones would saturate r2's processor."""
NO_REAL_TIME = "[Service]\nCapabilityBoundingSet=~CAP_SYS_NICE\n"
"""A handover takes all of an emulated processor, so a real-time daemon would starve its own sync process."""
NETWORK = """
ip address add 192.168.0.12/24 dev eth0
ip address add 192.168.1.12/24 dev eth1
ip link set eth0 up
ip link set eth1 up
echo 1 >/proc/sys/net/ipv4/ip_forward
"""


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Gateway]:
    """Return the network with r1, the client and the server. The intervals are long, because r2 is slow."""
    group = {"secondaries": ["r2"], "connectionSync": {}}
    intervals = {"keepaliveInterval": "1s", "deadInterval": "15s"}
    with gateway(tmp_path, ("r1",), group=group, **intervals) as network:
        network.load_firewall()
        network.traffic.probe_s = 0.1
        yield network


@pytest.fixture
def r2(routers: Gateway) -> Iterator[Arm64Machine]:
    """Return the running arm64 machine, with the package and the same firewall as r1. Its daemon does not run yet."""
    with workspace() as folder:
        with step("build the Debian package and the RAM disk for arm64"):
            arm64.build(folder)
        machine = Arm64Machine("r2", folder, routers.lan.place, ("br0", "br1"))
        with powered(machine):
            machine.exec("sh", "-euc", NETWORK)
            machine.exec("nft", "-f", "-", stdin=(ROOT / FIREWALL).read_text().replace(PUBLIC, OUTSIDE))
            machine.exec("mkdir", "-p", "/etc/systemd/system/vyos-cluster.service.d")
            machine.write("/etc/systemd/system/vyos-cluster.service.d/emulated.conf", NO_REAL_TIME)
            machine.exec("systemctl", "daemon-reload")
            yield machine


def test_connections_survive_a_handover_to_arm64_and_back(routers: Gateway, r2: Arm64Machine) -> None:
    """The firewall's NAT chooses random ports, so a connection survives only if the new owner has a copy of it."""
    (r1,) = routers.routers
    assert r2.exec("uname", "--machine") == "aarch64\n"
    routers.start(r1)
    r2.write("/etc/vyos-cluster/cluster.yaml", (r1.directory / "cluster.yaml").read_text())
    with step("start the daemon on arm64"):
        r2.exec("systemctl", "start", "vyos-cluster", timeout_s=BOOT_S)
    routers.settle(r1)

    def connect(first_port: int) -> list[tuple[socket.socket, socket.socket]]:
        ports = range(first_port, first_port + COUNT)
        return [pair(routers, routers.client, routers.server, (SERVER, port)) for port in ports]

    def hand_over(owner: str, r1_becomes: str) -> None:
        with step(f"hand the group over to {owner}"):
            wait_in_sync(r1, owner)
            reply = r1.ask("force", to=r1_becomes)
            assert reply
            assert reply["ok"], reply
            wait(lambda: holders(r1, r2) == [owner, owner], EXEC_S, f"only {owner} to hold the addresses", every_s=1)
            wait(routers.traffic.passes, EXEC_S, f"traffic to pass {owner}")

    through_amd64 = connect(7000)
    hand_over("r2", "Standby")
    talk(*through_amd64)

    # r1 still has the entries of the first connections. It can learn of these only from the arm64 machine.
    through_arm64 = connect(8000)
    hand_over("r1", "Active")
    talk(*through_amd64, *through_arm64)
    assert routers.claims(r1)[1:] == ["HandoverRequested"]


def holders(r1: Router, r2: Arm64Machine) -> list[str]:
    """Return a router's name for each shared address that its kernel has."""
    listings = {r1.name: r1.ip("address"), r2.name: r2.exec("ip", "address")}
    return [name for name, listing in listings.items() for address in (INSIDE, OUTSIDE) if f" {address}/" in listing]


def wait_in_sync(router: Router, standby: str) -> None:
    """Wait until a router reports that the standby is ready, and has a copy of the connections."""

    def is_in_sync() -> bool:
        status = router.ask("status")
        assert status, f"{router.name} does not reply"
        candidates = status["clusters"][0]["groups"][0]["candidates"]
        return any(member["name"] == standby and member["ready"] and member["inSync"] for member in candidates)

    wait(is_in_sync, EXEC_S, f"{standby} to be in sync", every_s=1)
