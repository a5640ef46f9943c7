"""Build classic BPF programs for sockets, so that unwanted packets never wake the event loop.

A program is a list of checks. A packet that fails one is dropped. Each check loads a value and compares it. For
example, `program([(LD_B, 21), (JEQ, 118)])` accepts the packets whose byte at offset 21 is 118.
"""

from __future__ import annotations

import ctypes
import socket
import struct
from collections.abc import Mapping, Sequence

SO_ATTACH_FILTER = 26
"""From asm-generic/socket.h."""

# The opcodes, from linux/bpf_common.h.
LD_W = 0x20  # load four bytes
LD_H = 0x28  # load two bytes
LD_B = 0x30  # load one byte
LD_LEN = 0x80  # load the packet's length
LD_H_IND = 0x48  # load two bytes, at an offset from the register X
LD_B_IND = 0x50  # load one byte, at an offset from X
LDX_MSH = 0xB1  # load the length of an IPv4 header into X
AND = 0x54  # keep only these bits of the loaded value
JA = 0x05  # jump always
JEQ = 0x15  # jump if equal
JGT = 0x25  # jump if greater
JGE = 0x35  # jump if greater or equal
RET = 0x06  # accept this many bytes of the packet
JNE = 0x1_0000 | JEQ
"""JEQ with its jumps exchanged. The kernel gets the low 16 bits."""
TAKE_ALL = 0xFFFF
ETHER_TYPE = 0xFFFF_F000
PACKET_TYPE = 0xFFFF_F004
INTERFACE_INDEX = 0xFFFF_F008
"""Offsets at which a load returns what the kernel knows about a frame (SKF_AD_PROTOCOL, _PKTTYPE and _IFINDEX)."""
_VLAN_TAG = 0xFFFF_F02C
_HAS_VLAN_TAG = 0xFFFF_F030
"""SKF_AD_VLAN_TAG and SKF_AD_VLAN_TAG_PRESENT. The kernel takes the tag out of a frame before a filter runs."""
_VLAN_ID_BITS = 0x0FFF
IP_HEADER = 0xFFF0_0000
"""The offset of the IP header on any kind of socket (SKF_NET_OFF)."""
_INSTRUCTION_BYTES = 8
_PORT_AT = 12
"""The position of the port ID in a netlink message (struct nlmsghdr)."""

Instruction = tuple[int, int]
"""An opcode and its operand. A packet passes JEQ, JNE and JGE if the comparison is true, and JGT if it is false."""


def program(checks: Sequence[Instruction], alternatives: Sequence[Sequence[Instruction]] = ()) -> bytes:
    """Return a program that accepts a packet if it passes all `checks`, and one of the `alternatives` if any exist."""
    bytecode = _block(checks) if checks else b""
    if not alternatives:
        return bytecode + _ACCEPT + _DROP
    if checks:  # jumps are short, so each block has a drop instruction nearby
        bytecode += _instruction(JA, operand=1) + _DROP
    for alternative in alternatives:
        bytecode += _block(alternative) + _ACCEPT
    return bytecode + _DROP


def all_except(*alternatives: Sequence[Instruction], then: bytes | None = None) -> bytes:
    """Return a program that drops packets that pass all checks of one alternative. `then` may filter the others."""
    return b"".join(_block(checks) + _DROP for checks in alternatives) + (then or _ACCEPT)


def by_ether_type(programs: Mapping[int, bytes]) -> bytes:
    """Return a program that runs the one of `programs` for a frame's EtherType, and drops all other frames.

    It also drops frames with a VLAN ID: a tap on eth0 gets those of eth0.7, which is another LAN. A tap on eth0.7 gets
    them without the tag.
    """
    drop_other_vlans = _block([(LD_W, _HAS_VLAN_TAG), (JNE, 0), (LD_W, _VLAN_TAG), (AND, _VLAN_ID_BITS), (JNE, 0)])
    drop_other_vlans += _DROP
    bytecode = _instruction(LD_H, operand=ETHER_TYPE)
    for ether_type, of_type in programs.items():
        bytecode += _instruction(JEQ, yes=1, operand=ether_type)
        bytecode += _instruction(JA, operand=len(drop_other_vlans + of_type) // _INSTRUCTION_BYTES)
        bytecode += drop_other_vlans + of_type
    return bytecode + _DROP


def netlink_event_of(port: int) -> list[Instruction]:
    """Return the checks for netlink events that the socket with this port ID has caused. 0 is the kernel itself."""
    return [(LD_W, _PORT_AT), (JEQ, socket.htonl(port))]


def _block(checks: Sequence[Instruction]) -> bytes:
    """Assemble checks; the first one that fails jumps to the second instruction after the block."""
    bytecode = b""
    for i, (code, operand) in enumerate(checks):
        past_block = len(checks) - i
        if code in (JEQ, JGE):
            bytecode += _instruction(code, no=past_block, operand=operand)
        elif code in (JGT, JNE):
            bytecode += _instruction(code, yes=past_block, operand=operand)
        else:
            bytecode += _instruction(code, operand=operand)
    return bytecode


def _instruction(code: int, yes: int = 0, no: int = 0, operand: int = 0) -> bytes:
    """Encode a struct sock_filter. `yes` and `no` are how many instructions a true and a false comparison skip."""
    return struct.pack("=HBBI", code & 0xFFFF, yes, no, operand)


_ACCEPT = _instruction(RET, operand=TAKE_ALL)
_DROP = _instruction(RET)
NOTHING = _DROP
"""The program for a socket that only sends."""


def attach(sock: socket.socket, bytecode: bytes) -> None:
    """Attach a program to a socket. Raises OSError."""
    buffer = ctypes.create_string_buffer(bytecode, len(bytecode))
    fprog = struct.pack("@HP", len(bytecode) // _INSTRUCTION_BYTES, ctypes.addressof(buffer))
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, fprog)
