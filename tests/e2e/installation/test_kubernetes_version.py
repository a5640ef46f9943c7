"""The tests run on the Kubernetes version that TESTBED_KUBERNETES chooses."""

from __future__ import annotations

import json

import pytest

from testbed.api import Testbed
from testbed.apiserver import ApiServer
from testbed.programs import bins


@pytest.mark.apiserver
@pytest.mark.oldest
def test_api_server_has_the_selected_version(apiserver: ApiServer) -> None:
    versions = json.loads(apiserver.kubectl("version", "-ojson"))
    assert versions["serverVersion"]["gitVersion"] == bins.version()


@pytest.mark.e2e
@pytest.mark.oldest
def test_nodes_have_the_selected_version(testbed: Testbed) -> None:
    versions = {n["status"]["nodeInfo"]["kubeletVersion"] for n in testbed.get("nodes")["items"]}
    assert versions == {bins.version()}
