"""Events about ownership: one for each move, with the same reason as in the agents' logs."""

from typing import Any

import pytest

from vyos_operator import plan

from ..worlds import at, carried_out, node_entry, owned, reported, secret, world


@pytest.mark.parametrize(
    ("entry", "former", "action", "kind", "note"),
    [
        (
            owned("node2"),
            {"cluster": "node1"},
            "Takeover",
            "Warning",
            "node1 sent no heartbeats for the dead interval, so node2 took over group cluster (epoch 7).",
        ),
        (
            owned("node2"),
            {},
            "Takeover",
            "Warning",
            "The previous owner sent no heartbeats for the dead interval, so node2 took over group cluster (epoch 7).",
        ),
        (
            owned("node2", reason="PeerLeft"),
            {"cluster": "node1"},
            "Takeover",
            "Normal",
            "node1 left the cluster, so node2 took over group cluster (epoch 7).",
        ),
        (
            owned("node2", reason="PeerReleased"),
            {"cluster": "node2"},
            "Takeover",
            "Normal",
            "The previous owner released group cluster, so node2 took it over (epoch 7).",
        ),
        (
            owned("node1", reason="FirstClaim", epoch=1),
            {},
            "FirstClaim",
            "Normal",
            "Group cluster had no owner, so node1 claimed it (epoch 1).",
        ),
        (
            owned("node1", reason="FirstClaim", epoch=9),
            {"cluster": "node2"},
            "FirstClaim",
            "Normal",
            "node1 owned group cluster before node2 was recorded as its owner, and keeps it (epoch 9).",
        ),
        (
            owned("node1", reason="Failback"),
            {"cluster": "node2"},
            "Failback",
            "Normal",
            "node1 is preferred to node2 and is available again, so it took back group cluster (epoch 7).",
        ),
        (
            owned("node1", reason="HandoverRequested"),
            {"cluster": "node2"},
            "Handover",
            "Normal",
            "A user requested the handover, so node1 took over group cluster from node2 (epoch 7).",
        ),
        (
            owned("node1", reason="MonitorsLost"),
            {"cluster": "node2"},
            "Handover",
            "Normal",
            "node1 reaches more monitors than node2, so it took over group cluster (epoch 7).",
        ),
        (
            owned("node1", reason="CheckFailed"),
            {"cluster": "node2"},
            "Handover",
            "Normal",
            "A health check failed on node2, so node1 took over group cluster (epoch 7).",
        ),
        (
            owned("node1", reason="Settled"),
            {"cluster": "node2"},
            "Settlement",
            "Normal",
            "node1 and node2 both owned group cluster, so node2 released it and node1 keeps it (epoch 7).",
        ),
        (owned("node1", reason="FromAFuture"), {}, "FromAFuture", "Normal", "node1 owns group cluster (epoch 7)."),
    ],
)
def test_move_creates_an_event(entry: Any, former: dict[str, str], action: str, kind: str, note: str) -> None:
    found = reported(carried_out(world()), node_entry("node1"), groups=(entry,), former=former)
    (event,) = plan.plan_for(found).events
    assert (event["action"], event["type"], event["note"]) == (action, kind, note)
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
    assert plan.plan_for(reported(carried_out(world()), node_entry("node1"), groups=(entry,))).events == ()


def test_each_epoch_creates_one_event() -> None:
    one, again, next_ = (
        plan.plan_for(reported(carried_out(world()), groups=(entry,))).events[0]["metadata"]["name"]
        for entry in (owned("node2", seconds=60), owned("node2", seconds=61), owned("node2", epoch=8))
    )
    assert one == again
    assert one != next_


@pytest.mark.parametrize(
    ("deviation", "reason", "note"),
    [
        (
            ("Heartbeat", "eth0", "Missing"),
            "NoHeartbeatLink",
            "eth0 does not exist on node1: correct spec.interfaces[0] and spec.groups[0].services[0], or create the "
            "interface.",
        ),
        (
            ("Address", "192.168.0.123/24/eth0", "Occupied", "", "…", "eth0"),
            "AddressOccupied",
            "192.168.0.123 is configured permanently on eth0 of node1: remove it there, or remove "
            "spec.groups[0].services[0].",
        ),
        (
            ("Address", "192.168.0.123/24/eth0", "InUse", "", "…", "02:00:00:00:00:99"),
            "AddressOccupied",
            "192.168.0.123 belongs to 02:00:00:00:00:99 on the LAN, so node1 does not add it: "
            "if that is a member, repair the heartbeats; otherwise remove it there, or "
            "remove spec.groups[0].services[0].",
        ),
        (("Address", "192.168.0.123/24/eth0", "Failed"), None, ""),
    ],
)
def test_obstacle_to_a_first_claim_creates_one_event(deviation: tuple[str, ...], reason: str, note: str) -> None:
    before = carried_out(world())
    found = reported(
        before, node_entry("node1", deviations=(deviation,)), node_entry("stranger", deviations=(deviation,))
    )
    matching = [e for e in plan.plan_for(found).events if e["reason"] == reason]
    assert [(e["type"], e["note"]) for e in matching] == ([("Warning", note)] if reason else [])
    assert [e for e in plan.plan_for(found).events if e["reason"] == reason] == matching, (
        "the Event must be planned again under the same name, so that it exists only once"
    )
    for entry in found.cluster["status"]["nodes"]:
        entry["deviations"][0]["since"] = at(3600)
    assert [e for e in plan.plan_for(found).events if e["reason"] == reason] == [], (
        "a problem that began an hour ago must not cause an Event"
    )


@pytest.mark.parametrize("text", ["hunter2", "replace this with the output of: openssl rand -base64 32"])
def test_weak_secret_is_used_with_a_warning(text: str) -> None:
    todo = plan.plan_for(world(secret=secret(secret=text)))
    (warning,) = (event for event in todo.events if event["type"] == "Warning")
    assert warning["reason"] == "WeakSecret"
    assert text not in str(warning)
    assert todo.apply
