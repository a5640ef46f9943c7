"""Tests leave the machine alone: one step installs packages, and a run that a signal ends removes its namespaces."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from testbed import sources
from testbed.paths import REPO
from testbed.programs import packages
from testbed.shell import wait
from vyos_cluster.lab import wiring

LACKS_A_PACKAGE = """
from testbed.programs import packages

def test(monkeypatch):
    monkeypatch.setattr(packages, "missing", list)
    packages.require(["nginx"])
"""
HOLDS_A_NAMESPACE = """
import os, pathlib, subprocess, time
import pytest
from testbed import netns

@pytest.fixture
def place():
    with netns.named(f"signal-{os.getpid()}") as (name,):
        yield name

def test(place):
    process = subprocess.Popen(["ip", "netns", "exec", place, "setsid", "sh", "-c", "echo; exec sleep 60"], stdout=-1)
    process.stdout.readline()
    pathlib.Path("started").write_text(f"{place} {process.pid}")
    time.sleep(60)
"""


def pytest_command(directory: Path, test: str) -> list[str]:
    """Write a test file, and return the command that runs it with the project's settings."""
    (directory / "test_inner.py").write_text(test)
    options = [f"--config-file={REPO / 'pyproject.toml'}", f"--confcutdir={directory}", "-p", "no:cacheprovider"]
    return [sys.executable, "-m", "pytest", *options, f"--basetemp={directory / 'tmp'}", "test_inner.py"]


def test_no_test_installs_packages() -> None:
    tests = [name for name in sources.files() if name.endswith(".py") and "tests" in Path(name).parts]
    callers = [name for name in tests if "packages.install(" in (REPO / name).read_text()]
    assert callers == ["tests/test_machine.py"]


@pytest.mark.slow
@pytest.mark.parametrize(("ci", "outcome"), [("", "1 skipped"), ("true", "1 failed")])
def test_missing_package_names_the_step_that_installs_it(tmp_path: Path, ci: str, outcome: str) -> None:
    command = pytest_command(tmp_path, LACKS_A_PACKAGE)
    output = subprocess.run(command, cwd=tmp_path, env=os.environ | {"CI": ci}, capture_output=True, text=True).stdout
    assert outcome in output
    assert "`testbed/testbed deps long`" in output


@pytest.mark.parametrize("own_policy", [None, "#!/bin/sh\nexit 0\n"], ids=["no policy", "own policy"])
def test_failed_installation_starts_nothing_and_disables_only_new_services(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own_policy: str | None
) -> None:
    policy = tmp_path / "policy-rc.d"
    if own_policy:
        policy.write_text(own_policy)
    enabled = tmp_path / "etc/multi-user.target.wants"
    enabled.mkdir(parents=True)
    unit_files = tmp_path / "lib/systemd/system"
    installed = ["upgraded"]

    def run(*command: str, env: object = None) -> str:
        if "--listfiles" in command:
            return "".join(f"{unit_files}/{package}.service\n" for package in command[2:])
        if command[0] == "dpkg-query":
            return "".join(f"{package} installed\n" for package in installed)
        if "install" in command and "--download-only" not in command:
            assert "exit 101" in policy.read_text()
            installed.extend(["nginx", "dependency"])
            for package in installed:
                (enabled / f"{package}.service").symlink_to(unit_files / f"{package}.service")
            raise OSError("the disk is full")
        return ""

    monkeypatch.setenv("VYOS_CLUSTER_CACHE", str(tmp_path / "cache"))
    fakes = {"POLICY": policy, "UNITS": enabled.parent, "run": run, "missing": list, "can_install": lambda: True}
    for name, fake in fakes.items():
        monkeypatch.setattr(packages, name, fake)
    with pytest.raises(OSError, match="the disk is full"):
        packages.install(["nginx"])
    assert [link.name for link in enabled.iterdir()] == ["upgraded.service"]
    assert [file.read_text() for file in tmp_path.glob("policy-rc.d*")] == ([own_policy] if own_policy else [])


def test_policy_of_a_killed_installation_is_removed_although_nothing_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    policy = tmp_path / "policy-rc.d"
    policy.write_text(packages.DENY)
    (tmp_path / "policy-rc.d.vyos-cluster").write_text("own")
    (tmp_path / "policy-rc.d.saved").write_text("backup")
    monkeypatch.setenv("VYOS_CLUSTER_CACHE", str(tmp_path / "cache"))
    for name, fake in {"POLICY": policy, "can_install": lambda: True}.items():
        monkeypatch.setattr(packages, name, fake)
    packages.install([])
    assert {file.suffix: file.read_text() for file in tmp_path.glob("policy-rc.d*")} == {
        ".d": "own",
        ".saved": "backup",
    }


def test_own_unit_with_the_name_of_a_new_init_script_stays_enabled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """update-rc.d would also disable the unit."""
    (tmp_path / "prometheus.service").touch()
    installed = []
    disabled = []

    def run(*command: str, env: object = None) -> str:
        if "--listfiles" in command:
            return "".join(f"/etc/init.d/{package}\n" for package in command[2:])
        if "install" in command and "--download-only" not in command:
            installed.extend(["prometheus", "no-such-server"])
        return "".join(f"{package} installed\n" for package in installed)

    monkeypatch.setenv("VYOS_CLUSTER_CACHE", str(tmp_path / "cache"))
    fakes = {"POLICY": tmp_path / "policy", "UNITS": tmp_path, "run": run, "missing": list, "can_install": lambda: True}
    for name, fake in (fakes | {"quiet": lambda _, script, *__: disabled.append(script)}).items():
        monkeypatch.setattr(packages, name, fake)
    packages.install(["prometheus"])
    assert disabled == ["no-such-server"]


@pytest.mark.netns
@pytest.mark.e2e_long
@pytest.mark.parametrize("workers", [0, 2])
@pytest.mark.parametrize("send", [os.kill, os.killpg], ids=["process", "group"])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=["INT", "TERM", "HUP"])
def test_signal_removes_namespaces_and_their_processes(tmp_path: Path, number, send, workers: int) -> None:
    # A signal that this run ignores, as under nohup, would stay ignored
    command = ["env", "--default-signal", *pytest_command(tmp_path, HOLDS_A_NAMESPACE), f"-n{workers}"]
    started = tmp_path / "started"
    with subprocess.Popen(command, cwd=tmp_path, start_new_session=True) as run:
        place, pid = wait(lambda: started.exists() and started.read_text().split(), 60, "the test to start")
        assert int(pid) in wiring.pids(place)
        send(run.pid, number)
        assert run.wait(30) == pytest.ExitCode.INTERRUPTED
    assert place not in wiring.namespaces()
    assert not Path(f"/proc/{pid}/ns/net").exists()
