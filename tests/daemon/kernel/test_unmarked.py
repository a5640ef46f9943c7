"""A restart on a kernel before 5.18, which does not store the mark. Here, it is dropped when it is read."""

from __future__ import annotations

import asyncio
import dataclasses
import shutil
from pathlib import Path

import pytest

from daemon.support.in_process_daemon import at_work, first
from testbed.lan.waiting import until
from testbed.netns import ip
from vyos_agent.daemon.kernel.rtnetlink import Kernel

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns"), pytest.mark.rule("ADOPT-1")]

SHARED = "192.168.0.123"


@pytest.mark.parametrize(
    ("was_killed", "left_s", "is_ours"),
    [(True, 30, True), (True, 3600, False), (False, 30, False)],
    ids=["leftover", "DHCP lease after a kill", "short DHCP lease"],
)
async def test_only_the_leftover_of_the_previous_run_counts_as_ours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, was_killed: bool, left_s: int, is_ours: bool
) -> None:
    ip("address", "add", "192.168.0.11/24", "dev", "eth0")
    read = Kernel.addresses
    monkeypatch.setattr(
        Kernel,
        "addresses",
        lambda *args, **kw: [dataclasses.replace(entry, marked=False) for entry in read(*args, **kw)],
    )
    async with at_work(tmp_path / "stopped") as daemon:
        await daemon.configure(first(fence="None"))
        await daemon.owns("edge")
        await daemon.rests()
        await until(lambda: any(tmp_path.glob("stopped/*.addresses")))
        shutil.copytree(tmp_path / "stopped", tmp_path / "killed", ignore=shutil.ignore_patterns("*.new"))
    ip("address", "add", f"{SHARED}/32", "dev", "eth0", "valid_lft", str(left_s), "preferred_lft", "30")

    async with at_work(tmp_path / ("killed" if was_killed else "stopped")) as daemon:
        await daemon.configure(first(fence="None"))
        if is_ours:
            await asyncio.wait_for(daemon.owns("edge"), 10)
        else:
            await daemon.reports(lambda report: "AddressFailed" in str(report) or "AddressOccupied" in str(report))
    assert (SHARED in ip("address")) != is_ours, "a stop removes only our own address"
