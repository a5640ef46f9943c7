"""Run one row on one site, and judge it by what clients, services and statuses show. It knows nothing of the election.

A row has two phases, the event and the repair of what the event has left. Each is judged by the same rules.
"""

from __future__ import annotations

import enum
import itertools
import math
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

import msgspec

from testbed.matrix.faults import Fault
from testbed.matrix.smallest import rows
from testbed.matrix.smallest.rows import EVENTS, LEFT_BEHIND_S, LIMIT_S, Row
from testbed.matrix.trial import GREEN_S, NOTICED_S, STEADY_S

HEALED_S = 20
"""For how long a site is watched after the time by which its clients must be served."""
COLD_S = 1.0
"""How long each connection of the cold client lasts."""
COLD_FAILURES = 0.1
"""While a killed owner's kernel keeps the address, less than this share of the cold connections may fail."""
_LOOK_S = 0.5
_RECONNECT_S = 2
"""How long a client may need to notice that a brief outage is over."""


class Attempt(NamedTuple):
    """A new connection of a client: when it began, and the router that served it. None: it failed."""

    at_s: float
    router: str | None


class Site(Protocol):
    """Two routers and their clients, in network namespaces or in the simulator."""

    @property
    def warm(self) -> Sequence[Attempt]:
        """The finished attempts of a client that keeps its ARP entry."""

    @property
    def cold(self) -> Sequence[Attempt]:
        """Those of a client that empties its ARP cache before each."""

    def now_s(self) -> float: ...

    def wait(self, seconds: float) -> None: ...

    def cause(self, fault: Fault) -> None: ...

    def end(self, fault: Fault) -> None:
        """End a fault. Returns when a daemon that it has stopped runs again."""

    def connect(self) -> Callable[[], bool]:
        """Open a TCP connection of the warm client, and keep it busy. The result returns whether it still works."""

    def holders(self) -> set[str]:
        """Return the routers that have the shared address."""

    def serving(self) -> set[str]:
        """Return the routers on which the host service runs."""

    def statuses(self) -> dict[str, bool]:
        """Return whether FailoverReady and the status of each running daemon are green."""


class Mark(enum.StrEnum):
    """What is wrong in a row. README.md explains each."""

    UNSERVED = "unserved"
    COLD_FAILS = "cold-fails"
    RUNS_TWICE = "runs-twice"
    FALSE_GREEN = "false-green"
    MOVED = "moved"
    CONNECTION_LOST = "connection-lost"
    STAYS_RED = "stays-red"


class Finding(NamedTuple):
    phase: str
    """`event` or `repair`."""
    mark: Mark
    seen: str

    def __str__(self) -> str:
        return f"{self.mark} in the {self.phase} ({self.seen})"


class Outcome(msgspec.Struct):
    """The result of a row, which is right if it has no findings."""

    findings: list[Finding] = []
    lost_s: dict[str, float] = {}
    """By phase: for how long the worse-off client was unserved, although a router could have served it."""


def run(site: Site, row: Row) -> Outcome:
    """Run a row on a site that has just started. Raises AssertionError if r1 does not serve before the event."""
    assert _becomes_green(site), f"not green at the start: {site.statuses()}, held by {site.holders()}"
    assert site.holders() == {"r1"}, "r1 is not the owner at the start"
    event = EVENTS[row.event]
    outcome = Outcome()
    changes = [(outage.begin_s, True, outage.fault) for outage in event.outages]
    changes += [(outage.end_s, False, outage.fault) for outage in event.outages if outage.end_s < math.inf]
    present: list[Fault] = []
    phase = _Phase("event", site, row, present, outcome)
    for at_s, changes_at in itertools.groupby(sorted(changes, key=lambda change: change[0]), lambda change: change[0]):
        phase.watch(phase.began_s + at_s - site.now_s())
        for _, begins, fault in changes_at:
            (phase.cause if begins else phase.end)(fault)
    phase.finish(event.limit_s)
    if present:
        phase = _Phase("repair", site, row, present, outcome)
        for fault in list(present):
            phase.end(fault)
        phase.finish(max(LIMIT_S, event.limit_s))
    if not _becomes_green(site):
        seen = f"green: {site.statuses()}, held by {sorted(site.holders())}"
        outcome.findings.append(Finding("repair", Mark.STAYS_RED, seen))
    return outcome


class _Phase:
    """Changes the `present` faults, watches the site, and adds its findings to an outcome."""

    def __init__(self, name: str, site: Site, row: Row, present: list[Fault], outcome: Outcome) -> None:
        self._name = name
        self._site = site
        self._present = present
        self._outcome = outcome
        self._setup = row.setup
        self._event = EVENTS[row.event]
        self.began_s = site.now_s()
        self._owner = site.warm[-1].router if _is_served(site) else None
        self._connection_works = site.connect() if self._owner else None
        self._able = [(self.began_s, rows.able(present, row.setup))]
        """The routers that could serve, from each time on."""
        self._twice_s = 0.0

    def cause(self, fault: Fault) -> None:
        self._present.append(fault)
        self._able.append((self._site.now_s(), rows.able(self._present, self._setup)))
        self._site.cause(fault)

    def end(self, fault: Fault) -> None:
        self._site.end(fault)
        self._present.remove(fault)
        self._able.append((self._site.now_s(), rows.able(self._present, self._setup)))

    def watch(self, seconds: float) -> None:
        site = self._site
        until_s = site.now_s() + seconds
        while (left_s := until_s - site.now_s()) > 0.001:
            step_s = min(_LOOK_S, left_s)
            site.wait(step_s)
            if len(site.serving()) > 1:
                self._twice_s += step_s
            if any(map(self._is_long_unserved, (site.warm, site.cold))):
                green = [name for name, is_green in site.statuses().items() if is_green]
                if green:
                    self._mark(Mark.FALSE_GREEN, " ".join(green))

    def finish(self, limit_s: float) -> None:
        """Watch the site after the last change, and judge the whole phase."""
        site = self._site
        healed_s = site.now_s() + max(limit_s, LIMIT_S)
        self.watch(healed_s - site.now_s() + HEALED_S)
        is_spared = all(self._owner in able for _, able in self._able)
        if is_spared:
            limit_s = NOTICED_S
        elif self._event.is_brief:
            limit_s = _RECONNECT_S * len(self._event.outages)
        warm_s, cold_s = (self._lost_s(client, self._could_serve) for client in (site.warm, site.cold))
        self._outcome.lost_s[self._name] = round(max(warm_s, cold_s), 1)
        cold_limit_s = limit_s if is_spared else max(limit_s, self._event.cold_limit_s)
        # The cold client also loses the connection that it has open at a move.
        if warm_s > limit_s or cold_s > cold_limit_s + COLD_S:
            self._mark(Mark.UNSERVED, f"the warm client lost {warm_s:.1f} s, and the cold one {cold_s:.1f} s")
        self._judge_healing(healed_s)
        if self._twice_s > NOTICED_S:
            self._mark(Mark.RUNS_TWICE, f"for {self._twice_s:.1f} s")
        if self._event.leaves_address and not is_spared:
            self._judge_cold_client()
        if self._connection_works is not None and (is_spared or self._event.is_brief):
            if self._owner not in site.holders():
                self._mark(Mark.MOVED, f"from {self._owner}")
            elif not self._connection_works():
                self._mark(Mark.CONNECTION_LOST, f"through {self._owner}")

    def _judge_healing(self, healed_s: float) -> None:
        """Mark losses that go on. If they hit every other connection, their sum can stay below the limit."""
        clients = [self._site.warm] if self._event.leaves_address else [self._site.warm, self._site.cold]
        late_s = max(
            self._lost_s(client, lambda at_s: at_s >= healed_s and self._could_serve(at_s)) for client in clients
        )
        if late_s > NOTICED_S + COLD_S:
            self._mark(Mark.UNSERVED, f"a client still lost {late_s:.1f} s of the last {HEALED_S} s")

    def _judge_cold_client(self) -> None:
        taken_s = next((at_s for at_s, router in self._since(self._site.warm) if router not in (None, self._owner)), 0)
        from_s = taken_s + COLD_S  # the announcements of any move break the connections that are open
        routers = [router for at_s, router in self._site.cold if from_s <= at_s < from_s + LEFT_BEHIND_S]
        if routers and routers.count(None) / len(routers) >= COLD_FAILURES:
            self._mark(Mark.COLD_FAILS, f"{routers.count(None)} of {len(routers)} connections after the takeover")

    def _could_serve(self, at_s: float) -> bool:
        """Return whether a router could serve at a time. In a brief event, only the owner counts."""
        able = next(able for since_s, able in reversed(self._able) if since_s <= at_s)
        return self._owner in able if self._event.is_brief else bool(able)

    def _is_long_unserved(self, client: Sequence[Attempt]) -> bool:
        """Return whether a client is unserved now, and has lost more than LIMIT_S in this phase."""
        has_failed = not any(router for _, router in client[-3:])
        return has_failed and self._lost_s(client, lambda at_s: True) > LIMIT_S

    def _lost_s(self, client: Sequence[Attempt], counts: Callable[[float], bool]) -> float:
        attempts = itertools.pairwise(self._since(client))
        return sum(after.at_s - at_s for (at_s, router), after in attempts if router is None and counts(at_s))

    def _since(self, client: Sequence[Attempt]) -> list[Attempt]:
        return [attempt for attempt in client if attempt.at_s >= self.began_s]

    def _mark(self, mark: Mark, seen: str) -> None:
        findings = self._outcome.findings
        if not any(finding.phase == self._name and finding.mark == mark for finding in findings):
            findings.append(Finding(self._name, mark, seen))


def _is_served(site: Site) -> bool:
    since_s = site.now_s() - STEADY_S
    recent = [[router for at_s, router in client if at_s >= since_s] for client in (site.warm, site.cold)]
    return all(routers and all(routers) for routers in recent)


def _becomes_green(site: Site) -> bool:
    until_s = site.now_s() + GREEN_S
    while not (_is_served(site) and len(site.holders()) == 1 and all(site.statuses().values())):
        if site.now_s() > until_s:
            return False
        site.wait(1)
    return True
