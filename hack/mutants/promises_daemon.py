"""Mutants that break what the documents promise about the daemon and the guardian."""

from __future__ import annotations

from hack.mutants.kinds import BrokenPromise

DAEMON_PROMISES: tuple[BrokenPromise, ...] = ()
