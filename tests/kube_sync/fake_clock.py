"""The fixture `clock`. It applies to every test of a module that imports it."""

from __future__ import annotations

import pytest

from daemon.support.fakes import Clock
from vyos_agent.kube_sync import witness as carrier


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    """Return the clock of kube-sync, which the test advances. A busy machine must not let a vote expire."""
    fake = Clock()
    monkeypatch.setattr(carrier, "now_ms", fake)
    monkeypatch.setattr(carrier, "ANSWER_MS", 30_000)
    return fake
