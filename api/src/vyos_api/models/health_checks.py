"""The models of a group's health checks in a VyosCluster (`spec.groups[].checks`)."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Sequence
from typing import Annotated, ClassVar, Literal

from pydantic import Field

from vyos_api import limits
from vyos_api.agent import node_config
from vyos_api.agent.node_config import COMMAND, HTTP_HOST, HTTP_PATH, INTERFACE
from vyos_api.models import services
from vyos_api.schema.cel_rules import Rule
from vyos_api.schema.durations import Duration
from vyos_api.schema.field_types import (
    PLAIN_NAME,
    ApiModel,
    DurationField,
    InterfaceName,
    Many,
    Ordered,
    Satisfies,
    ip_address,
    matches,
)

CheckName = Annotated[
    str,
    Field(min_length=1, max_length=limits.CHECK_NAME),
    Satisfies(
        matches(
            PLAIN_NAME,
            "a check name must consist of letters, digits, '-' and '_', with a letter or digit at both ends",
        )
    ),
]
_Member = Annotated[str, Field(max_length=limits.NODE_NAME)]
"""A member's name in a check. Group validates it, because a pattern here would exceed the CRD's cost limit."""
Port = Annotated[int, Field(ge=1, le=65535)]
Address = Annotated[str, Field(max_length=limits.ADDRESS_TEXT), ip_address("address")]


class TcpCheck(ApiModel):
    """Passes if the member can connect to a TCP port."""

    port: Port
    """The TCP port to connect to."""
    address: Address = "127.0.0.1"
    """The IP address to connect to. The default is the member itself."""


class HttpCheck(ApiModel):
    """Passes if an HTTP server replies to a GET request with the expected status code."""

    port: Port
    """The TCP port to connect to."""
    path: Annotated[
        str,
        Field(min_length=1, max_length=limits.HTTP_PATH),
        Satisfies(matches(HTTP_PATH, "path must begin with '/', and have no spaces and only ASCII characters")),
    ]
    """The path of the request, such as /healthz. It can contain a query."""
    address: Address = "127.0.0.1"
    """The IP address to connect to. The default is the member itself."""
    host: (
        Annotated[
            str,
            Field(min_length=1, max_length=limits.NODE_NAME),
            Satisfies(matches(HTTP_HOST, "host must be a host name or an IP address, without scheme and path")),
        ]
        | None
    ) = None
    """The host name in the request (Host header), for servers with several sites. Default: the address."""
    scheme: Literal["HTTP", "HTTPS"] = "HTTP"
    """HTTP or HTTPS. The server's certificate is not verified."""
    expect: Annotated[int, Field(ge=100, le=599)] | None = None
    """The status code that the response must have. Default: any from 200 to 399."""


class ExecCheck(ApiModel):
    """Passes if an executable on the member exits with code 0."""

    command: Annotated[
        str,
        Field(min_length=1, max_length=limits.COMMAND),
        Satisfies(
            matches(COMMAND, "command must be the name of a file in the hooks directory, without a path or arguments")
        ),
    ]
    """The name of an executable in the hooks directory (docs/host-services.md)."""


class LinkCheck(ApiModel):
    """Passes while an interface exists and has a carrier. Unless when is Owner, each change counts at once."""

    interface: InterfaceName
    """The name or alternative name of the interface. It needs no address."""


class UnitCheck(ApiModel):
    """Passes while a systemd unit is active."""

    name: Annotated[
        str,
        Field(min_length=1, max_length=limits.SERVICE_TEXT),
        Satisfies(matches(services.UNIT, r"name must be the name of a systemd unit: letters, digits and : _ . \ @ -")),
    ]
    """The name of the unit. As in systemctl, haproxy means haproxy.service."""


_Target = Annotated[
    str,
    Field(max_length=limits.ADDRESS_TEXT),
    Satisfies(
        Rule(
            cel="",
            message="write the IPv4 or IPv6 address of a host beyond the gateway (not a name, a network, or a "
            "link-local, loopback or multicast address)",
            holds=lambda text: services.is_unicast(text) and not ipaddress.ip_address(text).is_link_local,
        )
    ),
]


class ForwardingCheck(ApiModel):
    """Passes on the owner if a standby, acting as a client, gets a reply to an echo request through the owner."""

    addresses: Annotated[Many[_Target], Field(min_length=1, max_length=limits.FORWARDING_ADDRESSES), Ordered]
    """IP addresses beyond the gateway. One reply is enough, so use separate checks for IPv4 and IPv6."""
    interface: Annotated[str, Field(min_length=1, max_length=limits.INTERFACE_NAME, pattern=INTERFACE)] | None = None
    """The LAN of the clients, on which each member needs an address of its own. Default: the interface of the group's
    first address."""
    size: Annotated[int, Field(ge=limits.PACKET_LEAST, le=limits.PACKET_MOST)] | None = None
    """The size of each IP packet in bytes, which is not fragmented. 1500 tests the MTU of Ethernet. Default: 64."""

    def rendered(self) -> node_config.ForwardingProbe:
        """Return the check for a member's configuration."""
        return node_config.ForwardingProbe(self.addresses, self.interface, self.size or limits.PACKET_LEAST)

    def problems(self, shared: Sequence[node_config.Address]) -> Iterator[tuple[tuple[str | int, ...], str]]:
        """Yield the path and the message of each field that does not fit a group with these addresses."""
        if self.interface and all(address.interface not in (self.interface, None) for address in shared):
            yield ("interface",), f"the group has no address on {self.interface}: name the interface of its clients"
        for i, target in enumerate(map(ipaddress.ip_address, self.addresses)):
            gateways = self.rendered().gateways(shared, target.version)
            on_lan = any(target in ipaddress.ip_network(subnet) for subnet in node_config.subnets(gateways[:1]))
            if not gateways:
                hint = "add one to services, or select another LAN with interface"
                yield ("addresses", i), f"the group has no IPv{target.version} address on the LAN of this check: {hint}"
            elif on_lan or any(address.ip == str(target) for address in shared):
                hint = "name a host beyond the gateway, or select the clients' LAN with interface"
                yield ("addresses", i), f"{target} would reply although the owner does not forward: {hint}"


def _has_one_probe(check: Check) -> bool:
    fields = (check.tcp, check.http, check.exec, check.link, check.unit, check.forwarding)
    probes = [probe for probe in fields if probe is not None]
    return len(probes) == 1


class Check(ApiModel):
    """A health check of a group. Set one of tcp, http, exec, link, unit and forwarding."""

    name: CheckName
    """The name of the check, unique in the group."""
    tcp: TcpCheck | None = None
    """Connect to a TCP port."""
    http: HttpCheck | None = None
    """Send an HTTP request."""
    exec: ExecCheck | None = None
    """Run an executable."""
    link: LinkCheck | None = None
    """Watch the carrier of an interface."""
    unit: UnitCheck | None = None
    """Ask systemd whether a unit is active."""
    forwarding: ForwardingCheck | None = None
    """Ping through the owner from each standby. The result always counts for the owner."""
    members: Annotated[Many[_Member], Field(min_length=1, max_length=1 + limits.SECONDARIES), Ordered] | None = None
    """The members that run the check. It counts as passed on the others. Default: all members of the group."""
    interval: Annotated[
        Duration,
        DurationField("interval", least=limits.CHECK_INTERVAL_LEAST, most=limits.CHECK_INTERVAL_MOST, many=True),
    ] = Duration(2_000, "2s")
    """Time between two runs, 100ms to 1h."""
    timeout: Annotated[
        Duration, DurationField("timeout", least=limits.CHECK_TIMEOUT_LEAST, most=limits.CHECK_TIMEOUT_MOST, many=True)
    ] = Duration(1_000, "1s")
    """Time after which a run counts as failed, 10ms to 30s."""
    fall: Annotated[int, Field(ge=1, le=limits.CHECK_RUNS)] = 3
    """Number of failed runs in a row after which the check fails."""
    rise: Annotated[int, Field(ge=1, le=limits.CHECK_RUNS)] = 2
    """Number of successful runs in a row after which a failed check passes again. This number doubles each time the
    check fails again within 10 minutes."""
    on_failure: Literal["Demote", "Release"] = "Demote"
    """What a failed check does. Demote: the member ranks below those that pass more checks. Release: the member must
    not own the group, even if no other member can."""
    when: Literal["Always", "Owner"] = "Always"
    """Where the check runs. Always: on each member. Owner: only on the owner of the group."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            cel="[has(self.tcp), has(self.http), has(self.exec), has(self.link), has(self.unit), has(self.forwarding)]"
            ".exists_one(x, x)",
            message="exactly one of tcp, http, exec, link, unit and forwarding must be set",
            holds=_has_one_probe,
        ),
        Rule(
            cel="",
            message="a forwarding check needs an owner to test, so onFailure cannot be Release: remove onFailure",
            at=".onFailure",
            holds=lambda c: c.forwarding is None or c.on_failure == "Demote",
        ),
    )
