"""Follow parts of the gateway's guides: their firewalls, the tutorial's last step, and own uplinks."""

from __future__ import annotations

import re
import select
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from documents import reading
from documents.running import BIN, marked
from testbed.gateway import EXAMPLE, FIREWALL, PUBLIC
from testbed.lan import disturbances, mistakes
from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, SERVER, Gateway, gateway, pair, talk, tcp
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.product import secret_for
from vyos_cluster.commands.manifest import CAPABILITIES

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.timeout(300, func_only=True)]

PAGE = "docs/gateway.md"
LAB_VALUES = {
    "192.168.0.254": INSIDE,
    f"{PUBLIC}/30": f"{OUTSIDE}/24",
    "203.0.113.1": SERVER,
    "- name: gateway": "- name: cluster",
    "  name: gateway": "  name: edge",
}
"""The addresses and names of the example, and those that testbed/lan expects."""
MOVE_S = 60
"""More than twice the time after which the page expects a move for a failed uplink."""
INSIDE6 = "2001:db8:1::1"
CLIENT6 = "2001:db8:1::50"
SERVER6 = "2001:db8:ffff::50"
FIREWALL_SECTIONS = {
    "tutorial": (PAGE, "load-the-firewall-at-boot", "."),
    "dhcp": ("docs/uplinks.md", "dhcp-client", "examples/dhcp"),
    "pppoe": ("docs/uplinks.md", "pppoe", "examples/pppoe"),
}
"""The page and the anchor of each section that installs a firewall, and the directory in which its commands run."""
OTHER_NETWORK = "172.16.0.2"
KUBERNETES_NETWORKS = ("10.100.0.2", "10.244.0.2")
"""An address in the range of the ClusterIPs, and one in that of the pods."""
STRICT_SERVER = f"""table inet strict {{
  counter without_nat {{ }}
  chain prerouting {{
    type filter hook prerouting priority filter
    ip saddr {CLIENT} counter name without_nat
    ip6 saddr {CLIENT6} counter name without_nat
    ct state new,invalid tcp flags & (syn | ack) != syn drop
  }}
}}"""
"""A server that sends no reset for a packet of an unknown connection. It counts the packets that got no NAT."""


def for_lab(text: str) -> str:
    """Return a manifest of the page with the lab's values, and with its Secret."""
    for old, new in LAB_VALUES.items():
        text = text.replace(old, new)
    return f"{text}---\n{yaml.safe_dump(secret_for(yaml.safe_load(text)))}"


def set_up(router: Router, manifest_text: str) -> None:
    """Configure a router's uplink and default route as the tutorial does, and start its daemon."""
    router.ip("address", "flush", "dev", "eth1", "scope", "global")
    router.ip("route", "add", "default", "via", INSIDE, "metric", "1000")
    start(router, manifest_text)


def start(router: Router, manifest_text: str) -> None:
    """Start a daemon with only the capabilities of a pod."""
    router.exec("sysctl", "net.ipv4.conf.all.arp_ignore=1")
    path = router.directory / "cluster.yaml"
    path.touch(mode=0o600)
    path.write_text(manifest_text)
    router.under = "setpriv", f"--bounding-set=-all,+{',+'.join(CAPABILITIES).lower()}"
    router.start("--config", str(path))


def follow_last_step(router: Router) -> None:
    assert router.process is not None
    (block,) = (fence for fence in marked(PAGE, "systemd") if "fastTakeover" in fence.text)
    script = block.script.replace("/etc/vyos-cluster", str(router.directory))
    script = script.replace("systemctl reload vyos-cluster", f"kill -HUP {router.process.pid}")
    router.exec("sh", "-ec", f"PATH={BIN}:$PATH\n{script}")


@pytest.mark.parametrize("order", [("node1", "node2"), ("node2", "node1")], ids=["owner-first", "standby-first"])
def test_enabling_fast_takeover_moves_nothing_and_shortens_a_power_cut(tmp_path: Path, order: tuple[str, str]) -> None:
    with gateway(tmp_path, ("node1", "node2")) as routers:
        owner, standby = routers.routers
        owner.ip("link", "add", "eth2", "type", "veth", "peer", "name", "eth2", "netns", standby.place)
        routers.server.ip("address", "add", mistakes.FAR, "dev", "lo")
        routers.load_firewall()
        manifest_text = for_lab(reading.text(EXAMPLE))
        for router in routers.routers:
            router.ip("address", "add", routers.own_address(router, 2), "dev", "eth2")
            router.ip("link", "set", "eth2", "up")
            set_up(router, manifest_text)
        routers.settle(owner)
        mistakes.await_green(routers)
        connections = routers.connect(20)
        changes = routers.lan.watcher.changes()

        for name in order:
            assert not routers.lan[name].arming()
            follow_last_step(routers.lan[name])
        routers.await_armed()
        assert "node2: Armed" in standby.exec(str(BIN / "vyos-cluster"), "explain", f"--socket={standby.socket}")
        assert routers.lan.watcher.changes() == changes

        routers.await_armed()  # a listing of the conntrack table disarms it for a moment
        power_cut_s = time.monotonic()
        owner.ip("link", "set", "eth2", "down")
        disturbances.cut(routers, owner)
        routers.power_off(owner)
        routers.settle(standby)
        assert routers.claims(standby) == ["FastTakeover"]
        assert connections.check().survived == 20
        print(f"outage: {routers.traffic.outage_s(power_cut_s):.2f} s")  # `pytest -rP` shows it


def install_firewall(router: Router, guide: str, skipped_way: str) -> None:
    """Run a guide's commands, with a directory of the router as its root. Then load the firewall as a boot does."""
    page, anchor, working_directory = FIREWALL_SECTIONS[guide]
    root = router.directory
    shutil.copytree(reading.ROOT / "examples", root / "examples")
    for directory in ("etc/systemd/system", "usr/local/sbin"):
        (root / directory).mkdir(parents=True)
    fences = (fence for fence in reading.fences(page) if fence.anchor == anchor and fence.language == "sh")
    script = "".join(fence.script for fence in fences if skipped_way not in fence.ways)
    script = re.sub(r" /(etc|usr)/", rf" {root}/\1/", f"{script}nft -f /etc/nftables.conf")
    router.exec("sh", "-ec", f"systemctl() {{ :; }}\ncd {root / working_directory}\n{script}")


@pytest.mark.parametrize("guide", FIREWALL_SECTIONS)
@pytest.mark.parametrize("has_kubernetes", [False, True], ids=["systemd", "kubernetes"])
def test_firewall_closes_the_ranges_of_kubernetes_only_with_kubernetes(
    tmp_path: Path, guide: str, has_kubernetes: bool
) -> None:
    addresses = (OTHER_NETWORK, *KUBERNETES_NETWORKS)
    with gateway(tmp_path, ("node1", "host")) as routers:
        router, host = routers.routers
        router.ip("address", "add", f"{INSIDE}/24", "dev", "eth0")
        router.ip("link", "add", "eth3", "up", "type", "veth", "peer", "name", "eth3", "netns", host.place)
        host.ip("link", "set", "eth3", "up")
        for address in addresses:
            router_address = address.removesuffix(".2") + ".1"
            router.ip("address", "add", f"{router_address}/24", "dev", "eth3")
            host.ip("address", "add", f"{address}/24", "dev", "eth3")
        host.ip("route", "add", CLIENT, "via", router_address)
        listener = tcp(routers, host)
        listener.bind(("", 80))
        listener.listen()
        install_firewall(router, guide, skipped_way="systemd" if has_kubernetes else "kubernetes")

        def is_reached(address: str) -> bool:
            sock = tcp(routers, routers.client)
            sock.settimeout(3)
            return sock.connect_ex((address, 80)) == 0

        assert tuple(filter(is_reached, addresses)) == ((OTHER_NETWORK,) if has_kubernetes else addresses)


def firewall_for_own_uplinks() -> str:
    """Return the example's firewall with each edit that the section makes, in the chain that the section names."""
    section = reading.text(PAGE).partition("## Routers with uplinks of their own")[2].partition("\n## ")[0]
    firewall = reading.text(FIREWALL)
    for instruction, new_rule in re.findall(r"((?:.+\n)+)\n```nft\n(.+)\n```", section):
        sentence = " ".join(instruction.split())
        (old_rule,) = re.findall(r"replace the rule that begins with `(.+?)`", sentence)
        chain = re.search(r"chain `(\w+)`", sentence)
        start = firewall.index(old_rule, firewall.index(f"chain {chain[1]} ") if chain else 0)
        firewall = firewall[:start] + new_rule + firewall[firewall.index("\n", start) :]
    return firewall


@pytest.fixture
def own_uplinks(tmp_path: Path) -> Iterator[Gateway]:
    """Run the page's routers with uplinks of their own. The server is their modem, and has the monitors' addresses."""
    section = (fence for fence in reading.fences(PAGE) if fence.anchor == "routers-with-uplinks-of-their-own")
    (manifest,) = (fence.text for fence in section if fence.language == "yaml")
    (group,) = yaml.safe_load(manifest)["spec"]["groups"]
    layout = {"interfaces": ["eth0", "eth2"], "group": {"services": [f"{INSIDE}/24/eth0"]}}
    with gateway(tmp_path, ("node1", "node2"), **layout) as routers:
        routers.server.ip("route", "del", "default")  # so the client gets replies only through NAT
        for monitor in group["monitors"]:
            routers.server.ip("address", "add", monitor, "dev", "lo")
        manifest_text = for_lab(manifest)
        for router in routers.routers:
            router.ip("route", "add", "default", "via", SERVER)
            router.exec("nft", firewall_for_own_uplinks())
            start(router, manifest_text)
        routers.settle(routers.routers[0])
        wait(lambda: not mistakes.reports(routers), "a green status", MOVE_S)
        yield routers


def fail_line(routers: Gateway, router: Router) -> None:
    """Drop the IP packets of a router's uplink. The modem keeps its carrier, and still replies to ARP."""
    address = routers.own_address(router, 1).partition("/")[0]
    chain = f"chain input {{ type filter hook input priority filter; ip saddr {address} drop; }}"
    routers.server.exec("nft", f"table ip line {{ {chain}; }}")


def test_monitors_move_the_gateway_from_a_failed_line_unless_both_lines_have_failed(own_uplinks: Gateway) -> None:
    node1, node2 = own_uplinks.routers
    fail_line(own_uplinks, node1)
    own_uplinks.settle(node2, MOVE_S)
    assert own_uplinks.claims(node2) == ["MonitorsLost"]

    changes = own_uplinks.lan.watcher.changes()
    fail_line(own_uplinks, node2)
    wait(lambda: len(node2.reported("Monitor")) == 2, "node2 to lose its monitors", MOVE_S)
    time.sleep(5)  # a move for monitors would begin after two heartbeats
    assert node1.reported("Monitor")
    assert own_uplinks.lan.watcher.changes() == changes


def test_gateway_leaves_an_unplugged_own_uplink_before_the_monitors_time_out(own_uplinks: Gateway) -> None:
    node1, node2 = own_uplinks.routers
    own_uplinks.lan.cable(node1.name, plugged=False, link=1)
    own_uplinks.settle(node2, MOVE_S)
    assert node1.reported(state="UplinkDown")
    assert own_uplinks.claims(node2) == ["PortFailed"]


def add_ipv6(routers: Gateway) -> None:
    """Give each router an IPv6 uplink of its own, and the group an IPv6 address on the LAN."""
    routers.server.ip("address", "add", f"{SERVER6}/64", "dev", "eth1", "nodad")
    routers.client.ip("address", "add", f"{CLIENT6}/64", "dev", "eth0", "nodad")
    routers.client.ip("route", "add", "default", "via", INSIDE6)
    for number, router in enumerate(routers.routers, 11):
        router.ip("address", "add", f"2001:db8:1::{number}/64", "dev", "eth0", "nodad")
        router.ip("address", "add", f"2001:db8:ffff::{number}/64", "dev", "eth1", "nodad")
        path = router.directory / "cluster.yaml"
        path.write_text(path.read_text().replace("services: [", f'services: ["{INSIDE6}/64/eth0", '))
        router.send(signal.SIGHUP)
    routers.lan.held_by(routers.routers[0].name, address=INSIDE6, timeout_s=MOVE_S)
    wait(lambda: not mistakes.reports(routers), "a green status", MOVE_S)


def test_client_gets_a_reset_for_a_connection_that_a_move_has_broken(own_uplinks: Gateway) -> None:
    node1, node2 = own_uplinks.routers
    client = own_uplinks.client
    server = own_uplinks.server
    server.exec("nft", STRICT_SERVER)
    add_ipv6(own_uplinks)

    # The second move returns the group to a router that still has conntrack entries, also of the lab's UDP flow.
    for port, new_owner in enumerate((node2, node1), 8000):
        connections = [pair(own_uplinks, client, server, (address, port)) for address in (SERVER, SERVER6)]
        talk(*connections)
        own_uplinks.move_to(new_owner)
        for near, _ in connections:
            near.sendall(b"hello")
            with pytest.raises(ConnectionResetError):
                near.recv(5)
    talk(pair(own_uplinks, client, server, (SERVER, 80)))
    assert "packets 0 " in server.exec("nft", "list counter inet strict without_nat")


def test_own_uplink_admits_no_connection_and_sends_no_reset(own_uplinks: Gateway) -> None:
    owner = own_uplinks.routers[0]
    server = own_uplinks.server
    public_address = own_uplinks.own_address(owner, 1).partition("/")[0]
    server.ip("route", "add", CLIENT, "via", public_address)
    _, stray = pair(own_uplinks, own_uplinks.client, server, (SERVER, 80))
    owner.exec("conntrack", "-D", "-p", "tcp")
    stray.sendall(b"hello")

    attempts = [tcp(own_uplinks, server) for _ in range(2)]
    for sock, address in zip(attempts, (public_address, CLIENT), strict=True):
        sock.setblocking(False)
        sock.connect_ex((address, 22))  # nothing listens, so a SYN that passes causes a reset
    assert select.select([stray], attempts, [], 2) == ([], [], [])
