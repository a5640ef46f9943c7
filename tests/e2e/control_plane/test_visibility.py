"""Measure how soon `kubectl get` shows a move, from the moment when the new owner's kernel has the address."""

from __future__ import annotations

import functools
import json
import statistics
import time
from pathlib import Path

import pytest

from e2e.watch import Holders, stays_available
from testbed.product import Product, group, manifest

pytestmark = [pytest.mark.e2e, pytest.mark.e2e_long]

SHARED = "192.168.0.123"
MOVES = 10
OTHER = {"node1": "node2", "node2": "node1"}
REST_S = 0.5
SHOWN_S = 20
P95_MAX_S = 5.0
"""The goal is 1 s on an idle machine. Measured values are saved in build/."""
OUT = Path(__file__).parents[3] / "build" / "visibility.json"


@pytest.mark.timeout(600)
def test_kubectl_get_shows_a_move_quickly(
    product: Product, holders: Holders, capsys: pytest.CaptureFixture[str]
) -> None:
    """Each measured time includes one run of kubectl, as a person would wait for it."""
    testbed = product.testbed
    took_ms: list[int] = []
    with (
        product.cluster(manifest("shown", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))) as name,
        stays_available(product, name),
    ):
        holders.watch(SHARED)
        for _ in range(MOVES):
            owner = testbed.wait_holder(SHARED)
            new = OTHER[owner]
            time.sleep(REST_S)
            product.ask(new, {"op": "force", "to": "Active", "group": "g"})
            end_s = time.monotonic() + SHOWN_S
            while f"g={new}" not in testbed.kubectl("get", "vyoscluster", name, "--no-headers").split():
                assert time.monotonic() < end_s, product.status(name)
            shown_s = time.monotonic()
            added_s = holders.added_s(SHARED, new)
            took_ms.append(round((shown_s - added_s) * 1000))
            testbed.wait(functools.partial(_is_only_holder, product, new), 10, f"only {new} to hold {SHARED}")
    p95_ms = statistics.quantiles(took_ms, n=20)[-1]
    figures = {
        "moves": MOVES,
        "median, ms": statistics.median(took_ms),
        "p95, ms": round(p95_ms),
        "ms": sorted(took_ms),
    }
    OUT.parent.mkdir(exist_ok=True)
    OUT.write_text(json.dumps(figures) + "\n")
    with capsys.disabled():
        print(f"\nfrom a move to kubectl get: {figures}")
    assert p95_ms <= P95_MAX_S * 1000


def _is_only_holder(product: Product, node: str) -> bool:
    return product.testbed.holders(SHARED) == {node}
