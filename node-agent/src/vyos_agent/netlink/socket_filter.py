"""Build classic BPF programs for sockets, so that unwanted packets never wake the event loop.

A program is a list of checks. A packet that fails one is dropped.
"""

from __future__ import annotations

import ctypes
import socket
import struct
from collections.abc import Sequence

SO_ATTACH_FILTER = 26
"""From asm-generic/socket.h."""
LD_W = 0x20
LD_H = 0x28
LD_B = 0x30
LD_LEN = 0x80
LD_H_IND = 0x48
LD_B_IND = 0x50
LDX_MSH = 0xB1
JA, JEQ, JGT, JGE, RET = 0x05, 0x15, 0x25, 0x35, 0x06
"""From linux/bpf_common.h: load a word, half word, byte, the length, a half word or byte relative to X, and an IPv4
header's length into X; jump always or on a condition; return."""
JNE = 0x1_0000 | JEQ
"""JEQ with its jumps exchanged. The kernel gets the low 16 bits."""
TAKE_ALL = 0xFFFF
_PORT_AT = 12
"""The position of the port ID in a netlink message (struct nlmsghdr)."""
CHECKS = {JEQ: (0, 1), JGE: (0, 1), JGT: (1, 0), JNE: (1, 0)}
"""For each jump code, whether a true and a false comparison skip the rest of the block (1) or continue (0)."""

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


def all_except(*alternatives: Sequence[Instruction]) -> bytes:
    """Return a program that drops packets that pass all checks of one alternative, and accepts all others."""
    return b"".join(_block(checks) + _DROP for checks in alternatives) + _ACCEPT


def netlink_event_of(port: int) -> list[Instruction]:
    """Return the checks for netlink events that the socket with this port ID has caused. 0 is the kernel itself."""
    return [(LD_W, _PORT_AT), (JEQ, socket.htonl(port))]


def _block(checks: Sequence[Instruction]) -> bytes:
    """Assemble checks; the first one that fails jumps to the second instruction after the block."""
    bytecode = b""
    for i, (code, operand) in enumerate(checks):
        yes, no = ((len(checks) - i) * side for side in CHECKS.get(code, (0, 0)))
        bytecode += _instruction(code, yes, no, operand)
    return bytecode


def _instruction(code: int, yes: int = 0, no: int = 0, operand: int = 0) -> bytes:
    return struct.pack("=HBBI", code & 0xFFFF, yes, no, operand)


_ACCEPT = _instruction(RET, operand=TAKE_ALL)
_DROP = _instruction(RET)
NOTHING = _DROP
"""The program for a socket that only sends."""


def attach(sock: socket.socket, bytecode: bytes) -> None:
    """Attach a program to a socket. Raises OSError."""
    buffer = ctypes.create_string_buffer(bytecode, len(bytecode))
    fprog = struct.pack("@HP", len(bytecode) // 8, ctypes.addressof(buffer))
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, fprog)
