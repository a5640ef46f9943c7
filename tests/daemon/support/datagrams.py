"""Cluster IDs, endpoints, source addresses and datagrams for the tests of the transport."""

from __future__ import annotations

import contextlib
import random

from vyos_agent.core import wire
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_agent.daemon.transport.sources import Sources

A, B = bytes(range(16)), bytes(range(16, 32))
V4 = Endpoints("239.251.252.253", 694, 1, (), {}, unicast=False, key_id=1, key=b"")
RNG = random.Random(1)


def frame(cluster: bytes = A, size: int = 200) -> bytes:
    """Return data that the socket filter accepts as a frame of the cluster. It cannot be decrypted."""
    return wire.MAGIC + bytes(8) + cluster + RNG.randbytes(size - 28)


def own_sources() -> Sources:
    """Return the addresses of this thread's namespace as sources."""
    sources = Sources()
    with contextlib.closing(Kernel()) as kernel:
        sources.update(kernel.addresses(), indexes=(), shared=(), named=())
    return sources
