"""Fixtures of the node agent's tests."""

import os
from collections.abc import Iterator

import pytest

from testbed import netns


@pytest.hookimpl(tryfirst=True)  # before -m selects tests by marker
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark tests that need network namespaces, and skip them with a reason where none can be created."""
    for item in items:
        if "own_netns" in getattr(item, "fixturenames", ()):
            item.add_marker("netns")
    if os.geteuid() != 0:
        for item in items:
            if item.get_closest_marker("netns"):
                item.add_marker(pytest.mark.skip(reason="network namespaces need root"))


@pytest.fixture
def own_netns() -> Iterator[None]:
    """Run the test in a new network namespace with eth0, whose veth peer is peer0."""
    with netns.private():
        netns.veth()
        yield
