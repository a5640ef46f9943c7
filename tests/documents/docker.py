"""Run Debian's Docker on one machine of a recipe, with its default bridge and firewall rules."""

from __future__ import annotations

import contextlib
import functools
import os
import subprocess
import sys
from collections.abc import Callable, Iterator

from documents.recipes import PATIENCE_S
from testbed import requirements
from testbed.containers.images import IMAGES, images
from testbed.kind import daemon
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.machines import cgroups
from testbed.programs import packages
from testbed.shell import run
from testbed.tree import node_tree

Shell = Callable[[str], str]
"""A function that runs commands on the machine, and returns their output."""
AGENT_IMAGE = "vyos-cluster-agent"


@contextlib.contextmanager
def docker_on(machine: Router) -> Iterator[Shell]:
    """Start Docker without images. It and its containers end with the block."""
    packages.require(["iptables"])
    socket = machine.directory / "docker.sock"
    environment = os.environ | {
        "PATH": f"{daemon.programs()}:{os.environ['PATH']}",
        "RUNC": str(node_tree() / "usr/sbin/runc"),
        "DOCKER_HOST": f"unix://{socket}",
    }
    enter = "nsenter", f"--net=/run/netns/{machine.place}"  # `ip netns exec` would hide the cgroups
    script = f"""
        mount -t tmpfs run /run
        dockerd --host "$DOCKER_HOST" --data-root /run/data --storage-driver overlay2 --oom-score-adjust 0 \
            --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent /{machine.place} &
        wait
    """

    def shell(commands: str) -> str:
        return run(*enter, "sh", "-ec", commands, env=environment, timeout_s=PATIENCE_S)

    command = [*enter, *requirements.cage(), "bash", "-ec", script]
    with subprocess.Popen(command, env=environment, stdout=sys.stderr) as process:
        try:
            wait(socket.exists, "Docker to listen", PATIENCE_S)
            shell("docker version")  # it replies when it has set up its network
            yield shell
        finally:
            process.kill()
            for hierarchy in (cgroups.ROOT, *cgroups.ROOT.iterdir()):
                wait(functools.partial(cgroups.remove, hierarchy / machine.place), "the containers to end")


def load_agent_image(shell: Shell) -> None:
    shell(f"docker load --input {images() / 'agent.tar'}; docker tag {IMAGES['agent']} {AGENT_IMAGE}")
