"""Run the hook verdict-changed when the sentence that `vyos-cluster status` prints for a group has changed.

The status is polled, and only while the hook is installed, so a takeover triggers no work here. The hook runs outside
the queues of the other hooks, and for one group at a time.

The message is that sentence. If the group has another owner than in the last message, a second sentence describes the
move. Without it, the loss of the owner would read like the loss of the standby.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence

from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_agent.daemon.host.units import UnitTimeouts
from vyos_agent.daemon.process import background
from vyos_api.agent.control_protocol import ClusterHistory, StatusAnswer
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import HookEvent
from vyos_api.status import from_daemon, group_verdict, move_text
from vyos_api.status.group_verdict import GroupVerdict

logger = logging.getLogger(__name__)

POLL_S = 2.0
SETTLE_S = 10.0
"""How long a verdict must last. A handover or a restart of the peer's daemon is shorter."""
TRANSIT_S = 60.0
"""How long a start or a recovery may pass through unhealthy verdicts. A switch can block a port for 50 s."""
START_S = UnitTimeouts().stop_s + UnitTimeouts().kill_s + UnitTimeouts().start_s
"""How long each host service may take to stop on the previous owner, and to start on the new one."""
BURST = 4
"""How many runs for a group may follow each other closely: two faults and their repairs."""
INTERVAL_S = 60.0
"""The time between further runs, and before the first retry."""
RETRIES = 5
"""How often a failed run is repeated. The delays double, and so cover half an hour without a mail server."""


class VerdictDamper:
    """Decides when the verdict of one group is reported.

    A standby that boots is first down, then starting, then not in sync, and then ready. Only the last step is news. So
    a change from or to a healthy verdict, or of the owner, is due when it has lasted SETTLE_S. Any other difference
    from the reported verdict is due after TRANSIT_S, even if it never settles.

    An owner that is starting its host services is no news either. It counts as one that serves, except that no healthy
    verdict is due. A standby cannot tell a start from a failure, so this lasts only as long as a start may take.
    """

    def __init__(self, verdict: GroupVerdict, now_s: float) -> None:
        self.verdict = verdict
        self.known_owner = verdict.owner
        """The owner in the last message that was delivered or, before any, the first owner that was seen."""
        self._since_s = now_s
        """When `verdict` began."""
        self._reported: GroupVerdict | None = None
        self._agreed_s = now_s
        """When `_reported` was last reported, or was last the settled verdict."""
        self._was_healthy = False
        """Whether `_reported` is healthy or, without one, whether any verdict was."""
        self._refilled_s = now_s
        """When a whole BURST is allowed again."""
        self._runs = 0
        """How often the hook has run for `_reported`."""
        self._retry_s = math.inf
        self._is_starting = False
        self._start_began_s = now_s
        """When the present owner claimed the group, or last served it or had a known failure."""

    def observe(self, verdict: GroupVerdict, now_s: float, start_limit_s: float = START_S) -> None:
        """Record the current verdict. `start_limit_s` is how long the group may take to start on an owner."""
        if verdict.once_started is None or verdict.owner != self.verdict.owner:
            self._start_began_s = now_s
        self._is_starting = verdict.once_started is not None
        if verdict.once_started is not None and now_s - self._start_began_s < start_limit_s:
            verdict = verdict.once_started
        if verdict != self.verdict:
            self._since_s = now_s
        self.verdict = verdict  # an equal verdict may quote a newer error
        self.known_owner = self.known_owner or verdict.owner
        if self._reported is None and verdict.is_healthy:
            self._was_healthy = True
            if self._is_settled(now_s):
                self._reported = verdict
                self.known_owner = verdict.owner
        if verdict == self._reported and self._is_settled(now_s):
            self._agreed_s = now_s

    def is_due(self, now_s: float) -> bool:
        """Return whether the hook must run for `verdict`."""
        if self._refilled_s - now_s > (BURST - 1) * INTERVAL_S:
            return False
        if self.verdict.is_healthy and self._is_starting:
            return False
        if self.verdict == self._reported:
            return now_s >= self._retry_s
        if self.verdict.is_healthy:
            return self._reported is not None and self._is_settled(now_s)
        has_other_owner = self._reported is not None and self.verdict.owner != self._reported.owner
        is_news = self._was_healthy or has_other_owner
        return (is_news and self._is_settled(now_s)) or now_s - self._agreed_s >= TRANSIT_S

    def begin_run(self, now_s: float) -> None:
        """Record that the hook starts for `verdict`."""
        self._runs = self._runs + 1 if self.verdict == self._reported else 1
        self._reported = self.verdict
        self._was_healthy = self.verdict.is_healthy
        self._agreed_s = now_s
        self._refilled_s = max(self._refilled_s, now_s) + INTERVAL_S
        self._retry_s = math.inf

    def run_succeeded(self) -> None:
        """Record that the latest run has delivered its message."""
        assert self._reported is not None, "no run has begun"
        self.known_owner = self._reported.owner or self.known_owner

    def run_failed(self, now_s: float) -> None:
        """Record that the latest run has failed."""
        if self._runs <= RETRIES:
            self._retry_s = now_s + INTERVAL_S * 2 ** (self._runs - 1)

    def _is_settled(self, now_s: float) -> bool:
        return now_s - self._since_s >= SETTLE_S


_Dampers = Mapping[tuple[str, str], VerdictDamper]
"""The dampers by cluster and group."""
_ReadStatus = Callable[[], Awaitable[StatusAnswer]]
_ReadHistory = Callable[[str], Sequence[ClusterHistory]]
"""Returns the history of the cluster with this name, or nothing if it is not running."""


async def watch(hooks: Hooks, read_status: _ReadStatus, read_history: _ReadHistory) -> None:
    """Report the verdicts whenever the hook is installed, until cancelled."""
    while await hooks.has_verdict_hook.wait():
        try:
            await _watch_while_installed(hooks, read_status, read_history)
        except Exception as error:  # the dampers are lost, so a shorter backoff could exceed their rate limit
            background.report(f"hook {HookEvent.VERDICT_CHANGED}", error, round(INTERVAL_S * 1000))
            await asyncio.sleep(INTERVAL_S)


async def _watch_while_installed(hooks: Hooks, read_status: _ReadStatus, read_history: _ReadHistory) -> None:
    dampers: _Dampers = {}
    running: asyncio.Task[None] | None = None
    async with asyncio.TaskGroup() as tasks:
        while hooks.has_verdict_hook.is_set():
            status = await read_status()
            dampers = _observe(dampers, status, asyncio.get_running_loop().time())
            if running is None or running.done():
                running = tasks.create_task(_run_due(hooks, status.node, dampers, read_history))
            await asyncio.sleep(POLL_S)


def _observe(previous: _Dampers, status: StatusAnswer, now_s: float) -> _Dampers:
    """Pass each group's verdict to its damper. Returns the dampers of the groups that exist."""
    dampers = {}
    for group in from_daemon.groups(status):
        has_rejection = any(rejection.cluster == group.cluster for rejection in status.refused)
        verdict = group_verdict.of_daemon(group, has_rejection=has_rejection)
        key = (group.cluster, group.name)
        dampers[key] = previous.get(key) or VerdictDamper(verdict, now_s)
        unit_count = len([resource for resource in group.resources if "/" not in resource])
        dampers[key].observe(verdict, now_s, START_S * max(1, unit_count))
    return dampers


async def _run_due(hooks: Hooks, node: str, dampers: _Dampers, read_history: _ReadHistory) -> None:
    loop = asyncio.get_running_loop()
    for (cluster, group), damper in dampers.items():
        if not damper.is_due(loop.time()):
            continue
        verdict = damper.verdict
        message = verdict.sentence
        if verdict.owner and damper.known_owner and verdict.owner != damper.known_owner:
            moves = [move for history in read_history(cluster) for move in history.moves if move.group == group]
            message += " " + move_text.sentence(node, damper.known_owner, verdict.owner, moves)

        ClusterLogger(logger, f"{cluster}/{group}").info("hook %s: sending: %s", HookEvent.VERDICT_CHANGED, message)
        facts = {"NODE": node, "VERDICT": message, "HEALTHY": "1" if verdict.is_healthy else "0"}
        damper.begin_run(loop.time())
        if await hooks.run(HookCall(HookEvent.VERDICT_CHANGED, cluster, group, facts)) == "":
            damper.run_succeeded()
        else:
            damper.run_failed(loop.time())
