"""Keep track of the sources that get source NAT on the interfaces of the host's default routes.

A firewall may have thousands of chains, and changes with each pod. So it is read in a thread for which no route or
carrier waits, and less often the longer that takes.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection

from vyos_agent.daemon.kernel.nftables.source_nat import NatSource
from vyos_agent.daemon.kernel.rtnetlink import ARPHRD_ETHER, Kernel, Link
from vyos_agent.daemon.process import background, clock

PAUSE_S = 10.0
"""How soon a change of a small firewall is noticed."""
PAUSE_FACTOR = 200
PAUSE_MAX_S = 300.0
"""Up to this limit, the pause is that many times the CPU time of the last reading, which thus needs 0.5 % of a core."""

NatSources = Callable[[Link], frozenset[NatSource]]
"""See `source_nat.sources`."""


class NatWatch:
    """The latest results of `NatSources`. One object per daemon, used in the event loop."""

    def __init__(self, open_kernel: type[Kernel], nat_sources: NatSources) -> None:
        self.listeners: list[Callable[[], None]] = []
        """Called after each reading. An interface for which none of them asks `sources` is not read again."""
        self._open_kernel = open_kernel
        self._nat_sources = nat_sources
        self._sources: dict[str, frozenset[NatSource]] = {}
        self._asked: set[str] = set()
        self._is_stale = asyncio.Event()
        self._pause_s = PAUSE_S
        self._timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin to read what `sources` is asked for."""
        self._task = background.start("source NAT", self._watch, self._is_stale.set)

    def close(self) -> None:
        """Stop reading."""
        if self._timer is not None:
            self._timer.cancel()
        if self._task is not None:
            self._task.cancel()

    def sources(self, interface: str) -> frozenset[NatSource]:
        """Return the sources that get source NAT on an interface; none until it has been read."""
        if interface not in self._asked:
            self._asked.add(interface)
            if interface not in self._sources:
                self._is_stale.set()
        return self._sources.get(interface, frozenset())

    def ruleset_changed(self, tables: object) -> None:
        """Schedule another reading."""
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(self._pause_s, self._end_pause)

    def _end_pause(self) -> None:
        self._timer = None
        self._is_stale.set()

    async def _watch(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self._is_stale.wait()
            self._is_stale.clear()
            self._sources, cpu_s = await asyncio.to_thread(self._read, frozenset(self._asked))
            self._pause_s = min(max(PAUSE_S, PAUSE_FACTOR * cpu_s), PAUSE_MAX_S)
            if self._timer is not None:  # it was set for the previous pause
                self._timer.cancel()
                self._timer = loop.call_later(self._pause_s, self._end_pause)
            self._asked = set()
            for listener in tuple(self.listeners):
                listener()

    def _read(self, interfaces: Collection[str]) -> tuple[dict[str, frozenset[NatSource]], float]:
        """Return the sources and the CPU time. In a busy daemon, the elapsed time is seconds for any firewall."""
        began_s = clock.thread_cpu_s()
        with contextlib.closing(self._open_kernel()) as kernel:
            sources = {name: self._nat_sources(kernel.link(name) or _missing(name)) for name in interfaces}
        return sources, clock.thread_cpu_s() - began_s


def _missing(name: str) -> Link:
    """Return a stand-in for an interface that was deleted, as `ifdown` does with a VLAN. Rules may still name it."""
    return Link(0, name, b"", ARPHRD_ETHER, up=False, promotes=False)
