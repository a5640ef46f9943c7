"""The rules of the table of faults: clients are served again in time, and the reports show the fault."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from testbed.matrix import faults, judge
from testbed.matrix.faults import Row
from testbed.matrix.judge import NOTICED_S, STEADY_S, STEP_S, Mark, Outcome, is_served
from testbed.matrix.status import NOT_READY

APART_S = 20
"""The time between two faults."""
WATCH_S = 30
"""For how long clients are watched after the system's limit."""
NOT_SERVED = {Mark.UNSERVED, Mark.SLOW, Mark.INTERRUPTED}
"""The marks that the clients' pings during the fault decide."""


class Site(judge.Site, Protocol):
    members: tuple[str, ...]
    limit_s: int
    """How long a fault may interrupt the clients."""
    has_status: bool

    def repair(self) -> None:
        """End all faults. Returns when all routers run."""


class Loss(NamedTuple):
    """What the worst-off client has lost: in total, and until how long after the beginning."""

    total_s: float
    until_s: float

    def __str__(self) -> str:
        return f"Clients lost {self.total_s:g} s within {self.until_s:.0f} s."


def run(site: Site, row: Row, watch_s: float = WATCH_S) -> Outcome:
    """Cause the faults on a site that serves its clients, and repair them."""
    connections = site.connect()
    site.wait(1)  # until they are copied
    for fault in row[:-1]:
        site.cause(fault)
        site.wait(APART_S)
    outcome = run_outage(site, row, watch_s)
    # Some stay idle until after the repair.
    is_kept = not is_served(site) or all(works() for works in connections[::2])
    _repair(site, outcome)
    if not (is_kept and all(works() for works in connections)):
        outcome.add(Mark.CONNECTION_LOST, "A TCP connection was lost.", "repair" if is_kept else "event")
    return outcome


def run_outage(site: Site, row: Row, watch_s: float = WATCH_S) -> Outcome:
    """Cause the last fault of a row, and judge only its outage: without connections, and without a repair."""
    able = faults.able(row, site.members)
    owners = site.holders()
    spares_owner = is_served(site) and bool(owners) and owners <= able
    began_s = site.now_s()
    site.cause(row[-1])
    site.wait(site.limit_s + watch_s)
    loss = _loss(site, began_s)
    reported = site.reports()
    outcome = Outcome(lost_s=loss.total_s, notes=[judge.state(site)])
    if spares_owner:
        if loss.total_s > NOTICED_S:
            outcome.add(Mark.INTERRUPTED, f"The fault spared the owner. {loss}")
    elif able:
        if loss.total_s > NOTICED_S and loss.until_s > site.limit_s:
            outcome.add(Mark.SLOW if is_served(site) else Mark.UNSERVED, str(loss))
    elif faults.able((fault for fault in row if fault.kind != "loss"), site.members):
        late = [replied for client in site.clients for _, replied in client.results(began_s + site.limit_s)]
        if not any(late):  # a lossy router is better than none
            outcome.add(Mark.UNSERVED, "No ping passed, although a lossy router was left.")
    is_ready = not any(text.startswith(NOT_READY) for text in reported)
    hides_router = (is_ready and len(able) < 2) or (able != set(site.members) and not reported)
    hides_cable = any(fault.part == "cable" for fault in row) and not any("eth2" in text for text in reported)
    # Without any agent, only the operator could notice, and a site has none.
    has_status = site.has_status and faults.stopped(row) != set(site.members)
    if has_status and (hides_router or (hides_cable and able == set(site.members))):
        outcome.add(Mark.FALSE_GREEN, "The status did not show the fault.")
    return outcome


def judge_operation(site: Site, operate: Callable[[], float], watch_s: float = WATCH_S) -> Outcome:
    """Run an operation during the present faults, and repair them. `operate` returns how many seconds it may cost."""
    began_s = site.now_s()
    allowed_s = operate()
    site.wait(watch_s)
    loss = _loss(site, began_s)
    outcome = Outcome(lost_s=loss.total_s, notes=[judge.state(site)])
    if not is_served(site):
        outcome.add(Mark.UNSERVED, str(loss))
    elif loss.total_s > allowed_s:
        outcome.add(Mark.INTERRUPTED, str(loss))
    _repair(site, outcome)
    return outcome


def _repair(site: Site, outcome: Outcome) -> None:
    was_served = is_served(site)
    began_s = site.now_s()
    site.repair()
    judge.await_recovery(site, outcome, not_before_s=began_s + 2 * STEADY_S)
    loss = _loss(site, began_s)
    outcome.repair_lost_s = loss.total_s
    if (was_served and loss.total_s > NOTICED_S) or (not was_served and loss.until_s > site.limit_s):
        outcome.add(Mark.REPAIR_INTERRUPTS, str(loss), "repair")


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
