"""Tests with fixed schedules of faults."""

from collections.abc import Iterable

import pytest


def sampled(values: Iterable[object]) -> list[object]:
    """Return parameters of which `make test-all` runs every third. `make e2e-long` runs the others."""
    return [pytest.param(value, marks=pytest.mark.e2e_long) if i % 3 else value for i, value in enumerate(values)]
