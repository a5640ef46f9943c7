"""One bad input stops nothing else: the operator's process with a real API server."""

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from vyos_api import names
from vyos_operator.kube.kube_client import MERGE

from .. import harness
from ..harness import CLUSTERS, Api, Json, Make, spec, until
from ..status_entries import NODE_ENTRIES, YEAR_ZERO

pytestmark = pytest.mark.apiserver


@pytest.fixture(scope="module", autouse=True)
def _operator(account: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Run an operator that wants to label Nodes, and may not."""
    with harness.operator(account, tmp_path_factory.mktemp("operator"), OWNER_LABELS="true"):
        yield


def test_no_status_entry_stops_the_conditions_or_a_change_of_the_secret(api: Api, make: Make) -> None:
    make("hostile")
    path = f"{CLUSTERS}/hostile"
    api.says("hostile", "Accepted", "True", "Accepted")
    numbers = itertools.count(2)

    @settings(max_examples=10, phases=(Phase.explicit, Phase.generate))
    @given(entry=NODE_ENTRIES, node=st.sampled_from(("node2", "node3")))
    @example(entry={"takenOver": {"services": "", "since": YEAR_ZERO}}, node="node3")
    @example(entry={"takenOver": {"services": "", "since": YEAR_ZERO}}, node="node2")
    @example(entry={"groups": [], "deviations": [{"kind": "\N{FIRE}", "state": "\0\x7f\x85\uffff"}]}, node="node2")
    def change_secret(entry: Json, node: str) -> None:
        new_key = next(numbers)

        def confirm_keys() -> bool:
            """Write the entry, and do the members' part of the change. Returns whether that has ended."""
            keys = api.key_numbers("hostile")
            (send_key,) = (number for number, use in keys.items() if use == "send")
            entries: dict[str, Json] = {"node1": {"groups": []}, "node2": {"groups": []}, node: dict(entry)}
            for member in ("node1", "node2"):
                entries[member] |= {"sendKey": send_key, "acceptKeys": list(keys)}
            nodes = [fields | {"name": name} for name, fields in entries.items()]
            api.request("PATCH", f"{path}/status", {"status": {"nodes": nodes}}, MERGE)
            return list(keys) == [new_key]

        confirm_keys()
        secret = {"secretKeyRef": None, "value": f"{harness.SECRET} {new_key}"}
        api.request("PATCH", path, {"spec": {"preSharedSecret": secret}}, MERGE)
        until(confirm_keys, "the new key")
        api.says("hostile", "Accepted", "True", "Accepted")

    change_secret()


@pytest.mark.threat("AGENT-14")
def test_entry_of_a_removed_node_is_removed_whichever_field_manager_has_it(api: Api, make: Make) -> None:
    make("trapped").rests("node1", "node2")
    entries = api.cluster("trapped")["status"]["nodes"]
    (of_node2,) = (entry for entry in entries if entry["name"] == "node2")
    trap = harness.cluster("trapped", {}) | {"status": {"nodes": [of_node2, {"name": "node3"}]}}
    del trap["spec"]
    api.apply(f"{CLUSTERS}/trapped/status", trap, names.node_manager("node2"))
    until(lambda: api.cluster("trapped")["status"]["nodes"] == entries, "only the members' entries to remain")

    make("trapped", spec(nodes=("node1", "node3")))
    until(lambda: len(api.cluster("trapped")["status"]["nodes"]) == 1, "the entry of node2 to be pruned")


def test_last_accepted_configuration_follows_a_cordon(api: Api, make: Make) -> None:
    make("cordon", spec(onCordon="Standby"))
    api.says("cordon", "Accepted", "True", "Accepted")
    make("cordon", spec(address="192.168.0.0/24/eth0"))
    api.says("cordon", "Ready", "False", "InvalidSpec")
    api.server.kubectl("cordon", "node1")
    try:
        until(lambda: api.config("cordon", "node1").get("standby"), "the cordon")
    finally:
        api.server.kubectl("uncordon", "node1")
    until(lambda: not api.config("cordon", "node1").get("standby"), "its end")


def test_denied_write_of_another_controller_shows_only_in_its_cluster(api: Api, make: Make) -> None:
    labeled = spec()
    labeled["groups"][0]["labelOwner"] = True
    for agents in (make("bystander", spec(address="192.168.0.124/24/eth0")), make("labeled", labeled)):
        agents.rests("node1", "node2")
        agents.owns("node1", "cluster", 1, "FirstClaim")
    assert "node1" in api.says("labeled", "Degraded", "True", "WriteDenied")
    api.says("bystander", "Ready", "True", "Healthy")
    make("labeled", spec())
    api.says("labeled", "Degraded", "False", "Healthy")
