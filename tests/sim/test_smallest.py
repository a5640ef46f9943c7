"""`make matrix ON=sim`: all rows of the smallest manifests (testbed/matrix/README.md), in virtual time."""

from __future__ import annotations

import contextlib
import os
import zlib

import pytest

from sim.smallest_site import SmallestSite
from testbed.matrix import judge
from testbed.matrix.smallest import trial
from testbed.matrix.smallest.rows import ROWS, Row

SEED = os.environ.get("SEED", "1")
SAMPLE = ("r1:off@floating", "standby-reboots@service", "switch-restarts-twice@nat")
"""The rows that `make test-all` runs."""


@pytest.mark.parametrize(
    "row",
    [pytest.param(row, marks=pytest.mark.slow if str(row) in SAMPLE else pytest.mark.soak) for row in ROWS],
    ids=str,
)
def test_row(row: Row) -> None:
    site = SmallestSite(zlib.crc32(f"{SEED} {row}".encode()), row)
    with contextlib.closing(site.world):
        judge.await_service(site)
        outcome = trial.run(site, row)
    assert outcome.verdict != "wrong", "\n".join((str(outcome), *site.world.log))
    if outcome.findings:
        pytest.xfail(str(outcome))
