"""Count the shared addresses for which the clusters of this node keep asking their owners ([PORT-16]).

They share one rate of unicast requests. A cluster's core cannot see the others, so each result of a round tells it.
"""

from __future__ import annotations

import itertools

from vyos_agent.core.effects import AskNeighbors
from vyos_agent.core.ports.port import REST_MS

KEPT_MS = 3 * REST_MS
"""After this time without a request, an address no longer counts."""


class WatchedAddresses:
    """There is one per daemon. Uplinks are counted apart, so that a trunk of LANs does not slow their requests."""

    def __init__(self) -> None:
        self._asked_ms: dict[bool, dict[tuple[str, bytes], int]] = {True: {}, False: {}}
        """When each address was last asked for on each interface, oldest first, by whether that is an uplink."""

    def count(self, request: AskNeighbors, now: int) -> int:
        """Record a round, and return how many addresses are asked for on ports of its kind."""
        asked_ms = self._asked_ms[request.is_uplink]
        if request.owner:
            asked_ms.pop((request.interface, request.owner), None)
            asked_ms[request.interface, request.owner] = now
        for key in list(itertools.takewhile(lambda key: now > asked_ms[key] + KEPT_MS, asked_ms)):
            del asked_ms[key]
        return len(asked_ms)
