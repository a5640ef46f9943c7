"""The rules of the smallest manifests: what clients lose in total, and what services and statuses show meanwhile.

A row has two phases, the event and the repair of what the event has left. Each is judged by the same rules.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Callable
from typing import NamedTuple, Protocol

from testbed.matrix import judge
from testbed.matrix.faults import Fault
from testbed.matrix.judge import NOTICED_S, Mark, Outcome
from testbed.matrix.smallest import exceptions, rows
from testbed.matrix.smallest.rows import EVENTS, LEFT_BEHIND_S, LIMIT_S, Row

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


class Attempts(list[Attempt]):
    """The finished attempts of a client."""

    def results(self, since_s: float) -> list[tuple[float, bool]]:
        return [(at_s, router is not None) for at_s, router in self if at_s >= since_s]


class Site(judge.Site, Protocol):
    """Its connections belong to the warm client, and are busy. Its reports are the statuses that are not green."""

    warm: Attempts
    """Those of a client that keeps its ARP entry."""
    cold: Attempts
    """Those of a client that empties its ARP cache before each."""

    def end(self, fault: Fault) -> None:
        """End a fault. Returns when a daemon that it has stopped runs again."""

    def serving(self) -> set[str]:
        """Return the routers on which the host service runs."""

    def statuses(self) -> dict[str, bool]:
        """Return whether FailoverReady and the status of each running daemon are green."""


def run(site: Site, row: Row) -> Outcome:
    """Run a row on a site that serves its clients."""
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
    outcome.lost_s = phase.finish(event.limit_s)
    if present:
        phase = _Phase("repair", site, row, present, outcome)
        for fault in list(present):
            phase.end(fault)
        outcome.repair_lost_s = phase.finish(max(LIMIT_S, event.limit_s))
    judge.await_recovery(site, outcome)
    return outcome


class _Phase:
    """Changes the `present` faults, watches the site, and adds its findings to an outcome."""

    def __init__(self, name: str, site: Site, row: Row, present: list[Fault], outcome: Outcome) -> None:
        self._name = name
        self._site = site
        self._present = present
        self._outcome = outcome
        self._row = row
        self._event = EVENTS[row.event]
        self.began_s = site.now_s()
        self._owner = site.warm[-1].router if judge.is_served(site) else None
        self._connections = site.connect() if self._owner else []
        self._able = [(self.began_s, rows.able(present, row.setup))]
        """The routers that could serve, from each time on."""
        self._twice_s = 0.0

    def cause(self, fault: Fault) -> None:
        self._present.append(fault)
        self._able.append((self._site.now_s(), rows.able(self._present, self._row.setup)))
        self._site.cause(fault)

    def end(self, fault: Fault) -> None:
        self._site.end(fault)
        self._present.remove(fault)
        self._able.append((self._site.now_s(), rows.able(self._present, self._row.setup)))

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
                    self._mark(Mark.FALSE_GREEN, f"A client was not served, but these were green: {', '.join(green)}.")

    def finish(self, limit_s: float) -> float:
        """Watch the site after the last change, and judge the whole phase. Returns the larger of the losses."""
        site = self._site
        healed_s = site.now_s() + max(limit_s, LIMIT_S)
        self.watch(healed_s - site.now_s() + HEALED_S)
        is_spared = all(self._owner in able for _, able in self._able)
        if is_spared:
            limit_s = NOTICED_S
        elif self._event.is_brief:
            limit_s = _RECONNECT_S * len(self._event.outages)
        warm_s, cold_s = (self._lost_s(client, self._could_serve) for client in (site.warm, site.cold))
        cold_limit_s = limit_s if is_spared else max(limit_s, self._event.cold_limit_s)
        # The cold client also loses the connection that it has open at a move.
        if warm_s > limit_s or cold_s > cold_limit_s + COLD_S:
            self._mark(Mark.UNSERVED, f"A client with an ARP entry lost {warm_s:.1f} s, a new one {cold_s:.1f} s.")
        self._judge_healing(healed_s)
        if self._twice_s > NOTICED_S:
            self._mark(Mark.RUNS_TWICE, f"The host service ran on both machines for {self._twice_s:.1f} s.")
        if self._event.leaves_address and not is_spared:
            self._judge_cold_client()
        if self._connections and (is_spared or self._event.is_brief):
            if self._owner not in site.holders():
                self._mark(Mark.MOVED, "The owner lost the address.")
            elif not all(works() for works in self._connections):
                self._mark(Mark.CONNECTION_LOST, "An open TCP connection was lost.")
        return round(max(warm_s, cold_s), 1)

    def _judge_healing(self, healed_s: float) -> None:
        """Mark losses that go on. If they hit every other connection, their sum can stay below the limit."""
        clients = [self._site.warm] if self._event.leaves_address else [self._site.warm, self._site.cold]
        late_s = max(
            self._lost_s(client, lambda at_s: at_s >= healed_s and self._could_serve(at_s)) for client in clients
        )
        if late_s > NOTICED_S + COLD_S:
            self._mark(Mark.UNSERVED, f"A client still lost {late_s:.1f} s of the last {HEALED_S} s.")

    def _judge_cold_client(self) -> None:
        by_successor_s = (at_s for at_s, router in self._site.warm if router not in (None, self._owner))
        taken_s = next((at_s for at_s in by_successor_s if at_s >= self.began_s), 0)
        from_s = taken_s + COLD_S  # the announcements of any move break the connections that are open
        routers = [router for at_s, router in self._site.cold if from_s <= at_s < from_s + LEFT_BEHIND_S]
        if routers and routers.count(None) / len(routers) >= COLD_FAILURES:
            self._mark(
                Mark.COLD_FAILS, f"After the takeover, {routers.count(None)} of {len(routers)} new clients failed."
            )

    def _could_serve(self, at_s: float) -> bool:
        """Return whether a router could serve at a time. In a brief event, only the owner counts."""
        able = next(able for since_s, able in reversed(self._able) if since_s <= at_s)
        return self._owner in able if self._event.is_brief else bool(able)

    def _is_long_unserved(self, client: Attempts) -> bool:
        """Return whether a client is unserved now, and has lost more than LIMIT_S in this phase."""
        has_failed = not any(router for _, router in client[-3:])
        return has_failed and self._lost_s(client, lambda at_s: True) > LIMIT_S

    def _lost_s(self, client: Attempts, counts: Callable[[float], bool]) -> float:
        attempts = itertools.pairwise(client.results(self.began_s))
        return sum(next_s - at_s for (at_s, is_served), (next_s, _) in attempts if not is_served and counts(at_s))

    def _mark(self, mark: Mark, seen: str) -> None:
        if not any(finding.phase == self._name and finding.mark == mark for finding in self._outcome.findings):
            self._outcome.add(mark, seen, self._name, exceptions.excuse(self._row, self._name, mark))
