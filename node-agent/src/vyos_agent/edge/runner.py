"""Drive one core node: pass events in, carry out the effects, and set the timer.

Each turn first reads all queued frames. Otherwise a node that was delayed would declare its peers dead before reading
their frames. Turns are synchronous and never wait: slow work is done elsewhere and reported back as an event.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Protocol

from vyos_agent.core.effects import (
    Announce,
    AskLan,
    AskWitness,
    Decided,
    Effect,
    Hold,
    Persist,
    RenewFence,
    Send,
    Serve,
    Stopped,
)
from vyos_agent.core.events import Datagram, Event, Sent, Woke
from vyos_agent.core.guardian_plan import Leave
from vyos_agent.core.model import Ending, LinkName
from vyos_agent.core.node import Node
from vyos_agent.edge.process.clock import now
from vyos_agent.edge.process.timer_wheel import TimerWheel
from vyos_api.node_config import Address

logger = logging.getLogger(__name__)

COMPLAIN_MS = 60_000
"""Shortest interval between two log lines about failed observers."""


Task = RenewFence | Serve | Announce | AskLan | Persist | AskWitness
"""An effect that other parts of the daemon carry out."""


class Ports(Protocol):
    """What a runner needs from the rest of the daemon. No method waits."""

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        """Return the frames that have arrived."""

    def released(self) -> bool:
        """Return whether the guardian has released the addresses and the core has not processed this yet."""

    def end_turn(self, run_by_ms: int, frames_can_wait: bool) -> None:
        """End a turn. The guardian releases the addresses if there is no other turn before `run_by_ms`.

        `frames_can_wait`: frames that arrive need not begin a turn.
        """

    def prepare(self, leave: Leave | None) -> None:
        """Replace what the guardian does if this process dies. With None, it does nothing."""

    def send(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> bool:
        """Send datagrams. Returns whether the kernel accepted any."""

    def hold(self, lifetimes_ms: Mapping[Address, int], at_ms: int) -> None:
        """Begin to carry out a Hold. A change of the addresses follows as an event."""

    def perform(self, effect: Task, at_ms: int) -> None:
        """Begin to carry out an effect. Its result follows as an event."""

    def decided(self, decision: Decided) -> None:
        """Handle a group's change of state."""

    def changed(self) -> None:
        """Handle a change of the node's report."""

    def stopped(self, ending: Ending) -> None:
        """Handle the end of the node."""

    def crashed(self, error: Exception) -> None:
        """Handle an internal error that ended the node."""


class Runner:
    """Drives one core node with its timer and ports."""

    def __init__(self, node: Node, ports: Ports, timers: TimerWheel, clock: Callable[[], int] = now) -> None:
        self.node = node
        self.over = False
        """Whether the node has ended."""
        self._ports = ports
        self._clock = clock
        self._timers = timers
        self._armed_ms: int | None = None
        self._revision = node.revision - 1
        self._complain_ms = 0
        self._begun = False

    def turn(self, *events: Event) -> None:
        """Process the queued frames and then these events.

        The first turn leaves the frames in the queue. Peers believe a frame that acknowledges theirs, so the first such
        frame must already reflect these events, such as addresses that this node has permanently ([ELECT-15]).
        """
        if self.over:
            return
        try:
            at_ms = self._clock()
            frames = self._ports.drain(at_ms) if self._begun else ()
            released = self._ports.released()  # after the frames, which may acknowledge the guardian's leave frame
            self._begun = True
            for event in (Woke(frames, released=released), *events):
                if not self._step(event, at_ms):
                    return
            if self.node.revision != self._revision:
                self._revision = self.node.revision
                self.observe(self._ports.changed)
            if self._armed_ms != self.node.deadline:
                self._arm(self.node.deadline)
            self._ports.end_turn(self.node.run_by_ms, self.node.frames_can_wait(at_ms))
        except Exception as error:  # an error in one cluster must not end the others
            self.end()
            self._ports.crashed(error)

    def end(self) -> None:
        """Take no further turns."""
        self.over = True
        self._arm(None)

    def observe(self, tell: Callable[..., None], *what: object) -> None:
        """Call an observer (hook, log, history, metrics or report). If it fails, the cluster is not affected."""
        try:
            tell(*what)
        except Exception:
            at_ms = self._clock()
            if at_ms >= self._complain_ms:
                self._complain_ms = at_ms + COMPLAIN_MS
                logger.exception("internal error in reporting; the addresses are not affected")

    def _step(self, event: Event, at_ms: int) -> bool:
        """Process one event. Returns whether the node continues."""
        for effect in self.node.step(event, at_ms):
            self._perform(effect, at_ms)
        return not self.over

    def _perform(self, effect: Effect, at_ms: int) -> None:
        match effect:
            case Send():
                if not self.node.staging.proving:  # such a frame is sent only to some of the members
                    self._ports.prepare(self.node.leave(effect))
                self._step(Sent(self._ports.send(effect.datagrams)), at_ms)
            case Hold():
                self._ports.hold(effect.lifetimes_ms, at_ms)
            case Decided():
                self.observe(self._ports.decided, effect)
            case Stopped(ending):
                self.end()
                self._ports.stopped(ending)
            case Announce() if not self.node.may_hold(self._clock()):
                pass  # the authority to hold the addresses ended during this turn
            case _:
                self._ports.perform(effect, at_ms)

    def _arm(self, at_ms: int | None) -> None:
        if self._armed_ms is not None:
            self._timers.remove(self._armed_ms, self._ring)
        self._armed_ms = at_ms
        if at_ms is not None:
            self._timers.add(at_ms, self._ring)

    def _ring(self) -> None:
        self._armed_ms = None
        self.turn()
