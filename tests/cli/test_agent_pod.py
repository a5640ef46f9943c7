"""Remote commands find the agent of a group's owner."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from cli.clusters import two
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.kubectl import Kubectl, KubectlError


class Status:
    """Stands in for kubectl: each list of clusters is the next state of the status, and the last one stays."""

    namespace = "agents"

    def __init__(self, *states: Any) -> None:
        self.states = list(states)

    def clusters(self) -> tuple[list[Any], list[str]]:
        return [self.states.pop(0) if len(self.states) > 1 else self.states[0]], []

    def get(self, kind: str, *where: str) -> dict[str, Any]:
        (node,) = (w.partition("nodeName=")[2] for w in where if "nodeName=" in w)
        container = {"name": "heartbeat", "args": ["--control=/run/control.sock"]}
        pod = {
            "metadata": {"name": f"agent-{node}"},
            "spec": {"containers": [container]},
            "status": {"phase": "Running"},
        }
        return {"items": [pod]}


def test_owner_is_found_after_a_handover() -> None:
    """Each member writes its own entry, so the old owner may be Standby before the new one is Owner in the status."""
    between, after = two("r1", "Standby", "Standby"), two("r2", "Standby", "Owner")
    group = between.spec.groups[0].name
    agent, (cluster, _) = agent_pod.of_owner(Status(between, between, after), group)
    assert (agent.node, cluster) == ("r2", between.metadata.name)


def test_missing_owner_is_an_error_that_suggests_a_router(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent_pod, "SETTLE_S", 0.3)
    between = two("r1", "Standby", "Standby")
    with pytest.raises(KubectlError, match="--node"):
        agent_pod.of_owner(Status(between), between.spec.groups[0].name)


def test_group_of_a_valid_cluster_is_found_beside_an_invalid_one(monkeypatch: pytest.MonkeyPatch) -> None:
    status = Status(two("r1", "Owner", "Standby"))
    monkeypatch.setattr(status, "clusters", lambda: (status.states, ["VyosCluster bad is invalid"]))
    agent, _ = agent_pod.of_owner(status, "edge/cluster")
    assert agent.node == "r1"
    with pytest.raises(KubectlError, match=r"CLUSTER/cluster.*VyosCluster bad is invalid"):
        agent_pod.of_owner(status, "cluster")


def test_kubectl_times_out(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """`kubectl exec` has no time limit, and `kubectl get` applies its own one to each of several requests."""
    (tmp_path / "kubectl").write_text("#!/bin/sh\nexec /bin/sleep 20\n")
    (tmp_path / "kubectl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(KubectlError, match="--socket"):
        Kubectl(limit_s=0.2).clusters()
