"""Membership reports, as a snooping bridge of the kernel sees them."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import socket
from pathlib import Path

import pytest

import virtual_time
from daemon.support.datagrams import V4, A, B
from testbed import netns
from testbed.lan.waiting import wait
from testbed.netns import ip
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.transport import memberships
from vyos_agent.daemon.transport.memberships import Membership, Memberships
from vyos_agent.daemon.transport.multicast import open_socket

ALL_PROTOCOLS = 3
"""ETH_P_ALL."""


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
@pytest.mark.parametrize(("group", "version"), [(V4.group, 3), (V4.group, 2), ("ff05::694", 2), ("ff05::694", 1)])
def test_switch_learns_a_group_that_two_sockets_have_joined(group: str, version: int) -> None:
    family = socket.AF_INET6 if ":" in group else socket.AF_INET
    setting = "ipv6/conf/eth0/force_mld_version" if ":" in group else "ipv4/conf/eth0/force_igmp_version"
    Path("/proc/sys/net", setting).write_text(str(version))
    for setting in ("ipv4/igmp_qrv", "ipv4/conf/eth0/igmpv*_interval", "ipv6/conf/eth0/mldv*_interval"):
        for path in Path("/proc/sys/net").glob(setting):
            path.write_text("1")  # the kernel repeats its own reports at once
    ip("link", "add", "br0", "up", "type", "bridge")
    ip("address", "flush", "dev", "eth0")
    ip("address", "add", "192.168.0.11/24", "dev", "eth0")
    for address in ("fe80::11/64", "fd00::11/64"):
        ip("address", "add", address, "dev", "eth0", "nodad")
    index = socket.if_nametoindex("eth0")
    endpoints = dataclasses.replace(V4, group=group)

    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as capture:
        capture.bind(("peer0", ALL_PROTOCOLS))
        capture.settimeout(0.3)

        def reports() -> list[bytes]:
            """Return the reports until a pause, from their source address on."""
            packets = []
            with contextlib.suppress(TimeoutError):
                while True:
                    packets.append(capture.recv(2000))
            source_at = 8 if ":" in group else 12
            return [packet[source_at:] for packet in packets if socket.inet_pton(family, group) in packet]

        reports()
        with open_socket(endpoints, A, index) as sock, open_socket(endpoints, B, index):
            of_kernel = wait(reports, "the kernel's report")
            ip("link", "set", "peer0", "master", "br0")
            memberships.refresh(sock, Membership(group, index))
            assert set(wait(reports, "our report")) == {of_kernel[-1]}
            assert group in netns.run("bridge", "mdb")


def test_sockets_share_one_report_a_second_until_all_receive_frames() -> None:
    sent_s: list[float] = []

    async def main() -> None:
        links = Links(on_links=lambda links: None, on_address=lambda index: None)
        silent = Memberships(links, lambda sock, membership: sent_s.append(virtual_time.now_s()))
        idle_tasks = asyncio.all_tasks()
        with socket.socket() as first, socket.socket() as second:
            for sock in (first, second):
                silent.start_reports(sock, Membership(V4.group, 1))
            for sock in (first, second):
                await asyncio.sleep(2.25)
                silent.stop_reports(sock)
            await asyncio.sleep(10)
            assert asyncio.all_tasks() == idle_tasks
        await links.close()

    virtual_time.run(main())
    assert sent_s == [0, 1, 2, 3, 4]
