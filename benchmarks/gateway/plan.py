"""Decides which trials of the gateway to run. The systems take turns, so that a slow minute affects all."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from benchmarks.gateway import trials
from benchmarks.gateway.systems import SYSTEMS, WITH_VIRTUAL_MAC
from benchmarks.recording import Row

PACKAGES = ("conntrack", "conntrackd", "keepalived", "nftables")
ON_REQUEST = ("kill-parent",)
"""For the connections, this is a planned move: in both systems, the child hands over before it exits."""


def jobs(n: int, costs_n: int, systems: Sequence[str], faults: Sequence[str]) -> list[partial[Row]]:
    """Return n trials of each fault, and `costs_n` of the costs. An empty sequence selects what the page shows."""
    plain, virtual = ([s for s in names if not systems or s in systems] for names in (SYSTEMS, WITH_VIRTUAL_MAC))
    one_round = [
        partial(trial, system, fault)
        for trial, names, known in (
            (trials.survival, plain, trials.FAULTS),
            (trials.opening, plain, ["power-off", trials.CONTROL]),
            (partial(trials.opening, distant=True), plain, ["power-off", trials.CONTROL]),
            (trials.outage, virtual, trials.VIRTUAL_MAC_FAULTS),
        )
        for fault in known
        for system in names
        if fault in faults or (not faults and fault not in ON_REQUEST)
    ]
    # The control of the stalls varies. The others count lost packets, of which there are none.
    repeated = [job for job in one_round if job.func is trials.survival or trials.CONTROL not in job.args]
    costs = [partial(trials.copying, system) for system in plain if not faults]
    return one_round + repeated * (n - 1) + costs * costs_n


def sync_jobs(n: int, systems: Sequence[str]) -> list[partial[Row]]:
    """Return only n trials with new connections to a distant server, and one of the costs."""
    return [job for job in jobs(n, 1, systems, ()) if job.keywords.get("distant") or job.func is trials.copying]
