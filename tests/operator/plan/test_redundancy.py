"""A lasting loss of FailoverReady is an Event, and so is its end. Routine changes are not."""

import dataclasses
import datetime

import pytest

from vyos_operator.controllers.cluster import plan
from vyos_operator.controllers.cluster.redundancy import LOST, RESTORED, RedundancyEvents
from vyos_operator.kube.resources import Body

from ..worlds import Json, carried_out, missed_peer, node_entry, owned, reported, world

OWNER = node_entry("node1", cluster=("Owner", "node1"))
STANDBY = node_entry("node2", cluster=("Standby", "node1"))
NO_CARRIER = ("Interface", "eth1", "Down", "cluster", "eth1 of node2 is down", "", "RanksLower", "InterfaceDown")
HEALTHY = [OWNER, STANDBY]
DEAD = [node_entry("node1", dead_for_s={"node2": 0}, cluster=("Owner", "node1")), STANDBY]
LEFT = [node_entry("node1", problems=(missed_peer("node2", "Left"),), cluster=("Owner", "node1")), STANDBY]
FAULTY = [OWNER, node_entry("node2", problems=(NO_CARRIER,), cluster=("Standby", "node1"))]
FAULTY_SURVIVOR = node_entry("node1", dead_for_s={"node2": 0}, problems=(NO_CARRIER,), cluster=("Owner", "node1"))
LISTENING = [OWNER, node_entry("node2", cluster=("Listening", None))]
MOVING = [node_entry("node1", cluster=("Standby", "node2")), STANDBY]
NEW_LEADER = None
Phase = tuple[list[Json], float] | None


def events_of(*phases: Phase) -> list[Body]:
    """Return the Events for reports that each last so many seconds. Plan only at a change, or when asked to."""
    observed = carried_out(world())
    redundancy = RedundancyEvents()
    sent: dict[str, Body] = {}
    for phase in phases:
        if phase is None:
            redundancy = RedundancyEvents()
            continue
        entries, left_s = phase
        observed = reported(observed, *entries, groups=(owned("node1"),))
        while left_s > 0:
            assessment = plan.assess(observed)
            planned = plan.plan_for(assessment)
            wait_s = min(left_s, redundancy.observe(observed, assessment.health, planned.status) or left_s)
            sent |= {event["metadata"]["name"]: event for event in redundancy.recent(observed)}
            later = observed.now + datetime.timedelta(seconds=wait_s)
            observed = dataclasses.replace(carried_out(observed, planned), now=later)
            left_s -= wait_s
    return list(sent.values())


@pytest.mark.parametrize(
    ("phases", "reasons"),
    [
        pytest.param([([], 30), ([OWNER], 30), (LISTENING, 30)], [], id="start"),
        pytest.param([(MOVING, 2), (HEALTHY, 60)] * 5, [], id="moves"),
        pytest.param([(LEFT, 15), (LISTENING, 20), (FAULTY, 2)], [], id="rollout"),
        pytest.param([(HEALTHY, 60), NEW_LEADER], [], id="new leader"),
        pytest.param([(LISTENING, 20), NEW_LEADER], [], id="new leader in a start"),
        pytest.param([(DEAD, 15), (LISTENING, 20)], [LOST, RESTORED], id="dead standby"),
        pytest.param([(LEFT, 40)], [LOST, RESTORED], id="stopped standby"),
        pytest.param([([OWNER], 200)], [LOST, RESTORED], id="standby does not start"),
        pytest.param([(DEAD, 200), (FAULTY, 15), (DEAD, 15)], [LOST, LOST, LOST, RESTORED], id="other causes"),
        pytest.param([(DEAD, 60), NEW_LEADER, (DEAD, 60)], [LOST, RESTORED], id="new leader in a loss"),
        pytest.param([(DEAD, 60), NEW_LEADER], [LOST, RESTORED], id="recovery without a leader"),
        pytest.param([(FAULTY, 5), (HEALTHY, 5)] * 30, [LOST, RESTORED], id="fast flapping"),
    ],
)
def test_only_a_lasting_loss_is_reported(phases: list[Phase], reasons: list[str]) -> None:
    assert [event["reason"] for event in events_of(*phases, (HEALTHY, 300))] == reasons


@pytest.mark.parametrize(
    ("earlier", "entries", "due_s", "reason"),
    [
        pytest.param([], DEAD, 10, LOST, id="down"),
        pytest.param([], FAULTY, 10, LOST, id="fault"),
        pytest.param([], LEFT, 30, LOST, id="shut down"),
        pytest.param([], [OWNER], 120, LOST, id="starting"),
        pytest.param([(FAULTY, 5), (HEALTHY, 5)] * 11 + [(FAULTY, 5), (HEALTHY, 2)], FAULTY, 3, LOST, id="flapping"),
        pytest.param([(DEAD, 60)], HEALTHY, 10, RESTORED, id="recovery"),
        pytest.param([(FAULTY, 15), (HEALTHY, 15)] * 6, HEALTHY, 10 + 600 - 6 * 30, RESTORED, id="after six warnings"),
    ],
)
def test_event_follows_after_the_documented_time(
    earlier: list[Phase], entries: list[Json], due_s: int, reason: str
) -> None:
    before = events_of(*earlier, (entries, due_s - 1))
    after = events_of(*earlier, (entries, due_s + 1))
    assert [event["reason"] for event in after[len(before) :]] == [reason]


@pytest.mark.parametrize(("entries", "cause"), [(DEAD, "NoStandby"), (FAULTY, "eth1")])
def test_warning_names_the_member_and_the_cause(entries: list[Json], cause: str) -> None:
    (event,) = events_of((entries, 15))
    assert event["type"] == "Warning"
    assert "node2" in event["note"]
    assert cause in event["note"]


@pytest.mark.parametrize(("entries", "last"), [(HEALTHY, RESTORED), (DEAD, LOST)])
def test_slow_flapping_is_bounded_and_its_last_state_is_reported(entries: list[Json], last: str) -> None:
    sent = events_of(*[(FAULTY, 15), (HEALTHY, 15)] * 20, (entries, 600))
    assert len(sent) == 2 * 6
    assert sent[-1]["reason"] == last


@pytest.mark.parametrize("entries", [DEAD, [FAULTY_SURVIVOR, STANDBY]], ids=["NoStandby", "OwnerUnhealthy"])
def test_warning_says_why_a_member_is_down_whatever_its_reason(entries: list[Json]) -> None:
    (event,) = events_of((entries, 15))
    health = plan.assess(reported(carried_out(world()), *entries, groups=(owned("node1"),))).health
    assert health is not None
    assert health.why_down("node2") in event["note"]
