"""Two routers report each other as dead, a minute apart. Only the Lease tells a partition from a death.

node2 has missed node1 for 120 s, and node1 has missed node2 for 60 s. Both entries say Owner.
"""

from __future__ import annotations

import dataclasses
import datetime

import pytest

from vyos_api.models.v1alpha1 import parse
from vyos_cluster.views import from_resource
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.kube import resources

from ..watched import Watched
from ..worlds import Json, carried_out, missed_peer, node_entry, owned, reported, working

RENEWS = {"renewsLease": True}
NODE1 = node_entry("node1", dead_for_s={"node2": 60}, cluster=("Owner", "node1")) | RENEWS
NODE2 = node_entry("node2", dead_for_s={"node1": 120}, cluster=("Owner", "node2")) | RENEWS


class Operator:
    """The watches of an operator that has seen the Leases of both routers, and then these entries."""

    def __init__(self, *entries: Json) -> None:
        self.watched = Watched()
        self.world = reported(carried_out(working()), *entries, groups=(owned("node1"),))
        self._version = 0
        for node in ("node1", "node2"):
            self.renew(node)
        self.watched.put(resources.CLUSTERS, self.world.cluster)

    def renew(self, node: str) -> None:
        self._version += 1
        lease = dict(manifests.agent_lease(node, "uid-of-node", "agents"))
        lease["metadata"] |= {"uid": f"lease-of-{node}", "resourceVersion": str(self._version)}
        lease["spec"] = {"renewTime": datetime.datetime.now(datetime.UTC).isoformat()}
        self.watched.put(resources.LEASES, lease)

    def reconciled(self) -> World:
        seen = self.watched.world("edge")
        return carried_out(dataclasses.replace(self.world, leases=seen.leases, suspected=seen.suspected))


def available(world: World) -> str:
    return str(next(c["reason"] for c in world.cluster["status"]["conditions"] if c["type"] == "Available"))


def living_on_the_command_line(world: World) -> tuple[str, ...]:
    (view,) = from_resource.views([parse(world.cluster)], None)
    return view.living


def test_renewal_after_the_report_shows_a_split_brain() -> None:
    operator = Operator(NODE1, NODE2)
    operator.watched.news()
    operator.renew("node2")
    assert operator.watched.news() == {"edge"}
    split = operator.reconciled()
    assert available(split) == "SplitBrain"
    assert living_on_the_command_line(split) == ("node1", "node2")

    operator.renew("node2")
    assert not operator.watched.news()
    restarted = Operator(NODE1, NODE2)
    restarted.world = split
    assert available(restarted.reconciled()) == "SplitBrain"


def test_command_line_follows_the_operator_if_a_quorum_leaves_one_owner() -> None:
    without_quorum = node_entry("node1", dead_for_s={"node2": 60}, cluster=("NoQuorum", None)) | RENEWS
    operator = Operator(without_quorum, NODE2)
    operator.world = reported(operator.world, without_quorum, NODE2, groups=(owned("node2"),))
    operator.renew("node2")
    partitioned = operator.reconciled()
    assert available(partitioned) != "SplitBrain"
    assert living_on_the_command_line(partitioned) == ("node1", "node2")


def test_renewal_before_the_report_shows_nothing() -> None:
    operator = Operator(NODE1, NODE2)
    operator.renew("node1")
    after = operator.reconciled()
    assert available(after) == "Available"
    assert living_on_the_command_line(after) == ("node1",)


@pytest.mark.parametrize(
    "entries",
    [
        pytest.param(
            (
                node_entry("node1", problems=(missed_peer("node2", "Left"),), cluster=("Owner", "node1")) | RENEWS,
                NODE2,
            ),
            id="node2 has announced its end",
        ),
        pytest.param((NODE1, node_entry("node2", cluster=("Owner", "node2")) | RENEWS), id="node2 missed nobody"),
    ],
)
def test_renewal_alone_is_no_split_brain(entries: tuple[Json, ...]) -> None:
    """A Lease shows only that kube-sync has run, and not that its daemon has."""
    operator = Operator(*entries)
    operator.renew("node2")
    assert available(operator.reconciled()) == "Available"
