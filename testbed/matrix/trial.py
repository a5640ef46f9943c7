"""Run one row on one site, and judge it by the clients' traffic and by the reports."""

from __future__ import annotations

import enum
import itertools
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

import msgspec

from testbed.matrix import faults
from testbed.matrix.faults import Fault, Row
from testbed.matrix.hosts import STEP_S
from testbed.matrix.status import NOT_READY

APART_S, WATCH_S, GREEN_S = 20, 30, 90
"""The time between two faults, for which clients are watched after the system's limit, and until all must be green."""
STEADY_S = 5
"""Clients count as served if they have lost nothing for this long."""
NOTICED_S = 1.0


class Client(Protocol):
    def results(self, since_s: float) -> list[tuple[float, bool]]:
        """Return when each ping was sent, and whether it got a reply. Those that may still get one are left out."""


class Site(Protocol):
    """Routers and their clients, in network namespaces or in the simulator."""

    members: tuple[str, ...]
    limit_s: int
    """How long a fault may interrupt the clients."""
    has_status: bool

    @property
    def clients(self) -> Sequence[Client]: ...

    def now_s(self) -> float: ...

    def wait(self, seconds: float) -> None: ...

    def connect(self) -> list[Callable[[], bool]]:
        """Open TCP connections. Each result uses one, and returns whether it works."""

    def holders(self) -> set[str]:
        """Return the running routers that have the clients' gateway address."""

    def reports(self) -> set[str]:
        """Return what is not green."""

    def cause(self, fault: Fault) -> None: ...

    def repair(self) -> None:
        """End all faults. Returns when all routers run."""


class Mark(enum.StrEnum):
    """What is wrong in a row. README.md explains each."""

    UNSERVED = "unserved"
    SLOW = "slow"
    INTERRUPTED = "interrupted"
    CONNECTIONS_LOST = "connections-lost"
    FALSE_GREEN = "false-green"
    REPAIR_INTERRUPTS = "repair-interrupts"
    STAYS_RED = "stays-red"


NOT_SERVED = {Mark.UNSERVED, Mark.SLOW, Mark.INTERRUPTED}
"""The marks that the clients' pings during the fault decide."""


class Outcome(msgspec.Struct):
    """The result of a row, which is right if it has no marks."""

    marks: list[Mark]
    holders: list[str]
    lost_s: float
    reported: list[str]
    repair_lost_s: float = 0.0
    green_s: float | None = None
    still_reported: list[str] = []
    trials_lost_s: list[float] = []
    """If `lost_s` is a median, its trials."""


class Loss(NamedTuple):
    """What the worst-off client has lost: in total, and until how long after the beginning."""

    total_s: float
    until_s: float


def await_service(site: Site) -> None:
    """Wait until r1 serves the clients, and all is green. Raises AssertionError."""
    assert _poll(site, lambda: _is_green(site), GREEN_S) is not None, f"not green at the start: {site.reports()}"
    assert site.holders() == {"r1"}


def run(site: Site, row: Row, watch_s: float = WATCH_S) -> Outcome:
    """Cause the faults on a site that serves its clients, and repair them."""
    connections = site.connect()
    site.wait(1)  # until they are copied
    for fault in row[:-1]:
        site.cause(fault)
        site.wait(APART_S)
    outcome = _last_fault(site, row, watch_s)
    # Some stay idle until after the repair.
    is_kept = not _is_served(site) or all(works() for works in connections[::2])
    _repair(site, outcome)
    if not (is_kept and all(works() for works in connections)):
        outcome.marks.append(Mark.CONNECTIONS_LOST)
    return outcome


def run_outage(site: Site, row: Row, watch_s: float = WATCH_S) -> Outcome:
    """Measure only the outage of a single fault: without connections, and without a repair."""
    return _last_fault(site, row, watch_s)


def judge_operation(site: Site, operate: Callable[[], float], watch_s: float = WATCH_S) -> Outcome:
    """Run an operation during the present faults, and repair them. `operate` returns how many seconds it may cost."""
    began_s = site.now_s()
    allowed_s = operate()
    site.wait(watch_s)
    lost_s = _loss(site, began_s).total_s
    outcome = Outcome([], holders=sorted(site.holders()), lost_s=lost_s, reported=sorted(site.reports()))
    if not _is_served(site):
        outcome.marks.append(Mark.UNSERVED)
    elif lost_s > allowed_s:
        outcome.marks.append(Mark.INTERRUPTED)
    _repair(site, outcome)
    return outcome


def _last_fault(site: Site, row: Row, watch_s: float) -> Outcome:
    able, owners = faults.able(row, site.members), site.holders()
    spares_owner = _is_served(site) and bool(owners) and owners <= able
    began_s = site.now_s()
    site.cause(row[-1])
    site.wait(site.limit_s + watch_s)
    loss, reported, marks = _loss(site, began_s), site.reports(), []
    if spares_owner:
        if loss.total_s > NOTICED_S:
            marks.append(Mark.INTERRUPTED)
    elif able:
        if loss.total_s > NOTICED_S and loss.until_s > site.limit_s:
            marks.append(Mark.SLOW if _is_served(site) else Mark.UNSERVED)
    elif faults.able((fault for fault in row if fault.kind != "loss"), site.members):
        late = [replied for client in site.clients for _, replied in client.results(began_s + site.limit_s)]
        if not any(late):  # a lossy router is better than none
            marks.append(Mark.UNSERVED)
    is_ready = not any(text.startswith(NOT_READY) for text in reported)
    hides_router = (is_ready and len(able) < 2) or (able != set(site.members) and not reported)
    hides_cable = any(fault.part == "cable" for fault in row) and not any("eth2" in text for text in reported)
    # Without any agent, only the operator could notice, and a site has none.
    has_status = site.has_status and faults.stopped(row) != set(site.members)
    if has_status and (hides_router or (hides_cable and able == set(site.members))):
        marks.append(Mark.FALSE_GREEN)
    return Outcome(marks, holders=sorted(site.holders()), lost_s=loss.total_s, reported=sorted(reported))


def _repair(site: Site, outcome: Outcome) -> None:
    was_served, began_s = _is_served(site), site.now_s()
    site.repair()
    outcome.green_s = _poll(site, lambda: site.now_s() > began_s + 2 * STEADY_S and _is_green(site), GREEN_S)
    loss = _loss(site, began_s)
    outcome.repair_lost_s = loss.total_s
    if (was_served and loss.total_s > NOTICED_S) or (not was_served and loss.until_s > site.limit_s):
        outcome.marks.append(Mark.REPAIR_INTERRUPTS)
    if outcome.green_s is None:
        outcome.marks.append(Mark.STAYS_RED)
        outcome.still_reported = sorted(site.reports())


def _loss(site: Site, since_s: float) -> Loss:
    return loss_of([client.results(since_s) for client in site.clients], since_s)


def loss_of(pings: Sequence[Sequence[tuple[float, bool]]], since_s: float) -> Loss:
    """Return the loss in the clients' results. An outage lasts until the last two pings in a row that were lost.

    A single one may have hit the 5 ms between an announcement of a deaf router and the owner's answer.
    """
    lost = max(sum(not replied for _, replied in of_client) for of_client in pings)
    pairs = (pair for of_client in pings for pair in itertools.pairwise(of_client))
    last_s = max((at_s for (_, first), (at_s, second) in pairs if not (first or second)), default=since_s)
    return Loss(round(lost * STEP_S, 1), last_s - since_s)


def _is_served(site: Site) -> bool:
    recent = [replied for client in site.clients for _, replied in client.results(site.now_s() - STEADY_S)]
    return bool(recent) and all(recent)


def _is_green(site: Site) -> bool:
    return _is_served(site) and not site.reports() and len(site.holders()) == 1


def _poll(site: Site, condition: Callable[[], bool], timeout_s: float) -> float | None:
    """Return after how many seconds a condition held, or None. It polls rarely, because many sites run at once."""
    began_s = site.now_s()
    while not condition():
        if site.now_s() > began_s + timeout_s:
            return None
        site.wait(1)
    return round(site.now_s() - began_s)
