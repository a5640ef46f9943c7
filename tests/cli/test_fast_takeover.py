"""`lint` rejects a fast takeover that cannot be safe, and `explain` and `show status` say whether it is armed."""

from pathlib import Path

import msgspec
import pytest

from cli.clusters import cluster, entry, record, spec
from cli.members import explained, group, row, status
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_api.status import from_daemon
from vyos_cluster.linting import manifest_lint
from vyos_cluster.views import from_resource, status_report

EXAMPLE = (Path(__file__).parents[2] / "examples/gateway.yaml").read_text().replace("#fastTakeover", "fastTakeover")


@pytest.mark.parametrize(
    ("old", "new", "field"),
    [
        ("[eth0, eth2]", "[eth0]", "spec.fastTakeover"),
        ("[node2]", "[node2, node3]", "spec.fastTakeover"),
        ("deadInterval: 3s", "deadInterval: 5s\n  quorum: Witness", "spec.fastTakeover"),
        ("300ms}", "19ms}", "spec.fastTakeover.timeout"),
        ("300ms}", "1501ms}", "spec.fastTakeover.timeout"),
        (" {timeout: 300ms}", "", "spec.fastTakeover"),
        ("[eth0, eth2]", "[eth0, eth0.20]", "spec.interfaces"),
    ],
)
def test_lint_names_the_field(old: str, new: str, field: str) -> None:
    assert manifest_lint.check([("gateway.yaml", EXAMPLE)], None) == []
    (finding,) = manifest_lint.check([("gateway.yaml", EXAMPLE.replace(old, new))], None)
    assert finding.field == field


def test_state_is_shown_from_the_resource_and_from_the_daemon() -> None:
    state = {"state": "TooFewLinks"}
    nodes = [entry("r1", "Owner", "r1", fastTakeover=state)]
    (view,) = from_resource.views([cluster([spec("r1", "r2")], groups=[record("r1")], nodes=nodes)], None)
    raw = status("r1", group("r1", row("r1", "Owner")))
    raw["clusters"][0]["fastTakeover"] = state
    groups = [view.group(), *from_daemon.groups(msgspec.convert(raw, StatusAnswer))]
    assert status_report.text(groups).count("TooFewLinks") == 2
    assert explained(msgspec.convert(raw, StatusAnswer)).row()["fastTakeover"] == {"r1": "TooFewLinks"}
