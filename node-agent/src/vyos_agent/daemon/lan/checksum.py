"""The checksum of IPv4 headers, ICMP and ICMPv6."""

from __future__ import annotations

import struct


def checksum(data: bytes) -> int:
    """Compute the checksum of RFC 1071 over an even number of bytes."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF
