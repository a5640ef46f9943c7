"""Routes as kernel objects of a group (`object_kind.ObjectKind`)."""

from __future__ import annotations

import enum
import errno
import functools
import ipaddress
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST, rtnl
from pyroute2.netlink.rtnl.rtmsg import RT_SCOPE_LINK, RT_SCOPE_NOWHERE, RTNH_F_ONLINK, rtmsg

from vyos_agent.daemon.kernel.routing.object_kind import FAMILIES, PROTOCOL, network_text
from vyos_agent.netlink.netlink_socket import HEADER, NetlinkSocket, decoded, encode
from vyos_agent.netlink.nft_messages import pack
from vyos_agent.netlink.socket_filter import JEQ, JNE, LD_B, LD_H
from vyos_api.agent.node_config import IPV6_METRIC, MAIN_TABLE, Route

_KIND_AT, _PREFIX_AT, PROTOCOL_AT, _TYPE_AT = 4, 17, 21, 23
"""The positions of nlmsg_type, rtm_dst_len, rtm_protocol and rtm_type in a message."""
_ADDED, _REMOVED = (((LD_H, _KIND_AT), (JEQ, socket.htons(kind))) for kind in (rtnl.RTM_NEWROUTE, rtnl.RTM_DELROUTE))
_NEITHER_DEFAULT_NOR_OURS = ((LD_B, _PREFIX_AT), (JNE, 0), (LD_B, PROTOCOL_AT), (JNE, PROTOCOL))
_KERNEL, _UNICAST, _RTA_DST = rtnl.rt_proto["kernel"], rtnl.rt_type["unicast"], 1
RTMSG = struct.Struct("=BBxxxBxBI")
"""struct rtmsg: family, prefix length, protocol, type, flags."""
RTM_F_LOOKUP_TABLE, RTM_F_FIB_MATCH = 0x1000, 0x2000
"""With these flags, a lookup returns the matching route and its table (linux/rtnetlink.h)."""
NO_ROUTE = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EACCES, errno.EINVAL)
"""The errors of a lookup that finds no route, or an unreachable, prohibit or blackhole route."""
_ANY_IPV6_HOST = "3fff::1"
"""An address for documentation (RFC 9637), which only a default route should cover. Nothing is sent to it."""

EVENT_GROUPS: int = rtnl.RTMGRP_IPV4_ROUTE | rtnl.RTMGRP_IPV6_ROUTE
IGNORED_EVENTS: tuple[tuple[tuple[int, int], ...], ...] = (
    # A router with a full BGP table has thousands of such events in a second.
    (*_ADDED, *_NEITHER_DEFAULT_NOR_OURS),
    (*_REMOVED, *_NEITHER_DEFAULT_NOR_OURS, (JNE, _KERNEL)),
    # Of the kernel's own routes, only those to subnets are restored.
    (*_REMOVED, (LD_B, PROTOCOL_AT), (JEQ, _KERNEL), (LD_B, _TYPE_AT), (JNE, _UNICAST)),
)


class RouteState(enum.Enum):
    """How the kernel's current route compares with the route that this daemon added under the same key."""

    CURRENT = enum.auto()
    OUTDATED = enum.auto()
    """A route of ours that differs, for example in its next hop or interface."""
    OVERRIDDEN = enum.auto()
    """Our route exists, but another program's route gets some or all of its packets."""
    REPLACED = enum.auto()
    """Another program has replaced our route with its own."""


class InstalledRoute(NamedTuple):
    """A route in the kernel. For a multipath route, only the first next hop is included."""

    route: Route
    """The destination, table, metric and next hop. The other fields have their defaults."""
    protocol: int
    link_index: int | None
    """The outgoing interface."""
    multipath: bool


@functools.lru_cache(maxsize=1024)
def addition(route: Route, index: int | None, *, replace: bool) -> bytes:
    """Encode the request that adds a route. Without `replace`, it fails if a route with the same key exists."""
    return _new_route(route, index, NLM_F_CREATE | (NLM_F_REPLACE if replace else NLM_F_EXCL))


@functools.lru_cache(maxsize=1024)
def removal(route: Route) -> bytes:
    """Encode the request that removes our route with this key and next hop, of any type and scope.

    Without the next hop, the request would also remove next hops that other programs have added to an IPv6 route.
    """
    return _request(rtnl.RTM_DELROUTE, 0, route, {"scope": RT_SCOPE_NOWHERE}, {"RTA_GATEWAY": route.via})


def subnet_addition(subnet: str, index: int, address: str) -> bytes:
    """Encode the request that adds a subnet route like the kernel's own, so that it is removed with the address."""
    route = Route(subnet, metric=256) if ":" in subnet else Route(subnet, source=address)  # IP6_RT_PRIO_ADDRCONF
    return _new_route(route, index, NLM_F_CREATE | NLM_F_EXCL, _KERNEL)


def subnet_interface(event: bytes) -> int | None:
    """Return the interface's index if an event is about one of the kernel's own routes."""
    return _installed(event).link_index if event[PROTOCOL_AT] == _KERNEL else None


def state(netlink: NetlinkSocket, route: Route, index: int | None) -> RouteState:
    """Compare a route on interface `index` (if given) with the kernel's route of the same key. Raises OSError."""
    return (_ipv6_state if ":" in route.to else _ipv4_state)(netlink, route, index)


def _ipv4_state(netlink: NetlinkSocket, route: Route, index: int | None) -> RouteState:
    """Let the kernel compare the route (fib_table_insert), because reading a full BGP table is slow."""
    # Without flags, nothing is added, and EEXIST means that there is an identical route.
    if _exists(netlink, _new_route(route, index, 0)):
        # Replacing a route with itself changes nothing, and fails if another one comes first.
        preceded = _exists(netlink, _new_route(route, index, NLM_F_REPLACE))
        return RouteState.OVERRIDDEN if preceded else RouteState.CURRENT
    is_ours = any(_ours(netlink, socket.AF_INET, route))
    return RouteState.OUTDATED if is_ours else RouteState.REPLACED


def _ipv6_state(netlink: NetlinkSocket, route: Route, index: int | None) -> RouteState:
    ours = next(_ours(netlink, socket.AF_INET6, route), None)
    if ours is None:
        return RouteState.REPLACED
    if ours.multipath:
        return RouteState.OVERRIDDEN
    if index is None and route.via and (subnet := lookup(netlink, route.via)):
        index = subnet.link_index if subnet.protocol == _KERNEL else None
    if ours.route.via != route.via or index not in (None, ours.link_index):
        return RouteState.OUTDATED
    # Routes from router advertisements are never merged with ours, and often have less than the default metric.
    # A route with a configured metric, or one that drops packets, may be meant as a fallback.
    other = _foreign_ipv6(netlink, route)
    if (
        other
        and other.link_index != ours.link_index
        and route.type == "unicast"
        and route.metric in (other.route.metric, IPV6_METRIC)
    ):
        return RouteState.OVERRIDDEN
    return RouteState.CURRENT


def _foreign_ipv6(netlink: NetlinkSocket, route: Route) -> InstalledRoute | None:
    """Return another program's route with this destination and table, if this node's own packets use it."""
    to = ipaddress.ip_network(route.to)
    used = lookup(netlink, str(to[-1]) if to.prefixlen else _ANY_IPV6_HOST)
    is_foreign = used and used.protocol != PROTOCOL and (used.route.to, used.route.table) == (route.to, route.table)
    return used if is_foreign else None


def lookup(netlink: NetlinkSocket, address: str) -> InstalledRoute | None:
    """Return the route that this node's packets to an address match; None if they are dropped. Raises OSError."""
    try:
        return _installed(netlink.get(lookup_request(ipaddress.ip_address(address).packed)))
    except OSError as error:
        if error.errno in NO_ROUTE:
            return None
        raise


def lookup_request(address: bytes) -> bytes:
    """Encode a lookup of the route to a packed address, like `ip route get fibmatch`."""
    family, flags = (socket.AF_INET, RTM_F_LOOKUP_TABLE) if len(address) == 4 else (socket.AF_INET6, 0)
    body = RTMSG.pack(family, 8 * len(address), 0, 0, flags | RTM_F_FIB_MATCH) + pack({_RTA_DST: address})
    return HEADER.pack(HEADER.size + len(body), rtnl.RTM_GETROUTE, NLM_F_REQUEST, 0, 0) + body


def is_taken(netlink: NetlinkSocket, route: Route) -> bool:
    """Return whether the kernel has a route with this key, without reading its tables. Raises OSError.

    An IPv4 request without NLM_F_CREATE adds nothing, but the kernel still checks NLM_F_EXCL (fib_table_insert). The
    same request would add an IPv6 route, so IPv6 uses a lookup, which finds only a route that is in use.
    """
    if ":" in route.to:
        other = _foreign_ipv6(netlink, route)
        return other is not None and other.route.key == route.key
    return _exists(netlink, _request(rtnl.RTM_NEWROUTE, NLM_F_EXCL, route, {"type": rtnl.rt_type["blackhole"]}, {}))


def listed(netlink: NetlinkSocket) -> Iterator[Route]:
    """Yield our routes, with their keys and next hops."""
    return (installed.route for family in FAMILIES.values() for installed in _ours(netlink, family))


def _ours(netlink: NetlinkSocket, family: int, like: Route | None = None) -> Iterator[InstalledRoute]:
    """Yield our routes, limited to the key of `like` if it is given. The kernel scans all routes to find them."""
    # Decoding takes 0.1 ms for each message, so those that lack the destination's bytes are skipped.
    to = ipaddress.ip_network(like.to).network_address.packed.rstrip(b"\0") if like else b""
    for reply in netlink.dump(encode(rtmsg(), rtnl.RTM_GETROUTE, NLM_F_DUMP, {"family": family, "proto": PROTOCOL})):
        if (reply[HEADER.size], reply[PROTOCOL_AT]) == (family, PROTOCOL) and to in reply:
            installed = _installed(reply)
            if like is None or like.key == installed.route.key:
                yield installed


def _installed(reply: bytes) -> InstalledRoute:
    with decoded(rtmsg(), reply) as message:
        hops = message.get_attr("RTA_MULTIPATH")
        route = Route(
            network_text(message["family"], message.get_attr("RTA_DST"), message["dst_len"]),
            (hops[0] if hops else message).get_attr("RTA_GATEWAY"),
            table=message.get_attr("RTA_TABLE"),
            metric=message.get_attr("RTA_PRIORITY") or 0,
        )
        index = hops[0]["oif"] if hops else message.get_attr("RTA_OIF")
        return InstalledRoute(route, message["proto"], index, bool(hops))


def _exists(netlink: NetlinkSocket, request: bytes) -> bool:
    (error,) = netlink.change([request])
    return error is not None and error.errno == errno.EEXIST


def may_divert(route: Route, ip: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    """Return whether the route covers the address, unless it is the main table's default route."""
    to = ipaddress.ip_network(route.to)
    return ip in to and (to.prefixlen > 0 or route.table != MAIN_TABLE)


def _new_route(route: Route, index: int | None, flags: int, protocol: int = PROTOCOL) -> bytes:
    fields = {
        "proto": protocol,
        "type": rtnl.rt_type[route.type],
        "scope": RT_SCOPE_LINK if route.type == "unicast" and route.via is None else 0,
        "flags": RTNH_F_ONLINK * route.on_link,
    }
    more = {"RTA_GATEWAY": route.via, "RTA_OIF": index, "RTA_PREFSRC": route.source}
    return _request(rtnl.RTM_NEWROUTE, flags, route, fields, more)


def _request(kind: int, flags: int, route: Route, fields: dict[str, int], more: dict[str, str | int | None]) -> bytes:
    to = ipaddress.ip_network(route.to)
    key = {"RTA_DST": str(to.network_address), "RTA_TABLE": route.table, "RTA_PRIORITY": route.metric}
    header = {"family": FAMILIES[to.version], "dst_len": to.prefixlen, "proto": PROTOCOL}
    return encode(rtmsg(), kind, flags, header | fields, [pair for pair in (key | more).items() if pair[1]])
