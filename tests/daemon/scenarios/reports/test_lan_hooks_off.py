"""A daemon without a directory of hooks, as with the chart's defaults, says that it runs none."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from daemon.support import values
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import wait
from vyos_api import limits
from vyos_api.agent.node_config import Check, ExecProbe

pytestmark = pytest.mark.netns
VALUE = "agents.hostServices.enabled"


def output(router: Router, *arguments: str) -> str:
    """Return the output of a command that must succeed."""
    command = [sys.executable, "-m", "vyos_cluster", *arguments, f"--socket={router.socket}"]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


@pytest.mark.e2e_long
def test_log_explain_and_drill_name_the_value_and_the_status_stays_green(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2") as routers:
        with_hooks = routers["r1"]
        without_hooks = routers["r2"]
        with_hooks.start(f"--hooks={tmp_path / 'hooks'}")
        without_hooks.start()
        for name in ("r1", "r2"):
            routers[name].configure(values.entry(values.config(name, keepalive_ms=200, dead_ms=2_000)))
        routers.held_by("r1")
        wait(lambda: json.loads(output(without_hooks, "status", "--output=json"))["failoverReady"], "a standby")

        for router in (with_hooks, without_hooks):
            is_off = router is without_hooks
            assert (VALUE in router.log) == is_off
            assert (VALUE in output(router, "explain")) == is_off
            assert json.loads(output(router, "explain", "--output=json"))[0].get("hooksOff", False) == is_off
            assert (VALUE in output(router, "drill")) == is_off
            assert "hook" not in output(router, "status")
            assert router.problems() == []


@pytest.mark.e2e_long
@pytest.mark.parametrize("on_failure", ["Demote", "Release"], ids=["fails", "is deferred"])
@pytest.mark.parametrize("has_directory", [False, True], ids=["no directory", "no system bus"])
def test_exec_check_names_the_pod_first_in_a_message_that_fits_the_status(
    tmp_path: Path, on_failure: str, has_directory: bool
) -> None:
    script = tmp_path / "hooks/check-ok"
    script.parent.mkdir(mode=0o755)
    script.write_text("#!/bin/sh\n")
    script.chmod(0o755)
    check = Check("ok", ExecProbe(script.name), 200, 100, 1, 1, on_failure=on_failure)
    with lan(tmp_path, "r1") as routers:
        router = routers["r1"]
        router.environment["DBUS_SYSTEM_BUS_ADDRESS"] = "unix:path=/run/absent"
        router.start(*([f"--hooks={script.parent}"] if has_directory else []))
        for generation, checks in enumerate([(), (check,)], 1):
            group = values.group("cluster", "192.168.0.123/24/eth0", members=("r1", "r2"), checks=checks)
            router.configure(values.entry(values.config("r1", group, generation=generation)))
        (problem,) = wait(lambda: [problem for problem in router.reported() if "ok" in problem.name], "the report")
    shown = problem.message[: limits.PROBLEM_TEXT]
    assert shown.index("docs/health-checks.md#a-script-in-a-pod") < shown.index(f"{VALUE}=true")
    assert "journalctl" not in problem.message
