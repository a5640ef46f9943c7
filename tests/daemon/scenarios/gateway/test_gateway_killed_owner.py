"""The daemon and the guardian of an owner are killed together. Its kernel keeps replying for the addresses."""

from __future__ import annotations

import signal
import time
from pathlib import Path

import pytest

from testbed.lan.gateway import INSIDE, Gateway, gateway
from testbed.lan.waiting import wait

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

ATTEMPTS = 12
RETRANSMISSION_S = 1
"""When a client repeats its first packet."""


def gateway_of_late_clients(routers: Gateway) -> list[str]:
    """Kill r1, and let its reply reach a client first. Returns the router that each new ARP entry ends up with."""
    old, new = routers.routers
    names = {router.exec("cat", "/sys/class/net/eth0/address").strip(): router.name for router in (old, new)}
    routers.start_all()
    routers.traffic.stop()
    old.end(signal.SIGKILL)
    wait(lambda: new.state() == "Owner", "the takeover", 10)
    time.sleep(2)  # until its announcements have ended
    new.exec("nft", "table arp t { chain out { type filter hook output priority 0; arp operation reply drop; }; }")
    believed = []
    for _ in range(ATTEMPTS):
        routers.client.ip("neighbor", "flush", "dev", "eth0")
        routers.client.exec("ping", "-c1", "-w5", INSIDE)
        time.sleep(RETRANSMISSION_S)
        entry = routers.client.ip("neighbor", "show", INSIDE).split()
        believed.append(names[entry[entry.index("lladdr") + 1]])
    return believed


@pytest.mark.rule("ARP-10")
def test_new_owner_of_a_gateway_corrects_each_client_that_asks(tmp_path: Path) -> None:
    with gateway(tmp_path) as routers:
        routers.load_firewall()
        assert gateway_of_late_clients(routers) == ATTEMPTS * ["r2"]


def test_clients_of_a_floating_address_stay_with_the_server_that_they_have_reached(tmp_path: Path) -> None:
    with gateway(tmp_path, group={"services": [f"{INSIDE}/24/eth0"]}) as routers:
        routers.server.ip("route", "replace", "default", "via", "192.168.1.11")
        assert gateway_of_late_clients(routers).count("r1") > ATTEMPTS / 2
