"""The checks of `helm test`: is the CRD served, and do the operator and the agents run?

VyosClusters are not checked; they have conditions. With --move, a test address is moved between two routers
(failover.py).
"""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys
import time
from collections.abc import Sequence
from typing import Any

from kubernetes.aio import client
from kubernetes.aio.config import ConfigException

from vyos_operator.helm_hooks import failover
from vyos_operator.helm_hooks.failover import Trial
from vyos_operator.kube import kube_client
from vyos_operator.kube.kube_client import KubeClient
from vyos_operator.kube.resources import ResourceKind
from vyos_operator.kube.workqueue import Retry

DEPLOYMENTS = ResourceKind("apps/v1", "Deployment", "deployments", namespaced=True)
DAEMON_SETS = ResourceKind("apps/v1", "DaemonSet", "daemonsets", namespaced=True)
WAIT_S = 60
"""Long enough for both to start if the images are present. Helm waits for five minutes."""
POLL_S = 1.0

Body = dict[str, Any]


def main(argv: Sequence[str] | None = None) -> int:
    """Check the installation until it works or the time has elapsed. The exit code is 1 if there are problems."""
    parser = argparse.ArgumentParser(prog="python3 -m vyos_operator.helm_hooks.checks", description=main.__doc__)
    parser.add_argument("--operator", required=True, type=_place, metavar="NAMESPACE/DEPLOYMENT")
    parser.add_argument("--agents", required=True, type=_place, metavar="NAMESPACE/DAEMONSET")
    parser.add_argument("--wait", type=float, default=WAIT_S, metavar="SECONDS", help="default: %(default)s")
    parser.add_argument("--move", metavar="NAME", help="move an address with a VyosCluster of this name")
    parser.add_argument("--interface", metavar="INTERFACE", help="the routers' interface, for --move")
    parser.add_argument("--address", metavar="ADDRESS/LENGTH", help="an unused address, for --move")
    parser.add_argument(
        "--node", action="append", default=[], metavar="NODE", help="a router for --move; give two or none"
    )
    options = parser.parse_args(argv)
    if options.move and not (
        options.interface and options.address and len(set(options.node)) == len(options.node) != 1
    ):
        parser.error("--move needs --interface, --address, and two nodes or none")
    try:
        problems = asyncio.run(_all(options))
    except ConfigException as error:
        problems = [f"found neither a ServiceAccount nor a kubeconfig to log in with: {error}"]
    except asyncio.CancelledError:
        problems = ["interrupted"]
    for problem in problems:
        print(f"problem: {problem}", file=sys.stderr)
    return 1 if problems else 0


def operator_problems(found: Body, name: str) -> list[str]:
    """Return the problems of the operator's Deployment. A standby may be missing."""
    status = found.get("status", {})
    if status.get("observedGeneration", 0) < found["metadata"]["generation"]:
        return [f"deployment {name}: its newest version has not been processed yet"]
    if status.get("updatedReplicas", 0) < found["spec"]["replicas"] or status.get("availableReplicas", 0) < 1:
        return [f"deployment {name}: the operator does not run; kubectl describe shows why"]
    return []


def agent_problems(found: Body, name: str) -> list[str]:
    """Return the problems of the agents' DaemonSet."""
    status = found.get("status", {})
    wanted = status.get("desiredNumberScheduled", 0)
    if status.get("observedGeneration", 0) < found["metadata"]["generation"]:
        return [f"daemonset {name}: its newest version has not been processed yet"]
    if not wanted:
        return [f"daemonset {name}: no node matches; check agents.nodeSelector and agents.affinity"]
    ready, updated = status.get("numberReady", 0), status.get("updatedNumberScheduled", 0)
    if ready < wanted or updated < wanted:
        text = f"{ready} of {wanted} agents are ready, {updated} have the newest version"
        return [f"daemonset {name}: {text}; kubectl describe shows why"]
    return []


async def _all(options: argparse.Namespace) -> list[str]:
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)  # so that the test cluster is removed
    api = KubeClient(client.ApiClient(await kube_client.configuration()))
    try:
        problems = await _wait_for_health(api, options.operator, options.agents, options.wait)
        if problems:
            return problems
        print("passed: the API server serves VyosClusters, and the operator and all agents run")
        if options.move:
            try:
                nodes = tuple(options.node) or await failover.two_nodes(api, options.agents[0])
                trial = Trial(options.move, options.interface, options.address, nodes)
                await failover.move(api, trial, lambda text: print(text, flush=True))
            except (Retry, failover.Failed) as error:
                return [f"moving an address: {error}"]
        else:
            print("no address was moved: set test.interface to test a failover")
        return []
    finally:
        await api.close()


async def _wait_for_health(
    api: KubeClient, operator: tuple[str, str], agents: tuple[str, str], wait_s: float
) -> list[str]:
    end = time.monotonic() + wait_s
    while True:
        try:
            problems = await _problems(api, operator, agents)
        except Retry as error:
            problems = [str(error)]
        if not problems or time.monotonic() >= end:
            return problems
        await asyncio.sleep(POLL_S)


async def _problems(api: KubeClient, operator: tuple[str, str], agents: tuple[str, str]) -> list[str]:
    problems = []
    if not await api.serves_clusters():
        problems.append("the API server does not serve VyosClusters: install the CRD (crds.enabled)")
    problems += operator_problems(await api.read(DEPLOYMENTS, *operator), "/".join(operator))
    problems += agent_problems(await api.read(DAEMON_SETS, *agents), "/".join(agents))
    return problems


def _place(text: str) -> tuple[str, str]:
    namespace, _, name = text.partition("/")
    if not namespace or not name:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAMESPACE/NAME")
    return namespace, name


if __name__ == "__main__":
    sys.exit(main())
