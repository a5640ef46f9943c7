"""Encode the rtnetlink requests that change interfaces: their IP settings, their state, and their deletion."""

from __future__ import annotations

import functools
import socket
from collections.abc import Mapping

from pyroute2.netlink import NLA_F_NESTED, nla, nlmsg, rtnl
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP, ifinfmsg

from vyos_agent.netlink.netlink_socket import encode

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


def ipv4_change(index: int, values: Mapping[str, int]) -> bytes:
    """Encode the request that changes IPV4_SETTINGS of an interface. A container's /proc/sys is read-only."""
    inet = {"attrs": [("IFLA_INET_CONF", {"attrs": [(name.upper(), value) for name, value in values.items()]})]}
    return encode(
        _Settings(), rtnl.RTM_NEWLINK, 0, {"index": index}, [("IFLA_AF_SPEC", {"attrs": [("AF_INET", inet)]})]
    )


def no_link_local(index: int) -> bytes:
    """Encode the request that stops the kernel from giving an interface a link-local address (addrgenmode none)."""
    families = {"attrs": [("AF_INET6", {"attrs": [("IFLA_INET6_ADDR_GEN_MODE", 1)]})]}
    return encode(_Settings(), rtnl.RTM_NEWLINK, 0, {"index": index}, [("IFLA_AF_SPEC", families)])


@functools.lru_cache(maxsize=1024)
def up_or_down(index: int, *, up: bool) -> bytes:
    """Encode the request that sets an interface up or down."""
    return encode(ifinfmsg(), rtnl.RTM_SETLINK, 0, {"index": index, "flags": IFF_UP * up, "change": IFF_UP})


@functools.lru_cache(maxsize=256)
def deletion(indexes: frozenset[int]) -> tuple[bytes, ...]:
    """Encode the requests that delete interfaces together."""
    group = [("IFLA_GROUP", DELETION_GROUP)]
    joins = [encode(ifinfmsg(), rtnl.RTM_SETLINK, 0, {"index": index}, group) for index in indexes]
    return (*joins, encode(ifinfmsg(), rtnl.RTM_DELLINK, 0, {"index": 0}, group))


class _Settings(nlmsg):  # type: ignore[misc]  # pyroute2 has no types
    """RTM_NEWLINK with IP settings. pyroute2's `ifinfmsg` supports them only in the form of the kernel's replies."""

    fields = ifinfmsg.fields
    nla_map = ((26, "IFLA_AF_SPEC", "families"),)

    class families(nla):  # type: ignore[misc]
        nla_flags = NLA_F_NESTED
        nla_map = ((socket.AF_INET, "AF_INET", "inet"), (socket.AF_INET6, "AF_INET6", "inet6"))

        class inet6(nla):  # type: ignore[misc]
            nla_flags = NLA_F_NESTED
            nla_map = ((8, "IFLA_INET6_ADDR_GEN_MODE", "uint8"),)

        class inet(nla):  # type: ignore[misc]
            nla_flags = NLA_F_NESTED
            nla_map = ((1, "IFLA_INET_CONF", "settings"),)

            class settings(nla):  # type: ignore[misc]
                nla_flags = NLA_F_NESTED
                nla_map = tuple((number, name.upper(), "uint32") for name, number in IPV4_SETTINGS.items())
