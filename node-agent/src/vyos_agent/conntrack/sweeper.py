"""Delete the local entries that are not in the owner's complete copy, because their deletion events were missed.

This is mark and sweep, on a standby. A `Receiver` marks each conntrack entry that it gets, and requests a sweep when
the copy is complete. The sweep spares the unmarked entries that traffic through this standby may need.
"""

from __future__ import annotations

import asyncio
import functools
import mmap
import secrets
import time

from vyos_agent.conntrack import entry, timeouts
from vyos_agent.conntrack.entry import Entry, Timeouts
from vyos_agent.conntrack.listing_permission import GATHER_S
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.conntrack.stream import LINGER_S
from vyos_agent.sync_protocol import GroupKey

MARK_BITS = 1 << 24
"""The size of the Bloom filter. With 200,000 entries, 1 in 80 stale ones survives until the next sweep."""


class Marks:
    """A Bloom filter of the entries that the owner has sent since the start of a complete copy."""

    def __init__(self) -> None:
        self.valid = True
        """False once the sweep is done or cancelled."""
        self._bits = mmap.mmap(-1, MARK_BITS // 8, mmap.MAP_PRIVATE)  # unused pages take no memory
        self._salt = secrets.token_bytes(8)  # so that each sweep has other false positives

    def add(self, key: bytes) -> None:
        """Mark a connection."""
        bit = hash(self._salt + key) % MARK_BITS
        self._bits[bit >> 3] |= 1 << (bit & 7)

    def has(self, key: bytes) -> bool:
        """Return whether a connection is marked."""
        bit = hash(self._salt + key) % MARK_BITS
        return bool(self._bits[bit >> 3] & (1 << (bit & 7)))


class Sweeper:
    """Deletes the stale copied entries of all groups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._pending: dict[GroupKey, Marks] = {}
        self._wake = asyncio.Event()

    def request(self, key: GroupKey, marks: Marks) -> None:
        """Schedule a sweep. The caller must keep marking while `marks.valid` is true, and can clear it to cancel."""
        self._pending[key] = marks
        self._wake.set()

    async def run(self) -> None:
        """Process the requests until cancelled."""
        while await self._wake.wait():
            # A new owner's first copy may lack the previous owner's last entries, which are still in transit.
            await asyncio.sleep(max(GATHER_S, self._context.moved_s + LINGER_S - time.monotonic()))
            self._wake.clear()
            groups = self._pending
            self._pending = {}
            await self._context.listings.scan(functools.partial(self._sweep, groups, timeouts.with_policies()))
            for marks in groups.values():
                marks.valid = False

    async def _sweep(self, groups: dict[GroupKey, Marks], timeouts_s: Timeouts, messages: list[bytes]) -> None:
        for marks in groups.values():  # most entries are marked, and need no decoding
            messages = [message for message in messages if not marks.has(entry.original(message))]
        stale = (local for local in entry.usable(messages) if self._is_stale(local, groups, timeouts_s))
        self._context.table.delete(stale)

    def _is_stale(self, local: Entry, groups: dict[GroupKey, Marks], timeouts_s: Timeouts) -> bool:
        classifier = self._context.classifier
        key = classifier.group(local.ends)
        if key not in groups or not groups[key].valid or groups[key].has(local.key):
            return False
        if local.is_unused_copy(timeouts_s):
            return True
        # This node may itself forward any connection without SNAT to a shared address ([SYNC-9]). For the rest, check
        # the route, because a new owner's kernel has the address before this process gets the new configuration.
        return (
            classifier.has_shared_snat(local.ends) and not self._context.topology.route(local.reply_destination).local
        )
