"""The network and the probe of `make bench WHAT=growth`."""

import ipaddress
import re
import socket

import pytest

from benchmarks.gateway import capture, growth
from testbed import shell
from testbed.lan import campus
from testbed.paths import REPO


def test_no_lan_is_in_a_network_that_the_example_firewall_closes() -> None:
    firewall = (REPO / "examples/gateway.nft").read_text()
    pods, services = map(ipaddress.ip_network, re.findall(r"define (?:PODS|SERVICES) = (\S+)", firewall))
    shared = map(ipaddress.ip_address, campus.addresses(max(growth.LANS)))
    assert not [ip for ip in shared if ip in pods or ip in services]


OLD, FIRST, LAST, LAST_V6 = "192.168.0.12", "10.1.1.1", "10.1.2.1", "fd00:a:2::1"


def ipv4(protocol: int, source: str, to_mac: bytes = bytes(6)) -> bytes:
    """Return a frame whose payload is zeros, which in ICMP is an echo reply."""
    return to_mac + bytes(6) + b"\x08\x00" + bytes(9) + bytes([protocol, 0, 0]) + socket.inet_aton(source) + bytes(12)


def icmpv6(kind: int, ip: str, to_mac: bytes = bytes(6)) -> bytes:
    packed = ipaddress.ip_address(ip).packed
    header = bytes(6) + bytes([socket.IPPROTO_ICMPV6, 255]) + packed + bytes(16)
    return to_mac + bytes(6) + b"\x86\xdd" + header + bytes([kind]) + bytes(7) + packed


def gratuitous_arp(ip: str) -> bytes:
    return bytes(12) + b"\x08\x06" + bytes(8) + (bytes(6) + socket.inet_aton(ip)) * 2


def takeover_ms(later: dict[int, bytes]) -> float:
    """The old owner falls silent at 5 ms. The last LAN is announced, and replies only in IPv4, until `later`."""
    frames = {
        1: ipv4(112, OLD, b"\x01\x00\x5e\x00\x00\x12"),
        2: icmpv6(129, LAST_V6),
        10: gratuitous_arp(LAST),
        11: icmpv6(136, LAST_V6, b"\x33\x33\x00\x00\x00\x01"),
        12: ipv4(socket.IPPROTO_ICMP, LAST),
    }
    stamped = [(at_ms * 10**6, frame) for at_ms, frame in (frames | later).items()]
    return capture.takeover_ms(stamped, OLD, 5 * 10**6, shared=[FIRST, LAST, LAST_V6], pinged=[LAST, LAST_V6])


def test_a_takeover_lasts_until_the_last_reply_or_announcement() -> None:
    assert takeover_ms({13: gratuitous_arp(FIRST), 31: icmpv6(129, LAST_V6), 32: icmpv6(129, LAST_V6)}) == 30
    assert takeover_ms({13: icmpv6(129, LAST_V6), 21: gratuitous_arp(FIRST)}) == 20


def test_an_announced_address_that_never_replies_is_an_error() -> None:
    with pytest.raises(shell.TestbedError, match=LAST_V6):
        takeover_ms({13: gratuitous_arp(FIRST)})
