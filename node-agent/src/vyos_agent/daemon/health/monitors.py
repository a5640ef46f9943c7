"""Ping each monitored address once per keepalive interval, and decide whether it is reachable.

An address is undecided until its first reply, or until it has been pinged for `monitorDeadInterval` without one. It is
unreachable when `monitorDeadInterval` has passed since the oldest unanswered request. If this process was paused, that
time starts again. The core decides what this means for a group.
"""

from __future__ import annotations

import asyncio
import heapq
import ipaddress
import itertools
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping

from vyos_agent.daemon.health.icmp import Pinger
from vyos_agent.daemon.kernel.rtnetlink import IpAddress
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now

logger = logging.getLogger(__name__)

GRAIN_MS = 50
"""Requests due within this time are sent together, which saves wake-ups with hundreds of monitors."""
SPREAD_MS = 1_000
"""The first requests are spread over this time, or over one interval if that is shorter."""
LATE_MS = 1_000
"""A wake-up delayed by more than this means that the process was paused."""
NEVER_MS = 2**62


class MonitorTarget:
    """One monitored address of one cluster."""

    def __init__(self, ip: IpAddress, number: int, cluster: ClusterMonitors) -> None:
        self.ip = ip
        self.text = str(ip)
        self.number = number
        """Identifies this target in the payload of requests and replies, and in the queue."""
        self.cluster = cluster
        self.verdict: bool | None = None
        """Whether the address is reachable; None while that is undecided."""
        self.sequence = 0
        self.next_ms = 0
        """When the next request is due."""
        self.unanswered_ms: int | None = None
        """When the oldest request without a later reply was sent."""
        self.answered = 0
        """The highest sequence number that got a reply."""
        self.queued_ms = NEVER_MS
        """The time of this target's valid queue entry. Entries with other times are stale."""

    def due_ms(self) -> int:
        """Return when this target must be processed next."""
        silent_ms = self.unanswered_ms
        if silent_ms is None or self.verdict is False:
            return self.next_ms
        return min(self.next_ms, silent_ms + self.cluster.dead_ms)

    def record_request(self, at_ms: int) -> None:
        """Record a request. The timeout runs from the first unanswered request."""
        self.sequence += 1
        self.next_ms = at_ms + self.cluster.interval_ms
        if self.unanswered_ms is None:
            self.unanswered_ms = at_ms

    def record_reply(self, sequence: int) -> bool:
        """Process a reply. Returns whether it changes the verdict."""
        # A reply has only the low 16 bits of the sequence number, so count back from the latest request.
        behind = (self.sequence - sequence) & 0xFFFF
        outstanding = self.sequence - self.answered
        if behind >= outstanding:
            return False  # the reply is a duplicate, or its request was never sent
        self.answered = self.sequence - behind
        self.unanswered_ms = None
        changed = self.verdict is not True
        self.verdict = True
        return changed

    def restart_timeout(self, at_ms: int) -> None:
        """Restart the reply timeout after the process was paused."""
        if self.unanswered_ms is not None:
            self.unanswered_ms = at_ms

    def times_out(self, at_ms: int) -> bool:
        """Declare the address unreachable if its timeout has ended. Returns whether that changes the verdict."""
        if self.unanswered_ms is None or self.verdict is False:
            return False
        if at_ms - self.unanswered_ms < self.cluster.dead_ms:
            return False
        self.verdict = False
        return True


class ClusterMonitors:
    """The monitors of one cluster. `set` replaces them; targets that remain keep their verdict."""

    def __init__(self, monitors: Monitors, name: str, on_result: Callable[[Mapping[str, bool]], None]) -> None:
        self.name = name
        self.interval_ms = 0
        self.dead_ms = 0
        self.scope: Callable[[], int] = lambda: 0
        self.targets: dict[str, MonitorTarget] = {}
        self._monitors = monitors
        self._on_result = on_result

    def set(self, addresses: Iterable[str], *, interval_ms: int, dead_ms: int, scope: Callable[[], int]) -> None:
        """Monitor exactly these addresses. `scope()` returns the interface of the link-local ones."""
        self.interval_ms = interval_ms
        self.dead_ms = dead_ms
        self.scope = scope
        self._monitors.set(self, dict.fromkeys(addresses))

    def close(self) -> None:
        """Stop monitoring. The cluster gets no further verdicts."""
        self._on_result = lambda verdicts: None
        self._monitors.set(self, {})

    @property
    def verdicts(self) -> dict[str, bool]:
        """The verdicts by address; an undecided address is missing."""
        return {text: target.verdict for text, target in self.targets.items() if target.verdict is not None}

    def report(self) -> None:
        """Pass all verdicts to the cluster, not only those that changed."""
        self._on_result(self.verdicts)


class Monitors:
    """Monitors the addresses of all clusters. Use it in the event loop's thread; nothing here blocks."""

    def __init__(self, pinger: Pinger | None = None, clock: Callable[[], int] = now) -> None:
        self._pinger = pinger or Pinger()
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._targets: dict[int, MonitorTarget] = {}
        self._numbers = itertools.count(1)
        self._queue: list[tuple[int, int]] = []
        """A heap of due times, each with the number of its target. One timer waits for the first."""
        self._grain_ms = GRAIN_MS
        self._timer: asyncio.TimerHandle | None = None
        self._armed_ms = NEVER_MS
        """When the timer should fire."""
        self._readers: set[int] = set()
        self._socket_errors: dict[int, int | None] = {}
        """The errno that was logged for each IP version that has no socket."""

    def open(self, name: str, on_result: Callable[[Mapping[str, bool]], None]) -> ClusterMonitors:
        """Add a cluster. `on_result` is called with all verdicts when one changes."""
        return ClusterMonitors(self, name, on_result)

    def close(self) -> None:
        """Stop all monitoring and close the sockets."""
        self._disarm()
        self._targets.clear()
        for fd in self._readers:
            self._loop.remove_reader(fd)
        self._readers.clear()
        self._pinger.close()

    def set(self, cluster: ClusterMonitors, addresses: Mapping[str, None]) -> None:
        """Set the targets of one cluster."""
        for text in [text for text in cluster.targets if text not in addresses]:
            removed = cluster.targets.pop(text)
            del self._targets[removed.number]

        at_ms = self._clock()
        for position, text in enumerate(addresses):
            target = cluster.targets.get(text)
            if target is None:
                target = MonitorTarget(ipaddress.ip_address(text), next(self._numbers), cluster)
                cluster.targets[text] = target
                target.next_ms = at_ms + min(SPREAD_MS, cluster.interval_ms) * position // len(addresses)
                self._targets[target.number] = target
            target.next_ms = min(target.next_ms, at_ms + cluster.interval_ms)
            self._enqueue(target)

        half_intervals_ms = (target.cluster.interval_ms // 2 for target in self._targets.values())
        self._grain_ms = min([GRAIN_MS, *half_intervals_ms])
        self._arm(0)

    # -- timer

    def _on_timer(self) -> None:
        self._timer = None
        at_ms = self._clock()
        changed = self._read()  # read the replies before judging
        if at_ms - self._armed_ms > LATE_MS:
            for target in self._targets.values():
                target.restart_timeout(at_ms)

        for target in self._due(at_ms):
            if target.times_out(at_ms):
                changed[target.cluster] = None
            if target.next_ms <= at_ms:
                try:
                    self._ping(target, at_ms)
                except Exception as error:  # the request times out, and the timer must go on
                    background.report("monitors", error)
            self._enqueue(target)

        self._arm(at_ms + self._grain_ms)
        for cluster in changed:
            cluster.report()

    def _enqueue(self, target: MonitorTarget) -> None:
        due_ms = target.due_ms()
        if due_ms < target.queued_ms:
            target.queued_ms = due_ms
            heapq.heappush(self._queue, (due_ms, target.number))

    def _due(self, at_ms: int) -> Iterator[MonitorTarget]:
        """Yield the targets to process now, and drop queue entries that a reply has made invalid."""
        while self._queue and self._first_due_ms() <= at_ms:
            queued_ms, number = heapq.heappop(self._queue)
            target = self._targets.get(number)
            if target is None or target.queued_ms != queued_ms:
                continue
            target.queued_ms = NEVER_MS
            if target.due_ms() <= at_ms:
                yield target
            else:
                self._enqueue(target)

    def _first_due_ms(self) -> int:
        due_ms, _ = self._queue[0]
        return due_ms

    def _arm(self, earliest_ms: int) -> None:
        due_ms = max(earliest_ms, self._first_due_ms()) if self._targets else NEVER_MS
        if self._timer is not None and self._armed_ms == due_ms:
            return
        self._disarm()
        if due_ms < NEVER_MS:
            self._armed_ms = due_ms
            self._timer = self._loop.call_at(due_ms / 1000, self._on_timer)

    def _disarm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    # -- sockets

    def _ping(self, target: MonitorTarget, at_ms: int) -> None:
        target.record_request(at_ms)
        version = target.ip.version
        try:
            fd = self._pinger.open(version)
        except OSError as error:
            if self._socket_errors.get(version, 0) != error.errno:
                self._socket_errors[version] = error.errno
                logger.error("monitors: no ICMP socket for IPv%d: %s", version, error.strerror)
            return
        if version in self._socket_errors:
            del self._socket_errors[version]
            logger.info("monitors: the ICMP socket for IPv%d is open", version)
        if fd is not None:
            self._readers.add(fd)
            self._loop.add_reader(fd, self._readable)
        self._pinger.send(target.ip, target.text, target.number, target.sequence, target.cluster.scope())

    def _readable(self) -> None:
        for cluster in self._read():
            cluster.report()

    def _read(self) -> dict[ClusterMonitors, None]:
        """Process the replies. Returns the clusters with a changed verdict, as an ordered set."""
        changed: dict[ClusterMonitors, None] = {}
        for reply in self._pinger.drain():
            target = self._targets.get(reply.number)
            if target is None or reply.source != target.ip.packed:
                continue
            if target.record_reply(reply.sequence):
                changed[target.cluster] = None
        return changed
