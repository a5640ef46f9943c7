"""Close this host's TCP connections on addresses that it no longer has, as `ss --kill` does (sock_diag(7)).

pyroute2 has no message for that, and takes 0.1 ms to decode each socket of a busy server.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
import struct
from collections.abc import Collection, Iterator

from pyroute2.netlink import NETLINK_SOCK_DIAG, NLM_F_DUMP

from vyos_agent.daemon.kernel.rtnetlink import IpAddress, Kernel
from vyos_agent.netlink.netlink_socket import NetlinkSocket, request

SOCK_DIAG_BY_FAMILY = 20
SOCK_DESTROY = 21
"""Message types, from linux/sock_diag.h."""
_STATES = {"ESTABLISHED": 1, "FIN_WAIT1": 4, "CLOSE_WAIT": 8, "LAST_ACK": 9}
"""The states in which a socket waits for a peer that it can no longer reach (net/tcp_states.h). LISTEN is not one."""
_STATE_BITS = sum(1 << state for state in _STATES.values())
_REQUEST = struct.Struct("=BBxxI48s")
"""struct inet_diag_req_v2: family, protocol, states, and the socket's ID."""
_ID = slice(20, 68)
_LOCAL_ADDRESS = slice(24, 40)
"""Positions in a reply (struct inet_diag_msg). The ID has a cookie, so it never matches a later socket."""
_V4_MAPPED = bytes(10) + b"\xff\xff"


async def close_stale(ips: Collection[IpAddress]) -> int:
    """Close the connections on those of these addresses that no interface has, and return their number.

    Raises OSError, for example without CONFIG_INET_DIAG_DESTROY.
    """
    return await asyncio.to_thread(_close_stale, ips)


def _close_stale(ips: Collection[IpAddress]) -> int:
    with contextlib.closing(NetlinkSocket(NETLINK_SOCK_DIAG)) as diag, contextlib.closing(Kernel()) as kernel:
        connections = list(_connections(diag, ips))
        if not connections:
            return 0
        # The addresses are read last. If the group has returned meanwhile, its new connections are therefore safe.
        present = {entry.ip for entry in kernel.addresses_among({ip for ip, _ in connections})}
        errors = diag.change([destroy for ip, destroy in connections if ip not in present])
    for error in errors:
        if error is not None and error.errno not in (errno.ENOENT, errno.ESTALE):  # it has ended by itself
            raise error
    return errors.count(None)


def _connections(diag: NetlinkSocket, ips: Collection[IpAddress]) -> Iterator[tuple[IpAddress, bytes]]:
    """Yield the local address of each connection on these addresses, and the request that closes it."""
    # A server that listens on :: has its IPv4 clients on IPv6 sockets.
    by_family: dict[int, dict[bytes, IpAddress]] = {
        socket.AF_INET: {ip.packed + bytes(12): ip for ip in ips if ip.version == 4},
        socket.AF_INET6: {(_V4_MAPPED + ip.packed if ip.version == 4 else ip.packed): ip for ip in ips},
    }
    for family, wanted in by_family.items():
        for reply in diag.stream(_request(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, family, b"")):
            if (ip := wanted.get(reply[_LOCAL_ADDRESS])) is not None:
                yield ip, _request(SOCK_DESTROY, 0, family, reply[_ID])


def _request(kind: int, flags: int, family: int, socket_id: bytes) -> bytes:
    return request(kind, flags, _REQUEST.pack(family, socket.IPPROTO_TCP, _STATE_BITS, socket_id))
