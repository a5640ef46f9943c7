"""Steps of the wall clock must not affect any decision.

These tests change the machine's clock for some seconds, so `make test` does not run them.
"""

from __future__ import annotations

import signal
import time

import pytest

from daemon.support.lan_pair import SHARED, D, two
from testbed.instruments.clock import stepped
from testbed.lan.routers import LATE_MS, Lan
from testbed.lan.waiting import wait

pytestmark = [pytest.mark.e2e_long, pytest.mark.alone, pytest.mark.netns]
__all__ = ["two"]
HOUR_S = 3600


@pytest.mark.parametrize("by_s", [HOUR_S, -HOUR_S], ids=["forth", "back"])
def test_clock_step_moves_no_group_and_failover_works(two: Lan, by_s: int) -> None:
    at = time.monotonic()
    states = [router.state() for router in two.routers.values()]
    with stepped(by_s):
        time.sleep(2 * D / 1000)
        assert two.watcher.without_holder_s(SHARED, at) == 0
        assert [router.state() for router in two.routers.values()] == states == ["Owner", "Standby"]
        assert all(router.problems() == [] for router in two.routers.values())
        two["r1"].end(signal.SIGKILL)
        two.held_by("r2")
        assert two.watcher.most(SHARED, at) == 1
        assert two["r2"].takeover_ms() < D + LATE_MS
        two["r1"].start()
        wait(lambda: two["r1"].state() == "Standby", "r1 to come back")
        back = time.monotonic()
    time.sleep(2 * D / 1000)
    assert two.watcher.without_holder_s(SHARED, back) == 0
    assert two.watcher.holders(SHARED) == {"r2"}
    assert all(router.problems() == [] for router in two.routers.values())
