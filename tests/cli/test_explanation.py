"""Tables and sentences that explain why a group is on its node, from a member's status."""

from __future__ import annotations

from typing import Any

from cli.conftest import Golden
from cli.members import group, row, seen
from vyos_cluster.views import explanation, from_daemon, status_report
from vyos_cluster.views.group_summary import GroupSummary

OWNER, STANDBY = row("r1", "Owner", monitors=1), row("r2", "Standby", monitors=1)
SILENT = row("r2", None, candidate=False)
MOVED = row("r1", "Standby", monitors=1), row("r2", "Owner", monitors=1)
CHECKS = {"web": {"passes": False, "problem": "port 80: Connection refused"}, "dns": {"passes": True}}
NO_POD = {"Service default/web": {"passes": False, "problem": "status 503, not 200 to 399"}}
FAILBACK = {"target": "r1", "reason": "Failback"}
IN_USE = [{"kind": "Address", "name": f"192.168.0.{n}/24/eth0", "state": "InUse", "message": "HINT"} for n in (123, 9)]


def view(node: str, owner: str | None, *rows: Any, peer: str = "Alive", **fields: Any) -> GroupSummary:
    """Return a group of r1 and r2, as the daemon of `node` reports it."""
    cluster = {"r2" if node == "r1" else "r1": peer, "deviations": fields.pop("deviations", ())}
    return from_daemon.groups(seen(node, group(owner, *rows, **fields), **cluster))[0]


CASES = {
    "no failback": view("r2", "r2", *MOVED, serviceState="Running"),
    "failback": view("r2", "r2", *MOVED, failbackMs=20_000),
    "handover requested": view("r2", "r2", *MOVED, handover=FAILBACK | {"given": False}),
    "handover given": view("r2", "r2", *MOVED, handover=FAILBACK | {"given": True}),
    "not ready": view("r1", "r1", STANDBY | {"ready": False}, OWNER | {"monitors": 0}),
    "maintenance": view("r1", "r1", STANDBY, OWNER | {"candidate": False}, maintenance=["r1"]),
    "on a standby": view("r2", "r1", OWNER, STANDBY, state="Standby", reason="Listened"),
    "address in use": view("r1", "r1", OWNER, deviations=IN_USE),
    "starting": view("r1", None, row("r1", "Listening", candidate=False), SILENT, state="Listening", reason=None),
    "peer left": view("r1", "r1", OWNER, SILENT, peer="Left"),
    "no candidate": view("r1", "r1", OWNER, STANDBY | {"candidate": False}),
    "other monitors": view("r1", "r1", OWNER | {"monitors": 0}, STANDBY | {"monitors": None}),
    "no pod": view("r1", "r1", OWNER | {"checks": 0}, STANDBY | {"checks": 0}, checks=NO_POD),
    "required check": view("r1", "r1", OWNER, STANDBY | {"checks": 0, "candidate": False}, checks=CHECKS),
    "not claimed": view("r1", None, MOVED[0], SILENT, peer="Unheard", state="Standby", waits=["ONE", "TWO"]),
}


def test_golden_explain_sentences(golden: Golden) -> None:
    rows = {name: explanation.row(case) for name, case in CASES.items()}
    golden("".join(f"[{name}] {' '.join(fields['why'] + fields['order'])}\n" for name, fields in rows.items()))


def test_golden_explain_from_daemon(golden: Golden) -> None:
    rows = STANDBY | {"monitors": 0, "checks": 2}, OWNER | {"checks": 1}, row("r3", None, candidate=False)
    (shown,) = from_daemon.groups(seen("r1", group("r1", *rows, checks=CHECKS), r2="Alive", r3="Dead"))
    golden(explanation.text(shown))


def test_status_report_says_why_a_group_is_not_claimed() -> None:
    assert status_report.rows([CASES["not claimed"]])[0]["status"].endswith("ONE; TWO")
