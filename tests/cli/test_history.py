"""`vyos-cluster history`: its request, exact output and exit codes, with a fake daemon."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import Result
from typer.testing import CliRunner

from cli.conftest import Golden
from cli.members import Daemon, daemon, owned
from vyos_agent.daemon.telemetry.history import MoveKind, Step
from vyos_cluster.__main__ import app
from vyos_cluster.commands import history

AT_MS = 1_790_000_000_000


def move(kind: str, reason: str, peer: str | None, at_ms: int = 0, **more: Any) -> dict[str, Any]:
    steps = more.pop("steps", {})
    built = {"group": "cluster", "kind": kind, "reason": reason, "outcome": None, "peer": peer, "epoch": 7}
    return built | {"atMs": AT_MS + at_ms, "stepsMs": steps, "explanation": ""} | more


def answer(*moves: dict[str, Any], cluster: str = "edge") -> dict[str, Any]:
    """Return an answer to `history` with the moves of one cluster."""
    item = {"cluster": cluster, "sinceMs": AT_MS - 60_000, "groups": ["cluster", "lan"], "moves": list(moves)}
    return {"ok": True, "node": "r2", "clusters": [item]}


TAKEN = move("Taken", "PeerDead", "r1", 90_123, epoch=8, steps={"lastBeat": -1004, "addresses": 3, "announced": 4})
GIVEN = move(
    "Given",
    "HandoverRequested",
    "r1",
    outcome="HandedOver",
    steps={"ready": 12, "letGo": 71, "removed": 73, "verified": 3410},
)
BOTH = answer(TAKEN, GIVEN)


@pytest.fixture
def fake_daemon(tmp_path: Path) -> Iterator[Daemon]:
    with daemon(tmp_path / "sock", history=BOTH) as built:
        yield built


def run(fake_daemon: Daemon, *args: str) -> Result:
    result = CliRunner().invoke(app, ["history", *args, "--socket", fake_daemon.path])
    assert "Traceback" not in result.output
    assert "\x1b" not in result.output
    return result


def test_golden_history(fake_daemon: Daemon, golden: Golden) -> None:
    fake_daemon.answers["history"] = answer(
        TAKEN,
        GIVEN,
        move("Taken", "FirstClaim", None),
        move("Taken", "PeerReleased", "r2"),
        move("Adopted", "Adopted", None, steps={"addresses": -400}),
        move("Given", "Failback", "r1"),
        move("Kept", "Failback", "r1", outcome="TakenBack"),
        move("Released", "LinkLost", None),
        move("Released", "Settled", "r1"),
        move("Released", "Settled", "r1", explanation="r2 lost the carrier on eth0, and r1 owns the group now."),
        move("Released", "Failback", "r1", outcome="LinkLost"),
        move("Lent", "Boredom", "r1", steps={"signed": 5}),
    )
    golden(run(fake_daemon).stdout)


def test_every_step_and_kind_of_the_daemon_has_a_text() -> None:
    assert list(history.STEPS) == [step.value for step in Step]
    assert history.WITH.keys() | history.ALONE.keys() == {kind.value for kind in MoveKind}


@pytest.mark.parametrize(("form", "load"), [("json", json.loads), ("yaml", yaml.safe_load)])
def test_structured_output(fake_daemon: Daemon, form: str, load: Any) -> None:
    rows = load(run(fake_daemon, "-o", form).stdout)
    assert rows == [{"cluster": "edge", "node": "r2", **m} for m in (TAKEN, GIVEN)]


@pytest.mark.parametrize(
    ("args", "fields"),
    [
        ((), {}),
        (("edge",), {"cluster": "edge"}),
        (("cluster",), {"group": "cluster"}),
        (("edge/cluster",), {"cluster": "edge", "group": "cluster"}),
    ],
)
def test_requests_to_the_daemon(fake_daemon: Daemon, args: tuple[str, ...], fields: dict[str, str]) -> None:
    fake_daemon.answers["report"] = owned("R2", "Standby")
    run(fake_daemon, *args)
    assert fake_daemon.requests[-1] == {"op": "history", **fields}


def test_empty_history(fake_daemon: Daemon) -> None:
    fake_daemon.answers["history"] = answer()
    result = run(fake_daemon)
    assert (result.exit_code, len(result.stdout.splitlines())) == (0, 1)
    assert json.loads(run(fake_daemon, "-o", "json").stdout) == []


def test_router_without_clusters(fake_daemon: Daemon) -> None:
    fake_daemon.answers["history"] = {"ok": True, "node": "r2", "clusters": []}
    result = run(fake_daemon)
    assert (result.exit_code, result.stdout) == (0, "Clustering is not configured\n")


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        ({"ok": False, "error": "unknown op; known are: configure"}, "unknown op; known are: configure"),
        ({"ok": True, "clusters": []}, "`node`"),
        (answer({"group": "cluster"}), "`kind`"),
    ],
)
def test_daemon_without_support_for_history(fake_daemon: Daemon, message: dict[str, Any], shown: str) -> None:
    fake_daemon.answers["history"] = message
    result = run(fake_daemon)
    assert (result.exit_code, result.stdout) == (1, "")
    assert result.stderr.startswith("vyos-cluster history: ")
    assert shown in result.stderr


def test_wrong_usage(fake_daemon: Daemon) -> None:
    assert run(fake_daemon, "/cluster").exit_code == 2
    assert CliRunner().invoke(app, ["history", "--api", "--socket=x"]).exit_code == 2
    assert fake_daemon.requests == []
