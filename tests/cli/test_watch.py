"""The live view: its text for given answers of the control socket, and its behaviour without a daemon."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

import msgspec
import pytest
from rich.console import Console
from typer.testing import CliRunner

from cli.clusters import cluster, condition, entry, record, spec, two
from cli.members import group, row, status
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_cluster.__main__ import app
from vyos_cluster.commands import watch
from vyos_cluster.connect import options
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.views import daemon_table, resource_table


def shown(owner: str | None, peer: str, *problems: dict[str, Any], width: int = 140, colour: bool = False) -> str:
    reported = group(
        owner,
        row("r1", "Owner", monitors=0),
        row("r2", None),
        name="g",
        resources=["192.168.0.123/24/eth0", "ssh.service"],
        monitors={"192.0.2.1": True, "192.0.2.2": False, "192.0.2.3": None},
    )
    answer = status("r1", reported, problems=problems)
    (edge,) = answer["clusters"]
    edge["interfaces"] = {"eth0": True, "eth1": False}
    edge["peers"] = [{"name": "r2", "state": peer, "links": ["eth0", "eth1"]}]
    console = Console(width=width, force_terminal=colour, color_system="standard" if colour else None)
    with console.capture() as capture:
        console.print(daemon_table.render(msgspec.convert(answer, StatusAnswer)))
    return capture.get()


def line(text: str, word: str) -> list[str]:
    return next(printed.split() for printed in text.splitlines() if printed.startswith(word))


def test_group_and_its_candidates() -> None:
    text = shown("r1", "Alive")
    holds = ["192.168.0.123/24/eth0", "ssh.service"]
    assert line(text, "edge/g") == ["edge/g", "r1", "7", "PeerDead", "Owner", *holds, "r1"]
    assert line(text, "edge ") == ["edge", "r2", "Alive", "eth0", "eth1"]


def test_links_and_monitors() -> None:
    text = shown("r1", "Alive")
    assert [text.count(row) for row in ("edge     eth0  Up", "edge     eth1  Down")] == [1, 1]
    rows = [
        printed.split()[1:] for printed in text.splitlines() if printed.startswith("edge/g") and "192.0.2." in printed
    ]
    assert rows == [["192.0.2.1", "Reachable"], ["192.0.2.2", "Unreachable"], ["192.0.2.3", "Undecided"]]


def test_group_without_an_owner() -> None:
    assert line(shown(None, "Dead"), "edge/g")[1] == "nobody"


def test_problems_are_listed() -> None:
    text = shown(
        "r1",
        "Dead",
        {
            "kind": "Monitor",
            "name": "192.0.2.1",
            "state": "Unreachable",
            "effect": "ImpairsService",
            "reason": "MonitorUnreachable",
        },
    )
    assert text.startswith("edge: MonitorUnreachable: "), "a short terminal must show the top lines"


def rendered(reported: dict[str, Any], **fields: Any) -> str:
    console = Console(width=200)
    with console.capture() as capture:
        console.print(daemon_table.render(msgspec.convert(status("r1", reported) | fields, StatusAnswer)))
    return capture.get()


@pytest.mark.parametrize(("through_owner", "word"), [(True, "Passes"), (False, "Undecided"), (None, "Undecided")])
def test_forwarding_check_passes_only_if_it_does_through_the_owner(through_owner: bool | None, word: str) -> None:
    checks = {"checks": {"internet": {"passes": True}}, "ownerForwarding": {"internet": through_owner}}
    text = rendered(group("r2", row("r1", "Standby"), row("r2", "Owner")) | checks)
    assert ["edge/cluster", "internet", word] in map(str.split, text.splitlines())
    assert ("fails through it" in text) is (through_owner is False)


def test_rejected_edit_and_faulty_standby_are_listed() -> None:
    healthy = group("r1", row("r1", "Owner"), row("r2", "Standby"))
    fault = {"kind": "Peer", "name": "r2", "state": "StandbyUnhealthy", "member": "r2", "effect": "RanksLower"}
    rejection = {"cluster": "edge", "generation": 4, "message": "THE TYPO"}
    text = rendered(healthy | {"standbyProblems": [fault]}, refused=[rejection])
    assert "THE TYPO" in text
    assert "StandbyUnhealthy" in text
    assert rendered(healthy).startswith("Groups")


def test_narrow_terminal_wraps_the_text() -> None:
    text = "".join(shown("r1", "Alive", width=50).split())
    assert "…" not in text


def test_rows_are_not_wrapped_in_a_pipe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Kubectl, "clusters", lambda *_: ([two("r1", "Owner", "Standby")], []))
    text = CliRunner().invoke(app, ["watch", "--once", "--api"], env={"COLUMNS": "80"}).stdout
    assert line(text, "edge/cluster")[-2:] == ["192.168.0.123/24/eth0", "ipsec"]


def test_colour_only_on_terminals() -> None:
    assert "\x1b[" in shown("r1", "Dead", colour=True)
    assert "\x1b[" not in shown("r1", "Dead")


def test_names_are_not_interpreted_as_markup() -> None:
    assert "Service [red]x" in shown("r1", "Alive", {"kind": "Service", "name": "[red]x", "state": "Failed"})


def test_missing_daemon_error_names_the_socket() -> None:
    result = CliRunner().invoke(app, ["watch", "--once", "--socket", "/missing"])
    assert (result.exit_code, "/missing: No such file or directory" in result.output) == (1, True)


def test_router_needs_no_socket_option(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(options, "DEFAULT_SOCKET", tmp_path / "control.sock")
    result = CliRunner().invoke(app, ["watch", "--once"])
    assert (result.exit_code, "control.sock: No such file" in result.output) == (1, True)


def test_hung_daemon_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its guardian has removed the addresses, so the view must not show its last answer for long."""
    monkeypatch.setattr(watch, "REPLY_TIMEOUT_S", 0.2)
    with socket.socket(socket.AF_UNIX) as hung:
        hung.bind(str(tmp_path / "sock"))
        hung.listen()
        result = CliRunner().invoke(app, ["watch", "--once", "--socket", str(tmp_path / "sock")])
    assert (result.exit_code, "the daemon did not reply in time" in result.output) == (1, True)


def test_view_of_a_vyoscluster_status() -> None:
    resource = two("r1", "Owner", "Standby")
    console = Console(width=160)
    with console.capture() as capture:
        console.print(resource_table.render([resource]))
    text = capture.get()
    assert line(text, "edge/cluster")[:4] == ["edge/cluster", "r1", "7", "PeerDead"]
    assert line(text, "edge     r1")[2:4] == ["Alive", "cluster:Owner"]
    assert line(text, "edge     r2")[2:4] == ["Alive", "cluster:Standby"]


def test_degraded_conditions_are_shown_first() -> None:
    broken = condition("Degraded", "True", "MemberDown", "r9 is \x1b[31mdead")
    resource = cluster(
        [spec("r1", "r2")], groups=[record("r1")], nodes=[entry("r1", "Owner", "r1")], conditions=[broken]
    )
    console = Console(width=160)
    with console.capture() as capture:
        console.print(resource_table.render([resource]))
    assert capture.get().startswith("edge: Degraded is True: MemberDown: r9 is")
    assert "\x1b" not in capture.get()


def test_control_characters_from_a_daemon_do_not_reach_the_terminal() -> None:
    text = shown("r1", "Alive", {"kind": "Check", "name": "web", "state": "Failed", "message": "status \x1b[2J"})
    assert "status" in text
    assert "\x1b" not in text
