"""Names of the faults, settings and systems, as used in build/bench.json."""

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
    """All processes of the daemon get SIGKILL, except our guardian. The machine keeps running, with its addresses."""
    OOM = "oom"
    """The kernel's OOM killer ends the same processes."""
    FREEZE = "freeze"
    """All processes of the daemon get SIGSTOP, except our guardian, and SIGCONT well after the takeover."""
    STOP = "stop"
    """The daemon gets SIGTERM, as from a service manager."""
    SWITCHOVER = "switchover"
    """The system's own command for a planned move. The daemon keeps running."""
    FAILBACK = "failback"
    """The daemon of r1 starts while r2 is the owner."""
    PARTITION = "partition"
    """The switch blocks r1's port. The carrier stays. The port is unblocked after the takeover."""
    REPLAYED = "power-off-replay"
    """power-off, while a stranger repeats the dead owner's newest frame."""
    GARBLED = "power-off-garbage"
    """power-off, while a stranger sends truncated and oversized frames."""
    FILTERED = "power-off-filtered"
    """power-off, while a stranger sends frames that our socket filter drops."""
    FORGED = "power-off-forged"
    """power-off, while a stranger sends frames with a valid header and an invalid tag."""


CUTS = frozenset({Fault.LINK_CUT, Fault.PARTITION})
"""Faults after which both daemons are alive and communicate again."""
HEALED = CUTS | {Fault.FREEZE}
STORMS = frozenset({Fault.REPLAYED, Fault.GARBLED, Fault.FILTERED, Fault.FORGED})
"""Power-off while a stranger sends frames (storm.py)."""
OFF = STORMS | {Fault.POWER_OFF}
"""Faults after which the machine has no power, so that addresses in its kernel do not count."""
CRASHES = frozenset({Fault.KILL, Fault.OOM})
"""Faults that end the daemon without warning, while its machine keeps running."""
DEADLY = STORMS | CRASHES | {Fault.POWER_OFF, Fault.STOP}
"""Faults after which r1 has no daemon, so that a failback can follow."""
JUDGED = frozenset({Fault.POWER_OFF, Fault.LINK_CUT, Fault.KILL, Fault.FREEZE, Fault.PARTITION})
"""Faults that the peer notices only by silence, so that its dead interval matters. This is also true in a storm, but
there the owner's last frame cannot be distinguished from a stranger's frames. An OOM kill has no exact time."""


@dataclasses.dataclass(frozen=True, slots=True)
class Setting:
    """Intervals that are requested from each system. The real dead time depends on the system (System.dead_ms)."""

    name: str
    keepalive_ms: int
    dead_ms: int


SETTINGS = {
    s.name: s
    for s in (
        Setting("A", 1_000, 3_000),
        Setting("B", 100, 300),
        Setting("C", 10, 30),
        Setting("D3", 500, 3_000),
        Setting("default", 5_000, 20_000),
    )
}
"""`default` has the default intervals of VyOS, and of our API."""
