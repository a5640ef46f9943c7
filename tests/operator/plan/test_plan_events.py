"""Events about ownership: one for each move, with the same reason as in the agents' logs."""

from typing import Any

import pytest

from ..worlds import Golden, at, carried_out, node_entry, owned, plan_for, reported, secret, stated, world


@pytest.mark.parametrize(
    ("entry", "previous", "action", "kind"),
    [
        (owned("node2"), {"cluster": "node1"}, "Takeover", "Warning"),
        (owned("node2"), {}, "Takeover", "Warning"),
        (owned("node2", reason="PeerLeft"), {"cluster": "node1"}, "Takeover", "Normal"),
        (owned("node2", reason="PeerReleased"), {"cluster": "node2"}, "Takeover", "Normal"),
        (owned("node1", reason="FirstClaim", epoch=1), {}, "FirstClaim", "Normal"),
        (owned("node1", reason="FirstClaim", epoch=9), {"cluster": "node2"}, "FirstClaim", "Normal"),
        (owned("node1", reason="Failback"), {"cluster": "node2"}, "Failback", "Normal"),
        (owned("node1", reason="HandoverRequested"), {"cluster": "node2"}, "Handover", "Normal"),
        (owned("node1", reason="MonitorsLost"), {"cluster": "node2"}, "Handover", "Normal"),
        (owned("node1", reason="CheckFailed"), {"cluster": "node2"}, "Handover", "Normal"),
        (owned("node1", reason="Settled"), {"cluster": "node2"}, "Settlement", "Normal"),
        (owned("node1", reason="FromAFuture"), {}, "FromAFuture", "Normal"),
    ],
)
def test_move_creates_an_event(entry: Any, previous: dict[str, str], action: str, kind: str, golden: Golden) -> None:
    observed = reported(carried_out(world()), node_entry("node1"), groups=(entry,), previous_owners=previous)
    (event,) = plan_for(observed).events
    assert (event["action"], event["type"]) == (action, kind)
    golden(event["note"])
    assert event["reason"] == entry["reason"], "the reason must be the same as in the log and in the status"


@pytest.mark.parametrize(
    "entry",
    [
        pytest.param(owned("node1", reason="EpochRaised"), id="nothing moved"),
        pytest.param(owned("node1", reason="Adopted"), id="adopted"),
        pytest.param(owned("node1", seconds=601), id="history"),
        pytest.param({"name": "cluster", "owner": "node1", "epoch": 1}, id="no reason and no time"),
        pytest.param(owned("node1", "unknown"), id="a group that is not ours"),
    ],
)
def test_unchanged_ownership_creates_no_event(entry: Any) -> None:
    assert plan_for(reported(carried_out(world()), node_entry("node1"), groups=(entry,))).events == ()


def test_each_epoch_creates_one_event() -> None:
    one, again, next_ = (
        plan_for(reported(carried_out(world()), groups=(entry,))).events[0]["metadata"]["name"]
        for entry in (owned("node2", seconds=60), owned("node2", seconds=61), owned("node2", epoch=8))
    )
    assert one == again
    assert one != next_


@pytest.mark.parametrize(
    ("problem", "reason"),
    [
        (stated("Heartbeat", "eth0", "Missing", effect="BlocksTakeover", reason="NoHeartbeatLink"), "NoHeartbeatLink"),
        (
            stated(
                "Address",
                "192.168.0.123/24/eth0",
                "Occupied",
                "",
                "",
                "eth0",
                effect="BlocksTakeover",
                reason="AddressOccupied",
            ),
            "AddressOccupied",
        ),
        (
            stated(
                "Address",
                "192.168.0.123/24/eth0",
                "InUse",
                "",
                "",
                "02:00:00:00:00:99",
                effect="RisksOutage",
                reason="AddressOccupied",
            ),
            "AddressOccupied",
        ),
        (stated("Address", "192.168.0.123/24/eth0", "Failed", effect="RanksLower", reason="AddressFailed"), None),
    ],
)
def test_obstacle_to_a_first_claim_creates_one_event(problem: tuple[str, ...], reason: str, golden: Golden) -> None:
    before = carried_out(world())
    observed = reported(before, node_entry("node1", problems=(problem,)), node_entry("stranger", problems=(problem,)))
    matching = [e for e in plan_for(observed).events if e["reason"] == reason]
    assert [event["type"] for event in matching] == (["Warning"] if reason else [])
    golden(*(event["note"] for event in matching))
    assert [e for e in plan_for(observed).events if e["reason"] == reason] == matching, (
        "the Event must be planned again under the same name, so that it exists only once"
    )
    for entry in observed.cluster["status"]["nodes"]:
        entry["deviations"][0]["since"] = at(3600)
    assert [e for e in plan_for(observed).events if e["reason"] == reason] == [], (
        "a problem that began an hour ago must not cause an Event"
    )


@pytest.mark.parametrize("text", ["hunter2", "replace this with the output of: openssl rand -base64 32"])
def test_weak_secret_is_used_with_a_warning(text: str) -> None:
    todo = plan_for(world(secret=secret(secret=text)))
    (warning,) = (event for event in todo.events if event["type"] == "Warning")
    assert warning["reason"] == "WeakSecret"
    assert text not in str(warning)
    assert todo.apply
