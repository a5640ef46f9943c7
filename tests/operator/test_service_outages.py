"""A Service with externalTrafficPolicy Local that stays down gets one Event. Deploys and moves that work cause none."""

from __future__ import annotations

import dataclasses
import datetime
from unittest import mock

import pytest

from vyos_api.problem_kinds import CHECK_WAITS
from vyos_operator.controllers.cluster import plan
from vyos_operator.controllers.cluster.observed import Plan
from vyos_operator.controllers.services.controller import ALL
from vyos_operator.kube import resources

from .services import service
from .watched import Watched, body, child
from .worlds import NOW, carried_out, cluster, conditions, group, message, node_entry, owned, reported, stated, world

GROUP = group() | {"namespaceSelector": {}}
LONG_TEXT = "Service shop/web fails its health check (status 503, not 200 to 399): " + "advice " * 20
NO_POD = stated("Check", "Service shop/web", "Failed", "cluster", LONG_TEXT, effect="None", reason="CheckFailed")
WAITS = stated(*NO_POD[:5], CHECK_WAITS, effect="None", reason="CheckFailed")
BOTH = {"node1": (NO_POD,), "node2": (NO_POD,)}
DELAY_S = 30
"""At the default intervals."""


def after(seconds: float) -> datetime.datetime:
    return NOW + datetime.timedelta(seconds=seconds)


class Leader:
    """An operator that watches the Service shop/web."""

    def __init__(self) -> None:
        self.watched = Watched(services=True)
        edge = body("edge", GROUP)
        self.watched.put(resources.NAMESPACES, {"metadata": {"name": "shop"}})
        self.watched.put(resources.CLUSTERS, edge)
        self.watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
        self.watched.put(resources.SERVICES, service())

    def sees(self, at_s: float, owner: str | None = "node1", epoch: int = 7, **problems: tuple) -> Plan:
        """Show it a status in which the members report these problems."""
        entries = (
            node_entry(node, problems=problems.get(node, ()), cluster=("Owner" if node == owner else "Standby", owner))
            for node in ("node1", "node2")
        )
        record = owned(owner or "node1", epoch=epoch)
        observed = reported(carried_out(world(cluster(GROUP))), *entries, groups=(record,))
        assessment = plan.assess(dataclasses.replace(observed, now=after(at_s)))
        self.watched.manager.clusters.review(assessment)
        return plan.plan_for(assessment)

    def events(self, *times_s: float) -> set[str]:
        """Return the names of the Events ServiceDown that it plans at these times. Each name is sent once."""
        planned = (event for at_s in times_s for event in self.watched.manager.services.plan(after(at_s)).events)
        return {event["metadata"]["name"] for event in planned if event["reason"] == "ServiceDown"}


async def test_service_that_stays_down_gets_one_event_in_each_hour() -> None:
    leader = Leader()
    leader.watched.news()
    leader.sees(0, **BOTH)
    assert ALL in leader.watched.news()
    assert await leader.watched.manager.services.reconcile(ALL, mock.AsyncMock(), after(1)) == DELAY_S - 1
    assert not leader.events(0, DELAY_S - 1)
    assert len(leader.events(*range(DELAY_S, DELAY_S + 3_600, 60))) == 1
    assert len(leader.events(DELAY_S, DELAY_S + 3_600)) == 2
    assert await leader.watched.manager.services.reconcile(ALL, mock.AsyncMock(), after(DELAY_S)) is None


def test_neither_a_move_nor_a_new_leader_repeats_the_event() -> None:
    leader = Leader()
    leader.sees(0, **BOTH)
    (first,) = leader.events(60)

    successor = Leader()
    successor.sees(100, **BOTH)
    assert successor.events(200) == {first}

    leader.sees(100, owner=None, **BOTH)
    leader.sees(101, owner="node2", epoch=8, **BOTH)
    assert leader.events(101, 200) == {first}


def test_later_outage_gets_its_own_event() -> None:
    leader = Leader()
    leader.sees(0, **BOTH)
    first = leader.events(60)
    leader.sees(100, owner="node2", epoch=8, node1=(NO_POD,))
    assert not leader.events(100, 200)
    leader.sees(200, owner="node2", epoch=8, **BOTH)
    assert len(first | leader.events(260)) == 2


def test_deploys_that_work_cause_no_event() -> None:
    leader = Leader()
    for epoch, (old, new) in enumerate([("node1", "node2"), ("node2", "node1")] * 3):
        began_s = 60 * epoch
        leader.sees(began_s, owner=old, epoch=epoch, **{old: (NO_POD,)})
        assert not leader.events(began_s + 20)
        leader.sees(began_s + 20, owner=new, epoch=epoch + 1, **{old: (NO_POD,)})
        assert not leader.events(began_s + 59)


@pytest.mark.parametrize("of_owner", [(), (WAITS,)], ids=["only the standby lacks a pod", "the owner's pod is back"])
def test_service_with_a_pod_on_the_owner_is_not_down(of_owner: tuple) -> None:
    leader = Leader()
    planned = leader.sees(0, node1=of_owner, node2=(NO_POD,))
    assert not leader.events(600)
    assert "down" not in message(planned, "Ready")


def test_message_of_ready_fits_a_terminal_and_degraded_has_the_details() -> None:
    planned = Leader().sees(0, **BOTH)
    assert conditions(planned)["Ready"] == ("True", "CheckFailed")
    assert "shop/web" in message(planned, "Ready")
    assert len(message(planned, "Ready")) <= 120
    assert "status 503" in message(planned, "Degraded")


def test_missing_pods_do_not_lengthen_another_warning() -> None:
    throttled = stated("Daemon", "", "Throttled", "", "node2 is throttled", effect="None")
    ready = message(Leader().sees(0, node1=(NO_POD,), node2=(NO_POD, throttled)), "Ready")
    assert ("throttled" in ready, "status 503" in ready) == (True, False)
