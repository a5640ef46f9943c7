"""Fixtures: the session's API server with the project's CRD, and a client for it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from api import objects
from api.client import Client, Refused
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.shell import wait

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="session")
def client(apiserver: ApiServer) -> Iterator[Client]:
    apiserver.kubectl("apply", "-f", str(ROOT / "crds/vyosclusters.cluster.vyos.io.yaml"))
    with closing(Client(apiserver)) as client:
        wait(lambda: _served(client), 30, "VyosClusters to be served")
        yield client


@pytest.fixture(scope="module")
def with_status(client: Client) -> Iterator[dict[str, Any]]:
    """Yield a stored VyosCluster with every field of spec and status set. Tests change it in dry runs only."""
    client.create(objects.cluster("with-status"))
    stored = client.get("with-status")
    yield client.replace_status(stored | {"status": objects.status()})
    client.delete("with-status")


def _served(client: Client) -> bool:
    try:
        client.request("GET", CLUSTERS)
    except Refused:
        return False
    return True
