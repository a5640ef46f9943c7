"""Messages between the heartbeat daemon and its sync process. Each is one line of JSON on a pipe.

The sync process copies conntrack entries between members. The daemon sends it a `SyncConfig` after each change, and
receives a `SyncReport` at least every REPORT_S.

Both processes have the same version. Each configuration replaces the previous one, so the daemon can skip some.
"""

from __future__ import annotations

import functools
import zlib

import msgspec

from vyos_agent.firewall_summary import Firewall
from vyos_api.agent.control_protocol import ConnectionCounts
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.status.finding import Finding

REPORT_S = 0.5
"""The time between two reports at rest. If reports stop, the daemon assumes that the sync process hangs."""
LINE_MAX = 1 << 24
MERGE_S = 30.0
"""How long a member that has lost a group may take to pass its entries to the owner (docs/protocol.md [SYNC-11])."""
COPYING = Finding("it is waiting for a complete copy")

GroupKey = tuple[str, str]
"""The ID of a cluster in hexadecimal digits, and the name of a group."""


class PeerPath(msgspec.Struct, frozen=True):
    """A network path to another member."""

    address: str
    source: str
    """This node's address on the path."""
    index: int
    """The interface index, which is the scope ID for link-local addresses."""
    is_doubted: bool = False
    """Whether the members miss each other's heartbeats on this path."""


class GroupSyncConfig(msgspec.Struct, frozen=True):
    """The sync settings of one group. Groups without connection sync are included, to classify entries."""

    name: str
    addresses: tuple[str, ...]
    """The group's shared addresses, and the addresses of its uplinks."""
    networks: tuple[str, ...] = ()
    """The networks whose connections are copied (connectionSync.networks)."""
    members: tuple[str, ...] = ()
    """The group's members. The tuple is empty unless the group has connection sync and this node is a member."""
    owner: str | None = None
    epoch: int = 0
    paths: tuple[PeerPath, ...] = ()
    """The network paths to the owner, best first."""
    subnets: tuple[str, ...] = ()
    """The subnets of the shared addresses, except link-local ones. They are the default of `networks`."""
    interfaces: tuple[str, ...] = ()
    """The kernel's names for the interfaces of the shared addresses, and for their macvlans."""
    held: tuple[str, ...] = ()
    """The addresses that this node has now."""
    has_routes: bool = False
    """Whether a move changes this node's routes. NAT then goes stale, even if no connection is copied."""
    uplinks: tuple[str, ...] = ()
    """The kernel's names for the group's uplinks, and for their macvlans."""
    replaced: tuple[str, ...] = ()
    """The previous addresses of the group's uplinks."""
    merge: int = 0
    """Identifies a request to pass this node's entries to the owner; 0 if there is none."""
    without_copy: bool = False
    """Whether this owner took the group while out of sync, or this standby has had no copy since it started."""
    owner_alias: str | None = None
    """What a standby calls the owner if its configuration has never had that name."""

    @property
    def definition(self) -> int:
        """A checksum of the settings that decide which connections are the group's. A change needs a new copy."""
        return zlib.crc32(msgspec.json.encode((self.addresses, self.networks)))


class ClusterSyncConfig(msgspec.Struct, frozen=True):
    """The sync settings of one cluster."""

    id: str
    node: str
    port: int
    keys: tuple[bytes, ...]
    """The heartbeat keys. The first is the one for sending."""
    peers: tuple[str, ...]
    """The addresses of the other members."""
    groups: tuple[GroupSyncConfig, ...]
    interfaces: tuple[str, ...] = ()
    """The kernel's names for the interfaces that carry heartbeats."""
    fast_takeover: bool = False
    has_gateway: bool = False
    """Whether this node is a member of a gateway, whose members compare their rulesets without `ignored_chains`."""
    ignored_chains: tuple[str, ...] = ()

    def __repr__(self) -> str:
        return f"ClusterSyncConfig({self.id})"


class SyncConfig(msgspec.Struct, frozen=True, dict=True):
    """The complete configuration that the daemon sends to the sync process."""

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
    """The result of passing this node's entries to the owner, as requested by `GroupSyncConfig.merge`."""

    merge: int = 0
    problem: Finding | None = None
    """Why connections may be lost, and how to fix it; None if the merge was complete."""


class SyncProblem(msgspec.Struct, frozen=True):
    """A problem that the sync process has observed. The daemon adds the group and the member's name."""

    reason: str
    effect: FailoverEffect
    finding: Finding
    """The cause and the fix. "it" is this member."""


class GroupState(msgspec.Struct, frozen=True):
    """The state of one group's connection sync."""

    key: GroupKey
    owner: str | None
    """The owner to which the other fields refer."""
    in_sync: bool = False
    problems: tuple[SyncProblem, ...] = ()
    counts: ConnectionCounts = ConnectionCounts()
    merged: MergeResult = MergeResult()
    peer_problems: dict[str, str] = {}
    """The problem that each peer reports, or "" if it has none."""
    definition: int | None = None
    """The `GroupSyncConfig.definition` to which `in_sync` refers."""


class FirewallReading(msgspec.Struct, frozen=True):
    """The ruleset without the chains that some clusters ignore."""

    ignored_chains: tuple[str, ...]
    firewall: Firewall | None
    """None if the ruleset has never been read."""
    is_outdated: bool = False
    """Whether the kernel has rejected the latest read."""
    has_failed: bool = False
    """Whether the latest read has ended with an internal error."""


class SyncReport(msgspec.Struct, frozen=True):
    """The periodic report that the sync process sends to the daemon."""

    groups: tuple[GroupState, ...]
    errors: dict[str, int]
    """The number of errors, by SyncError."""
    listing: int = 0
    """The ID of a pending or running dump of the conntrack table; 0 if there is none."""
    has_copies: bool = False
    """Whether the process must shorten the timeouts of copied entries before it exits."""
    capped_buffers: dict[str, int] = msgspec.field(default_factory=dict)
    """`socket_buffers.capped` of the process."""
    firewalls: tuple[FirewallReading, ...] | None = None
    """The ruleset for each `ClusterSyncConfig.ignored_chains`; None if it is the same as in the previous report."""
