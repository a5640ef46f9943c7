"""The events that the daemon reports to a node. Nothing else enters the core."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

import msgspec

from vyos_agent.core.model import NOBODY, Config, LinkName, MemberId
from vyos_api.agent.node_config import Address, KernelObject, Macvlan
from vyos_api.states_and_reasons import Arming, Force, Serving, WitnessAnswer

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


class Woke(msgspec.Struct, frozen=True):
    """A deadline has passed, or frames have arrived."""

    frames: tuple[Datagram, ...] = ()
    slept_ms: int = 0
    """How far CLOCK_BOOTTIME has advanced beyond CLOCK_MONOTONIC since the last step, because the machine was
    suspended."""
    released: bool = False
    """Whether the guardian has released this node's addresses since the last step, because the process did not run."""


class Sent(msgspec.Struct, frozen=True):
    """The immediate answer to `Send`: whether at least one interface accepted every part of the frame."""

    accepted: bool


@dataclasses.dataclass(frozen=True, slots=True)
class Held:
    """The later answer to `Hold`: the addresses that the kernel holds, and the errors of those that it refused.

    Reported after each change of the wanted addresses, and whenever the kernel's addresses change. It always answers
    the newest `Hold`.
    """

    addresses: frozenset[Address]
    failed: Mapping[Address, str] = dataclasses.field(default_factory=dict)
    left_ms: Mapping[Address, int] = dataclasses.field(default_factory=dict)
    """The remaining lifetimes of the addresses that carry this project's mark. Only the first answer after a start is
    used."""
    added: frozenset[Address] = frozenset()
    """The addresses that were added since the last answer. Another program may have removed them in between."""
    refused: Mapping[str, Mapping[KernelObject, str]] = dataclasses.field(default_factory=dict)
    """For each group whose routes and rules were tried: why the kernel has refused some of them."""
    without_macvlan: Mapping[Macvlan, str] = dataclasses.field(default_factory=dict)
    """The macvlans that cannot be used, and why. Their addresses get the real MAC address instead."""
    conflicts: Mapping[KernelObject, str] = dataclasses.field(default_factory=dict)
    """The configured routes, wanted or not, that a route of another program keeps out of the kernel, and the fix."""


@dataclasses.dataclass(frozen=True, slots=True)
class LinkChanged:
    """The state of an interface has changed. A link counts as up until its first event."""

    interface: LinkName
    up: bool
    carries: bool | None = None
    """Whether the interface can send a heartbeat; None: it can if it is up."""
    mac: bytes = b""
    """Its MAC address, if it has one."""


@dataclasses.dataclass(frozen=True, slots=True)
class Occupied:
    """The cluster's addresses that are permanently configured on this machine. Initially there are none."""

    addresses: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class LanAnswered:
    """The later answer to `AskLan`."""

    asked: frozenset[Address]
    taken: frozenset[Address]
    """Those of the addresses that another host has."""


@dataclasses.dataclass(frozen=True, slots=True)
class Monitored:
    """The verdicts on `Config.monitors`, by address. An address that is missing has no verdict yet."""

    reachable: Mapping[str, bool]


@dataclasses.dataclass(frozen=True, slots=True)
class Checked:
    """The results of all health checks on this node."""

    results: Results


@dataclasses.dataclass(frozen=True, slots=True)
class Unprepared:
    """The groups for which this node needs time before it can hold their addresses, for example to run a hook.

    Initially there are none. `Prepare`, or the claim of a group, is the signal to begin.
    """

    groups: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class Refused:
    """The groups of which this node's kernel has refused a route, a rule or a macvlan. Initially there are none."""

    groups: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class InSync:
    """The groups for which this node has a complete and current copy of the owner's connections. Initially none."""

    groups: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True)
class Examination:
    """What this node has found out about itself and about the owner, for one gateway."""

    profile: bytes = b""
    """What the other members compare themselves with. The core only passes it on. Empty: not examined yet."""
    unfit: bool = False
    repairs: int = 0
    """Increases with each change of this node that may have cured a failed forwarding check."""
    owner: MemberId = NOBODY
    epoch: int = 0
    results: Mapping[str, bool | None] = dataclasses.field(default_factory=dict)
    """Whether each forwarding check passes through `owner`, since its claim of `epoch`."""
    passed_late: bool = False
    """Whether the first run through that owner has failed."""


@dataclasses.dataclass(frozen=True, slots=True)
class Examined:
    """The examinations of all gateways, by group. Initially there are none."""

    gateways: Mapping[str, Examination]


@dataclasses.dataclass(frozen=True, slots=True)
class Served:
    """The later answer to `Serve`: the state of one group's host services, reported again whenever it changes.

    It always answers the newest `Serve`.
    """

    group: str
    state: Serving
    message: str = ""


@dataclasses.dataclass(frozen=True, slots=True)
class Forced:
    """A user's command for one group, or for all groups (None)."""

    command: Force
    group: str | None = None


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
    """The later answer to `AskWitness`."""

    request: str
    answer: WitnessAnswer


@dataclasses.dataclass(frozen=True, slots=True)
class EchoesChanged:
    """Whether the owner's echo replies allow a fast takeover (Armed), or why not."""

    state: Arming


@dataclasses.dataclass(frozen=True, slots=True)
class EchoesMissed:
    """The owner's kernel replies on no link, and the timeout is not over yet."""

    first: bool
    """Whether this is the first report of that silence."""


@dataclasses.dataclass(frozen=True, slots=True)
class EchoesStopped:
    """The owner's kernel has replied on no link for the whole timeout."""


@dataclasses.dataclass(frozen=True, slots=True)
class Listing:
    """This node is about to list its conntrack table, or has finished. Both members disarm meanwhile ([FAST-4]).

    A standby must report it too, because a listing also delays the echo replies that its own kernel receives.
    """

    active: bool


Notification = (
    Woke
    | Held
    | LinkChanged
    | Occupied
    | LanAnswered
    | Monitored
    | Checked
    | Unprepared
    | Refused
    | InSync
    | Examined
    | Served
    | Forced
    | Configured
    | Hinted
    | Stopping
    | WitnessAnswered
    | EchoesChanged
    | EchoesMissed
    | EchoesStopped
    | Listing
)
Event = Notification | Sent
