"""Follow both ways of docs/floating-ip.md behind a default-drop firewall, and judge them with the page's curl command.

The test differs from a reader only in this:

* It fills in SECRET and REGISTRY. Its registry has no TLS, so it sets PLAIN_HTTP.
* The machines' commands use this machine's network and package sources for their downloads.
* The workstation's user has no sudo, so the test installs the packages of that line.
"""

import contextlib
import functools
import http.server
import itertools
import re
import secrets
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from documents import reading
from documents.running import marked
from e2e.booting import wait_for_boot
from e2e.debian_machines import PAIR, copy_package_sources, fresh_debian, run_online
from release.publishing import REGISTRY, User, bare, user
from testbed import layout, netns
from testbed.api import Testbed
from testbed.machines import bare as bare_nodes
from testbed.machines import network, nodes
from testbed.product import AGENTS_NAMESPACE, Product
from testbed.programs import packages
from testbed.shell import TestbedError, in_parallel, run, step, wait

__all__ = ["bare", "fresh_debian", "user"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.building, pytest.mark.timeout(900, func_only=True)]

PAGE = "docs/floating-ip.md"
VIP = "192.168.0.80"
VALUES = marked(PAGE, "values")[0].script + f"SECRET={secrets.token_hex(16)} REGISTRY={REGISTRY}\n"
INSTALL_HAPROXY, WITH_SYSTEMD = (block.script for block in marked(PAGE, *PAIR))
(MANIFEST,) = (block.script for block in marked(PAGE, "manifest"))
(PAGE_RULES,) = (block.text for block in reading.fences(PAGE) if block.language == "nft")
KUBERNETES_RULES = "tcp dport 10250 accept\n"  # the kubelet
FIREWALL = """table inet host {
    chain input {
        type filter hook input priority filter; policy drop
        iif lo accept
        ct state established,related accept
        %s
    }
}
"""
LOAD_FIREWALL = """
    if ! command -v nft; then
        apt-get update
        apt-get install --yes -o Dpkg::Options::=--force-confold nftables
    fi
    systemctl enable --now nftables
"""
OPERATIONS = {block.anchor: block.script for block in marked("docs/operations.md", *PAIR)}
UPGRADE = OPERATIONS["upgrade-the-package"]
PURGE = OPERATIONS["remove-the-package"]
DEAD_S = 3
STEADY_S = 10
"""Longer than a failed health check takes to move the address."""


def test_with_systemd_alone(fresh_debian: Testbed) -> None:
    script = f"{INSTALL_HAPROXY}{MANIFEST}cd /srv/dist\n{WITH_SYSTEMD}"
    with web_server():
        set_up_machines(script, PAGE_RULES)
        stop_and_hang_haproxy()
        nodes.power_off("node1")
        wait_served_by("node2")
        bare_nodes.power_on("node1")
        wait_for_boot("node1")
        assert_node1_stands_by(fresh_debian)

        nodes.execute("node2", "systemctl", "start", "haproxy")
        nodes.execute("node1", "ip", "address", "delete", f"{VIP}/32", "dev", "eth0")
        wait_served_by("node1")
        nodes.execute("node1", "systemctl", "reload", "haproxy")
        assert_stays_on("node1")
        assert "haproxy" in nodes.execute("node1", "vyos-cluster", "status")
    wait_served_by("node1", status=503)
    assert_stays_on("node1", status=503)

    with web_server():
        wait_served_by("node1")
        for node, script, successor in (
            ("node1", UPGRADE, "node2"),
            ("node2", UPGRADE, "node1"),
            ("node1", PURGE, "node2"),
        ):
            assert longest_gap_s(node, script, successor) < DEAD_S / 2
        nodes.execute("node2", "sh", "-ec", PURGE)
    assert not fresh_debian.holders(VIP)
    assert not nodes.execute("node2", "find", "/etc", "/usr", "/var/lib", "-name", "vyos-cluster*")


def test_on_kubernetes(kubernetes: Testbed, user: User) -> None:
    apt_command, _, script = marked(PAGE, "workstation")[0].script.partition("\n")
    packages.require(apt_command.removeprefix("sudo apt-get install --yes ").split())
    with web_server():
        set_up_machines(INSTALL_HAPROXY, PAGE_RULES + KUBERNETES_RULES)
        user.run(f"export PLAIN_HTTP=1\n{VALUES}{MANIFEST}{script}")
        *_, apply_command = script.splitlines()
        user.run(f"sed -i 's/interval: 1s/interval: 900ms/' ~/web-cluster.yaml\n{apply_command}")
        assert Product(kubernetes).read("web")["spec"]["groups"][0]["checks"][0]["interval"] == "900ms"
        Product(kubernetes).wait_condition("web", "FailoverReady")
        agents = kubernetes.get("pods", f"-n{AGENTS_NAMESPACE}")["items"]
        assert {pod["spec"]["nodeName"] for pod in agents} == set(PAIR)
        stop_and_hang_haproxy()
        nodes.power_off("node1")
        wait_served_by("node2")
        kubernetes.mend()
        Product(kubernetes).wait_rollout()
        assert_node1_stands_by(kubernetes)


def longest_gap_s(node: str, script: str, successor: str) -> float:
    """Run a script on the owner, without a way to download. Returns the longest time between two responses."""
    standby_status = functools.partial(nodes.execute, successor, "sh", "-c", "vyos-cluster status || true")
    wait(lambda: f"{successor} could take over" in standby_status(), 60, f"{successor} to stand by")
    served_s = [time.monotonic()]
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(nodes.execute, node, "sh", "-ec", f"cd /srv/dist\n{script}")
        while not command.done():
            if request() in ((node, 200), (successor, 200)):
                served_s.append(time.monotonic())
            time.sleep(0.05)
        command.result()
    assert request() == (successor, 200)
    gap_s = max(later - earlier for earlier, later in itertools.pairwise([*served_s, time.monotonic()]))
    print(f"{script.strip()} on {node}: the longest gap is {gap_s:.2f} s")
    return gap_s


def stop_and_hang_haproxy() -> None:
    wait_served_by("node1")
    nodes.execute("node1", "sh", "-ec", marked(PAGE, "owner")[0].script)
    wait_served_by("node2")
    nodes.execute("node1", "systemctl", "start", "haproxy")
    nodes.execute("node2", "systemctl", "kill", "--signal=STOP", "haproxy")
    wait_served_by("node1")
    nodes.execute("node2", "systemctl", "kill", "--signal=CONT", "haproxy")


def assert_node1_stands_by(testbed: Testbed) -> None:
    """After its boot, node1 leaves the address alone, but can serve without a command."""
    assert_stays_on("node2")
    assert testbed.holders(VIP) == {"node2"}
    nodes.execute("node2", "systemctl", "stop", "haproxy")
    wait_served_by("node1")


def request() -> tuple[str, int] | None:
    """Return the machine that responds to the client and the HTTP status, or None without a response."""
    script = VALUES + marked(PAGE, "client")[0].script
    try:
        headers = run(*network.inside(layout.netns("client"), "env", "no_proxy=*", "sh", "-ec", script))
    except TestbedError:
        return None
    (node,) = re.findall(r"x-served-by: (\S+)", headers)
    return node, int(headers.split()[1])


def wait_served_by(node: str, status: int = 200) -> None:
    with step(f"status {status} from {node}"):
        wait(lambda: request() == (node, status), 30, f"status {status} from {node}", every_s=0.2)


def assert_stays_on(node: str, status: int = 200) -> None:
    end_s = time.monotonic() + STEADY_S
    while time.monotonic() < end_s:
        assert request() == (node, status)
        time.sleep(0.2)


@contextlib.contextmanager
def web_server() -> Iterator[None]:
    """Run the page's BACKEND."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_HEAD(self) -> None:
            self.send_response_only(200)
            self.end_headers()

        def handle(self) -> None:
            with contextlib.suppress(ConnectionResetError):  # haproxy's checks end with a reset
                super().handle()

    with netns.within(layout.netns("client"), lambda: http.server.ThreadingHTTPServer(("", 8080), Handler)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def set_up_machines(script: str, rules: str) -> None:
    """On both machines, load a firewall with these rules and run the script."""

    def set_up(node: str) -> None:
        copy_package_sources(node)
        nodes.execute(node, "tee", "/etc/nftables.conf", stdin=FIREWALL % rules)
        run_online(node, LOAD_FIREWALL)
        with step(f"the page's commands on {node}"):
            run_online(node, VALUES + script)

    in_parallel(*(functools.partial(set_up, node) for node in PAIR))


@pytest.fixture
def kubernetes(bare: Product) -> Iterator[Testbed]:
    """Return a cluster without VyosCluster, and restore its nodes for the next test."""
    yield bare.testbed
    bare.testbed.mend()
    script = """
        systemctl disable nftables
        nft delete table inet host
        truncate --size=0 /etc/resolv.conf
        apt-get purge --yes --autoremove haproxy
    """
    for node in PAIR:
        nodes.execute(node, "sh", "-c", script)
