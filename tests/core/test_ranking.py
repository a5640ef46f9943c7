"""The order of the candidates for a group (docs/protocol.md [ELECT-5], [ELECT-6], [MOVE-1]).

A member that reaches more monitors is *healthier*. The numbers are compared only if both members have the same
monitors, which an equal `list_hash` shows. Of two equally healthy members, the one with the lower rank *outranks* the
other. The primary has rank 0.

For example, `candidate(B, 1, 2, 9)` has rank 1, reaches 2 monitors, and has the hash 9. It is healthier than
`candidate(A, 0, 1, 9)`, and so comes first although A is the primary.
"""

from __future__ import annotations

import itertools

import pytest

from vyos_agent.core.election import ranking
from vyos_agent.core.election.ranking import BetterMembers, Candidate
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import MemberId

A, B, C = MemberId(1), MemberId(2), MemberId(3)


def candidate(member: MemberId, rank: int, monitors: int, list_hash: int) -> Candidate:
    return Candidate(member, rank, Health(monitors=monitors), list_hash)


@pytest.mark.parametrize(
    ("one", "other", "more", "outranks"),
    [
        pytest.param(candidate(A, 0, 2, 9), candidate(B, 1, 1, 9), True, False, id="better in both: for its monitors"),
        pytest.param(candidate(B, 1, 2, 9), candidate(A, 0, 1, 9), True, False, id="more monitors, worse rank"),
        pytest.param(candidate(A, 0, 1, 9), candidate(B, 1, 2, 9), False, False, id="fewer monitors, better rank"),
        pytest.param(candidate(A, 0, 2, 9), candidate(B, 1, 2, 9), False, True, id="as many, better rank"),
        pytest.param(candidate(A, 0, 1, 9), candidate(B, 1, 2, 8), False, True, id="other monitors, better rank"),
        pytest.param(candidate(A, 0, 1, 9), candidate(B, 0, 1, 9), False, False, id="a tie moves nothing"),
        pytest.param(candidate(B, 0, 0, 9), candidate(A, 0, 0, 9), False, False, id="none against none neither"),
    ],
)
def test_comparison_of_candidates(one: Candidate, other: Candidate, more: bool, outranks: bool) -> None:
    assert (one.is_healthier(other), one.outranks(other)) == (more, outranks)


def test_every_candidate_has_a_unique_position() -> None:
    candidates = [candidate(A, 0, 1, 9), candidate(B, 1, 3, 9), candidate(C, 2, 3, 9)]
    for order in itertools.permutations(candidates):
        assert {c.member: ranking.position(order, c) for c in order} == {B: 0, C: 1, A: 2}
    assert [ranking.wait_ms(i, 1000) for i in range(3)] == [0, 1050, 2100]


def test_hash_of_monitors_does_not_depend_on_their_order() -> None:
    assert ranking.list_hash(("10.0.0.1", "10.0.0.2")) == ranking.list_hash(("10.0.0.2", "10.0.0.1")) != 0
    assert ranking.list_hash(("10.0.0.1",)) != ranking.list_hash(("10.0.0.2",))
    assert ranking.list_hash(()) == 0


def test_member_that_was_not_better_in_between_waits_again() -> None:
    watch = BetterMembers()
    watch.update([A, B], 100)
    watch.update([B], 200)
    watch.update([A, B], 300)
    assert (watch.since_ms(A), watch.since_ms(B), watch.since_ms(C)) == (300, 100, None)
    watch.restart()
    assert watch.since_ms(B) is None
