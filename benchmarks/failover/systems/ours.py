"""Our heartbeat daemon without Kubernetes, configured by a file."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from benchmarks.failover.environment.cage import Cage
from benchmarks.failover.environment.lan import LINKS, NODES
from benchmarks.failover.systems.base import NotAvailable, System
from testbed.shell import wait
from vyos_agent import control_client
from vyos_agent.edge.config import standalone_config
from vyos_api.node_config import to_dict

PROGRAM = Path(sys.executable).with_name("vyos-cluster-heartbeat")
FORCE = "force"
"""The control socket's request for a planned move. Its field `to` is Standby or Active."""
INIT_DEAD_MIN_MS = 2_000
"""initDeadInterval, unless the dead interval is longer. It is short, because trials do not include a cold start."""


class VyosCluster(System):
    """The system that is compared with the others."""

    name = "vyoscluster"
    settings = ("A", "B", "C", "D3", "default")
    second_link = True

    def setup(self, node: str) -> str:
        self._write(node, "bench", self.addresses)
        return ""

    def started(self, node: str) -> None:
        """Send several clusters over the control socket, as kube-sync does. A file can have only one."""
        if self.separate:
            files = (self._write(node, f"bench-{n}", [address]) for n, address in enumerate(self.addresses))
            items = (standalone_config.load(file, node) for file in files)
            clusters = [{"config": to_dict(item.config), "keys": to_dict(item.keys)} for item in items]
            wait(lambda: self._report(node), 30, f"the daemon of {node} to start")
            control_client.request(self._socket(node), "configure", {"clusters": clusters})

    def secondaries(self, group: int) -> list[str]:
        """Return the secondaries of the group with this number."""
        return list(NODES[1:])

    def _write(self, node: str, name: str, addresses: Sequence[str]) -> Path:
        """Write the manifest of a cluster with one group for each address."""
        s = self.setting
        cluster = {
            "apiVersion": "cluster.vyos.io/v1alpha1",
            "kind": "VyosCluster",
            "metadata": {"name": name},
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
                        "secondaries": self.secondaries(number),
                        "autoFailback": True,
                        "services": [f"{address}/23/eth0"],
                    }
                    for number, address in enumerate(addresses)
                ],
            },
        }
        return self.put(node, "cluster.yaml", yaml.safe_dump(cluster))

    def command(self, node: str) -> str:
        place = self.directory(node)
        # /run is empty in each cage, so that the daemon does not resume the clusters of an earlier job.
        source = "--state /run/state" if self.separate else f"--config {place}/cluster.yaml --state {place}/state"
        return f"exec {PROGRAM} --node {node} --control {self._socket(node)} {source}"

    def main(self, cage: Cage) -> int:
        return cage.named(b"vyos-cluster-heartbeat")

    def victims(self, cage: Cage) -> list[int]:
        """Return the daemon without its guardian, as after a crash or an OOM kill."""
        return [pid for pid in cage.pids() if pid != self.main(cage)]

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

    def loop_lag_ms(self, node: str) -> float | None:
        report = self._report(node)
        return float(report["process"]["loopLagMs"]) if report else None

    def refused(self, node: str) -> int | None:
        answer = control_client.request(self._socket(node), "report")
        return sum(sum(c["drops"].values()) for c in answer["report"]["clusters"])

    def switch(self, cage: Cage) -> None:
        answer = self._force("Standby")
        if not answer.get("ok"):
            raise NotAvailable(f"{FORCE} to Standby: {answer.get('error')}")

    def switch_back(self, cage: Cage) -> bool:
        return self._force("Active").get("ok") is True

    def _force(self, to: str) -> dict[str, Any]:
        return control_client.request(self._socket(NODES[0]), FORCE, {"to": to})

    def _socket(self, node: str) -> Path:
        return self.directory(node) / "control.sock"
