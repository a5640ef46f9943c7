"""The status blames a rejection for a missing pod only while that can be the cause."""

import pytest

from vyos_operator.kube import resources

from .. import harness
from ..watched import Watched, body
from ..worlds import Json, at, message, secret

ROUTER = {"router": "true"}


def meta(name: str, **more: object) -> Json:
    return {"metadata": {"name": name, "namespace": "agents", "uid": name, "resourceVersion": "1", **more}}


@pytest.mark.parametrize(
    ("labels", "rejected_s", "admitted_s", "causes"),
    [
        pytest.param(ROUTER, 60, 9000, ["quota"], id="still rejected"),
        pytest.param(ROUTER, 60, 30, [], id="admitted since"),
        pytest.param(ROUTER, 1800, 9000, [], id="no longer retried"),
        pytest.param({}, 60, 9000, ["router=true"], id="no label"),
    ],
)
def test_cause_of_a_missing_pod(labels: Json, rejected_s: int, admitted_s: int, causes: list[str]) -> None:
    watched = Watched(agent_daemon_set="agent")
    watched.put(resources.CLUSTERS, body("edge"))
    watched.put(resources.SECRETS, secret(secret="x"))
    for node in ("node1", "node2"):
        watched.put(resources.NODES, meta(node, namespace=None, labels=labels))
    template = {"revision": 1, "data": {"spec": {"template": {"spec": {"nodeSelector": ROUTER}}}}}
    watched.put(resources.REVISIONS, template | meta("agent-1", ownerReferences=[{"name": "agent"}]))
    rejection = {"involvedObject": {"name": "agent"}, "lastTimestamp": at(rejected_s), "message": "exceeded quota"}
    watched.put(resources.POD_REJECTIONS, rejection | meta("event"))
    watched.put(resources.PODS, harness.agent("node1") | meta("pod", creationTimestamp=at(admitted_s), labels={}))
    watched.drop(resources.PODS, "agents", "pod", "pod")
    plan = watched.plan("edge")
    assert [cause for cause in ("quota", "router=true") if cause in message(plan, "Accepted")] == causes
    assert ("quota" in message(plan, "Degraded")) == ("quota" in causes)
