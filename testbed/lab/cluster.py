"""Starts the lab, and switches its routers off and on.

It runs in `requirements.sandbox`, so nothing has to be removed: the processes, networks and files end with the sandbox.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from testbed import gateway, layout, lifecycle
from testbed.api import LocalCluster, environment
from testbed.control_plane import controlplane
from testbed.instruments.probe import Probe
from testbed.lab import pods, processes
from testbed.lab.processes import LOGS
from testbed.machines import network
from testbed.paths import REPO, STATE, cache
from testbed.product import AGENT, AGENTS_NAMESPACE, CHART, NAME, NAMESPACE
from testbed.programs.bins import bins
from testbed.shell import TestbedError, progress, run, step
from vyos_cluster.lab import wiring

_IS_GATEWAY = STATE / "is-gateway"
"""If this file exists, the routers boot with the firewall and the routes of a gateway."""
_FOREIGN = ("ETCD_", "HELM_", "KUBERNETES_", "KUBECTL_", "VYOS_CLUSTER_SOCKET")
"""Prefixes of environment variables that could point to the user's own cluster."""


class Lab(LocalCluster):
    """A running lab."""

    nodes = gateway.ROUTERS

    def power_on(self, node: str) -> None:
        """Connect a router and start its agent. Raises TestbedError if it is on."""
        if self.on_since_s(node) is not None:
            raise TestbedError(f"{node} is on; to restart it, first run `power off {node}`")
        network.cable(node)
        if _IS_GATEWAY.exists():
            gateway.prepare(node)
        pods.register(self.api, node, is_ready=True)
        pods.start(self.api, AGENTS_NAMESPACE, f"daemonsets/{AGENT}", node)

    def power_off(self, node: str) -> None:
        wiring.kill_together(wiring.pids(layout.netns(node)))
        # All at once: while the cables are deleted, the kernel would reply to the standby over the last one
        ports_down = "".join(f"link set {node}.{interface} down\n" for interface in layout.INTERFACES)
        with contextlib.suppress(TestbedError):  # the router is off already
            run("ip", "-n", layout.LAN_NETNS, "-batch", "-", stdin=ports_down)
        network.uncable(node)
        pods.register(self.api, node, is_ready=False)

    def on_since_s(self, node: str) -> float | None:
        namespace = Path("/run/netns", layout.netns(node))
        return namespace.stat().st_ctime if namespace.exists() else None

    def answers(self, address: str) -> bool:
        """Return whether an address replies to the client."""
        with Probe(address) as probe:
            self.wait(lambda: probe.samples, 10, "an echo request")
        return probe.answered > 0

    def shell(self) -> None:
        """Run a shell for the user, until it exits."""
        variables = environment() | {"PS1": "lab$ ", "HISTFILE": "", "LOGS": str(LOGS), "PYTHONPATH": str(REPO)}
        subprocess.run(["bash", "--norc"], env=variables, check=False)


@contextlib.contextmanager
def running(*, as_gateway: bool) -> Iterator[Lab]:
    """Start the lab, with the chart installed. After an error, print the logs, because they end with the sandbox."""
    LOGS.mkdir(parents=True)
    if as_gateway:
        _IS_GATEWAY.touch()
    _isolate_environment()
    try:
        yield _start()
    except TestbedError:
        for log in sorted(LOGS.iterdir()):
            progress("\n".join([f"the end of {log.name}:", *log.read_text(errors="replace").splitlines()[-8:]]))
        raise


def _isolate_environment() -> None:
    """Keep kubectl, helm and our programs away from the user's clusters, proxies and home directory."""
    for name in list(os.environ):
        if name.startswith(_FOREIGN) or name.lower().endswith("_proxy"):
            del os.environ[name]
    for name in ("KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"):
        os.environ[name] = str(STATE / name.lower())
    programs = [bins(), Path(__file__).with_name("bin"), Path(sys.executable).parent, os.environ["PATH"]]
    os.environ.update(PATH=":".join(map(str, programs)), VYOS_CLUSTER_CACHE=str(cache()), KUBERC="off")


def _start() -> Lab:
    with step("start etcd and the API server"):
        network.up()
        pki = lifecycle.create_pki()
        processes.start("ctl", "etcd", controlplane.etcd(STATE / "etcd", *lifecycle.ETCD_PORTS))
        processes.start("ctl", "kube-apiserver", lifecycle.api_server_command())
        lab = Lab()
        lab.wait(lab.api.ready, lifecycle.STAGE_S, "/readyz of the API server")
    with step("helm install, and start the operator and the agents"):
        values = f"--values={os.path.relpath(REPO / 'examples/values.yaml')}"  # helm splits a path at each comma
        lab.helm("install", NAME, str(CHART), f"--namespace={NAMESPACE}", "--create-namespace", values)
        lab.kubectl("wait", "--for=condition=Established", "crd", "--all")
        # After the chart, because the garbage collector looks for new CRDs only every 30 s
        manager = controlplane.kube_controller_manager(pki, pki.conf("admin"), controllers=controlplane.WITHOUT_NODES)
        processes.start("ctl", "kube-controller-manager", manager)
        pods.register(lab.api, "ctl", is_ready=True)
        pods.start(lab.api, NAMESPACE, f"deployments/{NAME}-operator", "ctl")
        for node in lab.nodes:
            lab.power_on(node)
    return lab
