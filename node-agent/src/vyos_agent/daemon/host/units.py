"""Run the host services of one group as the core requires, watch them, and report their state.

    pass:    stop unwanted units in reverse order, start wanted ones in order, report the state
    repeat:  when the wanted units change, when systemd signals a change, and periodically

Passes are idempotent, so a restart needs no special treatment. A wanted unit that ran and has stopped is reported as a
failure. It is started again only after a backoff, so that another member can take over the group first. Units that run
where the group is not owned, for example since boot, are stopped.

A unit that systemd restarts by itself has failed while it is in a crash loop. The passes continue meanwhile, because it
can recover at any time.

A host service is a systemd unit. It is *wanted* while this member must run it. Before a pass starts any unit, it arms
the group's *lease*, with which systemd stops the units if this process dies. The lease also stops them if this process
only stalls. That is reported as a failure, so that the group moves. If the group stays after any failure, the first
attempt to start the units again does not wait for the backoff (`UnitGroup.restart_at_once`).

A pass can wait long for a slow unit. If the group is released meanwhile, `serve` increases the revision. The pass then
reports nothing more and ends with `Superseded`, and the next one stops the unit.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import logging
import math
import signal
from collections.abc import Callable, Collection, Mapping
from typing import NoReturn, Protocol

from vyos_agent.daemon.host import unit_audit
from vyos_agent.daemon.host.restart_history import STABLE_S, RestartHistory
from vyos_agent.daemon.host.service_lease import ServiceLease
from vyos_agent.daemon.host.systemd import (
    CHANGING,
    UP,
    AffectedUnits,
    Systemd,
    SystemdError,
    SystemdUnreachable,
    UnitState,
    result_text,
)
from vyos_agent.daemon.process import background
from vyos_api.host_units import HostUnits
from vyos_api.runtime.backoff import Backoff
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import Serving
from vyos_api.status.finding import Finding

logger = logging.getLogger(__name__)

CHECK_S = 10.0
"""How often all units are checked without a signal, since signals can be lost while the bus restarts."""
SETTLE_CHECK_S = 1.0
"""How often a unit is checked while it starts or stops."""
STOP_REPLY_S = 0.5
"""How long after a release a silent systemd is bypassed. With a quorum, the next owner may start 1.25 s after it."""
NOT_YET_S = math.inf
UNUSABLE = {"not-found": "does not exist on this node", "masked": "is masked on this node"}


@dataclasses.dataclass(frozen=True, slots=True)
class UnitTimeouts:
    """Timeouts in seconds."""

    start_s: float = 60.0
    """The timeout for starting a unit. It is below systemd's default of 90 s, so that a standby takes over earlier."""
    stop_s: float = 30.0
    """After this time the unit's processes are killed, because the next owner waits."""
    kill_s: float = 5.0
    ended_s: float = 1.0
    """A unit that stops and runs again within this time was only restarted, which is no failure."""
    started_s: float = 2.0
    """How long a unit must run to count as started. With Type=simple, it is active even before it fails."""
    restart_s: float = 10.0
    """A unit that has waited this long for its restart after a failure is reported. That alone moves nothing."""
    pause_s: float = 1.0
    """The pause after a pass that started or stopped a unit, so that a flapping unit cannot cause a busy loop."""
    again_s: float = 30.0
    again_max_s: float = 300.0
    """Longest delay before a failed start is tried again."""
    repeat_s: float = 300.0
    """Units that fail twice within this time wait for the backoff, even if no other member can take the group."""
    link_s: float = 5.0
    """How long the bus may be unreachable before that counts as a failure. A restart of the bus takes less."""


@dataclasses.dataclass(slots=True)
class UnitProgress:
    """How far one wanted unit has come. It begins again when the group backs off after a failure."""

    start_job: str | None = None
    """The job of its start since the wanted units last changed. It is "" if the start needed no request."""
    running_since_s: float = NOT_YET_S
    """When it was first seen running."""
    is_started: bool = False
    """Whether it has run long enough to count as started (`_started_at_s`)."""
    is_finished_oneshot: bool = False
    """Whether it counts as running although it is inactive (`_has_run_once`)."""


class Superseded(Exception):
    """The wanted units have changed, so this pass ends."""


class UnitError(Exception):
    """The wanted state cannot be reached."""

    def __init__(self, state: Serving, text: str) -> None:
        super().__init__(text)
        self.state = state


class ClusterCallbacks(Protocol):
    """What a group needs from its cluster. The coroutines raise SystemdUnreachable or SystemdError."""

    async def record_original_state(self, unit: str) -> None:
        """Record a unit's state before it is first started or stopped, to restore it when it is no longer listed."""

    async def spares(self, unit: str) -> bool:
        """Return whether the cluster no longer lists a unit, and must leave it running."""

    def record_run(self, unit: str, failure: str) -> None:
        """Remember how a unit has failed or, with "", that it has started."""

    def on_change(self) -> None:
        """Report that `UnitGroup.forbidden`, `UnitGroup.triggered` or `UnitGroup.delayed` has changed."""


class UnitGroup:
    """Runs the host services of one group. `serve` sets the wanted units at any time; a task applies them."""

    def __init__(
        self,
        name: str,
        systemd: Systemd,
        lease: ServiceLease,
        on_state: Callable[[Serving, str], None],
        times: UnitTimeouts,
        allowed: HostUnits,
        cluster: ClusterCallbacks,
    ) -> None:
        self._log = ClusterLogger(logger, name)
        self._allowed = allowed
        self._cluster = cluster
        self.forbidden: Mapping[str, str] = {}
        """The units that are not `allowed`, with the reason for each."""
        self.triggered: Mapping[str, Finding] = {}
        """The units that activation by a socket, path or timer lets run on a standby, with the cause and the fix."""
        self._progress = collections.defaultdict[str, UnitProgress](UnitProgress)
        self.attempted: set[str] = set()
        """The wanted units, once all have run or one has failed. A later restart does not remove a unit."""
        self.delayed: dict[str, str] = {}
        """The wanted units that have waited `UnitTimeouts.restart_s`, and have not started since, with a message."""
        self._loops: dict[str, str] = {}
        """The wanted units that are in a crash loop, with a message."""
        self._histories: dict[str, RestartHistory] = {}
        """The history of each wanted unit."""
        self._has_ended_old_leases = False
        """Whether a previous run's leases were ended, so that they cannot stop a forbidden unit."""
        self.times = times
        self._systemd = systemd
        self.lease = lease
        self._on_state = on_state
        self._units: tuple[str, ...] = ()
        """The group's units, and previous ones that must still be stopped."""
        self._configured: tuple[str, ...] = ()
        self._elsewhere: Collection[str] = ()
        """The units of the cluster's other groups."""
        self._wanted: tuple[str, ...] | None = None
        """The units that must run; None until the first `serve`."""
        self._life_ms = 0
        self._revision = 0
        """How often the wanted units have changed."""
        self._pass_revision = 0
        """The revision at which the current pass began."""
        self._changed = asyncio.Event()
        """Set to begin a new pass at once, as when `serve` has changed anything. That also ends a backoff."""
        self._signaled = asyncio.Event()
        """Set by `check_soon`."""
        self._signals = 0
        """The number of such calls. It shows a signal during a pass, although `_settle` clears the event."""
        self.idle = asyncio.Event()
        """Set while no unit is wanted or running."""
        self._reported: tuple[Serving, str] | None = None
        self._acted = False
        """Whether the current pass has started or stopped a unit."""
        self._backs_off = False
        """Whether the task is waiting out the backoff after a failure, and `restart_at_once` has not seen that."""
        self._failure_s = -math.inf
        """When `restart_at_once` last found such a failure."""
        self._backoff = Backoff(round(1000 * times.again_s), round(1000 * times.again_max_s))
        self._clock = asyncio.get_running_loop().time
        self.task = asyncio.get_running_loop().create_task(self._run(), name=f"services of {name}")
        self.task.add_done_callback(lambda _: lease.abandon())

    def serve(self, wanted: tuple[str, ...], units: tuple[str, ...], life_ms: int) -> None:
        """Of the group's `units`, run only those in `wanted`. They stop unless the lease is renewed in `life_ms`."""
        self._configured = tuple(dict.fromkeys([*units, *wanted]))
        # A unit that left the configuration is stopped once, and afterwards belongs to the administrator.
        previous = () if self.idle.is_set() else self._units
        known = tuple(dict.fromkeys([*self._configured, *previous]))
        if (wanted, known, life_ms) == (self._wanted, self._units, self._life_ms):
            return
        if self._wanted and not wanted:
            asyncio.get_running_loop().call_later(STOP_REPLY_S, self._expire_lease_if_unheard)
        if wanted != self._wanted:
            self._revision += 1
            self._reported = None
            self.idle.clear()
            self._backoff.worked()
            self._forget_progress(keep=wanted)
            self.attempted.intersection_update(wanted)
        self._wanted = wanted
        self._units = known
        self._life_ms = life_ms
        self._changed.set()
        self.check_soon()

    def adjust(self, units: tuple[str, ...], life_ms: int, elsewhere: Collection[str]) -> None:
        """Change the group's units, or how long they may run without a renewal.

        `elsewhere` lists the units of other groups. This group does not stop them, even if it had them before.
        """
        self._elsewhere = elsewhere
        if self._wanted is not None:
            self.serve(self._wanted, units, life_ms)

    def report_again(self) -> None:
        """Begin a pass that reports the state, even if that has not changed."""
        self._reported = None
        self._changed.set()
        self.check_soon()

    def restart_at_once(self) -> None:
        """End the backoff after a failure, unless that is a repeated one. Call this only if the group stays here."""
        if not self._backs_off:
            return
        self._backs_off = False
        is_repeated = self._clock() - self._failure_s < self.times.repeat_s
        self._failure_s = self._clock()
        if not is_repeated:
            self._log.info("starting the host services again: no other member can take the group")
            self._backoff.worked()
            self._changed.set()

    def manages(self, unit: str) -> bool:
        """Return whether this group may still start or stop a unit."""
        return unit in self._units

    def is_starting(self, unit: str) -> bool:
        """Return whether a wanted unit is allowed, and does not count as started yet."""
        return unit not in self.forbidden and not self._progress[unit].is_started

    def check_soon(self) -> None:
        """Check the units soon, because one may have changed."""
        self._signals += 1
        self._signaled.set()

    def stop(self) -> None:
        """Stop all units, if any were ever configured."""
        if self._wanted is not None:
            self.serve((), self._units, self._life_ms)

    def _forget_progress(self, *, keep: Collection[str]) -> None:
        """Forget all start jobs, and the progress and the delay of each unit that is not in `keep`."""
        kept = {unit: dataclasses.replace(old, start_job=None) for unit, old in self._progress.items() if unit in keep}
        self._progress = collections.defaultdict(UnitProgress, kept)
        self.delayed = {unit: text for unit, text in self.delayed.items() if unit in keep}

    def _expire_lease_if_unheard(self) -> None:
        """Stop released units through their lease if the bus hangs, because the next owner may not wait for them."""
        if not self._wanted and self._systemd.silence_s > STOP_REPLY_S / 2:
            self.lease.expire()

    async def _run(self) -> None:
        while True:
            if self._wanted is None:
                await self._changed.wait()
            self._changed.clear()
            self._pass_revision = self._revision
            try:
                await self._pass_and_wait()
            except Superseded:
                continue
            except UnitError as problem:
                await self._report_and_back_off(problem.state, str(problem))
            except SystemdError as error:
                await self._report_and_back_off(Serving.FAILED, f"systemd rejected the request: {error}")
            except SystemdUnreachable as error:
                await self._unreachable(str(error))

    async def _pass_and_wait(self) -> None:
        """Apply the wanted state once, and then wait for a change, a signal or the next periodic check."""
        assert self._wanted is not None
        seen = self._signals
        self._acted = False
        state, text = await self._pass(self._wanted)
        self._report(state, text)
        if state is not Serving.FAILED:
            self._backoff.worked()

        if self._acted:
            await background.wait(self._changed, self.times.pause_s)
        if self._signals == seen:
            self._signaled.clear()
            due_s = (self._started_at_s(unit) for unit in self._histories if self.is_starting(unit))
            waits_s = [at_s - self._clock() for at_s in due_s if at_s != NOT_YET_S]
            await background.wait(self._signaled, min(waits_s, default=CHECK_S))

    async def _report_and_back_off(self, state: Serving, text: str) -> None:
        """Report a failure, and wait before the next attempt unless the wanted units change."""
        wait_s = self._backoff.failed() / 1000  # before the report, which may lead to `restart_at_once`
        self._backs_off = state is Serving.FAILED
        self._report(state, text)
        self._forget_progress(keep=())
        await background.wait(self._changed, CHECK_S if state is Serving.ABSENT else wait_s)
        self._backs_off = False

    async def _unreachable(self, text: str) -> None:
        """Report a failure unless the connection to the bus returns within `link_s`.

        Units that run, or that are stopped on a standby, need nothing from systemd. So their report stays for as long
        as it may only be busy.
        """
        if not self._wanted:
            self.lease.expire()  # that is now the only way to stop the units
        self._signaled.clear()
        await background.wait(self._signaled, self.times.link_s)
        while not self._signaled.is_set() and self._is_applied() and self._systemd.is_busy:
            await background.wait(self._signaled, self.times.link_s)
        if not self._signaled.is_set():
            self._report(Serving.FAILED, f"cannot communicate with systemd: {text}")
            await self._signaled.wait()

    def _is_applied(self) -> bool:
        """Return whether the latest report says that no unit remains to be started or stopped."""
        state, _ = self._reported or (None, "")
        return state in (Serving.RUNNING, Serving.STOPPED, Serving.ABSENT)

    def _report(self, state: Serving, text: str = "") -> None:
        if self._pass_revision == self._revision and self._reported != (state, text):
            self._reported = (state, text)
            if not self._wanted and state in (Serving.STOPPED, Serving.ABSENT):
                self.idle.set()
            if self._wanted and state in (Serving.RUNNING, Serving.FAILED, Serving.ABSENT):
                self.attempted.update(self._wanted)
            self._on_state(state, text)

    # -- one pass

    async def _pass(self, wanted: tuple[str, ...]) -> tuple[Serving, str]:
        """Stop and start units until exactly `wanted` run. Returns the state and the message to report."""
        managed = await self._allowed_units()
        for unit in managed:  # before the first stop, which may also stop the others
            await self._cluster.record_original_state(unit)
        triggered = await unit_audit.triggered(managed, self._state)
        if triggered != self.triggered:
            self.triggered = triggered
            self._cluster.on_change()
        if self._changed.is_set():
            raise Superseded  # a unit that was added meanwhile has no recorded state yet

        owned = bool(wanted)
        wanted = tuple(unit for unit in wanted if unit not in self.forbidden)
        missing = await self._stop_unwanted(wanted)
        if wanted:
            await self._start_wanted(wanted)
            return self._loop_report() if self._loops else (Serving.RUNNING, "")

        await self.lease.disarm()
        if owned:
            return Serving.RUNNING, ""  # none of the units is allowed here; the addresses are served nevertheless
        if missing:
            return Serving.ABSENT, "; ".join(missing)
        return Serving.STOPPED, ""

    async def _allowed_units(self) -> dict[str, AffectedUnits]:
        """Return the allowed units. The others are never started or stopped, even by a previous run's lease."""
        affected = {unit: await self._affected(unit) for unit in self._units}
        forbidden = unit_audit.forbidden(affected, self._allowed)
        if forbidden != self.forbidden:
            self.forbidden = forbidden
            self._cluster.on_change()
        if forbidden and not self._has_ended_old_leases and not self._allowed.none:
            await self.lease.sweep()
            self._has_ended_old_leases = True
        return {unit: affected[unit] for unit in affected if unit not in forbidden}

    async def _affected(self, unit: str) -> AffectedUnits:
        """Return what a start or stop of a unit affects. If no unit at all is allowed, systemd is not asked."""
        return AffectedUnits(frozenset({unit})) if self._allowed.none else await self._systemd.affected(unit)

    async def _stop_unwanted(self, wanted: tuple[str, ...]) -> list[str]:
        """Stop the other units. Returns a message for each of them that could not run here."""
        problems: list[str] = []
        missing: list[str] = []
        for unit in reversed(self._units):
            if unit in wanted or unit in self.forbidden or unit in self._elsewhere:
                continue
            if not await self._cluster.spares(unit):
                await self._stop(unit, problems, missing)
        if problems:
            raise UnitError(Serving.FAILED, "; ".join(problems))
        self._units = tuple(unit for unit in self._units if unit in self._configured)
        return missing

    async def _start_wanted(self, wanted: tuple[str, ...]) -> None:
        """Start the units in order. If one cannot run here, stop all of them instead, and raise UnitError."""
        missing = []
        self._histories = {}
        for unit in wanted:
            state = await self._state(unit)
            self._histories[unit] = self._systemd.history(state)
            if state.at_rest and self._progress[unit].running_since_s == NOT_YET_S:
                self._histories[unit].reset()
            if text := _unusable(unit, state):
                missing.append(text)
        if missing:
            problems: list[str] = []
            for unit in reversed(wanted):
                await self._stop(unit, problems, [])
            raise UnitError(Serving.FAILED if problems else Serving.ABSENT, "; ".join(problems + missing))

        await self.lease.arm(wanted, self._life_ms)
        self._check_restarts()
        for unit in wanted:
            await self._start(unit)
            progress = self._progress[unit]
            if not progress.is_started and unit not in self._loops and self._clock() >= self._started_at_s(unit):
                progress.is_started = True
                self.delayed.pop(unit, None)
                self._cluster.record_run(unit, "")

    def _started_at_s(self, unit: str) -> float:
        """Return when a running unit will count as started. Short runs that fail do not add up."""
        since_s = max(self._progress[unit].running_since_s, self._histories[unit].retried_s)
        return since_s + (STABLE_S if unit in self._loops else self.times.started_s)

    def _check_restarts(self) -> None:
        """Report the wanted units that are in a crash loop, or that wait long for their restart."""
        now_s = self._clock()
        looping = {unit for unit, history in self._histories.items() if history.is_looping(now_s)}
        self._loops = {unit: text for unit, text in self._loops.items() if unit in looping}
        for unit, history in self._histories.items():
            if history.failure and unit not in self.attempted and self._pass_revision == self._revision:
                self.attempted.update(self._wanted or ())  # its start has failed, even if systemd repeats it
                self._cluster.on_change()
            if unit in looping and unit not in self._loops:
                self._loops[unit] = f"{unit} is in a crash loop: {history.failure}"
                self._progress[unit].is_started = False
                self._cluster.record_run(unit, self._loops[unit])
            if history.waited_s(now_s) >= self.times.restart_s and unit not in self.delayed:
                self.delayed[unit] = f"{unit} has failed ({history.failure}), and systemd delays its restart"
                self._progress[unit].is_started = False
                self._cluster.on_change()
        if self._loops:
            self._report(*self._loop_report())

    def _loop_report(self) -> tuple[Serving, str]:
        return Serving.FAILED, "; ".join(self._loops.values())

    async def _state(self, unit: str) -> UnitState:
        state = await self._systemd.state(unit)
        self._raise_if_superseded()
        return state

    def _raise_if_superseded(self) -> None:
        if self._pass_revision != self._revision:
            raise Superseded

    async def _settle(self, unit: str, settled: Callable[[UnitState], bool], timeout_s: float) -> UnitState:
        """Wait until a unit has settled, or for the timeout, and return its state."""
        end = self._clock() + timeout_s
        while True:
            self._signaled.clear()
            state = await self._state(unit)
            left_s = end - self._clock()
            if settled(state) or left_s <= 0:
                return state
            await background.wait(self._signaled, min(SETTLE_CHECK_S, left_s))
            if self._changed.is_set():
                raise Superseded

    async def _stop(self, unit: str, problems: list[str], missing: list[str]) -> None:
        """Stop a unit. Add a message to `problems` if it does not stop, and to `missing` if it cannot run here."""
        state = await self._state(unit)
        if text := _unusable(unit, state):
            missing.append(text)
        if state.at_rest:
            return
        self._report(Serving.STOPPING)
        self._acted = True
        await self._systemd.thaw_if_frozen(state)
        await self._systemd.stop_unit(unit)
        state = await self._settle(unit, lambda state: state.at_rest, self.times.stop_s)
        if not state.at_rest:
            self._log.error("%s did not stop in %g s: killing it", unit, self.times.stop_s)
            await self._systemd.kill_unit(unit, signal.SIGKILL)
            state = await self._settle(unit, lambda state: state.at_rest, self.times.kill_s)
        if state.at_rest:
            self._log.info("stopped %s", unit)
        else:
            problems.append(f"{unit} does not stop, even after SIGKILL")

    async def _start(self, unit: str) -> None:
        """Start a unit, or check that it still runs. Raises UnitError if it does not run."""
        if self._progress[unit].is_finished_oneshot:
            return
        if self._progress[unit].running_since_s != NOT_YET_S:
            await self._check_running(unit)
            return

        # If the group was just released, the unit may still be stopping. systemd then starts it after the stop.
        # Later, the same states belong to a restart by systemd, which needs no request.
        state = await self._state(unit)
        may_be_stopping = bool(state.job) or state.active == "deactivating"
        if state.at_rest or (self._progress[unit].start_job is None and may_be_stopping):
            self._report(Serving.STARTING)
            self._acted = True
            if state.active == "failed":
                await self._systemd.reset_failed(unit)
            self.lease.has_expired = False
            self._progress[unit].start_job = await self._systemd.start_unit(unit)
        elif self._progress[unit].start_job is None:
            self._progress[unit].start_job = ""

        state = await self._await_start(unit)
        if state.at_rest:
            await self._raise_if_lease_expired(unit)
        if not self._runs(unit, state):
            if not await self._has_run_once(unit, state):
                await self._fail_start(unit, state)
            self._progress[unit].is_finished_oneshot = True
        self._log.info("%s runs", unit)
        self._progress[unit].running_since_s = self._clock()

    async def _check_running(self, unit: str) -> None:
        """Check a unit that has run, and wait for it if it restarts. Raises UnitError."""
        state = await self._await_start(unit)  # a unit that is slow to stop comes to rest only meanwhile
        if state.at_rest:  # it gets a moment, as between `systemctl stop` and `systemctl start`
            state = await self._settle(unit, lambda state: not state.at_rest, self.times.ended_s)
            if not state.at_rest:
                state = await self._await_start(unit)
        if self._runs(unit, state):
            return
        if not state.at_rest:
            await self._fail_start(unit, state)

        await self._raise_if_lease_expired(unit)
        has_crashed = state.active == "failed" and not self._histories[unit].was_stopped
        if has_crashed:
            failure = f"{unit} has failed: {await self._result(unit)}"
        else:
            failure = f"{unit} has ended, or was stopped by another program or a user"
        if has_crashed or not self._progress[unit].is_started:  # a `systemctl stop` says nothing about the next start
            self._cluster.record_run(unit, failure)
        raise UnitError(Serving.FAILED, failure)

    async def _fail_start(self, unit: str, state: UnitState) -> NoReturn:
        """Remember why a start or a restart has ended in this state, and raise UnitError."""
        self._acted = True
        failure = await self._how_it_started(unit, state)
        self._cluster.record_run(unit, failure)
        raise UnitError(Serving.FAILED, failure)

    async def _raise_if_lease_expired(self, unit: str) -> None:
        """Blame the lease for a stopped unit, even for a failed one: many programs exit with an error on SIGTERM."""
        if await self.lease.check_expiry():
            raise UnitError(Serving.FAILED, f"{unit} was stopped, because this daemon renewed its lease too late")

    async def _await_start(self, unit: str) -> UnitState:
        """Wait for the result of a unit's start, or for the timeout. Check the restarts of all units meanwhile."""

        def has_settled(state: UnitState) -> bool:
            return self._pauses(unit, state) or (state.active not in CHANGING and not state.job)

        end_s = self._clock() + self.times.start_s
        while True:
            state = await self._settle(unit, has_settled, min(SETTLE_CHECK_S, end_s - self._clock()))
            self._check_restarts()
            if unit in self._loops:  # it is reported already, and the backoff after a timeout would hide its recovery
                end_s = self._clock() + self.times.start_s
            if has_settled(state) or self._clock() >= end_s:
                return state

    def _pauses(self, unit: str, state: UnitState) -> bool:
        """Return whether a service waits for its next run after a clean exit (Restart=always), which is no fault."""
        return state.awaits_restart and self._histories[unit].has_exited_cleanly

    def _runs(self, unit: str, state: UnitState) -> bool:
        return state.active in UP or self._pauses(unit, state)

    async def _has_run_once(self, unit: str, state: UnitState) -> bool:
        """Return whether this is a oneshot service that is inactive because its start has succeeded.

        That is the case if it lacks RemainAfterExit=, or if a Condition...= has skipped it. But systemd shows the same
        state for one that was stopped, and for one that never ran because a unit in its Requires= has failed.
        """
        if state.active != "inactive" or state.job or self._why_not_run(unit, state):
            return False
        has_run = await self._systemd.is_oneshot(unit) and not await self._systemd.should_be_active(state)
        self._raise_if_superseded()  # otherwise, the next takeover would skip the unit
        return has_run

    def _why_not_run(self, unit: str, state: UnitState) -> str:
        return self._systemd.why_not_run(state, self._progress[unit].start_job or "")

    async def _how_it_started(self, unit: str, state: UnitState) -> str:
        if state.awaits_restart:
            return f"{unit} has failed ({await self._result(unit)}), and did not run again in {self.times.start_s:g} s"
        if state.active == "deactivating":
            return f"{unit} is still stopping after {self.times.start_s:g} s"
        if not state.at_rest:  # a unit that waits for another one (After=) is inactive, and has a job
            return f"{unit} did not start in {self.times.start_s:g} s"
        if state.active == "failed":
            return f"{unit} did not start: {await self._result(unit)}"
        if cause := self._why_not_run(unit, state):
            return f"{unit} did not start: {cause}"
        return f"{unit} ended immediately"

    async def _result(self, unit: str) -> str:
        try:
            result, status = await self._systemd.result(unit)
        except SystemdError:
            return "see its journal"
        return result_text(result, status)


def _unusable(unit: str, state: UnitState) -> str | None:
    if state.load in ("loaded", "merged"):
        return None
    why = UNUSABLE.get(state.load, f"cannot be loaded ({state.load})")
    return f"{unit} {why}"
