"""What the guardian of this process must do if the process dies or stops running (docs/protocol.md, section 28).

The guardian is a second process that watches the daemon. A dead daemon cannot tell it anything, so the daemon prepares
its task with each heartbeat: which addresses to remove, and a sealed frame that says that this member leaves. The peers
then take over at once, and not only after the dead interval.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from vyos_agent.core import wire
from vyos_agent.core.effects import Send
from vyos_agent.core.model import Keyring, LinkName
from vyos_agent.core.ownership.summary import Releasable
from vyos_api.agent.node_config import Address

MOVE_MS = 40
"""How much longer than half a dead interval a process may stall ([GUARD-5])."""
EARLY_MS = 5
"""If the dead interval is short, the guardian acts this long before the peers may declare this member dead."""


class Leave(msgspec.Struct, frozen=True):
    """The guardian's task: remove all addresses of the cluster except `kept`, and then send the datagrams."""

    datagrams: Mapping[LinkName, tuple[bytes, ...]]
    groups: frozenset[str]
    """The groups that are released."""
    kept: frozenset[Address]
    """Addresses whose groups no other member can take. The next run of this process adopts them."""


def stall_limit_ms(dead_ms: int) -> int:
    """Return how long after its last frame a process may stall before the guardian acts ([GUARD-5])."""
    return min(dead_ms // 2 + MOVE_MS, dead_ms - EARLY_MS)


def leave(groups: Releasable, send: Send, keyring: Keyring) -> Leave | None:
    """Return the guardian's task, with a leave frame made from `send`; None if no group can be released."""
    if not groups.ids:
        return None
    key = keyring.keys[keyring.send_id]
    datagrams = {
        link: tuple([wire.leave_frame(part, groups.ids, key) for part in parts])
        for link, parts in send.datagrams.items()
    }
    return Leave(datagrams, groups.names, groups.kept)
