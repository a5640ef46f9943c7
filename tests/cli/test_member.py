"""The commands for a member, with complete daemons on a LAN: what they print, and which groups they move."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from daemon.support import values
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

GATEWAY = "192.168.0.1"
SHOWN_PRIMARY = """\
=== Status report on primary node r1 ===

  Primary r1 (this node): {r1}

  Secondary r2: {r2}

  Monitor 192.168.0.1: {monitor}

  Resources [192.168.0.123/24/eth0]:
    {resources}

"""
SHOWN_SECONDARY = SHOWN_PRIMARY.replace("on primary node r1", "on secondary node r2").replace(
    "Primary r1 (this node): {r1}\n\n  Secondary r2:", "Primary r1: {r1}\n\n  Secondary r2 (this node):"
)


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2") as network:
        network.bridge("addr", "add", f"{GATEWAY}/24", "dev", "br0")
        yield network


def start(network: Lan, name: str, **changes: Any) -> None:
    group = values.group("cluster", monitors=(GATEWAY,))
    config = values.config(
        name, group, keepalive_ms=300, dead_ms=2500, init_dead_ms=values.UNTIL_ALL_ARE_HEARD_MS, **changes
    )
    network[name].start()
    network[name].configure(values.entry(config))


def both(network: Lan) -> None:
    for name in ("r1", "r2"):
        start(network, name)
    network.held_by("r1")
    network.all_hear_all()


def run(network: Lan, name: str, *args: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-P", "-m", "vyos_cluster", *args, "--socket", str(network[name].socket)]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def shown(network: Lan, name: str) -> str:
    return run(network, name, "show", "status").stdout


def comes(network: Lan, name: str, text: str) -> None:
    try:
        wait(lambda: shown(network, name) == text, "the report", 30)
    except AssertionError:
        assert shown(network, name) == text


def test_report_matches_vyos_from_start_to_failure(routers: Lan) -> None:
    start(routers, "r1")
    waiting = {"r1": "Started (waiting for secondary)", "r2": "Initializing", "monitor": "Initializing"}
    comes(routers, "r1", SHOWN_PRIMARY.format(**waiting, resources="Initializing"))
    assert run(routers, "r1", "show", "status").returncode == 3, "no member owns the group yet"
    start(routers, "r2")
    routers.held_by("r1")
    routers.all_hear_all()
    well = {"r1": "Active", "r2": "Active (standby)", "monitor": "Reachable"}
    comes(routers, "r1", SHOWN_PRIMARY.format(**well, resources="Active on primary r1 (this node)"))
    comes(routers, "r2", SHOWN_SECONDARY.format(**well, resources="Active on primary r1"))

    routers["r2"].ip("route", "add", "blackhole", f"{GATEWAY}/32")
    lost = well | {"r2": "Down (at least 1 monitor not reachable)"}
    comes(routers, "r1", SHOWN_PRIMARY.format(**lost, resources="Active on primary r1 (this node)"))
    lost |= {"monitor": "Unreachable"}
    comes(routers, "r2", SHOWN_SECONDARY.format(**lost, resources="Active on primary r1"))
    routers["r2"].ip("route", "del", "blackhole", f"{GATEWAY}/32")
    comes(routers, "r1", SHOWN_PRIMARY.format(**well, resources="Active on primary r1 (this node)"))

    routers["r1"].end(signal.SIGKILL)
    routers.cable("r1", plugged=False)  # otherwise, r2 reports that its kernel still replies
    alone = {"r1": "Down", "r2": "Active", "monitor": "Reachable"}
    comes(routers, "r2", SHOWN_SECONDARY.format(**alone, resources="Active on secondary r2 (this node)"))
    data = json.loads(run(routers, "r2", "show", "status", "-o", "json").stdout)
    assert (data["node"], data["groups"][0]["owner"], data["deviations"]) == ("r2", "r2", [])


def test_force_moves_a_group_or_explains_why_it_stays(routers: Lan) -> None:
    both(routers)
    text = run(routers, "r1", "explain", "cluster").stdout
    assert "FirstClaim" in text
    done = run(routers, "r1", "force", "standby", "cluster", "--wait", "20")
    assert (done.returncode, done.stdout) == (0, "Attempting to release cluster resources\nedge/cluster: r1 -> r2\n")
    routers.held_by("r2")
    assert "autoFailback" in run(routers, "r1", "explain").stdout
    done = run(routers, "r1", "force", "active", "--wait", "20")
    assert (done.returncode, done.stdout) == (0, "Requesting to take over cluster resources\nedge/cluster: r2 -> r1\n")
    routers.held_by("r1")
    assert run(routers, "r1", "force", "standby", "--override").returncode == 0
    assert all("--override" in run(routers, name, "status").stdout for name in ("r1", "r2"))
    assert run(routers, "r1", "force", "active").returncode == 0
    routers.held_by("r1")
    assert "--override" not in run(routers, "r1", "status").stdout
    unknown = run(routers, "r1", "force", "active", "lan")
    assert (unknown.returncode, unknown.stdout) == (1, "")
    assert "edge/cluster" in unknown.stderr
    routers["r2"].end(signal.SIGKILL)
    wait(
        lambda: "(Dead)" in run(routers, "r1", "explain").stdout,
        "its death",
    )
    refused = run(routers, "r1", "force", "standby", "--wait", "1")
    assert (refused.returncode, refused.stdout.splitlines()[1:]) == (3, ["edge/cluster: stays on r1"])
