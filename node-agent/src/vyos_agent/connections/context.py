"""What all parts of the sync process share."""

from __future__ import annotations

import asyncio
import collections
from collections.abc import Coroutine
from typing import Any

from vyos_agent.connections import host
from vyos_agent.connections.classifier import Classifier
from vyos_agent.connections.table import Table
from vyos_agent.connections.tls import Credentials
from vyos_api.sync_protocol import ClusterOrder, GroupKey, GroupOrder, Orders


class Context:
    """The daemon's latest orders, this node's kernel, and the counters."""

    def __init__(self, table: Table, tasks: asyncio.TaskGroup) -> None:
        self.table = table
        self.settings = host.Settings()
        self.clusters: dict[str, ClusterOrder] = {}
        """The clusters with a group that this node sends or receives, by ID."""
        self.groups: dict[GroupKey, GroupOrder] = {}
        """Those groups."""
        self.redefined: set[GroupKey] = set()
        """Those to which other connections belong than before the latest orders, so that they need a complete copy."""
        self.credentials: dict[str, Credentials] = {}
        self.classifier = Classifier(Orders((), ()))
        self.errors: collections.Counter[str] = collections.Counter()
        self.counters: collections.Counter[tuple[GroupKey, str]] = collections.Counter()
        """By group and field of `ConnectionCounts`."""
        self.changed = asyncio.Event()
        """Set when the daemon should get a report at once."""
        self._tasks = tasks

    def follow(self, orders: Orders) -> None:
        """Replace the orders."""
        before = {key: (group.addresses, group.networks) for key, group in self.groups.items()}
        self.groups = {(c.id, g.name): g for c in orders.clusters for g in c.groups if g.members}
        self.redefined = {key for key, g in self.groups.items() if before.get(key) != (g.addresses, g.networks)}
        self.clusters = {c.id: c for c in orders.clusters if any(g.members for g in c.groups)}
        known = {each.keys: each for each in self.credentials.values()}
        self.credentials = {i: known.get(c.keys) or Credentials(c.keys) for i, c in self.clusters.items()}
        self.classifier = Classifier(orders)
        self.counters = collections.Counter({key: n for key, n in self.counters.items() if key[0] in self.groups})

    def owns(self, key: GroupKey) -> bool:
        """Return whether this node owns a group."""
        return key in self.groups and self.groups[key].owner == self.clusters[key[0]].node

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task. An error in it ends the process, and the daemon starts another."""
        return self._tasks.create_task(work)
