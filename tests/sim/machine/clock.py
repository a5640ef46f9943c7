"""The clocks of one machine, which differ from the simulator's time.

They may run fast or slow, and stand still while the machine is paused. Only hosts read them; the invariants use the
simulator's time.
"""

from __future__ import annotations

MILLION = 1_000_000


class Clock:
    """A monotonic clock in whole milliseconds. `ppm` is how much faster than the simulator's time it runs."""

    def __init__(self, world_ms: int, *, local_ms: int = 0, ppm: int = 0) -> None:
        self._world_ms, self._local_ms = world_ms, local_ms or world_ms
        self._ppm = ppm
        self.paused = False
        self.wall_offset_ms = 1_700_000_000_000
        """The difference between wall clock and monotonic clock. An NTP step changes it."""
        self.stepped = False
        """Whether the wall clock was stepped since the last check."""

    @property
    def ppm(self) -> int:
        return self._ppm

    def local(self, world_ms: int) -> int:
        """Return the monotonic time of this machine at a time of the simulator."""
        if self.paused:
            return self._local_ms
        return self._local_ms + (world_ms - self._world_ms) * (MILLION + self._ppm) // MILLION

    def world(self, local_ms: int) -> int:
        """Return the first time of the simulator at which this clock shows at least `local_ms`."""
        ahead = local_ms - self._local_ms
        return self._world_ms + max(0, -(-ahead * MILLION // (MILLION + self._ppm)))

    def run_at(self, world_ms: int, ppm: int) -> None:
        """Change the speed of the clock from now on."""
        self._local_ms, self._world_ms, self._ppm = self.local(world_ms), world_ms, ppm

    def pause(self, world_ms: int) -> None:
        """Stop all clocks of the machine."""
        self._local_ms, self._world_ms = self.local(world_ms), world_ms
        self.paused = True

    def resume(self, world_ms: int) -> None:
        self._world_ms = world_ms
        self.paused = False

    def set_back(self, world_ms: int, local_ms: int) -> None:
        """Set the monotonic clock back, as when the machine is restored from a snapshot."""
        self._local_ms, self._world_ms = local_ms, world_ms

    def step_wall(self, by_ms: int) -> None:
        """Step the wall clock, as NTP does. The monotonic clock does not change."""
        self.wall_offset_ms += by_ms
        self.stepped = True
