"""The checks of `helm test`: is the CRD served, and do the operator and the agents run?

VyosClusters are not checked; they have conditions.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import time
from collections.abc import Sequence
from typing import Any

from kubernetes.aio.config import ConfigException

from vyos_operator.kube import kube_client
from vyos_operator.kube.kube_client import KubeClient
from vyos_operator.kube.resources import ResourceKind
from vyos_operator.kube.workqueue import TemporaryError

DEPLOYMENTS = ResourceKind("apps/v1", "Deployment", "deployments", namespaced=True)
DAEMON_SETS = ResourceKind("apps/v1", "DaemonSet", "daemonsets", namespaced=True)
WAIT_S = 60
"""How long the operator and the agents may take to start if the images are present. Helm waits for five minutes."""
POLL_S = 1.0

Body = dict[str, Any]


def main(argv: Sequence[str] | None = None) -> int:
    """Check the installation until it works or the time has elapsed. The exit code is 1 if there are problems."""
    parser = argparse.ArgumentParser(prog="python3 -m vyos_operator.helm_hooks.checks", description=main.__doc__)
    parser.add_argument("--operator", required=True, type=_namespaced_name, metavar="NAMESPACE/DEPLOYMENT")
    parser.add_argument(
        "--agents", required=True, action="append", type=_namespaced_name, metavar="NAMESPACE/DAEMONSET"
    )
    parser.add_argument("--wait", type=float, default=WAIT_S, metavar="SECONDS", help="default: %(default)s")
    options = parser.parse_args(argv)
    try:
        problems = asyncio.run(_wait_for_health(options.operator, options.agents, options.wait))
    except ConfigException as error:
        problems = [f"found neither a ServiceAccount nor a kubeconfig to log in with: {error}"]
    if not problems:
        print("passed: the API server serves VyosClusters, and the operator and all agents run")
    for problem in problems:
        print(f"problem: {problem}", file=sys.stderr)
    return 1 if problems else 0


def operator_problems(deployment: Body, name: str) -> list[str]:
    """Return the problems of the operator's Deployment. A standby may be missing."""
    status = deployment.get("status", {})
    if status.get("observedGeneration", 0) < deployment["metadata"]["generation"]:
        return [f"deployment {name}: its newest version has not been processed yet"]
    if status.get("updatedReplicas", 0) < deployment["spec"]["replicas"] or status.get("availableReplicas", 0) < 1:
        return [f"deployment {name}: the operator does not run; kubectl describe shows why"]
    return []


def agent_problems(daemon_set: Body, name: str, *, may_be_empty: bool = False) -> list[str]:
    """Return the problems of a DaemonSet of the agents. Unless it `may_be_empty`, it must match a node."""
    status = daemon_set.get("status", {})
    wanted = status.get("desiredNumberScheduled", 0)
    if status.get("observedGeneration", 0) < daemon_set["metadata"]["generation"]:
        return [f"daemonset {name}: its newest version has not been processed yet"]
    if not wanted and not may_be_empty:
        return [f"daemonset {name}: no node matches; check agents.nodeSelector and agents.affinity"]
    ready = status.get("numberReady", 0)
    updated = status.get("updatedNumberScheduled", 0)
    if ready < wanted or updated < wanted:
        text = f"{ready} of {wanted} agents are ready, {updated} have the newest version"
        return [f"daemonset {name}: {text}; kubectl describe shows why"]
    return []


async def _wait_for_health(operator: tuple[str, str], agents: list[tuple[str, str]], wait_s: float) -> list[str]:
    api = KubeClient(kube_client.connect(await kube_client.configuration()))
    deadline_s = time.monotonic() + wait_s
    try:
        while True:
            try:
                problems = await _problems(api, operator, agents)
            except TemporaryError as error:
                problems = [str(error)]
            if not problems or time.monotonic() >= deadline_s:
                return problems
            await asyncio.sleep(POLL_S)
    finally:
        await api.close()


async def _problems(api: KubeClient, operator: tuple[str, str], agents: list[tuple[str, str]]) -> list[str]:
    problems = []
    if not await api.serves_clusters():
        problems.append("the API server does not serve VyosClusters: install the CRD (crds.enabled)")
    problems += operator_problems(await api.read(DEPLOYMENTS, *operator), "/".join(operator))
    # With static pods, there is a second DaemonSet, and all routers may belong to one of the two.
    daemon_sets = {"/".join(name): await api.read(DAEMON_SETS, *name) for name in agents}
    has_agents = any(body.get("status", {}).get("desiredNumberScheduled") for body in daemon_sets.values())
    for name, daemon_set in daemon_sets.items():
        problems += agent_problems(daemon_set, name, may_be_empty=has_agents)
    return problems


def _namespaced_name(text: str) -> tuple[str, str]:
    namespace, _, name = text.partition("/")
    if not namespace or not name:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAMESPACE/NAME")
    return namespace, name


if __name__ == "__main__":
    sys.exit(main())
