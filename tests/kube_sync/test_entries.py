"""Conversion of the daemon's report to status entries."""

import dataclasses
import json
from typing import Any

import msgspec
import pytest

from kube_sync import fakes
from vyos_agent.daemon.config import configure_request
from vyos_agent.kube_sync import desired
from vyos_agent.kube_sync.status import status_entries
from vyos_agent.kube_sync.status.status_entries import RecordedClaim
from vyos_api import __version__, limits
from vyos_api.agent.control_protocol import ClusterReport, Count, GroupReport, Refusal, Report, Votes
from vyos_api.models.status import GroupRecord, NodeStatus
from vyos_api.states import OWNING
from vyos_api.status.problems import Problem

PUBLIC_KEY = "A" * 43 + "="
SINCE_MS = 1_790_000_000_999
SINCE = "2026-09-21T14:13:20Z"
OWNER = GroupReport("g1", "Owner", "node1", 7, SINCE_MS, "PeerDead", ("192.168.0.123/24/eth0",), ())
STANDBY = GroupReport("g1", "Standby", "node2", 7, SINCE_MS, None, (), ())
EMPTY = status_entries.NodeView("uid-1", False, frozenset({"node1", "node2"}), {}, None, "1")


def cluster(*groups: GroupReport, **change: Any) -> ClusterReport:
    made = ClusterReport("edge", "uid-1", 3, groups, Count(1, 1), Count(0, 0), Count(1, 1), ())
    return msgspec.structs.replace(made, **change)


def whole(*clusters: ClusterReport, refused: tuple[Refusal, ...] = ()) -> Report:
    return Report(1, "node1", __version__, "abc", clusters, refused)


def entries_for(
    what: ClusterReport, shown: status_entries.NodeView = EMPTY, refused: tuple[Refusal, ...] = ()
) -> dict[str, Any]:
    return {
        e.manager: e.value
        for e in status_entries.entries("node1", PUBLIC_KEY, whole(what, refused=refused), what, shown)
    }


def showing(owner: str, epoch: int) -> status_entries.NodeView:
    return dataclasses.replace(EMPTY, groups={"g1": {"name": "g1", "owner": owner, "epoch": epoch}})


def test_owner_writes_group_and_node_entries() -> None:
    assert entries_for(cluster(OWNER)) == {
        "vyos-cluster-group-g1": {
            "name": "g1",
            "owner": "node1",
            "epoch": 7,
            "since": SINCE,
            "reason": "PeerDead",
            "addresses": ["192.168.0.123/24/eth0"],
            "services": [],
        },
        "vyos-cluster-node-node1": {
            "name": "node1",
            "configGeneration": 3,
            "agentVersion": __version__,
            "renewsLease": True,
            "publicKey": PUBLIC_KEY,
            "groups": [{"name": "g1", "state": "Owner", "owner": "node1"}],
            "peers": "1/1",
            "monitors": "0/0",
            "interfaces": "1/1",
            "deviations": [],
        },
    }


def test_standby_writes_only_its_node_entry() -> None:
    assert list(entries_for(cluster(STANDBY))) == ["vyos-cluster-node-node1"]


def test_group_without_an_owner_is_omitted() -> None:
    alone = msgspec.structs.replace(STANDBY, state="Listening", owner=None, epoch=None)
    assert entries_for(cluster(alone))["vyos-cluster-node-node1"]["groups"] == [{"name": "g1", "state": "Listening"}]


def test_problem_has_only_the_fields_that_apply() -> None:
    check = Problem("Check", "web", "Failed", "g1", "port 80: Connection refused", since_ms=SINCE_MS)
    in_use = Problem("Address", "10.0.0.9/24/eth0", "InUse", cause="02:00:00:00:00:99", since_ms=SINCE_MS)
    assert entries_for(cluster(problems=(check, in_use)))["vyos-cluster-node-node1"]["deviations"] == [
        {"kind": "Check", "group": "g1", "name": "web", "state": "Failed", "message": check.message, "since": SINCE},
        {"kind": "Address", "name": in_use.name, "state": "InUse", "cause": in_use.cause, "since": SINCE},
    ]


def test_entries_match_the_schema() -> None:
    dead = Problem("Peer", "node2", "Dead", since_ms=SINCE_MS)
    made = entries_for(cluster(OWNER, problems=(dead,)), refused=(Refusal("edge", 4, "no"),))
    GroupRecord.model_validate(made["vyos-cluster-group-g1"])
    assert NodeStatus.model_validate(made["vyos-cluster-node-node1"]).config_generation == 3


def test_node_without_checks_does_not_report_them() -> None:
    assert "checks" not in entries_for(cluster(OWNER))["vyos-cluster-node-node1"]
    assert entries_for(cluster(OWNER, checks=Count(1, 2)))["vyos-cluster-node-node1"]["checks"] == "1/2"


def test_votes_are_reported_only_with_a_quorum_rule() -> None:
    assert "quorum" not in entries_for(cluster(OWNER))["vyos-cluster-node-node1"]
    for votes, entry in (
        (Votes(2, 2, "Granted"), {"votes": 2, "needed": 2, "witness": "Granted"}),
        (Votes(2, 2, None), {"votes": 2, "needed": 2}),
    ):
        made = entries_for(cluster(OWNER, votes=votes))["vyos-cluster-node-node1"]
        assert made["quorum"] == entry
        NodeStatus.model_validate(made)


@pytest.mark.parametrize("state", sorted(OWNING))
def test_every_owning_state_writes_the_group_entry(state: str) -> None:
    assert "vyos-cluster-group-g1" in entries_for(cluster(msgspec.structs.replace(OWNER, state=state)))


@pytest.mark.parametrize("state", ["Listening", "Standby", "Yielding"])
def test_other_states_do_not_write_the_group_entry(state: str) -> None:
    assert "vyos-cluster-group-g1" not in entries_for(cluster(msgspec.structs.replace(OWNER, state=state)))


@pytest.mark.parametrize(
    ("owner", "epoch", "written", "claims"),
    [
        pytest.param("node2", 6, 7, {}, id="takeover"),
        pytest.param("node1", 7, 7, {}, id="still mine"),
        pytest.param("node1", 6, 7, {}, id="taken again"),
        pytest.param("node2", 9, None, {"g1": RecordedClaim(9, "node2")}, id="the other one is ahead"),
        pytest.param("node1", 9, None, {"g1": RecordedClaim(9, "node1")}, id="this one's disk is behind"),
        pytest.param("node2", 7, None, {"g1": RecordedClaim(7, "node2")}, id="two claimed the same epoch"),
    ],
)
def test_written_epoch_is_never_lowered(
    owner: str, epoch: int, written: int | None, claims: dict[str, RecordedClaim]
) -> None:
    made = entries_for(cluster(OWNER), showing(owner, epoch)).get("vyos-cluster-group-g1", {})
    assert made.get("epoch") == written
    assert status_entries.unknown_claims("node1", cluster(OWNER), showing(owner, epoch)) == claims


def test_much_higher_epoch_is_written_in_steps_that_the_policy_allows() -> None:
    ahead = msgspec.structs.replace(OWNER, epoch=2500)
    assert entries_for(cluster(ahead), showing("node2", 7))["vyos-cluster-group-g1"]["epoch"] == 1007
    assert entries_for(cluster(ahead), showing("node1", 1007))["vyos-cluster-group-g1"]["epoch"] == 2007
    assert entries_for(cluster(ahead), showing("node1", 2007))["vyos-cluster-group-g1"]["epoch"] == 2500
    assert entries_for(cluster(ahead))["vyos-cluster-group-g1"]["epoch"] == 1000, (
        "the first entry must also stay within the policy's step"
    )
    assert entries_for(cluster(ahead), showing("node1", 1000))["vyos-cluster-group-g1"]["epoch"] == 2000


@pytest.mark.threat("AGENT-4")
@pytest.mark.parametrize(
    ("shown", "hint"),
    [
        pytest.param(showing("node2", limits.EPOCH_MAX - 1), limits.EPOCH_MAX - 1, id="as high as can be gone over"),
        pytest.param(showing("node2", limits.EPOCH_MAX), limits.EPOCH_MAX, id="the last one"),
        pytest.param(showing("node2", limits.EPOCH_MAX + 1), limits.EPOCH_MAX, id="what an older schema let through"),
    ],
)
def test_epochs_above_the_daemons_maximum_are_not_sent(shown: status_entries.NodeView, hint: int) -> None:
    """kube-sync sends no epoch above the daemon's maximum. The daemon would refuse the entry with the whole cluster."""
    claims = status_entries.unknown_claims("node1", cluster(OWNER), shown)
    assert claims == {"g1": RecordedClaim(hint, "node2")}
    request = desired.configure_fields((fakes.entry(fakes.config(), fakes.keys()),), {"edge": claims})
    assert configure_request.read(request["clusters"], "node1").rejected == ()


def test_maximum_epoch_is_not_exceeded() -> None:
    last = msgspec.structs.replace(OWNER, epoch=limits.EPOCH_MAX)
    claims = status_entries.unknown_claims("node1", cluster(last), showing("node2", limits.EPOCH_MAX))
    assert claims == {"g1": RecordedClaim(limits.EPOCH_MAX, "node2")}


@pytest.mark.parametrize(
    ("group", "claimed"),
    [
        pytest.param(STANDBY, [], id="known"),
        pytest.param(msgspec.structs.replace(STANDBY, epoch=6), [7], id="behind"),
        pytest.param(msgspec.structs.replace(STANDBY, owner=None, epoch=None), [7], id="unknown"),
        pytest.param(None, [7], id="not reported yet"),
    ],
)
def test_unknown_claims_are_sent_to_a_standby(group: GroupReport | None, claimed: list[int]) -> None:
    reported = cluster(group) if group else None
    unknown = status_entries.unknown_claims("node1", reported, showing("node2", 7))
    assert list(unknown.items()) == [("g1", RecordedClaim(epoch, "node2")) for epoch in claimed]


def test_refused_configuration_is_reported() -> None:
    refused = (Refusal("edge", 4, "groups[0]: " + "x" * 300), Refusal("lab", 1, "other"))
    (problem,) = entries_for(cluster(), refused=refused)["vyos-cluster-node-node1"]["deviations"]
    assert (problem["kind"], problem["state"]) == ("Configuration", "Refused")
    assert "generation 4: groups[0]: xxx" in problem["message"]
    assert len(problem["message"]) == limits.PROBLEM_TEXT


def test_cluster_that_never_ran_has_no_generation() -> None:
    unserved = ClusterReport.not_running("edge", "uid-1")
    made = entries_for(unserved, refused=(Refusal("edge", 1, "no"),))["vyos-cluster-node-node1"]
    assert "configGeneration" not in made
    assert len(made["deviations"]) == 1


def test_number_of_problems_is_limited() -> None:
    many = tuple(Problem("Peer", f"n{i}", "Dead", since_ms=SINCE_MS) for i in range(limits.PROBLEMS + 1))
    made = entries_for(cluster(problems=many))["vyos-cluster-node-node1"]
    assert len(made["deviations"]) == limits.PROBLEMS


LONG = "ü" * 300
ADDRESSES = tuple(f"10.0.0.{n}/24/{link}" for link in ("eth1", "eth0") for n in range(limits.SERVICES))
LONGEST = Problem(LONG, LONG, LONG, LONG, LONG, LONG, SINCE_MS)


@pytest.mark.parametrize(
    "report",
    [
        pytest.param(cluster(msgspec.structs.replace(OWNER, addresses=ADDRESSES)), id="relocated addresses"),
        pytest.param(
            cluster(msgspec.structs.replace(OWNER, services=("x" * limits.SERVICE_TEXT + ".service",))),
            id="the longest unit of a spec, with its type",
        ),
        pytest.param(
            cluster(*(msgspec.structs.replace(STANDBY, name=f"g{n}") for n in range(2 * limits.GROUPS))),
            id="removed groups that are not released yet",
        ),
        pytest.param(
            cluster(
                msgspec.structs.replace(OWNER, reason=LONG, addresses=(LONG,), services=(LONG,) * 99),
                GroupReport(LONG, LONG, LONG, None, SINCE_MS, None, (), ()),
                problems=(LONGEST,) * 999,
                votes=Votes(1, 2, LONG),
            ),
            id="everything too long",
        ),
    ],
)
def test_entries_stay_within_the_limits_of_the_schema(report: ClusterReport) -> None:
    for entry in status_entries.entries("node1", PUBLIC_KEY, whole(report), report, EMPTY):
        (GroupRecord if entry.field == "groups" else NodeStatus).model_validate(entry.value)


def test_problems_of_all_members_fit_into_one_object() -> None:
    members = [f"node{n}" for n in range(limits.MEMBERS)]
    dead = [Problem("Peer", name, "Dead", since_ms=SINCE_MS) for name in members[1:]]
    view = dataclasses.replace(EMPTY, members=frozenset(members))
    made = entries_for(cluster(problems=(*dead, *[LONGEST] * 99)), view)["vyos-cluster-node-node1"]["deviations"]
    assert len(json.dumps(made, ensure_ascii=False, separators=(",", ":")).encode()) * len(members) <= 1024 * 1024
    assert [d["name"] for d in made if d["kind"] == "Peer"] == members[1:], "they determine which members are alive"


def test_view_of_a_resource() -> None:
    seen = status_entries.view(
        {
            "metadata": {"uid": "u", "resourceVersion": "5", "deletionTimestamp": SINCE},
            "spec": {"groups": [{"name": "g1", "primary": "a", "secondaries": ["b", "c"]}]},
            "status": {"groups": [{"name": "g1", "epoch": 1}], "nodes": [{"name": "a"}, {"name": "b", "peers": "1/2"}]},
        },
        "b",
    )
    assert seen == status_entries.NodeView(
        "u", True, frozenset("abc"), {"g1": {"name": "g1", "epoch": 1}}, {"name": "b", "peers": "1/2"}, "5"
    )
    seen = status_entries.view({"metadata": {"uid": "u", "resourceVersion": "5"}}, "b")
    assert seen == status_entries.NodeView("u", False, frozenset(), {}, None, "5")


def test_server_side_apply_document() -> None:
    entry = status_entries.entries("node1", PUBLIC_KEY, whole(), cluster(), EMPTY)[0]
    assert entry.document("edge", "5") == {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": "edge"},
        "status": {"nodes": [entry.value]},
    }


@pytest.mark.parametrize(
    ("fact_length", "ending"),
    [
        (200, ": run one, or run two; run three"),
        (230, ": run one, or run two"),
        (240, ": run one"),
        (250, "x"),
        (300, "x..."),
    ],
)
def test_long_message_ends_with_a_whole_clause(fact_length: int, ending: str) -> None:
    problem = Problem("Check", "app", "Failed", fact="x" * fact_length, advice="run one, or run two; run three")
    (entry,) = entries_for(msgspec.structs.replace(cluster(), problems=(problem,)))["vyos-cluster-node-node1"][
        "deviations"
    ]
    assert entry["message"].endswith(ending)
    assert len(entry["message"]) <= limits.PROBLEM_TEXT
