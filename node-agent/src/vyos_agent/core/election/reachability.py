"""Whether this node can send heartbeats at all. The first claim to a group requires it ([ELECT-14]).

A member that cannot send heartbeats usually receives none either, and would mistake the silence for the death of all
others. If it has known an owner, it may judge that owner dead. Otherwise it waits until it can send frames, and then
listens.
"""

from __future__ import annotations

from vyos_agent.core.election.snapshot import LocalHealth
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config


class Contact:
    """Since when this node has been able to send frames."""

    def __init__(self, now: int) -> None:
        self.accepted = True
        """Whether the newest frame was accepted for sending."""
        self._listens_since_ms = now
        self._met = False
        """Whether all members have been believed since `_listens_since_ms`."""
        self._mute_since_ms: int | None = None

    @property
    def mute(self) -> bool:
        """Whether no heartbeat link can carry a frame now."""
        return self._mute_since_ms is not None

    def update(self, config: Config, health: LocalHealth, peers: Peers, now: int) -> bool:
        """Update whether frames can be sent and whether all members are believed. Returns whether `mute` changed.

        A believed member has heard this node, whatever is known about the links.
        """
        carries = self.accepted and health.carries(config.interfaces)
        before = self.mute
        if carries or not peers.members or peers.living():
            if self._mute_since_ms is not None and now - self._mute_since_ms >= config.dead_ms:
                self._listens_since_ms, self._met = now, False
            self._mute_since_ms = None
        elif self._mute_since_ms is None:
            self._mute_since_ms = now
        self._met = self._met or peers.all_members_believed()
        return self.mute != before

    def may_claim_first(self, init_dead_ms: int, now: int) -> bool:
        """Whether this node may claim a group that never had an owner."""
        return not self.mute and (self._met or now >= self._listens_since_ms + init_dead_ms)

    def due_ms(self, init_dead_ms: int) -> int:
        """When `may_claim_first` becomes true at the latest, if the links can carry frames."""
        return self._listens_since_ms + init_dead_ms
