"""Upgrade the gateway of docs/gateway.md from the previous release: its package, example and firewall.

A second test goes back to the previous package, and replaces a router, as docs/operations.md says.
"""

from __future__ import annotations

import functools
import json
import secrets
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from documents import reading
from e2e.booting import wait_for_boot, wait_for_success
from e2e.debian_machines import copy_package_sources, fresh_debian, run_online
from e2e.upgrades import PREVIOUS
from testbed import commits, gateway
from testbed.api import Testbed
from testbed.gateway import PUBLIC, ROUTERS
from testbed.machines import bare, nodes
from testbed.shell import in_parallel, quiet, run
from vyos_api import __version__
from vyos_cluster.lab.traffic import Connections

__all__ = ["fresh_debian"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.building, pytest.mark.timeout(900, func_only=True)]

PAGE = "docs/gateway.md"
OPERATIONS = "docs/operations.md"
CONFIGURATION = "/etc/vyos-cluster/cluster.yaml"
ROUTER_SECTIONS = ("configure-the-network", "set-the-sysctls", "load-the-firewall-at-boot")
OLD_CLONE = "/srv/previous"
"""The directory of a router in which the pages' commands run. It has the previous release's package in dist/."""
NEW_DIST = "/srv/dist"
"""The directory with the new package."""
COMMANDS_S = 300
"""The time limit for a section's commands. They may start the unit, whose own limit (TimeoutStartSec) is as long."""
REPORT = "/usr/lib/vyos-cluster/bin/python3 -I -m vyos_agent.control_client /run/vyos-cluster/control.sock report"


@pytest.fixture
def connections(fresh_debian: Testbed, tmp_path: Path) -> Iterator[Connections]:
    """Run the previous release's gateway, and open 1,000 connections through it."""
    sources = tmp_path / "previous"
    commits.extract(PREVIOUS, sources)
    run("make", f"--directory={sources}", "deb", "DIST=dist")
    in_parallel(*(functools.partial(make_router, router, sources) for router in ROUTERS))
    secret = secrets.token_hex(16)
    with gateway.surroundings(), gateway.connections() as traffic:
        for router in ROUTERS:
            follow(router, PAGE, "with-systemd-alone", stdin=f"{secret}\n")
        wait_ready()
        traffic.open(1_000)
        assert traffic.wait() == 1_000
        yield traffic


def test_connections_survive_the_upgrade_and_power_cuts_while_versions_are_mixed(
    fresh_debian: Testbed, connections: Connections
) -> None:
    previous_version = running_versions()["node1"]
    assert previous_version != __version__
    mixed = {"node1": __version__, "node2": previous_version}

    def assert_survived(event: str, owner: str, total: int) -> None:
        survival = connections.check()
        print(f"{event}: {survival}")
        assert survival.survived == total
        assert fresh_debian.holders(PUBLIC) == {owner}

    def upgrade(owner: str, standby: str, total: int) -> None:
        assert fresh_debian.holders(PUBLIC) == {owner}
        follow(owner, OPERATIONS, "upgrade-the-package", directory=NEW_DIST)
        wait_ready()
        assert_survived(f"upgrade of {owner}", standby, total)

    def cut_power(owner: str, standby: str, total: int) -> None:
        assert running_versions() == mixed
        connections.open(200)  # the standby can know these only from the other version's stream
        assert_survived("200 more connections", owner, total)
        nodes.power_off(owner)
        assert fresh_debian.wait_holder(PUBLIC, other_than=owner) == standby
        assert_survived(f"power cut, from {mixed[owner]} to {mixed[standby]}", standby, total)
        boot(owner)
        wait_ready()

    upgrade("node1", "node2", total=1_000)
    cut_power("node2", "node1", total=1_200)
    cut_power("node1", "node2", total=1_400)
    upgrade("node2", "node1", total=1_400)
    assert running_versions() == dict.fromkeys(ROUTERS, __version__)


def test_connections_survive_the_way_back_and_a_replaced_router(
    fresh_debian: Testbed, connections: Connections, tmp_path: Path
) -> None:
    previous_versions = running_versions()

    def assert_served_by(owner: str) -> None:
        assert fresh_debian.holders(PUBLIC) == {owner}
        assert connections.check().survived == 1_000

    def upgrade_both() -> None:
        for router in ROUTERS:
            follow(router, OPERATIONS, "upgrade-the-package", directory=NEW_DIST)
            wait_ready()
        assert_served_by("node1")

    upgrade_both()
    break_daemon("node2")
    for router, owner in (("node2", "node1"), ("node1", "node2")):
        follow(router, OPERATIONS, "go-back-to-the-previous-package", directory=f"{OLD_CLONE}/dist")
        wait_ready()
        assert_served_by(owner)
    assert running_versions() == previous_versions

    upgrade_both()
    replace_node1(tmp_path)
    assert running_versions() == dict.fromkeys(ROUTERS, __version__)
    assert_served_by("node2")
    nodes.power_off("node2")
    fresh_debian.wait_holder(PUBLIC, other_than="node2")
    assert_served_by("node1")


def replace_node1(folder: Path) -> None:
    """Cut the power of node1, and put a new machine in its place. `folder` has the new package."""
    nodes.power_off("node1")
    bare.install("node1")
    sources = folder / "replacement"
    shutil.copytree(folder / "previous/examples", sources / "examples")  # the firewall of the other router
    (sources / "dist").mkdir()
    (package,) = folder.glob("*.deb")
    shutil.copy(package, sources / "dist")
    make_router("node1", sources)
    configuration = nodes.execute("node2", "cat", reading.quoted(OPERATIONS, CONFIGURATION))
    nodes.execute("node1", "install", "--mode=600", "/dev/stdin", CONFIGURATION, stdin=configuration)
    start = reading.quoted(OPERATIONS, "systemctl enable --now vyos-cluster")
    nodes.execute("node1", *start.split(), timeout_s=COMMANDS_S)
    wait_ready()


def break_daemon(router: str) -> None:
    """Make the daemon of the installed package fail at each start, as after a bad upgrade."""
    (module,) = nodes.execute(router, "find", "/usr/lib/vyos-cluster", "-path", "*/vyos_agent/__init__.py").split()
    nodes.execute(router, "tee", module, stdin="raise SystemExit(1)\n")
    assert not quiet(*nodes.command(router, "systemctl", "restart", "vyos-cluster"))


def make_router(router: str, sources: Path) -> None:
    """Follow steps 1 and 2 of the page, with the package and the examples of these sources."""
    nodes.power_off(router)  # the disk of a running node is an overlay, which must not be changed from outside
    for folder in ("dist", "examples"):
        shutil.copytree(sources / folder, nodes.disk(router) / f"upper{OLD_CLONE}" / folder)
    boot(router)
    copy_package_sources(router)
    run_online(router, f"cd {OLD_CLONE}\n{commands(PAGE, 'download-for-systemd')}")
    for anchor in ROUTER_SECTIONS:
        follow(router, PAGE, anchor)
    nodes.power_off(router)
    boot(router)


def commands(page: str, anchor: str) -> str:
    """Return the commands for both routers below a heading."""
    scripts = [fence.script for fence in reading.fences(page) if fence.ways >= set(ROUTERS) and fence.anchor == anchor]
    assert scripts, f"{page}#{anchor} has no commands"
    return "".join(scripts)


def follow(router: str, page: str, anchor: str, *, directory: str = OLD_CLONE, stdin: str | None = None) -> None:
    script = f"cd {directory}\n{commands(page, anchor)}"
    nodes.execute(router, "bash", "-euc", script, stdin=stdin, timeout_s=COMMANDS_S)


def boot(router: str) -> None:
    bare.power_on(router)
    wait_for_boot(router)


def wait_ready() -> None:
    """Wait until both routers say that the standby could take over with the connections."""
    for router in ROUTERS:
        wait_for_success(router, "vyos-cluster status --require-ready")


def running_versions() -> dict[str, str]:
    """Ask the daemons, because one that was not restarted is older than its package."""
    replies = {router: json.loads(nodes.execute(router, *REPORT.split())) for router in ROUTERS}
    return {router: reply["report"]["agentVersion"] for router, reply in replies.items()}
