"""Ask the kernel which route an address takes, and notice when the routes of groups change."""

from __future__ import annotations

import contextlib
import fcntl
import socket
import struct
from typing import NamedTuple

from vyos_agent.daemon.kernel.routing import routes
from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL
from vyos_agent.daemon.kernel.routing.routes import EVENT_GROUPS, PROTOCOL_AT
from vyos_agent.netlink import socket_filter
from vyos_agent.netlink.netlink_socket import NetlinkSocket

_FLAGS_REQUEST, _SIOCGIFFLAGS, _IFF_UP = struct.Struct("16sH22x"), 0x8913, 1
"""struct ifreq, from netdevice(7)."""


class RouteMatch(NamedTuple):
    """The route that the kernel chooses for an address. The defaults mean that there is no route."""

    interface: str = ""
    next_hop: bytes = b""
    specific: bool = False
    """False for a default route."""
    local: bool = False
    """Whether this node has the address."""
    of_group: bool = False
    """Whether the route moves with a group."""


def match(netlink: NetlinkSocket, address: bytes) -> RouteMatch:
    """Look up the route to a packed address. A route with several next hops has neither interface nor next hop."""
    try:
        route = routes.decode(netlink.get(routes.lookup_request(address)))
    except OSError:  # the address is unreachable
        return RouteMatch()
    interface = ""
    next_hop = b""
    if not route.multipath:
        next_hop = routes.packed(route.via)
        with contextlib.suppress(OSError):  # the interface is gone
            interface = socket.if_indextoname(route.link_index or 0)
    return RouteMatch(interface, next_hop, route.prefix > 0, route.is_local, route.protocol == PROTOCOL)


def is_up(interface: str) -> bool:
    """Return whether an interface exists, and is administratively up."""
    with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as sock:
        reply = fcntl.ioctl(sock, _SIOCGIFFLAGS, _FLAGS_REQUEST.pack(interface.encode(), 0))
        return bool(_FLAGS_REQUEST.unpack(reply)[1] & _IFF_UP)
    return False


def subscribe() -> socket.socket:
    """Return a non-blocking socket that gets a datagram when a route of a group is added or deleted. Raises OSError."""
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
    socket_filter.attach(
        sock, socket_filter.program([(socket_filter.LD_B, PROTOCOL_AT), (socket_filter.JEQ, PROTOCOL)])
    )
    sock.bind((0, EVENT_GROUPS))
    return sock
