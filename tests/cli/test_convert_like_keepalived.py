"""After `convert`, the scripts that keepalived ran still run as the same users, and no others run.

One table says what runs for each keepalived.conf. The fast test reads the files that `convert` writes. The long test
shows that the table is right: it runs the real keepalived, and then those files. Two such tests also show which
processes are found, and which weights let a router become the master.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.converting import accepted, pair
from daemon.support.keepalived_conf import block
from testbed.lan.routers import START_S, lan
from testbed.lan.waiting import wait
from testbed.programs import packages
from testbed.programs.keepalived import pid_options


def users(*lines: str) -> str:
    return block("global_defs", *(f"script_user {line}" for line in lines))


def script(program: str = "a", *options: str, name: str = "s") -> str:
    return block(f"vrrp_script {name}", f"script ${{DIR}}/{program}", *options)


def instance(*options: str) -> str:
    basics = ("interface eth0", "virtual_router_id 1", "version 3", "advert_int 0.1", "priority 150")
    return block("vrrp_instance V", *basics, block("virtual_ipaddress", "192.168.0.101/24"), *options)


def sync_group(*options: str) -> str:
    return block("vrrp_sync_group G", block("group", "V"), *options)


def file(name: str, keyword: str = "track_file") -> str:
    """Return a tracked file. The file `fault` contains 1, so the router does not become master, and `ok` contains 0."""
    return block(f"{keyword} f", f"file ${{DIR}}/{name}", "weight 0")


TRACK = block("track_script", "s")
TRACK_FILE = block("track_file", "f")
NOTIFY = "notify_master ${DIR}/n"
BOTH = script() + instance(TRACK, NOTIFY)
SECURITY = block("global_defs", "enable_script_security")
NOBODY = users("nobody")
INCLUDED = {"user.conf": users("daemon"), "script.conf": script(), "executable.conf": users("root") + script("b")}


@dataclasses.dataclass(frozen=True)
class Case:
    """A keepalived.conf, and what runs on a router that starts with it."""

    text: str
    runs: str
    """Words of the form PROGRAM=USER, or PROGRAM=USER:GROUP if that is not the user's own group."""
    ignored_line: str = ""
    """The text of a line that keepalived ignores, and about which there must be a note."""


CASES = {
    "script_user above": Case(NOBODY + BOTH, "a=nobody n=nobody"),
    "script_user below": Case(BOTH + NOBODY, "a=nobody n=nobody"),
    "root above, nobody below": Case(users("root") + BOTH + NOBODY, "a=nobody n=nobody"),
    "nobody above, root below": Case(NOBODY + BOTH + users("root"), "a=root n=root"),
    "script_user between": Case(NOBODY + script() + users("daemon") + instance(TRACK, NOTIFY), "a=daemon n=daemon"),
    "twice in one block": Case(users("root", "nobody") + BOTH, "a=nobody n=nobody"),
    "on one line": Case(NOBODY + BOTH + "global_defs { script_user daemon }\n", "a=daemon n=daemon"),
    "the last has no group": Case(users("daemon bin") + BOTH + NOBODY, "a=nobody n=nobody"),
    "the last has no user": Case(NOBODY + BOTH + users(""), "a=nobody n=nobody"),
    "root with another group": Case(users("root bin") + BOTH, "a=root:bin n=root:bin"),
    "security first": Case(SECURITY + users("daemon") + BOTH + NOBODY, "a=nobody n=nobody"),
    "security and script_user last": Case(BOTH + SECURITY + NOBODY, "a=nobody n=nobody"),
    "script_user included below": Case(NOBODY + BOTH + "include user.conf\n", "a=daemon n=daemon"),
    "own users": Case(
        NOBODY + script("a", "user root", "user daemon bin") + instance(TRACK, f"{NOTIFY} bin") + users("root"),
        "a=daemon:bin n=bin",
    ),
    "sync group": Case(users("root") + script() + sync_group(TRACK, NOTIFY) + instance() + NOBODY, "a=nobody n=nobody"),
    # The instance tracks the script: keepalived 2.2.7 would still run one that this sync group tracks, but 2.3.3 not
    "second list of members": Case(
        NOBODY + script() + sync_group("group { W }", NOTIFY) + instance(TRACK), "a=nobody", "group { W }"
    ),
    "numeric user": Case(NOBODY + script("a", "user 0") + instance(TRACK, NOTIFY), "n=nobody", "vrrp_script s {"),
    "numeric group": Case(NOBODY + script() + instance(TRACK, f"{NOTIFY} bin 2"), "a=nobody", f"{NOTIFY} bin 2"),
    "numeric script_user, then a valid one": Case(users("1", "nobody") + BOTH, "", NOTIFY),
    "second notify": Case(NOBODY + instance(NOTIFY, "notify_master ${DIR}/b"), "n=nobody", "notify_master ${DIR}/b"),
    "script below the instance": Case(NOBODY + instance(TRACK, NOTIFY) + script(), "n=nobody", "s"),
    "script below the sync group": Case(NOBODY + sync_group(TRACK) + script() + instance(), "", "s"),
    "script between the instance and the sync group": Case(
        NOBODY + instance() + script() + sync_group(TRACK), "a=nobody"
    ),
    "script included above": Case(NOBODY + "include script.conf\n" + instance(TRACK), "a=nobody"),
    "script included below": Case(NOBODY + instance(TRACK) + "include script.conf\n", "", "s"),
    "executable include": Case(
        NOBODY + "include executable.conf\n" + BOTH, "a=nobody n=nobody", "include executable.conf"
    ),
    "include with braces": Case(NOBODY + "include {user,script}.conf\n" + instance(TRACK), "a=daemon"),
    "include in quotes": Case(NOBODY + BOTH + 'include "user.conf"\n', "a=nobody n=nobody", 'include "user.conf"'),
    "unknown keyword": Case(NOBODY + script() + instance(TRACK, "Notify ${DIR}/n"), "a=nobody", "Notify ${DIR}/n"),
    "joined lines": Case(NOBODY + script() + instance(TRACK, f"debug 1 {NOTIFY}"), "a=nobody", f"debug 1 {NOTIFY}"),
    "shell builtin": Case(
        NOBODY + block("vrrp_script s", 'script "exit 1"') + instance(TRACK, NOTIFY), "n=nobody", 'script "exit 1"'
    ),
    "script that nothing tracks": Case(NOBODY + script() + instance(), "", "vrrp_script s {"),
    "two scripts of one name": Case(
        NOBODY + script() + script("b", name="s ") + instance(TRACK), "a=nobody", "vrrp_script s  {"
    ),
    "the first has no command": Case(NOBODY + block("vrrp_script s", "interval 1") + BOTH, "a=nobody n=nobody"),
    "the first has a numeric user": Case(NOBODY + script("b", "user 1") + BOTH, "a=nobody n=nobody"),
    "two commands": Case(NOBODY + script("b", "script ${DIR}/a") + instance(TRACK), "a=nobody"),
    "two names in one line": Case(
        NOBODY + script() + script("b", name="t") + instance(block("track_script", "s t")), "", "s t"
    ),
    "tracked twice": Case(
        NOBODY + script() + instance(TRACK, block("track_script", "s weight 5")), "a=nobody", "s weight 5"
    ),
    "file above": Case(NOBODY + file("fault") + instance(TRACK_FILE, NOTIFY), ""),
    "file below": Case(NOBODY + instance(TRACK_FILE, NOTIFY) + file("fault"), "n=nobody", "f"),
    "file below the sync group": Case(
        NOBODY + sync_group(TRACK_FILE) + file("fault", "vrrp_track_file") + instance(NOTIFY), "n=nobody", "f"
    ),
    "two files of one name": Case(
        NOBODY + file("ok", "vrrp_track_file") + file("fault") + instance(TRACK_FILE, NOTIFY),
        "n=nobody",
        "track_file f {",
    ),
    "two paths of one file": Case(
        NOBODY + file("ok").replace("weight", "file ${DIR}/fault\nweight") + instance(TRACK_FILE, NOTIFY), "n=nobody"
    ),
    "process below": Case(
        NOBODY + instance(block("track_process", "p"), NOTIFY) + block("vrrp_track_process p", "process missing"),
        "n=nobody",
        "p",
    ),
}
RECORD = """#!/bin/sh
user=$(id -un)
[ "$(id -g)" = "$(id -g "$user")" ] || user=$user:$(id -gn)
echo "${0##*/}=$user" >> "${0%/*}/runs"
"""
CALL = re.compile(
    r"^ *(?:exec )?(?:setpriv --reuid (?P<user>\w+) --regid (?P<group>\w*).* -- )?/\S+/(?P<program>\w)$", re.MULTILINE
)
"""A line of a written file that calls one of the programs. `group` is empty for the user's own group."""


@pytest.fixture
def directory(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Enter a directory with the programs and files of all cases. Unlike tmp_path, every user can reach it."""
    with tempfile.TemporaryDirectory() as name, monkeypatch.context() as patch:
        patch.chdir(name)
        programs = dict.fromkeys(("a", "b", "n", "clock"), RECORD)
        for file_name, text in (programs | INCLUDED | {"fault": "1\n", "ok": "0\n", "runs": ""}).items():
            Path(file_name).write_text(text)
        for file_name in (".", *programs, "executable.conf"):
            Path(file_name).chmod(0o755)
        Path("runs").chmod(0o666)
        yield Path(name)


def run_hook(name: str) -> bool:
    """Run a written file as the agent of r1 does, and return whether it has succeeded."""
    environment = {"VYOS_CLUSTER_NODE": "r1", "PATH": os.defpath}
    group = "G" if "vrrp_sync_group" in Path("r1").read_text() else "V"
    return subprocess.run([f"hooks/{name}", name, "edge", group], env=environment, check=False).returncode == 0


def recorded_runs() -> list[str]:
    return Path("runs").read_text().split()


@pytest.mark.parametrize("name", CASES)
def test_written_files_call_what_keepalived_runs(name: str, directory: Path) -> None:
    case = CASES[name]
    text = f"$DIR={directory}\n{case.text}"
    done = pair(text, None, "--hooks", "hooks")
    (group,) = accepted(done)["groups"]
    checks = [check for check in group.get("checks", []) if "link" not in check]
    assert [check for check in checks if "exec" not in check] == []
    script_checks = [check["exec"]["command"] for check in checks if check["name"] != "f"]
    has_fault = any(not run_hook(check["exec"]["command"]) for check in checks if check["name"] == "f")

    calls = []
    for hook in script_checks if has_fault or not Path("hooks/acquire").exists() else [*script_checks, "acquire"]:
        call = CALL.search(Path("hooks", hook).read_text())
        assert call, hook
        calls.append(f"{call['program']}={call['user'] or 'root'}:{call['group'] or ''}".removesuffix(":"))
    assert calls == case.runs.split()
    if case.ignored_line:
        assert f"r1:{text.splitlines().index(case.ignored_line) + 1}:" in done.stderr


@pytest.mark.netns
@pytest.mark.e2e_long
@pytest.mark.host_programs
@pytest.mark.root("a second user")
@pytest.mark.parametrize("name", CASES)
def test_keepalived_and_the_written_files_run_the_same(name: str, directory: Path, tmp_path: Path) -> None:
    packages.require(["keepalived"])
    case = CASES[name]
    (group,) = accepted(pair(f"$DIR={directory}\n{case.text}", None, "--hooks", "hooks"))["groups"]

    # A second instance runs `clock` every second. By its third run, the first instance has run all that it ever will.
    clock = script("clock", "user root", name="clock") + instance(block("track_script", "clock"))
    clock = clock.replace("V {", "Clock {").replace("_id 1", "_id 2").replace(".101/", ".102/")
    Path("keepalived.conf").write_text(Path("r1").read_text() + clock)
    options = [f"--use-file={directory}/keepalived.conf", *pid_options(tmp_path)]
    command = ["keepalived", "--dont-fork", "--dont-respawn", "--vrrp", "--no-syslog", "--log-console", *options]
    with (
        lan(tmp_path, "r1") as network,
        subprocess.Popen(["ip", "netns", "exec", network["r1"].place, *command]) as keepalived,
    ):
        try:
            wait(lambda: recorded_runs().count("clock=root") >= 3, "three runs of the clock", START_S)
        finally:
            keepalived.terminate()
    assert set(recorded_runs()) - {"clock=root"} == set(case.runs.split())

    Path("runs").write_text("")
    results = [run_hook(check["exec"]["command"]) for check in group.get("checks", []) if "exec" in check]
    if all(results) and Path("hooks/acquire").exists():
        assert run_hook("acquire")
    assert recorded_runs() == case.runs.split()


def test_no_file_is_written_through_a_broken_link(directory: Path) -> None:
    Path("hooks").mkdir()
    Path("hooks/acquire").symlink_to(directory / "victim")
    done = pair(instance("notify_master /bin/true"), None, "--hooks", "hooks")
    assert not (directory / "victim").exists()
    assert done.exit_code == 2


def tracked_process(*options: str) -> str:
    return block("vrrp_track_process p", *options) + instance(block("track_process", "p"), NOTIFY, FAULT)


def with_owner(definition: str, tracking: str) -> str:
    """Return a sync group that tracks something, and whose member has the priority 255, which is the default here."""
    return definition + sync_group(tracking) + instance("state MASTER", NOTIFY, FAULT).replace("priority 150", "")


FAULT = "notify_fault ${DIR}/b"
APP = "${DIR}/c++app"
"""The program of a process that runs as `APP 600 10`."""
SERVES = {
    tracked_process(f"process {APP}", "full_command"): True,
    tracked_process("process ${DIR}/c++", "full_command"): False,
    tracked_process("process c++app", "full_command"): False,
    tracked_process("process c++app"): True,
    tracked_process(f"process {APP} 600 10"): True,
    tracked_process(f"process {APP} 600"): False,
    tracked_process(f"process {APP} 6.0 10"): False,
    tracked_process(f"process {APP}", "param_match"): False,
    tracked_process(f"process {APP}", "param_match initial"): True,
    tracked_process(f"process {APP} 600", "param_match partial"): True,
    tracked_process(f"process {APP} 60", "param_match partial"): False,
    tracked_process(f"process {APP} 60", "param_match initial"): True,
    tracked_process(f"process {APP}", "full_command", "quorum_max 0"): False,
    tracked_process(f"process {APP} 1", "quorum_max 0"): True,
    with_owner(block("vrrp_script s", 'script "/usr/bin/false"', "weight -10"), TRACK): False,
    with_owner(block("vrrp_script s", 'script "/usr/bin/true"', "weight -10"), TRACK): True,
    with_owner(file("fault").replace("weight 0", "weight -10"), TRACK_FILE): False,
}
"""Whether a router with this keepalived.conf takes the address when it is alone."""


@contextlib.contextmanager
def running_app(directory: Path) -> Iterator[None]:
    Path("c++app").symlink_to("/usr/bin/sleep")
    with subprocess.Popen([directory / "c++app", "600", "10"]) as process:
        try:
            yield
        finally:
            process.kill()


@pytest.mark.host_programs
@pytest.mark.parametrize("text", SERVES, ids=range(len(SERVES)))
def test_written_checks_release_the_group_when_keepalived_has_a_fault(text: str, directory: Path) -> None:
    (group,) = accepted(pair(f"$DIR={directory}\n{users('root')}{text}", None, "--hooks", "hooks"))["groups"]
    releasing = [check for check in group["checks"] if check.get("onFailure") == "Release" and "link" not in check]
    with running_app(directory):
        assert [run_hook(check["exec"]["command"]) for check in releasing] == [SERVES[text]]


@pytest.mark.netns
@pytest.mark.e2e_long
@pytest.mark.host_programs
@pytest.mark.root("the kernel's process events")
@pytest.mark.parametrize("text", SERVES, ids=range(len(SERVES)))
def test_keepalived_has_a_fault_when_the_table_says_so(text: str, directory: Path, tmp_path: Path) -> None:
    packages.require(["keepalived"])
    Path("keepalived.conf").write_text(f"$DIR={directory}\n{users('root')}{text}")
    options = [f"--use-file={directory}/keepalived.conf", *pid_options(tmp_path)]
    command = ["keepalived", "--dont-fork", "--dont-respawn", "--vrrp", "--no-syslog", "--log-console", *options]
    # keepalived enters the namespace itself, because it can subscribe to process events only outside.
    with (
        running_app(directory),
        lan(tmp_path, "r1") as network,
        subprocess.Popen([*command, f"--namespace={network['r1'].place}"]) as keepalived,
    ):
        try:
            first_run, *_ = wait(recorded_runs, "the state MASTER or FAULT", START_S)
        finally:
            keepalived.terminate()
    assert first_run == ("n=root" if SERVES[text] else "b=root")
