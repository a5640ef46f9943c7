"""The basic types of the core: its configuration, the causes of planned moves, and the reasons for dropped frames.

`vyos_agent.daemon.config.resolve` creates the configuration from the NodeConfig. Its groups are those of the
NodeConfig, so a new field of a group needs no change here.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import hashlib
import itertools
from collections.abc import Iterable
from typing import NamedTuple, NewType

from vyos_api.agent.node_config import Address, Group, KernelObject, Macvlan, Route
from vyos_api.lease_timing import is_quiet
from vyos_api.states import Fence, Quorum

Millis = NewType("Millis", int)
"""Milliseconds of a monotonic clock, as integers so that `now >= deadline` is exact."""
MemberId = NewType("MemberId", int)
"""A member's identity in frames: 32 bits of the SHA-256 of its name."""
GroupId = NewType("GroupId", int)
"""A group's identity in frames: 32 bits of the SHA-256 of its name."""

NEVER_MS = 2**62
"""A deadline that never comes."""


NAMES_MAX = 4096
"""The size limit of each cache of identities. A node never needs that many at the same time."""
NOBODY = MemberId(0)
"""The identity that stands for no member. No name hashes to this value."""


@functools.lru_cache(NAMES_MAX)
def wire_id(name: str) -> int:
    """Return the 32-bit identity of a member's or group's name in frames. It is never 0, which means "none"."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:4], "big") or 1


def placeholder_name(member: int) -> str:
    """Return what stands for a member whose name the configuration lacks, such as a removed one: its identity."""
    return f"{member:08x}"


@functools.lru_cache(NAMES_MAX)
def _ids(names: tuple[str, ...]) -> tuple[MemberId, ...]:
    return tuple(MemberId(wire_id(name)) for name in names)


@functools.lru_cache(NAMES_MAX)
def _id_set(names: tuple[str, ...]) -> frozenset[MemberId]:
    return frozenset(_ids(names))


def group_id(group: Group) -> GroupId:
    """Return the group's identity in frames."""
    return GroupId(wire_id(group.name))


def member_ids(group: Group) -> frozenset[MemberId]:
    """Return the identities of the group's members in frames."""
    return _id_set(group.members)


def rank_of(member: MemberId, group: Group) -> int:
    """Return a member's place in the group's order of preference. Raises ValueError if it is not a member."""
    return _ids(group.members).index(member)


def first_on_each_port(addresses: Iterable[Address]) -> list[Address]:
    """Return the first of these addresses on each interface, in their order."""
    by_interface: dict[str | None, Address] = {}
    for address in addresses:
        by_interface.setdefault(address.interface, address)
    return list(by_interface.values())


@dataclasses.dataclass(frozen=True, slots=True)
class VirtualLink:
    """A heartbeat link that is not a configured interface. The core treats it like an interface."""

    interface: str | None
    """The link's interface; None if frames go by unicast to the members' node addresses."""
    former: int = 0
    """The number that identifies the old endpoints of this link; 0 if it uses the current endpoints."""


UNICAST = VirtualLink(None)
LinkName = str | VirtualLink
"""A heartbeat link: the name of an interface, or a virtual link."""


def interface_of(link: LinkName) -> str | None:
    """Return the interface of a link, or None for unicast to the node addresses."""
    return link if isinstance(link, str) else link.interface


@dataclasses.dataclass(frozen=True, slots=True)
class Keyring:
    """Heartbeat keys by id. Frames are sealed with the key `send_id`, and accepted with every key."""

    send_id: int
    keys: dict[int, bytes] = dataclasses.field(repr=False)


@dataclasses.dataclass(frozen=True, slots=True)
class Config:
    """The validated configuration of one cluster, as far as the core needs it."""

    cluster_id: bytes
    """The cluster's identity in frames: 16 bytes of the SHA-256 of its name."""
    generation: int
    """The version of the configuration. Frames state it, so a member can tell whether a peer has an edit yet."""
    me: str
    interfaces: tuple[LinkName, ...]
    """The heartbeat links. Frames refer to a link by its index here, its *number*."""
    keepalive_ms: int
    dead_ms: int
    init_dead_ms: int
    """How long a starting member listens for members that it has not heard yet."""
    announce_count: int
    announce_interval_ms: int
    announce_refresh_ms: int
    groups: tuple[Group, ...]
    keyring: Keyring
    former: tuple[LinkName, ...] = ()
    """The links in `interfaces` that were replaced by a change. Some members may not have that change yet."""
    standby: bool = False
    """Whether this member must hand over every group that another member can take (a cordon with onCordon: Standby)."""
    quorum: Quorum = Quorum.NONE
    """Whether an owner needs the votes of other members."""
    asks_first: bool = False
    """Whether an owner probes the LAN before it adds an address that no member has held (conflictPolicy: Refuse)."""
    fence: Fence = Fence.LIFETIME
    fast_takeover_ms: int = 0
    """How long the owner's kernel may be silent; 0 if only the dead interval counts."""
    with_deferred_objects: frozenset[str] = frozenset()
    """The groups that have routes or macvlans in the spec, but none in `groups`, because this member defers them."""
    _group_names: dict[Address, str] = dataclasses.field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        names = {address: group.name for group in reversed(self.groups) for address in group.addresses}
        object.__setattr__(self, "_group_names", names)

    @property
    def quiet(self) -> bool:
        """Whether addresses have a long lifetime, and are rarely renewed ([LEASE-11])."""
        return is_quiet(self.fence, self.quorum)

    @property
    def my_groups(self) -> tuple[Group, ...]:
        """The groups of which this node is a member."""
        return tuple(group for group in self.groups if self.me in group.members)

    @property
    def addresses(self) -> tuple[Address, ...]:
        """Every address that this member may have to hold."""
        return tuple(itertools.chain.from_iterable(group.addresses for group in self.my_groups))

    @property
    def monitors(self) -> tuple[str, ...]:
        """Every address that this member must ping."""
        return tuple(dict.fromkeys(address for group in self.my_groups for address in group.monitors))

    @property
    def objects(self) -> tuple[KernelObject, ...]:
        """Every route and rule that this member may have to add."""
        return tuple(route_or_rule for group in self.my_groups for route_or_rule in group.objects)

    @property
    def macvlans(self) -> frozenset[Macvlan]:
        """Every macvlan that this member needs."""
        return frozenset(macvlan for group in self.my_groups for macvlan in group.macvlans)

    @property
    def digest(self) -> int:
        """32 bits, never 0, of what all members must agree on. Interface names may differ between them ([SKEW-14])."""
        parts: list[str] = []
        for group in self.groups:
            shared = [*group.members, *group.units, *(uplink.text for uplink in group.uplinks)]
            shared += (f"{address.ip} {address.prefix} {address.mac}" for address in group.addresses)
            for route_or_rule in group.objects:
                via_or_source = route_or_rule.via if isinstance(route_or_rule, Route) else route_or_rule.source
                shared.append(f"{route_or_rule.to} {route_or_rule.table} {via_or_source}")
            if group.is_gateway:
                shared += [*group.monitors, *(check.name for check in group.checks if not check.of_service)]
                shared.append(f"connectionSync {group.connection_sync is not None}")
            parts += (f"{group.name} {text}" for text in shared)
        return int.from_bytes(hashlib.sha256("\n".join(sorted(parts)).encode()).digest()[:4], "big") or 1

    def address_links(self, group: Group) -> tuple[int, ...]:
        """Return the numbers of the heartbeat links whose interfaces carry addresses of this group."""
        used = {address.interface for address in group.addresses}
        return tuple(number for number, link in enumerate(self.interfaces) if link in used)

    def group_of(self, address: Address) -> str:
        """Return the name of the group that has an address; "" if none has it."""
        return self._group_names.get(address, "")

    def addresses_of(self, group: str) -> tuple[Address, ...]:
        """Return the addresses of a group, or none if this configuration does not have the group."""
        return next((known.addresses for known in self.groups if known.name == group), ())

    @property
    def members(self) -> tuple[str, ...]:
        """All members of the cluster, sorted."""
        return tuple(sorted({member for group in self.groups for member in group.members}))


OWN_UPLINK_MS = 10_000
"""For how long an uplink without shared addresses may fail before its group moves ([MOVE-15]). A move breaks all
connections, because the other router has another public address. So a modem that restarts its port is waited for."""


class Damage(enum.IntEnum):
    """The weight of one known fault of a member ([PORT-4]).

    `Health.damage` is the sum of these weights. The sum of all ports is capped below OUTDONE, so the size of a sum
    still shows the worst kind of fault in it. `Health` has a property for each such comparison.
    """

    NONE = 0
    PARTIAL = 1
    """A port gets far fewer replies than that of another member."""
    TOTAL = 4
    """A port gets no replies at all, or has no carrier."""
    OWN_UPLINK = 5
    """An uplink without shared addresses has failed. All LANs lose the internet, which outweighs one dead LAN."""
    OUTDONE = 64
    """The member fails the forwarding checks that a member with damaged ports has passed. That outweighs the ports."""
    UNFIT = 128
    """The member lacks NAT, IP forwarding or a next hop."""
    USELESS = 255
    """All of the member's uplinks are dead, or all of its LANs."""


class Obstacle(enum.IntFlag):
    """Why a failover would fail or be late, although no fault may be present ([MOVE-17]). Frames contain these bits."""

    NONE = 0
    PORT_UNVERIFIED = 1
    """A port of this standby has not passed traffic yet ([PORT-14])."""
    BACKING_OFF = 2
    """This standby is no candidate after a failure."""
    CORDONED = 4
    """This standby is cordoned, and no other is a candidate."""
    HANDOVER_FAILED = 8
    """This standby could not add the addresses in its last handover."""
    TRIAL_FAILED = 16
    """This owner backs off from a standby even if it has a fault itself ([MOVE-16])."""
    AWAITS_HEARTBEAT = 32
    """This standby hears no owner, but claims nothing, because its own links have just failed ([LINK-4], [LINK-5])."""
    NOT_READY = 64
    """This standby reports a problem that endangers a failover, such as a host service that failed in its last run.
    Or this owner reports that its default route does not work."""


class Doubt(enum.IntEnum):
    """How many frames of other members are missing on a port ([PORT-1]). Frames contain these numbers."""

    NONE = 0
    SOME = 1
    MANY = 2
    ALONE = 3
    """No member is heard on any link."""


HISTORY = 12
"""How many requests to a host are remembered."""
MANY_MISSED = 7
"""How many of them must fail before the host counts as failing. At 10 % loss, the chance of that is 1 in 20,000."""


class Replies(NamedTuple):
    """How one host has replied to a member's latest requests."""

    address: bytes
    asked: int = 0
    """The number of requests, at most HISTORY."""
    replied: int = 0
    """One bit for each request, the lowest for the newest."""

    @property
    def missed(self) -> int:
        """The number of requests without a reply."""
        return self.asked - self.replied.bit_count()

    @property
    def share(self) -> float:
        """The share of the requests that got a reply. There must be one request."""
        return self.replied.bit_count() / self.asked

    @property
    def fails(self) -> bool:
        """Whether more replies are missing than chance explains."""
        return self.missed >= MANY_MISSED

    def has_missed(self, latest: int) -> bool:
        """Whether one of this many latest requests got no reply."""
        return not all(self.replied >> age & 1 for age in range(min(latest, self.asked)))

    def after(self, replied: bool | None) -> Replies:
        """Return the record after another request. None means that this member can no longer ask the host."""
        if replied is None:
            return Replies(self.address)
        bits = self.replied << 1
        if replied:
            bits |= 1
        return Replies(self.address, asked=min(self.asked + 1, HISTORY), replied=bits % (1 << HISTORY))


class PortReport(NamedTuple):
    """What a member states about one of its ports while that is in doubt ([PORT-2])."""

    port: int
    """The `wire_id` of a shared address on the port."""
    doubt: int
    """The member's own `Doubt`."""
    leads: bool = False
    """Whether the member names the neighbors that all must ask."""
    never_reached: bool = False
    """Whether the members have never reached each other on this port."""
    replies: tuple[Replies, ...] = ()
    proposed: tuple[bytes, ...] = ()
    """Other neighbors that the member knows, if those in `replies` reply to nobody."""


class Verdict(NamedTuple):
    """A standby's results for one claim. `passed` and `failed` have a bit for each of `Group.forwarding_checks`."""

    owner: MemberId
    epoch: int
    passed: int
    failed: int


class Cause(enum.IntEnum):
    """Why a planned move is requested or rejected. Frames contain these numbers, so never change them."""

    NONE = 0
    """No cause is stated, or this release does not know the cause ([VERSION-6])."""
    REQUESTED = 1
    FAILBACK = 2
    MONITORS = 3
    CORDON = 4
    LEAVING = 5
    MAINTENANCE = 6
    SERVICE = 7
    REMOVED = 8
    CHECK_FAILED = 9
    NOT_STANDBY = 10
    """The target declines because it is listening, recovering from a stall, releasing the group, or not a member."""
    NOT_ABLE = 11
    """The target declines because a link is down, a service failed or is absent, an address is permanently configured
    there, or it is in maintenance, cordoned or leaving."""
    UNSUPPORTED = 12
    """The sender declines because it does not know the handover signal that it received."""
    PORT_FAILED = 13
    OVERRIDE = 14
    """A user's request that outranks the ranking. The new owner goes on stating it while it is in force ([MOVE-14])."""


class Ending(enum.StrEnum):
    """Why a node has ended."""

    LEFT = "Left"
    """The node was asked to stop, has released everything, and has announced that it leaves."""
    TWIN = "Twin"
    """Another living node uses this member's name. The daemon must not restart this node automatically."""
    ROLLED_BACK = "RolledBack"
    """The node was restored from a snapshot or cloned, or has used up its sequence numbers. The daemon restarts it."""


class Drop(enum.StrEnum):
    """Why a frame was dropped. Drops are counted under this name."""

    TOO_SHORT = "TooShort"
    TOO_LONG = "TooLong"
    BAD_MAGIC = "BadMagic"
    BAD_VERSION = "BadVersion"
    OTHER_CLUSTER = "OtherCluster"
    UNKNOWN_KEY = "UnknownKey"
    BAD_TAG = "BadTag"
    MALFORMED = "Malformed"
    """The frame is authentic, but has impossible counts or values."""
    OWN = "Own"
    """A frame of this incarnation, looped back."""
    OWN_NAME = "OwnName"
    """A frame of another incarnation with this member's name."""
    OLD = "Old"
    """The frame's sequence number is not newer than the last one from that sender."""
    UNPROVED = "Unproved"
    """The frame is authentic, but may be a replay."""
    NEVER_SENT = "NeverSent"
    """The frame has a sequence number that this incarnation never sent, so this node was rolled back or cloned."""
    TABLE_FULL = "TableFull"
    """The table has no room for another sender outside the configuration."""
