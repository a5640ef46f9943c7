"""What the heartbeat daemon and its sync process send each other: one line of JSON for each message, over pipes.

Both are of the same release. Each message replaces the one before, so a slow reader needs only the newest.
"""

from __future__ import annotations

import functools

import msgspec

from vyos_api.agent.control_protocol import ConnectionCounts

REPORT_S = 0.5
"""The longest time between two reports. The daemon concludes from their absence that the process hangs."""
LINE_MAX = 1 << 24
MERGE_S = 30.0
"""How long a member that has lost a group may take to pass its entries to the owner (docs/protocol.md [SYNC-11])."""

GroupKey = tuple[str, str]
"""The ID of a cluster in hexadecimal digits, and the name of a group."""


class PeerPath(msgspec.Struct, frozen=True):
    """A way to another member."""

    address: str
    source: str
    index: int
    """The interface of link-local addresses."""


class GroupSyncConfig(msgspec.Struct, frozen=True):
    """One group of a cluster. Even one that is not copied decides to which group a connection belongs."""

    name: str
    addresses: tuple[str, ...]
    """Including those of its uplinks."""
    networks: tuple[str, ...] = ()
    members: tuple[str, ...] = ()
    """Empty unless the group has connection sync, and this node is a member of it."""
    owner: str | None = None
    epoch: int = 0
    paths: tuple[PeerPath, ...] = ()
    """To the owner, best first."""
    subnets: tuple[str, ...] = ()
    """Of the addresses, except link-local ones. They are the default of `networks`."""
    interfaces: tuple[str, ...] = ()
    """Those that the addresses name, and their macvlans."""
    held: tuple[str, ...] = ()
    """The addresses that this node has now."""
    has_routes: bool = False
    """Whether a move changes this node's routes. NAT then goes stale, even if no connection is copied."""
    uplinks: tuple[str, ...] = ()
    """The names of its uplinks, and of their macvlans."""
    replaced: tuple[str, ...] = ()
    """The addresses that its uplinks had before the present ones."""
    merge: int = 0
    """Identifies a request to pass this node's entries to the owner; 0: there is none."""
    without_copy: bool = False
    """Of an owner: it has taken the group without being in sync. Of a standby: it has had no copy since its start."""


class ClusterSyncConfig(msgspec.Struct, frozen=True):
    """One cluster."""

    id: str
    node: str
    port: int
    keys: tuple[bytes, ...]
    """The heartbeat keys. The first is the one for sending."""
    peers: tuple[str, ...]
    """The addresses of the other members."""
    groups: tuple[GroupSyncConfig, ...]
    interfaces: tuple[str, ...] = ()
    """Those that carry heartbeats."""
    fast_takeover: bool = False

    def __repr__(self) -> str:
        return f"ClusterSyncConfig({self.id})"


class SyncConfig(msgspec.Struct, frozen=True, dict=True):
    """From the daemon: everything that the sync process must do."""

    own: tuple[str, ...]
    """The node's own addresses."""
    clusters: tuple[ClusterSyncConfig, ...]
    listing: int = 0
    """The last `SyncReport.listing` for which all clusters have disarmed their fast takeover."""

    @functools.cached_property
    def groups(self) -> dict[GroupKey, GroupSyncConfig]:
        """The groups of all clusters."""
        return {(cluster.id, group.name): group for cluster in self.clusters for group in cluster.groups}


class MergeResult(msgspec.Struct, frozen=True):
    """How the request `GroupSyncConfig.merge` has ended."""

    merge: int = 0
    problem: str = ""
    """Why connections may be lost, and the fix; "" if none is."""


class GroupState(msgspec.Struct, frozen=True):
    """The sync of one group."""

    key: GroupKey
    owner: str | None
    """The owner to which the other fields refer."""
    in_sync: bool = False
    problems: dict[str, str] = {}
    """Messages for people, by FailoverReason."""
    counts: ConnectionCounts = ConnectionCounts()
    merged: MergeResult = MergeResult()
    peer_problems: dict[str, str] = {}
    """By member; "" if it reports none."""


class SyncReport(msgspec.Struct, frozen=True):
    """From the sync process."""

    groups: tuple[GroupState, ...]
    errors: dict[str, int]
    """By SyncError."""
    listing: int = 0
    """Identifies a listing of the conntrack table that waits or is in progress; 0: there is none."""
    has_copies: bool = False
    """Whether the process has copies to shorten before it ends."""
