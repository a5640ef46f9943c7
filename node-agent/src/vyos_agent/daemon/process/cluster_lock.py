"""Allow only one daemon per cluster and network namespace."""

from __future__ import annotations

import contextlib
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
        with contextlib.closing(sock):
            if error.errno != errno.EADDRINUSE:
                raise
        raise ClusterLocked("another heartbeat daemon in this network namespace serves this cluster; stop it") from None
    return sock
