"""Act as a client of the owner: send echo requests to its MAC address, and wait for the replies.

A packet socket bypasses this node's routes and firewall, so that their faults are not blamed on the owner.

A standby runs this for a forwarding check. It pings the check's targets, which lie beyond the owner, up to three times.
Any reply passes the run. From the second attempt on, it also pings the owner's shared address. The run fails only if
the owner replies to all of those pings: otherwise, the standby's own link may be losing the packets.

On a slow line, the replies to a run arrive after its timeout. They then pass the next run that gets no reply of its
own. The further replies to a run that got one in time, such as that of a second target, pass nothing. Otherwise, the
first run of each outage would pass.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import itertools
import secrets
import socket
import struct
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, Link
from vyos_agent.daemon.lan.listener import READS_MAX
from vyos_agent.daemon.lan.packets import ETH_P_IP, ETH_P_IPV6, checksum
from vyos_agent.daemon.lan.socket_closer import close_later
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_agent.netlink import socket_filter
from vyos_agent.netlink.socket_filter import JEQ, LD_B, LD_W
from vyos_api.agent.node_config import Address, ForwardingProbe, is_link_local
from vyos_api.status.finding import Finding

WAITS = (0.25, 0.25, 0.5)
"""The fraction of the timeout to wait after each echo request. A reply to an earlier request still counts."""
LATE_MS = 10_000
"""A reply that is up to this late counts for a later run. An upload can fill a modem's buffer for seconds, and another
owner would be no faster."""
TTL = 64
DONT_FRAGMENT = 0x4000
_ECHO = struct.Struct("!BxHHH4s8s")
"""Type, checksum, identifier, sequence number, a tag for the socket's filter, and a random token for each request."""
_TAG = b"VYCF"
_TAG_AT = 8
"""The position of the tag in `_ECHO`."""
_TOKEN_BYTES = 8


class _Family(NamedTuple):
    ethertype: int
    header_bytes: int
    request_type: int
    reply_type: int


_FAMILIES = {
    4: _Family(ETH_P_IP, header_bytes=20, request_type=8, reply_type=0),
    6: _Family(ETH_P_IPV6, header_bytes=40, request_type=128, reply_type=129),
}


class _Path(NamedTuple):
    """The first hop of the requests of one IP version."""

    link: Link
    source: IpAddress
    gateway: IpAddress
    mac: bytes


class _Pending(NamedTuple):
    at_ms: int
    replied: asyncio.Event


class Inconclusive(Exception):
    """The check could not tell whether the owner forwards."""

    def __init__(self, fact: str, advice: str) -> None:
        self.finding = Finding(fact, advice)
        super().__init__(self.finding.message)


class OwnerSilent(Inconclusive):
    """The owner itself did not reply either, so the fault may be in this node's own connection to the LAN."""


class Client:
    """Runs one forwarding check, in the event loop's thread."""

    def __init__(self, links: Links, addresses: NodeAddresses) -> None:
        self._links = links
        self._addresses = addresses
        self._sockets: dict[int, socket.socket] = {}
        self._identifiers = itertools.count(secrets.randbits(16))
        self._pending: dict[bytes, _Pending] = {}
        """The requests without a reply, by their tokens."""
        self._replied_late = asyncio.Event()
        """Set by a target's reply to a run that had none in time, until that reply has passed another run."""
        self._timed_out_ms = 0
        """When the latest run without a reply of its own ended."""

    async def run(self, probe: ForwardingProbe, macs: Mapping[Address, bytes], timeout_s: float) -> bool:
        """Return whether any target replies through the owner, whose MAC addresses are `macs`. Raises Inconclusive."""
        targets = [ipaddress.ip_address(text) for text in probe.addresses]
        paths: dict[int, _Path] = {target.version: self._path(probe, macs, target.version) for target in targets}
        self._pending = {token: sent for token, sent in self._pending.items() if now() < sent.at_ms + LATE_MS}
        forwarded = asyncio.Event()
        owner_replies = list[tuple[_Path, asyncio.Event]]()
        for attempt, share in enumerate(WAITS):
            for target in targets:
                self._send(paths[target.version], target, probe.size, forwarded)
            if attempt > 0:
                for path in paths.values():
                    replied = asyncio.Event()
                    owner_replies.append((path, replied))
                    self._send(path, path.gateway, probe.size, replied)
            await background.wait(forwarded, share * timeout_s)
            if forwarded.is_set():
                if now() > self._timed_out_ms + LATE_MS:  # the line is no longer slow
                    self._replied_late.clear()
                return True

        self._timed_out_ms = now()
        for token, sent in self._pending.items():
            if sent.replied is forwarded:
                self._pending[token] = sent._replace(replied=self._replied_late)
        if self._replied_late.is_set():
            self._replied_late.clear()
            return True

        for path, replied in owner_replies:
            if not replied.is_set():
                hint = "check the switch ports and VLANs of both, and that the owner accepts echo requests"
                raise OwnerSilent(f"the owner does not reply at {path.gateway} on {path.link.name}", hint)
        return False

    def close(self) -> None:
        """Close the sockets."""
        for sock in self._sockets.values():
            asyncio.get_running_loop().remove_reader(sock)
            close_later(sock)
        self._sockets.clear()

    def _path(self, probe: ForwardingProbe, macs: Mapping[Address, bytes], version: int) -> _Path:
        gateways = [gateway for gateway in probe.gateways(list(macs), version) if gateway.interface]
        link = self._links.get(gateways[0].interface) if gateways else None
        if link is None or not link.on_ethernet:
            raise Inconclusive("its LAN is down, missing or no Ethernet", "connect it, or set forwarding.interface")
        if not macs[gateways[0]]:
            raise Inconclusive(f"the owner has no interface for {gateways[0].ip}", "compare the manifests of both")
        for gateway in gateways:
            if (source := self._source(link, gateway, gateways)) is not None:
                return _Path(link, source, ipaddress.ip_address(gateway.ip), macs[gateway])
        hint = "add one, or select the clients' LAN with forwarding.interface"
        raise Inconclusive(f"{link.name} has no address of its own in the network of {gateways[0].ip}", hint)

    def _source(self, link: Link, gateway: Address, gateways: Sequence[Address]) -> IpAddress | None:
        """Return this node's address in the clients' subnet. The owner may drop packets from other sources."""
        shared = ipaddress.ip_address(gateway.ip)
        own = [entry for entry in self._addresses.on(link.index) if entry.ip.version == shared.version]
        any_network = all(is_link_local(address.ip) for address in gateways)
        usable = [entry for entry in own if not entry.ip.is_link_local and (any_network or shared in entry.network)]
        if not usable:
            return None
        # Deprecated addresses come last, and global ones come before unique local ones (fd00::/8).
        return min(usable, key=lambda entry: (entry.deprecated, entry.address.startswith("fd"))).ip

    def _send(self, path: _Path, target: IpAddress, size: int, replied: asyncio.Event) -> None:
        token = secrets.token_bytes(_TOKEN_BYTES)
        ethertype = _FAMILIES[target.version].ethertype
        self._pending[token] = _Pending(now(), replied)
        # With a new identifier, the request is a new connection, which the firewall and NAT must handle.
        packet = _request(path.source, target, next(self._identifiers) & 0xFFFF, token, size)
        try:
            sock = self._sockets.get(target.version) or self._open(target.version)
            sock.bind((path.link.name, ethertype))  # again, because the interface may have been replaced
            sock.sendto(packet, (path.link.name, ethertype, 0, 0, path.mac))
        except OSError as error:
            hint = "check the interface, its MTU and forwarding.size"
            raise Inconclusive(f"it cannot send {size} bytes on {path.link.name} ({error.strerror})", hint) from None

    def _open(self, version: int) -> socket.socket:
        family = _FAMILIES[version]
        icmp_at = family.header_bytes
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, 0)
        self._sockets[version] = sock
        asyncio.get_running_loop().add_reader(sock, self._receive, sock, icmp_at)
        replies = [(LD_B, icmp_at), (JEQ, family.reply_type), (LD_W, icmp_at + _TAG_AT), (JEQ, int.from_bytes(_TAG))]
        socket_filter.attach(sock, socket_filter.program(replies))
        return sock

    def _receive(self, sock: socket.socket, icmp_at: int) -> None:
        with contextlib.suppress(OSError):
            for _ in range(READS_MAX):
                packet = sock.recv(icmp_at + _ECHO.size)  # cut off after the token
                request = self._pending.pop(packet[-_TOKEN_BYTES:], None)
                if request is not None:
                    request.replied.set()


def _request(source: IpAddress, target: IpAddress, identifier: int, token: bytes, size: int) -> bytes:
    """Build an IP packet of `size` bytes. Its padding is zeros, which do not change the checksum."""
    family = _FAMILIES[target.version]
    addresses = source.packed + target.packed
    length = size - family.header_bytes
    if target.version == 4:
        # 0x45 is version 4, with a header of five words (RFC 791).
        start = struct.pack("!BxHxxHBB", 0x45, size, DONT_FRAGMENT, TTL, socket.IPPROTO_ICMP)
        header = start + checksum(start + addresses).to_bytes(2) + addresses
        pseudo_header = b""
    else:
        header = struct.pack("!IHBB", 6 << 28, length, socket.IPPROTO_ICMPV6, TTL) + addresses
        pseudo_header = addresses + struct.pack("!II", length, socket.IPPROTO_ICMPV6)
    total = checksum(pseudo_header + _ECHO.pack(family.request_type, 0, identifier, 1, _TAG, token))
    return header + _ECHO.pack(family.request_type, total, identifier, 1, _TAG, token).ljust(length, b"\0")
