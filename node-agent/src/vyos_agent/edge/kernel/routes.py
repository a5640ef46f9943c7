"""Routes as kernel objects of a group (`object_kind.ObjectKind`)."""

from __future__ import annotations

import errno
import functools
import ipaddress
import socket
from collections.abc import Iterator

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, rtnl
from pyroute2.netlink.rtnl.rtmsg import RT_SCOPE_LINK, RT_SCOPE_NOWHERE, RTNH_F_ONLINK, rtmsg

from vyos_agent.edge.kernel.netlink_socket import NetlinkSocket, decoded, encode
from vyos_agent.edge.kernel.object_kind import FAMILIES, PROTOCOL, network_text
from vyos_agent.edge.socket_filter import JEQ, JNE, LD_B, LD_H
from vyos_api.node_config import MAIN_TABLE, Route

_TYPE_AT, _PROTOCOL_AT = 4, 21
"""The positions of nlmsg_type and rtm_protocol in a message."""

EVENT_GROUPS: int = rtnl.RTMGRP_IPV4_ROUTE | rtnl.RTMGRP_IPV6_ROUTE
IGNORED_EVENTS: tuple[tuple[tuple[int, int], ...], ...] = (
    # A router with a full BGP table has thousands of such events in a second.
    ((LD_H, _TYPE_AT), (JEQ, socket.htons(rtnl.RTM_NEWROUTE))),
    ((LD_H, _TYPE_AT), (JEQ, socket.htons(rtnl.RTM_DELROUTE)), (LD_B, _PROTOCOL_AT), (JNE, PROTOCOL)),
)


@functools.lru_cache(maxsize=1024)
def addition(found: Route, index: int | None, *, replace: bool) -> bytes:
    """Encode the request that adds a route. The kernel refuses it if another program has one with its key."""
    fields = {
        "type": rtnl.rt_type[found.type],
        "scope": RT_SCOPE_LINK if found.type == "unicast" and found.via is None else 0,
        "flags": RTNH_F_ONLINK * found.on_link,
    }
    flags = NLM_F_CREATE | (NLM_F_REPLACE if replace else NLM_F_EXCL)
    more = {"RTA_GATEWAY": found.via, "RTA_OIF": index, "RTA_PREFSRC": found.source}
    return _request(rtnl.RTM_NEWROUTE, flags, found, fields, more)


@functools.lru_cache(maxsize=1024)
def removal(found: Route) -> bytes:
    """Encode the request that removes our route with this key, of any type and scope."""
    return _request(rtnl.RTM_DELROUTE, 0, found, {"scope": RT_SCOPE_NOWHERE}, {})


def is_taken(netlink: NetlinkSocket, found: Route) -> bool:
    """Return whether the kernel has an IPv4 route with this key, without reading its tables. Raises OSError.

    A request without NLM_F_CREATE adds nothing, but the kernel still checks NLM_F_EXCL (fib_table_insert). For IPv6,
    it would add the route, so the answer is always False.
    """
    if ipaddress.ip_network(found.to).version != 4:
        return False
    (refusal,) = netlink.change(
        [_request(rtnl.RTM_NEWROUTE, NLM_F_EXCL, found, {"type": rtnl.rt_type["blackhole"]}, {})]
    )
    return refusal is not None and refusal.errno == errno.EEXIST


def listed(netlink: NetlinkSocket) -> Iterator[Route]:
    """Yield our routes. The kernel filters them, but has to visit all others for that."""
    for family in FAMILIES.values():
        for answer in netlink.dump(
            encode(rtmsg(), rtnl.RTM_GETROUTE, NLM_F_DUMP, {"family": family, "proto": PROTOCOL})
        ):
            with decoded(rtmsg(), answer) as route:
                if (route["family"], route["proto"]) == (family, PROTOCOL):
                    to = network_text(family, route.get_attr("RTA_DST"), route["dst_len"])
                    yield Route(to, table=route.get_attr("RTA_TABLE"), metric=route.get_attr("RTA_PRIORITY") or 0)


def may_divert(found: Route, ip: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    """Return whether the route covers the address. The default route of the main table may rightly do so."""
    to = ipaddress.ip_network(found.to)
    return ip in to and (to.prefixlen > 0 or found.table != MAIN_TABLE)


def _request(kind: int, flags: int, route: Route, fields: dict[str, int], more: dict[str, str | int | None]) -> bytes:
    to = ipaddress.ip_network(route.to)
    key = {"RTA_DST": str(to.network_address), "RTA_TABLE": route.table, "RTA_PRIORITY": route.metric}
    header = {"family": FAMILIES[to.version], "dst_len": to.prefixlen, "proto": PROTOCOL}
    return encode(rtmsg(), kind, flags, header | fields, [pair for pair in (key | more).items() if pair[1]])
