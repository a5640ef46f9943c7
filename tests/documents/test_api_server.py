"""Run the documents' blocks that are marked `run: api server`: kubectl and helm with three Nodes, but no pods.

Each page starts without the chart. For a page that does not install it, the steps of docs/install.md run first.
"""

from __future__ import annotations

import itertools
import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from chart.helm import helm
from documents import reading
from documents.reading import Fence
from documents.running import marked, playground, run
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.product import AGENTS_NAMESPACE, NAME, NAMESPACE
from testbed.programs.bins import bins
from vyos_api import names

pytestmark = pytest.mark.apiserver
HOW = "api server"
START = "docs/install.md"
CREATES_SECRET = "create secret generic edge-psk"
NODES = ("node1", "node2", "node3")
PAGES = [page for page in reading.pages() if marked(page, HOW)]
MAIN_PAGES = {"README.md", "docs/operations.md"}
"""The pages that `make test-all` runs. `make e2e-long` runs the others."""


def environment(api: ApiServer, home: Path) -> dict[str, str]:
    """Return the variables with which kubectl and helm are found, and with which they find the API server."""
    places = {f"HELM_{kind}_HOME": str(home / kind.lower()) for kind in ("CACHE", "CONFIG", "DATA")}
    path = f"{bins()}:{os.environ['PATH']}"
    return {"KUBECONFIG": str(api.kubeconfig), "PATH": path, "NO_PROXY": "*", **places}


def follow(page: str, api: ApiServer, folder: Path, blocks: list[Fence]) -> str:
    """Run these blocks of a page, and return their output."""
    folder.mkdir()
    home = folder.parent / f"{folder.name}-helm"
    return run(blocks, playground(page, folder), **environment(api, home))


@pytest.fixture(scope="module")
def api() -> Iterator[ApiServer]:
    with run_apiserver(controller_manager=True) as server:
        nodes = [{"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}} for name in NODES]
        server.kubectl("create", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": nodes}))
        yield server


@pytest.fixture
def bare(api: ApiServer) -> Iterator[ApiServer]:
    """Return an API server without the chart, and remove everything of the chart after the test."""
    yield api
    helm(
        "uninstall",
        NAME,
        "--no-hooks",
        f"--namespace={NAMESPACE}",
        f"--kubeconfig={api.kubeconfig}",
        "--ignore-not-found",
    )
    api.kubectl("delete", "crd", f"{names.PLURAL}.{names.GROUP}", "--ignore-not-found")
    api.kubectl("delete", "namespace", NAMESPACE, AGENTS_NAMESPACE, "--ignore-not-found")


@pytest.mark.timeout(600, func_only=True)  # helm and kubectl run one after the other, on a machine that may be busy
@pytest.mark.parametrize(
    "page", [pytest.param(page, marks=() if page in MAIN_PAGES else pytest.mark.e2e_long) for page in PAGES]
)
def test_documented_commands_work(bare: ApiServer, page: str, tmp_path: Path) -> None:
    blocks = marked(page, HOW, "here")
    if not any("helm install" in block.text for block in blocks):
        installation = marked(START, HOW, "here")
        if any(CREATES_SECRET in block.text for block in blocks):  # the page continues where the chart is installed
            installation = list(itertools.takewhile(lambda block: CREATES_SECRET not in block.text, installation))
        follow(START, bare, tmp_path / "before", installation)
    follow(page, bare, tmp_path / "page", blocks)
