"""A stream needs little memory. That depends on `SSLProtocol.max_size`, which asyncio does not document."""

import asyncio
import socket
import tracemalloc

from vyos_agent.conntrack.stream import Stream
from vyos_agent.conntrack.tls import Credentials


async def test_tls_buffers_are_smaller_than_the_default_of_asyncio() -> None:
    tls = Credentials([bytes(32)])
    tracemalloc.start()
    try:
        streams = await asyncio.gather(*map(Stream.secure, socket.socketpair(), (tls.server, tls.client)))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    for stream in streams:
        stream.close()
    await asyncio.sleep(0)
    assert peak_bytes < 2 * 256 * 1024, "the default is 256 KiB for each end, and as much for each read"
