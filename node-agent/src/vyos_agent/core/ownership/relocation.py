"""Addresses that a new configuration moves to another group. The old owner keeps them until the new one has them.

The two groups may have different owners, and the new owner adds an address only when every living member has the
configuration ([SKEW-2]). Without this rule, no member would hold the address until then ([SKEW-10]).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Container, Iterable

from vyos_agent.core.election.ranking import strongest
from vyos_agent.core.election.snapshot import GroupView
from vyos_agent.core.model import Config, MemberId
from vyos_agent.core.ownership import handover
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import Quorum

UNNUMBERED_MS = 500
"""How long the other owner may take to load a new configuration whose generation is unchanged. Manifest files often
state no generation, and loading a file is slow on a busy router."""


@dataclasses.dataclass(slots=True)
class Relocated:
    """One address that is moving to another group."""

    group: str
    """The new group."""
    since_ms: int
    generation: int
    """The generation that moved the address. The new owner need not have any later generation."""
    new_generation: bool
    """Whether the edit that moved the address has increased the generation."""
    taken_ms: int | None = None
    """When the new group's owner reported that it holds its addresses."""

    def is_over(self, view: GroupView, reachable: Container[MemberId], config: Config, now: int) -> bool:
        """Whether to give the address up: the new group's owner has it, or took too long.

        `view` describes the new group. `reachable` are the members that are heard directly. Only they can report that
        they have the address.
        """
        claim = strongest(view.claims)
        if now >= self.since_ms + config.init_dead_ms + config.dead_ms:
            return True
        if claim is None:
            return False
        owner = view.direct(claim.owner)
        if owner is None:  # a third member's report of the claim may arrive before the owner's own frame
            return claim.owner not in reachable
        knows = owner.peer.generation >= self.generation
        loaded = self.new_generation or now >= self.since_ms + UNNUMBERED_MS
        if self.taken_ms is None and knows and loaded and owner.entry.ready:
            self.taken_ms = now
        return self.taken_ms is not None and now >= self.taken_ms + handover.OVERLAP_MS

    def due_ms(self, config: Config) -> list[int]:
        """When to call `is_over` again if no event comes before."""
        due = [self.since_ms + UNNUMBERED_MS, self.since_ms + config.init_dead_ms + config.dead_ms]
        if self.taken_ms is not None:
            due.append(self.taken_ms + handover.OVERLAP_MS)
        return due


class Relocations:
    """The addresses that one group still holds, although they belong to another group now."""

    def __init__(self) -> None:
        self.addresses: dict[Address, Relocated] = {}

    def begin(
        self, name: str, kept: Iterable[Address], config: Config, now: int, *, is_owner: bool, new_generation: bool
    ) -> None:
        """Keep the addresses that the group `name` holds (`kept`), and that `config` gives to another group.

        An address that was already moving keeps its timer unless its new group changes. It is given up when no group
        names it ([SKEW-10]). If it comes back to this group, `take_back` ends its move.
        """
        before = self.addresses
        group_of = {address.scoped: group.name for group in config.groups for address in group.addresses}
        moving = (address for address in (*kept, *before) if group_of.get(address.scoped, name) != name)
        new_groups = {address: group_of[address.scoped] for address in moving}
        own = {address.scoped for address in config.addresses_of(name)}
        self.addresses = {address: moved for address, moved in before.items() if address.scoped in own}
        # The group was added again while this node still held its addresses. They stay until the group's owner has
        # them. With a quorum rule they are removed, because no votes support them ([SKEW-12]).
        if not is_owner and config.quorum is Quorum.NONE:
            new_groups |= dict.fromkeys(self.addresses, name)
        for address, new_group in new_groups.items():
            keeps_timer = address in before and before[address].group == new_group
            fresh = Relocated(new_group, now, config.generation, new_generation)
            self.addresses[address] = before[address] if keeps_timer else fresh

    def take_back(self, group: Group) -> None:
        """End the moves of the addresses that the edited group names again, unless they wait for its own owner."""
        back = {address.scoped for address in group.addresses}
        self.addresses = {
            address: moved
            for address, moved in self.addresses.items()
            if address.scoped not in back or moved.group == group.name
        }

    def give_up(self, addresses: Iterable[Address]) -> None:
        """Stop holding those of these addresses that are moving."""
        for address in addresses:
            self.addresses.pop(address, None)

    def forget(self) -> None:
        """Give up all addresses, because this member has released the group or has stalled."""
        self.addresses.clear()
