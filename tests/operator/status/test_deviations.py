"""Conversion of agents' deviations to sentences that state the cause first, then the field or place to correct."""

from __future__ import annotations

import pytest

from vyos_api.agent.node_config_render import render
from vyos_api.models import v1alpha1
from vyos_operator.status import deviations, wording
from vyos_operator.status.deviations import Reported

from ..worlds import cluster, group

WEB = {"name": "web", "tcp": {"port": 80}}
SPEC = v1alpha1.parse(
    cluster(
        {
            **group(services=("192.168.0.123/24/eth7", "10.0.0.9/24", "ssh")),
            "monitors": ["192.168.0.1"],
            "checks": [WEB],
        },
        interfaces=["eth0", "eth1"],
    )
).spec
SERVICE = "spec.groups[0].services"


@pytest.mark.parametrize(
    ("reported", "sentence"),
    [
        (
            Reported("node1", "Interface", "eth7", "Missing"),
            f"eth7 does not exist on node1: correct {SERVICE}[0], or create the interface.",
        ),
        (
            Reported("node1", "Interface", "eth1", "Down"),
            "eth1 is down on node1: connect it and set it up, or correct spec.interfaces[1].",
        ),
        (
            Reported("node1", "Heartbeat", "eth1", "NoAddress"),
            "eth1 on node1 has no address of the same IP version as spec.mcastGroup 239.251.252.253: add an address to "
            "the interface, or change spec.mcastGroup.",
        ),
        (
            Reported("node1", "Heartbeat", "eth1", "Refused", cause="EPERM"),
            "The kernel refuses heartbeats on eth1 of node1 (EPERM): check the firewall and the agent's log there.",
        ),
        (
            Reported("node1", "Heartbeat", "", "Refused"),
            "The kernel refuses heartbeats of node1: check the firewall and the agent's log there.",
        ),
        (
            Reported("node1", "Monitor", "192.168.0.1", "Unreachable"),
            "Monitor 192.168.0.1 does not answer node1: check it and the route to it, or correct "
            "spec.groups[0].monitors[0].",
        ),
        (
            Reported("node1", "Check", "web", "Failed", group="cluster", message="port 80: Connection refused"),
            "Health check web of group cluster fails on node1 (port 80: Connection refused): correct this there, or "
            "change spec.groups[0].checks[0].",
        ),
        (
            Reported(
                "node1", "Check", "Service default/web", "Failed", group="cluster", message="status 503, not 200 to 399"
            ),
            "Service default/web has no ready pod on node1: run one there, or set its externalTrafficPolicy to "
            "Cluster.",
        ),
        (
            Reported(
                "node1",
                "Check",
                "Service default/web",
                "Failed",
                group="cluster",
                message="port 30001: Connection refused",
            ),
            "Service default/web cannot be checked on node1 (port 30001: Connection refused): check whether kube-proxy "
            "runs there.",
        ),
        (
            Reported("node1", "Address", "10.0.0.9/24", "NoInterface"),
            f"No interface of node1 is in the subnet of 10.0.0.9/24: add the interface's name to {SERVICE}[1].",
        ),
        (
            Reported("node1", "Address", "192.168.0.123/24/eth7", "Failed"),
            "node1 cannot add 192.168.0.123/24/eth7: the log of the agent's heartbeat container there gives the "
            "reason.",
        ),
        (
            Reported(
                "node1",
                "Service",
                "ssh.service",
                "NotAllowed",
                group="cluster",
                cause="it is not in the list of allowed units",
            ),
            "ssh.service of group cluster is neither started nor stopped on node1, because it is not in the list of "
            f"allowed units: remove {SERVICE}[2], or allow the unit in agents.hostServices.allow of the chart.",
        ),
        (
            Reported("node1", "Service", "", "Absent", group="cluster", message="ssh.service does not exist"),
            "A host service of group cluster failed on node1 (ssh.service does not exist): check it there with "
            "systemctl status.",
        ),
        (
            Reported("node1", "Quorum", "", "Missing", message="1 of 2 votes"),
            "node1 must not own a group with 1 of 2 votes: restore the network between the members, or start those "
            "that are down.",
        ),
        (
            Reported("node1", "Fence", "", "Failed", message="nft: not found"),
            "The nftables fence failed on node1 (nft: not found): correct this there, or change spec.fence.",
        ),
    ],
)
def test_deviation_is_explained_with_cause_and_fix(reported: Reported, sentence: str) -> None:
    assert deviations.explain([reported], SPEC) == [sentence]


@pytest.mark.parametrize("kind", ["Address", "Check"])
@pytest.mark.parametrize("state", ["Failed", "InUse", "NoInterface", "Occupied"])
@pytest.mark.parametrize("name", ["", "x", "x: y"])
def test_deviation_with_an_unexpected_name_is_explained(kind: str, state: str, name: str) -> None:
    """An agent can write any text into its own status entry. The operator must continue to manage the cluster."""
    (sentence,) = deviations.explain([Reported("node1", kind, name, state)], SPEC)
    assert "node1" in sentence


def test_link_local_address_is_identified_by_its_interface() -> None:
    found = v1alpha1.parse(cluster(group(services=("fe80::1/64/eth0",)), group("two", services=("fe80::1/64/eth1",))))
    reported = Reported("node1", "Address", "fe80::1/64/eth1", "Occupied", cause="eth1")
    (sentence,) = deviations.explain([reported], found.spec)
    assert sentence.endswith("remove it there, or remove spec.groups[1].services[0].")
    groups = render(found, "node1").groups
    assert [bool(deviations.occupied_addresses(each, [reported])) for each in groups] == [False, True]


def test_equal_deviations_of_several_members_are_merged() -> None:
    found = [Reported(node, "Interface", "eth7", "Missing") for node in ("node1", "node2", "node3")]
    (sentence,) = deviations.explain(found, SPEC)
    assert sentence.startswith("eth7 does not exist on node1, node2 and node3: ")


def test_deviation_without_a_readable_spec_names_the_list() -> None:
    (sentence,) = deviations.explain([Reported("node1", "Interface", "eth7", "Missing")], None)
    assert "correct spec.interfaces, or" in sentence


@pytest.mark.parametrize(
    ("count", "text"),
    [
        (0, ""),
        (1, "n0"),
        (2, "n0 and n1"),
        (8, "n0, n1, n2, n3, n4, n5, n6 and n7"),
        (10, "n0, n1, n2, n3, n4, n5, n6, n7 and 2 more"),
    ],
)
def test_lists_of_names(count: int, text: str) -> None:
    assert wording.names(f"n{i}" for i in range(count)) == text


def test_long_list_of_deviations_is_truncated() -> None:
    assert wording.sentences(["One.", "Two.", "One."]) == "One. Two."
    assert wording.sentences(f"{i}." for i in range(9)) == "0. 1. 2. 3. 4. 5. 6. 7. There is 1 more problem."
    assert wording.sentences(f"{i}." for i in range(10)).endswith("7. There are 2 more problems.")
