"""Adjust a group's conntrack entries when no stream between its owner and a standby keeps them up to date any more.

A standby's copies have timeouts of two hours or more, because the owner reports when a connection ends. After a
takeover, nobody does. Unused copies would then hold NAT ports and keep the firewall open, so they get ordinary timeouts
(docs/protocol.md [SYNC-15]).

The owner's originals check TCP windows. If another member forwards a connection for a while, the window advances
unseen, and this kernel would reject all later packets. So these checks are turned off ([SYNC-18]).

One scan of the table does both. A copy may no longer match its group after an edit, so the scan also uses the
classifiers of earlier configurations.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib

from vyos_agent.conntrack import entry, timeouts
from vyos_agent.conntrack.classifier import Classifier
from vyos_agent.conntrack.listing_permission import Visitor
from vyos_agent.conntrack.shared_context import MOVE_S, Context
from vyos_agent.sync_protocol import GroupKey

DEFINITIONS_MAX = 4
"""How many classifiers of earlier configurations are kept for each group until the next scan."""
DELAYS_MAX = 5
"""How often new requests may postpone a scan. A flapping stream would do that forever."""


class Expiry:
    """Scans the table when this node starts, when a group moves or stops syncing, or when a standby is lost."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._classifier = context.classifier
        self._receives: dict[GroupKey, bool] = {}
        """Whether this node receives each group's entries from an owner."""
        self._due: dict[GroupKey, collections.deque[Classifier]] = {}
        """The groups that need a scan, each with the classifiers that were in use while its entries were copied."""
        self._wake = asyncio.Event()

    @property
    def has_copies(self) -> bool:
        """Whether the table may contain copied entries whose timeouts have not been shortened yet."""
        return bool(self._due) or any(self._receives.values())

    def apply_config(self) -> None:
        """Apply a new configuration."""
        context = self._context
        before = self._receives
        self._receives = {key: context.receives(key) for key in context.groups}
        for key, received in before.items():
            if received != context.receives(key) or (received and key in context.redefined):
                self.request(key)
        self._classifier = context.classifier  # only now, because the requests above need the previous one
        for key in self._receives.keys() - before.keys():  # an earlier process may have left copies
            self.request(key)

    def request(self, key: GroupKey) -> None:
        """Schedule a scan of a group's entries, unless an owner renews them."""
        classifiers = self._due.setdefault(key, collections.deque(maxlen=DEFINITIONS_MAX))
        if all(known.definitions != self._classifier.definitions for known in classifiers):
            classifiers.append(self._classifier)
        self._wake.set()

    async def run(self) -> None:
        """Process the requests until cancelled."""
        context = self._context
        while await self._wake.wait():
            for _ in range(DELAYS_MAX):  # the last entries of a move or a merge are more urgent
                self._wake.clear()
                await asyncio.sleep(MOVE_S)
                if not self._wake.is_set():
                    break

            edited = any(known.definitions != self._classifier.definitions for known in self._due_classifiers())
            if edited or not all(map(self._gets_copies, self._due)):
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

    def _due_classifiers(self) -> set[Classifier]:
        return {classifier for due in self._due.values() for classifier in due}

    def _shortener(self, *, ending: bool) -> Visitor:
        """Return the function that adjusts one batch of a dump. If this process is `ending`, no copy is renewed."""
        context = self._context
        limits_s = timeouts.with_policies()
        classifiers = self._due_classifiers()
        keys = set(self._due)

        async def shorten(messages: list[bytes]) -> None:
            renewed = set() if ending else set(filter(context.receives, context.groups))
            entries = list(entry.usable(messages))
            self._ignore_windows(entries, keys)

            copies = [local for local in entries if local.has_timeout_of_copy(limits_s)]
            if renewed:
                copies = [copy for copy in copies if context.classifier.group(copy.ends) not in renewed]
            orphans: dict[entry.Entry, None] = {}  # an ordered set
            for classifier in classifiers:
                orphans |= {copy: None for copy in copies if classifier.group(copy.ends) in keys}
            context.table.shorten(orphans, limits_s)

        return shorten

    def _gets_copies(self, key: GroupKey) -> bool:
        return self._context.receives(key) and not self._context.has_originals(key)

    def _ignore_windows(self, entries: list[entry.Entry], keys: set[GroupKey]) -> None:
        context = self._context
        unrenewed = {key for key in keys if key in context.groups and not self._gets_copies(key)}
        # Without an acknowledgement, the entry would look like an unused copy afterwards.
        strict = (local for local in entries if local.checks_windows and local.seen_ack)
        context.table.ignore_windows(local for local in strict if context.classifier.group(local.ends) in unrenewed)
