"""Drive one core node: pass events in, carry out the effects, and set the timer.

The core (`Node`) has no clock and does no I/O. A *turn* is one round in which it processes all pending events, all
with the same time. A frame, the timer or an event from a component begins a turn. For example:

    1. The timer fires at the node's deadline. The node gets `Woke`, with the frames that have arrived.
    2. A heartbeat is due, so it returns `Send`. The runner sends the frame, and the node's next event is `Sent`.
    3. No event is left. The runner sets the timer to the node's new deadline.

Each turn first reads all queued frames. Otherwise a node that was delayed would declare its peers dead before reading
their frames. Turns are synchronous and never wait: slow work is done elsewhere and reported back as an event.
"""

from __future__ import annotations

import asyncio
import collections
from collections.abc import Callable
from typing import Protocol

from vyos_agent.core.effects import Effect, Send, Stopped
from vyos_agent.core.events import Datagram, Event, Sent, Woke
from vyos_agent.core.node import Node
from vyos_agent.daemon.process.clock import SuspendWatch, now


class RunnerPorts(Protocol):
    """What a runner needs from the rest of the daemon. No method waits."""

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        """Return the datagrams that have arrived."""

    def released(self) -> bool:
        """Return whether the guardian has released the addresses since the last turn."""

    def is_congested(self) -> bool:
        """Return whether a move should wait for the handovers of other clusters."""

    def send(self, frame: Send) -> bool:
        """Send a frame. Returns whether the kernel accepted it on any link."""

    def perform(self, effect: Effect, at_ms: int) -> None:
        """Begin to carry out an effect other than `Send`. Its result follows as an event."""

    def end_turn(self, at_ms: int) -> None:
        """Update the guardian and the reports after the node has processed a turn's events."""

    def crashed(self, error: Exception) -> None:
        """Handle an internal error that ended the node."""


class Runner:
    """Drives one core node with its timer and ports."""

    def __init__(self, node: Node, ports: RunnerPorts, record_lag: Callable[[float], None]) -> None:
        """`record_lag` is called with the milliseconds by which the timer was late."""
        self.node = node
        self.over = False
        """Whether the node has ended."""
        self._ports = ports
        self._record_lag = record_lag
        self._loop = asyncio.get_running_loop()
        self._suspends = SuspendWatch()
        self._events: collections.deque[Event] = collections.deque()
        self._timer: asyncio.TimerHandle | None = None
        self._begun = False
        """Whether the first turn has begun. That turn reads no frames; `_wake` says why."""
        self._in_turn = False
        """Whether a turn is running. Carrying out an effect may call `turn` again, which then only queues events."""

    def turn(self, *events: Event) -> None:
        """Process the queued frames and then these events. During a turn, the events become part of that turn."""
        if self.over:
            return
        self._events.extend(events)
        if self._in_turn:
            return
        try:
            self._in_turn = True
            at_ms = now()
            self._events.appendleft(self._wake(at_ms))
            while self._events and not self.over:
                event = self._events.popleft()
                for effect in self.node.step(event, at_ms):
                    self._carry_out(effect, at_ms)
            self._in_turn = False
            if not self.over:
                self._arm(self.node.deadline)
                self._ports.end_turn(at_ms)
        except Exception as error:  # an error in one cluster must not end the others
            self.end()
            self._ports.crashed(error)

    def end(self) -> None:
        """Cancel the timer, and ignore all further events."""
        self.over = True
        self._disarm()

    def _wake(self, at_ms: int) -> Woke:
        # Peers trust a frame that acknowledges theirs. The first such frame must reflect the events of the first
        # turn, such as addresses that this node has permanently ([ELECT-15]), so that turn reads no frames.
        datagrams = self._ports.drain(at_ms) if self._begun else ()
        self._begun = True
        # Check for a release by the guardian after reading the frames, which may acknowledge its leave frame.
        return Woke(datagrams, self._suspends.slept_ms(), self._ports.released(), self._ports.is_congested())

    def _carry_out(self, effect: Effect, at_ms: int) -> None:
        if isinstance(effect, Send):
            accepted = self._ports.send(effect)
            self._events.appendleft(Sent(accepted))
            return
        if isinstance(effect, Stopped):
            self.end()
        self._ports.perform(effect, at_ms)

    def _arm(self, at_ms: int) -> None:
        if self._timer is None or self._timer.when() != at_ms / 1000:
            self._disarm()
            self._timer = self._loop.call_at(at_ms / 1000, self._on_timer)

    def _disarm(self) -> None:
        """Cancel the timer, and record how overdue it is. After a stall, a frame may start a turn before the timer."""
        if self._timer is not None:
            self._timer.cancel()
            self._record_lag(max(0.0, self._loop.time() - self._timer.when()) * 1000)
            self._timer = None

    def _on_timer(self) -> None:
        self._disarm()
        self.turn()
