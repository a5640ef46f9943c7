"""`spec.paused`: the operator writes only the status and Events, whatever changes."""

from __future__ import annotations

import dataclasses

import pytest

from vyos_operator.controllers.cluster.observed import World

from ..worlds import (
    Golden,
    Json,
    carried_out,
    cluster,
    conditions,
    edited,
    group,
    message,
    names,
    plan_for,
    secret,
    working,
    world,
)

KEPT = "Generation 4 is not applied, because spec.paused is true. The members keep generation 3."


def paused(body: Json | None = None) -> World:
    """Return a healthy cluster that is then paused, with another edit if `body` is given."""
    resource = body or cluster()
    resource["spec"]["paused"] = True
    return edited(working(), resource)


@pytest.mark.parametrize(
    "observed",
    [
        pytest.param(paused(), id="nothing else"),
        pytest.param(paused(cluster(group("new", "node1", "node3"), keepaliveInterval="1s")), id="an edit"),
        pytest.param(dataclasses.replace(paused(), secret=secret(secret="another")), id="another secret"),
        pytest.param(dataclasses.replace(paused(), config_maps=paused().config_maps[:1]), id="a lost ConfigMap"),
        pytest.param(
            dataclasses.replace(paused(cluster(onCordon="Standby")), cordoned=frozenset({"node1"})), id="a cordon"
        ),
    ],
)
def test_only_the_status_is_written_while_paused(observed: World) -> None:
    done = plan_for(observed)
    assert (done.apply, done.delete, done.prune, done.holds) == ((), (), (), None)
    assert conditions(done) == {
        "Ready": ("True", "Paused"),
        "Accepted": ("True", "Accepted"),
        "Programmed": ("False", "Paused"),
        "Available": ("True", "Available"),
        "Verified": ("True", "Verified"),
        "FailoverReady": ("True", "Ready"),
        "Degraded": ("False", "Healthy"),
    }
    assert message(done, "Programmed") == KEPT
    assert done.status is not None
    assert (done.status["observedGeneration"], done.status["owners"]) == (4, "cluster=node1")


def test_event_reports_each_generation_that_is_not_applied() -> None:
    def notes(observed: World) -> list[str]:
        return [e["note"] for e in plan_for(observed).events if e["reason"] == "Paused"]

    first = paused()
    assert notes(first) == [KEPT]
    after = carried_out(first)
    assert notes(after) == []
    (note,) = notes(edited(after, cluster(paused=True, keepaliveInterval="1s")))
    assert note.startswith("Generation 5 is not applied")


def test_cluster_created_paused_starts_when_resumed(golden: Golden) -> None:
    before = carried_out(world(cluster(paused=True)))
    assert before.config_maps == ()
    golden(*[c["message"] for c in before.cluster["status"]["conditions"] if c["type"] == "Programmed"])
    resumed = plan_for(edited(before, cluster()))
    assert names(resumed.apply) == ["Secret/edge", "ConfigMap/edge.node1", "ConfigMap/edge.node2"]


def test_invalid_spec_is_reported_while_paused() -> None:
    done = plan_for(paused(cluster(colour="red")))
    assert conditions(done)["Accepted"] == ("False", "InvalidSpec")
    assert done.apply == ()
