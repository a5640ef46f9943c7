"""Run a release as local processes, for tests that need real metrics pages but no pods and no kubelet.

There are an operator and some routers. Each router has a daemon in its own network namespace, and a kube-sync. All use
one API server with the chart's service accounts and admission policy. A Prometheus scrapes them.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import json
import os
import shutil
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from chart import helm
from chart.helm import AGENT_NAMESPACE, RELEASE_NAMESPACE
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait
from testbed.ports import reserve_port
from testbed.programs import packages
from vyos_api import names

ROUTERS = ("r1", "r2")
NAME = "watched"
KEEPALIVE_S, DEAD_S = 0.2, 3.0
CLUSTER: dict[str, Any] = {
    "apiVersion": "cluster.vyos.io/v1alpha1",
    "kind": "VyosCluster",
    "metadata": {"name": NAME},
    "spec": {
        "interfaces": ["eth0"],
        "keepaliveInterval": "200ms",
        "deadInterval": "3s",
        "monitorDeadInterval": "3s",
        "initDeadInterval": "1h",  # r1 must claim, even if r2 is configured long before it
        "preSharedSecret": {"secretKeyRef": {"name": NAME, "key": "secret"}},
        "groups": [
            {
                "name": "g",
                "primary": "r1",
                "secondaries": ["r2"],
                "services": ["192.168.0.123/24/eth0"],
                "routes": [{"to": "10.9.0.0/16", "type": "blackhole"}],
                "connectionSync": {},
            }
        ],
    },
}
START_S = 40.0
"""Time limit for the start of five Python processes on a busy machine."""
_straight = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclasses.dataclass(frozen=True)
class Stack:
    """The running processes, and the ports of their metrics pages on 127.0.0.1."""

    lan: Lan
    agents: Mapping[str, int]
    operator: int
    kube_syncs: Mapping[str, subprocess.Popen[bytes]]

    def pages(self) -> list[str]:
        return [get(f"http://127.0.0.1:{port}/metrics") for port in (*self.agents.values(), self.operator)]


class Prometheus:
    """Client for the HTTP API of Prometheus."""

    def __init__(self, port: int) -> None:
        self._url = f"http://127.0.0.1:{port}"

    def ready(self) -> bool:
        with contextlib.suppress(OSError):
            return bool(get(f"{self._url}/-/ready"))
        return False

    def ask(self, path: str, **fields: str) -> Any:
        """Return `data` of the answer. Raise AssertionError with the message if the answer is an error."""
        query = urllib.parse.urlencode(fields)
        try:
            answer = json.loads(get(f"{self._url}/api/v1/{path}?{query}"))
        except urllib.error.HTTPError as error:
            with error:
                raise AssertionError(f"{path} {fields}: {error.read().decode()}") from None
        assert answer["status"] == "success", answer
        assert not answer.get("warnings"), answer
        return answer["data"]

    def query(self, expr: str) -> list[dict[str, Any]]:
        """Return the series that match now, with their values."""
        response = self.ask("query", query=expr)
        assert response["resultType"] == "vector", response
        result: list[dict[str, Any]] = response["result"]
        return result


def get(url: str) -> str:
    """Fetch a page from this machine without the configured HTTP proxy."""
    with _straight.open(url, timeout=10) as answer:
        return str(answer.read().decode())


@contextlib.contextmanager
def process(log: Path, *command: str, **environment: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a process while the context is open. If the test fails, print the end of its log."""
    with log.open("wb") as out:
        guarded = ["setpriv", "--pdeathsig=KILL", "--", *command]
        env = {"PATH": os.environ["PATH"], **environment}
        child = subprocess.Popen(guarded, env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=out, cwd="/")
    try:
        yield child
    finally:
        child.terminate()
        try:
            child.wait(10)
        except subprocess.TimeoutExpired:
            child.kill()
            child.wait()
        print(f"--- {log.name}\n{log.read_text(errors='replace')[-3000:]}")


@contextlib.contextmanager
def stack(api: ApiServer, folder: Path, members: Sequence[str] = ROUTERS) -> Iterator[Stack]:
    """Run the stack with a cluster of these routers. The first must be r1."""
    manifest = copy.deepcopy(CLUSTER)
    manifest["spec"]["groups"][0]["secondaries"] = list(members[1:])
    with contextlib.ExitStack() as running:
        tokens = running.enter_context(helm.agents(api, *members))
        running.enter_context(cluster(api, manifest, "of a test"))
        routers = running.enter_context(lan(folder, *members))
        agents = {name: reserve_port() for name in members}
        kube_syncs = {}
        operator = running.enter_context(operator_process(api, folder / "operator.log"))
        for name, port in agents.items():
            routers[name].start()
            kube_syncs[name] = running.enter_context(
                process(
                    folder / f"kube-sync-{name}.log",
                    *(sys.executable, "-m", "vyos_agent.kube_sync"),
                    KUBECONFIG=str(tokens[name]),
                    NODE_NAME=name,
                    AGENT_NAMESPACE=AGENT_NAMESPACE,
                    CONTROL_SOCKET=str(routers[name].socket),
                    HEALTH_PORT=str(port),
                )
            )
        # Stop the daemons before the kube-syncs: a kube-sync waits for the final status of its daemon.
        running.callback(lambda: [router.end() for router in routers.routers.values() if router.process])
        wait(lambda: "r1" in _served(api), "the cluster to have an owner in its status", START_S)
        yield Stack(routers, agents, operator, kube_syncs)


@contextlib.contextmanager
def prometheus(stack: Stack, rules: Path, folder: Path) -> Iterator[Prometheus]:
    """Run a Prometheus that scrapes the stack and evaluates these rules every second."""
    packages.require(["prometheus"])
    program = shutil.which("prometheus")
    assert program is not None
    port = reserve_port()
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(rules)],
        "scrape_configs": [
            {"job_name": "agents", "static_configs": [{"targets": [f"127.0.0.1:{p}" for p in stack.agents.values()]}]},
            {"job_name": "operator", "static_configs": [{"targets": [f"127.0.0.1:{stack.operator}"]}]},
        ],
    }
    path = folder / "prometheus.yaml"
    path.write_text(yaml.safe_dump(config))
    listen = f"--web.listen-address=127.0.0.1:{port}"
    store = f"--storage.tsdb.path={folder / 'data'}"
    with process(folder / "prometheus.log", program, f"--config.file={path}", listen, store):
        server = Prometheus(port)
        wait(server.ready, "Prometheus to be ready", START_S)
        yield server


@contextlib.contextmanager
def operator_process(api: ApiServer, log: Path, **settings: str) -> Iterator[int]:
    """Run an operator with the permissions of the chart. Yield the port of its metrics page."""
    token = helm.token(api, namespace=RELEASE_NAMESPACE, account="vyos-cluster-operator")
    port = reserve_port()
    environment = {
        **settings,
        "KUBECONFIG": str(api.kubeconfig_with_token(token)),
        "OPERATOR_NAMESPACE": RELEASE_NAMESPACE,
        "AGENT_NAMESPACE": AGENT_NAMESPACE,
        "LIVENESS_ADDRESS": "127.0.0.1",
        "LIVENESS_PORT": str(port),
    }
    with process(log, sys.executable, "-m", "vyos_operator", **environment):
        yield port


@contextlib.contextmanager
def cluster(api: ApiServer, manifest: dict[str, Any], pre_shared_secret: str) -> Iterator[None]:
    """Create a cluster, and a Secret of the same name. Delete both at the end, and what the operator made for them."""
    name = manifest["metadata"]["name"]
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name, "namespace": RELEASE_NAMESPACE},
        "stringData": {"secret": pre_shared_secret},
    }
    helm.apply(api, secret, manifest)
    try:
        yield
    finally:
        api.kubectl("delete", "vyoscluster", name)
        api.kubectl("delete", "secret", name, f"--namespace={RELEASE_NAMESPACE}")
        selector = f"--selector={names.LABEL_CLUSTER}={name}"
        api.kubectl("delete", "configmaps,secrets", selector, f"--namespace={AGENT_NAMESPACE}")


def _served(api: ApiServer) -> str:
    """Return the owner in the cluster's status, or an empty string."""
    groups = api.get(f"{CLUSTERS}/{NAME}").get("status", {}).get("groups", [])
    return "".join(group["owner"] for group in groups)
