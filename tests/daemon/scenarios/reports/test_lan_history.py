"""The history of moves of complete daemons: a handover on both sides, a takeover, and an adoption after a restart."""

from __future__ import annotations

import itertools
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from daemon.support import values
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

K, D, LONG_D = 300, 2500, 20_000
"""Intervals in ms. LONG_D gives addresses a lifetime of 18 s, so that a daemon that starts slowly still finds them."""
SLOW_MS = 5_000
"""Maximum duration of a step, also on a busy machine."""


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2") as network:
        for name in ("r1", "r2"):
            start(network, name)
        network.held_by("r1")
        network.all_hear_all()
        yield network


def start(network: Lan, name: str, dead_ms: int = D) -> None:
    network[name].start()
    group = values.group("cluster", "192.168.0.123/24/eth0", "fd00::123/64/eth0")
    config = values.config(name, group, keepalive_ms=K, dead_ms=dead_ms, init_dead_ms=max(4000, dead_ms))
    network[name].configure(values.entry(config))


def moves(network: Lan, name: str) -> list[dict[str, Any]]:
    reply = network[name].ask("history", group="cluster")
    assert reply is not None
    assert reply["ok"], reply
    ((recorded),) = [c["moves"] for c in reply["clusters"]]
    return list(recorded)


def newest(network: Lan, name: str, kind: str, step: str) -> dict[str, Any]:
    """Wait until the newest move is of this kind and has this step, and return it."""

    def look() -> dict[str, Any] | None:
        recorded = moves(network, name)
        return recorded[0] if recorded and recorded[0]["kind"] == kind and step in recorded[0]["stepsMs"] else None

    move = wait(look, f"{name} to report {kind} with {step}")
    assert move is not None
    return move


def in_order(move: dict[str, Any], *steps: str) -> None:
    """Check that the move has exactly these steps in this order. Their times count from the decision.

    The new owner is verified seconds later, which may already have happened.
    """
    recorded = {step: ms for step, ms in move["stepsMs"].items() if step != "verified"}
    assert tuple(recorded) == steps
    assert all(before <= after for before, after in itertools.pairwise(recorded.values())), recorded
    assert all(ms < SLOW_MS for ms in recorded.values()), recorded


def test_history_of_a_handover_and_a_takeover(routers: Lan) -> None:
    first = newest(routers, "r1", "Taken", "announced")
    assert (first["reason"], first["peer"]) == ("FirstClaim", None)
    in_order(first, "addresses", "announced")
    assert moves(routers, "r2") == [], "a member that made no move must have no history"

    routers["r1"].ask("force", to="Standby")
    routers.held_by("r2")
    given = newest(routers, "r1", "Given", "removed")
    assert (given["reason"], given["outcome"], given["peer"]) == ("HandoverRequested", "HandedOver", "r2")
    in_order(given, "ready", "letGo", "removed")
    taken = newest(routers, "r2", "Taken", "announced")
    assert (taken["reason"], taken["outcome"], taken["peer"]) == ("HandoverRequested", None, "r1")
    in_order(taken, "lastBeat", "addresses", "announced")
    assert -SLOW_MS < taken["stepsMs"]["lastBeat"] <= 0, (
        "the last heartbeat must precede the decision, which followed from a frame"
    )
    assert taken["epoch"] > given["epoch"] == first["epoch"]
    verified = newest(routers, "r1", "Given", "verified")
    assert verified["stepsMs"].items() >= given["stepsMs"].items()
    assert verified["stepsMs"]["verified"] > given["stepsMs"]["removed"]

    before_ms = time.time() * 1000
    routers["r2"].end(signal.SIGKILL)
    routers.held_by("r1")
    takeover = newest(routers, "r1", "Taken", "announced")
    assert (takeover["reason"], takeover["peer"], takeover["epoch"]) == ("PeerDead", "r2", taken["epoch"] + 1)
    in_order(takeover, "lastBeat", "addresses", "announced")
    assert D <= -takeover["stepsMs"]["lastBeat"] < D + SLOW_MS, (
        "the owner's last heartbeat must be one dead interval old, plus the time to notice"
    )
    assert before_ms <= takeover["atMs"] <= time.time() * 1000
    assert [m["kind"] for m in moves(routers, "r1")] == ["Taken", "Given", "Taken"]

    command = [sys.executable, "-P", "-m", "vyos_cluster", "history", "--socket", str(routers["r1"].socket)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    lines = [" ".join(line.split()) for line in done.stdout.splitlines() if "cluster" in line]
    assert (done.returncode, len(lines)) == (0, 3), done
    for reason, line in zip(("PeerDead", "HandoverRequested", "FirstClaim"), lines, strict=True):
        assert reason in line
    unknown = subprocess.run([*command, "lan"], capture_output=True, text=True, check=False, timeout=60)
    assert (unknown.returncode, unknown.stdout) == (1, "")
    assert "edge/cluster" in unknown.stderr


def test_history_of_an_adoption(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2") as routers:
        for name in ("r1", "r2"):
            start(routers, name, LONG_D)
        routers.held_by("r1")
        routers.all_hear_all()
        routers["r1"].end(signal.SIGKILL)
        start(routers, "r1", LONG_D)
        move = newest(routers, "r1", "Adopted", "announced")
        assert (move["reason"], move["peer"], move["outcome"]) == ("Adopted", None, None)
        in_order(move, "addresses", "announced")
        assert moves(routers, "r1") == [move], "the history of an earlier run must be gone"
        assert moves(routers, "r2") == []
