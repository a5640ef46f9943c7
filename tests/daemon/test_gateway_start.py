"""A gateway whose configuration or reports arrive before its start has ended, with a real sync process."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from daemon.support import values
from daemon.support.in_process_daemon import SECOND_UID, at_work
from testbed.lan.routers import lan
from testbed.lan.waiting import wait
from testbed.netns import ip
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.sync_protocol import REPORT_S
from vyos_api.agent.node_config import ConnectionSync

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]


def gateway(node: str = "r1", address: str = "192.168.0.123/24/eth0", **changes: Any) -> dict[str, Any]:
    group = values.group("cluster", address, connection_sync=ConnectionSync(("192.168.0.0/24",)))
    return values.entry(values.config(node, group, **changes))


def test_standby_becomes_ready_after_an_edit_of_ignored_chains_before_its_first_reading(tmp_path: Path) -> None:
    edit = {"generation": 2, "ignored_chains": ("mine",)}
    with lan(tmp_path, "r1", "r2") as network:
        r1 = network["r1"]
        r2 = network["r2"]
        for router in (r1, r2):
            router.exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.netfilter.nf_conntrack_events=1")
            router.start()
        r1.configure(gateway("r1", **edit))
        network.held_by("r1")
        r2.configure(gateway("r2"))
        r2.configure(gateway("r2", **edit))

        def is_standby_ready() -> bool:
            (cluster,) = (r1.ask("status") or {})["clusters"]
            (group,) = cluster["groups"]
            return any(member["name"] == "r2" and member["ready"] for member in group["candidates"])

        wait(is_standby_ready, "r2 to be ready", 20)


@pytest.mark.usefixtures("own_netns")
async def test_report_for_another_cluster_does_not_end_the_catching_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    read = NodeAddresses.read

    async def read_slowly(addresses: NodeAddresses) -> None:
        await asyncio.sleep(1.5 * REPORT_S)
        await read(addresses)

    async with at_work(tmp_path) as desk:
        await desk.configure(gateway())
        await desk.owns("edge")
        await desk.reports(lambda report: not report["clusters"][0]["catchingUp"])
        monkeypatch.setattr(NodeAddresses, "read", read_slowly)
        starting = gateway("r1", "192.168.0.124/24/eth0", cluster="second", uid=SECOND_UID, init_dead_ms=60_000)
        await desk.configure(gateway(), starting)
        assert (await desk.clusters())["second"]["catchingUp"]
