"""The rows that cannot be right, each with its reason."""

from __future__ import annotations

from typing import NamedTuple

from testbed.matrix.smallest.judge import Finding, Mark, Outcome
from testbed.matrix.smallest.rows import Row, select


class Excuse(NamedTuple):
    """Marks that some rows may have in one phase."""

    name: str
    patterns: tuple[str, ...]
    phase: str
    marks: set[Mark]
    reason: str

    def covers(self, row: Row, finding: Finding) -> bool:
        return finding.phase == self.phase and finding.mark in self.marks and row in select(self.patterns)


_CUT_OFF = ("r?.lan:silent", "r?.lan:no-rx", "r1.lan:no-mcast")
UNDECIDABLE = (
    Excuse(
        "cut-off-with-carrier",
        (*_CUT_OFF, "standby-trunk-blocked", "standby-reboots-stp"),
        "event",
        {Mark.RUNS_TWICE},
        "A host service runs twice while a router has a carrier, but receives no heartbeat and no ARP request. "
        "That router cannot tell this from a dead peer on an idle LAN. A second link or a quorum prevents it.",
    ),
    Excuse(
        "silent-return",
        _CUT_OFF,
        "repair",
        {Mark.RUNS_TWICE, Mark.CONNECTION_LOST},
        "When such a port works again, both routers serve until the next heartbeat, for up to `keepaliveInterval`. "
        "Nothing else tells them of the repair. A client that changes routers meanwhile loses its connections.",
    ),
    Excuse(
        "owner-drops-incoming-ip",
        ("r1:no-ip-in",),
        "event",
        {Mark.UNSERVED},
        "Nobody serves while the owner's firewall drops all incoming IP packets, but lets its heartbeats out. "
        "Heartbeats and ARP look the same if it admits only the clients, and then the owner must stay.",
    ),
    Excuse(
        "service-stops-without-link",
        ("switch-restarts-twice@service",),
        "event",
        {Mark.CONNECTION_LOST},
        "A restart of the switch can restart the host service, which ends its connections. "
        "The owner cannot tell this from its own pulled cable, and must stop the service before the standby starts it.",
    ),
)
"""What two machines with one link cannot decide."""


def unexcused(row: Row, outcome: Outcome) -> list[Finding]:
    return [finding for finding in outcome.findings if not any(excuse.covers(row, finding) for excuse in UNDECIDABLE)]


def verdict(row: Row, outcome: Outcome) -> str:
    """Return "right", what is wrong, or the names of the exceptions that apply."""
    if wrong := unexcused(row, outcome):
        return f"wrong: {', '.join(map(str, wrong))}"
    names = [excuse.name for excuse in UNDECIDABLE if any(excuse.covers(row, finding) for finding in outcome.findings)]
    return f"exception: {', '.join(names)}" if names else "right"
