"""A group follows the deploys of a Service with one pod, but not pods that flap (docs/protocol.md [CHECK-9])."""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Sequence

import pytest

from sim.pods import Schedule, play

pytestmark = pytest.mark.rule("CHECK-9")

PRE_STOP_S = 11
"""What docs/kubernetes-services.md asks for at the simulator's intervals."""


def deploys(lives_s: Sequence[int], members: str = "ab") -> Schedule:
    """Return a single pod that is replaced on the next member at the time 0, and then after each of `lives_s`."""
    times_s = [0, *itertools.accumulate(lives_s)]
    return lambda member, at_s: member == members[bisect.bisect(times_s, at_s) % len(members)]


def is_up(at_s: float, *, up_s: int, down_s: int) -> bool:
    return at_s < 0 or at_s % (up_s + down_s) >= down_s


@pytest.mark.parametrize(
    "lives_s",
    [
        pytest.param([60] * 9, id="a minute apart", marks=pytest.mark.e2e_long),
        pytest.param([52, 68] * 5, id="a minute apart, and every other pod starts slowly"),
        pytest.param([90] * 13, id="90 s apart", marks=pytest.mark.e2e_long),
    ],
)
def test_deploys_in_a_row_lose_nothing(lives_s: list[int]) -> None:
    outcome = play(deploys(lives_s), sum(lives_s) + 30, pre_stop_s=PRE_STOP_S)
    assert (outcome.moves, outcome.lost_s) == (len(lives_s) + 1, 0)


@pytest.mark.e2e_long
@pytest.mark.parametrize(("members", "moves", "lost_s"), [("ab", 8, 55), ("abc", 12, 25)])
def test_deploys_30_s_apart_are_damped(members: str, moves: int, lost_s: int) -> None:
    outcome = play(deploys([30] * 11, members), 360, pre_stop_s=PRE_STOP_S, members=members)
    assert outcome.moves <= moves
    assert outcome.lost_s <= lost_s


def test_status_says_that_a_pod_is_back_and_waits() -> None:
    def has_pod(member: str, at_s: float) -> bool:
        return member == "a" or is_up(at_s, up_s=10, down_s=5)

    def report_of_standby(after_s: int) -> str:
        (problem,) = play(has_pod, after_s).world.hosts["b"].agent.report().clusters[0].problems
        return problem.message

    assert "status 503" in report_of_standby(after_s=49)
    assert "503" not in report_of_standby(after_s=55)


@pytest.mark.e2e_long
def test_failback_does_not_follow_a_pod_that_flaps() -> None:
    """Without a penalty, the group would move 80 times."""
    outcome = play(lambda member, at_s: member == "b" or is_up(at_s, up_s=10, down_s=5), 600, auto_failback=True)
    assert outcome.moves <= 7
    assert outcome.lost_s <= 20


def test_group_does_not_follow_pods_that_flap_in_turn() -> None:
    """Without a penalty, the group would move every 11 s, and break the connections of other Services."""
    shifts_s = {"a": 0, "b": 11}
    outcome = play(lambda member, at_s: at_s < 0 or is_up(at_s + shifts_s[member], up_s=14, down_s=8), 200)
    assert outcome.moves <= 7
