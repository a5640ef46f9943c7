"""One running operator and a real API server: agents that can no longer report, according to their pods and Nodes."""

import time
from collections.abc import Iterator

import pytest

from .. import harness
from ..harness import Agents, Api, Make, Operator, until

pytestmark = pytest.mark.apiserver
CRASHES = {"waiting": {"reason": "CrashLoopBackOff"}}


@pytest.fixture
def edge(api: Api, running: Operator, make: Make) -> Iterator[Agents]:
    """Create a cluster of node1 and node2 that works. After the test, every Node has its agent again."""
    agents = make("edge")
    api.says("edge", "Programmed", "False", "Pending")
    agents.owns("node1", "cluster", 1, "FirstClaim")
    agents.says("node1", 1, {"cluster": ("Owner", "node1")})
    agents.says("node2", 1, {"cluster": ("Standby", "node1")})
    api.says("edge", "Available", "True", "Available")
    yield agents
    for node in harness.NODES:
        api.agent(node)
        api.ready(node, "True")


def test_status_entry_of_a_dead_agent_becomes_out_of_date(api: Api, edge: Agents) -> None:
    """The last agent's entry becomes out of date without a peer's report, within the dead interval (5 s) plus 10 s."""
    api.no_agent("node2")
    begun = time.monotonic()
    api.says("edge", "Degraded", "True", "MemberDown")
    api.agent("node1", heartbeat=CRASHES)
    until(
        lambda: api.condition("edge", "Degraded")["message"].endswith(
            "status.nodes is out of date for node1 and node2."
        ),
        "both to be named",
    )
    assert time.monotonic() - begun < 15
    assert api.cluster("edge")["status"]["members"] == "0/2"
    assert [n["name"] for n in api.cluster("edge")["status"]["nodes"]] == ["node1", "node2"], (
        "the last entries must stay in the status"
    )
    for node in ("node1", "node2"):
        api.agent(node)
    assert api.says("edge", "Degraded", "False", "Healthy") == "No member reports a problem."
    assert api.cluster("edge")["status"]["members"] == "2/2"


def test_agent_that_cannot_report_is_named(api: Api, edge: Agents) -> None:
    api.agent("node1", **{"kube-sync": CRASHES})
    api.says("edge", "Degraded", "True", "MemberDown")
    assert "CrashLoopBackOff" in api.condition("edge", "Degraded")["message"]
    api.says("edge", "Available", "True", "Available")
    assert api.cluster("edge")["status"]["members"] == "2/2"
    api.agent("node1")
    api.says("edge", "Degraded", "False", "Healthy")
    api.ready("node2", "Unknown")
    expected = (
        "node2 has a kubelet that does not report: check the Node and its connection to the API server. "
        "status.nodes may be out of date for node2."
    )
    until(lambda: api.condition("edge", "Degraded")["message"] == expected, "the silent Node to be reported")
    api.ready("node2", "True")
    api.says("edge", "Degraded", "False", "Healthy")
