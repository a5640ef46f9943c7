"""Record this member's latest changes of ownership for the `history` request: the reason, and the time of each step.

The record contains what this daemon did itself, so a move between two other members is not in it. It is lost when the
daemon ends, and influences no decision.

A decision of the core opens a move, and later events add their steps to it. This is a handover, as both members see it:

    previous owner (Given)                      new owner (Taken)
    Owner -> Asking         opens the move
    Asking -> Giving        ready
                                                Standby -> Owner    opens the move
                                                `held`              addresses
                                                `announced`         announced
    Giving -> Yielding      letGo
    Yielding -> Standby     removed
    `verified`              verified

`at_ms` is a time on the daemon's own clock. Only `wall_ms` is a time of day.
"""

from __future__ import annotations

import collections
import dataclasses
import enum
from collections.abc import Collection, Iterable

from vyos_agent.core.effects import Decided
from vyos_api.agent import control_protocol
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, MoveKind, Reason, State

MOVES_MAX = 64
"""Size of a cluster's history: two moves for each of 32 groups, enough for a router that fails and returns."""


class Step(enum.StrEnum):
    """A step of a move whose time is recorded. The steps are reported in this order."""

    LAST_BEAT = "lastBeat"
    """The previous owner's last frame before the decision."""
    ADDRESSES = "addresses"
    """The kernel holds all addresses of the group."""
    ANNOUNCED = "announced"
    """The first address was announced on the LAN."""
    READY = "ready"
    """The target is ready: services stop now, and lifetimes become short."""
    KEPT = "kept"
    """The handover ended without a change of owner."""
    LET_GO = "letGo"
    """This member begins to remove the addresses, because the target has them or has a stronger claim."""
    REMOVED = "removed"
    """The kernel no longer holds any of the addresses."""
    VERIFIED = "verified"
    """The target's MAC replies for all addresses (unauthenticated, seconds after the move)."""


_ORDER = {step: place for place, step in enumerate(Step)}
_TAKES = frozenset({MoveKind.TAKEN, MoveKind.ADOPTED})
_UNDER_WAY = frozenset({State.ASKING, State.GIVING})


@dataclasses.dataclass(slots=True, eq=False)
class MoveRecord:
    """One move. `at_ms` is the time of its decision; the steps are relative to it."""

    group: str
    kind: MoveKind
    reason: Reason
    peer: str | None
    epoch: int
    at_ms: int
    wall_ms: int
    addresses: frozenset[Address]
    explanation: str
    outcome: Reason | None = None
    """Why a handover ended. `reason` is why it began."""
    verified: set[Address] = dataclasses.field(default_factory=set)
    steps_ms: dict[Step, int] = dataclasses.field(default_factory=dict)

    def record(self, step: Step, at_ms: int) -> None:
        """Record a step, unless it was recorded before."""
        self.steps_ms.setdefault(step, at_ms - self.at_ms)

    def report(self) -> control_protocol.Move:
        """Return the move as the daemon reports it."""
        return control_protocol.Move(
            group=self.group,
            kind=self.kind,
            reason=self.reason,
            outcome=self.outcome,
            peer=self.peer,
            epoch=self.epoch,
            at_ms=self.wall_ms,
            steps_ms={step.value: self.steps_ms[step] for step in sorted(self.steps_ms, key=_ORDER.__getitem__)},
            explanation=self.explanation,
        )


@dataclasses.dataclass(frozen=True, slots=True)
class MoveContext:
    """The circumstances of a decision."""

    at_ms: int
    wall_ms: int
    """Wall-clock milliseconds since 1970 of the decision."""
    addresses: Collection[Address]
    """The group's addresses."""
    last_beat_ms: int | None
    """When the peer in the decision was last heard. None if there is no such peer, or if it was never heard."""
    explanation: str = ""
    """The cause of the decision, if more is known than its reason says."""


class History:
    """The moves of one cluster since it was started here. The oldest is dropped when there are too many."""

    def __init__(self) -> None:
        self._moves: collections.deque[MoveRecord] = collections.deque(maxlen=MOVES_MAX)
        self._open: dict[str, MoveRecord] = {}
        """Moves that may still get steps, by group. A handover is added to `_moves` when its target is ready or the
        group is released."""
        self._since_ms: dict[Address, int] = {}
        """When each address was added to the kernel."""

    # -- events

    def decided(self, decision: Decided, context: MoveContext) -> None:
        """Record a change of state."""
        if decision.before is decision.after:
            return
        owned = decision.before in OWNING
        owns = decision.after in OWNING
        if owns and not owned:
            self._taken(decision, context)
        elif owned and not owns:
            self._released(decision, context)
        elif owned and owns:
            self._handover(decision, context)
        elif decision.before is State.YIELDING:
            self._close(decision.group, Step.REMOVED, context.at_ms)

    def held(self, addresses: Iterable[Address], at_ms: int) -> None:
        """Record which of the cluster's addresses the kernel holds."""
        self._since_ms = {address: self._since_ms.get(address, at_ms) for address in addresses}
        for move in self._open_takes():
            self._complete(move)

    def announced(self, addresses: Collection[Address], at_ms: int) -> None:
        """Record that these addresses were announced."""
        for move in self._open_takes():
            if not move.addresses.isdisjoint(addresses):
                move.record(Step.ANNOUNCED, at_ms)
                self._complete(move)

    def verified(self, address: Address, owner: str, at_ms: int) -> None:
        """Record that the new owner replies for an address, as a standby found by ARP or NDP.

        Only the previous owner records this.
        """
        move = next((move for move in reversed(self._moves) if address in move.addresses), None)
        if move is None or move.outcome is not Reason.HANDED_OVER or move.peer != owner:
            return
        move.verified.add(address)
        if Step.REMOVED in move.steps_ms and move.verified >= move.addresses:
            move.record(Step.VERIFIED, at_ms)

    # -- output

    @property
    def groups(self) -> frozenset[str]:
        """Return the groups that have moved."""
        return frozenset(move.group for move in self._moves)

    def report(self) -> tuple[control_protocol.Move, ...]:
        """Return the moves, newest first."""
        return tuple(move.report() for move in reversed(self._moves))

    # -- moves

    def _open_takes(self) -> list[MoveRecord]:
        return [move for move in self._open.values() if move.kind in _TAKES]

    def _taken(self, decision: Decided, context: MoveContext) -> None:
        kind = MoveKind.ADOPTED if decision.reason is Reason.ADOPTED else MoveKind.TAKEN
        move = self._begin(kind, decision, context)
        if context.last_beat_ms is not None:
            move.record(Step.LAST_BEAT, context.last_beat_ms)
        self._moves.append(move)
        self._complete(move)

    def _handover(self, decision: Decided, context: MoveContext) -> None:
        move = self._open.get(decision.group)
        if decision.after is State.ASKING:
            self._begin(MoveKind.GIVEN, decision, context)
        elif decision.after is State.GIVING and move is not None:
            move.record(Step.READY, context.at_ms)
            self._moves.append(move)
        elif decision.before in _UNDER_WAY and move is not None:
            # A handover that was only requested has changed nothing, so it is not recorded as a move.
            move.kind = MoveKind.KEPT
            move.outcome = decision.reason
            self._close(decision.group, Step.KEPT, context.at_ms)

    def _released(self, decision: Decided, context: MoveContext) -> None:
        move = self._open.get(decision.group)
        if move is None or decision.before not in _UNDER_WAY:
            self._moves.append(self._begin(MoveKind.RELEASED, decision, context))
            return
        if decision.before is State.ASKING:
            self._moves.append(move)
        move.outcome = decision.reason
        if decision.reason is not Reason.HANDED_OVER:
            move.kind = MoveKind.RELEASED
        move.record(Step.LET_GO, context.at_ms)

    def _begin(self, kind: MoveKind, decision: Decided, context: MoveContext) -> MoveRecord:
        move = MoveRecord(
            group=decision.group,
            kind=kind,
            reason=decision.reason,
            peer=decision.peer,
            epoch=decision.epoch,
            at_ms=context.at_ms,
            wall_ms=context.wall_ms,
            addresses=frozenset(context.addresses),
            explanation=context.explanation,
        )
        self._open[decision.group] = move
        return move

    def _close(self, group: str, step: Step, at_ms: int) -> None:
        move = self._open.pop(group, None)
        if move is not None:
            move.record(step, at_ms)

    def _complete(self, move: MoveRecord) -> None:
        """Complete the move if all addresses are in the kernel and announced."""
        if move.addresses <= self._since_ms.keys() and move.addresses:
            move.record(Step.ADDRESSES, max(self._since_ms[address] for address in move.addresses))
        if not move.addresses or {Step.ADDRESSES, Step.ANNOUNCED} <= move.steps_ms.keys():
            self._open.pop(move.group, None)
