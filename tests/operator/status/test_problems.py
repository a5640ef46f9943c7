"""Problems as sentences of a condition: the observer's message, with its groups and the field to correct."""

from __future__ import annotations

import pytest

from vyos_api.models import v1alpha1
from vyos_api.problem_kinds import ProblemKind
from vyos_api.status.problems import Problem, complete
from vyos_operator.controllers.cluster.status import problems, wording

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


@pytest.mark.parametrize(
    ("kind", "name", "field"),
    [
        ("Interface", "eth7", "spec.groups[0].services[0]"),
        ("Heartbeat", "eth1", "spec.interfaces[1]"),
        ("Monitor", "192.168.0.1", "spec.groups[0].monitors[0]"),
        ("Check", "web", "spec.groups[0].checks[0]"),
        ("Address", "10.0.0.9/24", "spec.groups[0].services[1]"),
        ("Service", "ssh.service", "spec.groups[0].services[2]"),
    ],
)
def test_sentence_names_the_field(kind: str, name: str, field: str) -> None:
    problem = Problem(kind, name, "Failed", "cluster", "message")
    assert problems.explain([problem], SPEC) == [f"Group cluster: message ({field})."]
    assert problems.explain([problem], None) == ["Group cluster: message."]


@pytest.mark.parametrize("kind", [*ProblemKind, "Future"])
def test_problem_with_an_unexpected_name_is_explained(kind: str) -> None:
    """An agent can write any text into its own status entry. The operator must continue to manage the cluster."""
    for name in ("", "x", "x: y", "check ", "/"):
        (sentence,) = problems.explain([complete(Problem(kind, name, "Failed"), "node1")], SPEC)
        assert "node1" in sentence


def test_link_local_address_is_identified_by_its_interface() -> None:
    groups = group(services=("fe80::1/64/eth0",)), group("two", services=("fe80::1/64/eth1",))
    occupied = Problem("Address", "fe80::1/64/eth1", "Occupied", "two", "message")
    (sentence,) = problems.explain([occupied], v1alpha1.parse(cluster(*groups)).spec)
    assert "spec.groups[1].services[0]" in sentence


def test_same_problem_of_several_groups_is_one_sentence() -> None:
    down = [Problem("Interface", "eth9", "Down", name, "message") for name in ("lan", "wan")]
    assert problems.explain(down, SPEC) == ["Group lan and wan: message."]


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


def test_long_list_of_problems_is_truncated() -> None:
    assert wording.sentences(["One.", "Two.", "One."]) == "One. Two."
    assert wording.sentences(f"{i}." for i in range(9)) == "0. 1. 2. 3. 4. 5. 6. 7. There is 1 more problem."
    assert wording.sentences(f"{i}." for i in range(10)).endswith("7. There are 2 more problems.")
