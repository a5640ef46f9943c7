"""Describe a change of owner for a notification. Pure.

`Reason.text` speaks of "the owner" and "this member" at the time of the decision. A notification is read later, on
another machine, so it names both members.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from vyos_api.agent.control_protocol import Move
from vyos_api.states import MoveKind, Reason

_CAUSES: Mapping[str, str] = {
    Reason.PEER_DEAD: "no heartbeat had arrived from {previous} for its dead interval",
    Reason.FAST_TAKEOVER: "{previous} stopped replying to pings",
    Reason.FALSE_TAKEOVER: "{previous} undid a false takeover",
    Reason.PEER_RELEASED: "{previous} released the group",
    Reason.FAILBACK: "{owner} is preferred, and autoFailback is on",
    Reason.LINK_LOST: "an interface of {previous} went down",
    Reason.SETTLED: "the two had not heard each other",
    Reason.LEAVING: "the daemon of {previous} has shut down",
    Reason.REMOVED: "{previous} was removed from the group",
    Reason.HEARTBEATS_REFUSED: "{previous} could not send heartbeats",
    Reason.ADD_FAILED: "{previous} could not add an address",
    Reason.NO_QUORUM: "{previous} lost its quorum",
    Reason.SERVICE_FAILED: "a host service failed on {previous}",
    Reason.HANDOVER_REQUESTED: "a user requested it",
    Reason.PORT_FAILED: "a port of {previous} failed",
    Reason.MONITORS_LOST: "{previous} reached fewer monitors",
    Reason.CHECK_FAILED: "a health check failed on {previous}",
    Reason.MAINTENANCE: "{previous} was put in maintenance",
    Reason.CORDONED: "the Node of {previous} was cordoned",
}
"""Why a group has moved, as a clause. The explanation of a move is more precise, if it has one."""


def sentence(me: str, previous: str, owner: str, moves: Iterable[Move]) -> str:
    """Return a sentence that says who has taken a group from whom, and why.

    `moves` is the group's history on `me`, newest first. It gives no reason if `me` is neither of the two members. The
    sentence does not say that the addresses have moved, because in a split brain both members have them.
    """
    move = None
    if me == owner and (move := _latest(moves, MoveKind.TAKEN)):
        previous = move.peer or previous  # a third member may have owned the group in between
    elif me == previous:
        move = _latest(moves, MoveKind.GIVEN, MoveKind.RELEASED)

    text = f"{owner} took the group over from {previous}"
    if move is None:
        return f"{text}."
    reason = move.reason
    if move.kind == MoveKind.RELEASED and move.outcome:  # a release has interrupted a handover for another reason
        reason = move.outcome
    elif move.explanation:
        return f"{text} ({reason}): {move.explanation}"
    if reason not in _CAUSES:
        return f"{text} ({reason})."
    return f"{text} ({reason}): {_CAUSES[reason].format(owner=owner, previous=previous)}."


def _latest(moves: Iterable[Move], *kinds: MoveKind) -> Move | None:
    return next((move for move in moves if move.kind in kinds), None)
