"""Encode the rtnetlink requests that change interfaces: their IP settings, their state, and their deletion."""

from __future__ import annotations

import enum
import socket
import struct
from collections.abc import Iterable, Mapping

from pyroute2.netlink import rtnl
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP

from vyos_agent.netlink.netlink_socket import attribute, request

IPV4_SETTINGS = {
    "forwarding": 1,
    "rp_filter": 8,
    "arpfilter": 13,
    "arp_announce": 18,
    "arp_ignore": 19,
    "promote_secondaries": 20,
}
"""The settings of an interface that this daemon changes, and their numbers in linux/ip.h."""
DOWN_MAX = 8
"""The most macvlans that are set down instead of deleted. Setting one down takes 13 ms, and deleting 64 takes 60 ms."""
DELETION_GROUP = 0x76796F73
"""The link group ("vyos") in which macvlans are deleted together."""
IFINFOMSG = struct.Struct("=xxHiII")
"""struct ifinfomsg: hardware type, index, flags, and the flags to change."""


class LinkAttribute(enum.IntEnum):
    """IFLA_* in linux/if_link.h."""

    ADDRESS = 1
    NAME = 3
    MTU = 4
    LINK = 5
    MASTER = 10
    LINK_INFO = 18
    ALIAS = 20
    FAMILIES = 26
    GROUP = 27
    EXTENSIONS = 29
    CARRIER_CHANGES = 35
    LINK_NAMESPACE = 37
    PROPERTIES = 52
    ALTERNATIVE_NAME = 53


INFO_KIND, INFO_DATA, INFO_SLAVE_KIND = 1, 2, 4
"""The attributes in LINK_INFO."""
INET_SETTINGS, _ADDRESS_GENERATION = 1, 8
"""The attributes for IPv4 and for IPv6 in FAMILIES."""


def change(index: int, attributes: Mapping[int, bytes | int | None]) -> bytes:
    """Encode the request that sets attributes of an interface."""
    return request(rtnl.RTM_SETLINK, 0, IFINFOMSG.pack(0, index, 0, 0), attributes)


def ipv4_change(index: int, values: Mapping[str, int]) -> bytes:
    """Encode the request that changes IPV4_SETTINGS of an interface. A container's /proc/sys is read-only."""
    settings = b"".join(attribute(IPV4_SETTINGS[name], struct.pack("=I", value)) for name, value in values.items())
    return change(index, {LinkAttribute.FAMILIES: attribute(socket.AF_INET, attribute(INET_SETTINGS, settings))})


def no_link_local(index: int) -> bytes:
    """Encode the request that stops the kernel from giving an interface a link-local address (addrgenmode none)."""
    return change(index, {LinkAttribute.FAMILIES: attribute(socket.AF_INET6, attribute(_ADDRESS_GENERATION, b"\1"))})


def up_or_down(index: int, *, up: bool) -> bytes:
    """Encode the request that sets an interface up or down."""
    return request(rtnl.RTM_SETLINK, 0, IFINFOMSG.pack(0, index, IFF_UP * up, IFF_UP), {})


def deletion(indexes: Iterable[int]) -> tuple[bytes, ...]:
    """Encode the requests that delete interfaces together."""
    group: dict[int, int] = {LinkAttribute.GROUP: DELETION_GROUP}
    joins = (change(index, group) for index in indexes)
    return (*joins, request(rtnl.RTM_DELLINK, 0, IFINFOMSG.pack(0, 0, 0, 0), group))
