"""Fixtures that the tests of scripts and of host services share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from daemon.support import hosts


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[hosts.Host]:
    """Return a real systemd for all tests of a file."""
    if reason := hosts.why_impossible():
        pytest.skip(reason)
    with hosts.host(tmp_path_factory.mktemp("host")) as machine:
        yield machine
