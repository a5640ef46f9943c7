"""A failover works while another host on the LAN floods it with frames, none of which is accepted."""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED, D, K, config
from daemon.support.storm import Kind, Storm
from testbed.lan.routers import LATE_MS, Lan, Router, lan

pytestmark = pytest.mark.netns

STORM_S = (D + 2 * K) / 1000
"""Longer than a dead interval: if the flood hid the owner's frames, another member would take over in this time."""


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2", "stranger") as network:
        for router in (network["r1"], network["r2"]):
            router.start()
            router.configure(values.entry(config(router.name, ("r1", "r2"))))
        network.held_by("r1")
        network.all_hear_all()
        yield network


@pytest.mark.parametrize(
    ("kind", "drop"),
    [
        (Kind.REPLAYED, "Old"),
        pytest.param(Kind.GARBLED, None, marks=pytest.mark.e2e_long),
        pytest.param(Kind.FILTERED, None, marks=pytest.mark.e2e_long),
        pytest.param(Kind.FORGED, "BadTag", marks=pytest.mark.e2e_long),
    ],
)
def test_failover_during_a_broadcast_storm(routers: Lan, kind: Kind, drop: str | None) -> None:
    storm = Storm(routers["stranger"].place, kind, owner=_mac(routers["r1"]), stranger=_mac(routers["stranger"]))
    before, epoch = routers["r2"].cluster()["drops"], _epoch(routers["r2"])
    storm.begin()
    try:
        time.sleep(STORM_S)
        assert routers.watcher.holders(SHARED) == {"r1"}, "a flood alone must not move the group"
        assert ("Peer", "r1", "Dead") not in routers["r2"].problems()
        routers["r1"].end(signal.SIGKILL)
        routers.held_by("r2")
        assert routers["r2"].takeover_ms() < D + LATE_MS
        time.sleep(2 * K / 1000)
        after = routers["r2"].cluster()
    finally:
        sent = storm.end()
    assert sent > 500
    assert _epoch(routers["r2"]) == epoch + 1, "there must be exactly one move, after the owner's death"
    assert ("Peer", "r1", "Dead") in routers["r2"].problems(), "replayed frames must not make a dead peer appear alive"
    new_drops = {name: n - before.get(name, 0) for name, n in after["drops"].items()}
    assert drop is None or new_drops.get(drop, 0) > 100, new_drops
    assert routers["r2"].memory_kib()["Pss"] < 40 * 1024


def _mac(router: Router) -> str:
    (link,) = json.loads(router.ip("-j", "link", "show", "eth0"))
    return str(link["address"])


def _epoch(router: Router) -> int:
    (group,) = router.cluster()["groups"]
    return int(group["epoch"])
