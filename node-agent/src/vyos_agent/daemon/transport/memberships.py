"""Remind snooping switches of this node's multicast groups, on the interfaces where no heartbeats arrive.

Such a switch forwards a group only to the ports from which it has seen an IGMP or MLD report. It forgets them when a
port goes down, and after some minutes if no querier asks. It also misses the kernel's reports while spanning tree
blocks the port. Nothing shows when that ends, so a report is sent every second until a heartbeat arrives.

Leaving and joining again would not do: the kernel sends no report while a second socket is in the group.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
import struct
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.process import background
from vyos_agent.daemon.transport import multicast
from vyos_agent.guardian.process import prioritize

REPORT_S = 1.0
"""The time between two reports: the Unsolicited Report Interval of RFC 3376, section 8.11."""
_PROC_NET = Path("/proc/thread-self/net")
_IGMP_REPORT_TYPES = {"V1": 0x12, "V2": 0x16, "V3": 0x22}
_MLD_V1_REPORT = 131
_MLD_V2_REPORT = 143
_IGMP_V3_ROUTERS = "224.0.0.22"
_MLD_V2_ROUTERS = "ff02::16"
_CHANGE_TO_EXCLUDE_MODE = 4
"""The record with which the kernel joins a group for all sources (RFC 3376, section 4.2.12)."""
_IPV4_ROUTER_ALERT = bytes.fromhex("94040000")
_IPV6_ROUTER_ALERT = bytes.fromhex("0000050200000100")
"""The option that each report must have (RFC 2113), and a hop-by-hop header with it (RFC 2711)."""


class Membership(NamedTuple):
    """A multicast group on one interface."""

    group: str
    link_index: int


Refresh = Callable[[socket.socket, Membership], None]


class Memberships:
    """The silent sockets of all clusters. Those with the same membership share their reports."""

    def __init__(self, links: Links, refresh: Refresh) -> None:
        self._links = links
        self._refresh = refresh
        self._silent: dict[socket.socket, Membership] = {}
        self._tasks: dict[Membership, asyncio.Task[None]] = {}

    def start_reports(self, sock: socket.socket, membership: Membership) -> None:
        """Send reports for a socket's membership until `stop_reports` is called."""
        self._silent[sock] = membership
        if membership not in self._tasks:
            self._tasks[membership] = background.start("membership reports", lambda: self._repeat(membership))

    def stop_reports(self, sock: socket.socket) -> None:
        """Record that a socket receives frames, or is about to be closed."""
        self._silent.pop(sock, None)

    async def close(self) -> None:
        """End all reports."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def _repeat(self, membership: Membership) -> None:
        while sockets := [sock for sock, joined in self._silent.items() if joined == membership]:
            with contextlib.suppress(OSError):  # the interface is down or gone, which is reported elsewhere
                await self._links.run(functools.partial(self._refresh, sockets[0], membership))
            await asyncio.sleep(REPORT_S)
        del self._tasks[membership]


def refresh(sock: socket.socket, membership: Membership) -> None:
    """Send one report, or join again if the kernel has dropped the socket's membership. Blocks. Raises OSError.

    The report has the version of the kernel's own, which follows the querier. An old switch would ignore a newer one.
    If that switch floods the group for this reason, an older report would end that, and cut the peers off.
    """
    if sock.family == socket.AF_INET and (version := _igmp_version(membership)):
        _send_igmp_report(membership, version)
    elif sock.family == socket.AF_INET6 and (version := _mld_version(membership)):
        _send_mld_report(membership, version)
    else:
        multicast.join_again(sock, membership.group, membership.link_index)


def _igmp_version(membership: Membership) -> str | None:
    """Return "V1", "V2" or "V3", or None if the kernel does not have this membership."""
    listed_group = f"{int.from_bytes(socket.inet_aton(membership.group), sys.byteorder):08X}"
    version = None
    # A line such as "2 eth0 : 1 V3" is followed by an indented line for each group of that interface.
    for line in _read("igmp"):
        first, *_, last = line.split()
        if not line.startswith("\t"):
            version = last if first == str(membership.link_index) else None
        elif version and first == listed_group:
            return version
    return None


def _mld_version(membership: Membership) -> str | None:
    """Return "V1" or "V2", or None if the kernel does not have this membership."""
    listed_group = socket.inet_pton(socket.AF_INET6, membership.group).hex()
    for line in _read("igmp6"):
        index, interface, group, *_ = line.split()
        if (int(index), group) == (membership.link_index, listed_group):
            # The kernel does not show its version, but it counts the reports of version 1 that it has sent.
            counters = dict(counter.split() for counter in _read(f"dev_snmp6/{interface}"))
            return "V1" if int(counters["Icmp6OutGroupMembResponses"]) else "V2"
    return None


def _read(name: str) -> list[str]:
    return (_PROC_NET / name).read_text(errors="surrogateescape").splitlines()


def _send_igmp_report(membership: Membership, version: str) -> None:
    group = socket.inet_aton(membership.group)
    body = _one_record(group) if version == "V3" else group
    destination = _IGMP_V3_ROUTERS if version == "V3" else membership.group
    head = bytes([_IGMP_REPORT_TYPES[version], 0])
    checksum = -int.from_bytes(head + body) % 0xFFFF  # the complement of the sum of all 16-bit words (RFC 1071)
    with socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_IGMP) as sock:
        sock.setsockopt(socket.SOL_SOCKET, multicast.SO_BINDTOIFINDEX, membership.link_index)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_OPTIONS, _IPV4_ROUTER_ALERT)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
        prioritize(sock)
        sock.sendto(head + checksum.to_bytes(2) + body, (destination, 0))


def _send_mld_report(membership: Membership, version: str) -> None:
    """Send a report. The kernel adds the checksum."""
    group = socket.inet_pton(socket.AF_INET6, membership.group)
    if version == "V2":
        report = struct.pack("!B3x", _MLD_V2_REPORT) + _one_record(group)
        destination = _MLD_V2_ROUTERS
    else:
        report = struct.pack("!B7x", _MLD_V1_REPORT) + group
        destination = membership.group
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6) as sock:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_HOPOPTS, _IPV6_ROUTER_ALERT)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        # This selects the interface, and the link-local source that a report needs even for a group of a wider scope.
        sock.connect((_MLD_V2_ROUTERS, 0, 0, membership.link_index))
        sock.sendto(report, (destination, 0))


def _one_record(group: bytes) -> bytes:
    """Return what follows the checksum in a report of IGMPv3 or MLDv2 for one packed group."""
    return struct.pack("!2xHB3x", 1, _CHANGE_TO_EXCLUDE_MODE) + group
