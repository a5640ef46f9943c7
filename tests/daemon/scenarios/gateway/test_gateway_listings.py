"""The agent's own listings of the conntrack table cause no fast takeover. Run these tests on an idle machine."""

from __future__ import annotations

import os
import signal
import socket
from pathlib import Path

import pytest

from testbed.lan import disturbances
from testbed.lan.gateway import OUTSIDE, gateway, tcp
from testbed.lan.waiting import wait
from testbed.programs import packages

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.alone]


@pytest.mark.rule("SYNC-17")
def test_listing_disarms_until_it_ends_or_its_process_dies(tmp_path: Path) -> None:
    """The entries are those of another namespace, so the kernel passes all of them without a pause."""
    packages.require(["conntrack"])
    with gateway(tmp_path, interfaces=["eth0", "eth2"], deadInterval="3s", group={"connectionSync": {}}) as routers:
        r1, r2 = routers.routers
        routers.client.exec("nft", "table ip t { chain c { type filter hook output priority 0; ct state new; }; }")
        routers.client.exec("sysctl", "-qw", "net.netfilter.nf_conntrack_udp_timeout=300")
        for _ in range(4):
            sock = tcp(routers, routers.client, kind=socket.SOCK_DGRAM)
            for port in range(1_000, 51_000):
                sock.sendto(b"", ("127.0.0.1", port))
        routers.load_firewall()
        routers.start_all()
        disturbances.separate_cpus(routers)
        routers.spec["fastTakeover"] = {"timeout": "20ms"}
        routers.edit()
        process = r1.sync_process
        for _ in range(10):
            routers.await_armed()
            # A new rule makes the owner search for entries without NAT, while its standby stays in sync.
            r1.exec("nft", f"add rule inet gateway postrouting udp dport 9 snat ip to {OUTSIDE}")
            wait(lambda: any(r2.arming() != "Armed" for _ in range(2_000)), "the listing")  # it is short
            assert routers.claims(r2) == []
        os.kill(process, signal.SIGKILL)
        wait(lambda: (r1.ask("metrics") or {})["metrics"]["syncErrors"].get("Ended"), "the end of the process")
        routers.await_copies()
        routers.await_armed()
        assert routers.claims(r2) == []
