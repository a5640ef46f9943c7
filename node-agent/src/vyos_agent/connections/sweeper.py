"""Delete the entries of a group that its owner's complete copy did not contain: their end was missed."""

from __future__ import annotations

import asyncio
import contextlib
import mmap
import secrets

from vyos_agent.connections import entry, table
from vyos_agent.connections.context import Context
from vyos_agent.connections.entry import Entry, Malformed
from vyos_api.sync_protocol import GroupKey

MARK_BITS = 1 << 24
"""With 200,000 entries, one in 80 of those to delete is mistaken for a marked one, and stays until the next sweep."""
GATHER_S = 0.1
"""The copies of several groups end together, and then share one dump."""


class Marks:
    """The connections that an owner has named since the beginning of a complete copy, in 2 MiB for any number."""

    def __init__(self, *, thorough: bool) -> None:
        self.thorough = thorough
        """Whether all other entries of the group must be deleted, as after a gap in the stream. Otherwise only copies
        of TCP connections are, which would stay for days; a host may also use this standby as its router."""
        self.valid = True
        self._bits = mmap.mmap(-1, MARK_BITS // 8, mmap.MAP_PRIVATE)  # unused pages take no memory
        self._salt = secrets.token_bytes(8)

    def add(self, key: bytes) -> None:
        """Mark a connection."""
        bit = hash(self._salt + key) % MARK_BITS
        self._bits[bit >> 3] |= 1 << (bit & 7)

    def is_stale(self, found: Entry) -> bool:
        """Return whether a local entry of the group must be deleted."""
        bit = hash(self._salt + found.key) % MARK_BITS
        return self.valid and not self._bits[bit >> 3] & 1 << (bit & 7) and (self.thorough or found.is_copy)


class Sweeper:
    """Sweeps for all groups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._pending: dict[GroupKey, Marks] = {}
        self._wake = asyncio.Event()

    def request(self, key: GroupKey, marks: Marks) -> None:
        """Sweep soon. The caller goes on marking until `marks.valid` is false, or sets it to false to cancel."""
        self._pending[key] = marks
        self._wake.set()

    async def run(self) -> None:
        """Carry out the requests for ever."""
        while await self._wake.wait():
            await asyncio.sleep(GATHER_S)
            self._wake.clear()
            groups, self._pending = self._pending, {}
            for part in table.dump():
                self._context.table.delete(list(self._stale(part, groups)))
                await asyncio.sleep(0)
            for marks in groups.values():
                marks.valid = False

    def _stale(self, messages: list[bytes], groups: dict[GroupKey, Marks]) -> list[Entry]:
        found = []
        for message in messages:
            key = self._context.classifier.group(entry.ends(message))
            if key in groups:
                with contextlib.suppress(Malformed):  # it has no timeout, so the kernel is deleting it
                    if groups[key].is_stale(each := Entry(message)):
                        found.append(each)
        return found
