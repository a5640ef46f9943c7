"""The condition FastTakeoverArmed."""

from __future__ import annotations

import pytest

from ..worlds import carried_out, cluster, edited, node_entry, owned, reported, world

PAIR = carried_out(world(cluster(interfaces=["eth0", "eth1"], fastTakeover={})))


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        (("NotStandby", "Armed"), ("True", "Armed")),
        (("Armed", "TooFewLinks"), ("False", "TooFewLinks")),
        (("NotStandby", "NotStandby"), ("False", "NotStandby")),
        (("NotStandby", None), ("False", "NotEnabled")),
        (("NotStandby", "FromTheFuture"), ("False", "Other")),
        (("Armed",), ("False", "NotStandby")),
    ],
)
def test_it_is_true_only_if_each_standby_is_armed(states: tuple[str | None, ...], expected: tuple[str, str]) -> None:
    entries = node_entry("node1", cluster=("Owner", "node1")), node_entry("node2", cluster=("Standby", "node1"))
    written = (e | ({"fastTakeover": {"state": s}} if s else {}) for e, s in zip(entries, states, strict=False))
    status = carried_out(reported(PAIR, *written, groups=(owned("node1"),))).cluster["status"]
    assert [(c["status"], c["reason"]) for c in status["conditions"] if c["type"] == "FastTakeoverArmed"] == [expected]


def test_it_is_removed_with_the_field() -> None:
    status = carried_out(edited(PAIR, cluster())).cluster["status"]
    assert "FastTakeoverArmed" not in {condition["type"] for condition in status["conditions"]}
