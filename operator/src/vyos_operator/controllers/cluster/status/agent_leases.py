"""Which agents have stopped renewing their Lease (docs/decisions/0020-agent-leases.md). No API access.

Expiry is measured with this process's monotonic clock, because the clock of a router may be wrong.
"""

from __future__ import annotations

import dataclasses
import enum
import time

from vyos_api.limits import AGENT_LEASE_S
from vyos_api.runtime.times import milliseconds

GRACE_S = 20
"""How long a new leader waits for renewals. The API server may have been down for everyone."""


class LeaseState(enum.Enum):
    """What the operator knows about the Lease of an agent."""

    RENEWED = enum.auto()
    UNDECIDED = enum.auto()
    """This process has not watched the Lease for long enough to tell, so the status stays as it is."""
    EXPIRED = enum.auto()


@dataclasses.dataclass(slots=True)
class _Lease:
    renew_time: str | None
    expires_s: float
    state: LeaseState


class AgentLeases:
    """The existing Leases, by the name of their node."""

    def __init__(self) -> None:
        self._leases: dict[str, _Lease] = {}

    def state(self, node: str) -> LeaseState | None:
        """Return the state of a node's Lease; None if it has no Lease."""
        return self._leases[node].state if node in self._leases else None

    def observe(self, node: str, renew_time: str | None) -> None:
        """Record a version of a Lease. `renew_time` is in RFC 3339, or None if it was never renewed."""
        before = self._leases.get(node)
        if before is None or before.renew_time != renew_time:
            # A changed time proves a renewal. The first version that this process sees may be of any age.
            looks_recent = abs(time.time() - milliseconds(renew_time) / 1000) < AGENT_LEASE_S
            renewed = before is not None or looks_recent
            state = LeaseState.RENEWED if renewed else LeaseState.UNDECIDED
            self._leases[node] = _Lease(renew_time, time.monotonic() + AGENT_LEASE_S, state)

    def forget(self, node: str) -> None:
        """Remove a deleted Lease."""
        self._leases.pop(node, None)

    def extend(self) -> None:
        """Postpone the expiry of all Leases until at least GRACE_S from now."""
        earliest_s = time.monotonic() + GRACE_S
        for lease in self._leases.values():
            if lease.expires_s < earliest_s:
                lease.expires_s = earliest_s
                lease.state = LeaseState.UNDECIDED

    def expire(self) -> list[str]:
        """Return the nodes whose Lease has expired since the last call."""
        now_s = time.monotonic()
        nodes = []
        for node, lease in self._leases.items():
            if lease.state is not LeaseState.EXPIRED and lease.expires_s <= now_s:
                lease.state = LeaseState.EXPIRED
                nodes.append(node)
        return nodes
