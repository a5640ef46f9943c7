"""The judge of `make compare` counts a broken connection, and a green status on an owner that does not serve."""

from __future__ import annotations

import pytest

from sim.compare.connection import TIMEOUT_MS, Boot, Connection
from sim.compare.judge import play
from sim.compare.result import Result
from sim.compare.scenarios import Part, Scenario
from testbed.matrix.faults import Fault
from testbed.matrix.smallest.rows import Outage
from vyos_agent.core.ownership import move_policy

R1 = Boot("r1", 0)
R2 = Boot("r2", 0)
TIMEOUT_S = TIMEOUT_MS // 1000


def result_of(setup_name: str, fault: Fault, for_s: float) -> Result:
    nothing = Part("", [])
    result, _ = play(Scenario(1, setup_name, nothing, nothing, [Part(str(fault), [Outage(fault, 0, for_s)])]))
    return result


@pytest.mark.parametrize(
    ("servers", "is_synced", "survives"),
    [
        pytest.param([R1, R2, R1], False, False, id="a move and one back"),
        pytest.param([R1, None, R2], True, True, id="a move with sync"),
        pytest.param([R1, None, Boot("r1", 1)], False, False, id="a reboot"),
        pytest.param(2 * [R1, *(TIMEOUT_S - 2) * [None], R1], False, True, id="two short outages"),
        pytest.param([R1, *(TIMEOUT_S + 1) * [None], R1], True, False, id="a long outage"),
    ],
)
def test_connection_needs_a_router_that_knows_it(servers: list[Boot | None], is_synced: bool, survives: bool) -> None:
    connection = Connection(0, is_synced=is_synced)
    for second, server in enumerate(servers):
        connection.send(1000 * second, server)
    assert (not connection.end) == survives


def test_needless_move_is_worse_although_it_saves_time(monkeypatch: pytest.MonkeyPatch) -> None:
    modem_restarts = Fault("r1.wan", "carrier")
    patient = result_of("nat", modem_restarts, 7)
    monkeypatch.setattr(move_policy, "OWN_UPLINK_MS", 0)
    hasty = result_of("nat", modem_restarts, 7)
    assert hasty.lost_s < patient.lost_s
    assert hasty.worse_in(patient) == ["connection"]


def test_move_with_connection_sync_keeps_the_connection() -> None:
    result = result_of("gateway", Fault("r2", "activated"), 1)
    assert (result.moves, result.broken) == (1, 0)


def test_client_waits_for_the_route_that_a_hook_raises() -> None:
    logs = result_of("nat-hook-logs", Fault("r2", "activated"), 1)
    raises = result_of("nat-hook-raises", Fault("r2", "activated"), 1)
    assert (logs.moves, raises.moves) == (1, 1)
    assert logs.lost_s < 1 < raises.lost_s


def test_owner_that_cannot_know_of_an_outage_counts_as_green() -> None:
    result = result_of("nat-unreadable", Fault("provider", "down"), 10)
    assert result.owner_green_s == pytest.approx(10, abs=2)
