"""Complete daemons on a LAN, one of which sends longer entries, unknown flags and an unknown option."""

from __future__ import annotations

import os
import signal
import sys
import time
from pathlib import Path

import pytest

from core.frames import UNKNOWN_OPTION
from daemon.support import wire
from daemon.support.lan_links import run
from daemon.support.lan_moves import reason
from daemon.support.lan_pair import SHARED, D, K
from testbed.lan.routers import lan
from testbed.lan.waiting import wait
from vyos_agent.core.model import Drop

pytestmark = pytest.mark.netns


@pytest.mark.rule("VERSION-2", "VERSION-3")
def test_member_of_a_later_release_is_understood(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        later, other = network["r1"], network["r2"]
        later.under = (sys.executable, "-m", "daemon.support.later_release")
        later.environment = {"PYTHONPATH": str(request.config.rootpath / "tests")}
        run(network, "r1", "r2")
        at, frames = time.monotonic(), other.frames()
        with wire.listening(other.place) as capture:
            wait(lambda: any(UNKNOWN_OPTION in data for _, data in capture.frames()), "a frame with the unknown option")
        wait(lambda: other.frames() > frames + 2 * D // K, "the heartbeats of two dead intervals")
        assert (other.owner(), other.cluster()["peers"]["ready"]) == ("r1", 1)
        assert network.watcher.most(SHARED, at) == 1

        for to, owner in (("Standby", "r2"), ("Active", "r1")):
            wait(lambda: {later.state(), other.state()} == {"Owner", "Standby"}, "no move to be under way")
            later.ask("force", to=to, group="cluster")
            network.held_by(owner)
            assert reason(network, owner) == "HandoverRequested"
        assert network.watcher.without_holder_s(SHARED, at) == 0

        wait(lambda: other.state() == "Standby", "r2 to stand by")
        frames = later.frames()
        wait(lambda: later.frames() > frames + 2, "r1 to prepare a leave frame that releases the group")
        os.kill(later.daemon, signal.SIGKILL)
        network.held_by("r2")
        assert reason(network, "r2") == "PeerLeft", "the guardian's leave frame must be understood too"
        assert not other.cluster()["drops"].get(Drop.MALFORMED)
