"""The netlink messages of nftables (linux/netfilter/nf_tables.h). pyroute2 cannot encode `fib` correctly."""

from __future__ import annotations

import errno
import struct
from collections.abc import Iterator
from typing import Any

from pyroute2.netlink import NLA_F_NESTED, NLM_F_REQUEST

from vyos_agent.netlink.netlink_socket import HEADER, NetlinkSocket, attribute, nested

NFTABLES = 10
"""The subsystem, which is the high byte of each message type."""
NEW_TABLE = NFTABLES << 8 | 0
GET_TABLE = NFTABLES << 8 | 1
DELETE_TABLE = NFTABLES << 8 | 2
NEW_CHAIN = NFTABLES << 8 | 3
GET_CHAIN = NFTABLES << 8 | 4
NEW_RULE = NFTABLES << 8 | 6
GET_RULE = NFTABLES << 8 | 7
GET_SET = NFTABLES << 8 | 10
GET_ELEMENTS = NFTABLES << 8 | 13
GET_GENERATION = NFTABLES << 8 | 16
UNSUPPORTED = (errno.EPROTONOSUPPORT, errno.EINVAL, errno.EOPNOTSUPP)  # the errors of a kernel without nftables
EVENT_GROUP = 1 << 6
"""The bit of NFNLGRP_NFTABLES."""
_INET = 1
_GENERATION_ID = 1
_LIST_ELEMENT = 1
_FAMILY = struct.Struct("!BxH")
"""struct nfgenmsg: the family, and the subsystem in the messages that begin and end a transaction."""


def message(kind: int, flags: int, attributes: object = b"", *, family: int = _INET, subsystem: int = 0) -> bytes:
    """Encode a request. `attributes` are passed to `pack`. A `family` of 0 stands for all."""
    body = _FAMILY.pack(family, subsystem) + pack(attributes)
    return HEADER.pack(HEADER.size + len(body), kind, flags | NLM_F_REQUEST, 0, 0) + body


def generation(netlink: NetlinkSocket) -> bytes:
    """Return a value that changes with each transaction of nftables. Raises OSError."""
    return dict(unpack(netlink.get(message(GET_GENERATION, 0, family=0))))[_GENERATION_ID]


def pack(value: Any) -> bytes:
    """Encode a number, a text, bytes, a dictionary of attributes by type, or a list of such dictionaries."""
    if isinstance(value, int):
        return value.to_bytes(4, signed=True)
    if isinstance(value, str):
        return value.encode() + b"\0"
    if isinstance(value, bytes):
        return value
    members = value.items() if isinstance(value, dict) else [(_LIST_ELEMENT, member) for member in value]
    packed = b""
    for kind, member in members:
        data = pack(member)
        flag = NLA_F_NESTED if isinstance(member, dict | list) else 0
        packed += attribute(kind | flag, data)
    return packed


def unpack(reply: bytes, head_bytes: int = _FAMILY.size) -> Iterator[tuple[int, bytes]]:
    """Yield the type and value of each attribute of a message. `head_bytes` is the size of its family header."""
    return nested(reply, HEADER.size + head_bytes)


def text(value: bytes) -> str:
    """Decode a string attribute."""
    return value.partition(b"\0")[0].decode(errors="replace")
