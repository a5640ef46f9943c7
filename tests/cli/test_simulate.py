"""Forecasts of `simulate`: where a group goes if some members are lost, given a member's explanation."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from api import objects
from cli import members
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_api.models import v1alpha1
from vyos_cluster.__main__ import app
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.views import failover_forecast, from_resource, partition_forecast


def row(name: str, *, candidate: bool = True, state: str | None = "Standby", ready: bool = True) -> dict[str, Any]:
    return members.row(name, state, candidate=candidate, ready=ready)


def found(owner: str | None, *rows: dict[str, Any]) -> StatusAnswer:
    return members.seen("r9", members.group(owner, *rows, name="g"))


SILENT = row("r3", candidate=False, state=None, ready=False)
RESTING = row("r2", candidate=False)


@pytest.mark.parametrize(
    ("answer", "down", "line"),
    [
        (found("r1", row("r1"), row("r2"), row("r3")), "r1", "edge/g: r1 -> r2"),
        (found("r1", row("r1"), row("r3"), row("r2")), "r1", "edge/g: r1 -> r3"),  # the order of the table matters
        (found("r1", row("r1"), row("r2")), "r2", "edge/g: stays on r1"),
        (found("r2", row("r1"), row("r2")), "r2", "edge/g: r2 -> r1"),
        (found("r1", row("r1"), RESTING, row("r3")), "r1", "edge/g: r1 -> r3"),
        (
            found("r1", row("r1"), row("r2", ready=False)),
            "r1",
            "edge/g: r1 -> r2",
        ),  # a takeover needs no confirmation by the former owner
        (
            found("r1", row("r1"), RESTING, SILENT),
            "r1",
            "edge/g: r1 -> nobody (r2 is Standby and not a candidate; r3 is not heard)",
        ),
        (found(None, row("r1"), row("r2")), "r1", "edge/g: nobody -> r2"),
        (found(None, row("r1"), SILENT), "r1", "edge/g: has no owner, and gets none"),
    ],
)
def test_forecast(answer: StatusAnswer, down: str, line: str) -> None:
    assert [move.line() for move in failover_forecast.without(answer, down)] == [line]


def test_unknown_node_is_an_error_that_names_the_members() -> None:
    with pytest.raises(CommandError, match="members are: r1, r2"):
        failover_forecast.without(found("r1", row("r1"), row("r2")), "r7")


def test_router_without_clusters() -> None:
    with pytest.raises(CommandError, match="members are: none"):
        failover_forecast.without(StatusAnswer("r1", 1, (), ()), "r1")


@pytest.mark.parametrize(
    ("placement", "down", "lines"),
    [
        ("Ordered", "node1", ["edge/cluster: node1 -> node2", "edge/v6: stays on node2"]),
        ("Spread", "node1", ["edge/cluster: node1 -> node2", "edge/v6: stays on node2"]),  # node3 is in maintenance
        ("Ordered", "node2", ["edge/cluster: stays on node1", "edge/v6: node2 -> node1"]),
    ],
)
def test_forecast_of_a_manifest(placement: str, down: str, lines: list[str]) -> None:
    cluster = v1alpha1.parse(objects.changed(objects.cluster("edge"), {"spec.placement": placement}))
    assert [move.line() for move in failover_forecast.of_manifest([cluster], down)] == lines
    with pytest.raises(CommandError, match="in this file; members are: node1, node2, node3"):
        failover_forecast.of_manifest([cluster], "node9")


def test_forecast_uses_the_order_of_placement_spread() -> None:
    cluster = v1alpha1.parse(objects.changed(objects.cluster("edge"), {"spec.placement": "Spread"}))
    orders = [view.spec.members for view in from_resource.views([cluster], None)]
    assert orders == [("node1", "node3", "node2"), ("node2", "node1")]


@pytest.mark.parametrize(
    ("quorum", "members", "cut", "line"),
    [
        ("None", 2, "1", "1 on the side of 1; 2 on the side of 2"),
        ("Witness", 2, "1", "1 on the side of 1; nobody on the side of 2 (1 of 2 votes)"),
        ("Majority", 3, "1", "nobody on the side of 1 (1 of 2 votes); 2 on the side of 2, 3"),
        ("Witness", 4, "34", "nobody on the side of 3, 4 (2 of 3 votes); 1 on the side of 1, 2"),
        ("Majority", 4, "34", "nobody on the side of 3, 4 (2 of 3 votes); nobody on the side of 1, 2 (2 of 3 votes)"),
        ("Majority", 3, "123", "1 on the side of 1, 2, 3"),
    ],
)
def test_forecast_of_a_partition(quorum: str, members: int, cut: str, line: str) -> None:
    """The sides are those of the table in docs/protocol.md, section 26."""
    names = "1234"[:members]
    group = {"name": "g", "primary": "1", "secondaries": list(names[1:]), "services": ["192.0.2.1/24/eth0"]}
    spec = {"interfaces": ["eth0"], "preSharedSecret": {"value": "x"}, "quorum": quorum, "groups": [group]}
    body = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": "edge"}, "spec": spec}
    found = partition_forecast.of_manifest([v1alpha1.parse(body)], cut)
    assert [partition.line() for partition in found] == [f"edge/g: {line}"]


def test_partition_side_without_a_candidate() -> None:
    cluster = v1alpha1.parse(objects.changed(objects.cluster("edge"), {"spec.quorum": "None"}))
    found = partition_forecast.of_manifest([cluster], ["node3"])
    assert found[0].line().startswith("edge/cluster: nobody on the side of node3 (no member of the group can own it")
    with pytest.raises(CommandError, match="in this file; members are: node1, node2, node3"):
        partition_forecast.of_manifest([cluster], ["node9"])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (None, "edge.yaml:1:1: cannot be read: No such file or directory"),
        ("a: b: c", "edge.yaml:1:5: not YAML as kubectl takes it"),
        ("---\n---\nkind: VyosCluster\nspec: 3", "edge.yaml:4:1: spec: "),
    ],
)
@pytest.mark.parametrize("option", ["--down", "--cut"])
def test_errors_in_the_file_have_a_position(
    text: str | None, message: str, option: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    if text is not None:
        Path("edge.yaml").write_text(text)
    done = CliRunner().invoke(app, ["simulate", option, "a", "--file", "edge.yaml"])
    assert done.exit_code == 1
    assert any(line.startswith(message) for line in done.stderr.splitlines()), done.stderr
