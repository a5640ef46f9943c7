"""The effects that a node requests from the daemon, which carries them out in order.

`Hold`, `Serve`, `Prepare` and `Recheck` describe the complete wanted state, so it is harmless to repeat them.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

import msgspec

from vyos_agent.core.model import Ending, LinkName
from vyos_api.agent.node_config import Address, KernelObject
from vyos_api.states import Reason, State

Objects = Mapping[str, tuple[KernelObject, ...]]
"""Routes and rules, by group."""


class Send(msgspec.Struct, frozen=True):
    """Send a frame now: the datagrams of each heartbeat link. The result is `Sent` in the same turn."""

    datagrams: Mapping[LinkName, tuple[bytes, ...]]
    proof: bool = False
    """Whether this is an additional frame on the new links only, which some members may not receive ([SKEW-8])."""


@dataclasses.dataclass(frozen=True, slots=True)
class Hold:
    """The exact set of this cluster's addresses that the kernel must hold, with their lifetimes from now.

    Carried out as one netlink batch: add or renew the named addresses, and remove the others. The result is `Held`.
    """

    lifetimes_ms: Mapping[Address, int]
    """The lifetime of each address, in multiples of a second. An address with 0 is not added, renewed or removed."""
    objects: Objects = dataclasses.field(default_factory=dict)
    """The routes and rules of each group. They are added after the addresses, unless all lifetimes are 0."""


@dataclasses.dataclass(frozen=True, slots=True)
class RenewFence:
    """Extend the time for which the fence lets these addresses pass, without renewing their lifetimes."""

    addresses: tuple[Address, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class Serve:
    """The host services that must run, by group; a group's other services must be stopped. The result is `Served`.

    Services start in this order and stop in reverse. Groups that are not named are left unchanged.
    """

    running: Mapping[str, tuple[str, ...]]


@dataclasses.dataclass(frozen=True, slots=True)
class Offer:
    """A planned move to this member that has not happened yet: its epoch, its reason, and the present owner."""

    epoch: int
    reason: Reason
    peer: str | None


@dataclasses.dataclass(frozen=True, slots=True)
class Prepare:
    """Prepare for the groups that are offered to this member. The daemon reports its progress with `Unprepared`.

    A group that is no longer listed has been claimed, or its move was cancelled.
    """

    offers: Mapping[str, Offer]


@dataclasses.dataclass(frozen=True, slots=True)
class Recheck:
    """Run the periodic checks of each group whose number is new. The result is `Rechecked`."""

    numbers: Mapping[str, int]


@dataclasses.dataclass(frozen=True, slots=True)
class Acquired:
    """The kernel has the addresses of a group that this member owns: after a claim, or because one was added again."""

    group: str


@dataclasses.dataclass(frozen=True, slots=True)
class Announce:
    """Announce these addresses on the LAN once, by gratuitous ARP or an unsolicited neighbor advertisement."""

    addresses: tuple[Address, ...]
    with_reply: bool = True
    """Whether a gratuitous ARP reply follows each request."""


@dataclasses.dataclass(frozen=True, slots=True)
class AnnounceAgain:
    """Announce these addresses once more, as soon as the budget of their physical ports allows it ([ARP-9])."""

    addresses: tuple[Address, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class AnnounceTo:
    """Announce an address to these members only, from the real MAC address and within the budget ([LINK-10])."""

    address: Address
    members: tuple[str, ...]
    neighbors: tuple[bytes, ...]
    """Hosts on that LAN. Nothing is announced unless one of them, or one of the members, replies to pings."""


@dataclasses.dataclass(frozen=True, slots=True)
class AskLan:
    """Ask by ARP and neighbor discovery whether another host has these addresses. The result is `LanAnswered`."""

    addresses: tuple[Address, ...]


@dataclasses.dataclass(frozen=True, slots=True)
class AskNeighbors:
    """Ask for these packed addresses once, by ARP or neighbor discovery. The result is `NeighborsReplied`."""

    interface: str
    owner: bytes
    """A shared address that another member holds, or b"". It may be asked for without a sender address."""
    hosts: tuple[bytes, ...] = ()
    search: bool = False
    """Whether the result must list other neighbors that could be asked."""
    urgent: bool = False
    """Whether the port is in doubt, so that clients may be waiting for the result."""
    monitors: tuple[bytes, ...] = ()
    """The user's monitors. They are not asked; the result says which of them are on this link."""
    is_unicast: bool = False
    """Whether to ask for `owner` at the MAC address of its last reply, so that no other host receives the request."""
    is_uplink: bool = False
    timeout_ms: int = 400
    """How long to wait for the replies. A later one counts for the next request."""


@dataclasses.dataclass(frozen=True, slots=True)
class VerifyPort:
    """Ask once for a packed shared address that another member holds. The result is `PortProbed`."""

    interface: str
    owner: bytes


@dataclasses.dataclass(frozen=True, slots=True)
class Persist:
    """Write these epochs to disk soon, without delaying a frame or an address."""

    epochs: Mapping[str, int]


@dataclasses.dataclass(frozen=True, slots=True)
class Decided:
    """One decision about a group, for the log, the metrics and the history."""

    group: str
    before: State
    after: State
    epoch: int
    reason: Reason
    peer: str | None = None
    """The member that caused the decision, if there is one."""
    after_pause: bool = False
    """Whether this process has just been paused. The reason Slept also has other causes, such as a lost carrier."""


@dataclasses.dataclass(frozen=True, slots=True)
class Stopped:
    """The node has ended. `Node.step` must not be called again."""

    ending: Ending = Ending.LEFT


@dataclasses.dataclass(frozen=True, slots=True)
class AskWitness:
    """Ask the Kubernetes API for its vote. The result is `WitnessAnswered`.

    A newer request replaces an older one that has no reply yet.
    """

    request: str
    """Identifies the request."""
    grant_ms: int
    """How long the requested vote must last from now, as a multiple of 1 s. The value 0 returns the vote."""
    generation: int
    """This member's generation. If a newer generation exists, the vote must not be granted ([QUORUM-12])."""


Effect = (
    Send
    | Hold
    | RenewFence
    | Serve
    | Prepare
    | Recheck
    | Acquired
    | Announce
    | AnnounceAgain
    | AnnounceTo
    | AskLan
    | AskNeighbors
    | VerifyPort
    | Persist
    | Decided
    | Stopped
    | AskWitness
)
