"""The interface between a cluster and its components.

A component is one concern of a cluster on this node, such as its addresses or its hooks. It makes no decisions about
ownership: it carries out the core's effects, and reports the results as events. Components do not know each other. To
add one, see docs/architecture.md.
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
from vyos_api.agent.control_protocol import Deviation
from vyos_api.agent.node_config import Address


@dataclasses.dataclass(frozen=True, slots=True)
class Announced:
    """These addresses were announced on the LAN."""

    addresses: Collection[Address]


@dataclasses.dataclass(frozen=True, slots=True)
class DuplicateAddress:
    """Another host, with this MAC address, answers for an address of a group that this member owns."""

    address: Address
    mac: bytes


@dataclasses.dataclass(frozen=True, slots=True)
class Verified:
    """The owner of an address has answered for it on the LAN."""

    address: Address
    owner: str


@dataclasses.dataclass(frozen=True, slots=True)
class PeerAddress:
    """An address from which the authentic frames of another member have come."""

    member: str
    interface: str | None
    """None: by unicast."""
    address: str
    source: str | None
    """The address from which that member gets this node's frames, if there is one."""


class Change(enum.Enum):
    """Something that a component may have to read again."""

    REPORT = enum.auto()
    """The core's report."""
    INTERFACES = enum.auto()
    NODE_ADDRESSES = enum.auto()


Notice = Decided | Held | Announced | DuplicateAddress | Verified | Change
"""Something that has happened. Every component learns of it."""


class LocalMember(Protocol):
    """This node as a member of one cluster: all that a component may use of it. No method waits."""

    desired: DesiredCluster
    """The configuration in use."""

    @property
    def node(self) -> Node:
        """The core, for queries. Only `turn` changes it."""

    def may_hold(self, at_ms: int) -> bool:
        """Return whether addresses may be added, renewed and announced ([LEASE-5]). Any thread may call it."""

    def peer_addresses(self) -> list[PeerAddress]:
        """Return the addresses of the other members, in the order of the heartbeat interfaces."""

    def turn(self, *events: Event) -> None:
        """Report events to the core."""

    def notify(self, notice: Notice) -> None:
        """Pass a notice to all components."""

    def deviations_changed(self) -> None:
        """Ask all components for their deviations again."""

    def preparation_changed(self) -> None:
        """Ask all components again for which groups they are unprepared."""

    def crashed(self, error: Exception) -> None:
        """End the cluster because of an internal error. The daemon starts it again."""


class Component:
    """One concern of a cluster. All methods are optional, and run in the event loop's thread. Only `close` waits."""

    def configure(self) -> Iterable[Event]:
        """Apply `LocalMember.desired`, at the start and after each change. Returns events that the core needs first."""
        return ()

    def perform(self, effect: Effect, at_ms: int) -> None:
        """Begin to carry out an effect of the turn at `at_ms`, if it is this component's. An error ends the cluster."""

    def observe(self, notice: Notice) -> None:
        """React to a notice. An error is only logged, so that a mere observer cannot take the addresses away."""

    def unprepared(self) -> Iterable[str]:
        """Return the groups whose addresses must wait for this component (docs/protocol.md [HAND-19])."""
        return ()

    def deviations(self) -> Iterable[Deviation]:
        """Return the present problems, in any order."""
        return ()

    async def close(self, *, keep: bool) -> None:
        """End, and undo what this component has set up. With `keep`, leave that to the next incarnation instead."""
