"""Sockets in other network namespaces, with which a test can send and receive as any machine of the testbed.

`be_prompt` and `stamp_packets` make measured times independent of the machine's load.
"""

import contextlib
import ipaddress
import os
import socket
import struct
from collections.abc import Iterator

from testbed import netns

CLIENT_PRIORITY = 99
"""Above all daemons. A real client has its own CPU, so a probe's wait for one must not count as an outage."""
_SO_RCVBUFFORCE = 33  # asm-generic/socket.h
_SO_TIMESTAMPNS = 35  # asm-generic/socket.h
_TIMESPEC = struct.Struct("@ll")
NLMSG_DONE, RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR = 3, 20, 21, 22
_IFA_ADDRESS, _IFA_LOCAL = 1, 2
_IFA_LABEL = 3
_NLM_F_REQUEST_DUMP = 0x301
_NETLINK_HEADER = struct.Struct("=IHHII")  # struct nlmsghdr
_ADDRESS_HEADER = struct.Struct("=BBBBI")  # struct ifaddrmsg
_ATTRIBUTE = struct.Struct("=HH")  # struct rtattr


def socket_in(namespace: str, family: int, kind: int, protocol: int = 0) -> socket.socket:
    """Create a socket in another network namespace. It stays in that namespace."""
    return netns.within(namespace, lambda: socket.socket(family, kind, protocol))


def addresses(namespace: str) -> set[str]:
    """Return all IP addresses in a network namespace. Raises OSError if the namespace does not exist.

    Use this in loops: `ip` would need a process for each look.
    """
    ips: set[str] = set()
    with socket_in(namespace, socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as sock:
        length = _NETLINK_HEADER.size + _ADDRESS_HEADER.size
        sock.send(_NETLINK_HEADER.pack(length, RTM_GETADDR, _NLM_F_REQUEST_DUMP, 1, 0) + bytes(_ADDRESS_HEADER.size))
        while True:
            for kind, address in address_messages(sock.recv(65536)):
                if kind == NLMSG_DONE:
                    return ips
                ips.add(address)


def address_messages(data: bytes) -> Iterator[tuple[int, str]]:
    """Yield the type and the IP address of each rtnetlink message in a datagram, and (NLMSG_DONE, "") at its end."""
    offset = 0
    while offset + _NETLINK_HEADER.size <= len(data):
        length, kind, *_ = _NETLINK_HEADER.unpack_from(data, offset)
        if kind == NLMSG_DONE:
            yield kind, ""
        elif kind in (RTM_NEWADDR, RTM_DELADDR):
            raw = _address(data[offset + _NETLINK_HEADER.size : offset + length])
            if raw is not None:
                yield kind, str(ipaddress.ip_address(raw))
        offset += (length + 3) & ~3


def _address(body: bytes) -> bytes | None:
    attributes: dict[int, bytes] = {}
    offset = _ADDRESS_HEADER.size
    while offset + _ATTRIBUTE.size <= len(body):
        length, kind = _ATTRIBUTE.unpack_from(body, offset)
        attributes[kind] = body[offset + _ATTRIBUTE.size : offset + length]
        offset += max(4, (length + 3) & ~3)
    if attributes.get(_IFA_LABEL) == b"kube-ipvs0\0":  # kube-proxy's copy of a Service's address, which every node has
        return None
    return attributes.get(_IFA_LOCAL) or attributes.get(_IFA_ADDRESS)


def be_prompt(priority: int = 1, thread_id: int = 0) -> None:
    """Give a thread (0: this one) real-time priority, so that it does not wait for the processes that it measures."""
    with contextlib.suppress(OSError):  # not always permitted
        os.sched_setscheduler(thread_id, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(priority))


def set_receive_buffer(sock: socket.socket, size_bytes: int) -> None:
    """Set the size of the receive buffer. In a user namespace, net.core.rmem_max caps it."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, size_bytes)
    except PermissionError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size_bytes)


def stamp_packets(sock: socket.socket) -> None:
    """Make the kernel attach the arrival time to each packet that it receives from now on (socket(7))."""
    sock.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)


def arrival_ns(control: list[tuple[int, int, bytes]]) -> int:
    """Return the arrival time from the control messages of `recvmsg`, in nanoseconds of the wall clock."""
    ((_, _, stamp),) = control
    seconds, nanoseconds = _TIMESPEC.unpack(stamp)
    return int(seconds) * 1_000_000_000 + int(nanoseconds)
