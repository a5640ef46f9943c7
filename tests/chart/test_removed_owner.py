"""One edit removes the owner, r1, and changes the secret. With the real operator, kube-syncs and daemons."""

from __future__ import annotations

import copy
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from chart import stack
from chart.helm import AGENT_NAMESPACE
from chart.stack import NAME, START_S, Stack
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.lan.waiting import wait
from vyos_api import names

pytestmark = [pytest.mark.apiserver, pytest.mark.netns]

SHARED = "192.168.0.123"
ROUTERS = ("r1", "r2", "r3")
MERGE = "application/merge-patch+json"
R1_CONFIG_MAP = f"/api/v1/namespaces/{AGENT_NAMESPACE}/configmaps/{names.config_map(NAME, 'r1')}"


@pytest.fixture
def running(apiserver: ApiServer, tmp_path: Path) -> Iterator[Stack]:
    """Yield the routers after the edit. r1 has not seen it, because its kube-sync is stopped by SIGSTOP."""
    with stack.stack(apiserver, tmp_path, ROUTERS) as processes:
        for router in ROUTERS:
            _report_running_pod(apiserver, router)
        wait(lambda: _status(apiserver).get("members") == "3/3", "all members", START_S)
        group = copy.deepcopy(stack.CLUSTER["spec"]["groups"][0]) | {"primary": "r2", "secondaries": ["r3"]}
        spec = {"groups": [group], "preSharedSecret": {"secretKeyRef": None, "value": "after the removal of r1"}}
        processes.kube_syncs["r1"].send_signal(signal.SIGSTOP)
        try:
            apiserver.request("PATCH", f"{CLUSTERS}/{NAME}", {"spec": spec}, MERGE)
            wait(lambda: _condition(apiserver, "Programmed")["reason"] == "RotatingKey", "the rotation", START_S)
            yield processes
        finally:
            processes.kube_syncs["r1"].send_signal(signal.SIGCONT)


@pytest.mark.threat("AGENT-12")
def test_removed_owner_hands_over_without_a_gap_before_the_key_changes(apiserver: ApiServer, running: Stack) -> None:
    since = time.monotonic()
    time.sleep(2 * stack.DEAD_S)  # a rotation that did not wait would end, and r2 would declare r1 dead
    assert _accepted_keys(apiserver) == {"r1": [1], "r2": [1], "r3": [1]}
    assert running.lan.watcher.most(SHARED, since) == 1

    running.kube_syncs["r1"].send_signal(signal.SIGCONT)
    wait(lambda: _accepted_keys(apiserver) == {"r2": [2], "r3": [2]}, "the end of the rotation", START_S)
    running.lan.held_by("r2")
    assert running.lan.watcher.without_holder_s(SHARED, since) == 0


@pytest.mark.threat("AGENT-11")
def test_members_drop_the_key_of_a_removed_owner_that_does_not_hand_over(apiserver: ApiServer, running: Stack) -> None:
    sealed = apiserver.get(R1_CONFIG_MAP)["data"][names.SEALED_KEYS_KEY]
    long_ago = {"metadata": {"annotations": {f"{names.GROUP}/removed-at": "2020-01-01T00:00:00Z"}}}
    apiserver.request("PATCH", R1_CONFIG_MAP, long_ago, MERGE)
    wait(lambda: _accepted_keys(apiserver) == {"r1": [1], "r2": [2], "r3": [2]}, "the end of the rotation", START_S)
    running.lan.held_by("r1", "r2")  # r2 no longer accepts the claim of r1
    assert apiserver.get(R1_CONFIG_MAP)["data"][names.SEALED_KEYS_KEY] == sealed
    wait(lambda: "r1" in _condition(apiserver, "Degraded")["message"], "Degraded to name r1", START_S)

    running.kube_syncs["r1"].send_signal(signal.SIGCONT)
    running.lan.held_by("r2")
    wait(lambda: "r1" not in _accepted_keys(apiserver), "the operator to remove the entry of r1", START_S)


def _report_running_pod(api: ApiServer, node: str) -> None:
    """Do the part of the DaemonSet and the kubelet. The operator waits only for a node whose agent pod runs."""
    pod = f"/api/v1/namespaces/{AGENT_NAMESPACE}/pods/agent-{node}"
    running = {"state": {"running": {}}, "ready": True, "restartCount": 0, "image": "agent", "imageID": "agent"}
    containers = [{"name": name, **running} for name in ("heartbeat", "kube-sync")]
    api.request("PATCH", pod, {"metadata": {"labels": names.AGENT_LABELS}}, MERGE)
    api.request("PATCH", f"{pod}/status", {"status": {"phase": "Running", "containerStatuses": containers}}, MERGE)


def _status(api: ApiServer) -> dict[str, Any]:
    return dict(api.get(f"{CLUSTERS}/{NAME}")["status"])


def _condition(api: ApiServer, kind: str) -> dict[str, Any]:
    return next(condition for condition in _status(api)["conditions"] if condition["type"] == kind)


def _accepted_keys(api: ApiServer) -> dict[str, list[int]]:
    return {entry["name"]: entry.get("acceptKeys", []) for entry in _status(api)["nodes"]}
