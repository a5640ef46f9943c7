"""Shorten a failing schedule: leave out bursts, then single faults, while it still fails in the same way."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Sequence

from sim.checks.frame_checks import Broken
from sim.episode import Outcome, play
from sim.scenario import Burst, Scenario

LIMIT_S = 600
"""The processor time after which the search ends. One attempt can take a minute."""


def cause(outcome: Outcome) -> str | None:
    """Return the name of the failure. Two runs with the same name fail in the same way."""
    if isinstance(outcome.broken, Broken):
        return outcome.broken.name
    return type(outcome.broken).__name__ if outcome.broken is not None else None


def shrink(scenario: Scenario, bursts: Sequence[Burst]) -> Outcome:
    """Return the outcome of the shortest failing schedule that was found, with its transcript."""
    best, end_s = play(scenario, bursts), time.process_time() + LIMIT_S
    word = cause(best)
    assert word is not None, "the schedule does not fail"
    size = max(1, len(best.bursts) // 2)
    while size:
        at = 0
        while at < len(best.bursts) and time.process_time() < end_s:
            less = play(scenario, best.bursts[:at] + best.bursts[at + size :])
            if cause(less) == word:
                best = less
            else:
                at += size
        size //= 2
    for b in range(len(best.bursts) - 1, -1, -1):
        for f in range(len(best.bursts[b].faults) - 1, -1, -1):
            if time.process_time() >= end_s:
                return best
            burst = best.bursts[b]
            shorter = dataclasses.replace(burst, faults=burst.faults[:f] + burst.faults[f + 1 :])
            less = play(scenario, [*best.bursts[:b], shorter, *best.bursts[b + 1 :]])
            if cause(less) == word and len(less.bursts) == len(best.bursts):
                best = less
    return best
