"""The operator's conditions when no member may make the first claim of a group."""

from __future__ import annotations

from typing import Any

import pytest

from ..worlds import (
    Golden,
    assert_available_and_degraded,
    carried_out,
    cluster,
    conditions,
    group,
    message,
    missed_peer,
    node_entry,
    owned,
    plan_for,
    reported,
    stated,
    world,
)

MEMBERS = ("node1", "node2", "node3")
THREE = carried_out(world(cluster(group("cluster", *MEMBERS))))
STANDBYS = (node_entry("node2", cluster=("Standby", "node1")), node_entry("node3", cluster=("Standby", "node1")))
NO_ETH9 = stated("Heartbeat", "eth9", "Missing", effect="BlocksTakeover", reason="NoHeartbeatLink")
TAKEN = stated(
    "Address", "192.168.0.123/24/eth0", "Occupied", "", "", "eth0", effect="BlocksTakeover", reason="AddressOccupied"
)
STRANGER = stated(
    "Address",
    "192.168.0.123/24/eth0",
    "InUse",
    "",
    "",
    "02:00:00:00:00:99",
    effect="RisksOutage",
    reason="AddressOccupied",
)


@pytest.mark.parametrize(
    ("entries", "groups", "expected"),
    [
        pytest.param(
            [node_entry(n, problems=(NO_ETH9,), cluster=("Standby", None)) for n in MEMBERS],
            [],
            "False NoHeartbeatLink, True NoHeartbeatLink",
            id="no heartbeat link anywhere",
        ),
        pytest.param(
            [
                node_entry("node1", problems=(NO_ETH9,), cluster=("Standby", None)),
                node_entry("node2", cluster=("Standby", None)),
                node_entry("node3", cluster=("Standby", None)),
            ],
            [],
            "False NoOwner, True NoHeartbeatLink",
            id="no heartbeat link at one",
        ),
        pytest.param(
            [node_entry("node1", problems=(NO_ETH9,), cluster=("Owner", "node1")), *STANDBYS],
            [owned("node1")],
            "True Available, True NoHeartbeatLink",
            id="an owner goes on without a link",
        ),
        pytest.param(
            [
                node_entry("node1", cluster=("Standby", None)),
                node_entry("node2", problems=(TAKEN,), cluster=("Standby", None)),
                node_entry("node3", cluster=("Standby", None)),
            ],
            [],
            "False AddressOccupied, True AddressOccupied",
            id="an address that a member has permanently",
        ),
        pytest.param(
            [node_entry("node1", problems=(TAKEN,), cluster=("Owner", "node1")), *STANDBYS],
            [owned("node1")],
            "True Available, True AddressOccupied",
            id="an address that the owner has permanently",
        ),
        pytest.param(
            [node_entry("node1", problems=(STRANGER,), cluster=("Owner", "node1")), *STANDBYS],
            [owned("node1")],
            "False AddressOccupied, True AddressOccupied",
            id="an address of another host",
        ),
    ],
)
def test_obstacles_to_a_first_claim_set_conditions(
    entries: list[dict[str, Any]], groups: list[dict[str, Any]], expected: str, golden: Golden
) -> None:
    observed = reported(THREE, *entries, groups=tuple(groups))
    assert_available_and_degraded(observed, expected, golden)


def test_members_without_heartbeat_links_are_not_reported_as_dead(golden: Golden) -> None:
    """Both members report, so both are alive. The message names the missing interface of each."""
    entries = [
        node_entry(m, problems=(missed_peer(o, "Unheard"), NO_ETH9), cluster=("Standby", None))
        for m, o in (("node1", "node2"), ("node2", "node1"))
    ]
    done = plan_for(reported(carried_out(world()), *entries))
    assert conditions(done)["Available"] == ("False", "NoHeartbeatLink")
    golden(message(done, "Available"))
