"""Fixtures: the installed release on the session's API server, and an agent's identity for each of three nodes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from chart import helm
from testbed.apiserver import ApiServer

NODES = ("node1", "node2", "node3")


@pytest.fixture(scope="module")
def agents(apiserver: ApiServer) -> Iterator[dict[str, Path]]:
    """Yield a kubeconfig for each node's agent."""
    with helm.agents(apiserver, *NODES) as kubeconfigs:
        yield kubeconfigs
