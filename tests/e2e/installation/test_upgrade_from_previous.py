"""Upgrade a gateway with open connections from the previous release: its images, chart, example and firewall."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from e2e.example_gateway import GREEN
from e2e.upgrades import PREVIOUS
from e2e.watch import Holders
from testbed import commits, gateway, layout
from testbed.containers.images import IMAGES, VERSION, images_of
from testbed.gateway import NAME, PUBLIC, ROUTERS
from testbed.machines import network, nodes
from testbed.product import AGENT, AGENTS_NAMESPACE, Manifest, Product, secret_for
from testbed.shell import run
from vyos_api import names
from vyos_cluster.lab.traffic import Connections

pytestmark = [pytest.mark.e2e_long, pytest.mark.building, pytest.mark.timeout(600, func_only=True)]

ADDED = "192.168.0.124"
ADDRESS = f"{ADDED}/24/eth0"


def load_images(sources: Path, tag: str) -> None:
    """Build the images of these sources, and import them on all nodes."""
    for archive in images_of(sources, tag).values():
        for node in layout.NODES:
            nodes.import_image(node, archive)


@pytest.fixture
def previous(product: Product, tmp_path: Path) -> Iterator[Product]:
    """Install the previous release with its defaults. Its sources are in `tmp_path`."""
    commits.extract(PREVIOUS, tmp_path)
    load_images(tmp_path, PREVIOUS)
    product.uninstall()
    product.testbed.kubectl("delete", "crd", f"{names.PLURAL}.{names.GROUP}")
    product.install(chart=tmp_path / "charts/vyos-cluster", tag=PREVIOUS)
    yield product
    product.testbed.mend()
    product.uninstall()


@pytest.fixture
def connections(previous: Product, tmp_path: Path) -> Iterator[Connections]:
    """Run the previous release's gateway, and open 1,000 connections through it."""
    cluster = yaml.safe_load((tmp_path / gateway.EXAMPLE).read_text())
    previous.apply(secret_for(cluster))
    with gateway.prepared() as traffic:
        for router in ROUTERS:
            load_firewall(router, tmp_path)
        with previous.cluster(cluster):
            wait_ready(previous, dict.fromkeys(ROUTERS, PREVIOUS))
            traffic.open(1_000)
            assert traffic.wait() == 1_000
            yield traffic


def load_firewall(router: str, sources: Path) -> None:
    run(*network.inside(layout.netns(router), "nft", "-f", str(sources / gateway.FIREWALL)))


def wait_ready(product: Product, versions: dict[str, str]) -> None:
    """Wait until each router's agent has this image tag and is ready, and all conditions are good."""

    def is_ready(pod: Manifest) -> bool:
        return any((c["type"], c["status"]) == ("Ready", "True") for c in pod["status"].get("conditions", ()))

    def reported() -> dict[str, str]:
        pods = product.testbed.read(f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods")["items"]
        return {
            pod["spec"]["nodeName"]: pod["spec"]["containers"][0]["image"].rpartition(":")[2]
            for pod in pods
            if pod["spec"].get("nodeName") in ROUTERS and is_ready(pod)
        }

    product.testbed.wait(lambda: reported() == versions, 90, f"the versions {versions}")
    for kind, status in GREEN.items():
        product.wait_condition(NAME, kind, status)


def test_connections_survive_the_upgrade_and_power_cuts_while_versions_are_mixed(
    product: Product, connections: Connections, holders: Holders, tmp_path: Path
) -> None:
    upgrade_with_helm(product, connections, holders)
    edit_and_cut_power_with_mixed_versions(product, connections, tmp_path)


def upgrade_with_helm(product: Product, connections: Connections, holders: Holders) -> None:
    holders.watch(PUBLIC)
    product.upgrade("--wait")
    wait_ready(product, dict.fromkeys(ROUTERS, VERSION))
    assert holders.without_holder_ms(PUBLIC) == 0, holders.history(PUBLIC)
    print(survival := connections.check())
    assert survival.survived == 1_000
    assert "ConnectionsLost" not in {event["reason"] for event in product.events(NAME)}


def edit_and_cut_power_with_mixed_versions(product: Product, connections: Connections, old_sources: Path) -> None:
    testbed = product.testbed
    new_router = testbed.wait_holder(PUBLIC)
    (old_router,) = set(ROUTERS) - {new_router}
    restore_previous_agent(product, old_router)
    versions = {old_router: PREVIOUS, new_router: VERSION}
    wait_ready(product, versions)
    edit = {"op": "add", "path": "/spec/groups/0/services/-", "value": ADDRESS}
    testbed.kubectl("patch", "vyoscluster", NAME, "--type=json", "--patch", json.dumps([edit]))
    assert testbed.wait_holder(ADDED) == new_router

    def fail_over(owner: str, standby: str, total: int) -> None:
        wait_ready(product, versions)
        assert testbed.holders(PUBLIC) == {owner}
        connections.open(200)  # the standby can know these only from the other version's stream
        connections.wait()
        assert connections.check().survived == total
        testbed.fault.power_off(owner)
        product.wait_owner(NAME, NAME, standby)
        print(survival := connections.check())
        assert survival.survived == total

    fail_over(new_router, old_router, total=1_200)
    product.wait_condition(NAME, "FailoverReady", "False")
    testbed.fault.power_on(new_router)
    gateway.prepare(new_router)
    load_firewall(new_router, old_sources)
    testbed.mend()
    assert testbed.holders(ADDED) == {old_router}
    fail_over(old_router, new_router, total=1_400)


def restore_previous_agent(product: Product, router: str) -> None:
    """Replace the agent of only one router, as in the middle of a rollout."""
    kubectl, namespace = product.testbed.kubectl, f"--namespace={AGENTS_NAMESPACE}"
    on_delete = {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}}
    kubectl(namespace, "patch", f"daemonset/{AGENT}", "--patch", json.dumps(on_delete))
    kubectl(namespace, "set", "image", f"daemonset/{AGENT}", f"*={IMAGES['agent'].replace(VERSION, PREVIOUS)}")
    kubectl(namespace, "delete", "pod", product.agent(router))
