"""Ask a late peer for a frame before its dead interval is over ([LIFE-11]).

At 500ms/3s, a peer dies of five lost frames in a row. On a link that loses half of them, that happens twice a minute.
The same dead interval has room for 50 requests, and at 70 % loss each way, all of them fail once in 100 times.
"""

from __future__ import annotations

from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import NEVER_MS, Config

LATE_KEEPALIVES = 1.25
"""A peer is late after its keepalive interval, and a margin for the jitter of its timer and of the network."""
REQUESTS_MAX = 64
"""How many requests a member of a pair may send in one dead interval."""
GAP_MIN_MS = 20
"""The shortest time between two requests: twice the time in which a peer sends at most one reply."""
LOSSY_GAP_MS = 1_000
LOSSY_FRAMES = 8
"""A peer that has lost one of this many frames is expected every LOSSY_GAP_MS. With the default keepalive interval, a
bad cable would otherwise need half a minute to lose enough frames for a doubt ([PORT-1])."""


def request_ms(peers: Peers, config: Config, last_sent_ms: int) -> int:
    """Return when the next frame must request a reply, or NEVER_MS. `last_sent_ms` is the time of the last frame."""
    living = [peer for peer in peers.living() if not peer.leaving]
    # Each member asks, and all others reply to each request. So the frames grow with the square of their number.
    gap_ms = max(GAP_MIN_MS, config.dead_ms // REQUESTS_MAX) * len(living) ** 2
    if not living or gap_ms >= config.keepalive_ms:
        return NEVER_MS
    late_ms = min(peers.evidence_ms(peer) + int(LATE_KEEPALIVES * _expected_gap_ms(peer)) for peer in living)
    return max(late_ms, last_sent_ms + gap_ms)


def _expected_gap_ms(peer: Peer) -> int:
    is_lossy = any(peer.life.missed.get(link, 0) % (1 << LOSSY_FRAMES) for link in peer.life.heard_on)
    return min(peer.keepalive_ms, LOSSY_GAP_MS) if is_lossy else peer.keepalive_ms
