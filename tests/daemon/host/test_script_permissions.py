"""Which scripts root runs, by the permissions of the way to them, and what the status says about the others."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from daemon.support import values
from daemon.support.hook_members import Cluster
from documents import reading
from testbed.lan.waiting import until
from vyos_agent.core.effects import Acquired
from vyos_agent.daemon.host import script_permissions
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_api.agent.node_config import Check, ExecProbe
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.states import HookEvent, State

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="hooks must belong to root")

LAYOUT = """
umask 022
mkdir -p etc/hooks srv/app opt
printf '#!/bin/sh\\necho "$0" >> %s/runs\\n' "$PWD" > srv/app/script
chmod +x srv/app/script
ln -s "$PWD/srv/app/script" etc/hooks/acquire
"""
"""The hook acquire is a link to root's script in srv/app. Each run appends its path to the file `runs`."""
VIA_OPT = "ln -s ../srv/app/script opt/link; ln -sf ../../opt/link etc/hooks/acquire"
ACQUIRE = HookCall(HookEvent.ACQUIRE, "edge", "cluster")
OTHER_USER = pytest.mark.root("a second user")


def shell(directory: Path, script: str) -> str:
    return subprocess.run(["bash", "-ec", script], cwd=directory, check=True, capture_output=True, text=True).stdout


@pytest.fixture
async def hooks(tmp_path: Path) -> AsyncIterator[Hooks]:
    shell(tmp_path, LAYOUT)
    made = Hooks(tmp_path / "etc/hooks", ChildProcesses())
    yield made
    await made.close()


def configure_check(cluster: Cluster, **fields: Any) -> None:
    """Give the group a check that runs the script `mine`."""
    check = Check("mine", ExecProbe("mine"), 1000, 1000, 1, 1, **fields)
    cluster.desired = values.desired("r1", values.group(checks=(check,)))
    cluster.moves.configure()


def documented_audit(root: Path) -> str:
    """Return the output of the documented command that finds the scripts that root would refuse."""
    (fence,) = (fence for fence in reading.fences("docs/host-services.md") if "namei" in fence.text)
    output = shell(root, fence.text.replace("/etc/vyos-cluster/hooks", str(root / "etc/hooks")))
    # In a user namespace, the directories above the test's own belong to `nobody`.
    return "\n".join(line for line in output.splitlines() if line.split()[-1] not in root.parts)


@pytest.mark.threat("LOCAL-4", "LOCAL-6")
@pytest.mark.parametrize(
    ("change", "culprit"),
    [
        pytest.param("chown 65534 srv/app", "srv/app", marks=OTHER_USER),
        pytest.param("chown 65534 srv", "srv", marks=OTHER_USER),
        pytest.param("chown 65534 etc", "etc", marks=OTHER_USER),
        pytest.param("chown 65534 srv; chmod 1777 srv", "srv", marks=OTHER_USER),
        pytest.param(f"{VIA_OPT}; chown 65534 opt", "opt", marks=OTHER_USER),
        pytest.param(f"{VIA_OPT}; chmod 1777 opt; chown -h 65534 opt/link", "opt/link", marks=OTHER_USER),
        ("chmod 757 srv/app", "srv/app"),
        ("chmod 777 etc", "etc"),
        ("mv etc/hooks opt; ln -s ../opt/hooks etc/hooks; chmod 777 opt", "opt"),
        ("ln -s ../srv/app opt/app; ln -sf ../../opt/app/../app/script etc/hooks/acquire; chmod 777 srv", "srv"),
    ],
)
async def test_script_that_another_user_could_swap_is_not_run(
    hooks: Hooks, tmp_path: Path, change: str, culprit: str
) -> None:
    shell(tmp_path, change)
    assert await hooks.call(ACQUIRE) is None
    assert f"{tmp_path / culprit} " in str(await hooks.check("acquire", 30, ACQUIRE))
    assert not (tmp_path / "runs").exists()
    assert Path(culprit).name in documented_audit(tmp_path)


@pytest.mark.threat("LOCAL-5")
@pytest.mark.parametrize(
    ("change", "group_writable"),
    [
        ("true", []),
        (VIA_OPT, []),
        ("chmod 1777 srv/app etc", []),
        ("chmod 777 opt", []),
        ("chmod 2775 srv srv/app", ["srv", "srv/app"]),
        ("chmod 775 etc", ["etc"]),
        (f"{VIA_OPT}; chmod 1775 opt", []),
    ],
)
async def test_other_scripts_run_by_their_own_path(
    hooks: Hooks, tmp_path: Path, change: str, group_writable: list[str]
) -> None:
    shell(tmp_path, change)
    assert await hooks.call(ACQUIRE) == ""
    assert await hooks.check("acquire", 30, ACQUIRE) == ""
    assert (tmp_path / "runs").read_text().split() == [f"{tmp_path}/etc/hooks/acquire"] * 2
    assert documented_audit(tmp_path) == ""

    component = Cluster(hooks).moves
    assert list(component.problems()) == []
    assert [notice.cause for notice in component.notices()] == [str(tmp_path / name) for name in group_writable]


@OTHER_USER
async def test_sticky_directory_of_a_group_is_named_if_the_link_belongs_to_a_user(hooks: Hooks, tmp_path: Path) -> None:
    shell(tmp_path, f"{VIA_OPT}; chmod 1775 opt; chown -h 65534 opt/link")
    await hooks.survey()
    assert [notice.cause for notice in Cluster(hooks).moves.notices()] == [str(tmp_path / "opt")]


async def test_group_writable_directory_of_a_check_is_named_while_it_is_configured(
    hooks: Hooks, tmp_path: Path
) -> None:
    shell(tmp_path, "mv etc/hooks/acquire etc/hooks/mine; chmod 775 srv")
    cluster = Cluster(hooks)
    assert await hooks.check("mine", 30, ACQUIRE) == ""
    assert list(cluster.moves.notices()) == []
    configure_check(cluster)
    assert [notice.cause for notice in cluster.moves.notices()] == [str(tmp_path / "srv")]


@pytest.mark.parametrize("hook", HookEvent)
@pytest.mark.parametrize("path", ["etc/hooks", "srv/app", "srv/app/script"])
async def test_refused_hook_is_reported_before_it_is_due(hooks: Hooks, tmp_path: Path, hook: str, path: str) -> None:
    (tmp_path / "etc/hooks/acquire").rename(tmp_path / "etc/hooks" / hook)
    component = Cluster(hooks).moves
    shell(tmp_path, f"chmod o+w {path}")
    await hooks.survey()
    (problem,) = component.problems()
    risks_outage = hook in ("acquire", "before-acquire")
    assert problem.effect == (FailoverEffect.RISKS_OUTAGE if risks_outage else FailoverEffect.NONE)
    assert hook in problem.message
    assert str(tmp_path / path.replace("srv/app/script", f"etc/hooks/{hook}")) in problem.message

    shell(tmp_path, f"chmod o-w {path}")
    await hooks.survey()
    assert list(component.problems()) == []


@pytest.mark.parametrize("hook", HookEvent)
async def test_hook_that_is_not_executable_is_reported(hooks: Hooks, tmp_path: Path, hook: str) -> None:
    (tmp_path / "etc/hooks/acquire").rename(tmp_path / "etc/hooks" / hook)
    component = Cluster(hooks).moves
    shell(tmp_path, "chmod -x srv/app/script")
    await hooks.survey()
    (problem,) = component.problems()
    assert (problem.state, problem.endangers_failover) == ("HookRefused", hook in ("acquire", "before-acquire"))
    assert str(tmp_path / "etc/hooks" / hook) in problem.fact
    assert "chmod +x" in problem.advice

    shell(tmp_path, "chmod +x srv/app/script")
    await hooks.survey()
    assert list(component.problems()) == []


@pytest.mark.parametrize(
    ("name", "hook"),
    [("acquire.sh", "acquire"), ("Release", "release"), ("before_acquire.py", "before-acquire")],
)
async def test_script_with_nearly_the_name_of_a_hook_is_named(
    hooks: Hooks, tmp_path: Path, name: str, hook: str
) -> None:
    shell(tmp_path, f"mv etc/hooks/acquire etc/hooks/{name}")
    component = Cluster(hooks).moves
    await hooks.survey()
    assert [(notice.state, notice.name, notice.cause) for notice in component.notices()] == [
        ("HookMisnamed", hook, name)
    ]
    assert list(component.problems()) == []

    shell(tmp_path, f"ln -s {name} etc/hooks/{hook}")
    await hooks.survey()
    assert list(component.notices()) == []


async def test_check_may_have_nearly_the_name_of_a_hook(hooks: Hooks, tmp_path: Path) -> None:
    shell(tmp_path, "mv etc/hooks/acquire etc/hooks/standby.sh")
    component = Cluster(hooks).moves
    hooks.check_commands["other"] = ["standby.sh"]
    await hooks.survey()
    assert list(component.notices()) == []


@pytest.mark.parametrize("change", ["rm etc/hooks/acquire", "mv etc/hooks/acquire etc/hooks/acquire.old"])
async def test_hook_that_is_turned_off_is_not_reported(hooks: Hooks, tmp_path: Path, change: str) -> None:
    shell(tmp_path, f"{change}; chmod 777 etc/hooks")
    await hooks.survey()
    component = Cluster(hooks).moves
    assert [*component.problems(), *component.notices()] == []


@pytest.mark.parametrize("fault", ["chmod 777 srv", "chmod -x srv/app/script"])
@pytest.mark.parametrize(
    ("fields", "is_reported"),
    [({"when": "Owner"}, True), ({"when": "Owner", "members": ("r2",)}, False), ({}, False)],
    ids=["on the owner", "on another member", "always, so it fails"],
)
async def test_refused_check_that_a_standby_does_not_run_is_reported(
    hooks: Hooks, tmp_path: Path, fields: dict[str, Any], fault: str, is_reported: bool
) -> None:
    shell(tmp_path, f"mv etc/hooks/acquire etc/hooks/mine; {fault}")
    cluster = Cluster(hooks)
    configure_check(cluster, **fields)
    await hooks.survey()
    effects = [problem.effect for problem in cluster.moves.problems()]
    assert effects == ([FailoverEffect.RISKS_OUTAGE] if is_reported else [])


async def test_standby_may_lack_the_target_of_a_check_that_only_the_owner_runs(hooks: Hooks, tmp_path: Path) -> None:
    """The target may be on a volume that only the owner mounts."""
    shell(tmp_path, "mv etc/hooks/acquire etc/hooks/mine; rm -r srv/app")
    cluster = Cluster(hooks)
    configure_check(cluster, when="Owner")
    await hooks.survey()
    assert list(cluster.moves.problems()) == []


@pytest.mark.parametrize(
    ("fault", "state", "runs"),
    [
        ("chmod 777 srv", State.OWNER, ["0"]),
        ("chmod 777 srv", State.GIVING, []),
        ("chmod -x srv/app/script", State.OWNER, ["0"]),
        ("true", State.OWNER, ["0"]),
    ],
)
async def test_acquire_that_was_refused_runs_after_the_repair(
    hooks: Hooks, tmp_path: Path, fault: str, state: State, runs: list[str]
) -> None:
    """Otherwise, the repair would clear the report although the hook's work has never been done."""
    shell(tmp_path, f"sed -i 's/$0/$VYOS_CLUSTER_AGAIN/' srv/app/script; touch runs; {fault}")
    cluster = Cluster(hooks)
    cluster.node.state = lambda group: state
    cluster.decided(State.STANDBY, State.OWNER)
    cluster.moves.perform(Acquired("cluster"), 0)
    last_in_the_queue = HookCall(HookEvent.STANDBY, "edge", "cluster")
    await hooks.call(last_in_the_queue)
    for repair in ("chmod 755 srv srv/app/script", "chmod 775 srv"):
        shell(tmp_path, repair)
        await hooks.survey()
        await hooks.call(last_in_the_queue)
    assert (tmp_path / "runs").read_text().split() == runs
    await cluster.moves.close(keep=False)


async def test_hook_on_a_hung_file_system_delays_no_other_script_until_it_is_due(tmp_path: Path) -> None:
    hangs = threading.Event()
    is_over = threading.Event()

    def inspect(directory: Path, name: str) -> script_permissions.Permissions | None:
        if name == HookEvent.STANDBY:
            hangs.set()
            is_over.wait()
        return script_permissions.inspect(directory, name)

    shell(tmp_path, LAYOUT)
    hooks = Hooks(tmp_path / "etc/hooks", ChildProcesses(), inspect)
    hooks.start()
    try:
        await until(hangs.is_set)
        assert await asyncio.wait_for(hooks.check("acquire", 30, ACQUIRE), 10) == ""
    finally:
        is_over.set()
        await hooks.close()


EXIT_WHILE_A_MOUNT_HANGS = """
import asyncio, pathlib, threading
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import Hooks

hangs = threading.Event()

def inspect(directory, name):
    hangs.set()
    threading.Event().wait()

async def main():
    hooks = Hooks(pathlib.Path("/hooks"), ChildProcesses(), inspect)
    hooks.start()
    await asyncio.to_thread(hangs.wait)
    await hooks.close()

asyncio.run(main())
"""


def test_hook_on_a_hung_file_system_does_not_prevent_the_exit() -> None:
    subprocess.run([sys.executable, "-c", EXIT_WHILE_A_MOUNT_HANGS], timeout=30, check=True)
