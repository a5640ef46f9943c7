"""The history of moves: what is recorded as a move, which steps have times, and the limit on its size."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from vyos_agent.core.effects import Decided
from vyos_agent.daemon.telemetry.history import History, MoveContext
from vyos_api import limits
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, State

V1, V2 = Address("192.168.0.123", 24, "eth0"), Address("fd00::123", 64, "eth0")
BEGIN_MS, WALL_MS = 50_000, 1_790_000_000_000
L, S, OWN, A, G, X, Y = (
    State.LISTENING, State.STANDBY, State.OWNER, State.ASKING, State.GIVING, State.SUSPENDED, State.YIELDING,
)  # fmt: skip


class Timed:
    """A history with a clock that the test sets."""

    def __init__(self) -> None:
        self.history = History()
        self.ms = BEGIN_MS

    def after(self, ms: int) -> Timed:
        self.ms += ms
        return self

    def decided(
        self,
        before: State,
        after: State,
        reason: Reason,
        peer: str | None = None,
        *,
        group: str = "cluster",
        addresses: tuple[Address, ...] = (V1, V2),
        heard_ms_ago: int | None = None,
        epoch: int = 7,
    ) -> Timed:
        last_beat_ms = None if heard_ms_ago is None else self.ms - heard_ms_ago
        context = MoveContext(self.ms, WALL_MS + self.ms - BEGIN_MS, addresses, last_beat_ms)
        self.history.decided(Decided(group, before, after, epoch, reason, peer), context)
        return self

    def held(self, *addresses: Address) -> Timed:
        self.history.held(addresses, self.ms)
        return self

    def announced(self, *addresses: Address) -> Timed:
        self.history.announced(addresses, self.ms)
        return self

    def verified(self, address: Address, owner: str = "r2") -> Timed:
        self.history.verified(address, owner, self.ms)
        return self

    def summary(self) -> list[tuple[str, str, str | None, str | None, dict[str, int]]]:
        return [(m.kind, m.reason, m.outcome, m.peer, m.steps_ms) for m in self.history.report()]


def taken() -> Timed:
    """Return the history of a takeover after the owner's death, recorded by the new owner."""
    tale = Timed().decided(S, OWN, Reason.PEER_DEAD, "r1", heard_ms_ago=1010, epoch=8)
    return tale.after(3).held(V1, V2).after(1).announced(V1, V2)


def requested() -> Timed:
    return Timed().decided(OWN, A, Reason.HANDOVER_REQUESTED, "r2")


def given() -> Timed:
    """Return the history of a complete handover, recorded by the former owner."""
    tale = requested().after(30).decided(A, G, Reason.READY, "r2").after(60).decided(G, Y, Reason.HANDED_OVER, "r2")
    return tale.after(2).held().decided(Y, S, Reason.HANDED_OVER)


def test_move_as_sent_on_the_control_socket() -> None:
    moves: list[dict[str, Any]] = [msgspec.to_builtins(m) for m in taken().history.report()]
    assert moves == [
        {
            "group": "cluster",
            "kind": "Taken",
            "reason": "PeerDead",
            "outcome": None,
            "peer": "r1",
            "epoch": 8,
            "atMs": WALL_MS,
            "stepsMs": {"lastBeat": -1010, "addresses": 3, "announced": 4},
            "explanation": "",
        }
    ]
    assert list(moves[0]["stepsMs"]) == ["lastBeat", "addresses", "announced"], "steps must be in the documented order"


@pytest.mark.parametrize(
    ("tale", "expected"),
    [
        pytest.param(
            lambda: Timed().decided(S, OWN, Reason.FIRST_CLAIM),
            ("Taken", "FirstClaim", None, None, {}),
            id="a first claim without further steps",
        ),
        pytest.param(
            lambda: (
                Timed()
                .decided(S, OWN, Reason.FIRST_CLAIM)
                .after(5)
                .held(V1)
                .after(5)
                .announced(V1)
                .after(9)
                .held(V1, V2)
            ),
            ("Taken", "FirstClaim", None, None, {"addresses": 19, "announced": 10}),
            id="all addresses, but the first announcement",
        ),
        pytest.param(
            lambda: taken().after(500).announced(V1, V2).held(V1).after(500).held(V1, V2),
            ("Taken", "PeerDead", None, "r1", {"lastBeat": -1010, "addresses": 3, "announced": 4}),
            id="repeated steps do not count",
        ),
        pytest.param(
            lambda: Timed().decided(S, OWN, Reason.PEER_LEFT, "r1", addresses=(), heard_ms_ago=0),
            ("Taken", "PeerLeft", None, "r1", {"lastBeat": 0}),
            id="a group of services alone",
        ),
        pytest.param(
            lambda: Timed().held(V1, V2).after(400).decided(L, OWN, Reason.ADOPTED).after(2).held(V1, V2).announced(V1),
            ("Adopted", "Adopted", None, None, {"addresses": -400, "announced": 2}),
            id="an adoption of all addresses",
        ),
        pytest.param(
            lambda: Timed().held(V1).after(400).decided(L, OWN, Reason.ADOPTED).announced(V1).after(7).held(V1, V2),
            ("Adopted", "Adopted", None, None, {"addresses": 7, "announced": 0}),
            id="an adoption of some of them adds the rest",
        ),
        pytest.param(
            given,
            ("Given", "HandoverRequested", "HandedOver", "r2", {"ready": 30, "letGo": 90, "removed": 92}),
            id="a handover",
        ),
        pytest.param(
            lambda: requested().after(30).decided(A, G, Reason.READY, "r2"),
            ("Given", "HandoverRequested", None, "r2", {"ready": 30}),
            id="an unfinished handover",
        ),
        pytest.param(
            lambda: (
                requested()
                .after(9)
                .decided(A, G, Reason.READY, "r2")
                .after(600)
                .decided(G, OWN, Reason.TAKEN_BACK, "r2")
            ),
            ("Kept", "HandoverRequested", "TakenBack", "r2", {"ready": 9, "kept": 609}),
            id="a handover that the target did not take",
        ),
        pytest.param(
            lambda: requested().after(9).decided(A, G, Reason.READY, "r2").after(4000).decided(G, X, Reason.SLEPT),
            ("Kept", "HandoverRequested", "Slept", "r2", {"ready": 9, "kept": 4009}),
            id="a handover interrupted by a pause",
        ),
        pytest.param(
            lambda: (
                requested().after(9).decided(A, Y, Reason.SETTLED, "r3").after(1).held().decided(Y, S, Reason.SETTLED)
            ),
            ("Released", "HandoverRequested", "Settled", "r2", {"letGo": 9, "removed": 10}),
            id="a handover that a stronger claim ended",
        ),
        pytest.param(
            lambda: Timed().decided(OWN, Y, Reason.LINK_LOST).after(4).held().decided(Y, S, Reason.LINK_LOST),
            ("Released", "LinkLost", None, None, {"removed": 4}),
            id="released at once",
        ),
        pytest.param(
            lambda: Timed().decided(X, Y, Reason.SETTLED, "r2").after(4).decided(Y, State.NONE, Reason.REMOVED),
            ("Released", "Settled", None, "r2", {"removed": 4}),
            id="released after a pause, then removed from the group",
        ),
        pytest.param(
            lambda: given().after(3000).verified(V1).after(10).verified(V2).after(30_000).verified(V1).verified(V2),
            (
                "Given",
                "HandoverRequested",
                "HandedOver",
                "r2",
                {"ready": 30, "letGo": 90, "removed": 92, "verified": 3102},
            ),
            id="each address was found at the target, once",
        ),
        pytest.param(
            lambda: given().after(3000).verified(V1).verified(V2, "r3"),
            ("Given", "HandoverRequested", "HandedOver", "r2", {"ready": 30, "letGo": 90, "removed": 92}),
            id="one was found elsewhere",
        ),
        pytest.param(
            lambda: taken().after(3000).verified(V1, "r1").verified(V2, "r1"),
            ("Taken", "PeerDead", None, "r1", {"lastBeat": -1010, "addresses": 3, "announced": 4}),
            id="the new owner verifies nothing",
        ),
    ],
)
def test_recorded_moves(tale: Any, expected: Any) -> None:
    assert tale().summary() == [expected]


@pytest.mark.parametrize(
    "tale",
    [
        pytest.param(lambda: Timed().decided(L, S, Reason.LISTENED), id="no owner, neither before nor after"),
        pytest.param(lambda: Timed().decided(OWN, OWN, Reason.EPOCH_RAISED), id="a raised epoch"),
        pytest.param(lambda: Timed().decided(S, S, Reason.CANCELLED), id="a cancelled request"),
        pytest.param(lambda: Timed().decided(OWN, X, Reason.SLEPT).decided(X, OWN, Reason.RESUMED), id="a pause"),
        pytest.param(lambda: requested().decided(A, OWN, Reason.CANCELLED, "r2"), id="a cancelled handover"),
        pytest.param(requested, id="a requested handover"),
        pytest.param(lambda: Timed().held(V1).announced(V1).verified(V1), id="nothing decided"),
        pytest.param(lambda: Timed().decided(Y, S, Reason.HANDED_OVER), id="an end without a beginning"),
        pytest.param(
            lambda: Timed().decided(A, G, Reason.READY).decided(G, OWN, Reason.TAKEN_BACK),
            id="a handover without its beginning",
        ),
    ],
)
def test_state_changes_that_are_not_moves(tale: Any) -> None:
    assert tale().summary() == []


def test_moves_are_sorted_newest_first() -> None:
    tale = Timed().decided(S, OWN, Reason.PEER_DEAD, "r1", group="one", addresses=(V1,), heard_ms_ago=900)
    tale.decided(S, OWN, Reason.PEER_DEAD, "r1", group="two", addresses=(V2,), heard_ms_ago=900).after(4)
    tale.held(V2).announced(V2).after(6).held(V1, V2).announced(V1)
    moves = [msgspec.to_builtins(m) for m in tale.history.report()]
    assert [(m["group"], m["stepsMs"]["addresses"], m["stepsMs"]["announced"]) for m in moves] == [
        ("two", 4, 4),
        ("one", 10, 10),
    ]
    assert tale.history.groups == {"one", "two"}


def test_next_move_ends_the_steps_of_the_previous_one() -> None:
    tale = Timed().decided(S, OWN, Reason.PEER_DEAD, "r1").after(5).decided(OWN, Y, Reason.ADD_FAILED).after(5)
    tale.held(V1, V2).announced(V1, V2).held().decided(Y, S, Reason.ADD_FAILED)
    assert tale.summary() == [
        ("Released", "AddFailed", None, None, {"removed": 5}),
        ("Taken", "PeerDead", None, "r1", {}),
    ]


def open_moves(tale: Timed) -> int:
    return len(tale.history._open)  # noqa: SLF001 - no interface shows a memory leak


def test_history_size_is_limited() -> None:
    tale = Timed()
    for epoch in range(1, 3 * 64, 2):
        tale.decided(S, OWN, Reason.PEER_DEAD, "r1", epoch=epoch, group=f"g{epoch % 5}").after(10).held(V1, V2)
        tale.decided(OWN, Y, Reason.SETTLED, "r1", epoch=epoch + 1, group=f"g{epoch % 5}").after(10).held()
    epochs = [m.epoch for m in tale.history.report()]
    assert epochs == list(range(epochs[0], epochs[0] - 64, -1))
    assert epochs[0] == 3 * 64
    assert open_moves(tale) <= 5
    assert len(epochs) == 2 * limits.GROUPS, "each group can move away and back"


def test_complete_move_has_no_pending_steps() -> None:
    assert open_moves(taken()) == 0, "a complete move must not stay open, or each later announcement would search it"
    assert open_moves(given()) == 0
