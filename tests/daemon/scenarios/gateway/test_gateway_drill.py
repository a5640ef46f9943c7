"""`vyos-cluster drill` on real routers, judged by a client. `-s` shows the results.

A drill moves the group to a standby, waits for its checks, and moves it back. Here it uses one router's socket, so it
can exchange the group only between that router and the best other member. It skips all other standbys.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest

from testbed.lan.gateway import gateway
from testbed.lan.mistakes import MISTAKES, await_green, await_report, example, shell
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from vyos_cluster.moves.group_drill import STALE_S

pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long
on_either_router = pytest.mark.parametrize("name", ["r1", "r2"])
DROP_FORWARDING = MISTAKES["iptables-legacy drops"]
CONNECTIONS = 1_000
EXIT_PASSED = 0
EXIT_FAILED = 3
EXIT_INTERRUPTED = 130


def begin(router: Router) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "vyos_cluster", "drill", f"--socket={router.socket}", "--output=json"]
    # The drill must not inherit that signals are ignored, as under nohup.
    return subprocess.Popen(["env", "--default-signal", *command], stdout=subprocess.PIPE)


def assert_outcome(drill: subprocess.Popen[bytes], *, exit_code: int, results: dict[str, str]) -> list[dict[str, Any]]:
    """Wait for a drill's end, and check its exit code and each standby's result. Returns one trial for each standby."""
    trials: list[dict[str, Any]] = json.loads(drill.communicate()[0])
    print(trials)
    assert (drill.returncode, {trial["member"]: trial["result"] for trial in trials}) == (exit_code, results)
    assert all(trial["returned"] for trial in trials)
    return trials


def assert_drill(*, on: Router, exit_code: int, results: dict[str, str]) -> list[dict[str, Any]]:
    """Run a whole drill on a router, and check it as `assert_outcome` does."""
    return assert_outcome(begin(on), exit_code=exit_code, results=results)


@long
@on_either_router
@pytest.mark.host_programs
def test_broken_standby_fails_until_it_is_repaired(tmp_path: Path, name: str) -> None:
    with example(tmp_path) as routers:
        r1, r2 = routers.routers
        connections = routers.connect(CONNECTIONS)
        shell(routers, r2, DROP_FORWARDING.make)
        since_s = time.monotonic()
        (trial,) = assert_drill(on=routers.lan[name], exit_code=EXIT_FAILED, results={"r2": "Failed"})
        assert trial["checks"]["internet"] is False
        routers.settle(r1)
        print(f"clients waited {routers.traffic.outage_s(since_s):.1f} s")
        assert 0 < routers.traffic.outage_s(since_s) <= 15
        assert connections.check().survived == CONNECTIONS
        shell(routers, r2, DROP_FORWARDING.undo)
        (trial,) = assert_drill(on=routers.lan[name], exit_code=EXIT_PASSED, results={"r2": "Passed"})
        assert trial["checks"]["internet"] is True
        assert not trial["messages"], "the drill has disproved the earlier failure"
        await_green(routers)


@long
@on_either_router
def test_failback_is_neither_a_failure_nor_a_proof(tmp_path: Path, name: str) -> None:
    """The group returns to r1 by itself during the drill. The result must still depend on the checks of r2."""
    with example(tmp_path, autoFailback=True, failbackDelay="2s") as routers:
        r1, r2 = routers.routers
        assert_drill(on=routers.lan[name], exit_code=EXIT_PASSED, results={"r2": "Passed"})
        shell(routers, r2, DROP_FORWARDING.make)
        assert_drill(on=routers.lan[name], exit_code=EXIT_FAILED, results={"r2": "Failed"})
        routers.settle(r1)


@long
def test_check_that_only_an_owner_runs_gets_the_time_to_fail(tmp_path: Path) -> None:
    check = {"name": "web", "tcp": {"port": 1}, "when": "Owner", "members": ["r2"]}
    with gateway(tmp_path, group={"checks": [check]}) as routers:
        routers.start_all()
        (trial,) = assert_drill(on=routers.routers[1], exit_code=EXIT_FAILED, results={"r2": "Failed"})
        assert trial["checks"] == {"web": False}


@long
def test_socket_tests_one_of_two_standbys_and_only_if_the_group_can_return(tmp_path: Path) -> None:
    with gateway(tmp_path, ("r1", "r2", "r3")) as routers:
        r1, r2, r3 = routers.routers
        routers.start_all()
        assert_drill(on=r1, exit_code=EXIT_PASSED, results={"r2": "Passed", "r3": "Skipped"})
        assert_drill(on=r3, exit_code=EXIT_PASSED, results={"r2": "Skipped", "r3": "Passed"})
        assert r1.owner() == "r1"

        # r3 would hand the group to r1, and not back to the owner r2. So no standby is tested, which fails the drill.
        routers.move_to(r2)
        assert_drill(on=r3, exit_code=EXIT_FAILED, results={"r1": "Skipped", "r3": "Skipped"})

        # Without r1, r3 can be tested. But it is not ready while its WAN port is down, so it fails without a move.
        routers.edit(maintenance=["r1"])
        routers.port(r3, "down", link=1)
        assert_drill(on=r3, exit_code=EXIT_FAILED, results={"r1": "Skipped", "r3": "Failed"})
        assert len(routers.claims(r3)) == 1  # from the drill that it has passed


def test_group_moves_back_after_ctrl_c_a_lost_terminal_and_kill(tmp_path: Path) -> None:
    """Each of the signals would end the process if it were not deferred, so one drill tests all three."""
    with gateway(tmp_path) as routers:
        r1, r2 = routers.routers
        routers.start_all()
        drill = begin(r1)
        wait(lambda: r2.state() == "Owner", "the move")
        for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
            drill.send_signal(number)
        assert_outcome(drill, exit_code=EXIT_INTERRUPTED, results={"r2": "Interrupted"})
        assert r1.state() == "Owner"


@long
def test_ctrl_c_before_the_first_move_moves_nothing(tmp_path: Path) -> None:
    """Before it moves the group to a standby with a problem, the drill waits for that problem to clear."""
    with example(tmp_path) as routers:
        r1, r2 = routers.routers
        shell(routers, r2, MISTAKES["no port forward"].make)
        await_report(routers, "RulesetDiffers")
        drill = begin(r1)
        wait(lambda: catches_sighup(drill), "the drill to begin")
        time.sleep(STALE_S / 2)  # into that wait, of which nothing shows from outside
        drill.send_signal(signal.SIGINT)
        assert_outcome(drill, exit_code=EXIT_INTERRUPTED, results={"r2": "Interrupted"})
        assert not routers.claims(r2)
        assert r1.state() == "Owner"


def catches_sighup(process: subprocess.Popen[bytes]) -> bool:
    status = Path(f"/proc/{process.pid}/status").read_text()
    caught = next(line.split()[1] for line in status.splitlines() if line.startswith("SigCgt"))
    return bool(int(caught, 16) & 1)


@long
def test_difference_that_spares_pings_is_named(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        r1, r2 = routers.routers
        shell(routers, r2, MISTAKES["no port forward"].make)
        await_report(routers, "RulesetDiffers")
        (trial,) = assert_drill(on=r1, exit_code=EXIT_FAILED, results={"r2": "Failed"})
        assert any("port_forwards" in message for message in trial["messages"])


@long
@pytest.mark.parametrize(("name", "to"), [("r1", "Standby"), ("r2", "Active")])
def test_force_waits_for_a_standby_whose_check_has_no_result_yet(tmp_path: Path, name: str, to: str) -> None:
    check = {"name": "slow", "exec": {"command": "slow"}, "interval": "5s", "timeout": "5s", "members": ["r2"]}
    with gateway(tmp_path, group={"checks": [check]}) as routers:
        (routers.hooks / "slow").write_text("#!/bin/sh\nsleep 3\n")
        (routers.hooks / "slow").chmod(0o755)
        r1, r2 = routers.routers
        routers.start_all()
        r2.end()
        routers.start(r2)
        routers.settle(r1)
        routers.lan[name].ask("force", to=to)
        routers.settle(r2, timeout_s=15)
