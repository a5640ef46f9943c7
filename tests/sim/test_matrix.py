"""`make matrix ON=sim`: the rows of testbed/matrix/README.md in virtual time, and all pairs of its faults."""

from __future__ import annotations

import contextlib
import os
import zlib
from typing import Any

import pytest

from sim.site import SimulatedSite
from testbed.matrix import faults, systems, trial
from testbed.matrix.faults import PAIR, SINGLES, Fault, Row

SEED = os.environ.get("SEED", "1")


def wrong(row: Row, seed: str = SEED, **system: Any) -> str:
    """Return what is wrong in a row, with its log; "" if it is right."""
    site = SimulatedSite(zlib.crc32(f"{seed} {faults.name(row)}".encode()), **system)
    with contextlib.closing(site.world):
        trial.await_service(site)
        outcome = trial.run(site, row)
    if not outcome.marks or trial.is_left_open(row, outcome, has_cable=not system.get("plain")):
        return ""
    return "\n".join((f"{faults.name(row)}: {outcome}", *site.world.log))


@pytest.mark.slow
@pytest.mark.rule("PORT-3", "PORT-7", "PORT-8", "PORT-9", "LINK-8")
@pytest.mark.parametrize("row", [*faults.select("hard"), *faults.select("traps")], ids=faults.name)
def test_hard_row(row: Row) -> None:
    assert not wrong(row)


@pytest.mark.slow
@pytest.mark.rule("PORT-5")
def test_lucky_replies_do_not_slow_the_requests_on_a_lossy_uplink() -> None:
    assert not wrong(faults.parse("r1.wan:loss"), seed="2850119595")


@pytest.mark.soak
@pytest.mark.parametrize("fault", [fault for fault in SINGLES if systems.Plain.has_part(fault)], ids=str)
def test_fault_with_one_link(fault: Fault) -> None:
    assert not wrong((fault,), plain=True)


@pytest.mark.soak
@pytest.mark.parametrize(
    "system", [{}, {"members": (*PAIR, "r3")}, {"fast_takeover_ms": 300}], ids=["pair", "three", "fast"]
)
@pytest.mark.parametrize("fault", SINGLES, ids=str)
def test_single_fault(fault: Fault, system: dict[str, Any]) -> None:
    assert not wrong((fault,), **system)


@pytest.mark.soak
@pytest.mark.parametrize("first", SINGLES, ids=str)
def test_all_pairs(first: Fault) -> None:
    assert not "\n\n".join(filter(None, (wrong((first, second)) for second in SINGLES if second.part != first.part)))
