"""Dump the conntrack table only while fast takeover is disarmed (docs/protocol.md [SYNC-17]).

A CPU handles no packets while it searches for the next part of a dump, so the node can look dead. The search visits the
entries of all network namespaces and all empty buckets, so smaller parts would not limit its duration.

With fast takeover, even such a short silence would make the standby take the group. So this process asks the daemon:

    sync process                          daemon
    report with listing=7         ->      disarms fast takeover, and sends a heartbeat that says so
                                  <-      configuration with listing=7
    waits FRAME_S, and dumps
    report with listing=0         ->      may arm fast takeover again
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

from vyos_agent.conntrack import table
from vyos_agent.sync_protocol import SyncConfig

FRAME_S = 0.02
"""How long to wait for the heartbeat that disarms fast takeover to reach the other member."""
GATHER_S = 0.1
"""How long a scan waits for others that are due after the same event."""
RETRY_S = 2.0

Visitor = Callable[[list[bytes]], Awaitable[None]]


class ListingPermission:
    """Asks the daemon to disarm fast takeover during conntrack dumps. Overlapping dumps share one request."""

    def __init__(self, changed: asyncio.Event) -> None:
        """Setting the event `changed` makes this process send a report to the daemon."""
        self._changed = changed
        self._active = 0
        """How many callers are inside `announced`."""
        self._number = 0
        """The ID of the latest request."""
        self._must_disarm = False
        self._has_daemon_left = False
        self._disarmed = asyncio.Event()
        """Set when the daemon has disarmed fast takeover for the current request."""
        self._visitors: list[Visitor] = []
        self._next_scan: asyncio.Task[None] | None = None

    @property
    def request(self) -> int:
        """The value for `SyncReport.listing`."""
        return self._number if self._active else 0

    @property
    def may_begin(self) -> bool:
        """Whether the daemon permits the requested dump to begin."""
        return not self._must_disarm or self._disarmed.is_set()

    def apply_config(self, config: SyncConfig) -> None:
        """Apply a new configuration."""
        self._must_disarm = any(cluster.fast_takeover for cluster in config.clusters)
        if config.listing == self._number or not self._must_disarm:
            asyncio.get_running_loop().call_later(FRAME_S, self._disarmed.set)

    def daemon_left(self) -> None:
        """Stop waiting for the daemon. A daemon that still runs keeps fast takeover off until this process exits."""
        self._must_disarm = False
        self._has_daemon_left = True

    @contextlib.contextmanager
    def announced(self) -> Iterator[None]:
        """Ask the daemon to disarm fast takeover until the `with` block ends."""
        if not self._active:
            self._number += 1
            self._disarmed = asyncio.Event()  # a timer of the previous request may still set the old event
        self._count(1)
        try:
            yield
        finally:
            self._count(-1)

    @contextlib.asynccontextmanager
    async def dump(self) -> AsyncIterator[Iterator[list[bytes]]]:
        """Wait until fast takeover is disarmed, and then provide the batches of `table.dump`."""
        with self.announced(), contextlib.closing(table.dump()) as parts:
            if not self.may_begin:
                await self._disarmed.wait()
            yield parts

    async def scan(self, visit: Visitor) -> None:
        """Pass the table to `visit` in batches. Scans that begin together share one dump, repeated if it fails."""
        self._visitors.append(visit)
        if self._next_scan is None:
            self._next_scan = asyncio.get_running_loop().create_task(self._scan_together())
        await asyncio.shield(self._next_scan)

    async def _scan_together(self) -> None:
        await asyncio.sleep(GATHER_S)
        visitors = self._visitors
        self._visitors = []
        self._next_scan = None
        while True:
            try:
                async with self.dump() as parts:
                    for part in parts:
                        for visit in visitors:
                            await visit(part)
                        await asyncio.sleep(0)  # the streams must not wait for a large table
                return
            except OSError as error:
                if error.errno == errno.EINVAL or self._has_daemon_left:  # EINVAL: the kernel has no ctnetlink
                    return
            await asyncio.sleep(RETRY_S)

    def _count(self, change: int) -> None:
        self._active += change
        if self._must_disarm:
            self._changed.set()
