"""`make compare` lists the scenarios that a missing safeguard makes worse, and none on equal commits."""

from __future__ import annotations

import shutil
from pathlib import Path

import msgspec
import pytest

from sim.compare.__main__ import PACKAGES, judge, report
from sim.compare.result import Result
from testbed.paths import REPO

pytestmark = pytest.mark.e2e_long

FIRST = 1
COUNT = 20
HOLD_FOR_BEACONS = "snap.now < machine.beacon_until_ms"


def results(product: Path) -> list[Result]:
    return msgspec.json.Decoder(Result).decode_lines(judge(product, FIRST, COUNT))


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
