"""Mutants that break what the documents promise about the chart, the operator and kube-sync."""

from __future__ import annotations

from hack.mutants.kinds import BrokenPromise

KUBERNETES_PROMISES: tuple[BrokenPromise, ...] = ()
