"""What all tables judge by: a site, its clients, and what can be wrong in a row. This knows nothing of the election.

Each table has a trial.py with its own rules, because each asks another question: how soon clients are served again,
whether they notice anything, or what the defaults cost them in total.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

import msgspec

from testbed.matrix.faults import Fault

STEP_S = 0.2
"""The time between two packets of a client."""
REPLY_S = 1.0
"""A later reply to a ping counts as lost. The kernel queues requests while it resolves the gateway."""
NOTICED_S = 1.0
STEADY_S = 5
"""Clients count as served if they have lost nothing for this long."""
GREEN_S = 90
"""The time until all must be green."""
_GOLDEN_RATIO = (1 + 5**0.5) / 2
"""The fractional parts of its multiples spread evenly, and have no period."""


class Client(Protocol):
    def results(self, since_s: float) -> list[tuple[float, bool]]:
        """Return when each request was sent, and whether it got a reply. Those that may still get one are left out."""


class Site(Protocol):
    """Routers and their clients, in network namespaces or in the simulator."""

    @property
    def clients(self) -> Sequence[Client]: ...

    def now_s(self) -> float: ...

    def wait(self, seconds: float) -> None: ...

    def connect(self) -> list[Callable[[], bool]]:
        """Open TCP connections. Each result returns whether one still works."""

    def holders(self) -> set[str]:
        """Return the routers that have the clients' gateway address."""

    def reports(self) -> set[str]:
        """Return what is not green."""

    def cause(self, fault: Fault) -> None: ...


class Mark(enum.StrEnum):
    """What is wrong in a row. README.md explains each."""

    UNSERVED = "unserved"
    SLOW = "slow"
    INTERRUPTED = "interrupted"
    COLD_FAILS = "cold-fails"
    CONNECTION_LOST = "connection-lost"
    MOVED = "moved"
    RESTARTED = "restarted"
    RUNS_TWICE = "runs-twice"
    FALSE_GREEN = "false-green"
    REPAIR_INTERRUPTS = "repair-interrupts"
    STAYS_RED = "stays-red"


class Finding(NamedTuple):
    mark: Mark
    seen: str
    """What was noticed, as a sentence for the page."""
    phase: str = "event"
    """`event` or `repair`."""
    excuse: str = ""
    """Why this does not fail the run. The row is not right nevertheless."""


class Outcome(msgspec.Struct):
    """The result of a row, which is right if it has no findings."""

    findings: list[Finding] = []
    lost_s: float = 0.0
    """For how long the worst-off client was not served."""
    repair_lost_s: float = 0.0
    trials_lost_s: list[float] = []
    """If `lost_s` is a median, its trials."""
    notes: list[str] = []
    """What helps to read the routers' logs."""

    def add(self, mark: Mark, seen: str, phase: str = "event", excuse: str = "") -> None:
        self.findings.append(Finding(mark, seen, phase, excuse))

    @property
    def marks(self) -> list[Mark]:
        return [finding.mark for finding in self.findings]

    @property
    def verdict(self) -> str:
        """`right`, `excepted` or `wrong`."""
        if not self.findings:
            return "right"
        return "excepted" if all(finding.excuse for finding in self.findings) else "wrong"

    def __str__(self) -> str:
        findings = (f"\n  {finding.mark} in the {finding.phase}: {finding.seen}" for finding in self.findings)
        lost = f"lost {self.lost_s:g} s, and {self.repair_lost_s:g} s in the repair"
        return "; ".join([self.verdict, lost, *self.notes]) + "".join(findings)


def pause_s(step: int) -> float:
    """Return the time between a ping and the next one. Each is late by a different part of half a step.

    Routers announce every 200 ms too. A client in step with them would hit a gap of a few milliseconds after each
    announcement, and count a whole step each time.
    """
    lateness, next_lateness = (number * _GOLDEN_RATIO % 1 / 2 for number in (step, step + 1))
    return STEP_S * (1 + next_lateness - lateness)


def is_served(site: Site) -> bool:
    recent = ([replied for _, replied in client.results(site.now_s() - STEADY_S)] for client in site.clients)
    return all(replies and all(replies) for replies in recent)


def await_service(site: Site) -> None:
    """Wait until r1 serves the clients, and all is green. Raises AssertionError."""
    assert _await_green(site), f"not green at the start: {site.reports()}, held by {site.holders()}"
    assert site.holders() == {"r1"}, "r1 is not the owner at the start"


def await_recovery(site: Site, outcome: Outcome, not_before_s: float = 0) -> None:
    """Wait until all is green after a repair, or else add a finding."""
    began_s = site.now_s()
    if _await_green(site, not_before_s):
        outcome.notes.append(f"green within {site.now_s() - began_s:.0f} s")
    else:
        outcome.add(Mark.STAYS_RED, f"The site did not recover within {GREEN_S} s: {state(site)}.", "repair")


def state(site: Site) -> str:
    holders = " and ".join(sorted(site.holders())) or "nobody"
    return f"held by {holders}, reported {' '.join(sorted(site.reports())) or 'nothing'}"


def _await_green(site: Site, not_before_s: float = 0) -> bool:
    """Return whether a site becomes green. This polls rarely, because many sites run at once."""
    until_s = site.now_s() + GREEN_S
    while not (site.now_s() > not_before_s and is_served(site) and not site.reports() and len(site.holders()) == 1):
        if site.now_s() > until_s:
            return False
        site.wait(1)
    return True
