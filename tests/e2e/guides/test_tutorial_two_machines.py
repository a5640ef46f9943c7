"""Follow docs/gateway.md with Kubernetes on two bare nodes, and then cut their power.

The mark of a block names its machines. The test differs from a reader only in this:

* A block marked `online` uses this machine's network and certificates, instead of DHCP. It clones the working tree.
* Instead of the block marked `substituted`, the nodes get the testbed's builds of the same programs and images.
  Their version of Kubernetes is older than the page's.
* containerd does not lower OOM scores, for which a container may lack the capability.
* The nodes share this machine's kernel. They load no modules, and cannot set nf_conntrack_max.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from documents import reading
from documents.reading import ROOT, Fence
from documents.running import marked
from e2e.booting import wait_for_boot, wait_for_success
from testbed import gateway, layout, lifecycle, sources
from testbed.gateway import ROUTERS
from testbed.kind.image import pod_images
from testbed.machines import bare, network, nodes
from testbed.paths import cache
from testbed.shell import exit_code, in_parallel, quiet, run, step, wait

pytestmark = [pytest.mark.e2e_long, pytest.mark.building(longest=True), pytest.mark.timeout(2400)]

PAGE = "docs/gateway.md"
KUBERNETES = "docs/gateway-kubernetes.md"
NUMBER = "3"
SECTIONS = (
    (KUBERNETES, "download"),
    (PAGE, "configure-the-network"),
    (PAGE, "set-the-sysctls"),
    (PAGE, "load-the-firewall-at-boot"),
    (PAGE, "reboot"),
    (KUBERNETES, "install"),
    (PAGE, "in-kubernetes"),
    (PAGE, "5-rehearse-a-failover"),
    (PAGE, "6-optional-take-over-faster"),
)
"""The order in which the links of the two pages lead a reader through them."""
*SETUP, DRILL, FAST_TAKEOVER = sorted(
    (block for page in (PAGE, KUBERNETES) for block in marked(page, *ROUTERS) if "systemd" not in block.ways),
    key=lambda block: SECTIONS.index((block.page, block.anchor)),
)
OOM_DROP_IN = """[Service]
ExecStartPre=sed -i -e /restrict_oom/d -e '/sandbox_image/a restrict_oom_score_adj = true' /etc/containerd/config.toml
"""


class Reader:
    """Someone with a root shell on each machine, who types the blocks of the page."""

    def __init__(self, kubernetes_images: Path) -> None:
        self.kubernetes_images = kubernetes_images
        self.directories: dict[str, str] = {}
        self.placeholders = {"REPOSITORY": "/srv/repository"}

    def follow(self, block: Fence, node: str) -> None:
        if "substituted" in block.ways:
            self.type(node, "cp /opt/k8s/{kubeadm,kubelet,kubectl,helm} /usr/local/bin")
            nodes.import_image(node, self.kubernetes_images)
        elif block.script == "reboot\n":
            reboot(node)
            del self.directories[node]
        else:
            printed = self.type(node, block.script, online="online" in block.ways)
            assert set(block.printed) <= set(reading.comparable(printed)), printed
            if join := re.search(r"--token (?P<TOKEN>\S+)[\s\\]+\S+-hash (?P<HASH>\S+)", printed):
                self.placeholders |= join.groupdict()

    def type(self, node: str, script: str, *, online: bool = False) -> str:
        """Run commands in a login shell, in the directory in which the last ones ended. Return their output."""
        for placeholder, value in self.placeholders.items():
            script = script.replace(placeholder, value)
        script = f"set -eo pipefail; cd {self.directories.get(node, '')}\n{script}\npwd"
        command = nodes.command(
            node,
            "HOME=/root",
            "PIP_CERT=/srv/ca.crt",
            "SSL_CERT_FILE=/srv/ca.crt",
            "bash",
            "-lc",
            script,
            online=online,
        )
        printed, _, self.directories[node] = run(*command, timeout_s=600).rstrip().rpartition("\n")
        return printed


def install(node: str) -> None:
    bare.install(node)
    root = nodes.disk(node) / "upper"
    sources.copy_as_repository(root / "srv/repository")
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", root / "srv/ca.crt")
    shutil.copy("/etc/resolv.conf", root / "etc")
    drop_in = root / "etc/systemd/system/containerd.service.d/oom.conf"
    drop_in.parent.mkdir(parents=True)
    drop_in.write_text(OOM_DROP_IN)
    bare.power_on(node)
    wait_for_boot(node)


def reboot(node: str) -> None:
    previous_id = nodes.boot_id(node)
    quiet(*nodes.command(node, "reboot"))  # the shutdown may kill the command
    wait_for_boot(node, previous_id)


def reaches_internet(machine: str) -> bool:
    return quiet(*network.inside(layout.netns(machine), "ping", "-c1", "-W1", gateway.SERVER))


def black_out(*returning: str) -> None:
    """Cut the power of both routers, switch some on again, and wait until the client gets through."""
    for node in ROUTERS:
        nodes.power_off(node)
    assert not reaches_internet("client")
    with step(f"cold start of {' and '.join(returning)}"):
        for node in returning:
            bare.power_on(node)
        wait(lambda: reaches_internet("client"), 180, "the gateway to return", every_s=0.5)


@contextlib.contextmanager
def fresh_machines() -> Iterator[Reader]:
    lifecycle.check()
    assert not lifecycle.is_up(), f"testbed {NUMBER} is in use"
    with tempfile.TemporaryDirectory(dir=cache()) as work:
        kubernetes = Path(work) / "kubernetes.tar"
        pod_images(Path(work) / "root", kubernetes)
        try:
            lifecycle.start_networks()
            for node in ROUTERS:
                install(node)
            with gateway.surroundings():
                yield Reader(kubernetes)
        finally:
            lifecycle.down()


def set_up(reader: Reader) -> None:
    for block in SETUP:
        with step(block.where):
            in_parallel(*(functools.partial(reader.follow, block, node) for node in ROUTERS if node in block.ways))


def cause_failures(reader: Reader) -> None:
    with gateway.connections() as connections:
        connections.open(100)
        assert connections.wait() == 100
        reader.follow(DRILL, "node1")
        assert all(map(reaches_internet, ROUTERS))
        reader.type("node1", "nft add table ip other; systemctl try-restart nftables; nft delete table ip other")
        assert reader.type("node1", "cat /proc/sys/net/ipv6/conf/eth1/accept_ra") == "0"
        reader.type("node1", "kubectl wait --for=condition=Ready --timeout=2m pods --all --all-namespaces")
        nodes.power_off("node1")
        wait(lambda: reaches_internet("client"), 30, "node2 to take over")
        assert connections.check().survived == 100

    black_out("node1", "node2")
    black_out("node2")
    reader.follow(marked(PAGE, "node2 alone")[0], "node2")

    with gateway.connections() as connections, step("return of node1"):
        connections.open(100)
        assert connections.wait() == 100
        bare.power_on("node1")
        wait_for_boot("node1")
        # The conditions cannot tell when Kubernetes is back, because etcd has them from before the power cut.
        wait_for_success("node1", DRILL.script)
        reboot("node2")
        reader.follow(FAST_TAKEOVER, "node1")
        assert connections.check().survived == 100


def main() -> None:
    with fresh_machines() as reader:
        set_up(reader)
        cause_failures(reader)


def test_gateway_passes_the_drill_and_returns_after_power_cuts() -> None:
    """A process can use only one testbed, and this one's may be running for other tests."""
    environment = os.environ | {layout.CHOICE: NUMBER, "PYTHONPATH": f"{ROOT}:{ROOT / 'tests'}"}
    with subprocess.Popen([sys.executable, "-P", __file__], env=environment) as process:
        try:
            assert process.wait() == 0
        finally:
            process.terminate()


if __name__ == "__main__":
    sys.exit(exit_code(PAGE, main, "interrupted"))
