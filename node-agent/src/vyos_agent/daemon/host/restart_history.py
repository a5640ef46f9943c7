"""Recognize a crash loop of a service that is restarted by systemd or by another program.

By default, systemd gives up only after five starts in 10 s. So with RestartSec=5, a broken service never reaches the
state `failed`. Polling cannot count its failures either: the wait for a restart can be arbitrarily short, and the next
start resets the result. The history therefore follows systemd's signals, which show every state.

A run has failed if it ends by itself, with a result other than `success`. That covers signals, watchdogs and
ExecStartPre=, and respects SuccessExitStatus=. A run that `systemctl restart` ends has not failed, however it exits.
"""

from __future__ import annotations

import math

LOOP_RUNS = 3
"""How many short runs must fail in a row. docs/host-services.md promises this number and the next two."""
STABLE_S = 10.0
"""A run of this length is not short, and ends a crash loop."""
LOOP_S = 20.0
"""How long the failures must continue, so that a brief outage of a backend moves nothing."""


class RestartHistory:
    """The latest runs of one service. Times are in seconds on the monotonic clock."""

    def __init__(self) -> None:
        self._invocation: bytes | None = None
        """systemd's id of the latest run."""
        self._began_s = -math.inf
        """When that run began. One that began before the first observation counts as long."""
        self._ended_s: float | None = None
        """When it ended, if it has failed or systemd is going to restart the service."""
        self._failing_since_s: float | None = None
        self._short_runs = 0
        self._is_loop = False
        self.failure = ""
        """How the latest of the consecutive failed runs has ended, or "" if there is none."""
        self.was_stopped = False
        """Whether the latest run began to stop without a failure, as after `systemctl stop`. It may still have ended in
        the state `failed`: a Java program exits with 143 after SIGTERM."""
        self.retried_s = -math.inf
        """When the service was last started after a failure, by systemd or by hand."""

    def record_run(self, invocation: bytes, now_s: float, *, is_automatic: bool) -> None:
        """Record the latest run, unless it is known. `is_automatic` is whether Restart= has started it."""
        if invocation == self._invocation:
            return
        if self._invocation is not None:
            self._began_s = now_s
        if self.failure:
            self.retried_s = now_s
        # Upholds=, OnFailure= and watchdog scripts start a crashed service as an administrator would.
        has_just_ended = self._ended_s is not None and now_s - self._ended_s < STABLE_S
        if not is_automatic and not has_just_ended:
            self.reset()
        self._invocation = invocation
        self._ended_s = None

    def record_end(self, failure: str, now_s: float) -> None:
        """Record that the latest run has ended, unless that is known. `failure` is "" after a clean exit."""
        if self._ended_s is not None:
            return
        self._ended_s = now_s
        is_short = now_s - self._began_s < STABLE_S
        if not failure or not is_short:
            self.reset()
        if not failure:
            return
        self.failure = failure
        if is_short:
            self._short_runs += 1
        if self._failing_since_s is None:
            self._failing_since_s = self._began_s if is_short else now_s
        self._is_loop = self._short_runs >= LOOP_RUNS and now_s - self._failing_since_s >= LOOP_S

    def reset(self) -> None:
        """Forget the failures."""
        self._failing_since_s = None
        self._short_runs = 0
        self._is_loop = False
        self.failure = ""

    def is_looping(self, now_s: float) -> bool:
        """Return whether the service is in a crash loop, which includes its short active phases."""
        return self._is_loop and (self._ended_s is not None or now_s < self._began_s + STABLE_S)

    def waited_s(self, now_s: float) -> float:
        """Return how long the service has been waiting for its restart after a failure; 0 if it is not."""
        return now_s - self._ended_s if self.failure and self._ended_s is not None else 0

    @property
    def has_exited_cleanly(self) -> bool:
        """Whether the latest run has ended without a failure."""
        return self._ended_s is not None and not self.failure
