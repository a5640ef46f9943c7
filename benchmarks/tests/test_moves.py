"""The moves of `make bench WHAT=commands`, with three clusters or instances."""

import pytest

from benchmarks import moves
from benchmarks.false_takeovers import FalseTakeover
from testbed.lan import many_clusters
from testbed.programs import packages

pytestmark = [pytest.mark.netns, pytest.mark.extended]


@pytest.fixture(autouse=True)
def keepalived() -> None:
    packages.require(["keepalived"])


@pytest.mark.parametrize("how", moves.WAYS)
@pytest.mark.parametrize("system", moves.SYSTEMS)
def test_all_addresses_move(system: str, how: str) -> None:
    assert moves.time_s(system, how, 3) > 0


def test_each_instance_that_moves_unexpectedly_is_counted() -> None:
    def measure() -> None:
        with moves.running("keepalived", 3) as (network, _):
            network["r1"].end()
            many_clusters.await_holder(network, "r2", 3)

    with pytest.raises(FalseTakeover) as caught:
        measure()
    assert caught.value.count == 3
