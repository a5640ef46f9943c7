"""The results that a trial's timeline gives for simulated observations."""

from __future__ import annotations

import array

import pytest

from benchmarks.failover import timeline
from benchmarks.failover.lan import Change
from benchmarks.failover.probe import Seen
from benchmarks.failover.timeline import Course
from benchmarks.failover.words import Fault

MS = 1_000_000
BEGIN, FAULT, BACK, END = 0, 1_000, 1_300, 3_000
"""Times in ms: the probe starts, r1 dies, r2 takes over, the probe stops."""


def seen(unanswered: range, *, end: int = END, late: int = 0) -> Seen:
    """Return a probe per ms. Those in `unanswered` have no answer; r1 answers those before, and r2 those after."""
    sent = array.array("q", [at * MS for at in range(end)])
    answers = [
        (at * MS + 100_000 + late * MS, at, "r1" if at < unanswered.start else "r2")
        for at in range(end)
        if at not in unanswered
    ]
    frames = [*((at * MS, "r1") for at in range(50, FAULT, 100)), (BACK * MS, "r2")]
    return Seen(BEGIN, end * MS, sent, answers, frames, 0)


def course(fault: Fault, changes: list[Change], watched: Seen, heal: int | None = None) -> Course:
    heal_ns = None if heal is None else heal * MS
    return Course(fault, 300.0, FAULT * MS, heal_ns, "r1", "r2", frozenset({"r1"}), changes, watched)


def at(ms: int, node: str, holds: bool) -> Change:
    return Change(ms * MS, node, holds)


def test_a_power_off() -> None:
    figures = timeline.measure(course(Fault.POWER_OFF, [at(BACK, "r2", True)], seen(range(FAULT, BACK))))
    assert figures["outage_ms"] == pytest.approx(301, abs=0.01)
    assert figures["lost"] == 300
    assert figures["took_ms"] == 300
    assert figures["over_dead_ms"] == 1_300 - 950 - 300
    assert figures["both_ms"] == 0, "an address in the kernel of a dead machine must not count as held"
    assert figures["nobody_ms"] == 300
    assert figures["floor_ms"] == 1
    assert "heal_lost" not in figures


def test_a_late_answer_is_not_lost_but_is_a_gap() -> None:
    watched = seen(range(0))
    watched.answers = [
        (max(when, 1_200 * MS) if when > FAULT * MS else when, n, who) for when, n, who in watched.answers
    ]
    figures = timeline.measure(course(Fault.STOP, [at(1_001, "r1", False), at(1_002, "r2", True)], watched))
    assert figures["lost"] == 0
    assert figures["outage_ms"] == pytest.approx(201, abs=1)
    assert (figures["nobody_ms"], figures["both_ms"]) == (1, 0)
    assert "over_dead_ms" not in figures, "a clean stop is announced, so there is no detection time"


@pytest.mark.parametrize("pause", [range(1_500, 1_550), range(END - 15, END)])
def test_a_time_in_which_the_client_sends_nothing_is_no_outage(pause: range) -> None:
    sent = array.array("q", [at * MS for at in range(END) if at not in pause])
    answers = [(at_ns + 100_000, number, "r1") for number, at_ns in enumerate(sent)]
    figures = timeline.measure(course(Fault.NONE, [], Seen(BEGIN, END * MS, sent, answers, [], 0)))
    assert figures["outage_ms"] == pytest.approx(1, abs=0.2)


def test_a_kill_leaves_two_owners() -> None:
    changes = [at(BACK, "r2", True)]
    figures = timeline.measure(course(Fault.KILL, changes, seen(range(0))))
    assert figures["both_ms"] == END - BACK
    changes.append(at(2_000, "r1", False))
    figures = timeline.measure(course(Fault.KILL, changes, seen(range(0))))
    assert figures["both_ms"] == 700


def test_a_freeze_and_the_thaw_are_two_windows() -> None:
    changes = [at(BACK, "r2", True), at(2_050, "r2", False), at(2_080, "r1", False), at(2_180, "r1", True)]
    watched = seen(range(2_100, 2_200))
    figures = timeline.measure(course(Fault.FREEZE, changes, watched, heal=2_000))
    assert figures["lost"] == 0
    assert figures["both_ms"] == 700
    assert figures["heal_both_ms"] == figures["thaw_both_ms"] == 50
    assert figures["heal_nobody_ms"] == 100
    assert figures["heal_outage_ms"] == pytest.approx(101, abs=0.01)
    assert figures["heal_lost"] == 100
    assert figures["heal_settled_ms"] == 180


def test_no_takeover_at_all() -> None:
    figures = timeline.measure(course(Fault.POWER_OFF, [], seen(range(FAULT, END))))
    assert figures["took_ms"] is None
    assert figures["outage_ms"] == pytest.approx(END - FAULT + 1, abs=1), (
        "the outage must last until the end of the observation"
    )
    assert figures["lost"] == END - FAULT - 500 + 1, "the last half second must not count"
    assert "over_dead_ms" not in figures


def test_what_happened_before_the_fault_does_not_count() -> None:
    changes = [at(100, "r2", True), at(200, "r2", False), at(BACK, "r2", True), at(BACK + 5, "r1", False)]
    figures = timeline.measure(course(Fault.SWITCHOVER, changes, seen(range(0))))
    assert figures["took_ms"] == 300
    assert figures["both_ms"] == 5


def test_a_failback_after_the_thaw_is_no_fault_of_the_thaw() -> None:
    changes = [at(1_200, "r1", False), at(BACK, "r2", True), at(2_400, "r1", True), at(2_420, "r2", False)]
    figures = timeline.measure(course(Fault.FREEZE, changes, seen(range(0)), heal=2_000))
    assert (figures["both_ms"], figures["thaw_both_ms"], figures["heal_both_ms"]) == (0, 0, 20)
    assert figures["nobody_ms"] == 100
