"""The rows that cannot be right, each with its reason."""

from __future__ import annotations

from typing import NamedTuple

from testbed.matrix.judge import Mark
from testbed.matrix.smallest.rows import Row, select


class Excuse(NamedTuple):
    """Marks that some rows may have in one phase."""

    patterns: tuple[str, ...]
    phase: str
    marks: set[Mark]
    reason: str


_CUT_OFF = ("r?.lan:silent", "r?.lan:no-rx", "r1.lan:no-mcast")
UNDECIDABLE = (
    Excuse(
        (*_CUT_OFF, "standby-trunk-blocked", "standby-reboots-stp"),
        "event",
        {Mark.RUNS_TWICE},
        "A host service runs twice while a router has a carrier, but receives no heartbeat and no ARP request. "
        "That router cannot tell this from a dead peer on an idle LAN. A second link or a quorum prevents it.",
    ),
    Excuse(
        _CUT_OFF,
        "repair",
        {Mark.RUNS_TWICE, Mark.CONNECTION_LOST},
        "When a port that kept its carrier works again, both routers serve until the next heartbeat, for up to "
        "`keepaliveInterval`. Nothing else tells them of the repair. A client that changes routers meanwhile loses "
        "its connections.",
    ),
    Excuse(
        ("r1:no-ip-in",),
        "event",
        {Mark.UNSERVED},
        "Nobody serves while the owner's firewall drops all incoming IP packets, but lets its heartbeats out. "
        "Heartbeats and ARP look the same if it admits only the clients, and then the owner must stay.",
    ),
    Excuse(
        ("switch-restarts-twice@service",),
        "event",
        {Mark.CONNECTION_LOST},
        "A restart of the switch can restart the host service, which ends its connections. "
        "The owner cannot tell this from its own pulled cable, and must stop the service before the standby starts it.",
    ),
)
"""What two machines with one link cannot decide."""


def excuse(row: Row, phase: str, mark: Mark) -> str:
    """Return why a row may have a mark in a phase; "" if it may not."""
    for known in UNDECIDABLE:
        if phase == known.phase and mark in known.marks and any(row in select(text) for text in known.patterns):
            return known.reason
    return ""
