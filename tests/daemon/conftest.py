"""Fixtures of the node agent's tests."""

from collections.abc import Iterator

import pytest

from testbed import netns


@pytest.hookimpl(tryfirst=True)  # before -m selects tests by marker
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark tests that need network namespaces."""
    for item in items:
        if "own_netns" in getattr(item, "fixturenames", ()):
            item.add_marker("netns")


@pytest.fixture
def own_netns() -> Iterator[None]:
    """Run the test in a new network namespace with eth0, whose veth peer is peer0."""
    with netns.private():
        netns.veth()
        yield
