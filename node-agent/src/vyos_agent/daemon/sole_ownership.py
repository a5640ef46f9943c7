"""What a member remembers so that a restart without a living peer is short (docs/protocol.md [ADOPT-8]).

A starting member that hears no peer normally waits for initDeadInterval, because its switch port may still be blocking
the owner's heartbeats. If it was itself the only living member a moment ago, that wait is an outage. So it saves a
record, and compares it with a new one at its next start (components/restart.py). If the machine has not rebooted and no
carrier has changed, it waits only for a second, or for the dead interval if its port may have been deaf.
"""

from __future__ import annotations

import msgspec


class SoleOwnership(msgspec.Struct, frozen=True):
    """The groups that a member owned without a living peer at one moment. This is a state file."""

    uid: str
    """The cluster's UID."""
    groups: frozenset[str]
    boot_id: str
    uptime_ms: int
    carriers: dict[str, tuple[int, int]]
    """The index of each interface of the cluster, and how often its carrier has changed."""
    could_receive: bool = False
    """Whether it had heard its peers leave, or a neighbor replied. If not, it may be deaf while a peer serves."""

    def is_continued_by(self, later: SoleOwnership, within_ms: int) -> bool:
        """Whether so little has happened since that no switch port can have begun to block."""
        is_same_boot = bool(self.boot_id) and self.boot_id == later.boot_id
        is_recent = 0 <= later.uptime_ms - self.uptime_ms <= within_ms
        return is_same_boot and is_recent and self.uid == later.uid and self.carriers == later.carriers
