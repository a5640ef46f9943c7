"""When this node sent each of its frames.

Members never compare their clocks. But each frame of a peer acknowledges a sequence number of this node, and cannot be
older than that frame. So this log dates a peer's frames and votes by this node's own clock.
"""

from __future__ import annotations

import bisect

from vyos_agent.core import wire

KEPT_MS = 70_000
"""How long sent sequence numbers are remembered. This is longer than the largest age in a frame (65.5 s), so that an
acknowledgement can be dated even after a long partition."""
VOTE_DRIFT = 100
"""To allow for clock drift, an owner shortens the duration of each vote by the fraction 1 / VOTE_DRIFT."""
SPARE = 256
"""How many expired entries accumulate before they are deleted together."""


class SentLog:
    """The time at which this node sent each frame. It shows how old an acknowledgement is."""

    def __init__(self) -> None:
        self.newest = 0
        self._forgotten = 0
        """The highest sequence number whose entry was deleted."""
        # One entry in each list for each frame. A frame in several parts has the sequence number of its last part.
        self._sequences: list[int] = []
        self._sent_ms: list[int] = []
        self._dead_ms: list[int] = []

    def record(self, newest: int, now: int, dead_ms: int = 0) -> None:
        """Record that all sequence numbers up to `newest` were sent now, in frames with this dead interval."""
        self.newest = newest
        self._sequences.append(newest)
        self._sent_ms.append(now)
        self._dead_ms.append(dead_ms)
        if len(self._sent_ms) >= SPARE and self._sent_ms[SPARE - 1] < now - KEPT_MS:
            old = bisect.bisect_left(self._sent_ms, now - KEPT_MS)
            self._forgotten = self._sequences[old - 1]
            del self._sequences[:old], self._sent_ms[:old], self._dead_ms[:old]

    def skip(self, count: int) -> None:
        """Skip `count` sequence numbers, because the guardian has used some of them for its leave frame."""
        self.newest += count
        self._sequences[-1:] = [self.newest]  # the skipped numbers count as parts of the last frame

    def _index(self, sequence: int) -> int | None:
        return bisect.bisect_left(self._sequences, sequence) if self._forgotten < sequence <= self.newest else None

    def at_ms(self, sequence: int) -> int | None:
        """Return when a frame was sent; None if that was too long ago, or never."""
        if sequence == self.newest and self._sent_ms:
            return self._sent_ms[-1]
        index = self._index(sequence)
        return None if index is None else self._sent_ms[index]

    def vote_end_ms(self, sequence: int) -> int:
        """Return when a vote that acknowledges this sequence number expires ([QUORUM-4]); 0 if unknown.

        The voter keeps its vote longer, for the frame's dead interval after it has received the frame.
        """
        index = self._index(sequence)
        if index is None:
            return 0
        dead_ms = self._dead_ms[index]
        return self._sent_ms[index] + dead_ms - dead_ms // VOTE_DRIFT

    def whole(self, low: int) -> int | None:
        """Return the full sequence number for these low 32 bits; None if this incarnation sent no such frame."""
        sequence = self.newest - ((self.newest - low) & wire.LOW_32)
        return sequence if sequence > 0 else None
