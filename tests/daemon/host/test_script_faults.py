"""What is reported about a script that exists but cannot be run, by the daemon or by the host's systemd."""

from __future__ import annotations

import os
import re
import subprocess
import threading
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from daemon.support.hook_members import Cluster
from daemon.support.observing import calling_threads
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_agent.daemon.host.services import HostServices
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.states import HookEvent

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="hooks must belong to root")

ACQUIRE = HookCall(HookEvent.ACQUIRE, "edge", "cluster")
BINARY = Path("/bin/false").read_bytes()
FOR_VAX = BINARY[:18] + b"\x4b\x00" + BINARY[20:]
WITHOUT_LOADER = BINARY.replace(b"/ld-", b"/no-", 1)
FAULTS = {
    "CRLF": (b"#!/bin/sh\r\nexit 0\r\n", "CRLF"),
    "CRLF after env": (b"#!/usr/bin/env bash\r\nexit 0\r\n", "CRLF"),
    "CRLF after an option": (b"#!/bin/bash -e\r\nexit 0\r\n", "CRLF"),
    "missing interpreter": (b"#! /opt/none/python --token=s3cret\n", "/opt/none/python"),
    "missing interpreter after env": (b"#!/usr/bin/env -S KEY=s3cret python9 s3cret\n", "python9"),
    "truncated by a power failure": (b"#!/opt/none/py\0\0\0\0", "/opt/none/py "),
    "option after env": (b"#!/usr/bin/env sh -e\n", "env -S"),
    "no #! line": (b"print('s3cret')\n", "#!"),
    "byte order mark": (b"\xef\xbb\xbf#!/usr/bin/python3\nprint('s3cret')\n", "byte order mark"),
    "another architecture": (FOR_VAX, "architecture"),
    "missing loader": (WITHOUT_LOADER, "loader"),
}


@pytest.fixture
def script(tmp_path: Path) -> Path:
    (tmp_path / "hooks").mkdir(mode=0o755)
    return tmp_path / "hooks" / HookEvent.ACQUIRE


@pytest.fixture
def services(request: pytest.FixtureRequest) -> str | None:
    """Return the address of the host's bus, or None if the daemon runs the scripts itself."""
    return request.getfixturevalue("host").address if request.param == "systemd" else None


BOTH = pytest.mark.parametrize("services", ["child", pytest.param("systemd", marks=pytest.mark.netns)], indirect=True)


@pytest.fixture
async def hooks(script: Path, services: str | None) -> AsyncIterator[Hooks]:
    by_host = HostServices(address=services)
    made = Hooks(script.parent, by_host if services else ChildProcesses())
    yield made
    await made.close()
    await by_host.close()


def write(script: Path, content: bytes, mode: int = 0o755) -> None:
    script.write_bytes(content)
    script.chmod(mode)


async def failures(hooks: Hooks, script: Path, content: bytes) -> list[str]:
    """Return what is reported about a script as a hook, and as a check."""
    write(script, content)
    return [str(await hooks.call(ACQUIRE)), str(await hooks.check(script.name, 30, ACQUIRE))]


@BOTH
async def test_failure_names_the_fault_and_nothing_else_of_the_script(hooks: Hooks, script: Path) -> None:
    reported = {name: await failures(hooks, script, content) for name, (content, _) in FAULTS.items()}
    assert {name: texts for name, texts in reported.items() if not all(FAULTS[name][1] in t for t in texts)} == {}
    assert not re.search("s3cret|No such file", str(reported))


@BOTH
async def test_script_that_fails_by_itself_has_only_its_exit_code(hooks: Hooks, script: Path, services: str) -> None:
    codes = {b"#!/bin/sh\nexit 2\n": 2, b"#!/usr/bin/env sh\nexit 1\n": 1, BINARY: 1}
    if not services:
        codes |= {b"exit 1\n": 1, b"#!/usr/bin/env sh\nexit 127\n": 127}
    for content, code in codes.items():
        assert await failures(hooks, script, content) == [f"exit code {code}", f"acquire: exit code {code}"]


@pytest.mark.parametrize("services", ["child"], indirect=True)
@pytest.mark.parametrize("arguments", [b'KEY="my s3cret" sh', b"-u s3cret sh"])
async def test_argument_of_env_is_not_taken_for_the_interpreter(hooks: Hooks, script: Path, arguments: bytes) -> None:
    content = b"#!/usr/bin/env -S " + arguments + b"\nexit 127\n"
    assert await failures(hooks, script, content) == ["exit code 127", "acquire: exit code 127"]


@pytest.mark.parametrize("services", ["child"], indirect=True)
async def test_shell_script_is_not_told_that_it_needs_a_first_line(hooks: Hooks, script: Path) -> None:
    """A monitoring plugin exits with 2 for CRITICAL, as a shell does for a syntax error."""
    assert all("/bin/sh" in text for text in await failures(hooks, script, b"exit 2\n"))


@pytest.fixture
def noexec(script: Path) -> Iterator[None]:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "noexec,mode=755", "tmpfs", script.parent], check=True)
    yield
    subprocess.run(["umount", script.parent], check=True)


@pytest.mark.root("a mount")
@pytest.mark.usefixtures("noexec")
@pytest.mark.parametrize("services", ["child"], indirect=True)
async def test_noexec_mount_is_named(hooks: Hooks, script: Path) -> None:
    assert all("noexec" in text for text in await failures(hooks, script, b"#!/bin/sh\n"))


@BOTH
async def test_script_is_read_outside_the_event_loop(
    hooks: Hooks, script: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    readers = calling_threads(monkeypatch, os, "statvfs")
    await failures(hooks, script, b"#!/opt/none/python\n")
    assert readers
    assert threading.current_thread() not in readers


@pytest.mark.parametrize("services", ["child"], indirect=True)
async def test_check_without_the_permission_to_execute_names_the_command(hooks: Hooks, script: Path) -> None:
    write(script, b"", 0o644)
    assert "chmod +x" in str(await hooks.check(script.name, 30, ACQUIRE))


@pytest.mark.parametrize("services", ["child"], indirect=True)
@pytest.mark.parametrize("target", ["/opt/none/script", "acquire"], ids=["missing target", "loop"])
async def test_broken_link_is_reported_with_its_target(hooks: Hooks, script: Path, target: str) -> None:
    component = Cluster(hooks).moves
    os.symlink(target, script)
    await hooks.survey()
    (problem,) = component.problems()
    assert (problem.effect, target in problem.cause) == (FailoverEffect.RISKS_OUTAGE, True)
    assert problem.cause in str(await hooks.check(script.name, 30, ACQUIRE))
    assert await hooks.call(ACQUIRE) is None

    os.unlink(script)
    await hooks.survey()
    assert list(component.problems()) == []
