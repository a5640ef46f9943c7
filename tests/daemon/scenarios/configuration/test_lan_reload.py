"""Edit a router's configuration file while its daemon runs: settings outside the core's configuration apply, too."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner

from daemon.support.lan_manifest import GATEWAY, MANIFEST
from daemon.support.lan_pair import SHARED
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait
from vyos_agent.daemon.components import fence
from vyos_cluster.__main__ import app

pytestmark = pytest.mark.netns

LATE_S = 20.0
"""Time for an edit to take effect. It is shorter than the monitors' initial dead interval."""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "edge.yaml"
    path.write_text(MANIFEST)
    return path


@pytest.fixture
def alone(tmp_path: Path, file: Path) -> Iterator[Lan]:
    """Start one router, which owns the group."""
    with lan(tmp_path, "r1") as network:
        network.bridge("addr", "add", f"{GATEWAY}/24", "dev", "br0")
        network["r1"].start("--config", str(file))
        network.held_by("r1")
        yield network


def edit(network: Lan, file: Path, old: str, new: str) -> None:
    """Edit the manifest, and signal the daemon."""
    assert MANIFEST.count(old) == 1
    file.write_text(MANIFEST.replace(old, new))
    network["r1"].send(signal.SIGHUP)


@pytest.mark.skipif(not Path(fence.NFT).exists(), reason="there is no nft")
def test_fence_can_be_enabled_and_disabled_at_runtime(alone: Lan, file: Path) -> None:
    def fenced() -> bool:
        return SHARED in alone["r1"].exec(fence.NFT, "list", "ruleset")

    assert not fenced()
    edit(alone, file, "fence: None", "fence: Nftables")
    wait(fenced, "the fence", LATE_S)
    assert alone.watcher.holders(SHARED) == {"r1"}
    edit(alone, file, "fence: None", "fence: None # again")
    wait(lambda: not fenced(), "the fence to be gone", LATE_S)


def test_monitor_dead_interval_can_be_changed_at_runtime(alone: Lan, file: Path) -> None:
    wait(lambda: alone["r1"].cluster()["monitors"] == {"ready": 1, "all": 1}, "the monitor to answer")
    edit(alone, file, "monitorDeadInterval: 29s", "monitorDeadInterval: 1s")
    alone.bridge("addr", "del", f"{GATEWAY}/24", "dev", "br0")
    wait(lambda: ("Monitor", GATEWAY, "Unreachable") in alone["r1"].problems(), "its loss to be reported", LATE_S)


def test_invalid_file_is_reported_and_does_not_prevent_the_next_start(alone: Lan, file: Path) -> None:
    router = alone["r1"]

    def rejections() -> str:
        return " ".join(rejection["message"] for rejection in (router.ask("status") or {})["refused"])

    edit(alone, file, "fence: None", "fense: None")
    router.logged("spec.fense")
    assert router.end() == 0
    router.start("--config", str(file))
    alone.held_by("r1")
    assert "spec.fense" in rejections()
    edit(alone, file, "fence: None", "fence: Nome")
    wait(lambda: "spec.fence" in rejections(), "the new error", LATE_S)
    edit(alone, file, "fence: None", "fence: None # repaired")
    wait(lambda: not rejections(), "the repaired file to apply", LATE_S)


@pytest.mark.e2e_long
def test_file_that_replaces_all_members_is_rejected(alone: Lan, file: Path) -> None:
    edit(alone, file, "r1\n      secondaries: [r2]", "node1\n      secondaries: [node2]")
    wait(lambda: (alone["r1"].ask("status") or {})["refused"], "the rejection", LATE_S)
    assert alone.watcher.holders(SHARED) == {"r1"}


@pytest.mark.e2e_long
def test_status_names_a_different_secret(tmp_path: Path, file: Path) -> None:
    other_file = tmp_path / "other.yaml"
    other_file.write_text(MANIFEST.replace("S3cr#t", "'S3cr#t '"))
    with lan(tmp_path, "r1", "r2") as network:

        def blames_secret() -> bool:
            status = CliRunner().invoke(app, ["status", "--output=json", f"--socket={network['r1'].socket}"])
            return any(problem["kind"] == "Authentication" for problem in json.loads(status.stdout)["deviations"])

        network["r1"].start("--config", str(file))
        network.held_by("r1")
        assert not blames_secret()
        network["r2"].start("--config", str(other_file))
        wait(blames_secret, "the hint", LATE_S)
        (with_space,) = wait(lambda: network["r2"].reported("Authentication"), "the cause", LATE_S)
        (without_space,) = network["r1"].reported("Authentication")
        assert "ends with a space" in with_space.message
        assert "space" not in without_space.message
        network["r2"].logged("secret ends with a space")
        other_file.write_text(MANIFEST)
        network["r2"].send(signal.SIGHUP)
        wait(lambda: not blames_secret(), "the hint to go", LATE_S)
