"""Events and messages about the vote of the Kubernetes API, and about missing votes."""

import dataclasses
import datetime

import pytest

from vyos_operator.controllers.cluster.events import EVENT_AGE_MAX_S
from vyos_operator.controllers.cluster.status.witness_changes import WitnessChanges

from ..worlds import NOW, carried_out, message, node_entry, plan_for, reported, world


def events(states: str, step_s: int = 1, delay_s: int = 0) -> list[str]:
    """Return type and reason of the distinct Events that are planned `delay_s` after node1 reports each state."""
    changes, running, events_by_name = WitnessChanges(), carried_out(world()), {}
    for version, state in enumerate(states.split()):
        now = NOW + datetime.timedelta(seconds=version * step_s)
        status = {"nodes": [{"name": "node1", "quorum": {"witness": state}}]}
        changes.observe({"metadata": {"resourceVersion": str(version)}, "status": status}, now)
        now += datetime.timedelta(seconds=delay_s)
        done = plan_for(dataclasses.replace(running, now=now, witness_changes=tuple(changes.latest.values())))
        events_by_name |= {e["metadata"]["name"]: f"{e['type']} {e['reason']}" for e in done.events}
    return list(events_by_name.values())


@pytest.mark.parametrize(
    ("states", "expected"),
    [
        ("Unused Unused", []),
        ("Granted Granted", []),  # the operator has restarted
        ("Unused FromANewerAgent", []),
        ("Unused Asked Granted Granted Unused", ["Normal WitnessAsked", "Normal WitnessGranted"]),
        ("Unused Refused Unreachable", ["Warning WitnessRefused", "Warning WitnessUnreachable"]),
        ("Granted Asked Refused", ["Warning WitnessLost", "Warning WitnessRefused"]),
        ("Unused Granted Unused Granted", ["Normal WitnessGranted"] * 2),
    ],
)
def test_each_change_has_one_event(states: str, expected: list[str]) -> None:
    assert events(states, step_s=60) == expected


@pytest.mark.parametrize(("step_s", "count"), [(29, 1), (30, 2)])
def test_event_is_repeated_after_a_minute(step_s: int, count: int) -> None:
    assert events("Unused Granted Unused Granted", step_s) == ["Normal WitnessGranted"] * count


def test_frequent_and_old_changes_are_not_reported() -> None:
    assert events("Unused Granted " * 5) == ["Normal WitnessGranted"]
    assert events("Unused Granted", delay_s=EVENT_AGE_MAX_S) == []


def test_no_quorum_has_one_event() -> None:
    missing = ("Quorum", "", "Missing", "", "1 of 2 votes", "", "BlocksTakeover", "NoQuorum")
    done = plan_for(reported(carried_out(world()), node_entry("node1", problems=(missing,), cluster=("Standby", None))))
    (event,) = done.events
    assert (event["type"], event["reason"]) == ("Warning", "NoQuorum")
    assert event["note"] in message(done, "Available")
