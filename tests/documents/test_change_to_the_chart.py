"""Follow "Change from install.yaml to the chart" of docs/helm.md with Helm 3 and Helm 4, on a real API server.

The chart of the clone stands in for the one in a registry.
"""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from documents import reading
from documents.running import api_environment, playground, run
from hack.release.chart import plain_manifest
from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.product import AGENT, AGENTS_NAMESPACE, CHART
from testbed.programs.bins import bins, helm_4

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long, pytest.mark.timeout(600, func_only=True)]

PAGE = "docs/helm.md"
(CHANGE,) = (block for block in reading.fences(PAGE) if block.anchor == "change-from-installyaml-to-the-chart")
(UPGRADE,) = (block for block in reading.fences("docs/operations.md") if block.anchor == "upgrade-in-kubernetes")
RELEASE = "vyos-cluster charts/vyos-cluster --namespace vyos-cluster"
COMMANDS = re.sub(r"oci://\S+ --version \S+", "charts/vyos-cluster", CHANGE.text)


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Iterator[ApiServer]:
    """Return an API server with the objects of install.yaml."""
    monkeypatch.setenv("PATH", str(bins()), prepend=":")  # plain_manifest runs helm
    with run_apiserver() as server:
        server.kubectl("apply", "--filename=-", stdin=plain_manifest(CHART))
        yield server


def follow(script: str, helm_directory: Path, api: ApiServer, folder: Path) -> None:
    variables = api_environment(api, folder / "helm")
    variables["PATH"] = f"{helm_directory}:{variables['PATH']}"
    run([dataclasses.replace(CHANGE, text=script)], playground(PAGE, folder), **variables)


def assert_values_apply(api: ApiServer) -> None:
    agents = json.loads(api.kubectl("get", "daemonset", AGENT, f"--namespace={AGENTS_NAMESPACE}", "--output=json"))
    assert "cluster.vyos.io/router" in agents["spec"]["template"]["spec"]["nodeSelector"]


@pytest.mark.parametrize(
    ("first", "later"), [(bins, bins), (bins, helm_4), (helm_4, helm_4)], ids=["Helm 3", "Helm 3, then 4", "Helm 4"]
)
def test_chart_takes_over_and_can_be_upgraded(
    api: ApiServer, first: Callable[[], Path], later: Callable[[], Path], tmp_path: Path
) -> None:
    follow(COMMANDS, first(), api, tmp_path)
    follow(UPGRADE.text, later(), api, tmp_path)
    assert_values_apply(api)


def test_upgrade_ends_the_conflicts_of_helm_4(api: ApiServer, tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match=reading.quoted(PAGE, 'conflicts with "kubectl-client-side-apply"')):
        follow(f"helm install {RELEASE} --take-ownership\n", helm_4(), api, tmp_path)
    follow(f"helm upgrade {RELEASE} {reading.quoted(PAGE, '--server-side=false')}\n", helm_4(), api, tmp_path)
    follow(f"helm upgrade {RELEASE} --values examples/values.yaml\n", helm_4(), api, tmp_path)
    assert_values_apply(api)
