"""Cause an event, and record what the owner's clients and services notice of it."""

from __future__ import annotations

import contextlib
import datetime
import itertools
import socket
import threading
import time

import msgspec

from testbed.matrix.healthy.events import Action
from testbed.matrix.healthy.installations import BUSY_PORT, IDLE_PORT, Installation
from testbed.matrix.site import works
from testbed.matrix.trial import GREEN_S, NOTICED_S, STEADY_S

AFTERMATH_S = 12
"""For this long after `deadInterval`, a site is still watched when its event is over."""
_EXCHANGE_S = 0.1


class Observation(msgspec.Struct):
    """What the witnesses of a row have recorded. The times of day are in UTC, as in the routers' logs."""

    began: datetime.datetime
    ended: datetime.datetime
    idle_works: bool
    busy_works: bool
    longest_wait_s: float
    pid_before: int | None
    pid_after: int | None
    hook_runs: list[str]
    moves: int
    """How often the first owner has lost or regained the address."""
    two_holders_s: float
    """For how long both had the address after the event. During it, a standby that is cut off must claim."""
    dead_s: float
    still_reported: list[str]
    outage_s: float = 0
    """How long the event itself has stopped the clients. TCP may wait as long again before it repeats a segment."""

    def harm(self) -> list[str]:
        """Return what is wrong. The row is right if there is nothing."""
        is_noticed = self.longest_wait_s > NOTICED_S + 2 * self.outage_s
        findings = {
            "idle connection lost": not self.idle_works,
            "busy connection lost": not self.busy_works,
            f"busy connection waited {self.longest_wait_s:g} s": self.busy_works and is_noticed,
            f"service {'restarted' if self.pid_after else 'stopped'}": self.pid_after != self.pid_before,
            f"hooks: {' '.join(self.hook_runs)}": bool(self.hook_runs),
            f"moves: {self.moves}": self.moves > 0,
            f"two holders for {self.two_holders_s:g} s": self.two_holders_s > self.dead_s,
            f"not green: {' '.join(self.still_reported)}": bool(self.still_reported),
        }
        return [text for text, applies in findings.items() if applies]


class _BusyConnection(threading.Thread):
    """Sends data back and forth. The thread ends if the connection fails, or passes nothing for 10 s."""

    def __init__(self, ends: tuple[socket.socket, socket.socket]) -> None:
        super().__init__(daemon=True)
        self.works = True
        self.longest_wait_s = 0.0
        self._ends = ends
        self._over = threading.Event()
        self.start()

    def run(self) -> None:
        while self.works and not self._over.wait(_EXCHANGE_S):
            began_s = time.monotonic()
            self.works = works(self._ends)
            self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - began_s)

    def close(self) -> None:
        self._over.set()
        self.join()


def observe(site: Installation, action: Action, outage_s: float = 0) -> Observation:
    """Run an event on a site that has just started. Raises AssertionError if r1 does not serve before it."""
    reported = _await_green(site)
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
        began = datetime.datetime.now(datetime.UTC)
        action(site)
        ended = datetime.datetime.now(datetime.UTC)
        ended_s = time.monotonic()
        time.sleep(site.dead_s + AFTERMATH_S)
        reported = _await_green(site)
    owner_holds = ["r1" in holders for _, holders in spans[present_span:]]
    return Observation(
        began=began,
        ended=ended,
        idle_works=works(idle),
        busy_works=busy.works,
        longest_wait_s=round(busy.longest_wait_s, 1),
        pid_before=pid_before,
        pid_after=site.service_pid(),
        hook_runs=site.hook_runs()[earlier_runs:],
        moves=sum(1 for before, after in itertools.pairwise(owner_holds) if before != after),
        two_holders_s=round(_two_holders_s(spans, ended_s), 1),
        dead_s=site.dead_s,
        still_reported=sorted(reported),
        outage_s=outage_s,
    )


def _await_green(site: Installation) -> set[str]:
    """Wait until nothing has been reported for STEADY_S. After GREEN_S, return the latest reports instead."""
    began_s = time.monotonic()
    red_s = began_s
    while time.monotonic() < red_s + STEADY_S:
        if reported := site.reports():
            red_s = time.monotonic()
            if red_s > began_s + GREEN_S:
                return reported
        time.sleep(1)
    return set()


def _two_holders_s(spans: list[tuple[float, frozenset[str]]], since_s: float) -> float:
    changes = itertools.pairwise([*spans, (time.monotonic(), frozenset[str]())])
    return sum(max(0, end_s - max(begin_s, since_s)) for (begin_s, holders), (end_s, _) in changes if len(holders) > 1)
