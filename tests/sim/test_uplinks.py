"""If a router could serve, clients get online and stay online. `make sim-uplinks` draws many more scenarios."""

from __future__ import annotations

import pytest

from sim.uplinks import scenarios
from sim.uplinks.judge import play

pytestmark = pytest.mark.rule("MOVE-15")


@pytest.mark.parametrize("number", range(5, 11))
def test_promise_holds(number):
    scenario = scenarios.draw(number)
    result, timeline = play(scenario)
    assert not result.breaches, "\n".join((str(scenario), *timeline))
