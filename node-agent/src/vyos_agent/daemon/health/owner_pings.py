"""Decide when a standby pings the owner's kernel, and what the standby reports to the core ([FAST-1] to [FAST-4]).

With fast takeover, a standby does not wait for the dead interval. It pings the owner's kernel, which replies even while
the owner's daemon is busy. Silence must not come from one broken cable, so the takeover is *armed* only while two links
without a common physical device reply. With a timeout of 120 ms, an owner dies like this:

    0 ms      A ping on one link. The links take turns, every 40 ms.
    40 ms     No reply. Eight *rounds* follow, 10 ms apart, each with a ping on every link. Any reply ends them.
    50 ms     `EchoesMissed`, and again at 90 ms: the core also asks the owner's daemon for a frame.
    120 ms    `EchoesStopped`: the core may declare the owner dead.

`OwnerPings.steps` yields these waits and events, and `PingThread` or the simulator carries them out.
This module has no clock. It counts rounds, so a pause of the standby is never taken for a silence of the owner.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Generator, Iterable, Mapping, Set
from typing import Protocol

from vyos_agent.core.events import EchoesChanged, EchoesMissed, EchoesStopped
from vyos_agent.daemon.process import background
from vyos_api.states import Arming

PINGS_PER_TIMEOUT = 3
ROUNDS = 8
"""After a missing reply, this many requests go out on each link. With two links and 5 % loss each way, all of them fail
once in 10^16 times."""
ASKING_ROUNDS = (2, 6)
"""The retry rounds in which a frame also queries the owner's daemon. A single lost ping does not wake that daemon."""
ARM_AFTER = 20
"""The consecutive replies that arm the fast takeover. This exceeds the default burst of an nftables rate limit."""
RECENT_PINGS = 30
"""A link counts as working for this many pings after its last reply, because an owner's links may fail one by one."""
DISARMED_GAP_MS = 1_000.0
"""The time between pings while too few links reply. A higher rate could use up the owner's rate limit for ICMP."""

Step = float | EchoesChanged | EchoesMissed | EchoesStopped
"""Milliseconds to wait (never an int), or an event that the core must have processed before the next step."""


class EchoLinks(Protocol):
    """The heartbeat links to the owner, by interface."""

    def is_outdated(self) -> bool:
        """Return whether an interface or an address has changed since `reopen`."""

    def reopen(self) -> Mapping[str, Set[object]]:
        """Reopen the sockets with the current addresses. Returns the physical devices of each usable link."""

    def send(self, link: str) -> bool:
        """Send an echo request. Returns whether the kernel has accepted it."""

    def reply_ms(self, link: str) -> float | None:
        """Read the queued replies. Returns the time from the last request to its reply, or None without a reply."""


class OwnerPings:
    """The pings to one owner."""

    def __init__(self, links: EchoLinks, timeout_ms: int, record_silence: Callable[[float], None]) -> None:
        """`record_silence` gets the milliseconds from each ping to the next reply on any link."""
        self._links = links
        self._timeout_ms = timeout_ms
        self._record_silence = record_silence
        self._devices: Mapping[str, Set[object]] = {}
        """The physical devices below each usable link."""
        self._replied_at: dict[str, int] = {}
        """The number of the last ping to which each link has replied."""

    def steps(self) -> Generator[Step, None, None]:
        """Ping forever. After an exception, disarm the fast takeover, and begin again after a pause."""
        while True:
            try:
                yield from self._ping()
            except Exception as error:
                background.report("pings of the fast takeover", error, background.RETRY_MAX_MS)
            yield EchoesChanged(Arming.NO_ECHO_REPLY)
            yield float(background.RETRY_MAX_MS)

    def _ping(self) -> Generator[Step, None, None]:
        """Ping at the full rate only while two independent links reply."""
        reported = None
        while True:
            # Disarmed: ping once on each link, to see whether enough of them reply.
            self._devices = self._links.reopen()
            self._replied_at = {}
            for link in self._devices:
                self._links.send(link)
            yield self._timeout_ms / PINGS_PER_TIMEOUT
            self._read(self._devices, 0)

            problem = self._problem()
            if problem is None:
                problem = yield from self._at_full_rate()
                reported = None
            if problem is not reported:
                reported = problem
                yield EchoesChanged(problem)
            yield DISARMED_GAP_MS

    def _at_full_rate(self) -> Generator[Step, None, Arming]:
        """Ping on the links in turn. Returns the reason for disarming."""
        gap_ms = self._timeout_ms / PINGS_PER_TIMEOUT
        for number in itertools.count(1):
            links = list(self._devices)
            link = links[number % len(links)]
            self._links.send(link)
            yield gap_ms

            reply_ms = self._read((link,), number)
            if reply_ms is not None:
                self._record_silence(min(reply_ms, gap_ms))
            else:
                silence_ms = gap_ms if link in self._replied_at else 0
                has_replied = yield from self._retry(number, silence_ms)
                if not has_replied:
                    break

            if reply_ms is None or number % RECENT_PINGS == 0:
                problem = self._review_links(number)
                if problem is not None:
                    return problem
            if number == ARM_AFTER:
                yield EchoesChanged(Arming.ARMED)
        return Arming.NO_ECHO_REPLY

    def _review_links(self, number: int) -> Arming | None:
        """Forget the links without a recent reply. Returns why the remaining links are not enough, or None."""
        if number % RECENT_PINGS == 0 and self._links.is_outdated():
            self._devices = self._links.reopen()
        recent = ((link, at) for link, at in self._replied_at.items() if number - at < RECENT_PINGS)
        self._replied_at = {link: at for link, at in recent if link in self._devices}
        return self._problem()

    def _retry(self, number: int, silence_ms: float) -> Generator[Step, None, bool]:
        """Ping on all links for the rest of the timeout. Returns whether one of them has replied.

        `silence_ms` is the time already waited, for the histogram. It excludes waiting on a link known to be dead.
        """
        gap_ms = self._timeout_ms * (1 - 1 / PINGS_PER_TIMEOUT) / ROUNDS
        for round_number in range(1, ROUNDS + 1):
            accepted = [self._links.send(link) for link in self._devices]
            if not any(accepted):
                return False  # this node cannot send, so the owner is not at fault
            if round_number in ASKING_ROUNDS:
                yield EchoesMissed(first=round_number == ASKING_ROUNDS[0])
            yield gap_ms
            if (reply_ms := self._read(self._devices, number)) is not None:
                self._record_silence(silence_ms + min(reply_ms, gap_ms))
                return True
            silence_ms += gap_ms
        yield EchoesStopped()
        return False

    def _read(self, links: Iterable[str], number: int) -> float | None:
        """Record which links have replied. Returns the shortest of their round trips in milliseconds, or None."""
        shortest_ms = None
        for link in links:
            if (reply_ms := self._links.reply_ms(link)) is not None:
                self._replied_at[link] = number
                shortest_ms = reply_ms if shortest_ms is None else min(reply_ms, shortest_ms)
        return shortest_ms

    def _problem(self) -> Arming | None:
        """Return why the links that reply are not enough, or None."""
        if self._devices and not self._replied_at:
            return Arming.NO_ECHO_REPLY
        if len(self._replied_at) < 2:
            return Arming.TOO_FEW_LINKS
        pairs = itertools.combinations((self._devices[link] for link in self._replied_at), 2)
        return None if any(one.isdisjoint(other) for one, other in pairs) else Arming.SHARED_DEVICE
