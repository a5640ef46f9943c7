"""The models of a group's routes and routing rules (`spec.groups[].routes` and `rules`), with netplan's names."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection
from typing import Annotated, ClassVar, Literal

from pydantic import Field

from vyos_api import limits
from vyos_api.agent import node_config
from vyos_api.schema.cel_rules import Rule
from vyos_api.schema.field_types import ApiModel, InterfaceName, Network, Satisfies, ip_address

LOCAL_TABLE = 255
FIRST_PRIORITY = 32_000
"""The default priority of a cluster's first rule. The rule of the main table has 32766."""

Unsigned = Annotated[int, Field(ge=0, le=2**32 - 1, json_schema_extra={"format": "int64"})]
Positive = Annotated[int, Field(ge=1, le=2**32 - 1, json_schema_extra={"format": "int64"})]
Table = Annotated[
    Positive,
    Satisfies(
        Rule(
            cel=f"self != {LOCAL_TABLE}",
            message=f"table must not be {LOCAL_TABLE}, the kernel's table of local addresses",
            holds=lambda table: table != LOCAL_TABLE,
        )
    ),
]


def _same_version(field: str, attribute: str) -> Rule:
    """Return the rule that a field has the IP version of `to`. `attribute` is the field's name in Python."""

    def holds(model: Route | RoutingRule) -> bool:
        other = getattr(model, attribute)
        return other is None or model.to is None or (":" in other) == (":" in model.to)

    return Rule(
        cel=f"!has(self.{field}) || !has(self.to) || self.{field}.contains(':') == self.to.contains(':')",
        message=f"{field} and to must have the same IP version",
        at=f".{field}",
        holds=holds,
    )


def _network(text: str | None) -> str | None:
    """Return a rule's network as the kernel reports it, which is None for a /0 network."""
    return None if text is None or text.endswith("/0") else str(ipaddress.ip_network(text))


def _address(text: str | None) -> str | None:
    return None if text is None else str(ipaddress.ip_address(text))


class Route(ApiModel):
    """A route that only the owner of the group has."""

    to: Network
    """The destination. 0.0.0.0/0 or ::/0 is the default route."""
    via: Annotated[str, Field(max_length=limits.ADDRESS_TEXT), ip_address("via")] | None = None
    """The IP address of the next hop."""
    interface: InterfaceName | None = None
    """The outgoing interface. Default: the one whose subnet contains via."""
    source: Annotated[str, Field(max_length=limits.ADDRESS_TEXT), ip_address("from")] | None = Field(None, alias="from")
    """The source address of the owner's own packets on this route. The owner must have that address."""
    metric: Unsigned = 0
    """Of routes to the same destination, the one with the lowest metric is used. For IPv6, 0 means 1024."""
    table: Table = node_config.MAIN_TABLE
    """The number of the routing table. 254 is the main table."""
    type: Literal["unicast", "blackhole", "unreachable", "prohibit"] = "unicast"
    """unicast forwards packets. blackhole drops them, and unreachable and prohibit reject them with an ICMP error."""
    on_link: bool = False
    """Whether via is on the link of the interface, although no subnet of the interface contains it."""

    rules: ClassVar[tuple[Rule, ...]] = (
        _same_version("via", "via"),
        _same_version("from", "source"),
        Rule(
            cel="self.type != 'unicast' || has(self.via) || has(self.interface)",
            message="a route needs via, interface or both",
            holds=lambda r: r.type != "unicast" or bool(r.via or r.interface),
        ),
        Rule(
            cel="self.type == 'unicast' || !(has(self.via) || has(self.interface))",
            message="only a route of type unicast can have via and interface",
            at=".type",
            holds=lambda r: r.type == "unicast" or not (r.via or r.interface),
        ),
        Rule(
            cel="!self.onLink || (has(self.via) && has(self.interface))",
            message="onLink needs via and interface",
            at=".onLink",
            holds=lambda r: not r.on_link or bool(r.via and r.interface),
        ),
        Rule(
            cel="!has(self.via) || has(self.interface) || !self.via.matches('^[fF][eE][89abAB][0-9a-fA-F]:')",
            message="a link-local via needs interface",
            at=".via",
            holds=lambda r: bool(r.interface) or not node_config.is_link_local(_address(r.via) or ""),
        ),
    )

    def rendered(self) -> node_config.Route:
        """Return the route for a member's configuration."""
        default_metric = node_config.IPV6_METRIC if ":" in self.to else 0
        return node_config.Route(
            to=str(ipaddress.ip_network(self.to)),
            via=_address(self.via),
            interface=self.interface,
            source=_address(self.source),
            metric=self.metric or default_metric,
            table=self.table,
            type=self.type,
            on_link=self.on_link,
        )


class RoutingRule(ApiModel):
    """A policy routing rule that only the owner of the group has. Set at least one of from, to and mark."""

    source: Network | None = Field(None, alias="from")
    """The rule applies to packets from this network."""
    to: Network | None = None
    """The rule applies to packets to this network."""
    mark: Positive | None = None
    """The rule applies to packets with this firewall mark."""
    table: Table
    """The number of the routing table for these packets."""
    priority: Positive | None = None
    """Rules are tried in ascending order of priority. Default: from 32000, in the order of the spec."""

    rules: ClassVar[tuple[Rule, ...]] = (
        _same_version("from", "source"),
        Rule(
            cel="has(self.from) || has(self.to) || has(self.mark)",
            message="a rule needs at least one of from, to and mark",
            holds=lambda r: bool(r.source or r.to or r.mark),
        ),
    )

    def rendered(self, place: int, versions: Collection[int]) -> list[node_config.RoutingRule]:
        """Return the rule for a member's configuration, once for each IP version.

        `place` says how many rules of the cluster precede it. `versions` are the IP versions to use if it has only a
        mark.
        """
        if network := self.source or self.to:
            versions = [ipaddress.ip_network(network).version]
        source = _network(self.source)
        to = _network(self.to)
        priority = self.priority or FIRST_PRIORITY + place
        return [
            node_config.RoutingRule(version, self.table, priority, source, to, self.mark)
            for version in sorted(versions)
        ]
