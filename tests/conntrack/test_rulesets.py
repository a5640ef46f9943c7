"""When the sync process reads the ruleset again, with a real kernel."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from unittest import mock

import pytest

from testbed import netns
from testbed.lan.waiting import until
from testbed.programs import packages
from vyos_agent.conntrack.firewall import digests, rulesets
from vyos_agent.firewall_summary import Firewall
from vyos_agent.sync_protocol import ClusterSyncConfig, SyncConfig

pytestmark = pytest.mark.netns

POLL_S = 0.02
NAT = "table ip gateway { chain post { type nat hook postrouting priority srcnat; oif wan masquerade; }; }"


@pytest.fixture
async def reader(own_netns: None, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[rulesets.Rulesets]:
    packages.require(["nftables"])
    monkeypatch.setattr(rulesets, "POLL_S", POLL_S)
    monkeypatch.setattr(rulesets, "PAUSE_MIN_S", POLL_S)
    netns.veth("wan", "provider")
    netns.run("nft", NAT)
    reader = rulesets.Rulesets(asyncio.Event())
    reader.apply_config(SyncConfig((), (ClusterSyncConfig("ab", "r1", 694, (), (), (), has_gateway=True),)))
    task = asyncio.create_task(reader.run())
    yield reader
    task.cancel()
    await asyncio.wait([task])


async def next_firewall(reader: rulesets.Rulesets) -> Firewall | None:
    await until(lambda: reader.unreported)
    (reading,) = reader.unreported or ()
    reader.unreported = None
    return reading.firewall


async def test_rule_for_an_index_changes_only_with_its_own_interface(reader: rulesets.Rulesets) -> None:
    before = await next_firewall(reader)
    netns.veth("pod", "pod-peer")
    await asyncio.sleep(20 * POLL_S)
    assert reader.unreported is None

    netns.ip("link", "del", "wan")
    netns.veth("wan", "provider")
    after = await next_firewall(reader)
    assert before is not None
    assert after is not None
    assert after.digest != before.digest


async def test_read_that_raises_is_repeated_and_logged_once(
    reader: rulesets.Rulesets, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    before = await next_firewall(reader)
    with monkeypatch.context() as patch:
        patch.setattr(digests, "read", mock.Mock(side_effect=MemoryError))
        netns.run("nft", "add table ip empty")
        assert await next_firewall(reader) is None
        await asyncio.sleep(20 * POLL_S)
    assert await next_firewall(reader) == before
    assert capsys.readouterr().err.count("MemoryError") == 1
