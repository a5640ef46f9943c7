"""Our heartbeat daemon without Kubernetes, configured by a file."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import yaml

from benchmarks import cost
from benchmarks.failover.cage import Cage
from benchmarks.failover.lan import LINKS, NODES
from benchmarks.failover.systems.base import System
from testbed.shell import TestbedError
from vyos_agent import control_client

PROGRAM = Path(sys.executable).with_name("vyos-cluster-heartbeat")
INIT_DEAD_MIN_MS = 2_000
"""initDeadInterval, unless the dead interval is longer. It is short, because trials do not include a cold start."""


class VyosCluster(System):
    """The system that is compared with the others."""

    name = "vyoscluster"
    published = ("cluster.yaml",)
    start_s = cost.OUR_START_S
    second_link = True

    def setup(self, node: str) -> str:
        s = self.setting
        cluster = {
            "apiVersion": "cluster.vyos.io/v1alpha1",
            "kind": "VyosCluster",
            "metadata": {"name": "bench"},
            "spec": {
                "interfaces": list(LINKS[: self.links]),
                "keepaliveInterval": s.keepalive_ms,
                "deadInterval": s.dead_ms,
                "monitorDeadInterval": s.dead_ms,
                "initDeadInterval": max(INIT_DEAD_MIN_MS, s.dead_ms),
                "preSharedSecret": {"value": "secret"},
                "groups": [
                    {
                        "name": f"g{number}",
                        "primary": NODES[0],
                        "secondaries": [NODES[1]],
                        "autoFailback": True,
                        "services": [f"{address}/24/eth0"],
                    }
                    for number, address in enumerate(self.addresses)
                ],
            },
        }
        self.put(node, "cluster.yaml", yaml.safe_dump(cluster, sort_keys=False, default_flow_style=None))
        return ""

    def command(self, node: str) -> str:
        place = self.directory(node)
        source = f"--config {place}/cluster.yaml --state {place}/state"
        return f"exec {PROGRAM} --node {node} --control {self._socket(node)} {source}"

    def main(self, cage: Cage) -> int:
        return cage.named(b"vyos-cluster-heartbeat")

    def _report(self, node: str) -> dict[str, Any]:
        """Return the daemon's report; empty if it does not answer."""
        try:
            return dict(control_client.request(self._socket(node), "report").get("report", {}))
        except control_client.ControlError:
            return {}

    def ready(self, node: str) -> bool:
        clusters = self._report(node).get("clusters", ())
        return bool(clusters) and all(
            c["peers"]["ready"] == c["peers"]["all"] > 0
            and all(g["state"] in ("Owner", "Standby") for g in c["groups"])
            for c in clusters
        )

    def switch(self, cage: Cage) -> None:
        self._force("Standby")

    def switch_back(self, cage: Cage) -> None:
        self._force("Active")

    def _force(self, to: str) -> None:
        reply = control_client.request(self._socket(NODES[0]), "force", {"to": to})
        if not reply.get("ok"):
            raise TestbedError(f"the move to {to} was rejected: {reply.get('error')}")

    def _socket(self, node: str) -> Path:
        return self.directory(node) / "control.sock"
