"""Allow only one daemon per cluster and network namespace.

The lock is a unix socket with an abstract name (unix(7)). Such a name is unique in a network namespace, even among
containers that share no files, and the kernel frees it when the process dies.
"""

from __future__ import annotations

import errno
import socket


class ClusterLocked(Exception):
    """Another process in this network namespace serves the cluster."""


def lock(cluster: str) -> socket.socket:
    """Lock a cluster until the socket is closed or the process ends. Raises ClusterLocked."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
    try:
        sock.bind(f"\0vyos-cluster/{cluster}")
    except OSError as error:
        sock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        raise ClusterLocked("another heartbeat daemon in this network namespace serves this cluster; stop it") from None
    return sock
