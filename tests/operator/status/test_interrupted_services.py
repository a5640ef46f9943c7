"""A Service with externalTrafficPolicy Local whose pod the owner or all standbys lack is named, but raises no alarm."""

from __future__ import annotations

import pytest

from vyos_api.models.v1alpha1 import parse
from vyos_cluster.views import from_resource, verdict
from vyos_operator.controllers.cluster import plan
from vyos_operator.kube import resources

from ..services import service
from ..watched import Watched, body, child
from ..worlds import NOW, carried_out, cluster, conditions, group, message, node_entry, owned, reported, stated, world

NO_POD = stated("Check", "Service shop/web", "Failed", "cluster", "no pod", effect="None", reason="CheckFailed")
MEMBERS = ("node1", "node2", "node3")


@pytest.mark.parametrize(
    ("without_pod", "maintenance", "is_named"),
    [
        pytest.param(("node2", "node3"), [], True, id="only on the owner"),
        pytest.param(("node2",), ["node3"], True, id="also on a member in maintenance"),
        pytest.param(("node2",), [], False, id="also on the standby that a move prefers"),
        pytest.param((), [], False, id="everywhere"),
        pytest.param(("node1",), [], False, id="only on the standbys"),
        pytest.param(MEMBERS, [], False, id="nowhere"),
    ],
)
def test_service_that_a_move_would_interrupt(
    without_pod: tuple[str, ...], maintenance: list[str], is_named: bool
) -> None:
    configured = group("cluster", *MEMBERS) | {"namespaceSelector": {}, "maintenance": maintenance}
    entries = (
        node_entry(
            node,
            problems=(NO_POD,) if node in without_pod else (),
            cluster=("Owner" if node == "node1" else "Standby", "node1"),
        )
        for node in MEMBERS
    )
    observed = reported(carried_out(world(cluster(configured))), *entries, groups=(owned("node1"),))
    assessment = plan.assess(observed)
    planned = plan.plan_for(assessment)
    statuses = {kind: status for kind, (status, _) in conditions(planned).items()}
    assert statuses == dict.fromkeys(statuses, "True") | {"Degraded": "False"}
    assert ("no pod" in message(planned, "Degraded")) is bool(without_pod)
    is_down = "node1" in without_pod
    assert ("shop/web may be down" in message(planned, "Ready")) is is_down
    assert ("Every group is served" in message(planned, "Ready")) is not is_down
    assert ("shop/web" in message(planned, "FailoverReady")) is is_named

    resource = parse(carried_out(observed).cluster)
    first_line, *_ = verdict.of_resources(from_resource.views([resource], None)).splitlines()
    assert ("interrupt Service shop/web" in first_line, "shop/web may be down" in first_line) == (is_named, is_down)

    watched = Watched(services=True)
    edge = body("edge", configured)
    watched.put(resources.NAMESPACES, {"metadata": {"name": "shop"}})
    watched.put(resources.CLUSTERS, edge)
    watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
    watched.put(resources.SERVICES, service())
    watched.news()
    assert watched.manager.clusters.review(assessment) == []
    assert bool(watched.news()) is (is_named or is_down)
    assert [event["reason"] for event in watched.manager.services.plan(NOW).events] == ["NoPodOnStandby"] * is_named
