"""Names of the faults and settings, as used in build/bench.json."""

from __future__ import annotations

import dataclasses
import enum


class Fault(enum.StrEnum):
    """What happens to r1, the owner. (For failback, r1 returns.)"""

    POWER_OFF = "power-off"
    """All processes of r1 die, and both its links lose their carrier, at the same time."""
    LINK_CUT = "link-cut"
    """The interface with the address loses its carrier, and gets it back after the takeover."""
    KILL = "kill"
    """All processes of the daemon get SIGKILL. The machine keeps running, with its addresses."""
    KILL_CHILD = "kill-child"
    KILL_PARENT = "kill-parent"
    FREEZE = "freeze"
    """All processes of the daemon get SIGSTOP, and SIGCONT well after the dead interval."""
    FREEZE_CHILD = "freeze-child"
    FREEZE_PARENT = "freeze-parent"
    STOP = "stop"
    """The daemon gets SIGTERM, as from a service manager."""
    SWITCHOVER = "switchover"
    """The system's own command for a planned move. The daemon keeps running."""
    FAILBACK = "failback"
    """The daemon of r1 starts while r2 is the owner."""
    PARTITION = "partition"
    """The switch blocks r1's port. The carrier stays. The port is unblocked after the takeover."""
    NONE = "none"
    """The control: nothing happens, so that any outage is the probe's own."""


KILLS = (Fault.KILL_CHILD, Fault.KILL_PARENT, Fault.KILL)
FREEZES = (Fault.FREEZE_CHILD, Fault.FREEZE_PARENT, Fault.FREEZE)
CUTS = frozenset({Fault.LINK_CUT, Fault.PARTITION})
"""Faults after which both daemons are alive and communicate again."""
HEALED = CUTS | {*FREEZES}
DEADLY = frozenset({Fault.POWER_OFF, *KILLS, Fault.STOP})
"""Faults after which the rest of r1's daemon is ended, so that a failback can follow."""
JUDGED = frozenset({Fault.POWER_OFF, Fault.LINK_CUT, Fault.KILL, Fault.FREEZE, Fault.PARTITION})
"""Faults that the peer notices only by silence, so that its dead interval matters."""


@dataclasses.dataclass(frozen=True, slots=True)
class Setting:
    """Intervals that are requested from each system. The real dead time depends on the system (System.dead_ms)."""

    name: str
    keepalive_ms: int
    dead_ms: int


SETTINGS = {s.name: s for s in (Setting("A", 1_000, 3_000), Setting("B", 100, 300), Setting("C", 10, 30))}
