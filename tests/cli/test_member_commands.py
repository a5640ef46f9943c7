"""Commands that query a member: their requests, output and exit codes, with a fake daemon."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml
from click.testing import Result
from typer.testing import CliRunner

from cli.members import Daemon, daemon, group, owned, row, status
from vyos_cluster.__main__ import app
from vyos_cluster.commands import force
from vyos_cluster.connect.target import Selection, select
from vyos_cluster.output.diagnostics import CommandError

GOLDEN = Path(__file__).parent / "status"
GROUP = group("R1", row("R1", "Owner", monitors=1), row("R2", "Standby", monitors=0))
ONE = status("R1", GROUP, R2="Alive")


@pytest.fixture
def fake_daemon(tmp_path: Path) -> Iterator[Daemon]:
    with daemon(tmp_path / "sock", status=ONE) as built:
        yield built


def run(fake_daemon: Daemon, *args: str) -> Result:
    result = CliRunner().invoke(app, [*args, "--socket", fake_daemon.path])
    assert "Traceback" not in result.output
    assert "\x1b" not in result.output
    return result


# -- show status


def test_report_of_one_group(fake_daemon: Daemon) -> None:
    result = run(fake_daemon, "show", "status")
    assert (result.exit_code, result.stdout) == (0, (GOLDEN / "peer-monitor-dead.txt").read_text())
    assert fake_daemon.requests == [{"op": "status"}]


@pytest.mark.parametrize(("form", "load"), [("json", json.loads), ("yaml", yaml.safe_load)])
def test_structured_report(fake_daemon: Daemon, form: str, load: Any) -> None:
    down = {"kind": "Interface", "name": "eth1", "state": "Down", "message": "why", "effect": "None"}
    fake_daemon.answers["status"] = status("R1", GROUP, R2="Alive", problems=[down])
    data = load(run(fake_daemon, "show", "status", "-o", form).stdout)
    assert data["node"] == "R1"
    assert [m["status"] for m in data["groups"][0]["members"]] == ["Active", "Down (at least 1 monitor not reachable)"]
    assert data["deviations"] == [{"cluster": "edge", "member": "R1", "reason": "Down", **down}]
    assert data["refused"] == []


def test_problems_are_listed_below_the_vyos_report(fake_daemon: Daemon) -> None:
    dead = {"kind": "Peer", "name": "R2", "state": "Dead", "effect": "None"}
    down = {"kind": "Interface", "name": "eth1", "state": "Down"}
    refused = {"cluster": "edge", "generation": 4, "message": "ttl: must be at most 255, not 256"}
    fake_daemon.answers["status"] = status("R1", GROUP, R2="Alive", problems=[dead, down], refused=[refused])
    below = run(fake_daemon, "show", "status").stdout.removeprefix((GOLDEN / "peer-monitor-dead.txt").read_text())
    assert ("eth1" in below, refused["message"] in below, "R2" in below) == (True, True, False)


def test_group_without_an_owner_has_an_exit_code(fake_daemon: Daemon) -> None:
    fake_daemon.answers["status"] = status("R1", group(None, row("R1", "Standby"), row("R2", None)), R2="Dead")
    assert run(fake_daemon, "show", "status").exit_code == run(fake_daemon, "explain").exit_code == 3


@pytest.mark.parametrize(("effect", "code"), [("None", 0), ("RanksLower", 4), ("OfALaterRelease", 4), ("", 4)])
def test_only_the_effect_decides_whether_a_failover_is_ready(fake_daemon: Daemon, effect: str, code: int) -> None:
    problem = {"kind": "Future", "name": "", "state": "Broken", "effect": effect}
    fake_daemon.answers["status"] = status("R1", GROUP, R2="Alive", problems=[problem])
    assert (run(fake_daemon, "status").exit_code, run(fake_daemon, "status", "--require-ready").exit_code) == (0, code)


@pytest.mark.parametrize(
    "standby",
    [
        pytest.param(row("R2", "Owner"), id="split brain"),
        pytest.param(row("R2", "Listening"), id="starting"),
        pytest.param(row("R2", None), id="does not run the group"),
        pytest.param(row("R2", "Standby", candidate=False), id="no candidate"),
        pytest.param(row("R2", "Standby", inSync=False), id="not in sync"),
    ],
)
def test_each_selected_group_needs_a_standby_even_without_a_problem(
    fake_daemon: Daemon, standby: dict[str, Any]
) -> None:
    other = group("R1", row("R1", "Owner"), standby, name="other")
    fake_daemon.answers["status"] = status("R1", GROUP, other, R2="Alive")
    for target, code in (("edge", 4), ("edge/other", 4), ("edge/cluster", 0)):
        result = run(fake_daemon, "status", target, "--require-ready", "-o", "json")
        assert (result.exit_code, json.loads(result.stdout)["failoverReady"]) == (code, code == 0)


def test_router_without_clusters(fake_daemon: Daemon) -> None:
    fake_daemon.answers["status"] = {"ok": True, "node": "R1", "revision": 1, "clusters": [], "refused": []}
    result = run(fake_daemon, "show", "status")
    assert (result.exit_code, result.stdout) == (0, "Clustering is not configured\n")


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        ({"ok": False, "error": "at most 16 connections are served at once"}, "at most 16 connections"),
        ({"ok": True, "node": "R1", "revision": 1, "clusters": [{}]}, "`cluster`"),
    ],
)
def test_daemon_of_an_incompatible_release(fake_daemon: Daemon, answer: dict[str, Any], expected: str) -> None:
    fake_daemon.answers["status"] = answer
    result = run(fake_daemon, "show", "status")
    assert (result.exit_code, expected in result.stderr) == (1, True)


def test_missing_daemon() -> None:
    result = CliRunner().invoke(app, ["show", "status", "--socket", "/missing"])
    assert (result.exit_code, result.stderr) == (1, "vyos-cluster status: /missing: No such file or directory\n")


# -- explain


def test_explanation_of_one_group(fake_daemon: Daemon) -> None:
    result = run(fake_daemon, "explain", "cluster")
    assert result.exit_code == 0
    assert result.stdout.startswith("edge/cluster: R1 ")
    assert result.stdout == run(fake_daemon, "explain").stdout == run(fake_daemon, "explain", "edge/cluster").stdout
    assert result.stdout == run(fake_daemon, "explain", "edge").stdout


@pytest.mark.parametrize(("form", "load"), [("json", json.loads), ("yaml", yaml.safe_load)])
def test_structured_explanation(fake_daemon: Daemon, form: str, load: Any) -> None:
    (explained,) = load(run(fake_daemon, "explain", "cluster", "-o", form).stdout)
    assert (explained["owner"], explained["monitors"]) == ("R1", 1)
    assert [(c["name"], c["place"], c["monitors"], c["links"]) for c in explained["candidates"]] == [
        ("R1", 1, 1, []),
        ("R2", 2, 0, ["eth0"]),
    ]


@pytest.mark.parametrize("name", ["lan", "other/cluster"])
def test_unknown_group(fake_daemon: Daemon, name: str) -> None:
    result = run(fake_daemon, "explain", name)
    assert (result.exit_code, name in result.stderr, "edge/cluster" in result.stderr) == (1, True, True)


# -- force


FORCED = {"ok": True, "clusters": ["edge"]}


@pytest.mark.parametrize(
    ("command", "to", "expected"),
    [
        ("active", "Active", "Requesting to take over cluster resources\n"),
        ("standby", "Standby", "Attempting to release cluster resources\n"),
    ],
)
@pytest.mark.parametrize(
    ("name", "fields"),
    [
        (None, {}),
        ("edge", {"cluster": "edge"}),
        ("cluster", {"group": "cluster"}),
        ("edge/cluster", {"cluster": "edge", "group": "cluster"}),
    ],
)
def test_force_prints_the_messages_of_vyos(
    fake_daemon: Daemon, command: str, to: str, expected: str, name: str | None, fields: dict[str, str]
) -> None:
    fake_daemon.answers |= {"report": owned("R2", "Standby"), "force": FORCED}
    result = run(fake_daemon, "force", command, *([name] if name else []), "--wait=0")
    assert (result.exit_code, result.stdout) == (0, expected)
    assert fake_daemon.requests[-1] == {"op": "force", "to": to, **fields}


def test_force_fails_at_once_with_the_reason_if_no_member_can_take_the_group(fake_daemon: Daemon) -> None:
    alone = status("R1", group("R1", row("R1", "Owner"), row("R2", None)), R2="Dead")
    fake_daemon.answers |= {"force": FORCED, "status": alone}
    result = run(fake_daemon, "force", "standby")
    assert result.exit_code == 3
    assert "R2" in result.stderr
    assert len(fake_daemon.requests) == 3


def test_name_of_both_a_cluster_and_a_group_is_rejected_if_that_matters() -> None:
    assert select("gw", [("gw", "gw")], None) == Selection("gw")
    both = [("gw", "gw"), ("gw", "lan")]
    assert (select("gw/", both, None), select("gw/gw", both, None)) == (Selection("gw"), Selection("gw", "gw"))
    with pytest.raises(CommandError, match="write gw/ or CLUSTER/gw"):
        select("gw", both, None)


def test_force_on_a_router_without_clusters(fake_daemon: Daemon) -> None:
    fake_daemon.answers["status"] = ONE | {"clusters": []}
    result = run(fake_daemon, "force", "active")
    assert (result.exit_code, result.stderr) == (1, "vyos-cluster force: Clustering is not configured on R1\n")
    assert [requests["op"] for requests in fake_daemon.requests] == ["status"]


def test_force_refused_by_the_daemon(fake_daemon: Daemon) -> None:
    refused = "R1 could not carry the connections"
    fake_daemon.answers |= {"report": owned("R2", "Standby"), "force": {"ok": False, "error": refused}}
    result = run(fake_daemon, "force", "active", "edge")
    assert (result.exit_code, result.stdout) == (1, "")
    assert refused in result.stderr


@pytest.mark.parametrize("name", ["", "/cluster", "a/b/c"])
@pytest.mark.parametrize("command", [("force", "standby"), ("explain",)])
def test_empty_group_name_is_rejected(fake_daemon: Daemon, command: tuple[str, ...], name: str) -> None:
    result = run(fake_daemon, *command, name)
    assert result.exit_code == 2
    assert "force" not in [requests["op"] for requests in fake_daemon.requests]


def on(owner: str, epoch: int, r2: dict[str, Any] | None = None, **changes: Any) -> dict[str, Any]:
    """Return a group without host services as R1 sees it."""
    states = {"R1": "Standby", "R2": "Standby", owner: "Owner"}
    fields: dict[str, dict[str, Any]] = {"R1": {}, "R2": {}, owner: {"holdsAddresses": True}}
    rows = row("R1", states["R1"], **fields["R1"]), row("R2", states["R2"], **fields["R2"] | (r2 or {}))
    return group(owner, *rows, state=states["R1"], epoch=epoch, resources=["192.168.0.123/24/eth0"]) | changes


ASKING = on("R1", 7, state="Asking", handover={"target": "R2", "reason": "HandoverRequested", "given": False})
UNTESTED = on("R2", 8, ownerForwarding={"internet": None}, forwardingMs=10_000)


@pytest.mark.parametrize(
    ("steps", "code"),
    [
        pytest.param([ASKING, on("R2", 8)], 0, id="moved"),
        pytest.param([ASKING, on("R1", 7)], 3, id="cancelled"),
        pytest.param([on("R1", 7)], 3, id="ignored"),
        pytest.param([on("R2", 8, state="Yielding")], 3, id="not released"),
        pytest.param([on("R2", 8, {"holdsAddresses": False})], 3, id="hangs after its claim"),
        pytest.param([on("R2", 8, {"awaitsServices": True}, resources=["vpn.service"])], 3, id="service still starts"),
        pytest.param([on("R2", 8, {"worseIn": "Monitors"})], 3, id="will return"),
        pytest.param([on("R2", 8, {"worseIn": "Monitors"}, overridden=True)], 0, id="overridden"),
        pytest.param([on("R2", 8, {"worseIn": "Preference"})], 0, id="less preferred"),
        pytest.param([on("R2", 8, settleMs=7000), on("R1", 9)], 3, id="fails as the owner"),
        pytest.param([UNTESTED, on("R2", 8, ownerForwarding={"internet": False})], 3, id="does not forward"),
        pytest.param([UNTESTED], 0, id="cannot be tested"),
    ],
)
def test_force_reports_the_result_whatever_endangers_the_next_failover(
    fake_daemon: Daemon, steps: list[dict[str, Any]], code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    risk = {"kind": "Future", "name": "", "state": "Risky", "effect": "RisksOutage", "member": "R2"}
    replies = [status("R1", step, R2="Alive", problems=[risk]) for step in (on("R1", 7), *steps)]
    fake_daemon.answers["force"] = FORCED
    answer = fake_daemon.answer

    def in_turn(line: bytes) -> bytes:
        if json.loads(line)["op"] == "status" and replies:
            fake_daemon.answers["status"] = replies.pop(0)
        return answer(line)

    monkeypatch.setattr(fake_daemon, "answer", in_turn)
    # Each reading of the clock takes 10 ms, so that a busy machine cannot end the wait before the last reply.
    monkeypatch.setattr(force, "time", SimpleNamespace(monotonic=itertools.count(step=0.01).__next__))
    result = run(fake_daemon, "force", "standby", "--wait", "0.3")
    assert (result.exit_code, "R1 -> R2" in result.stdout) == (code, code == 0)
