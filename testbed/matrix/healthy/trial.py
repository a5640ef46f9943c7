"""The rules of the routine events: the owner's clients and services notice nothing."""

from __future__ import annotations

import contextlib
import datetime
import itertools
import socket
import time

from testbed.instruments.pinger import Repeater
from testbed.matrix.healthy.events import EventRow, target_down
from testbed.matrix.healthy.installations import BUSY_PORT, IDLE_PORT, Installation
from testbed.matrix.judge import GREEN_S, NOTICED_S, STEADY_S, Mark, Outcome
from testbed.matrix.site import works
from testbed.matrix.status import NOT_READY
from vyos_api.condition_reasons import FailoverReason

AFTERMATH_S = 12
"""For this long after `deadInterval`, a site is still watched when its event is over."""
_EXCHANGE_S = 0.1
"""The pause between two exchanges on the busy connection."""
_INTENDED_MOVE = (
    "One move is intended: if no target of a `forwarding` check replies, only a move can show whether the owner is at "
    "fault. If the target is back just then, the previous owner stays marked as faulty. To avoid both, list several "
    "targets."
)
_BLAME = {f"r1:{FailoverReason.FORWARDING_FAILED}(internet)", f"{NOT_READY}{FailoverReason.FORWARDING_FAILED}"}
"""What stays reported after r1 has failed the check `internet`, and its successor has passed it."""


class _BusyConnection(Repeater):
    """Sends data back and forth, until the connection fails, or passes nothing for 10 s."""

    def __init__(self, ends: tuple[socket.socket, socket.socket]) -> None:
        self.works = True
        self.longest_wait_s = 0.0
        self._ends = ends
        super().__init__()

    def _step(self, number: int) -> None:
        time.sleep(_EXCHANGE_S)
        began_s = time.monotonic()
        self.works = self.works and works(self._ends)
        self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - began_s)


def run(site: Installation, row: EventRow) -> Outcome:
    """Run an event on a site that has just started. Raises AssertionError if r1 does not serve before it."""
    reported = _await_steady_green(site)
    assert not reported, f"not green at the start: {reported}"
    spans = site.routers.lan.watcher.spans[site.shared]
    assert site.routers.lan.watcher.holders(site.shared) == {"r1"}, "r1 is not the only holder at the start"
    present_span = len(spans) - 1
    earlier_runs = len(site.hook_runs())
    assert earlier_runs, "the hook acquire has not run at the start"
    pid_before = site.service_pid()
    assert pid_before != 0, f"{site.service} does not run at the start"
    idle = site.connect(IDLE_PORT)
    assert works(idle), "no connection works at the start"
    with contextlib.closing(_BusyConnection(site.connect(BUSY_PORT))) as busy:
        began = datetime.datetime.now(datetime.UTC)  # as in the routers' logs
        row.action(site)
        ended_s = time.monotonic()
        notes = [f"from {began:%T.%f} to {datetime.datetime.now(datetime.UTC):%T.%f} UTC"]
        time.sleep(site.dead_s + AFTERMATH_S)
        reported = _await_steady_green(site)

    outcome = Outcome(lost_s=round(busy.longest_wait_s, 1), notes=notes)
    owner_holds = ["r1" in holders for _, holders in spans[present_span:]]
    if not works(idle):
        outcome.add(Mark.CONNECTION_LOST, "An idle TCP connection was lost.")
    if not busy.works:
        outcome.add(Mark.CONNECTION_LOST, "A busy TCP connection was lost.")
    elif outcome.lost_s > NOTICED_S + 2 * row.outage_s:  # TCP may wait as long again before it repeats a segment
        outcome.add(Mark.INTERRUPTED, f"A busy TCP connection waited for {outcome.lost_s:g} s.")
    if (pid := site.service_pid()) != pid_before:
        outcome.add(Mark.RESTARTED, f"The owner's {site.service} was {'restarted' if pid else 'stopped'}.")
    # During the event, a standby that is cut off must claim.
    if (twice_s := round(_two_holders_s(spans, ended_s), 1)) > site.dead_s:
        outcome.add(Mark.RUNS_TWICE, f"After the event, both machines had the address for {twice_s:g} s.")
    moves = sum(1 for before, after in itertools.pairwise(owner_holds) if before != after)
    hook_runs = site.hook_runs()[earlier_runs:]
    excuse = _INTENDED_MOVE if row.action is target_down and moves == 1 and hook_runs == ["release"] else ""
    if moves:
        seen = "The owner lost the address." if moves == 1 else f"The owner lost or regained the address {moves} times."
        outcome.add(Mark.MOVED, seen, excuse=excuse)
    if hook_runs:
        outcome.add(Mark.MOVED, f"The owner ran the hook `{'`, then `'.join(hook_runs)}`.", excuse=excuse)
    if reported:
        seen = f"The status still showed `{'`, `'.join(sorted(reported))}`."
        outcome.add(Mark.STAYS_RED, seen, excuse=excuse if reported <= _BLAME else "")
    return outcome


def _await_steady_green(site: Installation) -> set[str]:
    """Wait until nothing has been reported for STEADY_S. After GREEN_S, return the latest reports instead."""
    began_s = time.monotonic()
    red_s = began_s
    while time.monotonic() < red_s + STEADY_S:
        if reported := site.reports():
            red_s = time.monotonic()
            if red_s > began_s + GREEN_S:
                return reported
        time.sleep(1)  # the status is polled, as by a user
    return set()


def _two_holders_s(spans: list[tuple[float, frozenset[str]]], since_s: float) -> float:
    changes = itertools.pairwise([*spans, (time.monotonic(), frozenset[str]())])
    return sum(max(0, end_s - max(begin_s, since_s)) for (begin_s, holders), (end_s, _) in changes if len(holders) > 1)
