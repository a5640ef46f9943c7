"""Which groups leave a faulty owner without the usual confirmation ([PORT-15], [GATEWAY-6]).

A quicker verdict also acts on a longer glitch, which would have ended by itself. So it needs a user who has asked for
speed, and a move that costs the clients nothing.
"""

from __future__ import annotations

from vyos_api.agent.node_config import Group

SHORT_KEEPALIVE_MS = 1_000
"""With heartbeats at least this often, a user has asked for speed. The default is 5 s."""


def may_move_quickly(group: Group, keepalive_ms: int) -> bool:
    """Whether the intervals are short, and a move starts neither a host service nor an uplink."""
    return keepalive_ms <= SHORT_KEEPALIVE_MS and not (group.units or group.uplinks)
