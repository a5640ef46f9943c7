"""Conversion of the agents' reports to the cluster's conditions and their messages.

A case has each member's *entry* in status.nodes, and the owner's *record* in status.groups. The usual group is named
"cluster". For example, `node_entry("node2", dead_for_s={"node1": 9}, cluster=("Standby", None))` says that node2 is a
standby of that group, sees no owner, and declared node1 dead 9 s ago. `owned("node1")` is a record that names node1.
"""

from typing import Any

import pytest

from vyos_agent.daemon.lan.address_probe import ProbeFailure
from vyos_api.condition_reasons import VerifiedReason

from ..worlds import (
    Golden,
    assert_available_and_degraded,
    carried_out,
    cluster,
    conditions,
    group,
    message,
    missed_peer,
    node_entry,
    owned,
    plan_for,
    reported,
    stated,
    world,
)

Json = dict[str, Any]
THREE = carried_out(world(cluster(group("cluster", "node1", "node2", "node3"))))
"""A cluster of three members whose ConfigMaps are written, before any member has reported."""
OWNER = node_entry("node1", cluster=("Owner", "node1"))
FEW_VOTES = stated("Quorum", "", "Missing", message="1 of 2 votes", effect="BlocksTakeover", reason="NoQuorum")
STANDBYS = (node_entry("node2", cluster=("Standby", "node1")), node_entry("node3", cluster=("Standby", "node1")))


def standby(node: str, owner: str | None = "node1", **more: Any) -> Json:
    return node_entry(node, cluster=("Standby", owner), **more)


@pytest.mark.parametrize(
    ("entries", "records", "available_and_degraded", "ready_members"),
    [
        pytest.param([], [], "False Pending, True MemberDown", "0/3", id="no member has reported"),
        pytest.param(
            [node_entry(n, cluster=("Listening", None)) for n in ("node1", "node2", "node3")],
            [],
            "False NoOwner, False Healthy",
            "0/3",
            id="all listen",
        ),
        pytest.param([OWNER, *STANDBYS], [owned("node1")], "True Available, False Healthy", "3/3", id="well"),
        pytest.param(
            [OWNER, STANDBYS[0]], [owned("node1")], "True Available, True MemberDown", "2/3", id="one has not reported"
        ),
        pytest.param(
            [
                OWNER,
                node_entry("node2", dead_for_s={"node1": 9}, cluster=("Owner", "node2")),
                standby("node3", "node2", dead_for_s={"node1": 9}),
            ],
            [owned("node2")],
            "True Available, True MemberDown",
            "2/3",
            id="taken over from a dead one",
        ),
        pytest.param(
            [OWNER, standby("node2", None, dead_for_s={"node1": 9}), standby("node3", None, dead_for_s={"node1": 9})],
            [owned("node1")],
            "False NoOwner, True MemberDown",
            "2/3",
            id="the owner is dead and no member has taken over",
        ),
        pytest.param(
            [standby("node1", None), standby("node2", None), standby("node3", None)],
            [owned("node1")],
            "False NoOwner, False Healthy",
            "3/3",
            id="the owner released the group",
        ),
        pytest.param(
            [standby("node2", None), standby("node3", None)],
            [owned("node1")],
            "False NoOwner, True MemberDown",
            "2/3",
            id="the owner's entry is gone",
        ),
        pytest.param(
            [
                node_entry("node1", cluster=("Standby", "node2")),
                node_entry("node2", cluster=("Owner", "node2")),
                standby("node3", "node2"),
            ],
            [owned("node1")],
            "False NoOwner, False Healthy",
            "3/3",
            id="the record is behind",
        ),
        pytest.param([OWNER, *STANDBYS], [], "False NoOwner, False Healthy", "3/3", id="no record yet"),
        pytest.param(
            [OWNER, standby("node2"), standby("node3", None)],
            [owned("node1")],
            "False Disagreement, False Healthy",
            "3/3",
            id="one does not see the owner",
        ),
        pytest.param(
            [OWNER, standby("node2"), node_entry("node3")],
            [owned("node1")],
            "False Disagreement, False Healthy",
            "2/3",
            id="one does not know the group yet",
        ),
        # Two owners that declared each other dead at about the same time are both alive, in a partitioned network.
        pytest.param(
            [
                node_entry("node1", dead_for_s={"node2": 9}, cluster=("Owner", "node1")),
                node_entry("node2", dead_for_s={"node1": 8}, cluster=("Owner", "node2")),
                standby("node3"),
            ],
            [owned("node1")],
            "False SplitBrain, True SplitBrain",
            "3/3",
            id="split brain",
        ),
        # If one report is much newer, only its author is alive. node2 has died since, and its entry stays behind.
        pytest.param(
            [
                node_entry("node1", dead_for_s={"node2": 10}, cluster=("Owner", "node1")),
                node_entry("node2", dead_for_s={"node1": 500}, cluster=("Owner", "node2")),
                standby("node3"),
            ],
            [owned("node1")],
            "True Available, True MemberDown",
            "2/3",
            id="no split brain: the last report of a dead owner",
        ),
        pytest.param(
            [node_entry("node1", cluster=("Giving", "node1")), *STANDBYS],
            [owned("node1")],
            "True Available, False Healthy",
            "3/3",
            id="in a handover",
        ),
        pytest.param(
            [OWNER, node_entry("node2", cluster=("Owner", "node2")), standby("node3", "node2")],
            [owned("node2")],
            "False Disagreement, False Healthy",
            "3/3",
            id="a minute after a handover, the previous owner has not reported",
        ),
        pytest.param(
            [OWNER, node_entry("node2", cluster=("Owner", "node2")), standby("node3")],
            [owned("node2", seconds=1)],
            "True Available, False Healthy",
            "3/3",
            id="just after a handover, only the new owner has reported",
        ),
        pytest.param(
            [OWNER, *STANDBYS],
            [owned("node2", seconds=1)],
            "True Available, False Healthy",
            "3/3",
            id="just after a handover, no member has reported",
        ),
        pytest.param(
            [
                node_entry(
                    "node1",
                    problems=(stated("Interface", "eth1", "Down", effect="RanksLower", reason="InterfaceDown"),),
                    cluster=("Owner", "node1"),
                ),
                *STANDBYS,
            ],
            [owned("node1")],
            "True Available, True InterfaceDown",
            "2/3",
            id="an interface is down",
        ),
        pytest.param(
            [
                node_entry(
                    "node1",
                    problems=(
                        stated("Interface", "eth1", "Down", effect="RanksLower", reason="InterfaceDown"),
                        stated("Monitor", "10.0.0.1", "Silent", effect="ImpairsService", reason="MonitorUnreachable"),
                    ),
                    cluster=("Owner", "node1"),
                ),
                *STANDBYS,
            ],
            [owned("node1")],
            "True Available, True Several",
            "2/3",
            id="several things",
        ),
        pytest.param(
            [node_entry("node1", problems=(("Clock", "wall", "Late"),), cluster=("Owner", "node1")), *STANDBYS],
            [owned("node1")],
            "True Available, True Other",
            "3/3",
            id="a kind that is not known here",
        ),
        pytest.param(
            [
                node_entry(
                    "node1",
                    problems=(
                        stated("Address", "10.0.0.9/24", "NoInterface", effect="RanksLower", reason="AddressFailed"),
                    ),
                    cluster=("Owner", "node1"),
                ),
                *STANDBYS,
            ],
            [owned("node1")],
            "True Available, True AddressFailed",
            "2/3",
            id="an address without its interface",
        ),
        pytest.param(
            [
                node_entry(
                    "node1",
                    problems=(
                        stated(
                            "Service",
                            "kubelet.service",
                            "NotAllowed",
                            group="cluster",
                            cause="a node needs it",
                            effect="ImpairsService",
                            reason="ServiceNotAllowed",
                        ),
                    ),
                    cluster=("Owner", "node1"),
                ),
                *STANDBYS,
            ],
            [owned("node1")],
            "True Available, True ServiceNotAllowed",
            "3/3",
            id="a host service that the node needs",
        ),
        pytest.param(
            [node_entry("node1", problems=(missed_peer("node2", "Unheard"),), cluster=("Owner", "node1")), *STANDBYS],
            [owned("node1")],
            "True Available, True PeerUnheard",
            "3/3",
            id="a living member is not heard by another",
        ),
        pytest.param(
            [
                node_entry(
                    "node1", problems=(("Link", "eth0", "Blocked", "", "", "node3"),), cluster=("Owner", "node1")
                ),
                STANDBYS[0],
            ],
            [owned("node1")],
            "True Available, True MemberDown",
            "2/3",
            id="the kernel of a member that is down still replies",
        ),
        pytest.param(
            [
                node_entry("node1", problems=(FEW_VOTES,), cluster=("Standby", None)),
                node_entry("node2", problems=(FEW_VOTES,), cluster=("Standby", None)),
            ],
            [owned("node1")],
            "False NoQuorum, True Several",
            "2/3",
            id="no side has a quorum",
        ),
        pytest.param(
            [
                node_entry("node1", cluster=("Owner", "node1")),
                node_entry("node2", problems=(FEW_VOTES,), cluster=("Standby", "node1")),
                standby("node3"),
            ],
            [owned("node1")],
            "True Available, True NoQuorum",
            "3/3",
            id="one side has a quorum",
        ),
    ],
)
def test_available_and_degraded_conditions(
    entries: list[Json], records: list[Json], available_and_degraded: str, ready_members: str, golden: Golden
) -> None:
    """A member counts as ready if it is alive, is an owner or a standby, and lacks no interface.

    Other problems, such as a missing quorum, do not change that count.
    """
    observed = reported(THREE, *entries, groups=tuple(records))
    done = assert_available_and_degraded(observed, available_and_degraded, golden)
    assert done.status is not None
    assert done.status["members"] == ready_members


ADDRESS = "192.168.0.123"


@pytest.mark.threat("LAN-15")
@pytest.mark.parametrize(
    ("entries", "records", "expected"),
    [
        pytest.param(
            [node_entry("node1", cluster=("Owner", "node1")), *STANDBYS],
            [owned("node1")],
            ("True", "Verified"),
            id="no member reports a problem",
        ),
        pytest.param(
            [
                node_entry("node1", cluster=("Owner", "node1")),
                node_entry(
                    "node2",
                    problems=(stated("Answer", ADDRESS, "NoAnswer", effect="RisksOutage", reason="NotVerified"),),
                    cluster=("Standby", "node1"),
                ),
                standby("node3"),
            ],
            [owned("node1")],
            ("False", "NoAnswer"),
            id="no answer",
        ),
        pytest.param(
            [
                node_entry(
                    "node1",
                    problems=(stated("Answer", ADDRESS, "TwoMACs", effect="RisksOutage", reason="NotVerified"),),
                    cluster=("Owner", "node1"),
                ),
                node_entry(
                    "node2",
                    problems=(stated("Answer", ADDRESS, "WrongMAC", effect="RisksOutage", reason="NotVerified"),),
                    cluster=("Standby", "node1"),
                ),
                standby("node3"),
            ],
            [owned("node1")],
            ("False", "TwoMACs"),
            id="a rival",
        ),
        pytest.param([*STANDBYS], [], ("Unknown", "NotChecked"), id="no owner"),
        pytest.param(
            [node_entry("node1", dead_for_s={"node2": 9, "node3": 9}, cluster=("Owner", "node1"))],
            [owned("node1")],
            ("Unknown", "NotChecked"),
            id="no other member",
        ),
    ],
)
def test_verified_condition(
    entries: list[Json], records: list[Json], expected: tuple[str, str], golden: Golden
) -> None:
    observed = reported(THREE, *entries, groups=tuple(records))
    observed.cluster["status"].pop("conditions", None)
    done = plan_for(observed)
    (condition,) = (c for c in (done.status or {})["conditions"] if c["type"] == "Verified")
    assert (condition["status"], condition["reason"]) == expected
    golden(message(done, "Verified"))
    assert "Answer" not in message(done, "Degraded"), "another machine's answers must not make the cluster Degraded"


def test_probe_results_of_agents_are_known() -> None:
    assert {str(a) for a in ProbeFailure} <= {str(r) for r in VerifiedReason}


@pytest.mark.parametrize(
    ("generations", "expected"),
    [
        ((3, 3, 3), ("True", "Programmed")),
        ((3, 2, None), ("False", "Pending")),
        ((3, 0, 3), ("False", "Pending")),
    ],
)
def test_programmed_condition(generations: tuple[int | None, ...], expected: tuple[str, str], golden: Golden) -> None:
    entries = [
        node_entry(f"node{i}", g, cluster=("Standby", None)) for i, g in enumerate(generations, 1) if g is not None
    ]
    observed = reported(THREE, *entries)
    observed.cluster["status"].pop("conditions", None)
    done = plan_for(observed)
    assert conditions(done)["Programmed"] == expected
    golden(message(done, "Programmed"))


@pytest.mark.parametrize(("moved_ago_s", "requeue_s"), [(-1, 10), (9, 10), (10, None), (-3600, None)])
def test_members_have_a_limited_time_to_report_a_move(moved_ago_s: int, requeue_s: float | None) -> None:
    """The clock of the new owner may differ from that of the operator."""
    assert plan_for(reported(THREE, OWNER, groups=(owned("node1", seconds=moved_ago_s),))).requeue_s == requeue_s


@pytest.mark.parametrize(
    ("name", "field"),
    [
        ("192.168.0.123/24/eth0", "services[0]"),
        ("route 0.0.0.0/0 via 10.0.0.1", "routes[0]"),
        ("check up", "checks[0]"),
    ],
)
def test_deferred_edit_names_its_field(name: str, field: str) -> None:
    more = {"routes": [{"to": "0.0.0.0/0", "via": "10.0.0.1"}], "checks": [{"name": "up", "link": {"interface": "e"}}]}
    entry = node_entry(
        "node2",
        problems=(stated("Configuration", name, "Deferred", group="cluster", message="why", effect="ImpairsService"),),
    )
    done = plan_for(reported(carried_out(world(cluster(group() | more))), OWNER, entry))
    assert conditions(done)["Programmed"] == ("False", "Deferred")
    assert f"spec.groups[0].{field}" in message(done, "Programmed")


def test_agent_that_refuses_the_configuration(golden: Golden) -> None:
    rejection = stated(
        "Configuration", "", "Refused", message="generation 3: groups[0].members: node1 twice", effect="ImpairsService"
    )
    done = plan_for(reported(THREE, OWNER, node_entry("node2", 2, problems=(rejection,)), groups=(owned("node1"),)))
    assert conditions(done)["Programmed"] == ("False", "Refused")
    golden(message(done, "Programmed"))
    assert conditions(done)["Degraded"] == ("True", "MemberDown"), (
        "the reason must be that node3 is silent, because a rejection does not make the cluster Degraded"
    )


def test_owners_column_is_truncated() -> None:
    groups = [group(f"g{i}", services=(f"10.0.0.{i + 1}/8/eth0",)) for i in range(32)]
    entries = tuple(owned("node1", f"g{i}") for i in range(32))
    owner = node_entry("node1", **{f"g{i}": ("Owner", "node1") for i in range(32)})
    few = plan_for(reported(world(cluster(*groups[:2])), owner, groups=entries[:2])).status
    many = plan_for(reported(world(cluster(*groups)), owner, groups=entries)).status
    assert few is not None
    assert many is not None
    assert few["owners"] == "g0=node1,g1=node1"
    assert many["owners"].endswith("...")
    assert len(many["owners"]) == 256
    assert "owners" not in (plan_for(world()).status or {})


def test_message_names_only_the_first_members(golden: Golden) -> None:
    members = tuple(f"node{i:02}" for i in range(20))
    done = plan_for(world(cluster(group("cluster", *members)), nodes=frozenset(members)))
    golden(message(done, "Degraded"))
