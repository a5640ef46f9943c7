"""Follow the commands of a documentation page on the testbed, where the chart is already installed."""

from __future__ import annotations

from pathlib import Path

from documents.reading import Fence
from documents.running import marked, playground, run
from testbed.api import environment
from testbed.product import NAMESPACE, Product

HOW = "testbed"
START = "docs/install.md"
CLUSTER = "edge"
SERVICES = "docs/kubernetes-services.md"
"""This page has its own tests: test_services.py and test_owner_label.py."""


def services_blocks(*anchors: str) -> list[Fence]:
    """Return the blocks under these headings of the page about Services."""
    return [block for block in marked(SERVICES, HOW) if block.anchor in anchors]


OWNER_LABEL_BLOCKS = services_blocks("run-a-pod-on-the-owner")
SERVICE_BLOCKS = services_blocks("a-service-of-type-loadbalancer", "with-externalips")


def follow(page: str, product: Product, folder: Path, blocks: list[Fence] | None = None) -> str:
    """Run the commands of a page, and return their output."""
    folder.mkdir(exist_ok=True)
    where = environment()
    with product.timeline_on_failure():  # the pages wait for rollouts, too
        return run(
            marked(page, HOW) if blocks is None else blocks,
            playground(page, folder),
            **{name: where[name] for name in ("KUBECONFIG", "PATH", "NO_PROXY")},
        )


def begin(product: Product, folder: Path) -> None:
    """Follow docs/install.md until the cluster has an owner."""
    blocks = marked(START, HOW)
    last = next(i for i, block in enumerate(blocks) if "condition=Ready" in block.script)
    follow(START, product, folder, blocks[: last + 1])
    product.wait_condition(CLUSTER, "Programmed")


def end(product: Product) -> None:
    """Remove everything that a page created."""
    product.delete(CLUSTER)
    product.testbed.kubectl("delete", "secret", "edge-psk", f"-n{NAMESPACE}", "--ignore-not-found")
