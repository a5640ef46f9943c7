"""Turn the results of single runs into a steady state, so that neither one failure nor flapping moves a group.

As in HAProxy, `fall` failures in a row make a check fail, and `rise` successes in a row make it pass again. In
addition, `rise` doubles with each relapse: with a `rise` of 2, a flapping check needs 2, then 4, then 8 successes.
"""

from __future__ import annotations

CALM_MS = 600_000
"""A check that fails again within this time after its recovery needs twice as many successes as the last time."""
DOUBLINGS_MAX = 5


class Damping:
    """Whether a check or a port passes. The state is None before the first success, or `fall` failures in a row."""

    def __init__(self, fall: int, rise: int, *, doubles: bool = True) -> None:
        """`doubles` is false where the cause of flapping may be outside this node, such as the provider."""
        self._doublings_max = DOUBLINGS_MAX if doubles else 0
        self.fall = fall
        self.rise = rise
        self.passes: bool | None = None
        self._streak = 0
        """The number of consecutive results that contradict the state."""
        self._recovered_ms: int | None = None
        self._doublings = 0

    @property
    def needed(self) -> int:
        """The number of results in a row that change the state."""
        if self.passes is False:
            return self.rise << self._doublings  # doubled so many times
        return self.fall

    def record(self, passed: bool, at_ms: int) -> bool:
        """Process a result. Returns whether the state has changed."""
        if passed is self.passes:
            self._streak = 0
            return False
        first_success = self.passes is None and passed
        self._streak += 1
        if self._streak < self.needed and not first_success:
            return False
        self._change(passed, at_ms)
        return True

    def waive_doubling(self, at_ms: int) -> bool:
        """Pass now if only the doubling of `rise` prevents that. Returns whether the state has changed."""
        if self.passes is not False or self._streak < self.rise:
            return False
        self._change(True, at_ms)
        return True

    def forget_relapses(self) -> None:
        """End the doubling of `rise`, and count the next failure as the first."""
        self._doublings = 0
        self._recovered_ms = None

    def fail(self, at_ms: int) -> None:
        """Fail now, on evidence that needs no further results."""
        if self.passes is not False:
            self._change(False, at_ms)

    def interrupt(self) -> None:
        """Process a run without a result. The state stays."""
        self._streak = 0

    def assume(self) -> bool:
        """Count a check that does not run on this node as passed. Returns whether the state has changed."""
        changed = self.passes is not True
        self.passes = True
        self._streak = 0
        return changed

    def _change(self, passed: bool, at_ms: int) -> None:
        if passed and self.passes is False:
            self._recovered_ms = at_ms
        elif not passed:
            soon = self._recovered_ms is not None and at_ms - self._recovered_ms < CALM_MS
            self._doublings = min(self._doublings + 1, self._doublings_max) if soon else 0
        self.passes = passed
        self._streak = 0
