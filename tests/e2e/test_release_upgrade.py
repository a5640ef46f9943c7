"""Upgrade to a later release with `helm upgrade`, as docs/operations.md describes, while addresses are in use.

The later release is the last commit with one more field. Its images are built when the test runs.
"""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.watch import Holders, stays_available
from hack.release import archives
from testbed.containers.images import images_of
from testbed.machines import nodes
from testbed.paths import digest
from testbed.product import AGENTS_NAMESPACE, ROOT, Product, group, manifest

pytestmark = pytest.mark.e2e_long

SHARED, SECOND = "192.168.0.123", "192.168.0.124"
THREE = ("node1", "node2", "node3")


def extract(commit: str, folder: Path) -> None:
    """Write the sources of a commit to a folder."""
    with tempfile.NamedTemporaryFile() as archive:
        done = subprocess.run(["git", "-C", str(ROOT), "archive", commit], stdout=archive, stderr=subprocess.PIPE)
        if done.returncode != 0:
            pytest.fail(f"commit {commit} cannot be read: {done.stderr.decode().strip()}", pytrace=False)
        archives.unpack(Path(archive.name), folder)


def load_images(sources: Path, tag: str) -> None:
    """Build the images of these sources, and import them on all nodes."""
    for archive in images_of(sources, tag).values():
        for node in THREE:
            nodes.import_image(node, archive)


@pytest.fixture
def later(product: Product, tmp_path: Path) -> Iterator[str]:
    """Return the tag of a later release: this one with an additional field in each member's configuration."""
    extract("HEAD", tmp_path / "sources")
    module = tmp_path / "sources/api/src/vyos_api/agent/node_config.py"
    field = "    standby: bool = False\n"
    module.write_text(module.read_text().replace(field, f"    added_later: int = 1\n{field}"))
    tag = f"later-{digest(tmp_path / 'sources')}"
    load_images(tmp_path / "sources", tag)
    yield tag
    product.upgrade()


@pytest.mark.timeout(600, func_only=True)
@pytest.mark.parametrize("first", ["operator", "agents"])
def test_cluster_can_be_edited_between_the_upgrades_of_operator_and_agents(
    product: Product, later: str, holders: Holders, first: str
) -> None:
    testbed = product.testbed
    kept = group("a", THREE, f"{SHARED}/24/eth0")
    with product.cluster(manifest("order", kept)) as name:
        holders.watch(SHARED)
        with stays_available(product, name):
            product.upgrade(f"--set={first}.image.tag={later}")
        product.apply(manifest(name, kept, group("b", THREE, f"{SECOND}/24/eth0")))
        product.wait_condition(name, "Programmed")
        testbed.wait_holder(SECOND)
        assert ("addedLater" in testbed.kubectl("get", "configmaps", "-A", "-oyaml")) == (first == "operator")
        assert image(product, "node1").endswith(later) == (first == "agents")
        product.upgrade(f"--set=operator.image.tag={later},agents.image.tag={later}")
        product.wait_condition(name, "Degraded", "False")
        assert holders.without_holder_ms(SHARED) == 0, holders.history(SHARED)


def image(product: Product, node: str) -> str:
    """Return the image of a node's agent."""
    pod = product.testbed.get("pod", product.agent(node), f"-n{AGENTS_NAMESPACE}")
    return str(next(c["image"] for c in pod["spec"]["containers"] if c["name"] == "heartbeat"))
