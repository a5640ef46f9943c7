"""Tables and sentences that explain why a group is on its node, from a member's answer."""

from __future__ import annotations

from typing import Any

import pytest

from cli.members import group, row, seen
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_cluster.views import explanation, from_daemon, status_report


def explained_row(answer: StatusAnswer) -> dict[str, Any]:
    (found,) = from_daemon.groups(answer)
    return explanation.row(found)


def explained(answer: StatusAnswer) -> str:
    return "".join(map(explanation.text, from_daemon.groups(answer)))


def test_complete_explanation() -> None:
    rows = (row("r1", "Owner", monitors=1), row("r2", "Standby", monitors=0), row("r3", None, candidate=False))
    answer = seen("r1", group("r1", *rows), r2="Alive", r3="Dead")
    assert explained(answer) == (
        "edge/cluster: r1 owns it (epoch 7).\n"
        "r1 took it: PeerDead: The owner was not heard for its dead interval.\n"
        "\n"
        "   member  state    candidate  monitors  preference  ready  heard over\n"
        "1  r1      Owner    yes        1/1       1           yes    (this router)\n"
        "2  r2      Standby  yes        0/1       2           yes    eth0\n"
        "   r3      (Dead)   no         ?         3           no\n"
        "\n"
        "r2 comes after r1: it reaches fewer monitors (0 of 1, not 1).\n"
        "r3 is not a candidate: it is no longer heard.\n"
        "\n"
    )


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({}, "r1 comes first, but autoFailback is off: it stays until somebody moves it."),
        ({"failbackMs": 20_000}, "r1 comes first: autoFailback brings it back after 20 s."),
        (
            {"handover": {"target": "r1", "reason": "Failback", "given": False}},
            "A move is under way: r1 is asked to take the group (Failback).",
        ),
        (
            {"handover": {"target": "r1", "reason": "Failback", "given": True}},
            "A move is under way: r1 is given the group (Failback).",
        ),
        ({"serviceState": "Running"}, "Its host services on r2: Running."),
    ],
)
def test_reason_why_the_first_member_is_not_the_owner(changes: dict[str, Any], message: str) -> None:
    rows = (row("r1", "Standby", monitors=1), row("r2", "Owner", monitors=1))
    assert message in explained_row(seen("r2", group("r2", *rows, **changes), r1="Alive"))["why"]


def test_preferred_member_that_is_not_ready() -> None:
    rows = (row("r1", "Standby", monitors=1, ready=False), row("r2", "Owner", monitors=0))
    assert explained_row(seen("r2", group("r2", *rows), r1="Alive"))["why"][2:] == [
        "r1 reaches more monitors than r2: a move follows when that lasts.",
        "r1 is not ready for a move now.",
    ]


def test_next_owner_is_named_if_the_owner_is_not_a_candidate() -> None:
    rows = (row("r2", "Standby", monitors=1), row("r1", "Owner", monitors=1, candidate=False))
    found = explained_row(seen("r1", group("r1", *rows, maintenance=["r1"]), r2="Alive"))
    assert "r2 would be the next owner." in found["why"]
    assert found["order"] == ["r1 is not a candidate: it is in maintenance."]


def test_standby_explains_its_own_state() -> None:
    rows = (row("r1", "Owner", monitors=1), row("r2", "Standby", monitors=1))
    found = explained_row(seen("r2", group("r1", *rows, state="Standby", reason="Listened"), r1="Alive"))
    assert found["why"] == [
        "edge/cluster: r1 owns it (epoch 7).",
        "r2, which was queried, is Standby: Listened: All members were heard, or the initial dead interval is over.",
    ]
    assert found["order"] == ["r2 comes after r1: it is less preferred."]


def test_address_in_use_by_another_host_is_named() -> None:
    own, other = "192.168.0.123/24/eth0", "192.168.0.9/24/eth0"
    message = "02:00:00:00:00:99 has it: remove it there, or take it out of the cluster"
    deviations = [{"kind": "Address", "name": name, "state": "InUse", "message": message} for name in (own, other)]
    found = explained_row(seen("r1", group("r1", row("r1", "Owner")), deviations=deviations))
    assert [text for text in found["why"] if "does not add" in text] == [f"r1 does not add {own}: {message}."]


def test_group_without_an_owner() -> None:
    rows = (row("r1", "Listening", candidate=False), row("r2", None, candidate=False))
    found = explained_row(seen("r1", group(None, *rows, state="Listening", reason=None), r2="Unheard"))
    assert found["why"] == [
        "edge/cluster: nobody owns it, as far as r1 knows.",
        "r1, which was queried, is Listening: it has just started.",
    ]
    assert found["order"] == [
        "r1 is not a candidate: it has just started, and listens.",
        "r2 is not a candidate: it was never heard.",
    ]


@pytest.mark.parametrize(
    ("peer", "state", "message"),
    [
        ("Left", None, "it has left."),
        ("Alive", None, "it reports nothing about this group."),
        ("Alive", "Standby", "it has lost a link of the addresses, a host service failed"),
    ],
)
def test_reason_why_a_member_is_not_a_candidate(peer: str, state: str | None, message: str) -> None:
    rows = (row("r1", "Owner", monitors=1), row("r2", state, candidate=False))
    (found,) = explained_row(seen("r1", group("r1", *rows), r2=peer))["order"]
    assert message in found


def test_monitors_do_not_count_if_the_lists_differ() -> None:
    rows = (row("r1", "Owner", monitors=0), row("r2", "Standby", monitors=None))
    (found,) = explained_row(seen("r1", group("r1", *rows), r2="Alive"))["order"]
    assert found == (
        "r2 comes after r1: it is less preferred (one of the two pings other monitors, so they do not count)."
    )


def test_failed_health_checks_are_explained() -> None:
    checks = {"web": {"passes": False, "problem": "port 80: Connection refused"}, "dns": {"passes": True}}
    rows = (row("r2", "Standby", monitors=0, checks=2), row("r1", "Owner", monitors=1, checks=1))
    answer = seen("r1", group("r1", *rows, checks=checks), r2="Alive")
    found = explained_row(answer)
    assert found["why"][2:] == [
        "Health check web fails on r1: port 80: Connection refused.",
        "r2 passes more health checks than r1: a move follows when that lasts.",
    ]
    assert found["order"] == ["r1 comes after r2: it passes fewer health checks (1 of 2, not 2)."]
    text = explained(answer)
    assert "   member  state    candidate  monitors  checks  preference  ready  heard over\n" in text
    assert "2  r1      Owner    yes        1/1       1/2     2           yes    (this router)\n" in text


def test_service_without_a_local_pod() -> None:
    checks = {"Service default/web": {"passes": False, "problem": "status 503, not 200 to 399"}}
    rows = (row("r1", "Owner", monitors=1, checks=0), row("r2", "Standby", monitors=1, checks=0))
    assert explained_row(seen("r1", group("r1", *rows, checks=checks), r2="Alive"))["why"][2:] == [
        "Service default/web has no ready pod on r1: run one there, or set its externalTrafficPolicy to Cluster."
    ]


def test_member_that_fails_a_required_check() -> None:
    rows = (row("r1", "Owner", monitors=1, checks=1), row("r2", "Standby", monitors=1, checks=0, candidate=False))
    (found,) = explained_row(seen("r1", group("r1", *rows, checks={"web": {"passes": True}}), r2="Alive"))["order"]
    assert found.startswith("r2 is not a candidate: it has lost a link of the addresses, or fails a health check")


WAITS = ["no heartbeat link carries a frame here", "eth9: there is no such interface: correct spec.interfaces"]


def test_reason_why_a_group_is_not_claimed() -> None:
    rows = (row("r1", "Standby", monitors=1), row("r2", None, candidate=False))
    found = explained_row(seen("r1", group(None, *rows, state="Standby", epoch=None, waits=WAITS), r2="Unheard"))
    assert found["why"][:2] == [
        "edge/cluster: nobody owns it, as far as r1 knows.",
        f"r1 does not claim it: {WAITS[0]}; {WAITS[1]}.",
    ]
    shown = status_report.text(
        from_daemon.groups(seen("r1", group(None, *rows, state="Standby", waits=WAITS), r2="Unheard"))
    )
    assert f"    Active on no node: {WAITS[0]}; {WAITS[1]}\n" in shown
    assert "in transition" not in shown
