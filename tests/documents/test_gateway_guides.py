"""Run the last step of the gateway's tutorial on a running pair, with the manifest and the firewall of examples/."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
import yaml

from documents import reading
from documents.running import BIN, marked
from testbed.gateway import EXAMPLE, PUBLIC
from testbed.lan import disturbances, mistakes
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, gateway
from testbed.lan.routers import Router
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


def manifest() -> str:
    text = reading.text(EXAMPLE)
    for old, new in LAB_VALUES.items():
        text = text.replace(old, new)
    return f"{text}---\n{yaml.safe_dump(secret_for(yaml.safe_load(text)))}"


def set_up(router: Router, manifest_text: str) -> None:
    """Configure a router as the tutorial does, and start its daemon with only the capabilities of a pod."""
    router.ip("address", "flush", "dev", "eth1", "scope", "global")
    router.ip("route", "add", "default", "via", INSIDE, "metric", "1000")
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
        manifest_text = manifest()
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
