"""Wait until a machine of the testbed has booted."""

from __future__ import annotations

import shlex
from pathlib import Path

from testbed.machines import nodes
from testbed.shell import quiet, wait


def wait_for_boot(node: str, previous_id: str | None = None) -> None:
    # Until a node has its own root file system, it has the boot ID of this machine.
    others = (None, previous_id, Path("/proc/sys/kernel/random/boot_id").read_text().strip())
    wait(lambda: nodes.boot_id(node) not in others, 120, f"{node} to boot", every_s=0.5)
    wait_for_success(node, "systemctl is-active multi-user.target")


def wait_for_success(node: str, command: str) -> None:
    wait(lambda: quiet(*nodes.command(node, "HOME=/root", *shlex.split(command))), 300, f"{node}: {command}", every_s=2)
