"""A daemon of the last release beside one of this commit, as during a rolling upgrade with drains."""

from __future__ import annotations

import signal
import time
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED
from testbed import commits
from testbed.lan.routers import lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Check, LinkProbe

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.rule("MOVE-18")]

BACKEND = Check("backend", LinkProbe("eth1"), interval_ms=1000, timeout_ms=1000, fall=1, rise=1)
GROUP = values.group("cluster", f"{SHARED}/24/eth0", members=("r1", "r2"), checks=(BACKEND,))
STEADY_S = 4
"""Longer than a dead interval, and than all waits of a move."""


@pytest.mark.parametrize("old", ["r1", "r2"])
def test_pair_fails_over_both_ways_and_is_steady_beside_a_cordon(tmp_path: Path, old: str) -> None:
    commits.extract(commits.LAST_RELEASE, sources := tmp_path / "release")
    with lan(tmp_path, "r1", "r2", links=2) as network:
        network[old].environment["PYTHONPATH"] = f"{sources}/node-agent/src:{sources}/api/src"
        network[old].environment["PYTHONDONTWRITEBYTECODE"] = ""

        def configure(name: str, *, standby: bool = False) -> None:
            config = values.config(name, GROUP, keepalive_ms=500, dead_ms=3000, init_dead_ms=10_000, standby=standby)
            network[name].configure(values.entry(config))

        def stays_on(name: str) -> None:
            network.held_by(name)
            changes = network.watcher.changes()
            time.sleep(STEADY_S)
            assert network.watcher.changes() == changes

        for name, router in network.routers.items():
            router.start()
            configure(name)
        stays_on("r1")
        assert any(sources.glob("node-agent/**/*.pyc")), "the last release does not run"

        for owner, other in (("r1", "r2"), ("r2", "r1")):
            network[owner].end(signal.SIGKILL)
            network.held_by(other)
            network[owner].start()
            configure(owner)
            wait(lambda owner=owner: network[owner].state() == "Standby", "the restart")
            stays_on(other)

        since = time.monotonic()
        for cordoned, other in (("r1", "r2"), ("r2", "r1")):
            configure(cordoned, standby=True)
            stays_on(other)
            for is_plugged, holder in ((False, cordoned), (True, other)):
                network.cable(other, plugged=is_plugged, link=1)
                stays_on(holder)
            configure(cordoned)
        assert network.watcher.without_holder_s(SHARED, since) == 0
