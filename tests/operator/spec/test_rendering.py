"""Caching of what is rendered for a generation: the same objects while nothing changes, and new ones after a change."""

import dataclasses
from typing import Any

from vyos_operator.controllers.cluster import manifests, plan
from vyos_operator.controllers.cluster.spec.render_cache import Rendering

from ..worlds import carried_out, cluster, group, plan_for, world

PAIR = cluster(group("cluster", "node1", "node2"))


def test_rendered_configurations_are_reused_until_a_cordon() -> None:
    body = cluster(group("cluster", "node1", "node2"))
    body["spec"]["onCordon"] = "Standby"
    rendering = Rendering(body)
    first = rendering.configs({}, ())
    assert rendering.configs({"node9": ("192.0.2.9",)}, ("node9",)) is first
    cordoned = rendering.configs({}, ("node2",))
    assert [c.standby for c in cordoned] == [False, True]
    assert [c.node for c in first] == ["node1", "node2"]


def test_invalid_spec_has_a_problem_and_no_members() -> None:
    body = cluster(group("cluster", "node1", "node2"))
    body["spec"]["keepaliveInterval"] = "soon"
    rendering = Rendering(body)
    assert "keepaliveInterval" in rendering.problem
    assert (rendering.cluster, rendering.members, rendering.requested, rendering.configs({}, ())) == (
        None,
        (),
        frozenset(),
        (),
    )


def test_config_map_is_built_once_and_written_only_if_it_differs() -> None:
    rendering = Rendering(PAIR)
    done = carried_out(dataclasses.replace(world(PAIR), rendering=rendering))
    assert plan_for(done).apply == ()
    config, built = rendering.configs({}, ())[0], rendering.config_maps["node1"]
    assert plan_for(done).apply == ()
    assert rendering.config_maps["node1"] is built
    broken: dict[str, Any] = {**done.config_maps[0], "data": {}}
    repaired = plan_for(dataclasses.replace(done, config_maps=(broken, done.config_maps[1])))
    assert list(map(manifests.config_of, repaired.apply)) == [config]


def test_plan_does_not_depend_on_other_plans_that_share_its_cache() -> None:
    body = cluster(onCordon="Standby")
    rendering = Rendering(body)
    assessments = [
        plan.assess(world(body, rendering=rendering, cordoned=cordoned))
        for cordoned in (frozenset[str](), frozenset({"node2"}))
    ]
    for assessment in assessments:
        uncached = dataclasses.replace(assessment.world, rendering=None)
        assert plan.plan_for(assessment).apply == plan_for(uncached).apply
