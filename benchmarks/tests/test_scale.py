"""A small run of the scale benchmark returns all its results and leaves nothing behind."""

import json
import tempfile
from pathlib import Path

import pytest

from benchmarks.scale import __main__ as scale
from benchmarks.scale import machine
from benchmarks.scale.http import WRITES

pytestmark = pytest.mark.apiserver


@pytest.mark.e2e_long
@pytest.mark.timeout(300)
@pytest.mark.alone
def test_it_runs_and_leaves_nothing(tmp_path: Path) -> None:
    before = set(machine.processes().values())
    folders = _folders()
    out = tmp_path / "results.json"
    small = [
        "--clusters=7",
        "--nodes=9",
        "--edits=3",
        "--moves=3",
        "--quiet-minutes=0.05",
        f"--out={out}",
    ]
    assert scale.main(small) == 0
    results = json.loads(out.read_text())
    assert set(scale.TARGETS) <= set(results)
    assert results["edit to ConfigMap p50, ms"] > 0, "an edit must change its cluster"
    assert results["writes while quiet"] == 0
    # seven clusters, each with entries of three members and of its groups: writes to the status are counted
    assert results["writes while cold"]["vyosclusters"] >= 7 * 5
    assert set(machine.processes().values()) == before
    assert _folders() == folders


def test_a_write_to_a_status_is_counted() -> None:
    line = (
        'apiserver_request_total{code="200",component="apiserver",dry_run="",group="cluster.vyos.io",'
        'resource="vyosclusters",scope="resource",subresource="status",verb="APPLY",version="v1alpha1"} 7'
    )
    match = WRITES.match(line)
    assert match is not None
    assert match["resource"] == "vyosclusters"


def _folders() -> set[Path]:
    return set(Path(tempfile.gettempdir()).glob("vyos-cluster-scale-*"))
