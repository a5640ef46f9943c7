"""A status that cannot be read is not treated as empty: the operator changes nothing that depends on it."""

import copy
import dataclasses
from typing import Any

import pytest

from vyos_operator.controllers.cluster.observed import World

from ..worlds import cluster, edited, group, names, owned, plan_for, secret, working


def unreadable(observed: World, **status: Any) -> World:
    body = copy.deepcopy(dict(observed.cluster))
    body["status"] = {**body.get("status", {}), **status}
    return dataclasses.replace(observed, cluster=body)


BROKEN: list[dict[str, Any]] = [{"nodes": "none"}, {"groups": [{"name": 5}]}, {"conditions": [{"type": "Accepted"}]}]


@pytest.mark.parametrize("status", BROKEN, ids=["nodes", "groups", "conditions"])
def test_unreadable_status_changes_no_object(status: dict[str, Any]) -> None:
    done = plan_for(unreadable(working(), **status))
    assert done.unreadable_status
    assert (done.apply, done.delete, done.prune, done.events, done.status) == ((), (), (), (), None)


@pytest.mark.parametrize("status", BROKEN, ids=["nodes", "groups", "conditions"])
def test_unreadable_status_starts_no_key_rotation(status: dict[str, Any]) -> None:
    """With an empty status, a key change would wait for no member, and would complete at once."""
    changed = dataclasses.replace(unreadable(working(), **status), secret=secret(secret="another"))
    assert plan_for(changed).apply == ()


def test_edit_reaches_the_members_despite_an_unreadable_status() -> None:
    after = edited(working(), cluster(group(services=("192.168.0.200/24/eth0",))))
    done = plan_for(unreadable(after, nodes="none"))
    assert names(done.apply) == ["ConfigMap/edge.node1", "ConfigMap/edge.node2"]
    assert (done.delete, done.events, done.status) == ((), (), None)


def test_status_without_unknown_values_is_readable() -> None:
    done = plan_for(unreadable(working(), groups=[owned("node1")]))
    assert not done.unreadable_status
