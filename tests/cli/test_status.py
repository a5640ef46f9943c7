"""The status report: VyOS's own texts as golden files, then states that VyOS did not have.

The files `status/primary-*` and `status/secondary-*` contain what vyatta-show-cluster.pl printed for those states.
"""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest

from cli.members import MONITOR, group, row, seen
from vyos_api.status import from_daemon
from vyos_api.status.group_summary import GroupSummary, Presence
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.views import status_report

GOLDEN = Path(__file__).parent / "status"
SECOND = "192.0.2.253"
NONE = {"candidate": False}
CHECKS = {"dns": {"passes": True}, "web": {"passes": False, "problem": "port 80: Connection refused"}}


def view(node: str, owner: str | None, mine: str, theirs: str | None, peer: str = "Alive", **more: Any) -> GroupSummary:
    """Return the group as `node` sees it, with its own state and that of the other member.

    R1 is the primary, R2 the secondary.
    """
    other = "R2" if node == "R1" else "R1"
    states = {node: mine, other: theirs}
    reached, passed, able = more.pop("reached", {}), more.pop("passed", {}), more.pop("candidates", {})
    rows = [
        row(name, states[name], monitors=reached.get(name, 1), checks=passed.get(name), **able) for name in ("R1", "R2")
    ]
    (shown,) = from_daemon.groups(seen(node, group(owner, *rows, **more), **{other: peer}))
    return shown


def cases(node: str) -> dict[str, GroupSummary]:
    """Return the states that VyOS could report, as `node` sees them. The keys are VyOS's names for these states."""
    other = "R2" if node == "R1" else "R1"
    owned = view(node, node, "Owner", "Standby")
    foreign = view(node, other, "Standby", "Owner")
    dead = [dataclasses.replace(m, presence=Presence.GONE) if m.name == node else m for m in foreign.members]
    both = {MONITOR: True, SECOND: False}
    return {
        "started": view(node, None, "Listening", None, "Unheard", monitors={MONITOR: None}),
        "all-peer-active": owned,
        "all-peer-dead": view(node, node, "Owner", None, "Dead"),
        "all-peer-up": view(node, node, "Owner", "Listening", "Listening"),
        "all-peer-unknown": view(node, node, "Owner", None),
        "local": owned if node == "R1" else foreign,
        "transition": view(node, node, "Giving", "Standby"),
        "none": foreign,
        "none-monitor-dead": view(node, other, "Standby", "Owner", monitors=both, reached={node: 1, other: 2}),
        "none-own-dead": dataclasses.replace(foreign, members=tuple(dead)),
        "foreign": view(node, None, "None", "Standby"),
        "monitors": view(node, node, "Owner", "Standby", monitors={MONITOR: False, SECOND: None}, reached={other: 2}),
    }


VYOS = {
    **{f"primary-{name}": shown for name, shown in cases("R1").items()},
    **{f"secondary-{name}": shown for name, shown in cases("R2").items()},
    "primary-no-monitors": view("R1", "R1", "Owner", "Standby", monitors={}, reached={"R1": 0, "R2": 0}),
}


def three(owner: str | None, *states: str | None, **peers: str) -> GroupSummary:
    """Return a group of three members as R1 sees it."""
    rows = [row(name, state, monitors=1) for name, state in zip(("R1", "R2", "R3"), states, strict=True)]
    (shown,) = from_daemon.groups(seen("R1", group(owner, *rows), **peers))
    return shown


OURS = {
    "peer-monitor-dead": [view("R1", "R1", "Owner", "Standby", reached={"R2": 0})],
    "own-monitor-dead": [view("R2", "R1", "Standby", "Owner", monitors={MONITOR: False}, reached={"R2": 0})],
    "check-fails": [view("R1", "R2", "Standby", "Owner", checks=CHECKS, passed={"R1": 1, "R2": 2})],
    "peer-unheard": [view("R1", "R1", "Owner", None, "Unheard")],
    "peer-left": [view("R2", "R2", "Owner", None, "Left")],
    "election": [view("R1", None, "Standby", None, "Dead")],
    "nobody": [view("R1", None, "Standby", None, "Dead", maintenance=["R1"], candidates=NONE)],
    "no-candidate": [view("R1", "R1", "Owner", "Standby", candidates=NONE)],
    "maintenance": [view("R1", "R1", "Owner", "Standby", maintenance=["R2"])],
    "three": [three("R1", "Owner", "Standby", None, R2="Alive", R3="Dead")],
    "three-started": [three("R2", "Listening", "Owner", None, R2="Alive", R3="Unheard")],
    "three-waiting": [three(None, "Listening", None, None, R2="Unheard", R3="Unheard")],
    "split": [view("R1", "R1", "Owner", "Owner")],
    "outsider": [view("R1", "0a1b2c3d", "Standby", "Standby")],
    "groups": [
        view("R1", "R1", "Owner", "Standby", name="lan"),
        view("R1", "R2", "Standby", "Owner", name="wan", resources=["192.0.2.1/24"], monitors={}),
    ],
}


def test_every_golden_file_has_a_test_case() -> None:
    assert {path.stem for path in GOLDEN.iterdir()} == set(VYOS) | set(OURS)


@pytest.mark.parametrize("name", VYOS)
def test_report_equals_the_text_of_vyos(name: str) -> None:
    assert status_report.text([VYOS[name]]) == (GOLDEN / f"{name}.txt").read_text()


@pytest.mark.parametrize("name", OURS)
def test_states_that_vyos_does_not_have(name: str) -> None:
    assert status_report.text(OURS[name]) == (GOLDEN / f"{name}.txt").read_text()


def test_node_outside_the_group_gets_the_error_message_of_vyos() -> None:
    no_member = dataclasses.replace(VYOS["primary-none"], node="R9")
    text = "Error: this node (R9) is neither primary (R1) nor secondary (R2)"
    with pytest.raises(CommandError) as caught:
        status_report.text([no_member])
    assert str(caught.value) == text


def test_structured_output_has_values_and_texts() -> None:
    (fields,) = status_report.rows([VYOS["primary-monitors"]])
    assert fields["members"][1] == {
        "name": "R2",
        "role": "secondary",
        "here": False,
        "state": "Standby",
        "status": "Active (standby)",
    }
    assert fields["monitors"][0] == {"address": MONITOR, "reachable": False, "status": "Unreachable"}
    assert fields["checks"] == []
    del fields["members"], fields["monitors"], fields["checks"]
    assert fields == {
        "cluster": "edge",
        "group": "cluster",
        "owner": "R1",
        "status": "Active on primary R1 (this node)",
        "resources": ["192.168.0.123/24/eth0", "ipsec"],
    }


def test_only_refused_kernel_objects_are_shown_as_missing() -> None:
    mac, route = "virtual MAC 00:00:5e:00:01:07", "route 0.0.0.0/0 via 192.168.0.1"
    refused = {"kind": "Routing", "name": f"{mac} on eth0v7v4", "state": "Refused", "group": "cluster"}
    reported = group("r1", row("r1", "Owner"), row("r2", "Standby"), objects=[mac, route])
    reported["checks"] = {"kernel objects": {"passes": False}}
    text = status_report.text(from_daemon.groups(seen("r1", reported, problems=[refused])))
    assert f"    wants {mac}\n    with {route}\n" in text
