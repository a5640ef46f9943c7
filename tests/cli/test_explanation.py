"""Tables and sentences that explain why a group is on its node, from a member's status."""

from __future__ import annotations

from typing import Any

import pytest

from cli.conftest import Golden
from cli.members import explained, group, row, seen
from vyos_agent.core.election.local_health import PORTS_DAMAGE_MAX
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import Damage
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_api.status import from_daemon
from vyos_cluster.views import status_report

OWNER, STANDBY = row("r1", "Owner", monitors=1), row("r2", "Standby", monitors=1)
SILENT = row("r2", None, candidate=False)
MOVED = row("r1", "Standby", monitors=1), row("r2", "Owner", monitors=1, worseIn="Preference")
CHECKS = {"web": {"passes": False, "problem": "port 80: Connection refused"}, "dns": {"passes": True}}
FAILBACK = {"target": "r1", "reason": "Failback"}


def view(node: str, owner: str | None, *rows: Any, peer: str = "Alive", **fields: Any) -> StatusAnswer:
    """Return a group of r1 and r2, as the daemon of `node` reports it."""
    cluster = {
        "r2" if node == "r1" else "r1": peer,
    }
    return seen(node, group(owner, *rows, **fields), **cluster)


CASES = {
    "no failback": view("r2", "r2", *MOVED, serviceState="Running"),
    "failback": view("r2", "r2", *MOVED, failbackMs=20_000),
    "handover requested": view("r2", "r2", *MOVED, handover=FAILBACK | {"given": False}),
    "handover given": view("r2", "r2", *MOVED, handover=FAILBACK | {"given": True}),
    "not ready": view("r1", "r1", STANDBY | {"ready": False}, OWNER | {"monitors": 0, "worseIn": "Monitors"}),
    "maintenance": view("r1", "r1", STANDBY, OWNER | {"candidate": False}, maintenance=["r1"]),
    "on a standby": view("r2", "r1", OWNER, STANDBY, state="Standby", reason="Listened"),
    "starting": view("r1", None, row("r1", "Listening", candidate=False), SILENT, state="Listening", reason=None),
    "peer left": view("r1", "r1", OWNER, SILENT, peer="Left"),
    "no candidate": view("r1", "r1", OWNER, STANDBY | {"candidate": False}),
    "not claimed": view("r1", None, MOVED[0], SILENT, peer="Unheard", state="Standby", waits=["ONE", "TWO"]),
}


def test_golden_explain_sentences(golden: Golden) -> None:
    rows = {name: explained(case).row() for name, case in CASES.items()}
    golden("".join(f"[{name}] {' '.join(fields['why'] + fields['order'])}\n" for name, fields in rows.items()))


def test_golden_explain_from_daemon(golden: Golden) -> None:
    rows = (
        STANDBY | {"monitors": 0, "checks": 2},
        OWNER | {"checks": 1, "worseIn": "Checks"},
        row("r3", None, candidate=False),
    )
    failed = {"kind": "Check", "name": "web", "state": "Failed", "message": "MESSAGE", "effect": "RanksLower"}
    golden(explained(seen("r1", group("r1", *rows, checks=CHECKS), problems=[failed], r2="Alive", r3="Dead")).text())


def test_status_report_says_why_a_group_is_not_claimed() -> None:
    assert status_report.rows(from_daemon.groups(CASES["not claimed"]))[0]["status"].endswith("ONE; TWO")


@pytest.mark.parametrize(
    ("health", "is_unable"),
    [
        pytest.param(Health(), False, id="healthy"),
        pytest.param(Health(damage=Damage.TOTAL, minor_damage=Damage.TOTAL), False, id="without the guests' VLAN"),
        pytest.param(Health(damage=Damage.PARTIAL), False, id="lossy uplink"),
        pytest.param(Health(damage=PORTS_DAMAGE_MAX), False, id="without many VLANs"),
        pytest.param(Health(damage=Damage.OUTDONE), True, id="forwards worse than a member with damaged ports"),
        pytest.param(Health(damage=Damage.UNFIT, unfit=True), True, id="without NAT"),
        pytest.param(Health(damage=Damage.USELESS), True, id="without any uplink"),
        pytest.param(Health(failures=1, suspect=True), True, id="failed forwarding check"),
    ],
)
def test_damaged_port_alone_is_no_inability_to_forward(health: Health, is_unable: bool) -> None:
    status = view("r1", "r1", OWNER, STANDBY | {"handicap": health.to_handicap()})
    candidates = explained(status).row()["candidates"]
    assert [member["unableToForward"] for member in candidates] == [False, is_unable]
