"""Fixtures of the node agent's tests."""

from collections.abc import Iterator

import pytest

from testbed import netns
from vyos_agent.daemon.process import background


@pytest.hookimpl(tryfirst=True)  # before -m selects tests by marker
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark tests that need network namespaces."""
    for item in items:
        if "own_netns" in getattr(item, "fixturenames", ()):
            item.add_marker("netns")


@pytest.fixture(autouse=True)
def no_earlier_task_failures(monkeypatch: pytest.MonkeyPatch) -> None:
    """Forget the failed tasks of earlier tests, which the product records for the whole process."""
    monkeypatch.setattr(background, "_resumes_ms", {})


@pytest.fixture
def own_netns() -> Iterator[None]:
    """Run the test in a new network namespace with eth0, whose veth peer is peer0."""
    with netns.private():
        netns.veth()
        yield
