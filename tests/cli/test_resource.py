"""The status report from a VyosCluster's status: as on a member, with less detail in some cases."""

from __future__ import annotations

from pathlib import Path

import pytest
from typer.testing import CliRunner

from api import objects
from cli.clusters import MONITOR, cluster, condition, entry, manifest, problem, record, spec, two
from vyos_api.models.v1alpha1 import VyosCluster, parse
from vyos_cluster.__main__ import app
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.views import from_resource, status_report

GOLDEN = Path(__file__).parent / "status"
CHECKS = [{"name": "dns", "tcp": {"port": 53}}, {"name": "web", "tcp": {"port": 80}, "onFailure": "Release"}]
FAILED = problem(
    "Check",
    "web",
    "Failed",
    group="cluster",
    message="health check web fails on r1 (port 80: Connection refused): correct this there, or change the check",
    cause="port 80: Connection refused",
    effect="ImpairsService",
    reason="CheckFailed",
)
LOST = problem("Monitor", MONITOR, "Unreachable", effect="ImpairsService", reason="MonitorUnreachable")


def dead(name: str, state: str = "Dead") -> dict[str, str]:
    return problem("Peer", name, state, effect="None")


def shown(resource: VyosCluster, node: str | None = None) -> str:
    return status_report.text([view.group() for view in from_resource.views([resource], node)])


AS_A_MEMBER = {
    "primary-local": ("r1", two("r1", "Owner", "Standby")),
    "secondary-local": ("r2", two("r1", "Owner", "Standby")),
    "primary-none": ("r1", two("r2", "Standby", "Owner")),
    "primary-transition": ("r1", two("r1", "Giving", "Standby")),
    "primary-all-peer-dead": ("r1", two("r1", ("Owner", dead("r2")), "Standby")),
    "primary-all-peer-up": ("r1", two("r1", "Owner", "Listening")),
    "peer-monitor-dead": ("r1", two("r1", "Owner", ("Standby", LOST))),
    "own-monitor-dead": ("r2", two("r1", "Owner", ("Standby", LOST))),
    "check-fails": (
        "r1",
        cluster(
            [spec("r1", "r2", checks=CHECKS)],
            groups=[record("r2")],
            nodes=[entry("r1", "Standby", "r2", FAILED, checks="1/2"), entry("r2", "Owner", "r2", checks="2/2")],
        ),
    ),
    "peer-unheard": ("r1", two("r1", ("Owner", dead("r2", "Unheard")), None)),
    "peer-left": ("r2", two("r2", "Owner", ("Owner", dead("r1", "Left")))),
    "maintenance": ("r1", two("r1", "Owner", "Standby", maintenance=["r2"])),
    "split": ("r1", two("r1", "Owner", "Owner")),
    "three": (
        "r1",
        cluster(
            [spec("r1", "r2", "r3")],
            groups=[record("r1")],
            nodes=[entry("r1", "Owner", "r1", dead("r3")), entry("r2", "Standby", "r1"), entry("r3", "Standby", "r1")],
        ),
    ),
}


@pytest.mark.parametrize("name", AS_A_MEMBER)
def test_report_equals_the_report_of_the_member(name: str) -> None:
    node, resource = AS_A_MEMBER[name]
    expected = (GOLDEN / f"{name}.txt").read_text()
    for member in ("R1", "R2", "R3"):
        expected = expected.replace(member, member.lower())
    assert shown(resource, node) == expected


def test_report_without_a_node() -> None:
    assert shown(two("r1", "Owner", ("Standby", LOST))) == (
        "=== Status report ===\n"
        "\n"
        "  Primary r1: Active\n"
        "\n"
        "  Secondary r2: Down (at least 1 monitor not reachable)\n"
        "\n"
        "  Monitor 192.0.2.254: Reachable\n"
        "\n"
        "  Resources [192.168.0.123/24/eth0 ipsec]:\n"
        "    Active on primary r1\n"
        "\n"
    )


@pytest.mark.parametrize("message", ["Dead", "Left", "Unheard"])
def test_last_report_of_a_dead_owner_is_ignored(message: str) -> None:
    """The entry of a dead owner does not count.

    r1 owned the group when it died. Its entry still says so, and the group's entry does until r2 has written it.
    """
    resource = two("r2", "Owner", ("Owner", dead("r1", message)), recorded="r1")
    text = shown(resource)
    assert "Primary r1: Down\n" in text
    assert "    Active on secondary r2\n" in text


def test_partition_shows_two_owners() -> None:
    text = shown(two("r1", ("Owner", dead("r2")), ("Owner", dead("r1"))))
    assert "Primary r1: Active\n" in text
    assert "Secondary r2: Active\n" in text


def test_old_report_of_a_dead_owner_is_no_partition() -> None:
    """r2 reported r1 as dead in a partition of the day before. It has died since, as r1 reports now."""
    yesterday = dead("r1") | {"since": "2026-01-01T03:04:05Z"}
    text = shown(two("r1", ("Owner", dead("r2")), ("Owner", yesterday)))
    assert "Primary r1: Active\n" in text
    assert "Secondary r2: Down\n" in text


def test_previous_owner_that_released_is_not_shown_as_owner() -> None:
    """After a release, the group's entry still names the previous owner.

    Only the entries of living members show an owner.
    """
    text = shown(two(None, "Standby", "Standby", recorded="r1"))
    assert "Resource status in transition" in text
    (view,) = from_resource.views([two(None, "Standby", "Standby", recorded="r1")], None)
    assert view.owner is None


def test_no_member_can_take_the_group() -> None:
    resource = two(None, "Standby", ("Standby", dead("r1")), recorded="r1", maintenance=["r2"])
    assert "Active on no node: no member can take them" in shown(resource)


@pytest.mark.parametrize(
    ("group", "effect", "text"),
    [
        ("cluster", "None", "Active (standby)"),
        ("lan", "BlocksTakeover", "Active (standby)"),
        ("", "BlocksTakeover", "Active (standby, not a candidate)"),
        ("cluster", "LosesConnections", "Active (standby, not ready for a failover)"),
    ],
)
def test_effect_of_a_problem_decides_how_a_standby_is_shown(group: str, effect: str, text: str) -> None:
    reported = problem("Future", "", "Broken", group=group, effect=effect)
    assert f"r2: {text}\n" in shown(two("r1", "Owner", ("Standby", reported)))


def test_undecided_monitor_is_unknown() -> None:
    nodes = [entry("r1", "Owner", "r1"), entry("r2", "Standby", "r1")]
    nodes[0]["groups"][0]["undecided"] = [MONITOR]
    assert f"Monitor {MONITOR}: Unknown\n" in shown(cluster([spec("r1", "r2")], groups=[record("r1")], nodes=nodes))


def test_member_that_never_reported_is_unknown() -> None:
    assert "Primary r1 (this node): Unknown" in shown(two("r2", None, "Owner"), "r1")
    assert "Secondary r2: Down" in shown(two("r1", "Owner", None))


def test_cluster_without_a_status() -> None:
    text = shown(cluster([spec("r1", "r2")]))
    assert "Active on no node: no member can take them" in text


def test_member_view_has_only_its_own_groups() -> None:
    groups = [spec("r1", "r2"), spec("r2", "r3", name="lan", services=["192.0.2.1/24"])]
    resource = cluster(groups, groups=[record("r1")], nodes=[entry("r1", "Owner", "r1")])
    assert [view.spec.name for view in from_resource.views([resource], "r1")] == ["cluster"]
    assert [view.spec.name for view in from_resource.views([resource], None)] == ["cluster", "lan"]


def test_members_have_the_order_of_placement_spread() -> None:
    spread = parse(objects.changed(objects.cluster("edge"), {"spec.placement": "Spread"}))
    assert from_resource.views([spread], None)[0].spec.members == ("node1", "node3", "node2")


def test_service_without_a_local_pod_is_a_failed_check() -> None:
    """The spec does not have this check, so its name comes from the members' reports."""
    failed = problem(
        "Check", "Service default/web", "Failed", group="cluster", cause="status 503, not 200 to 399", effect="None"
    )
    nodes = [entry("r1", "Standby", "r2", failed, checks="0/1"), entry("r2", "Owner", "r2", checks="1/1")]
    resource = cluster([spec("r1", "r2")], groups=[record("r2")], nodes=nodes)
    assert "  Check Service default/web: Fails (status 503, not 200 to 399)\n" in shown(resource, "r1")
    assert "  Check Service default/web: Passes\n" in shown(resource, "r2")


def test_reported_texts_cannot_control_the_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    """The status contains texts from the nodes."""
    occupied = problem("Address", "192.168.0.123/24/eth0", "Occupied", message="\x1b[2J")
    resource = two(None, ("Standby", occupied), "Standby")
    monkeypatch.setattr(Kubectl, "clusters", lambda *_: ([resource], []))
    text = CliRunner().invoke(app, ["status", "--api"]).stdout
    assert "\\x1b[2J" in text
    assert "\x1b" not in text


@pytest.mark.parametrize(
    ("args", "shown", "code"),
    [
        (("show", "status"), "=== Status report ===\n\n  Primary r1: Active\n", 1),
        (("watch", "--once"), "edge/cluster  r1     7 ", 0),
        (("status", "edge/cluster"), "Primary r1: Active", 0),
    ],
)
def test_invalid_cluster_does_not_hide_the_others(
    args: tuple[str, ...], shown: str, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The API server accepts some errors that only the operator finds, such as one address in two groups."""
    good = manifest([spec("r1", "r2")], groups=[record("r1")], nodes=[entry("r1", "Owner", "r1")])
    bad = manifest([spec("r1", "r2"), spec("r1", "r2", name="lan")], name="bad")
    monkeypatch.setattr(Kubectl, "get", lambda *_: {"items": [bad, good]})
    result = CliRunner().invoke(app, [*args, "--api"])
    assert shown in result.stdout
    assert result.exit_code == code
    assert ("spec.groups[1].services[0]" in result.output) is (args != ("status", "edge/cluster"))


@pytest.mark.parametrize("command", ["status", "show cluster status", "status edge/cluster -o json", "watch --once"])
def test_cluster_that_runs_is_shown_after_an_invalid_edit(command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    edited = manifest(
        [spec("r1", "r2"), spec("r1", "r3", name="added")],
        groups=[record("r2", addresses=["192.168.0.123/24/eth0"], services=["ipsec.service"])],
        nodes=[entry("r1", "Standby", "r2"), entry("r2", "Owner", "r2")],
        conditions=[condition("Accepted", "False", "InvalidSpec", "spec.groups[1].services[0]")],
    )
    monkeypatch.setattr(Kubectl, "get", lambda *_: {"items": [edited]})
    result = CliRunner().invoke(app, [*command.split(), "--api"])
    assert result.exit_code == 0
    assert all(value in result.stdout for value in ("r1", "r2", "spec.groups[1].services[0]"))
    assert "r3" not in result.stdout


def test_reason_why_no_member_claims_a_group() -> None:
    blocked = problem("Quorum", "", "Missing", message="too few votes", effect="BlocksTakeover")
    assert "    Active on no node: too few votes\n" in shown(two(None, ("Standby", blocked), "Standby"))


def test_only_the_refused_route_is_shown_as_missing() -> None:
    routes = [{"to": "0.0.0.0/0", "via": "192.168.0.1", "metric": metric} for metric in (1, 10)]
    good, bad = (f"route 0.0.0.0/0 via 192.168.0.1 metric {metric}" for metric in (1, 10))
    refused = problem("Routing", bad, "Refused", group="cluster", message="File exists")
    assert f"    with {good}\n    wants {bad}\n" in shown(two("r1", ("Owner", refused), "Standby", routes=routes))
