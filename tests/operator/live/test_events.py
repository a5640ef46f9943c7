"""The Events that a real API server keeps, across restarts of the operator."""

import re
from pathlib import Path

import pytest

from .. import harness
from ..harness import Api, Make, until

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]


def test_dead_standby_and_its_return_have_one_event_each(api: Api, account: Path, make: Make, tmp_path: Path) -> None:
    def reasons() -> list[str]:
        return sorted(event["reason"] for event in api.events("pair") if event["reason"].startswith("Redundancy"))

    agents = make("pair")
    with harness.operator(account, tmp_path):
        agents.owns("node1", "cluster", 1, "FirstClaim")
        agents.rests("node1", "node2")
        api.says("pair", "FailoverReady", "True", "Ready")
        agents.says("node1", 1, {"cluster": ("Owner", "node1")}, {"node2": harness.ago(0)})
        until(reasons, "the warning", 60)
    with harness.operator(account, tmp_path) as operator:
        operator.wait_for_reconciliation()
        agents.rests("node1", "node2")
        until(lambda: "RedundancyRestored" in reasons(), "the recovery", 60)
    assert reasons() == ["RedundancyLost", "RedundancyRestored"]


def test_kubectl_shows_each_move_once_and_in_order(api: Api, account: Path, make: Make, tmp_path: Path) -> None:
    """Go's sort uses another algorithm for more than 12 items."""

    def move(epoch: int) -> None:
        agents.owns(f"node{1 + epoch % 2}", "cluster", epoch, "HandoverRequested")
        until(lambda: any(f"epoch {epoch})" in event["note"] for event in api.events("moves")), "the Event")

    agents = make("moves")
    for epochs in (range(1, 8), range(8, 16)):
        with harness.operator(account, tmp_path) as operator:
            operator.wait_for_reconciliation()
            for epoch in epochs:
                move(epoch)
    for command in (
        "describe vyoscluster moves",
        "events --for=vyoscluster/moves",
        "get events --field-selector=involvedObject.name=moves",
    ):
        shown = re.findall(r"epoch (\d+)", api.server.kubectl(*command.split()))
        assert list(map(int, shown)) == list(range(1, 16)), command
