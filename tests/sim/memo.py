"""Decode each datagram only once for all receivers. This saves a third of the time of a long run.

This is possible because `wire.unseal` is a pure function of the datagram, the cluster and the keys, with an immutable
result.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from vyos_agent.core import wire
from vyos_agent.core.model import Drop, Keyring

SIZE_MAX = 2_048


@contextlib.contextmanager
def shared_decoding() -> Iterator[None]:
    """Cache the results of `wire.unseal` while the context is open."""
    original = wire.unseal
    known: dict[tuple[bytes, bytes, int], tuple[wire.Frame | Drop, Keyring]] = {}

    def unseal(data: bytes, cluster_id: bytes, keyring: Keyring) -> wire.Frame | Drop:
        key = (data, cluster_id, id(keyring))
        cached = known.get(key)
        if cached is None or cached[1] is not keyring:
            if len(known) >= SIZE_MAX:
                known.clear()
            cached = known[key] = (original(data, cluster_id, keyring), keyring)
        return cached[0]

    wire.unseal = unseal
    try:
        yield
    finally:
        wire.unseal = original
