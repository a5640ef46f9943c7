"""`make matrix ON=sim`: the rows of testbed/matrix/README.md in virtual time, all pairs of faults, and operations."""

from __future__ import annotations

import contextlib
import os
import zlib
from typing import Any

import pytest

from sim.operations import OPERATIONS, STANDING, OperatedSite
from sim.site import SimulatedSite
from testbed.matrix import faults, judge, systems, trial
from testbed.matrix.faults import PAIR, SINGLES, Fault, Row

SEED = os.environ.get("SEED", "1")


def wrong(row: Row, seed: str = SEED, **system: Any) -> str:
    """Return what is wrong in a row, with its log; "" if it is right."""
    site = SimulatedSite(zlib.crc32(f"{seed} {faults.name(row)}".encode()), **system)
    with contextlib.closing(site.world):
        judge.await_service(site)
        outcome = trial.run(site, row)
    if not outcome.marks:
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


@pytest.mark.slow
@pytest.mark.rule("GATEWAY-5")
def test_repair_of_forwarding_is_seen_although_a_doubt_lingers() -> None:
    assert not wrong(faults.parse("r1:no-forward+r2.wan:no-mcast"))


@pytest.mark.slow
def test_client_is_not_in_step_with_the_announcements() -> None:
    """With this seed, pings that are 200 ms apart hit the 5 ms before each of the owner's answers, and count 2 s."""
    assert not wrong(faults.parse("r2.lan:no-rx"), seed="4", plain=True)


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


OPERATION_ROWS = [
    f"{links}/{fault}/{operation}"
    for fault in STANDING
    for links in ("cable", "no-cable")
    if links == "cable" or fault.part.endswith(".lan")
    for operation in OPERATIONS
]
SAMPLE = (
    "no-cable/r2.lan:silent/restart-good",
    "no-cable/r2.lan:no-tx/restart-good",
    "no-cable/r2.lan:no-rx/restart-good",
    "no-cable/r2.lan:no-rx/restart-bad",
    "cable/r1.lan:silent/r1-misses-edit",
    "cable/r1.wan:silent/r2-misses-edit",
    "cable/r1.wan:silent/flap",
    "cable/lan:split-clients/check",
)
"""The rows that `make test-all` runs."""
MAY_INTERRUPT = {
    "cable/r1:no-forward/flap": "each outage is shorter than the `fall` of the forwarding check, and only reported",
    **dict.fromkeys(
        ("cable/r1.lan:loss/flap", "no-cable/r1.lan:loss/flap", "cable/r1.wan:loss/flap"),
        "a sixth of the frames is lost, which may take more than a minute to tell from chance",
    ),
}
"""The rows that are known to cost more than they should (docs/limits.md), and why."""


@pytest.mark.parametrize(
    "row", [pytest.param(row, marks=pytest.mark.slow if row in SAMPLE else pytest.mark.soak) for row in OPERATION_ROWS]
)
def test_operation_during_a_fault(row: str) -> None:
    links, fault, operation = row.split("/")
    site = OperatedSite(zlib.crc32(f"{SEED} {row}".encode()), *faults.parse(fault), cable=links == "cable")
    with contextlib.closing(site.world):
        judge.await_service(site)
        outcome = OPERATIONS[operation](site)
    if row in MAY_INTERRUPT and outcome.marks == [judge.Mark.INTERRUPTED]:
        pytest.xfail(MAY_INTERRUPT[row])
    assert not outcome.marks, "\n".join((str(outcome), *site.world.log))
