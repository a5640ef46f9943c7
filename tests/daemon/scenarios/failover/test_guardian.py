"""The guardian with real daemons and the real kernel: it releases the addresses of a daemon that dies or stops."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from daemon.support.lan_pair import SHARED, SHARED6, reason, took_over_at_once, two
from testbed.lan.routers import START_S, Lan
from testbed.lan.waiting import wait
from vyos_agent import control_client

pytestmark = pytest.mark.netns
__all__ = ["two"]


@pytest.fixture(autouse=True)
def known(two: Lan) -> None:
    """Let r1 send a frame since it knows that r2 is a candidate."""
    heard = two["r2"].frames()
    wait(lambda: two["r2"].frames() > heard + 1, "r1 to send another frame")


@pytest.mark.essential
def test_guardian_releases_the_addresses_of_a_killed_daemon(two: Lan) -> None:
    at, killed_ms = time.monotonic(), time.time() * 1000
    os.kill(two["r1"].daemon, signal.SIGKILL)
    for address in (SHARED, SHARED6):
        two.held_by("r2", address=address)
        assert two.watcher.most(address, at) == 1
    assert reason(two["r2"]) == "PeerLeft"
    assert took_over_at_once(two["r2"], killed_ms)
    assert two["r1"].process is not None
    assert two["r1"].process.wait(START_S) == 128 + signal.SIGKILL, "a container must restart"
    two["r1"].start()
    wait(lambda: two["r1"].state() == "Standby", "r1 to come back")
    assert two["r1"].owner() == "r2"
    assert two.watcher.holders(SHARED) == {"r2"}


def test_guardian_releases_the_addresses_of_a_frozen_daemon(two: Lan) -> None:
    at, frozen_ms, frozen = time.monotonic(), time.time() * 1000, two["r1"].daemon
    os.kill(frozen, signal.SIGSTOP)
    two.held_by("r2")
    assert two.watcher.most(SHARED, at) == 1
    assert reason(two["r2"]) == "PeerLeft"
    assert took_over_at_once(two["r2"], frozen_ms)
    (cluster,) = control_client.request(two["r2"].socket, "status")["clusters"]
    (problem,) = cluster["groups"][0]["standbyProblems"]
    assert "guardian" in problem["message"], "the advice must not be to ask or to start the hung daemon"
    os.kill(frozen, signal.SIGCONT)
    wait(lambda: two["r1"].state() == "Standby", "r1 to see that it is no longer the owner")
    two.all_hear_all()
    assert two.watcher.most(SHARED, at) == 1
    os.kill(two["r2"].daemon, signal.SIGKILL)
    two.held_by("r1")
    os.kill(two["r1"].daemon, signal.SIGKILL)  # alone: the address stays for a restart


def test_guardian_keeps_the_address_without_a_peer(two: Lan) -> None:
    assert two["r2"].end() == 0
    at = time.monotonic()
    os.kill(two["r1"].daemon, signal.SIGKILL)
    assert two["r1"].process is not None
    two["r1"].process.wait(START_S)
    assert two.watcher.holders(SHARED) == {"r1"}
    assert two.watcher.without_holder_s(SHARED, at) == 0


def test_daemon_hands_over_if_its_guardian_dies(two: Lan) -> None:
    assert two["r1"].process is not None
    at = time.monotonic()
    two["r1"].process.kill()
    two.held_by("r2")
    assert two.watcher.without_holder_s(SHARED, at) == 0, "a death would have left the address without a holder"


@pytest.mark.e2e_long
def test_guardian_sleeps_while_the_daemon_runs(two: Lan) -> None:
    assert two["r1"].process is not None
    statistics = Path(f"/proc/{two['r1'].process.pid}/schedstat")
    before = statistics.read_text()
    time.sleep(2)  # longer than a daemon may stall
    assert statistics.read_text() == before


def test_daemon_has_a_raised_limit_of_open_files() -> None:
    shown = "print(*resource.getrlimit(resource.RLIMIT_NOFILE))"
    program = f"import resource; from vyos_agent.guardian import process; process.start(); {shown}"
    command = ["prlimit", "--nofile=1024:4096", sys.executable, "-c", program]
    assert subprocess.check_output(command, text=True).split() == ["4096", "4096"]
