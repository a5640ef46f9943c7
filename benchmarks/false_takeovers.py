"""Notices takeovers that a measurement has not caused, and repeats the measurement.

A false takeover swaps the roles, and disarms `fastTakeover`. Afterwards, a fault would hit the standby, or the CPU time
would be that of an idle daemon. So the measurement starts again on a new network, and the report counts the takeover.
"""

from __future__ import annotations

import collections
from collections.abc import Callable, Iterable
from typing import TypeVar

from testbed.lan.watcher import Watcher
from testbed.shell import progress

T = TypeVar("T")
TRIES = 5


class FalseTakeover(Exception):
    """A measurement is void, because routers have taken over `count` times without a fault."""

    def __init__(self, count: int) -> None:
        self.count = count


class Takeovers:
    """Watches a running pair. A `with` block raises FalseTakeover at its end, also in place of another error."""

    def __init__(self, watcher: Watcher, addresses: Iterable[str]) -> None:
        """`addresses` has one shared address of each group."""
        self._additions = watcher.additions
        self._addresses = set(addresses)
        self._first = len(self._additions)
        self._expected: tuple[str, ...] = ()
        self._false_count = 0

    def expect(self, *routers: str) -> collections.Counter[str]:
        """Let only these routers take over from now on. Return how often each has done so since the previous call."""
        additions = self._additions[self._first :]
        self._first += len(additions)
        counts = collections.Counter(event.router for event in additions if event.address in self._addresses)
        self._false_count += sum(count for router, count in counts.items() if router not in self._expected)
        self._expected = routers
        return counts

    def __enter__(self) -> Takeovers:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self.expect()
        if self._false_count and not isinstance(error, KeyboardInterrupt | SystemExit):
            raise FalseTakeover(self._false_count)


def repeated(measure: Callable[[], T], name: str, counts: dict[str, int]) -> T | None:
    """Return the first result without a false takeover; None after TRIES. Add the takeovers to `counts[name]`."""
    for _ in range(TRIES):
        try:
            return measure()
        except FalseTakeover as error:
            progress(f"{name}: a false takeover")
            counts[name] = counts.get(name, 0) + error.count
    return None


def sentence(counts: dict[str, int]) -> str:
    """Return what a report says about the false takeovers of its run."""
    if not counts:
        return "No false takeover disturbed a measurement."
    cases = "; ".join(f"{count} in *{name}*" for name, count in counts.items())
    return f"**False takeovers** disturbed these measurements, which were started again: {cases}."
