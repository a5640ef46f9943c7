"""Addresses that a new configuration moves to another group. The old owner keeps them until the new one has them.

The two groups may have different owners, and the new owner adds an address only when every living member has the
configuration ([SKEW-2]). Without this rule, no member would hold the address until then ([SKEW-10]).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Container

from vyos_agent.core.election.ranking import strongest
from vyos_agent.core.election.snapshot import GroupView
from vyos_agent.core.model import Config, MemberId
from vyos_agent.core.ownership import handover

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
