"""Rate-limit announcements, with one budget for each physical port (docs/protocol.md [ARP-9]).

A switch may disable a port that sends too many ARP packets. It counts the whole port, so eth0.10 and eth0.20 share the
budget of eth0. Senders `record` each packet. What cannot wait, such as the announcement of a takeover, is sent at once.
For the rest, such as refreshes and requests to neighbors, they `enqueue` a function, which is called when the packets
of the last second leave room.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
from collections.abc import Callable, Hashable
from typing import NamedTuple

from vyos_agent.daemon.kernel.links.lower_devices import Device, lower_devices
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now

PACKETS_MAX = 10
"""Packets per window. Dynamic ARP inspection disables a switch port at 15 a second, across all its VLANs."""
RESERVED = 3
"""While a port is probed for a fault, this many packets are left to the probes and the kernel, which cannot wait."""
RESERVED_MS = 10_000
"""How long a call of `reserve` lasts."""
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


class _Sent(NamedTuple):
    at_ms: int
    link_index: int


class PortBudget:
    """The budgets of all ports, and the queue of what waits for them. One per daemon, in the event loop's thread."""

    def __init__(self) -> None:
        self._sent: collections.deque[_Sent] = collections.deque()
        """The packets of the last WINDOW_MS, oldest first."""
        self._queue: dict[Hashable, Waiting] = {}
        self._task: asyncio.Task[None] | None = None
        self._reserved_until_ms: dict[int, int] = {}
        self._enqueued = asyncio.Event()
        self._ports: dict[int, set[Device]] = {}
        """The physical ports below each interface, by its index. A standby asks on all its LANs every 20 s."""
        self._ports_are_stale = False

    def record(self, index: int) -> None:
        """Count a packet that an interface has sent, whether or not it has waited."""
        self._forget_old()
        self._sent.append(_Sent(now(), index))

    def reserve(self, index: int) -> None:
        """Leave RESERVED packets of an interface's ports unused for RESERVED_MS."""
        self._reserved_until_ms[index] = now() + RESERVED_MS

    def enqueue(self, key: Hashable, waiting: Waiting) -> None:
        """Send packets when their ports have room. A key is queued once, and only an urgent call can move it ahead."""
        if waiting.urgent:
            # It goes behind the first AHEAD_MAX entries, and behind all other urgent ones.
            entries = list(self._queue.items())
            after_urgent = (position for position, (_, other) in enumerate(entries, 1) if other.urgent)
            entries.insert(max([AHEAD_MAX, *after_urgent]), (key, waiting))
            self._queue = dict(entries)
        else:
            self._queue[key] = waiting
        self._enqueued.set()
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._drain(), name="announcements")

    def forget_ports(self) -> None:
        """Read the ports below the interfaces again before the next pass: a bond may have got a port, for example."""
        self._ports_are_stale = True

    def close(self) -> None:
        """Drop what is waiting."""
        if self._task is not None:
            self._task.cancel()

    def _forget_old(self) -> None:
        while self._sent and self._sent[0].at_ms <= now() - WINDOW_MS:
            self._sent.popleft()
        self._reserved_until_ms = {index: ms for index, ms in self._reserved_until_ms.items() if now() < ms}

    async def _drain(self) -> None:
        """Send what is queued, until the queue is empty."""
        while self._queue:
            self._forget_old()
            packets = len(self._sent) + sum(waiting.packets for waiting in self._queue.values())
            if packets <= PACKETS_MAX - RESERVED:  # all would fit on one port, so it does not matter which are shared
                first = next(iter(self._queue))
                self._queue.pop(first).send()
                continue

            await self._update_ports()
            self._enqueued.clear()
            self._send_what_fits()
            if self._queue:
                await self._await_change()

    async def _update_ports(self) -> None:
        """Fill `_ports`. A link event during this call counts for the next, or a flapping link would stall it."""
        if self._ports_are_stale:
            self._ports_are_stale = False
            self._ports = {}
        while unknown := self._indexes_in_use() - self._ports.keys():  # the queue may grow while the thread reads
            self._ports |= await asyncio.to_thread(_read_ports, unknown)

    def _indexes_in_use(self) -> set[int]:
        indexes = {waiting.index for waiting in self._queue.values()}
        indexes.update(packet.link_index for packet in self._sent)
        indexes.update(self._reserved_until_ms)
        return indexes

    def _send_what_fits(self) -> None:
        ports = self._ports
        used = collections.Counter(port for packet in self._sent for port in ports[packet.link_index])
        reserved_ports = {port for index in self._reserved_until_ms for port in ports[index]}
        for port in reserved_ports:
            used[port] += RESERVED

        full: set[Device] = set()
        for key, waiting in list(self._queue.items()):
            if ports[waiting.index] <= full:  # on a trunk, this is nearly the whole queue
                continue
            # Packets that must wait count as well, so that later ones cannot overtake them.
            for port in ports[waiting.index]:
                used[port] += waiting.packets
                if used[port] > PACKETS_MAX:
                    full.add(port)
            if full.isdisjoint(ports[waiting.index]):
                del self._queue[key]
                waiting.send()

    async def _await_change(self) -> None:
        """Wait until the oldest packet leaves the window, or until there are new packets, which may use other ports."""
        room_ms = self._sent[0].at_ms + WINDOW_MS if self._sent else now()
        await asyncio.sleep(POLL_S)
        await background.wait(self._enqueued, (room_ms - now()) / 1000)


def _read_ports(indexes: set[int]) -> dict[int, set[Device]]:
    """Return the ports below each interface. One without ports counts as its own. Waits for the RTNL lock."""
    ports = {}
    for index in indexes:
        try:
            devices = lower_devices(index)
        except OSError:  # the interface, or one below it, has just been removed
            devices = set()
        ports[index] = devices or {(None, index)}
    return ports
