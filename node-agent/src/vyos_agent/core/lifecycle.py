"""The exceptional phases of a node: leaving the cluster, and recovering from a stall.

A *stall* is a time in which the process did not run, for example because its VM was paused. Afterward, all that the
node knows is stale: a peer that looks dead may be alive, and may have taken over.
"""

from __future__ import annotations

import dataclasses

from vyos_agent.core.membership.peers import Peers

LEAVE_FRAMES = 3
LEAVE_GAP_MS = 20
"""The interval between the three final frames of a leaving member. It repeats the frame in case of loss ([SEND-5])."""
STOP_LIMIT_MS = 8_000
"""How long a leaving member tries to hand over its groups. It allows for refusals and for slow host services."""
RELEASE_LIMIT_MS = 3_000
"""How long a leaving member waits for the kernel to remove its addresses: their lifetime of 1 s, plus a margin."""


class GracefulLeave:
    """The progress of a member that leaves the cluster. The groups release their addresses by themselves."""

    def __init__(self) -> None:
        self._begun_ms: int | None = None
        self._next_ms = 0
        self._frames_sent = 0

    @property
    def begun(self) -> bool:
        """Whether this member is leaving."""
        return self._begun_ms is not None

    def begin(self, now: int) -> None:
        """Begin to leave. Further calls change nothing."""
        if self._begun_ms is None:
            self._begun_ms = now
            self._next_ms = now

    def is_over_time(self, now: int) -> bool:
        """Whether every group must be released now, even if no other member has taken it."""
        return self._begun_ms is not None and now >= self._begun_ms + STOP_LIMIT_MS

    def take_leave_frame(self, *, busy: bool, now: int) -> bool:
        """Whether a leave frame is due. `busy` means that this node still has an address or a host service."""
        if self._begun_ms is None or now < self._next_ms:
            return False
        if busy and now < self._begun_ms + STOP_LIMIT_MS + RELEASE_LIMIT_MS:
            return False
        self._frames_sent += 1
        self._next_ms = now + LEAVE_GAP_MS
        return True

    @property
    def over(self) -> bool:
        """Whether all leave frames were sent."""
        return self._frames_sent >= LEAVE_FRAMES

    def due_ms(self) -> list[int]:
        """When the next step is due."""
        if self._begun_ms is None:
            return []
        return [self._next_ms, self._begun_ms + STOP_LIMIT_MS, self._begun_ms + STOP_LIMIT_MS + RELEASE_LIMIT_MS]


SHORT_DEAD_MS = 2_000
"""If the dead interval is shorter than this, a delay of half the interval counts as a stall ([SLEEP-3])."""


@dataclasses.dataclass(frozen=True, slots=True)
class StallRecovery:
    """The period after a stall, in which this node declares no peer dead and waits to be acknowledged."""

    since_ms: int
    until_ms: int
    ack_floor: int
    """The newest sequence number sent before the stall."""


class StallGuard:
    """Detects stalls, and the loss of all heartbeat links (docs/protocol.md, section 15).

    After a stall, a node sends frames, but declares no peer dead and claims nothing for the largest dead interval of
    any member, or until all members have acknowledged a new frame ([SLEEP-4]). It resumes its groups as soon as those
    that it hears have done so ([SLEEP-5]). The same applies after all heartbeat links had no carrier for a dead
    interval ([LINK-2]).
    """

    def __init__(self) -> None:
        self.recovery: StallRecovery | None = None
        self._isolated_since_ms: int | None = None
        """Since when all heartbeat links are down, including unicast."""
        self._unplugged_since_ms: int | None = None
        """Since when no heartbeat interface has a carrier."""

    @property
    def awake(self) -> bool:
        """Whether this node may declare peers dead, because it is not recovering from a stall."""
        return self.recovery is None

    def is_late(self, overdue_ms: int, slept_ms: int, dead_ms: int) -> bool:
        """Whether the event loop or the machine was late by so much that peers may have taken over ([SLEEP-3])."""
        limit_ms = dead_ms if dead_ms >= SHORT_DEAD_MS else dead_ms // 2
        return max(overdue_ms, slept_ms) > limit_ms

    def begin_recovery(self, peers: Peers, dead_ms: int, now: int) -> None:
        """Begin to listen, after a stall or the loss of all links."""
        until_ms = now + peers.largest_dead_ms(dead_ms)
        self.recovery = StallRecovery(since_ms=now, until_ms=until_ms, ack_floor=peers.sent.newest)

    def finish_recovery(self, peers: Peers, now: int) -> bool:
        """End the listening time if it is over, or if nobody is left to listen for. Returns whether it ends now."""
        if self.recovery is None:
            return False
        floor = self.recovery.ack_floor
        has_heard_all = peers.all_members_alive() and all(peer.life.complete_ack > floor for peer in peers.living())
        if now < self.recovery.until_ms and not (has_heard_all and peers.members):
            return False
        self.recovery = None
        return True

    def is_acknowledged(self, peers: Peers) -> bool:
        """Whether every member heard since the stall has acknowledged a frame that was sent after the stall."""
        if self.recovery is None:
            return True
        heard = [peer for peer in peers.living() if peer.last_ms >= self.recovery.since_ms]
        return bool(heard) and all(peer.life.complete_ack > self.recovery.ack_floor for peer in heard)

    def record_carrier(self, *, up: bool, plugged: bool, now: int, dead_ms: int) -> bool:
        """Record whether any heartbeat link is `up`, and whether an interface among them is `plugged` in.

        Returns whether this ends an isolation.
        """
        unplugged_ms = now if self._unplugged_since_ms is None else self._unplugged_since_ms
        self._unplugged_since_ms = None if plugged else unplugged_ms
        if not up:
            if self._isolated_since_ms is None:
                # The unicast link goes down only after a dead interval of silence, which counts as isolation too.
                self._isolated_since_ms = max(unplugged_ms, now - dead_ms)
            return False
        was_isolated = self.is_isolated(now, dead_ms)
        self._isolated_since_ms = None
        return was_isolated

    def is_isolated(self, now: int, dead_ms: int) -> bool:
        """Whether no heartbeat link has had a carrier for the dead interval."""
        return self._isolated_since_ms is not None and now - self._isolated_since_ms >= dead_ms

    def due_ms(self, dead_ms: int) -> list[int]:
        """When this state changes without an event."""
        due = [] if self.recovery is None else [self.recovery.until_ms]
        return due if self._isolated_since_ms is None else [*due, self._isolated_since_ms + dead_ms]
