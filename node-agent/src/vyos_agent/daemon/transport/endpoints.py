"""Describe where frames are sent and which key signs them, in a form that can be saved across restarts."""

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
        others = tuple(address for node, addresses in self.nodes.items() if node != me for address in addresses)
        return by_link | ({UNICAST: others} if self.unicast else {})

    @property
    def version(self) -> int:
        """The IP version of the multicast group."""
        return 6 if ":" in self.group else 4

    @property
    def links(self) -> tuple[LinkName, ...]:
        """The links, in the order of their numbers."""
        return (*self.interfaces, UNICAST) if self.unicast else self.interfaces

    def reaches(self, other: Endpoints, keyring: Keyring) -> bool:
        """Return whether a member that uses these endpoints can exchange frames with one that uses only `other`."""
        return not self.lacks(other, keyring)

    def lacks(self, other: Endpoints, keyring: Keyring) -> tuple[LinkName, ...]:
        """Return the links of `other` that are missing from these endpoints, or whose number or addresses differ."""
        if (self.group, self.port, keyring.keys.get(other.key_id)) != (other.group, other.port, other.key):
            return other.links
        return tuple(
            link
            for i, link in enumerate(other.links)
            if self.links[i : i + 1] != (link,) or self._readdresses(other, link)
        )

    def _readdresses(self, other: Endpoints, link: LinkName) -> bool:
        mine, theirs = (side.addresses.get(link, {}) if isinstance(link, str) else {} for side in (self, other))
        return bool(mine) != bool(theirs) or not theirs.items() <= mine.items()


def endpoints_of(desired: DesiredCluster) -> Endpoints:
    """Return the endpoints and the key of a configuration."""
    config = desired.config
    key = desired.keys.send
    group = str(ipaddress.ip_address(config.mcast_group))
    path = (group, config.port, config.ttl, config.interfaces, config.nodes, config.unicast)
    return Endpoints(*path, key.id, key.secret, config.unicast_addresses)
