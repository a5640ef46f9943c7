"""The state that the loops share: the objects from the API server and the daemon's report. Changes wake the loops.

Each value is written by one task and read by all, in one event loop.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
import time
from collections.abc import Mapping

from vyos_agent.kube_sync.desired import Keys, PartialNodeConfig
from vyos_api.agent.control_protocol import Report
from vyos_api.runtime.backoff import Backoff
from vyos_api.states import State

RETRY_MS = 200
RETRY_MAX_MS = 1500
"""The longest retry delay. It leaves time to reconnect and update the status within 5 s after an outage ends."""
WARNINGS_MAX = 4
"""How many different errors of one outage a loop logs as warnings. An error's text may change with each attempt."""


def retry_delays(max_ms: int = RETRY_MAX_MS) -> Backoff:
    """Return the delays for a task of this process, with jitter, so that the agents do not retry at the same time."""
    return Backoff(RETRY_MS, max_ms, jitter=True)


class Attempts:
    """Tracks the failures of one loop. It provides the retry delays, and logs each error of an outage once.

    The first error is not enough: it may say only that a connection has broken, and the next one why.
    """

    def __init__(self, logger: logging.Logger, problem: str) -> None:
        """`problem` is the text of the warning, to which the error is appended."""
        self._logger = logger
        self._problem = problem
        self._delays = retry_delays()
        self._warned: set[str] = set()
        """The errors that were logged as warnings since the last success."""

    @property
    def failing(self) -> bool:
        """Whether an error has occurred since the last success."""
        return bool(self._warned)

    def failed(self, error: Exception | None = None) -> int:
        """Record a failure and return the delay in milliseconds. Without `error`, nothing is logged."""
        if error is not None:
            warns = str(error) not in self._warned and len(self._warned) < WARNINGS_MAX
            self._logger.log(logging.WARNING if warns else logging.DEBUG, "%s: %s", self._problem, error)
            if warns:
                self._warned.add(str(error))
        return self._delays.failed()

    def worked(self) -> bool:
        """Record a success. Returns whether it ended an outage."""
        self._delays.worked()
        ended = self.failing
        self._warned.clear()
        return ended


def now_ms() -> int:
    """Return monotonic milliseconds."""
    return time.monotonic_ns() // 1_000_000


class Signal:
    """Wakes all waiting tasks after a change. A busy task misses no change, and several changes wake it once."""

    def __init__(self) -> None:
        self._version = 0
        self._waiting: set[asyncio.Future[None]] = set()

    @property
    def version(self) -> int:
        """The number of changes so far. Read this number before reading the state, and then pass it to `wait`."""
        return self._version

    def notify(self) -> None:
        """Wake all waiters. A loop that is busy now notices the change at its next `wait`."""
        self._version += 1
        for waiting in self._waiting:
            if not waiting.done():
                waiting.set_result(None)
        self._waiting.clear()

    async def wait(self, seen: int, timeout_ms: int) -> None:
        """Return after a change later than `seen`, or after the timeout."""
        if self._version != seen or timeout_ms <= 0:
            return
        waiting = asyncio.get_running_loop().create_future()
        self._waiting.add(waiting)
        try:
            # In Python 3.11, wait_for loses a cancellation that arrives together with the result.
            async with asyncio.timeout(timeout_ms / 1000):
                await waiting
        except TimeoutError:
            pass
        finally:
            self._waiting.discard(waiting)


@dataclasses.dataclass(slots=True)
class SharedState:
    """The state that all loops share."""

    changed: Signal = dataclasses.field(default_factory=Signal)
    configs: Mapping[str, PartialNodeConfig | str] | None = None
    """This node's ConfigMaps by cluster, or why they are invalid; None until the first complete list."""
    keys: Mapping[str, Keys | str] = dataclasses.field(default_factory=dict)
    """The heartbeat keys of the clusters in `configs`, or why they cannot be read."""
    report: Report | None = None
    """The daemon's latest report; kept while the daemon does not respond."""
    connected: bool = False
    """Whether the daemon responds."""

    @property
    def ready(self) -> bool:
        """Whether the objects were listed, and the daemon has processed all configurations and stopped Listening.

        The node must also be in sync, and its ports must pass traffic. Otherwise a rollout would restart the owner
        before its standby could replace it.
        """
        if self.configs is None or not self.connected or self.report is None:
            return False
        clusters = self.report.clusters
        readable = {name for name, config in self.configs.items() if isinstance(config, PartialNodeConfig)}
        served = {cluster.cluster for cluster in clusters}
        rejected = {rejection.cluster for rejection in self.report.refused}
        listening = any(group.state == State.LISTENING for cluster in clusters for group in cluster.groups)
        catching_up = any(cluster.catching_up for cluster in clusters)
        return readable.issubset(served | rejected) and not listening and not catching_up
