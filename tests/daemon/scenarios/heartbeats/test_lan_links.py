"""Complete daemons on a LAN: one of two heartbeat links is cut, and the announcements of a takeover are recorded."""

from __future__ import annotations

import ipaddress
import itertools
import os
import signal
import time
from pathlib import Path

import pytest

from daemon.support import values, wire
from daemon.support.lan_links import links, run
from daemon.support.lan_pair import SHARED, D, K, took_over_at_once
from testbed.lan.routers import START_S, lan
from testbed.lan.waiting import wait
from vyos_agent.daemon.lan import packets
from vyos_api.agent.node_config import Announcements

pytestmark = pytest.mark.netns

COUNT, INTERVAL_MS = 3, 50


def test_carrier_loss_on_the_address_interface_moves_the_group(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2", links=2) as network:
        run(network, "r1", "r2", interfaces=("eth0", "eth1"))
        wait(lambda: links(network, "r2") == ["eth0", "eth1"], "both links to carry frames")
        cut_ms = time.time() * 1000
        network.cable("r1", plugged=False)
        network.held_by("r2")
        assert took_over_at_once(network["r2"], cut_ms)
        wait(lambda: links(network, "r2") == ["eth1"], "r1 to be heard over eth1 only")
        assert network["r2"].cluster()["peers"] == {"ready": 1, "all": 1}, "the peer must still be alive"
        assert network["r1"].problems() == [("Interface", "eth0", "Down")]
        assert network["r1"].owner() == "r2"
        plugged = time.monotonic()
        network.cable("r1", plugged=True)
        wait(lambda: links(network, "r2") == ["eth0", "eth1"], "eth0 to carry frames again")
        wait(lambda: all(r.problems() == [] for r in network.routers.values()), "all problems to go")
        assert network.watcher.holders(SHARED) == {"r2"}
        assert [r.owner() for r in network.routers.values()] == ["r2", "r2"]
        assert network.watcher.most(SHARED, plugged) == 1
        assert network.watcher.without_holder_s(SHARED, plugged) == 0


def test_takeover_sends_the_configured_number_of_announcements(tmp_path: Path) -> None:
    """A takeover is announced to the LAN as often as configured.

    The first and the last ARP request are followed by a reply, because some neighbors accept only replies.
    """
    with lan(tmp_path, "r1", "r2", "peer") as network:
        run(network, "r1", "r2", announcements=Announcements(count=COUNT, interval_ms=INTERVAL_MS))
        mac = bytes.fromhex(network["r2"].exec("cat", "/sys/class/net/eth0/address").strip().replace(":", ""))
        sent: list[tuple[float, bytes]] = []
        with wire.listening(network["peer"].place) as capture:
            network["r1"].end(signal.SIGKILL)
            network.held_by("r2")

            def hear() -> int:
                sent.extend((at, data) for at, data in capture.frames() if is_about(data, mac))
                return len(sent)

            wait(lambda: hear() > COUNT + 2, "the announcements, and the first repeat of [ARP-5]")
        (first_s, _), (repeat_s, _) = sent[0], sent[COUNT + 2]
        assert 1000 * (repeat_s - first_s) > (COUNT + 0.5) * INTERVAL_MS, "the burst has one announcement too many"
        del sent[COUNT + 2 :]
        request, reply = (
            packets.gratuitous(ipaddress.IPv4Address(SHARED), mac, operation)
            for operation in (packets.ARP_REQUEST, packets.ARP_REPLY)
        )
        assert [data for _, data in sent] == [request, reply, *[request] * (COUNT - 1), reply]
        rounds_ms = [1000 * (b - a) for a, b in itertools.pairwise(at for at, data in sent if data == request)]
        assert all(gap > 0.5 * INTERVAL_MS for gap in rounds_ms), rounds_ms


def is_about(data: bytes, mac: bytes) -> bool:
    """Return whether this is an ARP frame in which this machine announces the address."""
    return data[6:12] == mac and data[12:14] == b"\x08\x06" and data[28:32] == ipaddress.IPv4Address(SHARED).packed


def test_link_local_address_on_two_interfaces_can_have_two_owners(tmp_path: Path) -> None:
    """Many routers are fe80::1 on each VLAN, and clients have this address as their default gateway."""
    groups = (
        values.group("a", "fe80::1/64/eth0", members=("r1", "r2")),
        values.group("b", "fe80::1/64/eth1", members=("r2", "r1")),
    )

    def held() -> list[list[str]]:
        shown = {r.name: r.ip("-o", "addr", "show", "to", "fe80::1") for r in network.routers.values()}
        return [[name for name, text in shown.items() if f" {link} " in text] for link in ("eth0", "eth1")]

    with lan(tmp_path, "r1", "r2", links=2) as network:
        times = {"keepalive_ms": K, "dead_ms": D, "init_dead_ms": values.UNTIL_ALL_ARE_HEARD_MS}
        for router in network.routers.values():
            router.start()
            router.configure(values.entry(values.config(router.name, *groups, fence="Nftables", **times)))
        wait(lambda: held() == [["r1"], ["r2"]], "one owner on each interface")
        network.all_hear_all()
        os.kill(network["r2"].daemon, signal.SIGKILL)
        wait(lambda: held() == [["r1"], ["r1"]], "r1 to have both")
        process, network["r2"].process = network["r2"].process, None
        assert process is not None
        process.wait(START_S)
        network["r2"].start()
        network["r2"].configure(values.entry(values.config("r2", *groups, **times)))
        network.all_hear_all()
        network["r1"].ask("force", to="Standby", group="a")
        wait(lambda: held() == [["r2"], ["r1"]], "group a to move alone")
