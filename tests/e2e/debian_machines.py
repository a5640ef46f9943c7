"""Two machines of the testbed with a fresh Debian, for the guides that install the package."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.booting import wait_for_boot
from testbed import debian, layout
from testbed.api import Testbed
from testbed.machines import bare, nodes
from testbed.paths import REPO
from testbed.programs import packages
from testbed.shell import run

PAIR = ("node1", "node2")


@pytest.fixture
def fresh_debian(testbed: Testbed, tmp_path: Path) -> Iterator[Testbed]:
    """Swap the disks of both nodes for a fresh Debian with a static address, and the package in /srv/dist."""
    packages.require(["debhelper"])
    run("make", f"--directory={REPO}", "deb", f"DIST={tmp_path}")
    with contextlib.ExitStack() as undo:
        undo.callback(testbed.mend)
        for node in PAIR:
            nodes.power_off(node)
            disk = nodes.disk(node)
            original = disk.rename(Path(undo.enter_context(tempfile.TemporaryDirectory(dir=nodes.disks()))) / node)
            undo.callback(original.rename, disk)
            undo.callback(nodes.wipe, node)
            undo.callback(nodes.power_off, node)

            bare.install(node)
            shutil.copytree(tmp_path, disk / "upper/srv/dist")
            interfaces = f"rename enp1s0=eth0\nauto eth0\niface eth0 inet static\n address {layout.address(node)}/24\n"
            (disk / "upper/etc/network/interfaces").write_text(interfaces)
            bare.power_on(node)
            wait_for_boot(node)
        yield testbed


def copy_package_sources(node: str) -> None:
    """Give a node this machine's resolver and apt sources, so that `run_online` can download packages."""
    for path in ("/etc/resolv.conf", *debian.sources()):
        nodes.execute(node, "tee", path, stdin=Path(path).read_text())


def run_online(node: str, script: str) -> None:
    """Run a script on a node, but with this machine's network."""
    run(*nodes.command(node, "HOME=/root", "bash", "-euc", script, online=True))
