"""Run the documents' blocks that are marked `run: api server`: kubectl and helm with three Nodes, but no pods.

Each page starts without the chart. For a page that does not install it, the steps of docs/install.md run first.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from chart.helm import helm
from documents import reading
from documents.editing import edit
from documents.reading import Fence
from documents.running import api_environment, marked, playground, run
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.product import AGENTS_NAMESPACE, NAME, NAMESPACE
from testbed.shell import TestbedError
from vyos_api import names

pytestmark = pytest.mark.apiserver
HOW = "api server"
START = "docs/install.md"
OPERATIONS = "docs/operations.md"
CREATES_SECRET = "create secret generic edge-psk"
NODES = ("node1", "node2", "node3")
PAGES = [page for page in reading.pages() if marked(page, HOW)]
MAIN_PAGES = {"README.md", OPERATIONS}
"""The pages that `make test-all` runs. `make e2e-long` runs the others."""


def follow(page: str, api: ApiServer, folder: Path, blocks: list[Fence]) -> str:
    """Run these blocks of a page, and return their output."""
    folder.mkdir(exist_ok=True)
    home = folder.parent / f"{folder.name}-helm"
    return run(blocks, playground(page, folder), **api_environment(api, home))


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
        follow(START, bare, tmp_path / "page", installation)
    follow(page, bare, tmp_path / "page", blocks)


def follow_section(page: str, anchor: str, api: ApiServer, folder: Path) -> None:
    """Run the blocks under a heading, including those that other tests run on the testbed."""
    blocks = [block for block in marked(page, HOW, "testbed") if block.anchor == anchor]
    assert blocks, anchor
    follow(page, api, folder, blocks)


def stored_spec(api: ApiServer) -> dict[str, Any]:
    return dict(json.loads(api.kubectl("get", "vyoscluster", "edge", "--output=json"))["spec"])


@pytest.mark.e2e_long
@pytest.mark.timeout(600, func_only=True)
@pytest.mark.parametrize(
    ("page", "anchor"),
    [
        (OPERATIONS, "change-a-cluster"),
        (OPERATIONS, "cordon-a-node"),
        ("docs/kubernetes-services.md", "a-service-of-type-loadbalancer"),
        ("docs/kubernetes-services.md", "run-a-pod-on-the-owner"),
    ],
)
def test_lasting_change_survives_the_next_apply(bare: ApiServer, page: str, anchor: str, tmp_path: Path) -> None:
    folder = tmp_path / "page"
    follow(START, bare, folder, marked(START, HOW))
    installed = stored_spec(bare)
    follow_section(page, anchor, bare, folder)
    changed = stored_spec(bare)
    assert changed != installed

    edit(folder / "cluster.yaml", "spec: {deadInterval: 5s}")
    bare.kubectl("apply", f"--filename={folder}/cluster.yaml")
    assert stored_spec(bare) == changed | {"deadInterval": "5s"}


@pytest.mark.e2e_long
@pytest.mark.timeout(600, func_only=True)
def test_apply_ends_a_patched_maintenance_but_no_pause(bare: ApiServer, tmp_path: Path) -> None:
    folder = tmp_path / "page"
    follow(START, bare, folder, marked(START, HOW))
    patches = [
        block for block in marked(OPERATIONS, HOW) if '"paused": true' in block.text or '["node1"]' in block.text
    ]
    follow(OPERATIONS, bare, folder, patches)
    assert stored_spec(bare)["groups"][0]["maintenance"] == ["node1"]

    follow(OPERATIONS, bare, folder, [block for block in marked(START, HOW) if "kubectl apply" in block.text])
    applied = stored_spec(bare)
    assert not applied["groups"][0].get("maintenance")
    assert applied["paused"]


@pytest.mark.e2e_long
@pytest.mark.timeout(600, func_only=True)
def test_server_side_apply_keeps_an_added_field_and_fails_on_a_changed_one(bare: ApiServer, tmp_path: Path) -> None:
    folder = tmp_path / "page"
    follow(START, bare, folder, [block for block in marked(START, HOW) if "kubectl apply" not in block.text])
    apply = ("apply", reading.quoted(OPERATIONS, "--server-side"), f"--filename={folder}/cluster.yaml")
    bare.kubectl(*apply)
    follow(OPERATIONS, bare, folder, [block for block in marked(OPERATIONS, HOW) if '["node1"]' in block.text])
    bare.kubectl(*apply)
    assert stored_spec(bare)["groups"][0]["maintenance"] == ["node1"]

    bare.kubectl("patch", "vyoscluster", "edge", "--type=merge", "--patch=spec: {deadInterval: 4s}")
    with pytest.raises(TestbedError, match="conflict"):
        bare.kubectl(*apply)
