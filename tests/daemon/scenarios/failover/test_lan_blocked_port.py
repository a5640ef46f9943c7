"""A standby starts behind a switch port that spanning tree still blocks, and hears the owner on another link."""

from __future__ import annotations

from pathlib import Path

import pytest

from daemon.support import values
from testbed.lan.routers import lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Group, Route

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]
NEXT_HOP = "192.168.0.1"
ROUTED = values.group("cluster", "192.168.1.123/24/eth1", objects=(Route("0.0.0.0/0", NEXT_HOP, "eth0"),))


@pytest.mark.parametrize(
    ("interfaces", "group"),
    [
        pytest.param(("eth0", "eth1"), values.group(), id="heartbeat LAN"),
        pytest.param(("eth1",), values.group("cluster", "fd00::123/64/eth0"), id="IPv6 LAN without heartbeats"),
        pytest.param(("eth1",), ROUTED, id="uplink without a shared address"),
    ],
)
def test_port_is_reported_until_it_opens(tmp_path: Path, interfaces: tuple[str, ...], group: Group) -> None:
    with lan(tmp_path, "r1", "r2", links=2) as network:
        network.bridge("addr", "add", f"{NEXT_HOP}/24", "dev", "br0")
        network.isolate("r2", cut=True)
        for name, state in (("r1", "Owner"), ("r2", "Standby")):
            router = network[name]
            router.start()
            router.configure(values.entry(values.config(name, group, interfaces=interfaces)))
            wait(lambda: router.state() == state, state)  # noqa: B023

        (problem,) = wait(lambda: network["r2"].reported(state="PortUnverified"), "the report")
        assert problem.name == "eth0"
        network.isolate("r2", cut=False)
        wait(lambda: not network["r2"].reported(state="PortUnverified"), "its end")
        assert network["r2"].owner() == "r1"
