"""Fixtures: the chart's objects on the session's API server, and the identities of two agents."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from chart import helm
from testbed.apiserver import ApiServer


@pytest.fixture(scope="module")
def agents(apiserver: ApiServer) -> Iterator[dict[str, Path]]:
    """Return a kubeconfig for each node's agent."""
    with helm.agents(apiserver, "node1", "node2") as kubeconfigs:
        yield kubeconfigs
