"""The examples' files that configure a host survive a restart of the network and a reload of the firewall.

ifupdown, systemd-networkd, sysctl and nft are the real programs. Each router has its own /etc/network and /run.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from documents import reading
from documents.reading import ROOT
from testbed.gateway import PUBLIC
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway
from testbed.lan.mistakes import FAR, await_green, example_spec
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import wait
from testbed.programs import packages
from testbed.shell import quiet

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.host_programs, pytest.mark.timeout(400)]

MACVLAN = "eth1v51v4"
RULESETS = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "examples").rglob("*.nft"))
KUBERNETES_ROUTES = "cat > /etc/network/interfaces.d/kubernetes"
"""How the tutorial's command begins that writes a second file for ifupdown."""
PRIVATE = """mount -t overlay -o lowerdir=etc:/etc none /etc
mount --bind etc/network /etc/network
mount --bind run /run
mount -o remount,bind,ro /sys"""
"""Gives a program the router's files. A read-only /sys tells systemd-networkd not to wait for udev."""


@pytest.fixture(scope="module")
def ifupdown(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the directory with ifup and ifdown. Installing the package would let it manage this machine."""
    if not packages.can_install():
        pytest.skip("needs root on Debian, to download ifupdown")
    directory = tmp_path_factory.mktemp("ifupdown")
    apt = 'apt-get -q -oDir::State::Lists="$PWD" -oDir::Cache="$PWD"'  # the machine's own lists stay as they are
    script = f"{apt} update; {apt} download ifupdown; dpkg-deb --extract ifupdown_*.deb ."
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True)
    return next(directory.rglob("sbin/ifup")).parent


class Machine:
    """A router with the tutorial's files, in which the addresses are those of the test's network."""

    def __init__(self, router: Router, ifupdown: Path, ruleset: str) -> None:
        self.router = router
        self._ifupdown = ifupdown
        self._networkd: subprocess.Popen[bytes] | None = None
        for name in ("interfaces.d", "if-pre-up.d", "if-up.d", "if-down.d", "if-post-down.d"):
            (router.directory / "etc/network" / name).mkdir(parents=True)
        (router.directory / "run/network").mkdir(parents=True)

        number = router.name[-1]
        interfaces = reading.text("examples/router/interfaces").replace("192.168.0.254", INSIDE)
        self._write("etc/network/interfaces", interfaces.replace(".11/", f".1{number}/"))
        self._write("etc/nftables.conf", reading.text(ruleset).replace(PUBLIC, OUTSIDE))
        sysctls = reading.text("examples/router/sysctl.conf").splitlines(keepends=True)
        self._write(
            "etc/gateway.conf", "".join(line for line in sysctls if "conntrack_max" not in line)
        )  # it is global
        blocks = reading.fences("docs/gateway-kubernetes.md")
        script = next(block.text for block in blocks if KUBERNETES_ROUTES in block.text)
        command = script[script.index(KUBERNETES_ROUTES) :].partition("\nEOF\n")[0]
        self.run(f"PEER=192.168.0.1{3 - int(number)} PEER_PODS=10.244.{3 - int(number)}.0/24\n{command}\nEOF")

    def boot(self) -> None:
        for link in range(3):
            self.run(f"ip address flush dev eth{link}; ip link set eth{link} down name enp{link + 1}s0")
        self.run("nft -f /etc/nftables.conf; sysctl -q --load /etc/gateway.conf; ifup -a")

    def restart_network(self) -> None:
        """Run the commands of networking.service and systemd-sysctl.service, and restart systemd-networkd."""
        self.run("ifdown -a --exclude=lo; ifup -a; sysctl -q --load /etc/gateway.conf")
        if self._networkd is not None:
            self.stop_networkd()
            self.start_networkd()

    def start_networkd(self) -> None:
        self._write("run/systemd/network/10-uplink.network", reading.text("examples/dhcp/10-uplink.network"))
        self.run("rm -rf /run/systemd/netif/links")
        self._networkd = subprocess.Popen(self._command("exec /lib/systemd/systemd-networkd"), start_new_session=True)
        states = self.router.directory / "run/systemd/netif/links"
        wait(lambda: any("10-uplink" in path.read_text() for path in states.glob("[0-9]*")), "systemd-networkd", 30)

    def stop_networkd(self) -> None:
        if self._networkd is not None:
            os.kill(self._networkd.pid, signal.SIGTERM)
            self._networkd.wait()

    def reaches_internet(self) -> bool:
        return quiet("ip", "netns", "exec", self.router.place, "ping", "-c1", "-W1", FAR)

    def run(self, script: str) -> None:
        result = subprocess.run(self._command(script), capture_output=True, text=True)
        assert result.returncode == 0, f"{script} on {self.router.name}: {result.stderr}"

    def _command(self, script: str) -> list[str]:
        script = f"cd {self.router.directory}\n{PRIVATE}\nPATH={self._ifupdown}:$PATH\n{script}"
        return ["ip", "netns", "exec", self.router.place, "unshare", "--mount", "sh", "-ec", script]

    def _write(self, name: str, text: str) -> None:
        path = self.router.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


@contextlib.contextmanager
def booted(directory: Path, ifupdown: Path, ruleset: str, **group: Any) -> Iterator[tuple[Gateway, list[Machine]]]:
    """Create the tutorial's network, behind a provider that needs NAT, and boot both routers without their daemons."""
    packages.require(["iputils-ping"])
    with gateway(directory, interfaces=["eth0", "eth2"], **example_spec(**group)) as routers:
        routers.server.ip("route", "del", "default")
        routers.server.ip("address", "add", FAR, "dev", "lo")
        machines = [Machine(router, ifupdown, ruleset) for router in routers.routers]
        for machine in machines:
            machine.boot()
        yield routers, machines


def await_service(routers: Gateway, machines: list[Machine], owner: Router | None = None) -> None:
    routers.settle(owner, timeout_s=60)
    for machine in machines:
        wait(machine.reaches_internet, f"{machine.router.name} to reach the internet", 30)


def restart_twice(routers: Gateway, machines: list[Machine], machine: Machine) -> None:
    for _ in range(2):
        machine.run("nft -f /etc/nftables.conf")
        machine.restart_network()
    await_service(routers, machines)


def test_tutorial(tmp_path: Path, ifupdown: Path) -> None:
    with booted(tmp_path, ifupdown, "examples/gateway.nft") as (routers, machines):
        routers.start_all()
        await_green(routers)
        owner, standby = machines
        restart_twice(routers, machines, standby)
        assert owner.router.state() == "Owner"
        assert standby.router.ip("route", "show", "default"), "kubeadm and network plugins read only the main table"

        # A restart may move the group, or not. Without a standby, the owner has its addresses during `ifup`.
        standby.router.end()
        restart_twice(routers, [owner], owner)
        routers.start(standby.router)
        await_green(routers)
        routers.move_to(standby.router)
        await_service(routers, machines, standby.router)

        restart_twice(routers, machines, standby)
        await_green(routers)


def test_uplink_with_dhcp(tmp_path: Path, ifupdown: Path) -> None:
    """The test calls the script of the DHCP client as that does after a lease. systemd-networkd has the uplink, too."""
    packages.require(["systemd"])
    (example,) = yaml.safe_load(reading.text("examples/dhcp/gateway.yaml"))["spec"]["groups"]
    group = {field: example[field] for field in ("uplinks", "virtualMAC", "routes")}
    lease = f"interface={MACVLAN} ip={OUTSIDE} mask=24 router={SERVER} sh {ROOT}/examples/dhcp/wan-dhcp-script bound"
    with (
        booted(tmp_path, ifupdown, "examples/dhcp/gateway.nft", services=[f"{INSIDE}/24/eth0"], **group) as network,
        contextlib.ExitStack() as stack,
    ):
        routers, machines = network
        for machine in machines:
            stack.callback(machine.stop_networkd)
            machine.start_networkd()
            routers.start(machine.router)
        owner, standby = machines
        wait(lambda: owner.router.macvlans().get(MACVLAN), "the owner's macvlan", 60)
        owner.run(lease)
        await_green(routers)
        restart_twice(routers, machines, standby)

        standby.router.end()
        restart_twice(routers, [owner], owner)
        wait(lambda: owner.router.ip("route", "show", "type", "blackhole"), "the group's route", 30)
        routers.start(standby.router)
        await_green(routers)
        standby.router.ask("force", to="Active")
        wait(lambda: standby.router.macvlans().get(MACVLAN), "the new owner's macvlan", 30)
        owner.router.ip("-4", "address", "flush", "dev", MACVLAN)  # as the client's unit does when it stops
        standby.run(lease)
        await_service(routers, machines, standby.router)


@pytest.mark.parametrize("ruleset", RULESETS)
def test_reload_leaves_the_same_rules_and_those_of_other_programs(tmp_path: Path, ruleset: str) -> None:
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.exec("nft", "add", "table", "ip", "kube-proxy")
        router.exec("nft", "-f", str(ROOT / ruleset))
        loaded = router.exec("nft", "list", "ruleset")
        router.exec("nft", "-f", str(ROOT / ruleset))
        assert router.exec("nft", "list", "ruleset") == loaded
        assert "kube-proxy" in loaded
