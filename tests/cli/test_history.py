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

from cli.members import Daemon, daemon
from cli.test_member_commands import owned
from vyos_agent.daemon.telemetry.history import MoveKind, Step
from vyos_cluster.__main__ import app
from vyos_cluster.commands import history

AT_MS = 1_790_000_000_000


def move(kind: str, reason: str, peer: str | None, at_ms: int = 0, **more: Any) -> dict[str, Any]:
    steps = more.pop("steps", {})
    built = {"group": "cluster", "kind": kind, "reason": reason, "outcome": None, "peer": peer, "epoch": 7}
    return built | {"atMs": AT_MS + at_ms, "stepsMs": steps} | more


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
def desk(tmp_path: Path) -> Iterator[Daemon]:
    with daemon(tmp_path / "sock", history=BOTH) as built:
        yield built


def run(desk: Daemon, *args: str) -> Result:
    result = CliRunner().invoke(app, ["history", *args, "--socket", desk.path])
    assert "Traceback" not in result.output
    assert "\x1b" not in result.output
    return result


def test_complete_history(desk: Daemon) -> None:
    result = run(desk)
    assert (result.exit_code, result.stdout) == (
        0,
        "edge: the last moves of r2 since 2026-09-21T14:12:20.000Z, newest first\n"
        "\n"
        "decided                   group    move           reason             epoch  ms from the decision\n"
        "2026-09-21T14:14:50.123Z  cluster  taken from r1  PeerDead           8      "
        "last beat -1004, addresses up 3, announced 4\n"
        "2026-09-21T14:13:20.000Z  cluster  given to r1    HandoverRequested  7      "
        "ready 12, released 71, removed 73, verified 3410\n"
        "\n"
        "PeerDead: The owner was not heard for its dead interval.\n"
        "HandoverRequested: A user requested the move (`force active`, `force standby`).\n"
        "\n",
    )


@pytest.mark.parametrize(
    ("found", "message"),
    [
        (move("Taken", "FirstClaim", None), "taken FirstClaim"),
        (move("Taken", "PeerReleased", "r2"), "taken again PeerReleased"),
        (move("Adopted", "Adopted", None, steps={"addresses": -400}), "adopted Adopted 7 addresses up -400"),
        (move("Given", "Failback", "r1"), "is being given to r1 Failback"),
        (move("Kept", "Failback", "r1", outcome="TakenBack"), "not given to r1 Failback, TakenBack"),
        (move("Released", "LinkLost", None), "released LinkLost"),
        (move("Released", "Settled", "r1"), "released, r1 has it Settled"),
        (move("Released", "Failback", "r1", outcome="LinkLost"), "released, not given to r1 Failback, LinkLost"),
        (move("Lent", "Boredom", "r1", steps={"signed": 5}), "Lent, r1 Boredom 7 signed 5"),
    ],
)
def test_texts_for_each_kind_of_move(desk: Daemon, found: dict[str, Any], message: str) -> None:
    desk.answers["history"] = answer(found)
    line = run(desk).stdout.splitlines()[3]
    assert message in " ".join(line.split())


def test_every_step_and_kind_of_the_daemon_has_a_text() -> None:
    assert list(history.STEPS) == [step.value for step in Step]
    assert history.WITH.keys() | history.ALONE.keys() == {kind.value for kind in MoveKind}


def test_unknown_value_of_another_release(desk: Daemon) -> None:
    desk.answers["history"] = answer(move("Taken", "Boredom", "r1"))
    assert "\nBoredom: a reason of another release.\n" in run(desk).stdout


@pytest.mark.parametrize(("form", "load"), [("json", json.loads), ("yaml", yaml.safe_load)])
def test_structured_output(desk: Daemon, form: str, load: Any) -> None:
    found = load(run(desk, "-o", form).stdout)
    assert found == [{"cluster": "edge", "node": "r2", **m} for m in (TAKEN, GIVEN)]


@pytest.mark.parametrize(
    ("args", "fields"),
    [
        ((), {}),
        (("edge",), {"cluster": "edge"}),
        (("cluster",), {"group": "cluster"}),
        (("edge/cluster",), {"cluster": "edge", "group": "cluster"}),
    ],
)
def test_requests_to_the_daemon(desk: Daemon, args: tuple[str, ...], fields: dict[str, str]) -> None:
    desk.answers["report"] = owned("R2", "Standby")
    run(desk, *args)
    assert desk.requests[-1] == {"op": "history", **fields}


def test_empty_history(desk: Daemon) -> None:
    desk.answers["history"] = answer()
    result = run(desk)
    assert (result.exit_code, result.stdout) == (0, "edge: r2 made no move since 2026-09-21T14:12:20.000Z.\n")
    assert json.loads(run(desk, "-o", "json").stdout) == []


def test_router_without_clusters(desk: Daemon) -> None:
    desk.answers["history"] = {"ok": True, "node": "r2", "clusters": []}
    result = run(desk)
    assert (result.exit_code, result.stdout) == (0, "Clustering is not configured\n")


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        ({"ok": False, "error": "unknown op; known are: configure"}, "unknown op; known are: configure"),
        ({"ok": True, "clusters": []}, "the daemon is from another release: Object missing required field `node`"),
        (
            answer({"group": "cluster"}),
            "the daemon is from another release: clusters[0].moves[0]: Object missing required field `kind`",
        ),
    ],
)
def test_daemon_without_support_for_history(desk: Daemon, message: dict[str, Any], shown: str) -> None:
    desk.answers["history"] = message
    result = run(desk)
    assert (result.exit_code, result.stdout) == (1, "")
    assert result.stderr.startswith("vyos-cluster history: ")
    assert shown in result.stderr


def test_wrong_usage(desk: Daemon) -> None:
    assert run(desk, "/cluster").exit_code == 2
    assert CliRunner().invoke(app, ["history"]).exit_code == 2
    assert desk.requests == []
