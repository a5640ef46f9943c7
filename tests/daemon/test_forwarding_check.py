"""The verdict of a forwarding check while the owner dials."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from vyos_agent.daemon.gateway import forwarding_check
from vyos_agent.daemon.gateway.client import Client
from vyos_api.agent.node_config import Check, ForwardingProbe


async def test_owner_that_keeps_losing_its_address_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forwarding_check, "DIAL_S", 0.05)
    spec = Check("internet", ForwardingProbe(("198.51.100.1",)), interval_ms=10, timeout_ms=10, fall=3, rise=1)
    check, decided = forwarding_check.RunningCheck(spec, lan_works=False), asyncio.Event()

    async def redial(*_: object) -> bool:
        check.set_dialing(dialing=False)
        check.set_dialing(dialing=True)
        return False

    runs = asyncio.create_task(check.repeat(mock.Mock(Client, run=redial), {}, decided.set))
    await asyncio.wait_for(decided.wait(), 5)
    runs.cancel()
    assert check.passes is False
