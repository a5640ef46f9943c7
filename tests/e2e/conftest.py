"""Fixtures that only the end-to-end tests use."""

from collections.abc import Iterator

import pytest

from e2e.watch import Holders
from testbed.api import Testbed


@pytest.fixture
def holders(testbed: Testbed) -> Iterator[Holders]:
    """Return a recorder that shows which routers held an address, according to their kernels."""
    recorder = Holders(testbed)
    yield recorder
    recorder.stop()
