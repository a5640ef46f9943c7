"""The interface of the testbed for tests: controls the nodes, injects faults, and observes addresses from outside.

    def test_power_cut(testbed: Testbed) -> None:
        owner = testbed.wait_holder("192.168.0.123")
        with testbed.probe("192.168.0.123") as probe:
            testbed.fault.power_off(owner)
            testbed.wait_holder("192.168.0.123", 5, other_than=owner)
        assert probe.longest_gap_ms < 3000
        testbed.mend()

The fixture `testbed` is in tests/conftest.py. Every wait has a timeout, and its error names the condition.
"""

import abc
import ipaddress
import json
import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

from testbed import lifecycle
from testbed.instruments.faults import Faults
from testbed.instruments.probe import Probe
from testbed.instruments.sockets import addresses, socket_in
from testbed.layout import NODES, netns
from testbed.machines import daemons, network, nodes
from testbed.programs.bins import bins
from testbed.shell import run, wait

T = TypeVar("T")

MEND_S = 240
"""Timeout for a node to become Ready. After 10 minutes without an API server, a kubelet retries about once a minute."""


class Cluster(abc.ABC):
    """A running Kubernetes cluster: the testbed's, the lab's, or one that kind created."""

    nodes: tuple[str, ...]

    @abc.abstractmethod
    def kubectl(self, *arguments: str, stdin: str | None = None, timeout_s: float = 60) -> str:
        """Run kubectl as the admin and return its output."""

    @abc.abstractmethod
    def helm(self, *arguments: str, timeout_s: float = 180) -> str:
        """Run helm and return its output."""

    @abc.abstractmethod
    def read(self, path: str, **query: str) -> Any:
        """Return the object or list at a path of the API."""

    @abc.abstractmethod
    def holders(self, address: str) -> set[str]:
        """Return the nodes whose kernel has an IP address on any interface."""

    @abc.abstractmethod
    def on_since_s(self, node: str) -> float | None:
        """Return when the node was switched on, as time.time; None if it is off."""

    @abc.abstractmethod
    def power_off(self, node: str) -> None:
        """Cut the power of a node."""

    @abc.abstractmethod
    def run(self, *command: str) -> str:
        """Run a command that has kubectl and the admin's kubeconfig, and return its output."""

    def get(self, *arguments: str) -> Any:
        """Run `kubectl get ... -o json` and return the object."""
        return json.loads(self.kubectl("get", *arguments, "-o", "json"))

    def wait(self, condition: Callable[[], T | None], timeout_s: float, what: str) -> T:
        """Wait until the condition returns a true value, and return it. The error contains `what`."""
        return wait(condition, timeout_s, what)

    def wait_holder(self, address: str, timeout_s: float = 30, *, other_than: str = "") -> str:
        """Wait until exactly one node, not counting `other_than`, holds an address, and return its name."""

        def one() -> set[str] | None:
            held = self.holders(address) - {other_than}
            return held if len(held) == 1 else None

        return next(iter(self.wait(one, timeout_s, f"one holder of {address}")))


class LocalCluster(Cluster):
    """A cluster in the network namespaces of layout.py: the testbed, or the lab."""

    def __init__(self) -> None:
        self.api = lifecycle.api_server()

    @property
    def kubeconfig(self) -> Path:
        """The admin's kubeconfig, for clients in the root namespace."""
        return lifecycle.KUBECONFIG

    def kubectl(self, *arguments: str, stdin: str | None = None, timeout_s: float = 60) -> str:
        return self.api.kubectl(*arguments, stdin=stdin, timeout_s=timeout_s)

    def read(self, path: str, **query: str) -> Any:
        return self.api.get(path, **query)

    def helm(self, *arguments: str, timeout_s: float = 180) -> str:
        return run(str(bins() / "helm"), *arguments, env=environment(), timeout_s=timeout_s)

    def run(self, *command: str) -> str:
        return run(*command, env=environment(), timeout_s=60)

    def holders(self, address: str) -> set[str]:
        """Return the nodes whose kernel has an IP address on any interface."""
        wanted = str(ipaddress.ip_address(address.partition("/")[0]))
        held: set[str] = set()
        for node in NODES:
            with suppress(OSError):  # the node is off and has no network namespace
                if wanted in addresses(netns(node)):
                    held.add(node)
        return held


class Testbed(LocalCluster):
    """A running testbed."""

    nodes = NODES

    def __init__(self) -> None:
        super().__init__()
        self.fault = Faults()

    def power_off(self, node: str) -> None:
        self.fault.power_off(node)

    def exec(self, node: str, *command: str, stdin: str | None = None, timeout_s: float = 60) -> str:
        """Run a command on a node as root and return its output."""
        return nodes.execute(node, *command, stdin=stdin, timeout_s=timeout_s)

    def probe(self, address: str, *, interval_ms: int = 10, hops: int = 64) -> Probe:
        """Return a client that pings an address during a `with` block. With `hops=1`, only hosts on the same LAN can
        answer.
        """
        return Probe(address, interval_ms=interval_ms, hops=hops)

    def socket(self, machine: str, family: int, kind: int, protocol: int = 0) -> socket.socket:
        """Return a socket in the network namespace of a node, "ctl" or "client"."""
        return socket_in(netns(machine), family, kind, protocol)

    def client_arp(self, address: str) -> str | None:
        """Return the MAC address of an IP address in the client's neighbour table."""
        entries = json.loads(network.ip(netns("client"), "-j", "neigh", "show", address) or "[]")
        return next((entry["lladdr"] for entry in entries if "lladdr" in entry), None)

    def client_forgets(self, address: str) -> None:
        """Delete an address from the client's neighbour table."""
        network.ip(netns("client"), "neigh", "flush", "to", address)

    def mac(self, node: str, interface: str = "eth0") -> str:
        """Return the MAC address of a node's interface."""
        links = json.loads(network.ip(netns(node), "-j", "link", "show", interface))
        return str(links[0]["address"])

    def on_since_s(self, node: str) -> float | None:
        name = f"power-{node}"
        if node not in NODES or not daemons.alive(name):
            return None
        on_s = daemons.started_ticks(name) / os.sysconf("SC_CLK_TCK")
        return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + on_s

    def ready(self, node: str) -> bool:
        """Return True if the node has been Ready since its last boot."""
        return lifecycle.ready(node)

    def mend(self) -> None:
        """Undo all faults, switch all nodes on, and wait until they are Ready. Call this at the end of a test."""
        self.fault.heal()
        lifecycle.start_etcd()
        if not self.api.ready():
            lifecycle.revive_api_server()
        for node in NODES:
            nodes.revive(node)
            self.fault.plug(node)
        wait(self.api.ready, 30, "/readyz of the API server")
        lifecycle.renew_clients()
        for node in NODES:
            wait(lambda node=node: self.ready(node), MEND_S, f"{node} to be Ready", every_s=0.2)  # type: ignore[misc]


def environment() -> dict[str, str]:
    """Return environment variables with which kubectl and helm use the testbed's API server."""
    path = f"{bins()}:{os.environ.get('PATH', '')}"
    return {**os.environ, "KUBECONFIG": str(lifecycle.KUBECONFIG), "PATH": path, "NO_PROXY": "*"}


@contextmanager
def running() -> Iterator[Testbed]:
    """Run the testbed during a `with` block, and remove it at the end."""
    lifecycle.up()
    try:
        yield Testbed()
    finally:
        lifecycle.down()
