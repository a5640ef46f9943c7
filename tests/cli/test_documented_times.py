"""The timeouts of the commands that docs/cli.md and docs/conditions.md state, on a clock that the test sets."""

from __future__ import annotations

import datetime
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from typer.testing import CliRunner

from cli import clusters
from cli.members import daemon, group, row, seen, status
from vyos_api import names
from vyos_api.status import from_daemon
from vyos_cluster.__main__ import app
from vyos_cluster.commands import force
from vyos_cluster.connect import kubectl
from vyos_cluster.moves import group_drill
from vyos_cluster.moves.move_result import MoveJudge, Stage

ON_R1 = group("r1", row("r1", "Owner"), row("r2", "Standby"))
ACCEPTED = {"ok": True, "clusters": ["edge"]}


def test_force_waits_30_s_for_a_move(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each request takes a second, and the group never moves."""
    with daemon(tmp_path / "sock", status=status("r1", ON_R1, r2="Alive"), force=ACCEPTED) as member:
        monkeypatch.setattr(force, "time", SimpleNamespace(monotonic=lambda: len(member.requests)))
        result = CliRunner().invoke(app, ["force", "standby", f"--socket={member.path}"], catch_exceptions=False)
    assert result.exit_code == 3, result.output
    assert [request["op"] for request in member.requests] == ["status", "force", *["status"] * 30]


def test_drill_waits_30_s_for_a_standby_to_serve_the_group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The standby takes the group as soon as it is asked to, but never gets its addresses."""
    on_r2 = group("r2", row("r1", "Standby"), row("r2", "Owner", holdsAddresses=False), state="Standby", epoch=8)
    now_s = 0.0

    def sleep(duration_s: float) -> None:
        nonlocal now_s
        now_s += duration_s
        commands = [request for request in member.requests if request["op"] == "force"]
        latest = on_r2 if len(commands) == 1 else ON_R1 | {"epoch": 9}
        member.answers["status"] = status("r1", latest, r2="Alive")

    monkeypatch.setattr(group_drill, "time", SimpleNamespace(monotonic=lambda: now_s, sleep=sleep))
    with daemon(tmp_path / "sock", status=status("r1", ON_R1, r2="Alive"), force=ACCEPTED) as member:
        result = CliRunner().invoke(app, ["drill", f"--socket={member.path}", "--output=json"], catch_exceptions=False)
    (trial,) = json.loads(result.stdout)
    assert (trial["result"], trial["checksMs"]) == ("Failed", pytest.approx(30_000, abs=500))


def test_drill_gives_a_check_its_time_after_a_slow_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The host service starts after 20 s, and the check with `when: Owner` fails 9 s later."""
    now_s = 0.0
    checked = {"checks": {"web": {"passes": True}}, "settleMs": 10_000}

    def sleep(duration_s: float) -> None:
        nonlocal now_s
        now_s += duration_s
        commands = [request for request in member.requests if request["op"] == "force"]
        owner = row("r2", "Owner", awaitsServices=now_s < 20, checks=1 if now_s < 29 else 0)
        on_r2 = group("r2", row("r1", "Standby"), owner, state="Standby", epoch=8)
        latest = on_r2 if len(commands) == 1 else ON_R1 | {"epoch": 9}
        member.answers["status"] = status("r1", latest | checked, r2="Alive")

    monkeypatch.setattr(group_drill, "time", SimpleNamespace(monotonic=lambda: now_s, sleep=sleep))
    with daemon(tmp_path / "sock", status=status("r1", ON_R1 | checked, r2="Alive"), force=ACCEPTED) as member:
        result = CliRunner().invoke(app, ["drill", f"--socket={member.path}", "--output=json"], catch_exceptions=False)
    (trial,) = json.loads(result.stdout)
    assert (trial["result"], trial["checksMs"]) == ("Failed", pytest.approx(29_000, abs=500))


def test_move_of_a_route_succeeds_after_3_s() -> None:
    contents = {"resources": ["192.0.2.2/24/eth0"], "objects": ["default via 192.0.2.1"]}
    moved = group("r2", row("r1", "Standby"), row("r2", "Owner"), epoch=8, **contents)
    reply = seen("r2", ON_R1, moved)
    before, after = reply.clusters[0].groups
    _, summary = from_daemon.groups(reply)
    judge = MoveJudge(before, ["r2"])
    stages = [judge.update(summary, after, now_s).stage for now_s in (100, 102.9, 103)]
    assert stages == [Stage.SERVING, Stage.SERVING, Stage.SUCCEEDED]


@pytest.mark.parametrize(("age_s", "unknown"), [(55, ()), (56, ("r1",))])
def test_member_is_unknown_if_its_lease_is_more_than_55_s_old(
    monkeypatch: pytest.MonkeyPatch, age_s: int, unknown: tuple[str, ...]
) -> None:
    resource = clusters.manifest([clusters.spec("r1", "r2")], nodes=[clusters.entry("r1", "Owner", "r1")])
    lease = {"metadata": {"name": names.agent_lease("r1"), "managedFields": [{"time": clusters.SINCE}]}}

    def get(_: kubectl.Kubectl, kind: str, *options: str) -> dict[str, Any]:
        return {"items": [lease if kind == "leases" else resource]}

    renewed_s = datetime.datetime.fromisoformat(clusters.SINCE).timestamp()
    monkeypatch.setattr(kubectl.Kubectl, "get", get)
    monkeypatch.setattr(kubectl, "time", SimpleNamespace(time=lambda: renewed_s + age_s))
    (cluster,), _ = kubectl.Kubectl().clusters()
    assert cluster.status.unknown_members == unknown
