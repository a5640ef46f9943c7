"""examples/dhcp, with a provider that has one lease for one MAC address."""

from __future__ import annotations

import contextlib
import select
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from documents import reading
from e2e import plugin
from e2e.example_gateway import assert_stays_green
from testbed import gateway, layout
from testbed.gateway import NAME, PROVIDER, PUBLIC, ROUTERS, SERVER
from testbed.machines import network
from testbed.product import ROOT, Product, secret_for
from testbed.programs import packages
from testbed.shell import run
from vyos_cluster.lab.traffic import Connections

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(400, func_only=True)]

EXAMPLE = ROOT / "examples/dhcp"
UNIT, VIRTUAL_MAC = "wan-dhcp@eth1v51v4", "00:00:5e:00:01:33"
COUNT = 500


class Provider:
    """The DHCP server, and the processes that run beside it."""

    def __init__(self, stack: contextlib.ExitStack, directory: Path) -> None:
        self._directory, self._server = directory, stack.enter_context(contextlib.ExitStack())
        network.ip(layout.netns("provider"), "address", "add", f"{PROVIDER}/24", "dev", "eth0")
        network.ip(layout.netns("provider"), "address", "del", f"{PROVIDER}/30", "dev", "eth0")
        self._capture = str(directory / "strangers.pcap")
        strangers = f"inbound and (udp port 67 or not ether src {VIRTUAL_MAC})"
        self._start(stack, "tcpdump", "-UZroot", "--immediate-mode", "-ieth0", "-w", self._capture, strangers)

    def offer(self, address: str) -> None:
        """Start the server again, with this address as its only one."""
        self._server.close()
        options = "--no-daemon --conf-file=/dev/null --port=0 --dhcp-authoritative --no-ping"
        options += f" --dhcp-host={VIRTUAL_MAC},{address}"
        options += f" --dhcp-range={PROVIDER},static,255.255.255.0 --dhcp-leasefile={self._directory / address}"
        self._start(self._server, "dnsmasq", *options.split())

    def source_macs(self) -> set[str]:
        return {line.split()[0] for line in run("tcpdump", "-Zroot", "-tner", self._capture).splitlines()}

    @staticmethod
    def _start(stack: contextlib.ExitStack, *command: str) -> None:
        stack.callback(stack.enter_context(subprocess.Popen(network.inside(layout.netns("provider"), *command))).kill)


@pytest.fixture
def site(product: Product, tmp_path: Path) -> Iterator[tuple[Provider, Connections]]:
    """Follow the guide on both routers."""
    packages.require(["dnsmasq-base", "tcpdump"])
    testbed, cluster = product.testbed, yaml.safe_load((EXAMPLE / "gateway.yaml").read_text())
    blocks = (block for block in reading.fences("docs/uplinks.md") if block.anchor == "dhcp-client")
    (commands,) = (block.text for block in blocks if "systemd" not in block.ways)
    with contextlib.ExitStack() as stack:
        stack.callback(testbed.mend)
        for bystander in (m for m, ports in layout.PORTS.items() if "eth1" in ports and m not in ROUTERS):
            stack.callback(testbed.fault.plug, bystander, "eth1")
            testbed.fault.pull(bystander, "eth1")
        connections = stack.enter_context(gateway.prepared())
        for router in ROUTERS:
            stack.callback(testbed.fault.power_off, router)  # this undoes the sysctl
            testbed.exec(router, "sysctl", "-qw", "net.ipv6.conf.eth1.disable_ipv6=1")
            for file in EXAMPLE.iterdir():
                testbed.exec(router, "tee", f"/root/{file.name}", stdin=file.read_text())
            testbed.exec(router, "sh", "-ec", f"cd /root\n{commands}")
        silent_switch = (f"net.ipv6.conf.{name}.disable_ipv6=1" for name in ("br-eth1", "provider"))
        run(*network.inside(layout.LAN_NETNS, "sysctl", "-qw", *silent_switch))
        provider = Provider(stack, tmp_path)
        provider.offer(PUBLIC)
        product.apply(secret_for(cluster))
        stack.enter_context(product.cluster(cluster))
        wait_ready(product, "node1", PUBLIC)
        yield provider, connections


def wait_ready(product: Product, owner: str, address: str) -> None:
    def is_shown() -> bool:
        (group,) = product.status(NAME)["groups"]
        return (group["owner"], group["uplinks"]) == (owner, [f"{address}/24/eth1"])

    product.testbed.wait(is_shown, 30, f"{address} on {owner}")
    product.wait_condition(NAME, "FailoverReady")


class Flow:
    """A UDP flow that keeps its port, and so its conntrack entry."""

    def __init__(self, product: Product) -> None:
        self._client, self._server = (
            product.testbed.socket(machine, socket.AF_INET, socket.SOCK_DGRAM) for machine in ("client", "provider")
        )
        self._server.bind((SERVER, 5060))

    def stall_s(self, public: str, period_s: float) -> float:
        """Send for a while. Returns the longest time without a reply; only datagrams from `public` get one."""
        replied_s, longest_s = time.monotonic(), 0.0
        end_s = replied_s + period_s
        while time.monotonic() < end_s:
            self._client.sendto(b"", (SERVER, 5060))
            while ready := select.select([self._client, self._server], [], [], 0.02)[0]:
                _, sender = ready[0].recvfrom(1)
                if ready[0] is self._client:
                    replied_s, longest_s = time.monotonic(), max(longest_s, time.monotonic() - replied_s)
                elif sender[0] == public:
                    self._server.sendto(b"", sender)
        return max(longest_s, end_s - replied_s)

    def close(self) -> None:
        self._client.close()
        self._server.close()


def stall_s(flow: Flow, public: str, action: Callable[[], object]) -> float:
    with ThreadPoolExecutor(1) as pool:
        stall = pool.submit(flow.stall_s, public, 10)
        action()
        return round(stall.result(), 2)


def test_connections_survive_and_the_provider_sees_one_mac(
    product: Product, site: tuple[Provider, Connections]
) -> None:
    testbed, (provider, connections) = product.testbed, site
    connections.open(COUNT)
    assert connections.wait() == COUNT
    kill_daemon = "kill -KILL $(ps -o ppid= -C connections)"  # the parent of the sync process
    events: dict[str, tuple[str, Callable[[], object]]] = {
        "planned move": ("node2", lambda: product.ask("node2", {"op": "force", "to": "Active"})),
        "killed daemon": ("node1", lambda: testbed.exec("node2", "sh", "-c", kill_daemon)),
        "power-off": ("node2", lambda: testbed.fault.power_off("node1")),
    }
    with contextlib.closing(Flow(product)) as flow:
        for name, (owner, action) in events.items():
            print(f"{name}: stall of {stall_s(flow, PUBLIC, action)} s")
            product.wait_owner(NAME, NAME, owner)
            assert connections.check().survived == COUNT, name
            if name != "power-off":
                wait_ready(product, owner, PUBLIC)
    assert provider.source_macs() == {VIRTUAL_MAC}


def test_udp_flow_follows_a_new_address(product: Product, site: tuple[Provider, Connections]) -> None:
    testbed, (provider, _) = product.testbed, site

    def renew() -> None:
        testbed.exec("node2", "systemctl", "kill", "--signal=USR1", "--kill-whom=main", UNIT)

    events: dict[str, tuple[str, str, Callable[[], object]]] = {
        # After it, the owner's entry is a copy, which its kernel does not delete with the address.
        "planned move": ("node2", PUBLIC, lambda: product.ask("node2", {"op": "force", "to": "Active"})),
        "new address at a renewal": ("node2", "203.0.113.7", renew),
        "new address in a move": (
            "node1",
            "203.0.113.8",
            lambda: product.ask("node1", {"op": "force", "to": "Active"}),
        ),
    }
    with contextlib.closing(Flow(product)) as flow:
        flow.stall_s(PUBLIC, 3)
        for name, (owner, address, action) in events.items():
            provider.offer(address)
            print(f"{name}: stall of {stall_s(flow, address, action)} s")
            assert flow.stall_s(address, 2) < 1, name
            wait_ready(product, owner, address)
        assert_stays_green(product)
        assert plugin.run(product, "drill", NAME).returncode == 0
        wait_ready(product, "node1", address)
        print(f"later power-off: stall of {stall_s(flow, address, lambda: testbed.fault.power_off('node1'))} s")
        assert flow.stall_s(address, 2) < 1
