"""Mutants that break what the documents promise about host services, hooks and the systemd unit."""

from __future__ import annotations

from hack.mutants.kinds import BrokenPromise

HOST_PROMISES: tuple[BrokenPromise, ...] = ()
