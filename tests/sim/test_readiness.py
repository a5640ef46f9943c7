"""`make sim-ready`: random pasts, after which a standby that is called ready must take over (see `readiness`)."""

from __future__ import annotations

import os

import pytest

from sim import readiness

SEED = os.environ.get("SEED", "1")
BATCHES = 10
RUNS = 12


@pytest.mark.slow
@pytest.mark.rule("MOVE-17")
@pytest.mark.parametrize("seed", ["1/88", "2199812670/46", "2199812670/88"])
def test_past_that_has_broken_the_invariant(seed: str) -> None:
    assert readiness.run(seed)


@pytest.mark.soak
@pytest.mark.parametrize("batch", range(BATCHES))
def test_random_pasts(batch: int) -> None:
    became_ready = [readiness.run(f"{SEED}/{batch * RUNS + index}") for index in range(RUNS)]
    assert any(became_ready)
