"""Set up a section of docs/recipes.md on two machines, and record what a client sees."""

from __future__ import annotations

import contextlib
import itertools
import secrets
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import yaml

from documents import reading
from testbed import netns
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_cluster.lab import wiring

PAGE = "docs/recipes.md"
ADDRESSES = {"node1": "192.168.0.11", "node2": "192.168.0.12", "third": "192.168.0.13"}
"""The machines' own addresses. The third machine is no member: it runs the client, and etcd or a Sentinel."""
PATIENCE_S = 90.0
"""The time for a database to start, or to promote a replica, on a busy machine."""
REQUEST_PAUSE_S = 0.2

Request = Callable[[str], str]
"""A function that sends one request to an address. It returns the reply, or "" if there is none."""


class Reply(NamedTuple):
    time_s: float
    text: str


class Client:
    """A client that sends one request after another."""

    def __init__(self) -> None:
        self.replies: list[Reply] = []
        self.stopped = threading.Event()

    def run(self, request: Request, address: str) -> None:
        while not self.stopped.wait(REQUEST_PAUSE_S):
            if text := request(address):
                self.replies.append(Reply(time.monotonic(), text))

    def await_reply(self, text: str) -> None:
        """Wait until the client gets this reply once more. Print the times, which `pytest -rP` shows."""
        start_s = time.monotonic()
        wait(lambda: text in self.replies_since(start_s), f"the reply {text!r}", PATIENCE_S)
        pairs = itertools.pairwise(self.replies)
        gaps_s = [later.time_s - earlier.time_s for earlier, later in pairs if later.time_s > start_s]
        print(f"{text}: after {time.monotonic() - start_s:.1f} s, longest gap {max(gaps_s, default=0):.1f} s")

    def replies_since(self, start_s: float) -> set[str]:
        return {reply.text for reply in self.replies if reply.time_s > start_s}


class Recipe:
    """The blocks of one section, and the machines that run them."""

    def __init__(self, blocks: list[reading.Fence], manifest: str, network: Lan, cleanup: contextlib.ExitStack) -> None:
        self.lan = network
        self.members = network["node1"], network["node2"]
        self.third = network["third"]
        self.cleanup = cleanup
        self.files = {block.file: block.text for block in blocks if block.file}
        self.scripts = [block.text for block in blocks if block.text.startswith("#!")]
        self._link_commands = [block.text for block in blocks if block.text.startswith("ln ")]
        self._manifest = manifest
        (group,) = yaml.safe_load(self._manifest)["spec"]["groups"]
        self.address: str = group["services"][0].partition("/")[0]
        self._secret = secrets.token_hex(16)

    def start_daemons(self) -> None:
        for member in self.members:
            member.start("--config", str(self.write_manifest(member)), "--hooks", str(self._install_scripts(member)))

    def write_manifest(self, member: Router) -> Path:
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "web-psk", "namespace": "vyos-cluster"},
            "stringData": {"secret": self._secret},
        }
        manifest = member.directory / "cluster.yaml"
        manifest.touch(mode=0o600)
        manifest.write_text(f"{yaml.safe_dump(secret)}---\n{self._manifest}")
        return manifest

    def _install_scripts(self, member: Router) -> Path:
        """Write the scripts, and return their directory. The member's directory replaces /etc/vyos-cluster."""
        hooks = member.directory / "hooks"
        hooks.mkdir(mode=0o755)
        for script in self.scripts:
            text = script.replace("/etc/vyos-cluster", str(member.directory))
            path = Path(text.splitlines()[1].removeprefix("# "))
            assert path.parent == hooks
            path.write_text(text)
            path.chmod(0o755)
        for command in self._link_commands:
            subprocess.run(command.replace("/etc/vyos-cluster", str(member.directory)).split(), check=True)
        return hooks

    def start_program(self, machine: Router, *command: str) -> subprocess.Popen[bytes]:
        """Start a program in the machine's directory. It runs until the end of the test."""
        inside = ["ip", "netns", "exec", machine.place, *command]
        process = subprocess.Popen(inside, cwd=machine.directory, stdout=sys.stderr)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(_kill_programs, machine)
        self.cleanup.callback(process.kill)  # it may not have entered the namespace yet
        return process

    def start_client(self, request: Request) -> Client:
        """Start a client of the floating IP on the third machine."""
        client = Client()
        thread = self.cleanup.enter_context(ThreadPoolExecutor(1))
        job = thread.submit(netns.within, self.third.place, lambda: client.run(request, self.address))
        self.cleanup.callback(job.result)
        self.cleanup.callback(client.stopped.set)
        return client

    def await_own_reply(self, member: Router, request: Request, text: str) -> None:
        """Wait for this reply at a member's own address."""

        def has_replied() -> bool:
            return request(ADDRESSES[member.name]) == text

        netns.within(self.third.place, lambda: wait(has_replied, f"the reply {text!r}", PATIENCE_S))

    def power_off(self, member: Router) -> None:
        wiring.send_signal(wiring.pids(member.place), signal.SIGSTOP)  # the daemon must not react to the lost carrier
        self.lan.cable(member.name, plugged=False)
        _kill_programs(member)


def machines_for(anchor: str, *, links: int = 1) -> contextlib.AbstractContextManager[Recipe]:
    """Create the machines for a section of docs/recipes.md."""
    blocks = [fence for fence in reading.fences(PAGE) if fence.anchor == anchor]
    (manifest,) = (block.text for block in blocks if block.text.startswith("apiVersion:"))
    return machines(blocks, manifest, links=links)


@contextlib.contextmanager
def machines(blocks: list[reading.Fence], manifest: str, *, links: int = 1) -> Iterator[Recipe]:
    """Create the machines for these blocks and this VyosCluster. Nothing runs on them yet."""
    with contextlib.ExitStack() as cleanup:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        directory.chmod(0o755)  # for the user postgres, who cannot enter pytest's tmp_path
        network = cleanup.enter_context(lan(directory, *ADDRESSES, links=links))
        recipe = Recipe(blocks, manifest, network, cleanup)
        try:
            yield recipe
        finally:
            for member in recipe.members:
                print(f"--- {member.name}\n{member.log}", file=sys.stderr)


def output(*command: str) -> str:
    """Return the output of a client program, or "" if it fails or hangs."""
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=1).stdout.strip()
    except subprocess.SubprocessError:
        return ""


def status(member: Router, *options: str) -> subprocess.CompletedProcess[str]:
    """Run `vyos-cluster status` for a member."""
    program = Path(sys.executable).with_name("vyos-cluster")
    return subprocess.run([program, "status", "--socket", member.socket, *options], capture_output=True, text=True)


def await_ready(member: Router) -> None:
    wait(lambda: status(member, "--require-ready").returncode == 0, f"{member.name} to be ready", PATIENCE_S)


def ask_web_server(address: str) -> str:
    """Return the server's name."""
    return output("curl", "--noproxy", "*", f"http://{address}/")


def problem_kinds(member: Router) -> set[str]:
    """Return the kinds of the problems that a member reports."""
    reply = member.ask("report")
    assert reply is not None
    return {problem["kind"] for cluster in reply["report"]["clusters"] for problem in cluster["deviations"]}


def _kill_programs(machine: Router) -> None:
    while processes := wiring.pids(machine.place):
        wiring.kill_together(processes)
