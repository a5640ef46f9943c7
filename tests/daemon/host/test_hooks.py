"""Hooks: which are run, their environment, order and time limit; run by the daemon or by the host's systemd."""

from __future__ import annotations

import asyncio
import errno
import itertools
import json
import os
import re
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from unittest import mock

import pytest
from dbus_fast.aio import MessageBus

import virtual_time
from daemon.support import values
from daemon.support.hook_members import Cluster
from daemon.support.hosts import Host
from daemon.support.observing import calling_threads, instances
from testbed.lan.waiting import until
from vyos_agent import syscalls
from vyos_agent.core.effects import Acquired, Offer, Prepare
from vyos_agent.daemon.components.component import DuplicateAddress
from vyos_agent.daemon.host import acquire_repeats
from vyos_agent.daemon.host import hooks as module
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_agent.daemon.host.services import HostServices
from vyos_api.agent.node_config import Address
from vyos_api.states import HookEvent, Reason, State

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="hooks must belong to root")

SHARED = Address("192.168.0.123", 24, "eth0")
RECORD = """#!/usr/bin/python3
import json, os, sys
with open({log!r}, "a") as log:
    print(json.dumps([sys.argv[1:], dict(os.environ)]), file=log)
"""


class Desk:
    """A directory of hooks, and the output that they wrote."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory / "hooks"
        self.directory.mkdir()
        self.log = directory / "log"

    def write(self, event: HookEvent, text: str = RECORD, mode: int = 0o755) -> Path:
        path = self.directory / event
        path.write_text(text.format(log=str(self.log)))
        path.chmod(mode)
        return path

    def calls(self) -> list[tuple[list[str], dict[str, str]]]:
        lines = self.log.read_text().splitlines() if self.log.exists() else []
        return [(record[0], record[1]) for record in map(json.loads, lines)]

    def events(self) -> list[str]:
        return [argv[0] for argv, _ in self.calls()]


@pytest.fixture(autouse=True)
def generous_time_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give hooks more time than a busy machine needs to start a process."""
    monkeypatch.setattr(module, "BEFORE_S", 30.0)
    monkeypatch.setattr(module, "HOOK_S", 30.0)
    monkeypatch.setattr(module, "CONTENDED_S", 30.0)


@pytest.fixture
def desk(tmp_path: Path) -> Desk:
    return Desk(tmp_path)


@pytest.fixture
async def hooks(desk: Desk) -> AsyncIterator[Hooks]:
    made = Hooks(desk.directory, ChildProcesses())
    yield made
    await made.close()


def call(event: HookEvent = HookEvent.ACQUIRE, group: str = "cluster", **facts: str) -> HookCall:
    return HookCall(event, "edge", group, facts)


async def test_hook_gets_documented_arguments_and_environment(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SECRET", "x")
    desk.write(HookEvent.ACQUIRE)
    await hooks.call(call(ADDRESSES="a; rm -rf / $(b)", EPOCH="7"))
    ((argv, environment),) = desk.calls()
    assert argv == ["acquire", "edge", "cluster"]
    environment.pop("LC_CTYPE", None)  # set by Python itself (PEP 538)
    assert environment == {
        "PATH": module.PATH,
        "HOME": "/root",
        "USER": "root",
        "LOGNAME": "root",
        "VYOS_CLUSTER_EVENT": "acquire",
        "VYOS_CLUSTER_CLUSTER": "edge",
        "VYOS_CLUSTER_GROUP": "cluster",
        "VYOS_CLUSTER_ADDRESSES": "a; rm -rf / $(b)",
        "VYOS_CLUSTER_EPOCH": "7",
    }


async def test_missing_hook_is_ignored(desk: Desk, hooks: Hooks) -> None:
    await hooks.scan()
    assert not hooks.delays_addresses
    await hooks.call(call(HookEvent.RELEASE))
    await Hooks(None, ChildProcesses()).call(call())
    assert desk.calls() == []


@pytest.mark.threat("LOCAL-4")
@pytest.mark.parametrize("mode", [0o775, 0o757, 0o644])
async def test_hook_writable_by_others_is_not_run(
    desk: Desk, hooks: Hooks, mode: int, caplog: pytest.LogCaptureFixture
) -> None:
    desk.write(HookEvent.ACQUIRE, mode=mode)
    await hooks.call(call())
    await hooks.call(call())
    assert desk.calls() == []
    assert caplog.text.count(str(desk.directory)) == 1


@pytest.mark.threat("LOCAL-4")
@pytest.mark.root("a second user")
async def test_hook_that_does_not_belong_to_root_is_not_run(
    desk: Desk, hooks: Hooks, caplog: pytest.LogCaptureFixture
) -> None:
    os.chown(desk.write(HookEvent.ACQUIRE), 65534, 65534)
    await hooks.call(call())
    assert desk.calls() == []
    assert str(desk.directory) in caplog.text


@pytest.mark.threat("LOCAL-4")
@pytest.mark.parametrize(
    ("owner", "mode"), [(0, 0o757), (0, 0o775), pytest.param(65534, 0o755, marks=pytest.mark.root("a second user"))]
)
async def test_nothing_is_run_from_a_directory_that_another_user_can_change(
    desk: Desk, hooks: Hooks, owner: int, mode: int
) -> None:
    script = desk.write(HookEvent.ACQUIRE)
    desk.directory.chmod(mode)
    os.chown(desk.directory, owner, owner)
    assert await hooks.call(call()) is None
    assert await hooks.check(script.name, 30, call())
    assert desk.calls() == []


async def test_hooks_of_one_group_run_sequentially(desk: Desk, hooks: Hooks) -> None:
    """The hooks of one group run one after the other. Those of two groups run at the same time: each waits for both."""
    there = desk.directory.parent
    both = f"touch {there}/$3; until [ -e {there}/cluster ] && [ -e {there}/other ]; do sleep 0.01; done"
    report = "echo '[[\"'$1-$3'\"], {{}}]' >> {log}\n"
    desk.write(HookEvent.ACQUIRE, f"#!/bin/sh\n{both}\n{report}")
    desk.write(HookEvent.RELEASE, f"#!/bin/sh\n{report}")
    await asyncio.gather(
        hooks.call(call(HookEvent.ACQUIRE)),
        hooks.call(call(HookEvent.RELEASE)),
        hooks.call(call(HookEvent.ACQUIRE, "other")),
    )
    events = desk.events()
    assert events.index("acquire-cluster") < events.index("release-cluster")
    assert sorted(events) == ["acquire-cluster", "acquire-other", "release-cluster"]


async def test_hook_is_killed_with_its_child_processes(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(module, "HOOK_S", 0.3)
    desk.write(HookEvent.ACQUIRE, "#!/bin/sh\ntrap '' TERM\nsleep 4711 &\nsetsid sleep 4711 &\nwait\nsleep 4711\n")
    await hooks.call(call())
    assert "0.3 s" in caplog.text
    await until(lambda: not sleepers())


def sleepers() -> list[str]:
    processes = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if path.read_bytes() == b"sleep\x004711\x00":
                processes.append(str(path))
        except OSError:
            continue
    return processes


async def test_hook_whose_end_cannot_be_noticed_is_killed(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(pid: int) -> int:
        started.append(pid)
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    started: list[int] = []
    monkeypatch.setattr(syscalls, "pidfd_open", full)
    problem = await ChildProcesses().run(["/bin/sleep", "600"], {}, 30)
    assert os.strerror(errno.EMFILE) in problem
    await until(lambda: not os.path.exists(f"/proc/{started[0]}"))


async def test_hook_output_and_exit_code_are_logged(desk: Desk, hooks: Hooks, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    desk.write(HookEvent.ACQUIRE, "#!/bin/sh\nhead -c 100000 /dev/zero | tr '\\0' x\necho to the log\nexit 3\n")
    await hooks.call(call())
    assert "to the log" in caplog.text
    assert "exit code 3" in caplog.text
    assert len(caplog.text) < 20_000
    desk.write(HookEvent.RELEASE, "#!/no/such/interpreter")
    await hooks.call(call(HookEvent.RELEASE))
    assert "/no/such/interpreter" in caplog.text


async def test_output_of_a_check_is_logged_only_when_it_starts_to_fail(
    desk: Desk, hooks: Hooks, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    for run, exit_code in enumerate((0, 1, 1, 0, 1)):
        script = desk.write(HookEvent.ACQUIRE, f"#!/bin/sh\necho password{run} >&2\nexit {exit_code}\n")
        assert "password" not in str(await hooks.check(script.name, 30, call()))
    assert re.findall(r"password\d", caplog.text) == ["password1", "password4"]


@pytest.mark.root("a second user")
async def test_script_needs_no_shebang_and_may_write_to_stderr_as_another_user(desk: Desk, hooks: Hooks) -> None:
    desk.write(HookEvent.ACQUIRE, "setpriv --reuid=65534 sh -c 'echo fine > /dev/stderr'\n")
    assert await hooks.call(call()) == ""


async def test_hook_is_started_outside_the_event_loop(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Loading an executable from a slow disk takes seconds, and must not delay heartbeats."""
    starters = calling_threads(monkeypatch, subprocess, "Popen")
    desk.write(HookEvent.ACQUIRE)
    await hooks.call(call())
    assert desk.events() == ["acquire"]
    assert starters
    assert threading.current_thread() not in starters


async def test_internal_error_stops_no_later_hook(desk: Desk, caplog: pytest.LogCaptureFixture) -> None:
    class Broken(ChildProcesses):
        async def run_hook(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
            raise ZeroDivisionError

    desk.write(HookEvent.ACQUIRE)
    hooks = Hooks(desk.directory, Broken())
    for _ in range(2):
        await asyncio.wait_for(hooks.call(call()), 10)
    assert caplog.text.count("hook acquire cannot be run") == 2
    await hooks.close()


async def test_group_that_moves_faster_than_its_hooks(desk: Desk, hooks: Hooks) -> None:
    desk.write(HookEvent.ACQUIRE, "#!/bin/sh\nsleep 0.01\necho '[[\"'$1'\"], {{}}]' >> {log}\n")
    calls = [hooks.call(call()) for _ in range(3 * module.QUEUE_MAX)]
    await asyncio.gather(*calls)
    assert module.QUEUE_MAX <= len(desk.events()) <= module.QUEUE_MAX + 1


async def test_slow_disk_does_not_block_the_event_loop(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A slow disk does not block the event loop, which sends the heartbeats."""
    desk.write(HookEvent.BEFORE_ACQUIRE)
    await hooks.scan()
    readers = calling_threads(monkeypatch, Path, "stat")
    await hooks.scan()
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    await until(lambda: cluster.may_add_addresses)
    assert readers
    assert threading.current_thread() not in readers
    assert desk.events() == ["before-acquire"]


async def test_new_hook_is_found(desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "SCAN_S", 0.01)
    hooks.start()
    path = desk.write(HookEvent.BEFORE_ACQUIRE)
    await until(lambda: hooks.delays_addresses)
    path.unlink()
    await until(lambda: not hooks.delays_addresses)


def test_scans_go_on_after_an_exception(tmp_path: Path) -> None:
    inspect = mock.Mock(side_effect=KeyError)

    async def main() -> None:
        hooks = Hooks(tmp_path, mock.Mock(), inspect)
        hooks.start()
        await asyncio.sleep(0.5)
        inspect.side_effect = None
        inspect.return_value = mock.Mock(refusal="")
        await asyncio.sleep(60)
        await hooks.close()
        assert hooks.delays_addresses

    virtual_time.run(main())


# -- hooks of group moves


async def test_addresses_wait_for_the_before_acquire_hook(desk: Desk, hooks: Hooks) -> None:
    desk.write(HookEvent.BEFORE_ACQUIRE, RECORD + "import time; time.sleep(0.2)\n")
    desk.write(HookEvent.ACQUIRE)
    await hooks.scan()
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    assert not cluster.may_add_addresses
    await until(lambda: cluster.may_add_addresses)
    assert desk.events() == ["before-acquire"]
    cluster.moves.perform(Acquired("cluster"), 0)
    await until(lambda: desk.events() == ["before-acquire", "acquire"])
    _, environment = desk.calls()[0]
    assert environment["VYOS_CLUSTER_ADDRESSES"] == "192.168.0.123/24/eth0"
    assert environment["VYOS_CLUSTER_REASON"] == "PeerDead"
    assert (environment["VYOS_CLUSTER_NODE"], environment["VYOS_CLUSTER_PEER"]) == ("r1", "r2")


async def test_addresses_wait_only_until_the_hooks_time_limit(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "BEFORE_S", 0.2)
    desk.write(HookEvent.BEFORE_ACQUIRE, "#!/bin/sh\nsleep 1000\n")
    await hooks.scan()
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    await until(lambda: cluster.may_add_addresses)


async def test_addresses_do_not_wait_longer_for_a_queued_hook(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "BEFORE_S", 0.2)
    end = desk.directory.parent / "end"
    desk.write(HookEvent.RELEASE, f"#!/bin/sh\nuntil [ -e {end} ]; do sleep 0.01; done\n")
    desk.write(HookEvent.BEFORE_ACQUIRE)
    await hooks.scan()
    cluster = Cluster(hooks)
    cluster.decided(State.OWNER, State.YIELDING)
    cluster.decided(State.STANDBY, State.OWNER)
    await until(lambda: cluster.may_add_addresses)
    assert desk.events() == [], "the hook of the claim must still wait"
    monkeypatch.setattr(module, "BEFORE_S", 30.0)
    end.touch()
    await until(lambda: desk.events() == ["before-acquire"])


@pytest.mark.parametrize("claimed", [True, False], ids=["claimed", "cancelled"])
async def test_before_acquire_of_a_planned_move_is_followed_by_acquire_or_release(
    desk: Desk, hooks: Hooks, claimed: bool
) -> None:
    for event in HookEvent:
        desk.write(event)
    await hooks.scan()
    cluster = Cluster(hooks)
    cluster.moves.perform(Prepare({"cluster": Offer(7, Reason.FAILBACK, "r2")}), 0)
    await until(lambda: cluster.may_add_addresses)
    if claimed:
        cluster.decided(State.STANDBY, State.OWNER, reason=Reason.FAILBACK)
    cluster.moves.perform(Prepare({}), 0)
    if claimed:
        cluster.moves.perform(Acquired("cluster"), 0)
    assert cluster.may_add_addresses is claimed, "the next move must run the hook again"
    await until(lambda: desk.events() == ["before-acquire", "acquire" if claimed else "release"])
    assert desk.calls()[1][1]["VYOS_CLUSTER_REASON"] == ("Failback" if claimed else "Cancelled")


async def test_addresses_do_not_wait_without_a_before_acquire_hook(desk: Desk, hooks: Hooks) -> None:
    desk.write(HookEvent.ACQUIRE, "#!/bin/sh\nsleep 0.2\n")
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    assert cluster.may_add_addresses


async def test_release_kills_a_slow_acquire(desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acquire_repeats, "PROMPT_S", 0)  # the age at which acquire is killed after a release
    monkeypatch.setattr(module, "HOOK_S", 600)
    desk.write(HookEvent.ACQUIRE, RECORD + "import time; time.sleep(100)\n")
    desk.write(HookEvent.RELEASE)
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    cluster.moves.perform(Acquired("cluster"), 0)
    await until(lambda: desk.events() == ["acquire"])
    cluster.decided(State.OWNER, State.YIELDING)
    await until(lambda: desk.events() == ["acquire", "release"])


@pytest.mark.parametrize("exit_code", [0, 1])
async def test_queued_acquire_learns_whether_the_previous_one_failed(desk: Desk, hooks: Hooks, exit_code: int) -> None:
    desk.write(HookEvent.ACQUIRE, RECORD + f"sys.exit({exit_code})\n")
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    for _ in range(2):
        cluster.moves.perform(Acquired("cluster"), 0)
    await until(lambda: len(desk.calls()) == 2)
    assert desk.calls()[1][1]["VYOS_CLUSTER_RETRY"] == str(exit_code)


async def test_adopted_addresses_do_not_wait_for_a_hook(desk: Desk, hooks: Hooks) -> None:
    desk.write(HookEvent.BEFORE_ACQUIRE)
    desk.write(HookEvent.ACQUIRE)
    await hooks.scan()
    cluster = Cluster(hooks)
    cluster.decided(State.LISTENING, State.OWNER, reason=Reason.ADOPTED)
    assert not cluster.moves.unprepared()
    cluster.moves.perform(Acquired("cluster"), 0)
    await until(lambda: desk.events() == ["acquire"])


async def test_standby_runs_at_the_start_and_not_after_a_stall(desk: Desk, hooks: Hooks) -> None:
    for event in HookEvent:
        desk.write(event)
    cluster = Cluster(hooks)
    for before, after in itertools.pairwise((State.LISTENING, State.STANDBY, State.LISTENING, State.STANDBY)):
        cluster.decided(before, after)
    cluster.moves.observe(DuplicateAddress(SHARED, bytes(6)))
    await until(lambda: "conflict" in desk.events())
    assert desk.events() == ["standby", "conflict"]


async def test_change_between_owning_states_runs_no_hook(desk: Desk, hooks: Hooks) -> None:
    for event in HookEvent:
        desk.write(event)
    cluster = Cluster(hooks)
    for before, after in (
        (State.OWNER, State.ASKING),
        (State.SUSPENDED, State.OWNER),
    ):
        cluster.decided(before, after)
    cluster.moves.observe(DuplicateAddress(SHARED, bytes.fromhex("0200000000ff")))
    await until(lambda: desk.events() == ["conflict"])
    assert desk.calls()[0][1]["VYOS_CLUSTER_MAC"] == "02:00:00:00:00:ff"


# -- hooks that the host's systemd runs


@pytest.fixture
async def by_host(desk: Desk, host: Host) -> AsyncIterator[Hooks]:
    services = HostServices(address=host.address)
    services.connection()
    made = Hooks(desk.directory, services)
    await services.connection().tried()
    yield made
    await made.close()
    await services.close()


@pytest.mark.netns
async def test_host_systemd_runs_the_hook(
    desk: Desk, by_host: Hooks, host: Host, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    desk.write(HookEvent.ACQUIRE)
    desk.write(HookEvent.RELEASE, "#!/bin/sh\nexit 7\n")
    desk.write(HookEvent.CONFLICT, "#!/bin/sh\ntrap '' TERM\nsleep 4712\n")
    await by_host.call(call(ADDRESSES="a b; c"))
    ((argv, environment),) = desk.calls()
    assert argv == ["acquire", "edge", "cluster"]
    assert environment["VYOS_CLUSTER_ADDRESSES"] == "a b; c"
    await by_host.call(call(HookEvent.RELEASE))
    assert "hook release: exit code 7" in caplog.text
    monkeypatch.setattr(module, "HOOK_S", 0.5)
    await by_host.call(call(HookEvent.CONFLICT))
    assert "0.5 s" in caplog.text
    await until(lambda: not hook_units(host))


@pytest.mark.netns
async def test_host_systemd_gets_the_timeouts_of_hooks_and_checks(desk: Desk, by_host: Hooks, host: Host) -> None:
    """systemd kills them, so its setting is what counts, and not the time that our message names."""
    desk.write(HookEvent.ACQUIRE, SLOW)
    results = asyncio.gather(by_host.call(call()), by_host.check(HookEvent.ACQUIRE, 25, call(group="other")))

    def timeouts() -> list[str]:
        return [host.ctl("show", "-P", "TimeoutStartUSec", f"vyos-cluster-{kind}-*") for kind in ("hook", "check")]

    await until(lambda: all(timeouts()))
    assert timeouts() == ["30s", "25s"], "the fixture generous_time_limits has set the first"
    desk.log.with_suffix(".go").touch()
    assert await results == ["", ""]


def hook_units(host: Host) -> str:
    return host.ctl("list-units", "--all", "--plain", "--no-legend", "vyos-cluster-hook-*")


@pytest.mark.netns
async def test_first_hook_waits_for_the_connection_to_systemd(
    desk: Desk, host: Host, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The first hook waits for the connection to systemd, which a daemon without host services opens only then."""
    buses = instances(monkeypatch, MessageBus)
    desk.write(HookEvent.ACQUIRE)
    services = HostServices(address=host.address)
    made = Hooks(desk.directory, services)
    try:
        await made.call(call())
        assert desk.events() == ["acquire"]
        (bus,) = buses
        bus.disconnect()  # as after a restart of dbus
        await bus.wait_for_disconnect()
        await until(lambda: "the bus closed the connection" in caplog.text)
        await made.call(call())
        assert desk.events() == ["acquire", "acquire"]
    finally:
        await made.close()
        await services.close()


@pytest.mark.netns
async def test_systemd_passes_arguments_unchanged(desk: Desk, host: Host) -> None:
    """systemd passes each argument unchanged, including special characters.

    An nftables ruleset is one such argument.
    """
    path = desk.write(HookEvent.ACQUIRE)
    services = HostServices(address=host.address)
    services.connection()
    await services.connection().tried()
    words = ["table netdev x { set a { type ipv4_addr; }; }", "$HOME ${PATH} %n %% \\x41 'a' \"b\"", "", "a\nb"]
    assert await services.run([str(path), *words], {"VYOS_A": "$HOME %n ; 'x' \"y\""}, 30) == ""
    ((argv, environment),) = desk.calls()
    assert argv == words
    assert environment["VYOS_A"] == "$HOME %n ; 'x' \"y\""
    await services.close()


@pytest.mark.netns
async def test_unreachable_systemd_is_reported(desk: Desk, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    desk.write(HookEvent.ACQUIRE)
    services = HostServices(address=f"unix:path={tmp_path}/nothing")
    made = Hooks(desk.directory, services)
    await made.call(call())
    assert "systemd cannot be reached" in caplog.text
    await services.close()


async def test_release_of_a_removed_group_names_its_former_addresses(desk: Desk, hooks: Hooks) -> None:
    desk.write(HookEvent.RELEASE)
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    cluster.desired = values.desired("r1", values.group("renamed"))
    cluster.moves.configure()
    cluster.decided(State.OWNER, State.YIELDING, reason=Reason.REMOVED)
    await until(lambda: desk.events() == ["release"])
    assert desk.calls()[0][1]["VYOS_CLUSTER_ADDRESSES"] == SHARED.text


# -- slow hooks and background jobs, with both executors

AWAIT_GO = "timeout 30 sh -c 'until [ -e {log}.go ]; do sleep 0.01; done'"
SLOW = f"#!/bin/sh\ntouch {{log}}.began\n{AWAIT_GO}\n"
HUNG = "#!/bin/sh\nexec 9> {log}.lock\nflock 9\nsleep 60 &\nsetsid sleep 60 &\ntouch {log}.began\nwait\n"
WITH_JOB = f"#!/bin/sh\n({AWAIT_GO} && head -c 300000 /dev/zero && echo >&2 && touch {{log}}.written) &\n"
"""The job writes more than a pipe holds."""


@pytest.fixture(params=["hooks", pytest.param("by_host", marks=pytest.mark.netns)])
def either(request: pytest.FixtureRequest) -> Hooks:
    made: Hooks = request.getfixturevalue(request.param)
    return made


@pytest.mark.parametrize("contender", ["hook", "late hook", "exit"])
async def test_slow_hook_is_killed_with_its_children_when_something_waits(
    desk: Desk, either: Hooks, monkeypatch: pytest.MonkeyPatch, contender: str
) -> None:
    monkeypatch.setattr(module, "HOOK_S", 600)
    monkeypatch.setattr(module, "CONTENDED_S", 0.2)
    desk.write(HookEvent.STANDBY, HUNG)
    desk.write(HookEvent.ACQUIRE, "#!/bin/sh\nflock --wait 10 {log}.lock true\n")
    slow = either.call(call(HookEvent.STANDBY))
    await until(desk.log.with_suffix(".began").exists)
    if contender == "late hook":
        await asyncio.sleep(2 * module.CONTENDED_S)
    if contender == "exit":
        await asyncio.wait_for(either.close(), 20)
    else:
        assert await asyncio.wait_for(either.call(call()), 20) == ""
        assert HookEvent.ACQUIRE in str(slow.result())
    assert lock_is_released(desk)


def lock_is_released(desk: Desk) -> bool:
    """Return whether all processes end that have inherited the lock of a script."""
    return subprocess.call(["flock", "--wait", "10", desk.log.with_suffix(".lock"), "true"]) == 0


async def test_slow_hook_is_left_alone_while_no_hook_of_its_group_waits(
    desk: Desk, either: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "CONTENDED_S", 0.05)
    desk.write(HookEvent.STANDBY, SLOW)
    desk.write(HookEvent.ACQUIRE)
    slow = either.call(call(HookEvent.STANDBY))
    either.call(call()).cancel()
    assert await either.call(call(HookEvent.CONFLICT)) is None, "there is no such hook"
    assert await either.call(call(group="other")) == ""
    desk.log.with_suffix(".go").touch()
    assert await slow == ""


@pytest.mark.threat("LAN-10")
async def test_waiting_conflict_hook_shortens_no_hook(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Any host on the LAN can cause that event."""
    monkeypatch.setattr(module, "CONTENDED_S", 0.05)
    desk.write(HookEvent.ACQUIRE, SLOW)
    desk.write(HookEvent.CONFLICT)
    slow = hooks.call(call())
    conflict = hooks.call(call(HookEvent.CONFLICT))
    await until(desk.log.with_suffix(".began").exists)
    await asyncio.sleep(4 * module.POLL_S)
    assert desk.events() == [], "the hooks of a group run one at a time"
    desk.log.with_suffix(".go").touch()
    assert await slow == ""
    assert await conflict == ""


@pytest.mark.threat("LAN-10")
@pytest.mark.parametrize("running", [HookEvent.ACQUIRE, HookEvent.CONFLICT])
async def test_other_hook_goes_before_a_flood_of_conflicts_and_shortens_the_running_one(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch, running: HookEvent
) -> None:
    monkeypatch.setattr(module, "HOOK_S", 600)
    monkeypatch.setattr(module, "CONTENDED_S", 1.0)
    monkeypatch.setattr(module, "QUEUE_MAX", 2)
    desk.write(running, HUNG)
    hung = hooks.call(call(running))
    await until(desk.log.with_suffix(".began").exists)
    (desk.directory / running).unlink()  # the shell keeps reading the old file
    desk.write(HookEvent.CONFLICT)
    desk.write(HookEvent.RELEASE)

    earlier = [hooks.call(call(HookEvent.CONFLICT, ADDRESS=f"192.0.2.{host}")) for host in (1, 2, 3)]
    release = hooks.call(call(HookEvent.RELEASE))
    later = [hooks.call(call(HookEvent.CONFLICT, ADDRESS=f"192.0.2.{host}")) for host in (4, 5, 6)]
    await asyncio.wait_for(asyncio.gather(*earlier, release, *later), 20)
    assert desk.events() == ["release", "conflict", "conflict"]
    assert HookEvent.RELEASE in str(hung.result())


async def test_only_the_newest_conflict_of_each_address_waits(desk: Desk, hooks: Hooks) -> None:
    desk.write(HookEvent.CONFLICT)
    conflicts = [("192.0.2.1", "a"), ("192.0.2.2", "b"), ("192.0.2.1", "c"), ("192.0.2.1", "d")]
    await asyncio.gather(*(hooks.call(call(HookEvent.CONFLICT, ADDRESS=ip, MAC=mac)) for ip, mac in conflicts))
    assert [environment["VYOS_CLUSTER_MAC"] for _, environment in desk.calls()] == ["d", "b"]


@pytest.mark.parametrize(
    ("after", "expected"), [(State.YIELDING, ["release", "conflict"]), (State.ASKING, ["conflict", "conflict"])]
)
async def test_waiting_conflicts_are_dropped_when_the_group_is_lost(
    desk: Desk, hooks: Hooks, after: State, expected: list[str]
) -> None:
    desk.write(HookEvent.CONFLICT)
    desk.write(HookEvent.RELEASE)
    cluster = Cluster(hooks)
    cluster.decided(State.STANDBY, State.OWNER)
    cluster.moves.observe(DuplicateAddress(SHARED, bytes(6)))
    cluster.decided(State.OWNER, after)
    await hooks.call(call(HookEvent.CONFLICT, ADDRESS="the last in the queue"))
    assert desk.events() == expected


async def test_slow_reacquire_is_left_alone_because_no_hook_waits_for_it(
    desk: Desk, hooks: Hooks, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The daemon starts reacquire with `Hooks.run`, which bypasses the group's queue that `Hooks.call` uses."""
    monkeypatch.setattr(module, "CONTENDED_S", 0.05)
    desk.write(HookEvent.REACQUIRE, SLOW)
    desk.write(HookEvent.CONFLICT, "#!/bin/sh\nsleep 0.2\ntouch {log}.go\n")
    results = await asyncio.gather(hooks.run(call(HookEvent.REACQUIRE)), hooks.call(call(HookEvent.CONFLICT)))
    assert list(results) == ["", ""]


@pytest.mark.parametrize("exit_code", [0, 3])
async def test_background_job_outlives_its_hook_and_the_kill_of_the_next(
    desk: Desk, either: Hooks, exit_code: int
) -> None:
    desk.write(HookEvent.ACQUIRE, f"{WITH_JOB}exit {exit_code}\n")
    assert bool(await either.call(call())) == bool(exit_code)
    desk.write(HookEvent.ACQUIRE, HUNG)
    hung = either.call(call())
    await until(desk.log.with_suffix(".began").exists)
    hung.cancel()
    await either.close()
    assert lock_is_released(desk)
    desk.log.with_suffix(".go").touch()
    await until(desk.log.with_suffix(".written").exists)


async def test_background_job_of_a_check_is_killed(desk: Desk, either: Hooks) -> None:
    script = desk.write(HookEvent.ACQUIRE, "#!/bin/sh\nexec 9> {log}.lock\nflock 9\nsleep 30 &\n")
    await either.check(script.name, 30, call())
    assert lock_is_released(desk)


async def test_background_job_can_write_after_the_daemon_has_exited(desk: Desk) -> None:
    script = desk.write(HookEvent.ACQUIRE, WITH_JOB)
    program = (
        f"from {ChildProcesses.__module__} import *; asyncio.run(ChildProcesses().run_hook(['{script}'], {{}}, 30))"
    )
    await asyncio.to_thread(subprocess.check_call, [sys.executable, "-c", program])
    desk.log.with_suffix(".go").touch()
    await until(desk.log.with_suffix(".written").exists)


@pytest.mark.netns
async def test_unit_of_ended_jobs_is_removed_after_the_next_hook(desk: Desk, by_host: Hooks, host: Host) -> None:
    desk.write(HookEvent.ACQUIRE, WITH_JOB)
    desk.write(HookEvent.RELEASE)
    await by_host.call(call())
    assert hook_units(host)
    desk.log.with_suffix(".go").touch()
    await until(desk.log.with_suffix(".written").exists)
    await by_host.call(call(HookEvent.RELEASE))
    await until(lambda: not hook_units(host))


@pytest.mark.netns
async def test_slow_hook_outlasts_a_restart_of_systemd(desk: Desk, by_host: Hooks, host: Host) -> None:
    desk.write(HookEvent.ACQUIRE, f"{SLOW}exit 7\n")
    slow = by_host.call(call())
    await until(desk.log.with_suffix(".began").exists)
    await asyncio.to_thread(host.slowly, "daemon-reexec", 0.6)  # the restart takes at least 0.6 s
    desk.log.with_suffix(".go").touch()
    assert await slow == "exit code 7"
