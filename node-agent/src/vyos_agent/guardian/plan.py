"""Memory that the heartbeat daemon shares with its guardian: what to do if the daemon dies or hangs.

There is a plan for each cluster. The daemon replaces the plan before each frame that it sends. There are two copies of
each plan, and the older copy is overwritten. If the daemon dies while it writes a copy, the guardian uses the other.

The memory has the table `run_by_ms`, the table `releases`, and then both copies of each plan. A copy is a HEADER and
the marshaled `Plan`.

The guardian imports this module, so it uses only small modules of the standard library.
"""

from __future__ import annotations

import marshal
import mmap
import os
import struct
import zlib

from vyos_agent.guardian.alarms import Alarms

PLANS_MAX = 256
"""Maximum number of release plans. Each cluster needs one."""
COPY_BYTES = 1 << 18
"""The size of one copy of a plan. It has room for the addresses, routes and rules of the largest cluster, and its frame
on two links. Unused pages take no memory."""
HEADER = struct.Struct("=QII")
"""How often the plan has been written, its length, and the CRC-32 of that count and the plan."""
TABLE_BYTES = 8 * PLANS_MAX
"""The size of a table with one 64-bit number for each plan."""

Destination = tuple[str | int, ...]
Ancillary = tuple[tuple[int, int, bytes], ...]
PreparedDatagram = tuple[int, int, Destination, Ancillary, bytes]
"""Address family, local port, destination, ancillary data (interface, source and TTL), content."""
Calls = tuple[str, tuple[bytes, ...]]
"""The path of a D-Bus socket, and the messages to send there."""
Plan = tuple[tuple[bytes, ...], tuple[PreparedDatagram, ...], Calls]
"""Netlink requests that remove routes, rules and addresses and set macvlans down, the datagrams to send afterwards, and
the calls that stop host services."""


class ReleasePlans:
    """The plans of all clusters. Create this object before the fork. Only one process writes each value."""

    def __init__(self, alarms: Alarms | None = None) -> None:
        """`alarms` wake the guardian when a plan is due. Pass None if there is no guardian."""
        self._alarms = alarms
        self.guardian = os.getpid()
        self._memory = mmap.mmap(-1, 2 * TABLE_BYTES + 2 * PLANS_MAX * COPY_BYTES)
        tables = memoryview(self._memory)
        self.run_by_ms = tables[:TABLE_BYTES].cast("q")
        """The monotonic time at which each plan is due, or 0 for no plan. The daemon postpones it while it runs."""
        self.releases = tables[TABLE_BYTES : 2 * TABLE_BYTES].cast("q")
        """How often the guardian has started to carry out each plan. Only the guardian writes these counters."""
        self._free = list(range(PLANS_MAX))
        self._counts = [0] * PLANS_MAX

    def open(self) -> int | None:
        """Reserve a plan and return its number, or None if all are in use."""
        return self._free.pop(0) if self._free else None

    def close(self, number: int) -> None:
        """Delete a plan."""
        self.schedule(number, 0)
        self._free.append(number)

    def schedule(self, number: int, run_by_ms: int) -> None:
        """Set when a plan is due; 0 means never."""
        if run_by_ms != self.run_by_ms[number]:
            self.run_by_ms[number] = run_by_ms
            if self._alarms is not None:
                self._alarms.set(number, run_by_ms)

    def write(self, number: int, plan: Plan) -> bool:
        """Replace a plan. Returns False if the new plan is too large, and keeps the previous plan."""
        data = marshal.dumps(plan)
        if HEADER.size + len(data) > COPY_BYTES:
            return False
        self._counts[number] += 1
        count = self._counts[number]
        at = _offset(number, count % 2)
        HEADER.pack_into(self._memory, at, count, len(data), _checksum(count, data))
        self._memory[at + HEADER.size : at + HEADER.size + len(data)] = data
        return True

    def read(self, number: int) -> Plan | None:
        """Return the newest complete copy of a plan, or None if there is none."""
        count, data = max(self._copy(number, 0), self._copy(number, 1))
        plan: Plan | None = marshal.loads(data) if count else None
        return plan

    def _copy(self, number: int, copy: int) -> tuple[int, bytes]:
        """Return the write count and the content of one copy of a plan, or (0, b"") if it is incomplete."""
        at = _offset(number, copy)
        count, length, checksum = HEADER.unpack_from(self._memory, at)
        data = self._memory[at + HEADER.size : at + HEADER.size + min(length, COPY_BYTES)]
        return (count, data) if count and checksum == _checksum(count, data) else (0, b"")


def _offset(number: int, copy: int) -> int:
    return 2 * TABLE_BYTES + (2 * number + copy) * COPY_BYTES


def _checksum(count: int, data: bytes) -> int:
    return zlib.crc32(data, count & 0xFFFFFFFF)
