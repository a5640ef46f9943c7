"""The interface between a cluster and its components.

A component is one concern of a cluster on this node, such as its addresses or its hooks. It carries out the core's
effects, and reports the results as events. Only the core decides who owns a group, but a component may hold an address
or a packet back. To add one, see docs/architecture.md.
"""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Collection, Iterable
from typing import Protocol

from vyos_agent.core.effects import Decided, Effect
from vyos_agent.core.events import Event, Held
from vyos_agent.core.node import Node
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_api.agent.node_config import Address
from vyos_api.status.problems import Problem

BACKOFF_HINT = "a standby remembers this for 30 s (up to 1 h if it recurs)"


@dataclasses.dataclass(frozen=True, slots=True)
class Announced:
    """These addresses were announced on the LAN."""

    addresses: Collection[Address]


@dataclasses.dataclass(frozen=True, slots=True)
class DuplicateAddress:
    """Another host, with this MAC address, replies for an address that this member owns."""

    address: Address
    mac: bytes


@dataclasses.dataclass(frozen=True, slots=True)
class Repaired:
    """The cause for which this member could not add these addresses is gone."""

    addresses: Collection[Address]


@dataclasses.dataclass(frozen=True, slots=True)
class Verified:
    """The owner of an address has replied to an ARP or NDP probe for it."""

    address: Address
    owner: str


@dataclasses.dataclass(frozen=True, slots=True)
class PeerAddress:
    """A source address of another member's authenticated heartbeats."""

    member: str
    interface: str | None
    """The interface on which the heartbeats arrive, or None if they are unicast."""
    address: str
    source: str | None
    """The source address of this node's heartbeats to that member, if there is one."""


class Change(enum.Enum):
    """The part of the daemon's state that has changed."""

    REPORT = enum.auto()
    """The core's report of groups and peers."""
    REPORT_POSTPONED = enum.auto()
    """The same while addresses are being added. REPORT follows. Only what must not wait for that reacts to this."""
    PROFILES = enum.auto()
    """Only the peers' gateway profiles in that report."""
    SERVICES = enum.auto()
    """The host services that must run, or their state."""
    INTERFACES = enum.auto()
    SETTINGS = enum.auto()
    """A sysctl of an interface, such as `forwarding`."""
    NODE_ADDRESSES = enum.auto()


Notice = Decided | Held | Announced | DuplicateAddress | Repaired | Verified | Change
"""A notification that is passed to every component."""


class LocalMember(Protocol):
    """The interface through which a component uses its cluster. No method blocks."""

    desired: DesiredCluster
    """The configuration in use."""

    @property
    def node(self) -> Node:
        """The core, for queries. Only `turn` changes it."""

    def may_hold(self, at_ms: int) -> bool:
        """Return whether addresses may be added, renewed and announced ([LEASE-5]). Any thread may call it."""

    def owns(self, group: str) -> bool:
        """Return whether this member claims a group."""

    def served(self) -> Collection[Address]:
        """Return the shared addresses that may be announced now, or be the sender of an ARP request ([ARP-2])."""

    def serves(self, address: Address) -> bool:
        """Return whether this shared address may be announced now ([ARP-2])."""

    def peer_addresses(self) -> list[PeerAddress]:
        """Return the addresses of the other members, in the order of the heartbeat interfaces."""

    def turn(self, *events: Event) -> None:
        """Report events to the core."""

    def notify(self, notice: Notice) -> None:
        """Pass a notice to all components."""

    def problems_changed(self) -> None:
        """Ask all components for their problems again."""

    def preparation_changed(self) -> None:
        """Collect `unprepared` from all components again."""

    def crashed(self, error: Exception) -> None:
        """End the cluster because of an internal error. The daemon starts it again."""


class Component:
    """One concern of a cluster. All methods are optional, and run in the event loop's thread. Only `close` waits."""

    def configure(self) -> Iterable[Event]:
        """Apply `LocalMember.desired`, at the start and after each change. Returns events that the core needs first."""
        return ()

    def perform(self, effect: Effect, at_ms: int) -> None:
        """Start to carry out an effect of the core, if it concerns this component. An error ends the cluster."""

    def observe(self, notice: Notice) -> None:
        """React to a notice. An error is only reported, so that a mere observer cannot take the addresses away."""

    def unprepared(self) -> Iterable[str]:
        """Return the groups whose addresses must wait for this component (docs/protocol.md [HAND-19])."""
        return ()

    def problems(self) -> Iterable[Problem]:
        """Return the current problems, in any order. Each states its effect on a failover, and its whole message."""
        return ()

    async def close(self, *, keep: bool) -> None:
        """Stop, and undo this component's changes to the node. With `keep`, leave them for the restarted daemon."""
