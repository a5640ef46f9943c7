"""The state that all parts of the sync process share.

That process copies the conntrack entries of each group from its owner (the *originals*) to its standbys. A new
configuration from the daemon is applied here first. The other parts then read it, and what has changed, from here.
"""

from __future__ import annotations

import asyncio
import collections
import time
from collections.abc import Coroutine
from typing import Any

from vyos_agent.conntrack import host_settings
from vyos_agent.conntrack.classifier import Classifier
from vyos_agent.conntrack.firewall.rulesets import Rulesets
from vyos_agent.conntrack.listing_permission import ListingPermission
from vyos_agent.conntrack.table import ConntrackTable
from vyos_agent.conntrack.tls import Credentials
from vyos_agent.conntrack.topology import Topology
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_agent.sync_protocol import MERGE_S, REPORT_S, ClusterSyncConfig, GroupKey, GroupSyncConfig, SyncConfig

MOVE_S = 1.0
"""For how long after a move hosts may still send to the previous owner."""


class Context:
    """The daemon's latest config, this node's kernel, and the counters."""

    def __init__(self, table: ConntrackTable, tasks: asyncio.TaskGroup) -> None:
        self.table = table
        self.changed = asyncio.Event()
        """Set when the daemon should get a report at once."""
        self.reported_s = 0.0
        """When the daemon last got a report."""
        self.rulesets = Rulesets(self.changed)
        self.settings = host_settings.ConntrackSettings(self.rulesets.nat)
        self.clusters: dict[str, ClusterSyncConfig] = {}
        """The clusters with a group that this node sends or receives, by ID."""
        self.groups: dict[GroupKey, GroupSyncConfig] = {}
        """The groups whose entries this node sends or receives."""
        self.redefined: set[GroupKey] = set()
        """The groups whose addresses or networks the latest configuration changed. They need a complete copy."""
        self.reclassified = False
        """Whether the latest configuration may assign additional connections to any group."""
        self.credentials: dict[str, Credentials] = {}
        self.config = SyncConfig((), ())
        self.classifier = Classifier(self.config)
        self._rtnetlink = NetlinkSocket()
        self.topology = Topology(self._rtnetlink, self.config, self.classifier)
        self.moved_s = 0.0
        """When the owner of any group last changed, by `time.monotonic`."""
        self.released_s = 0.0
        """When this node last ceased to own a group."""
        self.awaiting_copy_s: dict[GroupKey, float] = {}
        """When this node released each group of which no copy has begun since."""
        self.errors: collections.Counter[str] = collections.Counter()
        self.counters: collections.Counter[tuple[GroupKey, str]] = collections.Counter()
        """Entry counts, by group and field of `ConnectionCounts`."""
        self.problems: dict[GroupKey, str] = {}
        """What this node has last reported about each group, shortened for its peers."""
        self.listings = ListingPermission(self.changed)
        self._tasks = tasks

    def apply_config(self, config: SyncConfig) -> None:
        """Apply a new configuration."""
        definitions_before = _definitions(self.groups)
        owned_before = list(filter(self.owns, self.groups))
        if _ownership(config) != _ownership(self.config):
            self.moved_s = time.monotonic()

        self.config = config
        self.groups = {key: group for key, group in config.groups.items() if group.members}
        self.clusters = {
            cluster.id: cluster for cluster in config.clusters if any(group.members for group in cluster.groups)
        }
        self.redefined = {
            key for key, definition in _definitions(self.groups).items() if definition != definitions_before.get(key)
        }
        self._record_releases(owned_before)

        known = {credentials.keys: credentials for credentials in self.credentials.values()}
        self.credentials = {
            cluster.id: known.get(cluster.keys) or Credentials(cluster.keys) for cluster in self.clusters.values()
        }

        earlier = self.classifier
        self.classifier = Classifier(config)
        self.reclassified = self.classifier.may_extend(earlier)

        self.listings.apply_config(config)
        self.rulesets.apply_config(config)
        self.topology = Topology(self._rtnetlink, config, self.classifier)
        for key, field in list(self.counters):
            if key not in self.groups:
                del self.counters[key, field]

    def _record_releases(self, owned_before: list[GroupKey]) -> None:
        for key in owned_before:
            if not self.owns(key):
                self.released_s = time.monotonic()
                self.awaiting_copy_s[key] = self.released_s
        self.awaiting_copy_s = {
            key: at_s for key, at_s in self.awaiting_copy_s.items() if key in self.groups and not self.owns(key)
        }

    def report_while_awake(self) -> None:
        """Send the next report now if it is nearly due. After each PING or PONG, this saves a wake-up of its own."""
        if time.monotonic() >= self.reported_s + REPORT_S / 2:
            self.changed.set()

    def review(self) -> None:
        """Read the node's settings and routes again."""
        self.settings = host_settings.ConntrackSettings(self.rulesets.nat)
        self.topology = Topology(self._rtnetlink, self.config, self.classifier)

    def cluster_of(self, key: GroupKey) -> ClusterSyncConfig:
        """Return the cluster of one of `groups`."""
        cluster_id, _ = key
        return self.clusters[cluster_id]

    def credentials_of(self, key: GroupKey) -> Credentials:
        """Return the TLS credentials for the streams of one of `groups`."""
        cluster_id, _ = key
        return self.credentials[cluster_id]

    def owns(self, key: GroupKey) -> bool:
        """Return whether this node owns a group."""
        return key in self.groups and self.groups[key].owner == self.cluster_of(key).node

    def receives(self, key: GroupKey | None) -> bool:
        """Return whether this node is a standby of a group that has an owner."""
        return key in self.groups and self.groups[key].owner is not None and not self.owns(key)

    def has_originals(self, key: GroupKey) -> bool:
        """Return whether this node owns a group, or did within MERGE_S and has received no copy since."""
        if self.owns(key):
            return True
        return key in self.awaiting_copy_s and time.monotonic() < self.awaiting_copy_s[key] + MERGE_S

    def was_settled(self, at_s: float) -> bool:
        """Return whether the last move had settled by `at_s`, which is a value of `time.monotonic`."""
        return at_s > self.moved_s + MOVE_S

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task. If the task fails, this process exits, and the daemon restarts it."""
        return self._tasks.create_task(work)


def _definitions(groups: dict[GroupKey, GroupSyncConfig]) -> dict[GroupKey, object]:
    return {key: (group.addresses, group.networks) for key, group in groups.items()}


def _ownership(config: SyncConfig) -> object:
    return [(group.owner, group.held) for group in config.groups.values()]
