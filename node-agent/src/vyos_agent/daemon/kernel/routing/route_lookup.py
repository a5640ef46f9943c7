"""Ask the kernel which route an address takes, and notice when the routes of groups change."""

from __future__ import annotations

import contextlib
import fcntl
import socket
import struct
import sys
from typing import NamedTuple

from pyroute2.netlink import NLM_F_REQUEST
from pyroute2.netlink.rtnl import RTM_GETROUTE

from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL
from vyos_agent.daemon.kernel.routing.routes import EVENT_GROUPS, RTM_F_FIB_MATCH
from vyos_agent.netlink import socket_filter
from vyos_agent.netlink.netlink_socket import HEADER, NetlinkSocket
from vyos_agent.netlink.nft_messages import pack, unpack

_ROUTE = struct.Struct("=BBxxxBxBI")
"""struct rtmsg: family, prefix length, protocol, type, flags. pyroute2 would need 0.2 ms for a lookup."""
_PROTOCOL_AT = HEADER.size + 5
_LOCAL = 2
_DESTINATION, _INTERFACE, _NEXT_HOP = 1, 4, 5
_FLAGS_REQUEST, _SIOCGIFFLAGS, _IFF_UP = struct.Struct("16sH22x"), 0x8913, 1
"""struct ifreq, from netdevice(7)."""


class RouteMatch(NamedTuple):
    """The route that the kernel chooses for an address. The defaults stand for none."""

    interface: str = ""
    next_hop: bytes = b""
    specific: bool = False
    """False for a default route."""
    local: bool = False
    """Whether this node has the address."""
    of_group: bool = False
    """Whether the route moves with a group."""


def match(netlink: NetlinkSocket, address: bytes) -> RouteMatch:
    """Look up the route to a packed address, as `ip route get fibmatch` does."""
    family = socket.AF_INET if len(address) == 4 else socket.AF_INET6
    body = _ROUTE.pack(family, 8 * len(address), 0, 0, RTM_F_FIB_MATCH) + pack({_DESTINATION: address})
    try:
        reply = netlink.get(HEADER.pack(HEADER.size + len(body), RTM_GETROUTE, NLM_F_REQUEST, 0, 0) + body)
    except OSError:  # it is unreachable
        return RouteMatch()
    _, prefix, protocol, kind, _ = _ROUTE.unpack_from(reply, HEADER.size)
    attributes, interface = dict(unpack(reply, _ROUTE.size)), ""
    with contextlib.suppress(KeyError, OSError):  # it has several next hops, or the interface is gone
        interface = socket.if_indextoname(int.from_bytes(attributes[_INTERFACE], sys.byteorder))
    return RouteMatch(interface, attributes.get(_NEXT_HOP, b""), prefix > 0, kind == _LOCAL, protocol == PROTOCOL)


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
        sock, socket_filter.program([(socket_filter.LD_B, _PROTOCOL_AT), (socket_filter.JEQ, PROTOCOL)])
    )
    sock.bind((0, EVENT_GROUPS))
    return sock
