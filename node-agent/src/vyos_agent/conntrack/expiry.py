"""Shorten the timeouts of copies that no owner updates: they hold NAT ports, and keep the firewall open ([SYNC-15])."""

from __future__ import annotations

import asyncio
import collections
import contextlib

from vyos_agent.conntrack import entry, timeouts
from vyos_agent.conntrack.classifier import Classifier
from vyos_agent.conntrack.context import MOVE_S, Context
from vyos_agent.conntrack.listings import Visitor
from vyos_agent.sync_protocol import GroupKey

DEFINITIONS_MAX = 4
"""How many classifiers of earlier configurations are kept for each group until the next scan."""


class Expiry:
    """Scans the table when this node starts, takes a group or stops syncing it, or when a group loses its owner."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._classifier = context.classifier
        self._receives: dict[GroupKey, bool] = {}
        self._due: dict[GroupKey, collections.deque[Classifier]] = {}
        """The groups that need a scan, each with the classifiers that were in use while its entries were copied."""
        self._wake = asyncio.Event()

    @property
    def has_copies(self) -> bool:
        """Whether the table may contain copied entries whose timeouts have not been shortened yet."""
        return bool(self._due) or any(self._receives.values())

    def apply_config(self) -> None:
        """Apply a new configuration."""
        context, before = self._context, self._receives
        self._receives = {key: context.receives(key) for key in context.groups}
        for key, received in before.items():
            if received and (key in context.redefined or not context.receives(key)):
                self.request(key)
        self._classifier = context.classifier
        for key in self._receives.keys() - before.keys():  # an earlier process may have left copies
            self.request(key)

    def request(self, key: GroupKey) -> None:
        """Schedule a scan that shortens the timeouts of a group's copied entries, unless an owner renews them."""
        classifiers = self._due.setdefault(key, collections.deque(maxlen=DEFINITIONS_MAX))
        if all(known.definitions != self._classifier.definitions for known in classifiers):
            classifiers.append(self._classifier)
        self._wake.set()

    async def run(self) -> None:
        """Process the requests until cancelled."""
        context = self._context
        while await self._wake.wait():
            while self._wake.is_set():  # the last entries of a move or a merge are more urgent
                self._wake.clear()
                await asyncio.sleep(MOVE_S)
            edited = any(c.definitions != self._classifier.definitions for due in self._due.values() for c in due)
            if edited or not all(map(context.receives, self._due)):
                await context.listings.scan(self._shortener(ending=False))
            if not self._wake.is_set():
                self._due = {}

    async def finish(self) -> None:
        """Shorten the timeouts of all copied entries before this process exits."""
        for key in filter(self._context.receives, self._receives):
            self._due.setdefault(key, collections.deque()).append(self._classifier)
        if self._due:
            shorten = self._shortener(ending=True)
            with contextlib.suppress(OSError):  # the kernel has no conntrack
                async with self._context.listings.dump() as parts:
                    for part in parts:  # a scan would yield to the streams, which write more copies
                        await shorten(part)

    def _shortener(self, *, ending: bool) -> Visitor:
        context = self._context
        limits_s = timeouts.with_policies()
        classifiers = {classifier for due in self._due.values() for classifier in due}
        keys = set(self._due)

        async def shorten(messages: list[bytes]) -> None:
            renewed = set() if ending else set(filter(context.receives, context.groups))
            copies = [e for e in entry.usable(messages) if e.has_timeout_of_copy(limits_s)]
            if renewed:
                copies = [copy for copy in copies if context.classifier.group(copy.ends) not in renewed]
            orphans = {copy: None for known in classifiers for copy in copies if known.group(copy.ends) in keys}
            context.table.shorten(orphans, limits_s)

        return shorten
