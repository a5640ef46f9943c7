"""Which frames count as replies from the LAN, with a real kernel."""

from __future__ import annotations

import contextlib
import ipaddress
import os
from collections.abc import Iterator

import pytest

from testbed import netns
from testbed.lan.waiting import wait
from testbed.netns import ip
from vyos_agent.daemon.kernel.rtnetlink import Kernel, Link
from vyos_agent.daemon.lan import announcer
from vyos_agent.daemon.lan.listener import MAC_OPTION, ExtraSocket, NeighborListener, own_macs

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

ROUTER = ipaddress.IPv6Address("fe80::1")
ALL_NODES = ipaddress.IPv6Address("ff02::1")
ALL_NODES_MAC = bytes.fromhex("333300000001")
NEIGHBOR = bytes.fromhex("020000000001")
STRANGER = bytes.fromhex("020000000002")


@pytest.fixture
def link() -> Iterator[Link]:
    with netns.private(), contextlib.closing(Kernel()) as kernel:
        ip("link", "add", "eth0", "up", "type", "veth", "peer", "name", "switch")
        ip("link", "set", "switch", "up")
        wait(lambda: ip("-6", "address").count("fe80::") == 2, "IPv6 on both ends")
        eth0 = kernel.link("eth0")
        assert eth0 is not None
        yield eth0


def advertisement(mac: bytes, *, tag: str = "", hop_limit: int = 255) -> bytes:
    body = bytes(4) + ROUTER.packed + MAC_OPTION.pack(announcer.TARGET_LINK_LAYER_ADDRESS, 1, mac)
    packet = bytearray(announcer.icmpv6(announcer.NEIGHBOUR_ADVERTISEMENT, body, ROUTER, ALL_NODES))
    packet[7] = hop_limit
    return ALL_NODES_MAC + mac + bytes.fromhex(tag) + announcer.ETH_P_IPV6.to_bytes(2) + packet


@pytest.mark.parametrize("extra", [ExtraSocket.TAP, ExtraSocket.ICMPV6])
@pytest.mark.parametrize(
    ("frame", "counts"),
    [
        pytest.param(advertisement(STRANGER, hop_limit=254), False, id="routed"),
        pytest.param(advertisement(STRANGER, tag="81000007"), False, id="other VLAN"),
        pytest.param(advertisement(STRANGER, tag="8100c000"), True, id="only a priority"),
    ],
)
def test_only_advertisements_from_this_lan_count(link: Link, extra: ExtraSocket, frame: bytes, counts: bool) -> None:
    macs: list[bytes] = []
    with contextlib.closing(NeighborListener(link)) as listener, announcer.sending_socket() as sock:
        listener.use(extra)
        listener.want([ROUTER])
        sock.sendto(frame, ("switch", 0))
        sock.sendto(advertisement(NEIGHBOR), ("switch", 0))

        def has_last_frame() -> bool:
            macs.extend(reply.mac for reply in listener.receive())
            return NEIGHBOR in macs

        wait(has_last_frame, "the last frame")
    assert (STRANGER in macs) == counts


def test_own_macs_with_a_name_that_is_not_utf8(link: Link) -> None:
    ip("link", "add", os.fsdecode(b"caf\xe9"), "address", STRANGER.hex(":"), "type", "bridge")
    assert {link.mac, STRANGER} <= own_macs()
