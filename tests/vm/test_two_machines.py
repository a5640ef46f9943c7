"""Follow docs/gateway.md with systemd on two fresh Debian machines. The client and provider are namespaces."""

import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import pytest

from documents import reading
from documents.running import marked
from testbed import netns
from testbed.shell import TestbedError, progress, step, wait
from testbed.vm import fresh
from testbed.vm.api import powered, workspace
from testbed.vm.fresh import FreshMachine
from testbed.vm.machine import BOOT_S, EXEC_S
from vm.gateway import INTERNET
from vyos_cluster.lab import wiring

pytestmark = [pytest.mark.e2e_vm, pytest.mark.timeout(2400, func_only=True)]

PAGE, OPERATIONS = "docs/gateway.md", "docs/operations.md"
ROUTER_SECTIONS = ("configure-the-network", "set-the-sysctls", "load-the-firewall-at-boot", "reboot")
PUBLIC = "203.0.113.2"
SWITCH, CLIENT, PROVIDER = (f"vm-{os.getpid()}-{name}" for name in ("switch", "client", "provider"))


@pytest.fixture
def machines() -> Iterator[list[FreshMachine]]:
    """Return node1 and node2, switched off. They have no internet, so the page's first step has run in a chroot."""
    with workspace() as folder, netns.named(SWITCH, CLIENT, PROVIDER):
        with step("download-for-systemd"):
            fresh.build(folder, "".join(fence.script for fence in section(PAGE, "download-for-systemd")))
        for bridge in fresh.BRIDGES:
            wiring.add_bridge(SWITCH, bridge)
        wiring.connect(CLIENT, "eth0", "192.168.0.9/24", switch=SWITCH, bridge="lan", port="client")
        wiring.connect(PROVIDER, "eth0", "203.0.113.1/30", INTERNET, switch=SWITCH, bridge="uplink", port="provider")
        netns.ip("route", "add", "default", "via", "192.168.0.254", netns=CLIENT)
        yield [FreshMachine(f"node{number}", number, folder, SWITCH) for number in (1, 2)]


def test_tutorial_builds_a_gateway_that_returns_after_a_power_cut(machines: list[FreshMachine]) -> None:
    node1, node2 = machines
    with powered(*machines), journals(machines):
        for anchor in ROUTER_SECTIONS:
            follow(machines, section(PAGE, anchor))
        create_secret, *start = section(PAGE, "with-systemd-alone")
        follow(machines, start, stdin=follow(machines, [create_secret]))
        with connection():
            wait_in_sync(node2)
            assert "gateway/gateway on node2: Passed" in follow(machines, section(PAGE, "5-rehearse-a-failover"))

    with powered(*machines), journals(machines):
        with connection() as assert_alive:
            owner, standby = machines if PUBLIC in node1.exec("ip", "address") else (node2, node1)
            wait_in_sync(standby)
            with step(f"reboot the owner, {owner.name}"):
                owner.reboot()
                owner.wait_boot()
            assert_alive()
            wait_in_sync(owner)

            for machine in machines:
                machine.shell("sed -i '/services:/a\\        - 192.168.0.253/24/eth0' /etc/vyos-cluster/cluster.yaml")
            follow(machines, section(OPERATIONS, "edit-the-file"))
            wait(lambda: "192.168.0.253" in standby.exec("ip", "address"), EXEC_S, "the added address", every_s=2)

            (upgrade,) = section(OPERATIONS, "upgrade-the-package")
            with step(upgrade.anchor):
                node1.shell(f"cd dist\n{upgrade.script}")
            node1.exec("ping", "-c1", "-w30", INTERNET)  # as the downloads of an upgrade

            # This step is last, because an emulated machine can pause for longer than its timeout.
            follow(machines, section(PAGE, "6-optional-take-over-faster"))
            wait(lambda: any(map(is_armed, machines)), BOOT_S, "an armed standby", every_s=5)
        follow(machines, section(OPERATIONS, "remove-the-package"))
        assert not any(PUBLIC in machine.exec("ip", "address") for machine in machines)


def section(page: str, anchor: str) -> list[reading.Fence]:
    """Return the blocks of commands below a heading, except those for Kubernetes."""
    fences = [fence for fence in marked(page, "node1", "node2") if fence.anchor == anchor]
    fences = [fence for fence in fences if "kubernetes" not in fence.ways]
    assert fences, f"{page}#{anchor} has no commands"
    return fences


def follow(machines: list[FreshMachine], fences: list[reading.Fence], stdin: str | None = None) -> str:
    """Run blocks of commands on the machines that their marks name, and return the output."""
    output = ""
    with step(fences[0].anchor):
        after_boot = {}
        for machine in machines:
            script = "".join(fence.script for fence in fences if machine.name in fence.ways)
            before, reboot, after = script.partition("reboot\n")
            output += machine.shell(before, stdin)
            if reboot:
                machine.reboot()
                after_boot[machine] = after
        for machine, script in after_boot.items():
            machine.wait_boot()
            output += machine.shell(script)
    print(output, end="")
    return output


def wait_in_sync(standby: FreshMachine) -> None:
    """Wait until the status says what the page tells the reader to wait for."""

    def in_sync() -> bool:
        status = standby.shell("vyos-cluster status || true")  # after a boot, the daemon may not run yet
        print(status)
        return "in sync" in status and "not in sync" not in status

    wait(in_sync, BOOT_S, f"{standby.name} to be in sync", every_s=5)


def is_armed(machine: FreshMachine) -> bool:
    return f"{machine.name}: Armed" in machine.shell("vyos-cluster explain || true")  # it fails during a move


@contextmanager
def connection() -> Iterator[Callable[[], None]]:
    """Wait until the client can connect through the NAT. Yield a check of that connection, and run it at the end."""

    def connect() -> socket.socket | None:
        with suppress(OSError):
            return netns.within(CLIENT, lambda: socket.create_connection(server.getsockname(), timeout=2))
        return None

    def assert_alive() -> None:
        for sender, receiver in ((remote, client), (client, remote)):
            receiver.settimeout(EXEC_S)
            sender.sendall(b"x")
            assert receiver.recv(1) == b"x"

    with (
        netns.within(PROVIDER, lambda: socket.create_server((INTERNET, 0))) as server,
        wait(connect, BOOT_S, "the gateway", every_s=1) as client,
        server.accept()[0] as remote,
    ):
        progress("the client reaches the internet")
        assert remote.getpeername()[0] == PUBLIC
        yield assert_alive
        assert_alive()


@contextmanager
def journals(machines: list[FreshMachine]) -> Iterator[None]:
    """Save the journal of each machine's gateway at the end, for the report of a failed test."""
    try:
        yield
    finally:
        for machine in machines:
            with suppress(TestbedError, OSError):
                machine.heartbeat_log.write_text(machine.shell("journalctl -u vyos-cluster -u networking -u nftables"))
