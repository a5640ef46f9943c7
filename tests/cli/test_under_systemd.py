"""The commands and the unit on a router without Kubernetes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from cli.linting import CLEAN, CLUSTER, SECRET
from vyos_agent.daemon.config import command_line
from vyos_cluster.__main__ import app
from vyos_cluster.connect import options
from vyos_cluster.linting.advice import AdviceRule

UNICAST = f"{CLEAN}  unicast: true\n"


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Move the router's paths into a directory, and return that of its manifest."""
    monkeypatch.setattr("vyos_cluster.lab.namespaces.RUN", tmp_path)
    monkeypatch.setattr(options, "DEFAULT_SOCKET", tmp_path / "run/control.sock")
    monkeypatch.setattr(options, "DEFAULT_CONFIG", tmp_path / "cluster.yaml")
    monkeypatch.setattr(options, "UNIT_FILES", (tmp_path / "unit",))
    return options.DEFAULT_CONFIG


@pytest.mark.parametrize("has_unit", [True, False])
@pytest.mark.parametrize("is_restarting", [True, False])
@pytest.mark.parametrize(
    "command", ["status", "explain", "history", "watch --once", "force standby edge", "drill edge"]
)
def test_missing_daemon_points_to_the_log(file: Path, command: str, has_unit: bool, is_restarting: bool) -> None:
    file.touch()
    if has_unit:
        options.UNIT_FILES[0].touch()
    if is_restarting:
        options.DEFAULT_SOCKET.parent.mkdir()
    result = CliRunner().invoke(app, command.split())
    assert result.exit_code == 1
    assert (str(file) in result.stderr) is has_unit
    assert ("journalctl -u vyos-cluster" in result.stderr) is has_unit


@pytest.mark.parametrize(
    "text",
    [UNICAST, f"{CLEAN}  quorum: Witness\n".replace(", node3", ""), f"{CLEAN}  paused: true\n"],
    ids=["unicast", "witness", "paused"],
)
def test_lint_knows_what_only_kubernetes_can_do(file: Path, text: str) -> None:
    file.write_text(text)
    for name in (str(file), "-"):
        rows = json.loads(CliRunner().invoke(app, ["lint", "-o", "json", name], input=text).stdout)
        assert any(row["rule"] == AdviceRule.KUBERNETES_ONLY for row in rows) is (name != "-")


@pytest.mark.parametrize(
    ("text", "errors"),
    [
        pytest.param(CLEAN, 0, id="complete"),
        pytest.param(CLUSTER, 1, id="no Secret"),
        pytest.param(SECRET.replace("edge-psk", "other") + CLUSTER, 1, id="another Secret"),
        pytest.param(f"{CLEAN}---\n{CLUSTER.replace('{name: edge}', '{name: other}')}", 1, id="two clusters"),
        pytest.param(f"{CLEAN}---\n{{apiVersion: v1, kind: Namespace}}", 1, id="another kind"),
    ],
)
def test_lint_is_as_strict_as_the_daemon_only_with_its_file(file: Path, text: str, errors: int) -> None:
    file.write_text(text)
    rows = json.loads(CliRunner().invoke(app, ["lint", "-o", "json", str(file)]).stdout)
    assert [row["level"] for row in rows].count("error") == errors

    copy = file.rename(file.with_name("for-kubernetes.yaml"))
    assert CliRunner().invoke(app, ["lint", str(copy)]).exit_code == 0


@pytest.mark.parametrize(("host_name", "rules"), [("Node2.example.org", []), ("laptop", [AdviceRule.NOT_A_MEMBER])])
def test_lint_looks_for_this_host_only_in_the_daemons_file(
    file: Path, monkeypatch: pytest.MonkeyPatch, host_name: str, rules: list[AdviceRule]
) -> None:
    monkeypatch.setattr("socket.gethostname", lambda: host_name)
    file.write_text(CLEAN)
    result = CliRunner().invoke(app, ["lint", "-o", "json", str(file)])
    assert result.exit_code == 0, "a member must be able to lint and reload the file that removes it"
    assert [row["rule"] for row in json.loads(result.stdout)] == rules

    copy = file.rename(file.with_name("for-other-machines.yaml"))
    assert CliRunner().invoke(app, ["lint", "--strict", str(copy)]).exit_code == 0


def test_host_names_may_have_capitals() -> None:
    parsed = command_line.parse(["--node=Node1", "--peer=Node2=192.0.2.2", "--config=cluster.yaml"])
    assert (parsed.node, parsed.peer) == ("node1", [("node2", "192.0.2.2")])
