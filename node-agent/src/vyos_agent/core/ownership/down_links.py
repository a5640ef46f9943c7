"""What one group remembers about the links of its addresses while these links are down.

An owner that has lost a link keeps the group until a better member has replied since the loss ([LINK-1]). Meanwhile,
it does not try again to add the addresses that the kernel has rejected on that link ([LINK-8]).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_api.agent.node_config import Address

LINK_LOSS_WAIT_MS = 10
"""How long an owner waits for its peers' frames after losing a link. A switch reboot may have cut them off, too."""


@dataclasses.dataclass(frozen=True, slots=True)
class LinkLoss:
    """When a link was lost, and the newest sequence number that had been sent by then."""

    at_ms: int
    ack_floor: int
    interfaces: frozenset[str | None]


class DownLinks:
    """The links of one group that are down or missing."""

    def __init__(self) -> None:
        self.loss: LinkLoss | None = None
        """The loss of a link that the group's addresses need, while this member owns the group."""
        self.rejected: frozenset[Address] = frozenset()
        """The addresses that the kernel has rejected on an interface that is still down or missing."""

    def update(self, snap: GroupSnapshot, *, is_owner: bool) -> None:
        """Record that an owner has lost a link, and forget the links that have returned."""
        if snap.linked or not is_owner:
            self.loss = None
        elif self.loss is None or self.loss.interfaces != snap.down:
            self.loss = LinkLoss(snap.now, snap.node.sent.newest, snap.down)
        self.rejected = frozenset(address for address in self.rejected if address.interface in snap.down)

    def record_rejected(self, addresses: Iterable[Address]) -> None:
        """Go on without these addresses until their links return."""
        self.rejected = self.rejected.union(addresses)
