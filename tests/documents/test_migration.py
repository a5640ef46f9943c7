"""Follow the steps of docs/from-keepalived.md without Kubernetes, with real daemons and keepalived.

The machines have no systemd. So `systemctl` only prints its arguments, and the test then does what they say.
"""

from __future__ import annotations

import contextlib
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from documents import reading
from documents.recipes import PATIENCE_S, await_ready, problem_kinds
from documents.running import BIN, marked
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import wait
from testbed.programs import packages
from testbed.programs.keepalived import pid_options

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.timeout(300, func_only=True)]

PAGE = "docs/from-keepalived.md"
SHARED = "192.168.0.123"
WAYS = ("migration on node1", "migration on node2", "migration on both")


class Machine:
    """A router with the page's files in its home directory, and a running keepalived."""

    def __init__(self, router: Router) -> None:
        self.router = router
        self.home = router.directory / "home"
        self.home.mkdir()
        for fence in reading.fences(PAGE):
            if fence.file:
                (self.home / fence.file).write_text(fence.text)
        pid_files = pid_options(self.home)
        command = ("keepalived", "--dont-fork", "--no-syslog", f"--use-file={self.home}/{router.name}.conf", *pid_files)
        self.keepalived = subprocess.Popen(["ip", "netns", "exec", router.place, *command])

    def has_address(self) -> bool:
        return f" {SHARED}/" in self.router.ip("address")

    def stop_keepalived(self) -> None:
        self.keepalived.terminate()
        self.keepalived.wait()

    def follow(self, block: reading.Fence) -> None:
        if block.ways.isdisjoint({f"migration on {self.router.name}", "migration on both"}):
            return
        script = block.script.replace("/etc/vyos-cluster", str(self.router.directory))
        prelude = f'PATH={BIN}:$PATH; cd {self.home}; systemctl() {{ echo "systemctl $*"; }}'
        lines = self.router.exec("sh", "-ec", f"{prelude}\n{script}").splitlines()
        if "systemctl enable --now vyos-cluster" in lines:
            self.router.start("--config", str(self.router.directory / "cluster.yaml"))
        if "systemctl reload vyos-cluster" in lines:
            self.router.send(signal.SIGHUP)
        if "systemctl disable --now keepalived" in lines:
            self.stop_keepalived()


@pytest.mark.host_programs
def test_address_moves_only_in_the_last_step(tmp_path: Path) -> None:
    packages.require(["keepalived", "openssl"])
    prepare, start, stop_backup, end_maintenance, stop_master = marked(PAGE, *WAYS)
    with lan(tmp_path, "node1", "node2") as network, contextlib.ExitStack() as cleanup:
        master = Machine(network["node1"])
        cleanup.callback(master.stop_keepalived)
        wait(master.has_address, "keepalived to add the address", PATIENCE_S)
        backup = Machine(network["node2"])
        cleanup.callback(backup.stop_keepalived)

        def follow(block: reading.Fence) -> None:
            master.follow(block)
            backup.follow(block)

        follow(prepare)
        shutil.copy(master.home / "cluster.yaml", backup.home)
        follow(start)
        network.all_hear_all()
        follow(stop_backup)
        follow(end_maintenance)
        wait(lambda: "Address" in problem_kinds(master.router), "the report of keepalived's address", PATIENCE_S)
        assert master.has_address()
        assert not network.watcher.changes(), "a daemon has added an address"

        follow(stop_master)
        await_ready(backup.router)
        network.held_by("node1", address=SHARED)
