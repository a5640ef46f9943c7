"""The control plane configures the routers and does nothing else to them. They continue without it."""

from __future__ import annotations

import functools
import subprocess
import sys
import time
from pathlib import Path

import pytest
import yaml

from e2e.watch import Holders
from testbed import layout
from testbed.machines import network, nodes
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, OPERATORS, ROOT, Product, group, manifest
from testbed.shell import TestbedError
from vyos_api import names

pytestmark = pytest.mark.e2e

SHARED, SECOND = "192.168.0.123", "192.168.0.124"
DEAD_MS = 3000
PAIR = ("node1", "node2")


def pair(name: str, *addresses: str) -> dict[str, object]:
    return manifest(name, group("g", PAIR, *(f"{a}/24/eth0" for a in addresses)))


def test_failover_without_api_server_updates_status_afterwards(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(pair("outage", SHARED)) as name:
        testbed.fault.api_stop()
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            time.sleep(1)
            testbed.fault.power_off("node1")
            testbed.wait_holder(SHARED, 10, other_than="node1")
            time.sleep(1)
        assert probe.longest_gap_ms <= DEAD_MS + 1000, probe
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
        testbed.fault.api_start()
        testbed.wait(testbed.api.ready, 30, "the API server")
        product.wait_owner(name, "g", "node2", 30)


@pytest.mark.e2e_long
def test_agent_starts_from_saved_configuration_without_api_server(product: Product, holders: Holders) -> None:
    """An agent that starts without the API server uses the configuration that it saved on the node's disk."""
    testbed = product.testbed
    with product.cluster(pair("kept", SHARED)):
        testbed.fault.api_stop()
        before = nodes.container("node2", "heartbeat")
        testbed.fault.kill("node2", "heartbeat")
        testbed.wait(lambda: has_restarted("node2", before), 60, "the kubelet to start heartbeat again")
        time.sleep(
            2 * DEAD_MS / 1000
        )  # the agent cannot be queried without the API server; by then it must have heard node1
        holders.watch(SHARED)
        testbed.fault.power_off("node1")
        testbed.wait_holder(SHARED, 10, other_than="node1")
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)


def test_adding_an_address_does_not_interrupt_existing_ones(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(pair("edit", SHARED)) as name:
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            product.apply(pair("edit", SHARED, SECOND))
            assert testbed.wait_holder(SECOND, 30) == "node1"
            product.wait_condition(name, "Programmed")
            time.sleep(1)
        assert probe.lost == 0, probe
        assert holders.history(SHARED) == ["0 ms: node1"]
        product.apply(pair("edit", SHARED))
        testbed.wait(lambda: not testbed.holders(SECOND), 30, f"{SECOND} to go")
        assert testbed.holders(SHARED) == {"node1"}


def test_deleting_a_cluster_removes_its_addresses_and_objects(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(pair("deleted", SHARED)) as name:
        children = ("configmaps,secrets", f"-n{AGENTS_NAMESPACE}", "-lcluster.vyos.io/cluster=deleted")
        assert len(testbed.get(*children)["items"]) == 3  # a configuration for each member, and the key
        product.delete(name)
        testbed.wait(lambda: not testbed.holders(SHARED), 30, f"{SHARED} to go")
        testbed.wait(lambda: not testbed.get(*children)["items"], 30, "its objects to go")
        for node in PAIR:
            product.wait_no_clusters(node)


def test_operator_restores_deleted_objects_without_moving_groups(product: Product, holders: Holders) -> None:
    """The operator restores deleted configurations and keys. Meanwhile, the agents use the last valid ones."""
    testbed = product.testbed
    with product.cluster(pair("emptied", SHARED)) as name:
        children = ("configmaps,secrets", f"-n{AGENTS_NAMESPACE}", f"-lcluster.vyos.io/cluster={name}")
        before, groups = contents(product, *children), product.status(name)["groups"]
        assert len(before) == 3
        moves = product.ask("node1", {"op": "history", "cluster": name})["clusters"][0]["moves"]
        assert [move["kind"] for move in moves] == ["Taken"]
        holders.watch(SHARED)
        with testbed.probe(SHARED) as probe:
            time.sleep(0.5)
            testbed.kubectl("delete", *children)
            testbed.wait(lambda: contents(product, *children) == before, 20, "the same objects to be back")
            time.sleep(DEAD_MS / 1000 + 1)  # a member without a configuration would be considered dead by now
        assert probe.lost == 0, probe
        assert holders.history(SHARED) == ["0 ms: node1"]
        assert product.status(name)["groups"] == groups, "the owner and epoch must not change"
        assert product.ask("node1", {"op": "history", "cluster": name})["clusters"][0]["moves"] == moves
        for kind in ("Programmed", "Available"):
            product.wait_condition(name, kind)
        product.wait_condition(name, "Degraded", "False")


def test_invalid_spec_keeps_previous_configuration(product: Product, holders: Holders) -> None:
    with product.cluster(pair("later", SHARED)) as name:
        holders.watch(SHARED)
        changed = pair("later", SHARED)
        # mypy sees the values of a manifest as objects
        changed["spec"]["preSharedSecret"] = {"secretKeyRef": {"name": "missing", "key": "psk"}}  # type: ignore[index]
        product.apply(changed)
        condition = product.wait_condition(name, "Accepted", "False")
        assert "spec.preSharedSecret" in condition["message"]
        product.wait_condition(name, "Programmed", "False")
        time.sleep(1)
        assert holders.history(SHARED) == ["0 ms: node1"]
        product.apply(pair("later", SHARED))
        product.wait_condition(name, "Accepted")


def test_heartbeat_with_wrong_secret_is_ignored_and_counted(product: Product, holders: Holders, tmp_path: Path) -> None:
    """A member with a wrong secret is ignored. It runs a complete daemon on the LAN, and claims to be the primary."""
    testbed = product.testbed
    with product.cluster(pair("forged", SHARED)) as name:
        cluster = testbed.get("vyoscluster", name)
        spec = cluster["spec"] | {"preSharedSecret": {"value": "not the secret"}}
        metadata = {key: cluster["metadata"][key] for key in ("name", "uid", "generation")}
        file = tmp_path / "forged.yaml"
        file.write_text(yaml.safe_dump({**cluster, "metadata": metadata, "spec": spec, "status": None}))
        heartbeat = str(Path(sys.executable).with_name("vyos-cluster-heartbeat"))
        command = network.inside(
            layout.netns("client"), heartbeat, "--config", str(file), "--node=node1", "--state", str(tmp_path)
        )
        holders.watch(SHARED)
        daemon = subprocess.Popen(command, cwd=ROOT)
        try:
            for node in PAIR:
                testbed.wait(functools.partial(counts_bad_tags, product, node), 20, f"BadTag at {node}")
        finally:
            daemon.terminate()
            daemon.wait(10)
        assert holders.history(SHARED) == ["0 ms: node1"]
        assert product.owner(name, "g") == "node1"


def test_pre_shared_secret_is_not_readable_by_agents(product: Product) -> None:
    """The pre-shared secret is in no ConfigMap, status, Event or log, and agents have no permission to read Secrets."""
    testbed = product.testbed
    secret = "the test secret of hidden"
    with product.cluster(pair("hidden", SHARED)):
        account = f"system:serviceaccount:{AGENTS_NAMESPACE}:vyos-cluster-agent"
        for namespace in (NAMESPACE, AGENTS_NAMESPACE):
            with pytest.raises(TestbedError, match="no"):
                testbed.kubectl("auth", "can-i", "get", "secrets", f"-n{namespace}", f"--as={account}")
        texts = [
            testbed.kubectl("get", "configmaps,secrets", f"-n{AGENTS_NAMESPACE}", "-oyaml"),
            testbed.kubectl("get", "events", "-A", "-oyaml"),
            str(product.status("hidden")),
            testbed.kubectl("logs", f"-n{NAMESPACE}", OPERATORS, "--tail=-1"),
            *(
                testbed.kubectl("logs", f"-n{AGENTS_NAMESPACE}", product.agent(node), "--all-containers")
                for node in PAIR
            ),
        ]
        assert not [text for text in texts if secret in text]


def has_restarted(node: str, before: str) -> bool:
    """Return whether the node runs another heartbeat container than before."""
    try:
        return nodes.container(node, "heartbeat") != before
    except TestbedError:
        return False


def contents(product: Product, *which: str) -> dict[tuple[str, str], object]:
    """Return the data of some objects, by kind and name, without the encrypted keys, which differ each time."""
    return {
        (o["kind"], o["metadata"]["name"]): {k: text for k, text in o["data"].items() if k != names.SEALED_KEYS_KEY}
        for o in product.testbed.get(*which)["items"]
    }


def counts_bad_tags(product: Product, node: str) -> bool:
    """Return whether a node has rejected more than three frames because of their authentication tag."""
    clusters = product.agent_report(node)["clusters"]
    return bool(clusters) and clusters[0]["drops"].get("BadTag", 0) > 3
