"""Run one health check periodically, and keep its verdict. Everything here runs in the thread of the checks.

One failed run must not move a group. So the *verdict* changes only after `fall` failed or `rise` passed runs in a row.
A check that fails again soon after a recovery gets a *penalty*: `Damping` doubles its `rise`. With both set to 2:

    run                pass  fail  fail  pass  pass  fail  fail  pass  pass  pass  pass
    verdict            pass  pass  FAIL  FAIL  pass  pass  FAIL  FAIL  FAIL  FAIL  pass
    without penalty    pass  pass  FAIL  FAIL  pass  pass  FAIL  FAIL  pass  pass  pass

The check of a Kubernetes Service also fails whenever a deploy moves its pod to another node. That is no flapping, so
its penalty ends when a pod has been ready for POD_STEADY_MS, or when the node has had none for CALM_MS.

A check with `when: Owner` runs only on an owner that has started its host services. Until then, and on a standby,
`Damping.assume` sets its verdict to passed.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable

from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.election.damping import CALM_MS, Damping
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_api import service_checks
from vyos_api.agent.node_config import Check
from vyos_api.problem_kinds import CHECK_WAITS

GRACE_S = 1.0
"""How long a run may exceed its timeout. A run that takes longer counts as failed, and delays the next one."""
POD_STEADY_MS = 50_000
"""A pod that has been ready for this long does not flap. Deploys that begin a minute apart must earn no penalty, and
one pod may need 10 s longer to start than the next."""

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
        """Why the check fails: an error, or CHECK_WAITS; "" if it does not."""
        self._has_failed_while_waiting = False
        """Whether a run has failed after a successful one, since the verdict has last changed."""
        self._last_run_problem = ""
        """What went wrong in the last run; "" if it has passed."""
        self._runs_since_failure = math.inf
        self._task_name = f"check {spec.name} of {name}"
        self._on_change = on_change
        self._is_systemd_busy = is_systemd_busy
        self._verdict = Damping(spec.fall, spec.rise)
        self._verdict_without_penalty = Damping(spec.fall, spec.rise, doubles=False)
        self._steady_since_ms = now()
        """When the verdict without penalty has last changed."""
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
            self._report_verdict("")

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
            self._report_verdict("")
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
        """Record the result of a run, and report what it has changed."""
        if problem is None:
            return
        self._has_new_run = True
        was_recovering = self.is_recovering
        is_repeated = problem == self._last_run_problem
        self._last_run_problem = problem
        self._runs_since_failure = 0 if problem else self._runs_since_failure + 1

        self._end_penalty_if_steady()
        if self._verdict_without_penalty.record(not problem, now()):
            self._steady_since_ms = now()
        has_changed = self._verdict.record(not problem, now())
        if not has_changed:
            has_changed = self._waive_penalty_if_ownerless()
        if has_changed:
            self._report_verdict(problem)
            return
        has_new_cause = self.passes is False and self._update_cause(problem, is_repeated=is_repeated)
        if has_new_cause or self.is_recovering != was_recovering:
            self._on_change()

    def _end_penalty_if_steady(self) -> None:
        """End the penalty of a Service's check if its pod has stayed on this node, or away from it, for long enough.

        The time does not depend on the penalty. Otherwise, one penalty would shorten the next pod's time, and so cause
        the next penalty. CALM_MS is longer than the kubelet's longest pause in a crash loop.
        """
        needed_ms = POD_STEADY_MS if self._verdict_without_penalty.passes else CALM_MS
        if self.spec.name.startswith(service_checks.PREFIX) and now() - self._steady_since_ms >= needed_ms:
            self._verdict.forget_relapses()

    def _update_cause(self, problem: str, *, is_repeated: bool) -> bool:
        """Update `problem` after a run that has left the check failed. Returns whether it has changed.

        Each change is a write to the status, so a new result must occur twice in a row. The exceptions are the first
        success, after which the error is out of date, and a failure that ends the wait.
        """
        is_first_success = not problem and not self._has_failed_while_waiting
        ends_wait = bool(problem) and self.problem == CHECK_WAITS
        if ends_wait:
            self._has_failed_while_waiting = True
        before = self.problem
        if is_repeated or is_first_success or ends_wait:
            self.problem = problem or CHECK_WAITS
        return self.problem != before

    def _report_verdict(self, problem: str) -> None:
        self.problem = problem
        self._has_failed_while_waiting = False
        self._on_change()
