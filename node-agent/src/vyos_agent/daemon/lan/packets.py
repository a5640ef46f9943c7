"""Build and parse the frames of ARP and neighbor discovery. Pure."""

from __future__ import annotations

import ipaddress
import struct
from typing import NamedTuple

from vyos_agent.daemon.kernel.rtnetlink import ARPHRD_ETHER, IpAddress, Link

ETH_P_IP = 0x0800
ETH_P_ARP = 0x0806
ETH_P_RARP = 0x8035
ETH_P_IPV6 = 0x86DD
BROADCAST = b"\xff" * 6
ARP = struct.Struct("!HHBBH6s4s6s4s")
"""An ARP packet (RFC 826): hardware and protocol types, their lengths, operation, sender and target."""
ARP_REQUEST = 1
ARP_REPLY = 2
RARP_REQUEST = 3
ALL_NODES = ipaddress.IPv6Address("ff02::1")
ALL_NODES_MAC = b"\x33\x33\x00\x00\x00\x01"
"""Ethernet address of all IPv6 nodes (RFC 2464 section 7)."""
ICMPV6 = 58
NEIGHBOUR_ADVERTISEMENT = 136
NA_ROUTER = 0x80000000
NA_OVERRIDE = 0x20000000
"""Flags of an advertisement (RFC 4861 section 4.4). The solicited flag is not set (section 7.2.6)."""
TARGET_LINK_LAYER_ADDRESS = 2
HOP_LIMIT = 255
"""Receivers drop packets with any other hop limit (RFC 4861 section 7.1.2)."""
NEIGHBOUR_SOLICITATION = 135
SOURCE_LINK_LAYER_ADDRESS = 1
"""Option type (RFC 4861 sections 4.3 and 4.6.1)."""
SOLICITED_NODE = ipaddress.IPv6Address("ff02::1:ff00:0")
"""Base of solicited-node addresses (RFC 4291 section 2.7.1); the target's low 24 bits are added."""
MULTICAST_MAC_PREFIX = b"\x33\x33"
"""The last four bytes of an IPv6 multicast address complete its MAC address (RFC 2464 section 7)."""
GROUP_BIT = 1
"""Set in the first byte of a broadcast or multicast MAC address."""

# Positions in an Ethernet frame, in bytes. NA is a neighbor advertisement; a solicitation has the same layout.
DESTINATION_MAC = slice(0, 6)
SOURCE_MAC = slice(6, 12)
ETHER_TYPE = slice(12, 14)
ETHERNET = 14  # the end of the Ethernet header
ARP_OPERATION = ETHERNET + 7  # its low byte
ARP_SENDER_IP = ETHERNET + 14
IPV6_NEXT = ETHERNET + 6
IPV6_SOURCE = ETHERNET + 8
IPV6_DESTINATION = ETHERNET + 24
IPV6_BODY = ETHERNET + 40
NA_TARGET = IPV6_BODY + 8
NA_OPTIONS = IPV6_BODY + 24

ADVERTISEMENT = struct.Struct("!8x16s")
"""The ICMPv6 message of an advertisement, without its options. It ends with the target."""
MAC_OPTION = struct.Struct("!BB6s")
"""An option of neighbor discovery: its type, its length in units of 8 bytes, and a MAC address."""


class NeighborReply(NamedTuple):
    """An ARP or NDP message in which a MAC address claims an IP address."""

    ip: IpAddress
    mac: bytes
    receiver: bytes
    """The frame's destination."""
    asker: IpAddress | None = None
    """The address to which an ARP reply or an advertisement is sent; None for an ARP request."""
    is_announcement: bool = False
    """Whether it is a gratuitous ARP request, or an advertisement to a multicast address."""


class Sender(NamedTuple):
    """The sender of a request. Neighbors may cache this pair."""

    ip: IpAddress
    mac: bytes


def checksum(data: bytes) -> int:
    """Compute the checksum of RFC 1071 over an even number of bytes."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def arp(operation: int, *, sender_mac: bytes, sender_ip: bytes, target_mac: bytes, target_ip: bytes) -> bytes:
    """Build an ARP packet for IPv4 over Ethernet, without the Ethernet header. All addresses are packed."""
    mac_bytes = 6
    ip_bytes = 4
    return ARP.pack(
        ARPHRD_ETHER, ETH_P_IP, mac_bytes, ip_bytes, operation, sender_mac, sender_ip, target_mac, target_ip
    )


def gratuitous(ip: ipaddress.IPv4Address, mac: bytes, operation: int) -> bytes:
    """Build an ARP frame with the same address as sender and target."""
    target_mac = bytes(6) if operation == ARP_REQUEST else mac
    body = arp(operation, sender_mac=mac, sender_ip=ip.packed, target_mac=target_mac, target_ip=ip.packed)
    return BROADCAST + mac + struct.pack("!H", ETH_P_ARP) + body


def advertisement(ip: ipaddress.IPv6Address, mac: bytes, *, router: bool) -> bytes:
    """Build an unsolicited neighbor advertisement to all nodes that overrides their caches."""
    flags = NA_OVERRIDE | (NA_ROUTER if router else 0)
    option = struct.pack("!BB6s", TARGET_LINK_LAYER_ADDRESS, 1, mac)  # the length is in units of 8 bytes
    packet = icmpv6(NEIGHBOUR_ADVERTISEMENT, struct.pack("!I16s", flags, ip.packed) + option, ip, ALL_NODES)
    return ALL_NODES_MAC + mac + struct.pack("!H", ETH_P_IPV6) + packet


def icmpv6(kind: int, tail: bytes, source: ipaddress.IPv6Address, target: ipaddress.IPv6Address) -> bytes:
    """Build an IPv6 packet of neighbor discovery; `tail` follows type, code and checksum."""
    head = struct.pack("!BB", kind, 0)
    without_checksum = head + bytes(2) + tail
    length = len(without_checksum)
    pseudo_header = source.packed + target.packed + struct.pack("!I3xB", length, ICMPV6)  # RFC 8200 section 8.1
    icmp = head + struct.pack("!H", checksum(pseudo_header + without_checksum)) + tail

    version = 6 << 28  # the traffic class and the flow label are 0
    return struct.pack("!IHBB16s16s", version, length, ICMPV6, HOP_LIMIT, source.packed, target.packed) + icmp


def request_frame(ip: IpAddress, link: Link, sender: Sender | None) -> bytes:
    """Build the frame that asks for an address. Without a sender, it is a probe of duplicate address detection."""
    source, mac = sender or Sender(unspecified(ip), link.mac)
    if isinstance(source, ipaddress.IPv4Address):
        body = arp(ARP_REQUEST, sender_mac=mac, sender_ip=source.packed, target_mac=bytes(6), target_ip=ip.packed)
        return BROADCAST + mac + struct.pack("!H", ETH_P_ARP) + body

    group = ipaddress.IPv6Address(int(SOLICITED_NODE) | (int(ip) & 0xFFFFFF))
    group_mac = MULTICAST_MAC_PREFIX + group.packed[-4:]
    body = struct.pack("!I16s", 0, ip.packed)
    if not source.is_unspecified:  # a probe must not have this option (RFC 4861 section 4.3)
        body += MAC_OPTION.pack(SOURCE_LINK_LAYER_ADDRESS, 1, mac)
    packet = icmpv6(NEIGHBOUR_SOLICITATION, body, source, group)
    return group_mac + mac + struct.pack("!H", ETH_P_IPV6) + packet


def unspecified(like: IpAddress) -> IpAddress:
    """Return 0.0.0.0 or ::, whichever has the IP version of `like`."""
    return ipaddress.IPv4Address(0) if like.version == 4 else ipaddress.IPv6Address(0)


def is_multicast(mac: bytes) -> bool:
    """Return whether a MAC address is a multicast address, or the broadcast address."""
    return bool(mac[0] & GROUP_BIT)


def parse_frame(data: bytes) -> NeighborReply | None:
    """Parse a frame that has passed the filter of a packet socket."""
    if int.from_bytes(data[ETHER_TYPE]) == ETH_P_ARP:
        return _parse_arp(data)
    destination = data[IPV6_DESTINATION:IPV6_BODY]
    return _parse_advertisement(data[IPV6_BODY:], destination, data[SOURCE_MAC], data[DESTINATION_MAC])


def parse_icmpv6(message: bytes, destination: bytes, link: Link) -> NeighborReply | None:
    """Parse an advertisement without its Ethernet header.

    Announcements, and replies to multicast solicitations, state their MAC address (RFC 4861 sections 7.2.4 and 7.2.6).
    """
    is_to_group = ipaddress.IPv6Address(destination).is_multicast
    receiver = MULTICAST_MAC_PREFIX + destination[-4:] if is_to_group else link.mac
    return _parse_advertisement(message, destination, None, receiver)


def _parse_arp(data: bytes) -> NeighborReply | None:
    """Parse any ARP frame. A request counts too, because it shows who uses its sender address."""
    if len(data) < ETHERNET + ARP.size:
        return None
    *_, operation, mac, sender, _, target = ARP.unpack_from(data, ETHERNET)
    ip = ipaddress.IPv4Address(sender)
    if operation == ARP_REPLY:
        return NeighborReply(ip, mac, data[DESTINATION_MAC], asker=ipaddress.IPv4Address(target))
    return NeighborReply(ip, mac, data[DESTINATION_MAC], is_announcement=target == sender)


def _parse_advertisement(
    message: bytes, destination: bytes, source_mac: bytes | None, receiver: bytes
) -> NeighborReply | None:
    """Parse an ICMPv6 neighbor advertisement. Its MAC address is that of its first option, or else `source_mac`."""
    mac = source_mac
    if len(message) >= ADVERTISEMENT.size + MAC_OPTION.size:
        option_type, length, stated_mac = MAC_OPTION.unpack_from(message, ADVERTISEMENT.size)
        if option_type == TARGET_LINK_LAYER_ADDRESS and length == 1:
            mac = stated_mac
    if mac is None or len(message) < ADVERTISEMENT.size:
        return None
    (target,) = ADVERTISEMENT.unpack_from(message)
    asker = ipaddress.IPv6Address(destination)
    return NeighborReply(ipaddress.IPv6Address(target), mac, receiver, asker, is_announcement=asker.is_multicast)
