"""Ask the kernel which route an address takes, and notice when the routes of groups change.

The sync process uses this to find out where the hosts of a conntrack entry are. A standby asks for each host in the
stream of entries, so `match` slices bytes like the rest of that stream. The daemon uses `routes.lookup` instead.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import socket
import struct
from typing import NamedTuple

from vyos_agent.daemon.kernel.routing import routes
from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL
from vyos_agent.daemon.kernel.routing.routes import EVENT_GROUPS, PROTOCOL_AT
from vyos_agent.netlink import socket_filter
from vyos_agent.netlink.netlink_socket import NetlinkSocket, nested, number

_LOOKUP_HEADS = {4: routes.lookup_request("0.0.0.0")[:-4], 16: routes.lookup_request("::")[:-16]}
"""A lookup without the address at its end, by the length of that address."""
_RTA_GATEWAY = 5
_RTA_MULTIPATH = 9
_FLAGS_REQUEST = struct.Struct("16sH22x")
"""struct ifreq, from netdevice(7): the name and the flags of an interface."""
_SIOCGIFFLAGS = 0x8913
_IFF_UP = 1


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
        reply = netlink.get(_LOOKUP_HEADS[len(address)] + address)
    except OSError as error:
        if error.errno in (errno.ENOBUFS, errno.ENOMEM):  # "no route" would let the caller delete live entries
            raise
        return RouteMatch()
    interface = ""
    next_hop = b""
    attributes = dict(nested(reply, routes.ATTRIBUTES_AT))
    if _RTA_MULTIPATH not in attributes:
        next_hop = attributes.get(_RTA_GATEWAY, b"")
        with contextlib.suppress(OSError):  # the interface is gone
            interface = socket.if_indextoname(number(attributes.get(routes.RTA_OIF)))
    return RouteMatch(
        interface,
        next_hop,
        specific=reply[routes.PREFIX_AT] > 0,
        local=routes.is_local(reply),
        of_group=reply[PROTOCOL_AT] == PROTOCOL,
    )


def is_up(interface: str) -> bool:
    """Return whether an interface exists, and is administratively up."""
    with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as sock:
        reply = fcntl.ioctl(sock, _SIOCGIFFLAGS, _FLAGS_REQUEST.pack(interface.encode(), 0))
        _, flags = _FLAGS_REQUEST.unpack(reply)
        return bool(flags & _IFF_UP)
    return False


def subscribe() -> socket.socket:
    """Return a non-blocking socket that gets a datagram when a route of a group is added or deleted. Raises OSError."""
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
    socket_filter.attach(
        sock, socket_filter.program([(socket_filter.LD_B, PROTOCOL_AT), (socket_filter.JEQ, PROTOCOL)])
    )
    sock.bind((0, EVENT_GROUPS))
    return sock
