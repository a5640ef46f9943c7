"""Describe where frames are sent and which key signs them, in a form that can be saved across restarts.

A *link* is a heartbeat interface, or UNICAST for the routed frames to the node addresses. Each frame states the number
of its link, so two members must agree on the order of the links. After an edit, `StagedHeartbeats` compares the new
endpoints with the old ones, to find the old links that must stay in use for members that lack the edit.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Mapping

from vyos_agent.core.model import UNICAST, Keyring, LinkName
from vyos_agent.daemon.config.configure_request import DesiredCluster


@dataclasses.dataclass(frozen=True, slots=True)
class Endpoints:
    """Where frames are sent, and the key that signs them. The field names are part of the state file format."""

    group: str
    """The multicast group."""
    port: int
    ttl: int
    interfaces: tuple[str, ...]
    nodes: Mapping[str, tuple[str, ...]]
    """The members' node addresses, if unicast is configured."""
    unicast: bool
    key_id: int
    key: bytes = dataclasses.field(repr=False)
    addresses: Mapping[str, Mapping[str, str]] = dataclasses.field(default_factory=dict)
    """The address of each node on each interface that carries frames by unicast."""

    @property
    def multicast_interfaces(self) -> tuple[str, ...]:
        """The interfaces that carry frames by multicast."""
        return tuple(name for name in self.interfaces if name not in self.addresses)

    def targets(self, me: str) -> dict[LinkName, tuple[str, ...]]:
        """Return the other members' addresses on each link that uses unicast."""
        by_link: dict[LinkName, tuple[str, ...]] = {
            name: tuple(address for node, address in nodes.items() if node != me)
            for name, nodes in self.addresses.items()
        }
        if self.unicast:
            of_others = (addresses for node, addresses in self.nodes.items() if node != me)
            by_link[UNICAST] = tuple(address for addresses in of_others for address in addresses)
        return by_link

    @property
    def version(self) -> int:
        """The IP version of the multicast group."""
        return 6 if ":" in self.group else 4

    @property
    def links(self) -> tuple[LinkName, ...]:
        """The links, in the order of their numbers."""
        return (*self.interfaces, UNICAST) if self.unicast else self.interfaces

    def covers(self, other: Endpoints, keyring: Keyring) -> bool:
        """Return whether a member that uses these endpoints can exchange frames with one that uses only `other`."""
        return not self.uncovered_links(other, keyring)

    def uncovered_links(self, other: Endpoints, keyring: Keyring) -> tuple[LinkName, ...]:
        """Return the links of `other` that are missing from these endpoints, or whose number or addresses differ."""
        has_their_key = keyring.keys.get(other.key_id) == other.key
        if self.group != other.group or self.port != other.port or not has_their_key:
            return other.links
        by_number = dict(enumerate(self.links))
        return tuple(
            link
            for number, link in enumerate(other.links)
            if by_number.get(number) != link or self._readdresses(other, link)
        )

    def _readdresses(self, other: Endpoints, link: LinkName) -> bool:
        """Return whether an interface switches between multicast and unicast, or lacks an address of `other`."""
        if not isinstance(link, str):
            return False
        mine = self.addresses.get(link, {})
        theirs = other.addresses.get(link, {})
        switches_transport = bool(mine) != bool(theirs)
        has_their_addresses = theirs.items() <= mine.items()
        return switches_transport or not has_their_addresses


def endpoints_of(desired: DesiredCluster) -> Endpoints:
    """Return the endpoints and the key of a configuration."""
    config = desired.config
    key = desired.keys.send
    return Endpoints(
        group=str(ipaddress.ip_address(config.mcast_group)),
        port=config.port,
        ttl=config.ttl,
        interfaces=config.interfaces,
        nodes=config.nodes,
        unicast=config.unicast,
        key_id=key.id,
        key=key.secret,
        addresses=config.unicast_addresses,
    )
