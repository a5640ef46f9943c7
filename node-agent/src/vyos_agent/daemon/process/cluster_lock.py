"""Allow only one daemon per cluster and network namespace.

The lock is a unix socket with an abstract name (unix(7)). Such a name is unique in a network namespace, even among
containers that share no files, and the kernel frees it when the process dies. Any user can bind it, so the
process that has it need not be a daemon.
"""

from __future__ import annotations

import errno
import re
import socket

PREFIX = "vyos-cluster/"


class ClusterLocked(Exception):
    """Another process in this network namespace has the lock."""


def lock(cluster: str) -> socket.socket:
    """Lock a cluster until the socket is closed or the process ends. Raises ClusterLocked."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
    try:
        # Any user could send this socket a descriptor. Closing the lock would close that, too, and with SO_LINGER,
        # that blocks for as long as the sender likes.
        sock.shutdown(socket.SHUT_RD)
        sock.bind(f"\0{PREFIX}{cluster}")
    except OSError as error:
        sock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        raise ClusterLocked(rejection("the cluster", cluster, "stop it")) from None
    return sock


def locked() -> list[str]:
    """Return the names of the locks that any process holds. Raises OSError."""
    with open("/proc/net/unix", errors="replace") as sockets:
        return re.findall(f" @{PREFIX}(.+)", sockets.read())


def rejection(what: str, name: str, hint: str) -> str:
    """Return the message for a taken lock. `name` may be its beginning, and `hint` is the fix for a second daemon."""
    return (
        f"waiting for the lock of {what}, which another process holds (see ss -xap src '@{PREFIX}{name}*'); "
        f"if that is a second daemon, {hint}"
    )
