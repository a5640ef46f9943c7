"""A kind cluster with the project's images, on the machine's Docker or, without one, on a private Docker daemon."""

from __future__ import annotations

import ipaddress
import json
import os
import shutil
import urllib.parse
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from typing import Any

import yaml

from testbed.api import Cluster
from testbed.containers.images import DOCKERFILES, IMAGES, images
from testbed.kind import daemon
from testbed.paths import REPO, cache
from testbed.product import Manifest, Release
from testbed.programs import packages
from testbed.requirements import has_docker, lacks_kind, lacks_root
from testbed.shell import TestbedError, run, step

NAME = "vyos-cluster"
"""Name of the cluster. It differs from kind's default, so that it does not conflict with a user's cluster."""
READY_S = 180
"""Timeout for all nodes to become Ready after kubeadm has ended."""
CONFIG = REPO / "kind-config.yaml"
EXAMPLE = REPO / "examples/demo.yaml"
_BASE = "python:3.11-slim-bookworm"


class Kind(Cluster):
    """A running cluster. The first two nodes are the members; the last one runs the control plane and the operator."""

    nodes = (f"{NAME}-worker", f"{NAME}-worker2", f"{NAME}-control-plane")

    def __init__(self, *, own: bool) -> None:
        self.own = own

    def run(self, *command: str, stdin: str | None = None, timeout_s: float = 60) -> str:
        """Run a command with access to the cluster and return its output."""
        if self.own:
            return run(*daemon.inside(), *command, stdin=stdin, timeout_s=timeout_s, env=daemon.environment())
        env = {**os.environ, "KUBECONFIG": str(cache() / "kind" / "kubeconfig")}
        return run(*command, stdin=stdin, timeout_s=timeout_s, env=env)

    def kubectl(self, *arguments: str, stdin: str | None = None, timeout_s: float = 60) -> str:
        return self.run("kubectl", *arguments, stdin=stdin, timeout_s=timeout_s)

    def read(self, path: str, **query: str) -> Any:
        return json.loads(self.kubectl("get", "--raw", f"{path}?{urllib.parse.urlencode(query)}"))

    def helm(self, *arguments: str, timeout_s: float = 180) -> str:
        return self.run("helm", *arguments, timeout_s=timeout_s)

    def install(self) -> Release:
        """Install the chart, with the operator on the control plane's node, which the tests do not stop."""
        release = Release(self)
        release.install('--set-json=operator.tolerations=[{"operator": "Exists"}]')
        return release

    def address(self) -> str:
        """Return an unused address of Docker's network, as ADDRESS/PREFIX/INTERFACE. Docker assigns addresses from the
        start.
        """
        (network,) = json.loads(self.run("docker", "network", "inspect", "kind"))
        subnets = [ipaddress.ip_network(config["Subnet"]) for config in network["IPAM"]["Config"]]
        subnet = next(subnet for subnet in subnets if subnet.version == 4)
        return f"{subnet.broadcast_address - 55}/{subnet.prefixlen}/eth0"

    def example(self) -> Manifest:
        """Return the example of the demo with this cluster's nodes and an address of its network."""
        cluster = yaml.safe_load(EXAMPLE.read_text())
        (group,) = cluster["spec"]["groups"]
        group.update(primary=self.nodes[0], secondaries=[self.nodes[1]], services=[self.address()])
        return dict(cluster)

    def holders(self, address: str) -> set[str]:
        running = set(self.nodes) & set(self._running())
        return {node for node in running if f" {address}/" in self.run("docker", "exec", node, "ip", "-o", "address")}

    def on_since_s(self, node: str) -> float | None:
        if node not in self._running():
            return None
        start = self.run("docker", "inspect", "--format={{.State.StartedAt}}", node)
        return datetime.fromisoformat(start.strip()).timestamp()

    def power_off(self, node: str) -> None:
        self.run("docker", "kill", node)

    def _running(self) -> list[str]:
        return self.run("docker", "ps", "--format", "{{.Names}}").split()

    def answers(self, address: str) -> bool:
        """Return whether the node that is not a member reaches a kubelet at the address.

        This machine cannot be the client, because Docker Desktop gives it no route to the containers.
        """
        try:
            self.run("docker", "exec", self.nodes[-1], "timeout", "1", "bash", "-c", f": </dev/tcp/{address}/10250")
        except TestbedError:
            return False
        return True

    def create(self) -> None:
        """Create the cluster of kind-config.yaml, and load the project's images."""
        image = ["--image", daemon.IMAGE] if self.own else []  # kind's default image is only in a registry
        with step("kind create cluster --config kind-config.yaml"):
            create = ("kind", "create", "cluster", "--name", NAME, "--config", str(CONFIG), *image)
            self.run(*create, timeout_s=900)
            self.wait_nodes()
        for part, dockerfile in DOCKERFILES.items():
            if self.own:
                archive = str(images() / f"{part}.tar")
                # only the control plane's node runs the operator; all nodes run agents
                where = ["--nodes", self.nodes[-1]] if part == "operator" else []
                with step(f"kind load image-archive {part}.tar"):
                    self.run("kind", "load", "image-archive", "--name", NAME, archive, *where, timeout_s=600)
                continue
            tag = IMAGES[part]
            with step(f"docker build and kind load docker-image {tag}"):
                base = f"BASE_IMAGE={os.environ.get('VYOS_CLUSTER_BASE_IMAGE', _BASE)}"
                build = ("docker", "build", "-q", "-f", str(REPO / dockerfile), "--build-arg", base, "-t", tag)
                self.run(*build, str(REPO), timeout_s=900)
                self.run("kind", "load", "docker-image", "--name", NAME, tag, timeout_s=600)

    def wait_nodes(self) -> None:
        """Wait until all nodes are Ready. `kind create --wait` checks only the control plane, and only prints a
        warning.
        """
        try:
            ready = ("wait", "--for=condition=Ready", "nodes", "--all", f"--timeout={READY_S}s")
            self.kubectl(*ready, timeout_s=READY_S + 30)
        except TestbedError as error:
            raise TestbedError(f"{error}\n{self.kubectl('get', 'nodes,pods', '-A', '-owide')}") from None

    def delete(self) -> None:
        """Delete the cluster, if there is one."""
        self.run("kind", "delete", "cluster", "--name", NAME, timeout_s=120)


def ready() -> Kind:
    """Prepare kind on this machine, and remove an earlier cluster. Raises TestbedError if a program is missing."""
    if reason := lacks_kind():
        raise TestbedError(f"kind cannot run: {reason}")
    if has_docker():
        (cache() / "kind").mkdir(exist_ok=True)
        kind = Kind(own=False)
        kind.delete()
        return kind
    packages.require(packages.DEMO)
    images()
    daemon.up()
    return Kind(own=True)


@contextmanager
def running() -> Iterator[Kind]:
    """Run a cluster during a `with` block, and remove it at the end."""
    try:
        kind = ready()
        kind.create()
        yield kind
    finally:
        with step("removing the cluster"):
            down()


def down() -> None:
    """Remove the cluster of a demo or a test, if there is one."""
    if has_docker() and shutil.which("kind"):
        Kind(own=False).delete()
    if not lacks_root():
        daemon.down()  # kill the daemon: this is faster than `kind delete`
