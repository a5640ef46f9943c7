"""Parser for the services of a group: shared addresses, and systemd units. As in VyOS, only an address contains a '/'.

Standard library only. RULES are applied in their order, and a text that satisfies all of them can be parsed. For 512
services in each group, they would exceed the API server's cost limit for CEL, so it checks PATTERN instead.
"""

from __future__ import annotations

import dataclasses
import functools
import ipaddress
import re
from typing import NamedTuple

from vyos_api import host_units, limits
from vyos_api.agent.node_config import INTERFACE, Address
from vyos_api.schema.cel_rules import Rule, is_ip, parse_ip, parse_network

FORM = "ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]"

INTERFACE_HELP = f"1 to {limits.INTERFACE_NAME} printable ASCII characters without / and :"

UNIT = r"^[A-Za-z0-9:_.\\-][A-Za-z0-9:_.\\@-]*$"
"""The characters of a unit's name (systemd.unit(5)), without a leading '@'."""
_NUMBERS = r"(?i)^([0-9.:]+|([0-9a-f.]*:){2,}[0-9a-f.]*)$"
"""An address without a prefix length, possibly mistyped. Without this check, it would be a valid unit name."""
_IPV4 = r"(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])(\.(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])){3}"
_IPV6 = "([0-9a-fA-F]{0,4}:){2,8}[0-9a-fA-F.]*"
_INTERFACE = INTERFACE[1:-1]  # without ^ and $
PATTERN = (
    r"^((?P<UNIT>([0-9.:]+@|[0-9.:]*[A-Za-z_\\-])[A-Za-z0-9:_.\\@-]*)"
    f"|(?P<IPv4_ADDRESS>{_IPV4})/(?P<PREFIX>3[0-2]|[12]?[0-9])(/(?P<INTERFACE>{_INTERFACE})(/(?P<BROADCAST>{_IPV4}))?)?"
    f"|(?P<IPv6_ADDRESS>{_IPV6})/(12[0-8]|(1[01]|[1-9])?[0-9])(/{_INTERFACE})?)$"
)
"""The syntax of a service."""
EXPECTED = (
    "a systemd unit such as ssh, or a valid IP address with a prefix length and an optional interface, such as "
    "192.168.0.123/24/eth0"
)
"""What the API server says that an invalid service "should match".

A `pattern` has no message of its own: the error quotes the expression. But of several alternatives that all fail, the
API server quotes only the first. The schema therefore has this sentence as an alternative before PATTERN.
"""


class ServiceError(ValueError):
    """The text is not a valid service. The message says what is wrong."""


@dataclasses.dataclass(frozen=True, slots=True)
class Unit:
    """A host service with its full unit name. As in systemctl, `ssh` means ssh.service."""

    name: str


@functools.lru_cache(maxsize=4096)
def parse(text: str) -> Address | Unit:
    """Parse a service. The result has the address in canonical spelling. Raises ServiceError."""
    for rule in RULES:
        assert rule.holds is not None
        if not rule.holds(text):
            raise ServiceError(rule.text(text))
    if "/" not in text:
        return Unit(host_units.full_name(text))
    parts = _split(text)
    return Address(str(ipaddress.ip_address(parts.address)), int(parts.prefix), parts.interface, parts.broadcast)


def interface_name(text: str) -> bool:
    """Return whether Linux accepts the text as the name or alternative name of an interface."""
    return re.fullmatch(_INTERFACE, text) is not None and text not in (".", "..")


class _Parts(NamedTuple):
    """The parts of FORM, not yet validated."""

    address: str
    prefix: str
    interface: str | None = None
    broadcast: str | None = None


def _split(text: str) -> _Parts:
    """Split a text that has two to four parts."""
    return _Parts(*text.split("/"))


def _is_ip_service(text: str) -> bool:
    return 1 <= text.count("/") <= 3 and is_ip(_split(text).address)


def _network(text: str) -> ipaddress.IPv4Interface | ipaddress.IPv6Interface | None:
    parts = _split(text)
    return parse_network(f"{parts.address}/{parts.prefix}")


def is_unicast(text: str) -> bool:
    """Return whether the text is an IP address that a machine on a network can have."""
    address = parse_ip(text)
    if address is None:
        return False
    is_broadcast = str(address) == "255.255.255.255"
    return not (address.is_unspecified or address.is_loopback or address.is_multicast or is_broadcast)


def _is_host(text: str) -> bool:
    address = _network(text)
    if address is None:  # another rule reports that
        return True
    network = address.network
    host_bits = network.max_prefixlen - network.prefixlen
    if host_bits < 2:  # all addresses of a /31 or a /127 are hosts (RFC 3021, RFC 6164)
        return True
    is_broadcast = address.version == 4 and address.ip == network.broadcast_address
    return address.ip != network.network_address and not is_broadcast


def _is_interface_valid(text: str) -> bool:
    interface = _split(text).interface
    return interface is None or interface_name(interface)


def _is_broadcast_valid(text: str) -> bool:
    parts = _split(text)
    if parts.broadcast is None:
        return True
    return all(":" not in ip and is_ip(ip) for ip in (parts.address, parts.broadcast))


RULES = (
    Rule(
        cel="",
        message=r"a host service must be the name of a systemd unit: letters, digits and : _ . \ @ -",
        holds=lambda s: "/" in s or re.fullmatch(UNIT, s) is not None,
    ),
    Rule(
        cel="!isIP(self)",
        message=f"an IP service needs a prefix length: {FORM}",
        holds=lambda s: re.fullmatch(_NUMBERS.removesuffix("$"), s) is None,
    ),
    Rule(
        cel="",
        message=f"an IP service is {FORM} and must begin with an IPv4 or IPv6 address",
        holds=lambda s: "/" not in s or _is_ip_service(s),
    ),
    Rule(
        cel="",
        message="PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6",
        holds=lambda s: not _is_ip_service(s) or _network(s) is not None,
    ),
    Rule(
        cel="",
        message="ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or "
        "255.255.255.255",
        holds=lambda s: not _is_ip_service(s) or is_unicast(_split(s).address),
    ),
    Rule(
        cel="",
        message="ADDRESS must be a host's address, not the network's own (its host bits are all zero) nor its "
        "broadcast address (all one)",
        holds=lambda s: not _is_ip_service(s) or _is_host(s),
    ),
    Rule(
        cel="",
        message=f"INTERFACE must be an interface's name: {INTERFACE_HELP}",
        holds=lambda s: not _is_ip_service(s) or _is_interface_valid(s),
    ),
    Rule(
        cel="",
        message="BROADCAST must be an IPv4 address, and only an IPv4 service has one",
        holds=lambda s: not _is_ip_service(s) or _is_broadcast_valid(s),
    ),
)
