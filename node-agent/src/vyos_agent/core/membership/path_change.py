"""A change of the heartbeat links, port or key that some members may not have yet.

Members get an edit at different times. If one switched to the new links at once, the others would declare it dead. So
it uses the old links, too, until every member has proved that it hears this node without them:

    1. Regular frames take the old and the new links. Extra *test frames* take only the new ones.
    2. A peer acknowledges a test frame. That is its *proof*.
    3. All peers have given their proof. Nothing is sent over the old links anymore.
    4. No peer is heard on the old links either. They can be closed.

A proof counts only under two conditions. The peer must state the generation of the change or a later one, because any
host on the LAN can copy a test frame to the old port. And the peer must be heard over a new link. That matters if no
generation is stated and only the order of the interfaces has changed: a member with the old configuration then receives
and acknowledges every frame.
"""

from __future__ import annotations

import collections

from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import NEVER_MS, Config, LinkName, MemberId

PROOF_GAP_MS = 10
"""The delay between a regular frame and a test frame, which uses only the new links. The test frame is an extra frame,
so that a member that hears only the old links misses nothing."""
PROOFS = 64
"""How many of the frames that test the new links are remembered, to match their acknowledgements."""
WAIT_MS = 3_600_000
"""How long to wait for a member that is dead or was never heard."""


class PathChange:
    """The progress of a change of links, port or key.

    Call `configure` with each configuration, `update` after received frames, and `record_sent` after each sent frame.
    """

    def __init__(self) -> None:
        self.due_ms = NEVER_MS
        """When the next test frame is due, which is sent over the new links only."""
        self.uses_old_links = False
        """Whether frames are sent over the old links too."""
        self.proving = False
        """Whether the last frame was a test frame, which was sent over the new links only."""
        self.over = True
        """Whether the old links can be closed."""
        self._old_links: tuple[LinkName, ...] = ()
        self._generation = 0
        self._old_numbers: frozenset[int] = frozenset()
        self._keepalive_ms = 0
        self._awaits_proof = False
        """Whether a living peer has yet to give its proof."""
        self._proofs: collections.deque[tuple[int, int]] = collections.deque(maxlen=PROOFS)
        """The first and the last sequence number of each test frame."""
        self._proved: dict[MemberId, int] = {}
        """The incarnation of each peer that has given its proof."""
        self._since_ms = 0
        self._missed_ms = 0
        """When a living peer last lacked a proof. WAIT_MS counts from here."""
        self._proof_ms = 0

    def configure(self, config: Config, now: int) -> None:
        """Apply a configuration. If its old links differ, the change starts again."""
        self._keepalive_ms = config.keepalive_ms
        self._old_numbers = frozenset(i for i, name in enumerate(config.interfaces) if name in config.former)
        if config.former == self._old_links:
            return
        self._old_links = config.former
        self._generation = config.generation
        self._proofs.clear()
        self._proved.clear()
        self._since_ms = now
        self._missed_ms = now
        self._proof_ms = now - config.keepalive_ms
        self.due_ms = NEVER_MS
        self._awaits_proof = False
        self.uses_old_links = bool(config.former)
        self.over = not config.former

    def update(self, peers: Peers, now: int) -> None:
        """Update the progress from the peers and the time."""
        if not self._old_links:
            return
        for peer in peers.table.values():
            updated = peer.alive and peer.generation >= self._generation and self._is_heard(peer)
            if updated and any(first <= peer.life.complete_ack <= last for first, last in self._proofs):
                self._proved[peer.id] = peer.life.incarnation

        unconfirmed = [peer for peer in peers.table.values() if self._is_unconfirmed(peer)]
        self._awaits_proof = any(peer.alive for peer in unconfirmed)
        if self._awaits_proof:
            self._missed_ms = now
        awaited = any(peer.alive or peer.id in peers.members for peer in unconfirmed)
        self.uses_old_links = awaited and now - self._missed_ms < WAIT_MS
        heard = any(peer.alive and peer.life.heard_on & self._old_numbers for peer in peers.table.values())
        self.over = not (self.uses_old_links or heard)
        if not self._awaits_proof:
            self.due_ms = NEVER_MS

    def record_sent(self, first: int, last: int, now: int, *, proof: bool) -> None:
        """Record sent frames. `proof` means that they were sent to the new links only."""
        if proof:
            self._proofs.append((first, last))
            self._proof_ms = now
            self.due_ms = NEVER_MS
        elif self._awaits_proof and self.due_ms == NEVER_MS:
            # Test frames are more than a keepalive interval apart, so that they drift against the peers' frames.
            # Otherwise a reply to a peer could always follow at once, and peers acknowledge only the newest frame.
            self.due_ms = max(now, self._proof_ms + self._keepalive_ms) + PROOF_GAP_MS

    def _is_heard(self, peer: Peer) -> bool:
        """Whether a frame of this peer has arrived over a new link since the change."""
        links = peer.life.links
        return any(last.at_ms > self._since_ms for link, last in links.items() if link not in self._old_numbers)

    def _is_unconfirmed(self, peer: Peer) -> bool:
        """Whether this incarnation of the peer has yet to prove that it hears the new links."""
        return self._proved.get(peer.id) != peer.life.incarnation
