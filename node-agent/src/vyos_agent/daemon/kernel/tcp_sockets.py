"""Close the TCP sockets that would block a returning client, as `ss --kill` does (sock_diag(7)).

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
_LISTEN_BIT = 1 << 10
_REQUEST = struct.Struct("=BBxxI48s")
"""struct inet_diag_req_v2: family, protocol, states, and the socket's ID."""
_STATE_AT = 17
_ID = slice(20, 68)
_LOCAL_PORT = slice(20, 22)
_REMOTE_PORT = slice(22, 24)
_LOCAL_ADDRESS = slice(24, 40)
"""Positions in a reply (struct inet_diag_msg). The ID has a cookie, so it never matches a later socket."""
_V4_MAPPED = bytes(10) + b"\xff\xff"
NFS_PORT = 2049


async def close_stale(ips: Collection[IpAddress]) -> int:
    """Close the connections whose client may return from the same port, and return their number.

    Only those of `ips` count that no interface has. Raises OSError, for example without CONFIG_INET_DIAG_DESTROY.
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
    """Yield the local address of each such connection on these addresses, and the request that closes it."""
    # A server that listens on :: has its IPv4 clients on IPv6 sockets.
    by_family: dict[int, dict[bytes, IpAddress]] = {
        socket.AF_INET: {ip.packed + bytes(12): ip for ip in ips if ip.version == 4},
        socket.AF_INET6: {(_V4_MAPPED + ip.packed if ip.version == 4 else ip.packed): ip for ip in ips},
    }
    for family, wanted in by_family.items():
        listeners = diag.stream(_request(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, family, b"", _LISTEN_BIT))
        server_ports = {listener[_LOCAL_PORT] for listener in listeners}
        for reply in diag.stream(_request(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, family, b"")):
            ip = wanted.get(reply[_LOCAL_ADDRESS])
            if ip is None:
                continue
            # An outgoing connection, for example to port 443, has a privileged remote port too, but no client. A server
            # that the move has stopped has no listener either, but its sockets are closing.
            is_outgoing = reply[_STATE_AT] == _STATES["ESTABLISHED"] and reply[_LOCAL_PORT] not in server_ports
            if not is_outgoing and _may_return_from_same_port(reply):
                yield ip, _request(SOCK_DESTROY, 0, family, reply[_ID])


def _may_return_from_same_port(reply: bytes) -> bool:
    """Whether the client of a server's socket may reconnect from the same port.

    Linux's RPC client does that for NFS and its lock manager, from a privileged port unless it is mounted with
    `noresvport`. Peers such as SIP trunks connect from their own listening port. Other clients get a new port.
    """
    local_port = int.from_bytes(reply[_LOCAL_PORT])
    remote_port = int.from_bytes(reply[_REMOTE_PORT])
    return local_port in (NFS_PORT, remote_port) or remote_port < socket.IPPORT_RESERVED


def _request(kind: int, flags: int, family: int, socket_id: bytes, state_bits: int = _STATE_BITS) -> bytes:
    return request(kind, flags, _REQUEST.pack(family, socket.IPPROTO_TCP, state_bits, socket_id))
