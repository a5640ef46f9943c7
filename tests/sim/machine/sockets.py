"""The receive buffer of a daemon. It has a limited size, and stamps frames with the wall-clock time."""

from __future__ import annotations

from sim.machine.clock import Clock
from vyos_agent.core.events import Datagram

QUEUE_MAX = 256
"""Size of the receive buffer in frames. If it is full, the newest frame is lost, as with a real socket."""
TURN_FRAMES_MAX = 256
"""Maximum number of frames that the daemon reads in one turn."""


class Sockets:
    """The receive buffer of one incarnation of the daemon."""

    def __init__(self) -> None:
        self._queue: list[tuple[bytes, str, int, int]] = []
        self._drained_ms: int | None = None

    @property
    def waiting(self) -> bool:
        """Whether frames are queued."""
        return bool(self._queue)

    def receive(self, data: bytes, interface: str, port: int, stamp_ms: int) -> bool:
        """Queue a frame, and return whether there was room."""
        if len(self._queue) >= QUEUE_MAX:
            return False
        self._queue.append((data, interface, port, stamp_ms))
        return True

    def drain(self, now: int, clock: Clock) -> tuple[tuple[Datagram, int], ...]:
        """Return the queued frames, dated by the kernel's time stamps as in edge/transport/multicast.py."""
        stepped, clock.stepped = clock.stepped, False
        floor = now if stepped or self._drained_ms is None else self._drained_ms
        self._drained_ms = now
        if not self._queue:
            return ()
        wall_ms = now + clock.wall_offset_ms
        taken, self._queue = self._queue[:TURN_FRAMES_MAX], self._queue[TURN_FRAMES_MAX:]
        frames = [
            (Datagram(data, i, min(now, max(floor, now - (wall_ms - stamp)))), port) for data, i, port, stamp in taken
        ]
        return tuple(sorted(frames, key=lambda f: f[0].at_ms))
