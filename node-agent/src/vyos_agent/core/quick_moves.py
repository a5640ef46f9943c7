"""Which groups leave a faulty owner without the usual confirmation ([PORT-15], [GATEWAY-6]).

A quicker verdict also acts on a longer glitch, which would have ended by itself. So it needs a user who has asked for
speed, and a move that costs the clients nothing.
"""

from __future__ import annotations

from vyos_api.agent.node_config import Group

SHORT_KEEPALIVE_MS = 1_000
"""With heartbeats at least this often, a user has asked for speed. The default is 5 s."""
SHORT_DEAD_FRAMES = 7
SHORT_SILENCE_MS = 3_000
"""The longest dead interval in heartbeats, and beyond the first one. With more, a user has asked for patience. Seven
missing replies are many, and come a heartbeat or 0.5 s apart, so a port would lose the group in a glitch that a silent
router survives."""


def may_move_quickly(group: Group, keepalive_ms: int, dead_ms: int) -> bool:
    """Whether the intervals are short, and a move starts neither a host service nor an uplink."""
    dead_max_ms = min(SHORT_DEAD_FRAMES * keepalive_ms, keepalive_ms + SHORT_SILENCE_MS)
    are_short = keepalive_ms <= SHORT_KEEPALIVE_MS and dead_ms <= dead_max_ms
    return are_short and not (group.units or group.uplinks)
