"""Run one health check periodically, and keep its verdict. Everything here runs in the thread of the checks.

One failed run must not move a group. So the *verdict* changes only after `fall` failed or `rise` passed runs in a row.
A check that fails again soon after a recovery gets a *penalty*: `Damping` doubles its `rise`. With both set to 2:

    run                pass  fail  fail  pass  pass  fail  fail  pass  pass  pass  pass
    verdict            pass  pass  FAIL  FAIL  pass  pass  FAIL  FAIL  FAIL  FAIL  pass
    without penalty    pass  pass  FAIL  FAIL  pass  pass  FAIL  FAIL  pass  pass  pass

A check with `when: Owner` runs only on an owner that has started its host services. Until then, and on a standby,
`Damping.assume` sets its verdict to passed.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable

from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.election.damping import Damping
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Check

GRACE_S = 1.0
"""How long a run may exceed its timeout. A run that takes longer counts as failed, and delays the next one."""

Probe = Callable[[], Awaitable[str | None]]
"""One run of a check. Returns what went wrong, "" for success, or None if it could not be run."""


class ScheduledCheck:
    """One check of one group on this node."""

    def __init__(
        self, name: str, spec: Check, on_change: Callable[[], None], is_systemd_busy: Callable[[], bool] = lambda: False
    ) -> None:
        """`name` is CLUSTER/GROUP, for the log."""
        self.spec = spec
        self.problem = ""
        """Why the check fails; "" if it does not."""
        self._last_run_problem = ""
        """What went wrong in the last run; "" if it has passed."""
        self._runs_since_failure = math.inf
        self._task_name = f"check {spec.name} of {name}"
        self._on_change = on_change
        self._is_systemd_busy = is_systemd_busy
        self._verdict = Damping(spec.fall, spec.rise)
        self._verdict_without_penalty = Damping(spec.fall, spec.rise, doubles=False)
        self._owned = asyncio.Event()
        self._is_ownerless = False
        self._is_due = asyncio.Event()
        """Set by `recheck`, to end the wait for the next run."""
        self._next_run: asyncio.Future[bool] | None = None
        """The result of the next run, if `recheck` waits for it."""
        self._backoff = FailureBackoff()
        self._has_new_run = False
        """Whether the check has run since the latest backoff began. An edit on a standby must not begin another."""
        self._task: asyncio.Task[None] | None = None

    @property
    def passes(self) -> bool | None:
        """Whether the check passes, or None if there is no verdict yet."""
        return self._verdict.passes

    @property
    def is_recovering(self) -> bool:
        """Whether the check counts as failed, although its last run has passed, or only because of its penalty."""
        return self.passes is False and (not self._last_run_problem or bool(self._verdict_without_penalty.passes))

    @property
    def has_failed_recently(self) -> bool:
        """Whether the last run has failed, or one of the `fall` runs before it."""
        return self._runs_since_failure <= self.spec.fall

    def start(self, spec: Check, probe: Probe, first_s: float) -> None:
        """Run the check periodically, first after `first_s`. A check that has run before keeps its verdict."""
        self.stop()
        self.spec = spec
        for damping in (self._verdict, self._verdict_without_penalty):
            damping.fall = spec.fall
            damping.rise = spec.rise
        if spec.when == "Owner" and not self._owned.is_set() and self.passes is None:
            self._verdict.assume()
        self._task = background.start(self._task_name, lambda: self._repeat(probe, first_s))

    def stop(self) -> None:
        """Stop the check, and cancel a run that is in progress."""
        if self._task is not None:
            self._task.cancel()
            self._task = None

    def own(self, *, owns: bool) -> None:
        """Record whether this member owns the group, and the start of its host services has succeeded or failed."""
        if owns:
            self._owned.set()
        else:
            self._owned.clear()

    def set_ownerless(self, *, is_ownerless: bool) -> None:
        """Record whether the group has no owner, which may end the penalty."""
        self._is_ownerless = is_ownerless
        if self._waive_penalty_if_ownerless():
            self._set_problem("")

    async def recheck(self) -> bool:
        """Run the check now, or after the run in progress, and return whether that run has passed."""
        if self._next_run is None:
            self._next_run = asyncio.get_running_loop().create_future()
        self._is_due.set()
        return await asyncio.shield(self._next_run)

    def _waive_penalty_if_ownerless(self) -> bool:
        """End the penalty if it keeps the group without an owner, because a flapping owner is better than none.

        Only a check with `onFailure: Release` can have that effect. Returns whether the verdict has changed.
        """
        if not self._is_ownerless or self.spec.on_failure != "Release":
            return False
        return self._verdict.waive_doubling(now())

    async def _repeat(self, probe: Probe, first_s: float) -> None:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(first_s)
        while True:
            if self.spec.when == "Owner" and not self._owned.is_set():
                await self._wait_for_ownership()

            began = loop.time()
            self._is_due.clear()
            awaited = self._next_run
            self._next_run = None
            has_passed = await self._run(probe)
            if awaited is not None:
                awaited.set_result(has_passed)

            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(began + self.spec.interval_ms / 1000):
                    await self._is_due.wait()

    async def _wait_for_ownership(self) -> None:
        """Wait until this member owns the group. A check that does not run counts as passed.

        If it has failed on this node, it counts as passed only after a backoff. Otherwise, the group could return
        immediately and fail again.
        """
        if self.passes is False:
            if self._has_new_run:
                self._backoff.fail(now())
            self._has_new_run = False
            try:
                async with asyncio.timeout((self._backoff.until_ms - now()) / 1000):
                    await self._owned.wait()
                return
            except TimeoutError:
                pass
        if self._verdict.assume():
            self.problem = ""
            self._on_change()
        await self._owned.wait()

    async def _run(self, probe: Probe) -> bool:
        """Run the check once, and return whether it has passed. A run that hangs fails again after each timeout."""
        running = asyncio.ensure_future(probe())
        limit_s = self.spec.timeout_ms / 1000
        try:
            while True:
                done, _ = await asyncio.wait({running}, timeout=limit_s + GRACE_S)
                if done:
                    break
                # A delay does not count while systemd is busy, as in a reload: in a pod, it runs the executables.
                if not self._is_systemd_busy():
                    self._record(f"no result in {limit_s:g} s")
        finally:
            running.cancel()
        try:
            problem = running.result()
        except Exception as error:
            background.report(self._task_name, error)
            problem = f"cannot be run ({type(error).__name__})"
        self._record(problem)
        return problem == ""

    def _record(self, problem: str | None) -> None:
        """Record the result of a run. A failing check reports a new error only after it has occurred twice in a row."""
        if problem is None:
            return
        self._has_new_run = True
        was_recovering = self.is_recovering
        repeated = problem == self._last_run_problem
        self._last_run_problem = problem
        self._runs_since_failure = 0 if problem else self._runs_since_failure + 1
        # A cause that differs in each run is not reported, because each report is a write to the status.
        new_cause = repeated and self.passes is False and problem not in ("", self.problem)

        self._verdict_without_penalty.record(not problem, now())
        has_changed = self._verdict.record(not problem, now())
        if not has_changed:
            has_changed = self._waive_penalty_if_ownerless()
        if has_changed or new_cause:
            self._set_problem(problem)
        elif self.is_recovering != was_recovering:
            self._on_change()

    def _set_problem(self, problem: str) -> None:
        self.problem = problem
        self._on_change()
