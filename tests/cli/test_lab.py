"""The lab as a user runs it: the real command, with real daemons and network namespaces."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from vyos_cluster.__main__ import app
from vyos_cluster.connect import options
from vyos_cluster.lab import namespaces, wiring
from vyos_cluster.lab.namespaces import RUN, Lab

pytestmark = pytest.mark.netns
DEMO = Path(__file__).resolve().parents[2] / "examples/demo.yaml"
COMMAND = (sys.executable, "-P", "-m", "vyos_cluster", "lab")
TIMEOUT_S = 60.0
"""Three Python processes start one after the other: the command, a daemon, and the reader of its manifest."""


class Up:
    """A running `lab up`, and its output."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self._log = directory / "up.log"
        self._pen = self._log.open("w")
        command = [*COMMAND, "up", str(DEMO), "--name", name]
        self.process = subprocess.Popen(command, stdout=self._pen, stderr=self._pen, process_group=0)

    @property
    def text(self) -> str:
        return self._log.read_text()

    def says(self, *words: str) -> str:
        """Wait for a line that has all the words, and return it."""
        end = time.monotonic() + TIMEOUT_S
        while True:
            for line in self.text.splitlines():
                if all(word in line for word in words):
                    return line
            if time.monotonic() > end or self.process.poll() is not None:
                raise AssertionError(f"no line with {words} in:\n{self.text}")
            time.sleep(0.05)

    def play(self, *args: str) -> subprocess.CompletedProcess[str]:
        return play(*args, "--name", self.name)

    def close(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self._pen.close()


def play(*args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*COMMAND, *args], capture_output=True, text=True, check=False, timeout=60)


@pytest.fixture
def up(tmp_path: Path) -> Iterator[Callable[[], Up]]:
    """Return a function that starts a lab. Everything that a lab leaves behind is removed."""
    name, begun = f"t{secrets.token_hex(3)}", []

    def begin() -> Up:
        begun.append(Up(name, tmp_path))
        return begun[-1]

    yield begin
    for lab in begun:
        lab.close()
    Lab(name).sweep()
    with contextlib.suppress(FileNotFoundError):
        (RUN / f"{name}.lock").unlink()


def gone(name: str) -> bool:
    return Lab(name).namespaces() == [] and not Lab(name).directory.exists()


def test_killed_owner_fails_over_and_returns_as_standby(up: Callable[[], Up]) -> None:
    lab = up()
    lab.says("group cluster: node1 owns 192.168.0.123 (FirstClaim)")
    lab.says("192.168.0.123 answers")
    wait_for_peers(lab.name)
    users_program = subprocess.Popen(["ip", "netns", "exec", Lab(lab.name).namespace("node1"), "sleep", "600"])
    assert lab.play("kill", "node1").returncode == 0
    lab.says("the daemon of node1 has stopped")
    lab.says("group cluster: node2 owns 192.168.0.123 (PeerLeft)")
    assert lab.play("start", "node1").returncode == 0
    assert users_program.poll() is None, "only the daemon may be killed"
    users_program.kill()
    users_program.wait()
    lab.says("the daemon of node1 is running")
    assert "each own" not in lab.text
    for command in (("start", "node1"), ("kill", "node9"), ("cut", "node1", "eth7"), ("up", str(DEMO))):
        rejected = CliRunner().invoke(app, ["lab", *command, "--name", lab.name])
        assert (rejected.exit_code, rejected.stderr[:17]) == (1, "vyos-cluster lab:"), command
    assert lab.play("kill", "node1").returncode == 0
    (Lab(lab.name).directory / "cluster.yaml").unlink()
    failed = lab.play("start", "node1")
    assert (failed.returncode, "cluster.yaml" in failed.stderr) == (1, True), "the error must quote the daemon's log"
    assert lab.play("down").returncode == 0
    assert lab.process.wait(TIMEOUT_S) == 0
    assert gone(lab.name)


def test_commands_find_the_lab_and_a_busy_machine_is_no_outage(
    up: Callable[[], Up], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lab = up()
    lab.says("192.168.0.123 answers")
    wait_for_peers(lab.name)
    for pid in (lab.process.pid, *wiring.pids(Lab(lab.name).lan)):  # the reader of ping's lines, and ping
        os.kill(pid, signal.SIGSTOP)
        time.sleep(0.6)  # twice as long as the three lost requests that make an outage
        os.kill(pid, signal.SIGCONT)

    def command(line: str) -> Result:
        return CliRunner().invoke(app, line)

    directory = Lab(lab.name).directory
    with monkeypatch.context() as patch:
        patch.setattr(namespaces, "RUN", tmp_path)  # other tests have labs, too
        patch.setattr(options, "DEFAULT_SOCKET", tmp_path / "missing/control.sock")
        assert command("status").exit_code == 1
        (tmp_path / "first").symlink_to(directory)
        assert command("force cluster active edge/cluster").exit_code == 0
        assert json.loads(command("show cluster status -o json").stdout)["node"] == "node2", "the owner is the default"
        assert json.loads(command("status --node node1 -o json").stdout)["node"] == "node1"
        assert command("status --node node9").exit_code == 1
        (tmp_path / "second").symlink_to(directory)
        assert command("force standby").exit_code == 1, "it must not choose between two labs"
    lab.says("node2 owns")
    assert lab.text.count("answer") == 1, lab.text


def test_restart_hands_over_and_keeps_the_process(up: Callable[[], Up]) -> None:
    lab = up()
    lab.says("node1 owns")
    wait_for_peers(lab.name)
    there = Lab(lab.name)
    pids, socket = there.pids("node1"), str(there.directory / "r0" / "control.sock")
    done = subprocess.run(
        [*COMMAND[:-1], "restart", "cluster", "--socket", socket],
        capture_output=True,
        text=True,
        timeout=90,
        check=False,
    )
    assert (done.returncode, done.stdout) == (0, "Restarting cluster node...Success!\n"), done.stderr
    lab.says("node2 owns 192.168.0.123 (PeerLeft)")
    assert there.pids("node1")[0] == pids[0], "the supervisor sees the guardian, which must stay"
    wait_for_peers(lab.name)
    assert lab.play("down").returncode == 0


def test_watch_shows_a_failover_without_colour_in_a_pipe(up: Callable[[], Up], tmp_path: Path) -> None:
    lab = up()
    lab.says("node1 owns")
    wait_for_peers(lab.name)
    seen = tmp_path / "seen"
    socket = str(Lab(lab.name).directory / "r1/control.sock")
    with seen.open("w") as pen:
        watch = subprocess.Popen(
            [sys.executable, "-P", "-m", "vyos_cluster", "watch", "--socket", socket],
            stdout=pen,
            stderr=pen,
            preexec_fn=lambda: signal.signal(
                signal.SIGINT, signal.SIG_DFL
            ),  # a shell ignores SIGINT for commands in the background
        )
    try:
        until(lambda: "edge/cluster  node1" in seen.read_text())
        lab.play("kill", "node1", "--guardian")
        until(lambda: "PeerDead" in seen.read_text() and "Dead for Peer node1" in seen.read_text())
        watch.send_signal(signal.SIGINT)
        assert watch.wait(TIMEOUT_S) == 0
    finally:
        watch.kill()
        watch.wait()
    assert "\x1b" not in seen.read_text()
    assert "Traceback" not in seen.read_text()


def until(holds: Callable[[], bool]) -> None:
    end = time.monotonic() + TIMEOUT_S
    while not holds():
        assert time.monotonic() < end
        time.sleep(0.05)


def wait_for_peers(name: str) -> None:
    end = time.monotonic() + TIMEOUT_S
    while not all(r and r["clusters"][0]["peers"]["ready"] == 1 for r in map(Lab(name).report, ("node1", "node2"))):
        assert time.monotonic() < end
        time.sleep(0.05)


def test_cut_link_moves_the_address_and_restoring_it_heals_the_cluster(up: Callable[[], Up]) -> None:
    lab = up()
    lab.says("node1 owns")
    wait_for_peers(lab.name)
    assert lab.play("cut", "node1", "eth0").returncode == 0
    lab.says("node2", "192.168.0.123 (PeerDead)")
    lab.says("192.168.0.123 answers again")
    assert lab.play("mend", "node1", "eth0").returncode == 0
    lab.process.send_signal(signal.SIGHUP)
    assert lab.process.wait(TIMEOUT_S) == 0
    assert gone(lab.name)


def test_lab_that_is_interrupted_while_it_is_built_removes_everything(up: Callable[[], Up]) -> None:
    lab = up()
    until(lambda: bool(Lab(lab.name).namespaces()))
    lab.process.send_signal(signal.SIGINT)
    assert lab.process.wait(TIMEOUT_S) == 0
    assert gone(lab.name)


@pytest.mark.e2e_long
def test_repeated_ctrl_c_does_not_abort_the_removal(up: Callable[[], Up]) -> None:
    lab = up()
    lab.says("node1 owns")
    end = time.monotonic() + TIMEOUT_S
    while lab.process.poll() is None and time.monotonic() < end:
        os.killpg(lab.process.pid, signal.SIGINT)  # as a terminal does
        time.sleep(0.002)
    assert gone(lab.name)


def test_up_and_down_remove_a_killed_lab_even_with_frozen_daemons(up: Callable[[], Up]) -> None:
    killed = up()
    until(lambda: bool(Lab(killed.name).pids("node2")))
    killed.close()
    lab = up()
    lab.says("node1 owns")
    pids = [pid for router in ("node1", "node2") for pid in Lab(lab.name).pids(router)]
    assert len(pids) == 4, "two daemons and their guardians"
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)  # ours: they run in this test's namespaces
    lab.process.kill()
    lab.process.wait()
    assert lab.play("down").returncode == 0
    until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in pids))
    assert gone(lab.name)


@pytest.mark.parametrize(
    ("args", "code", "message"),
    [
        (["lab", "up", "/missing.yaml"], 1, "/missing.yaml"),
        (["lab", "kill", "node1", "--name", "nolab"], 1, "lab up"),
        (["lab", "down", "--name", "../etc"], 1, "--name"),
        (["lab", "kill"], 2, "ROUTER"),
    ],
)
def test_errors_say_what_to_do(args: list[str], code: int, message: str) -> None:
    result = CliRunner().invoke(app, args)
    assert result.exit_code == code
    assert message in result.output
    assert "Traceback" not in result.output
