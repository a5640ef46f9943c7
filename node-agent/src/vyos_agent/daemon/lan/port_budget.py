"""Limit the announcements that can wait to a budget for each physical port (docs/protocol.md [ARP-9])."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
from collections.abc import Callable, Hashable

from vyos_agent.daemon.kernel.links.lower_devices import Device, lower_devices
from vyos_agent.daemon.process.clock import now

PACKETS_MAX = 10
"""Packets per window. Dynamic ARP inspection disables a switch port at 15 a second, across all its VLANs."""
RESERVED, RESERVED_MS = 3, 10_000
"""On a port in doubt, so many packets are left to probes and to the kernel, which cannot wait."""
WINDOW_MS = 1_050
"""A second, and a margin for the jitter between this node and the switch."""
AHEAD_MAX = 4
"""How many ordinary entries stay ahead of an urgent one. The refresh of 100 LANs alone fills the queue for 30 s."""
POLL_S = 0.1
"""The shortest time between two passes over the queue."""


@dataclasses.dataclass(frozen=True, slots=True)
class Waiting:
    """Packets that wait for the budget of the interface `index`. `send` sends them if they are still wanted."""

    index: int
    packets: int
    send: Callable[[], object]
    urgent: bool = False


class PortBudget:
    """The budgets of all ports, and the queue of what waits for them. One per daemon, in the event loop's thread."""

    def __init__(self) -> None:
        self._sent: collections.deque[tuple[int, int]] = collections.deque()
        """The time and the interface index of each recent packet, oldest first."""
        self._queue: dict[Hashable, Waiting] = {}
        self._task: asyncio.Task[None] | None = None
        self._reserved_until_ms: dict[int, int] = {}
        self._enqueued = asyncio.Event()

    def record(self, index: int) -> None:
        """Count a packet that an interface has sent, whether or not it has waited."""
        self._forget_old()
        self._sent.append((now(), index))

    def reserve(self, index: int) -> None:
        """Leave RESERVED packets of an interface's ports unused for RESERVED_MS."""
        self._reserved_until_ms[index] = now() + RESERVED_MS

    def enqueue(self, key: Hashable, waiting: Waiting) -> None:
        """Send packets when their ports have room. A key that is waiting already keeps its place in the queue."""
        if waiting.urgent:
            entries = list(self._queue.items())
            after_urgent = (position for position, (_, other) in enumerate(entries, 1) if other.urgent)
            entries.insert(max([AHEAD_MAX, *after_urgent]), (key, waiting))
            self._queue = dict(entries)
        else:
            self._queue[key] = waiting
        self._enqueued.set()
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._drain(), name="announcements")

    def close(self) -> None:
        """Drop what is waiting."""
        if self._task is not None:
            self._task.cancel()

    def _forget_old(self) -> None:
        while self._sent and self._sent[0][0] <= now() - WINDOW_MS:
            self._sent.popleft()
        self._reserved_until_ms = {index: ms for index, ms in self._reserved_until_ms.items() if now() < ms}

    async def _drain(self) -> None:
        ports: dict[int, set[Device]] = {}
        while self._queue:
            self._forget_old()
            if len(self._sent) + sum(waiting.packets for waiting in self._queue.values()) <= PACKETS_MAX - RESERVED:
                self._queue.pop(next(iter(self._queue))).send()  # it does not matter which ports are shared
                continue
            indexes = {waiting.index for waiting in self._queue.values()} | {index for _, index in self._sent}
            if unknown := indexes.union(self._reserved_until_ms) - ports.keys():
                ports |= await asyncio.to_thread(_read_ports, unknown)
                continue
            used = collections.Counter(port for _, index in self._sent for port in ports[index])
            used.update({port: RESERVED for index in self._reserved_until_ms for port in ports[index]})
            self._enqueued.clear()
            for key, waiting in list(self._queue.items()):
                # Packets that must wait count as well, so that later ones cannot overtake them.
                for port in ports[waiting.index]:
                    used[port] += waiting.packets
                if all(used[port] <= PACKETS_MAX for port in ports[waiting.index]):
                    del self._queue[key]
                    waiting.send()
            if self._queue:
                await self._await_change()

    async def _await_change(self) -> None:
        """Wait until the oldest packet leaves the window, or until there are new packets, which may use other ports."""
        room_ms = self._sent[0][0] + WINDOW_MS if self._sent else now()
        await asyncio.sleep(POLL_S)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout((room_ms - now()) / 1000):
                await self._enqueued.wait()


def _read_ports(indexes: set[int]) -> dict[int, set[Device]]:
    """Return the physical ports below each interface. Waits for the RTNL lock."""
    ports = {}
    for index in indexes:
        try:
            ports[index] = lower_devices(index)
        except OSError:  # the interface, or one below it, has just been removed
            ports[index] = {(None, index)}
    return ports
