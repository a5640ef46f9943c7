"""The events that the daemon reports to a node. Nothing else enters the core."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

import msgspec

from vyos_agent.core.model import NOBODY, Config, LinkName, MemberId
from vyos_api.agent.node_config import Address, KernelObject, Macvlan
from vyos_api.states import Arming, Force, Serving, WitnessAnswer

Results = Mapping[str, Mapping[str, bool]]
"""Whether each check passes, by group and name. A check without a result is missing."""


class Datagram(msgspec.Struct, frozen=True):
    """One received datagram. It is not decoded yet, so that the simulator covers decoding too."""

    data: bytes
    interface: LinkName
    at_ms: int
    """When the kernel received it, on the core's clock; never later than the `now` of the step."""
    source: str = ""
    """The sender's IP address."""
    copies: int = 0
    """How many identical datagrams have followed on the same interface, as in a switch loop. They are only counted."""


class Woke(msgspec.Struct, frozen=True):
    """A deadline has passed, or frames have arrived."""

    frames: tuple[Datagram, ...] = ()
    slept_ms: int = 0
    """How far CLOCK_BOOTTIME has advanced beyond CLOCK_MONOTONIC since the last step, because the machine was
    suspended."""
    released: bool = False
    """Whether the guardian has released this node's addresses since the last step, because the process did not run."""
    is_congested: bool = False
    """Whether so many other clusters of the daemon are in a handover that one more might fail."""


class Sent(msgspec.Struct, frozen=True):
    """The result of `Send`: whether at least one interface accepted every part of the frame."""

    accepted: bool


@dataclasses.dataclass(frozen=True, slots=True)
class Held:
    """The result of the newest `Hold`: the addresses that the kernel holds, and the errors for rejected addresses.

    Reported after each change of the wanted addresses, and whenever the kernel's addresses change.
    """

    addresses: frozenset[Address]
    failed: Mapping[Address, str] = dataclasses.field(default_factory=dict)
    left_ms: Mapping[Address, int] = dataclasses.field(default_factory=dict)
    """The remaining lifetime of each address that the daemon has added. Used only once, after a restart."""
    added: frozenset[Address] = frozenset()
    """The addresses that were added since the last report. Another program may have removed them in between."""
    refused: Mapping[str, Mapping[KernelObject, str]] = dataclasses.field(default_factory=dict)
    """The kernel's error for each rejected route or rule, by group. Groups that were not tried are missing."""
    without_macvlan: Mapping[Macvlan, str] = dataclasses.field(default_factory=dict)
    """The macvlans that cannot be used, and why. Their addresses get the real MAC address instead."""
    conflicts: Mapping[KernelObject, str] = dataclasses.field(default_factory=dict)
    """The configured routes that conflict with a route of another program, each with a hint."""


@dataclasses.dataclass(frozen=True, slots=True)
class LinkChanged:
    """The state of an interface has changed. A link counts as up until its first event."""

    interface: LinkName
    up: bool
    carries: bool | None = None
    """Whether the interface can send a heartbeat; None means that it can whenever it is up."""
    mac: bytes = b""
    """Its MAC address, if it has one."""


@dataclasses.dataclass(frozen=True, slots=True)
class DefaultRoutesDown:
    """The groups with a port that has no carrier, and that their or the host's default route uses ([MOVE-15])."""

    groups: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class OwnUplinksFailed:
    """The damage of groups whose clients get source NAT on a broken interface without shared addresses ([MOVE-15])."""

    damage: Mapping[str, int]


@dataclasses.dataclass(frozen=True, slots=True)
class Occupied:
    """The cluster's addresses that are permanently configured on this machine. Initially there are none."""

    addresses: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class LanAnswered:
    """The result of the conflict probe that `AskLan` has requested."""

    asked: frozenset[Address]
    taken: frozenset[Address]
    """The probed addresses that another host has."""


@dataclasses.dataclass(frozen=True, slots=True)
class ConflictEnded:
    """Another host has stopped replying for addresses that this member holds."""

    addresses: tuple[Address, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class NeighborsReplied:
    """The result of `AskNeighbors`. Hosts are packed addresses, and no known member is among the neighbors."""

    interface: str
    replied: Mapping[bytes, bool | None]
    """Whether each host has replied; None if this node cannot ask it."""
    heard: bool = False
    """Whether a broadcast request of a member, or for a shared address, has arrived since the last round."""
    active: tuple[bytes, ...] = ()
    """The neighbors to which the kernel is sending."""
    asking: tuple[bytes, ...] = ()
    """The neighbors that have just asked for a shared address."""
    idle: tuple[bytes, ...] = ()
    """The other neighbors that the kernel knows."""
    members: tuple[bytes, ...] = ()
    """The hosts that have turned out to be members. They were named before their daemons were heard."""
    monitors: tuple[bytes, ...] = ()
    """Those of `AskNeighbors.monitors` that are neighbors on this link."""
    watched: int = 1
    """For how many shared addresses all clusters of this node keep asking on uplinks, or else on LANs."""


@dataclasses.dataclass(frozen=True, slots=True)
class PortProbed:
    """The result of `VerifyPort`. Unlike `NeighborsReplied`, it has no part in the election."""

    interface: str
    replied: Mapping[bytes, bool | None]
    """Whether the owner has replied; None if this node cannot ask. Empty on a link without ARP or NDP."""


@dataclasses.dataclass(frozen=True, slots=True)
class AddressUsed:
    """Another host has sent an ARP request or an announcement from a shared address. It may be forged."""

    address: Address
    mac: bytes
    is_announcement: bool
    is_beacon: bool = False
    """Whether it is an announcement to this member alone ([LINK-10])."""


@dataclasses.dataclass(frozen=True, slots=True)
class Monitored:
    """Whether each monitor is reachable, by address. A monitor without a result is missing."""

    reachable: Mapping[str, bool]


@dataclasses.dataclass(frozen=True, slots=True)
class Checked:
    """The results of all health checks on this node."""

    results: Results
    recovering: frozenset[tuple[str, str]] = frozenset()
    """The group and name of each check that still counts as failed, although it works again ([CHECK-11])."""


@dataclasses.dataclass(frozen=True, slots=True)
class Rechecked:
    """The result of `Recheck` with this number.

    On a standby, each check of the group that had not failed has passed a new run ([CHECK-10]). On the owner, each
    failed check has run again, and `Checked` has reported those that are recovering ([CHECK-11]).
    """

    group: str
    number: int
    recently_failed: frozenset[str] = frozenset()
    """The names of a standby's checks that have passed the new run, but not all `fall` runs before ([CHECK-12])."""


@dataclasses.dataclass(frozen=True, slots=True)
class NotReady:
    """The groups in which the daemon reports a problem of this node that endangers a failover.

    The core only states this in frames ([MOVE-17]), and decides nothing by it.
    """

    groups: frozenset[str]
    offline: frozenset[str] = frozenset()
    """The groups that this node serves without a working default route. An owner states only this problem."""


@dataclasses.dataclass(frozen=True, slots=True)
class Unprepared:
    """The groups for which this node needs time before it can hold their addresses, for example to run a hook.

    Initially there are none. `Prepare`, or the claim of a group, is the signal to begin.
    """

    groups: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class ObjectsRejected:
    """The groups with a route, a rule or a macvlan that the kernel has rejected. Initially there are none."""

    groups: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class InSync:
    """The groups whose conntrack entries are in sync on this node. Initially there are none."""

    groups: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class GatewayHealth:
    """This node's findings for one gateway: its own settings, and the forwarding checks through the owner."""

    profile: bytes = b""
    """This node's encoded gateway settings, which the peers compare with their own; empty until read."""
    unfit: bool = False
    repairs: int = 0
    """Increases with each change of this node that may have fixed a failed forwarding check."""
    owner: MemberId = NOBODY
    epoch: int = 0
    results: Mapping[str, bool | None] = dataclasses.field(default_factory=dict)
    """Whether each forwarding check passes through `owner`, since its claim of `epoch`."""
    failed_at_first: bool = False
    """Whether a run of a forwarding check through `owner` has failed before that check had a verdict."""
    reached_interfaces: frozenset[str] = frozenset()
    """The interfaces on which a next hop has replied since the start, or since their carrier returned."""
    awaited_interfaces: frozenset[str] = frozenset()
    """The other interfaces whose next hop replies only to a peer, until that is reported as a problem."""


@dataclasses.dataclass(frozen=True, slots=True)
class GatewaysChecked:
    """The health of all gateways, by group. Initially there are none."""

    gateways: Mapping[str, GatewayHealth]


@dataclasses.dataclass(frozen=True, slots=True)
class Served:
    """The result of the newest `Serve`: the state of one group's host services, reported whenever it changes."""

    group: str
    state: Serving
    message: str = ""


@dataclasses.dataclass(frozen=True, slots=True)
class Forced:
    """A user's command for one group, or for all groups (None)."""

    command: Force
    group: str | None = None
    override: bool = False
    """Whether the command outranks the ranking ([MOVE-14])."""
    needs_copy: bool = False
    """Whether this member asks for a group only while it can carry the connections ([MOVE-6])."""
    drop_if_unable: bool = True
    """Whether this member stops asking for a group as soon as it could not take it ([MOVE-6])."""


@dataclasses.dataclass(frozen=True, slots=True)
class Restarted:
    """This member served these groups without a living peer until a moment ago, and no carrier has changed since."""

    groups: frozenset[str]
    could_receive: bool
    """Whether it had heard its peers leave, or hosts on a heartbeat LAN replied to it."""


@dataclasses.dataclass(frozen=True, slots=True)
class Configured:
    """A new configuration of the same cluster, already validated."""

    config: Config


@dataclasses.dataclass(frozen=True, slots=True)
class Hint:
    """The highest epoch of a group that is known from the status."""

    epoch: int
    owner: str | None = None
    """The member that claimed this epoch, if it is known."""


@dataclasses.dataclass(frozen=True, slots=True)
class Hinted:
    """Epochs that are known from the status, by group name."""

    hints: Mapping[str, Hint]


@dataclasses.dataclass(frozen=True, slots=True)
class Stopping:
    """Leave the cluster: release every group and notify the peers (SIGTERM, or the cluster was deleted)."""


@dataclasses.dataclass(frozen=True, slots=True)
class WitnessAnswered:
    """The Kubernetes API's reply to `AskWitness`."""

    request: str
    answer: WitnessAnswer


@dataclasses.dataclass(frozen=True, slots=True)
class EchoesChanged:
    """Whether the owner's echo replies allow a fast takeover (Armed), or why not."""

    state: Arming


@dataclasses.dataclass(frozen=True, slots=True)
class EchoesMissed:
    """The owner's echo replies are missing on all links, but the timeout is not over yet."""

    first: bool
    """Whether this is the first such event since the last echo reply."""


@dataclasses.dataclass(frozen=True, slots=True)
class EchoesStopped:
    """The owner's echo replies have been missing on all links for the whole timeout."""


@dataclasses.dataclass(frozen=True, slots=True)
class Listing:
    """This node is about to list its conntrack table, or has finished. Fast takeover is off meanwhile ([FAST-4]).

    A standby must report it too, because a listing also delays the echo replies that its own kernel receives.
    """

    active: bool


LocalFinding = (
    Occupied
    | Monitored
    | Checked
    | Rechecked
    | Unprepared
    | NotReady
    | ObjectsRejected
    | InSync
    | GatewaysChecked
    | DefaultRoutesDown
    | OwnUplinksFailed
)
"""The events that `LocalHealth` only stores for the next decision."""
Notification = (
    Woke
    | Held
    | LinkChanged
    | LanAnswered
    | NeighborsReplied
    | PortProbed
    | AddressUsed
    | ConflictEnded
    | LocalFinding
    | Served
    | Forced
    | Restarted
    | Configured
    | Hinted
    | Stopping
    | WitnessAnswered
    | EchoesChanged
    | EchoesMissed
    | EchoesStopped
    | Listing
)
"""The events that begin a turn of `Node`. `Sent` only completes the turn that sent a frame."""
Event = Notification | Sent
