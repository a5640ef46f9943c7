"""`make compare` lists the scenarios that a missing safeguard makes worse, and none on equal commits."""

from __future__ import annotations

import itertools
import shutil
from pathlib import Path

import msgspec
import pytest

from sim.compare import scenarios
from sim.compare.__main__ import JUDGE, report
from sim.compare.result import Result
from sim.versions import PACKAGES, run
from testbed.paths import REPO

pytestmark = pytest.mark.e2e_long

COUNT = 4
HOLD_FOR_BEACONS = "snap.now < machine.unheard_owner.beacon_until_ms"


def needs_beacons(number: int) -> bool:
    """Whether only the owner's beacons keep the standby from taking over."""
    scenario = scenarios.draw(number)
    return scenario.setup_name == "floating" and scenario.standing.text == "r2:no-heartbeats"


def results(product: Path) -> list[Result]:
    first = next(filter(needs_beacons, itertools.count()))
    return msgspec.json.Decoder(Result).decode_lines(run(JUDGE, product, first, COUNT))


def test_only_a_missing_safeguard_is_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for package in PACKAGES:
        shutil.copytree(REPO / package, tmp_path / package)
    base = results(REPO)
    assert not any(result.error for result in base)
    assert results(tmp_path) == base
    assert not report("base", base, base)

    guards = tmp_path / "node-agent/src/vyos_agent/core/ownership/guards.py"
    guards.write_text(guards.read_text().replace(HOLD_FOR_BEACONS, "False"))
    assert report("base", base, results(tmp_path))
    assert "make compare BASE=base SHOW=" in capsys.readouterr().out
