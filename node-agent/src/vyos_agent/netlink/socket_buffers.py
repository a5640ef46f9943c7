"""Set the size of socket buffers, beyond the host's limits if this process may."""

from __future__ import annotations

import logging
import socket
from typing import NamedTuple

logger = logging.getLogger(__name__)


class Buffer(NamedTuple):
    """The socket options of a buffer (asm-generic/socket.h), and the sysctl that limits `option`."""

    option: int
    force_option: int
    sysctl: str


RECEIVE = Buffer(socket.SO_RCVBUF, 33, "net.core.rmem_max")
SEND = Buffer(socket.SO_SNDBUF, 32, "net.core.wmem_max")
SHARED_SEND_BYTES = 4 << 20
"""The send buffer of a socket for many hosts. Packets that wait for ARP or NDP of a dead host count against it, up to
208 KiB (unres_qlen_bytes), which is all of the default. The kernel doubles this value, so 39 full queues fit."""

capped: dict[str, int] = {}
"""The sysctls that have capped a buffer, each with the value in bytes that would have been enough."""


def set_size(sock: socket.socket, buffer: Buffer, size_bytes: int) -> None:
    """Set the size of a buffer, or the largest size that is allowed. Raises OSError."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, buffer.force_option, size_bytes)
    except PermissionError:  # CAP_NET_ADMIN in a user namespace is not enough
        sock.setsockopt(socket.SOL_SOCKET, buffer.option, size_bytes)
        granted_bytes = sock.getsockopt(socket.SOL_SOCKET, buffer.option) // 2  # the kernel doubles the value
        if granted_bytes < size_bytes:
            log_capped(buffer.sysctl, size_bytes)


def log_capped(sysctl: str, wanted_bytes: int) -> None:
    """Log that a sysctl caps a buffer, unless the log already asks for at least this size."""
    if wanted_bytes > capped.get(sysctl, 0):
        capped[sysctl] = wanted_bytes
        logger.warning("socket buffer capped, so a burst may overflow it: set %s=%d on the host", sysctl, wanted_bytes)
