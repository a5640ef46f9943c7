"""Parts of a new configuration that wait until every living member has it too.

Otherwise, the member that is configured first could claim a new group before the preferred owner knows the group, or
add an address that another group's owner has not removed yet ([SKEW-1], [SKEW-2]).
"""

from __future__ import annotations

from collections.abc import Iterable

from vyos_agent.core.election.ranking import strongest
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING


class PendingConfig:
    """The new parts of one group: the group itself, or some of its addresses."""

    def __init__(self, since_ms: int | None) -> None:
        """`since_ms` is when the group was added while this member was running; None if it is not new."""
        self.since_ms = since_ms
        self.addresses: dict[Address, int] = {}
        """When each new address began to wait."""
        self.contested: set[Address] = set()
        """The new addresses that wait without a timeout, because a newer configuration restores their old group."""

    def learn(self, known: Iterable[Address], configured: Iterable[Address], now: int | None) -> None:
        """Apply a change of the group's addresses. Added addresses must wait if `now` is given.

        An address whose prefix, broadcast or interface changes is not new, because no other member can hold it
        ([SKEW-11]). If it was waiting, it goes on waiting.
        """
        old = {address.scoped for address in known}
        named = tuple(configured)
        since_ms = {address.scoped: at_ms for address, at_ms in self.addresses.items()}
        if now is not None:
            since_ms.update({address.scoped: now for address in named if address.scoped not in old})
        self.addresses = {address: since_ms[address.scoped] for address in named if address.scoped in since_ms}

    def delay_group(self, now: int) -> None:
        """Let the group wait as if it were new, because an edit has made this node a member of it."""
        self.since_ms = now

    def delay(self, addresses: Iterable[Address], now: int) -> None:
        """Begin the wait of these addresses, or begin it again."""
        for address in addresses:
            self.addresses[address] = now

    def contest(self, addresses: Iterable[Address]) -> None:
        """Let these addresses, and no others, wait without a timeout."""
        self.contested = set(addresses)

    def learn_added(self, snap: GroupSnapshot) -> None:
        """Stop delaying new addresses once another owner with the same configuration holds them ([SKEW-2])."""
        if not self.addresses:
            return
        claim = strongest(snap.view.claims)
        owner = snap.view.direct(claim.owner) if claim is not None else None
        if owner is None or owner.entry.state not in OWNING or not owner.entry.ready:
            return
        # In a frame of several parts, the generation arrives before the entry.
        is_complete = owner.peer.life.newest_complete == owner.peer.newest
        if owner.peer.generation == snap.node.config.generation and is_complete:
            self.addresses.clear()

    def end_waits(self, now: int, init_dead_ms: int, *, same_generation: bool) -> None:
        """End the wait of new groups and addresses once all members have them, or after the initial dead interval."""
        # A wait ends if it began at or before this time.
        limit_ms = now if same_generation else now - init_dead_ms
        self.addresses = {
            address: since_ms
            for address, since_ms in self.addresses.items()
            if since_ms > limit_ms or address in self.contested
        }
        if self.since_ms is not None and self.since_ms <= limit_ms:
            self.since_ms = None

    def due_ms(self, init_dead_ms: int) -> list[int]:
        """When the waits of the new group and of the new addresses time out."""
        since = list(self.addresses.values())
        if self.since_ms is not None:
            since.append(self.since_ms)
        return [since_ms + init_dead_ms for since_ms in since]
