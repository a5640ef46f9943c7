"""A false takeover is counted and shown, and ends no run."""

from __future__ import annotations

import math
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from benchmarks import commands
from benchmarks.__main__ import in_turn
from benchmarks.false_takeovers import TRIES, FalseTakeover, Takeovers
from benchmarks.recording import Results, Row
from benchmarks.report import page
from testbed.lan.watcher import AddressEvent, Watcher

SHARED = "10.0.0.1"


def hold(watcher: Watcher, router: str, *states: bool, address: str = SHARED) -> None:
    """Add (True) or remove the address several times, before the watcher wakes up."""
    watcher.record(AddressEvent(router, 2, address, 32, added, by_daemon=True) for added in states)


def test_renewals_other_addresses_and_expected_takeovers_are_not_false() -> None:
    watcher = Watcher({})
    hold(watcher, "r1", True)
    with Takeovers(watcher, [SHARED]) as takeovers:
        hold(watcher, "r1", True)
        hold(watcher, "r2", True, address="10.0.0.2")
        takeovers.expect("r2")
        hold(watcher, "r2", True)
        assert takeovers.expect() == {"r2": 1}


@pytest.mark.parametrize(("error", "raised"), [(AssertionError, FalseTakeover), (KeyboardInterrupt, KeyboardInterrupt)])
def test_a_takeover_before_the_fault_explains_an_error(error: type[BaseException], raised: type[BaseException]) -> None:
    def measure() -> None:
        watcher = Watcher({})
        with Takeovers(watcher, [SHARED]) as takeovers:
            hold(watcher, "r2", True, False)
            takeovers.expect("r2")
            raise error

    with pytest.raises(raised):
        measure()


def test_the_run_continues_without_the_void_rows_and_the_report_has_the_count(tmp_path: Path) -> None:
    left = {"twice": 2, "always": math.inf, "never": 0}

    def trial(name: str) -> Iterator[Row]:
        yield {"name": name}
        left[name] -= 1
        if left[name] >= 0:
            raise FalseTakeover(1)

    run = {"failed": [], "false_takeovers": {}}
    rows = list(in_turn([partial(trial, name) for name in left], math.inf, run))
    assert rows == [{"name": "twice"}, {"name": "never"}]
    assert run["failed"] == ["gateway, trial, always"]
    assert run["false_takeovers"] == {"gateway, trial, twice": 2, "gateway, trial, always": TRIES}
    facts = {"versions": {}, "commit": None, "started": "", "machine": "", "steal": 0}
    assert "2 in *gateway, trial, twice*" in page.write(Results(run | facts), tmp_path).read_text()


def test_a_size_without_a_result_keeps_its_column() -> None:
    assert commands.table("move", {"stop": {commands.SIZES[1]: [1.0]}}, str).endswith("| stop | – | [1.0] |")
