"""The clocks of one machine, which differ from the simulator's time.

They may run fast or slow, and stand still while the machine is paused. Only hosts read them; the invariants use the
simulator's time.
"""

from __future__ import annotations

import time
import typing

if typing.TYPE_CHECKING:
    from sim.world import World

MILLION = 1_000_000


class Clock:
    """Clocks in whole milliseconds. The product reads them in place of the module `time`."""

    def __init__(self, world: World, *, local_ms: int = 0, ppm: int = 0) -> None:
        """`ppm` is how much faster than the simulator's time they run."""
        self._world = world
        self._world_ms, self._local_ms = world.now, local_ms or world.now
        self._ppm = ppm
        self.paused = False
        self.suspended_ms = 0
        """The difference between CLOCK_BOOTTIME and the monotonic clock."""
        self._wall_offset_ms = 1_700_000_000_000

    @property
    def now(self) -> int:
        """The monotonic time."""
        if self.paused:
            return self._local_ms
        return self._local_ms + (self._world.now - self._world_ms) * (MILLION + self._ppm) // MILLION

    def monotonic_ns(self) -> int:
        return self.now * MILLION

    def time_ns(self) -> int:
        return (self.now + self._wall_offset_ms) * MILLION

    def clock_gettime_ns(self, clock: int) -> int:
        if clock == time.CLOCK_THREAD_CPUTIME_ID:
            return 0  # simulated work takes no time
        assert clock == time.CLOCK_BOOTTIME
        return (self.now + self.suspended_ms) * MILLION

    def world_ms(self, local_ms: int) -> int:
        """Return the first time of the simulator at which the monotonic clock shows at least `local_ms`."""
        ahead = local_ms - self._local_ms
        return self._world_ms + max(0, -(-ahead * MILLION // (MILLION + self._ppm)))

    def run_at(self, ppm: int) -> None:
        """Change the speed of the clocks from now on."""
        self.set(self.now)
        self._ppm = ppm

    def pause(self) -> None:
        self.set(self.now)
        self.paused = True

    def resume(self, *, suspended: bool) -> None:
        """Continue after a pause. Only if the machine was `suspended` does its kernel know for how long."""
        if suspended:
            self.suspended_ms += self._world.now - self._world_ms
            self.step_wall(self._world.now - self._world_ms)
        self._world_ms, self.paused = self._world.now, False

    def set(self, local_ms: int) -> None:
        """Set the monotonic clock, as when the machine is restored from a snapshot."""
        self._local_ms, self._world_ms = local_ms, self._world.now

    def step_wall(self, by_ms: int) -> None:
        """Step the wall clock, as NTP does."""
        self._wall_offset_ms += by_ms
