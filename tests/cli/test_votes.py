"""`show status`, `explain` and `watch` show the votes of members, also if they are enough."""

import msgspec
import pytest
from rich.console import Console, RenderableType

from cli.clusters import cluster, entry, record, spec
from cli.members import explained, group, row, status
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_api.status import from_daemon
from vyos_cluster.views import daemon_table, from_resource, resource_table, status_report


def printed(picture: RenderableType) -> str:
    console = Console(width=140)
    with console.capture() as capture:
        console.print(picture)
    return capture.get()


@pytest.mark.parametrize(("witness", "suffix"), [("Unused", ""), (None, "")])
def test_votes_are_shown(witness: str | None, suffix: str) -> None:
    quorum = {"votes": 4, "needed": 3, "witness": witness}
    resource = cluster([spec("r1", "r2")], groups=[record("r1")], nodes=[entry("r1", "Owner", "r1", quorum=quorum)])
    (view,) = from_resource.views([resource], None)
    raw = status("r1", group("r1", row("r1", "Owner")))
    raw["clusters"][0]["votes"] = {"present": 4, "needed": 3, "witness": witness}
    answer = msgspec.convert(raw, StatusAnswer)
    groups = [view.group(), *from_daemon.groups(answer)]
    line = f"Votes of r1: 4 (3 needed){suffix}"

    assert status_report.text(groups).count(f"  {line}\n") == 2
    assert [fields["quorum"] for fields in status_report.rows(groups)] == [{"r1": quorum}] * 2
    fields = explained(answer).row()
    assert (fields["why"][-1], fields["quorum"]) == (f"{line}.", {"r1": quorum})
    for picture in (resource_table.render([resource]), daemon_table.render(answer)):
        assert f"edge: {line}\n" in printed(picture)
