"""Entries from a peer are untrusted, and connections belong to groups by the rules of docs/protocol.md."""

from __future__ import annotations

import contextlib
import ipaddress
import socket

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from pyroute2.netlink.nfnetlink.nfctsocket import NFCTAttrTuple, nfct_msg

from conntrack.record import load
from vyos_agent.conntrack import entry, host_settings
from vyos_agent.conntrack.classifier import Classifier
from vyos_agent.conntrack.entry import Entry, Malformed
from vyos_agent.netlink.netlink_socket import HEADER, encode
from vyos_agent.sync_protocol import ClusterSyncConfig, GroupSyncConfig, SyncConfig

CLIENT, SERVER, PUBLIC, OWN, PEER = "10.0.1.100", "198.51.100.1", "203.0.113.2", "10.0.1.11", "10.0.1.12"


def message() -> bytes:
    """Return an event of a translated TCP connection, as pyroute2 encodes it."""
    original = NFCTAttrTuple(saddr=CLIENT, daddr=SERVER, proto=6, sport=40_000, dport=443)
    reply = NFCTAttrTuple(saddr=SERVER, daddr=PUBLIC, proto=6, sport=443, dport=50_000)
    attributes = [("CTA_TUPLE_ORIG", {"attrs": original.attrs()}), ("CTA_TUPLE_REPLY", {"attrs": reply.attrs()})]
    return encode(
        nfct_msg(),
        entry.NEW,
        0,
        {"nfgen_family": socket.AF_INET},
        [*attributes, ("CTA_STATUS", 30), ("CTA_TIMEOUT", 60)],
    )


def decoded(request: bytes) -> nfct_msg:
    parsed = nfct_msg(request)
    parsed.decode()
    return parsed


def test_copy_has_the_reply_from_before_the_translation_with_the_translated_port() -> None:
    created = decoded(Entry(message()).creation(1))
    reply = NFCTAttrTuple.from_netlink(socket.AF_INET, created.get_attr("CTA_TUPLE_REPLY"))
    assert (reply.saddr, reply.sport, reply.daddr, reply.dport) == (SERVER, 443, CLIENT, 50_000)
    assert created.get_nested("CTA_NAT_SRC", "CTA_NAT_V4_MINIP") == PUBLIC
    assert created.get_attr("CTA_TIMEOUT") > 60 + 2 * 3_600, "it outlasts two of the hourly copies"


MESSAGES = [m for flow in load().values() for m in entry.split(flow.events + flow.dump + flow.deletions)]


def test_recorded_entries_are_read_as_pyroute2_reads_them() -> None:
    for recorded in MESSAGES:
        ours, theirs = Entry(recorded), decoded(recorded)
        tuples = [
            NFCTAttrTuple.from_netlink(recorded[16], theirs.get_attr(f"CTA_TUPLE_{d}")) for d in ("ORIG", "REPLY")
        ]
        assert [str(ipaddress.ip_address(end)) for end in ours.ends] == [a for t in tuples for a in (t.saddr, t.daddr)]
        assert ours.protocol == tuples[0].proto


def test_no_entry_that_packets_have_made_looks_like_an_unused_copy() -> None:
    defaults_s = {(17, False): 30, (17, True): 120, (1, False): 30, (58, False): 30}
    assert [
        kind
        for kind, flow in load().items()
        for local in entry.usable(entry.split(flow.dump))
        if local.is_unused_copy(defaults_s)
    ] == []


@given(
    st.sampled_from(MESSAGES),
    st.lists(st.tuples(st.integers(4, 300), st.integers(0, 8), st.binary(max_size=8))),
    st.integers(5, 100),
)
@example(HEADER.pack(20, entry.DELETE, 0, 0, 0) + b"\2\0\0\0", [], 5)
def test_damaged_entry_is_rejected_or_has_a_tuple_in_every_request(
    recorded: bytes, damage: list[tuple[int, int, bytes]], words: int
) -> None:
    """A deletion without a tuple would empty the table."""
    data = bytearray(recorded)
    for at, length, replacement in damage:
        data[at : at + length] = replacement
    length = 4 * min(words, len(data) // 4)
    with contextlib.suppress(Malformed):
        for damaged in map(Entry, entry.split(length.to_bytes(4, "little") + data[4:length])):
            requests = damaged.deletion(1)
            if damaged.change >= 0:
                requests += damaged.update(1) + damaged.replacement(1)
                assert not (damaged.is_unused_copy({}) and damaged.checks_windows)
            assert all(int.from_bytes(request[22:24], "little") & 0x3FFF in (1, 2) for request in entry.split(requests))


GROUPS = (
    GroupSyncConfig("first", ("10.0.1.1", PUBLIC), ("10.0.0.0/16", "10.0.1.0/24", "2001:db8::/32")),
    GroupSyncConfig("second", ("203.0.113.3",), ("10.0.1.0/24", "10.0.2.0/24", "::/0")),
)
CLASSIFIER = Classifier(SyncConfig((OWN,), (ClusterSyncConfig("c", "r1", 694, (), (PEER,), GROUPS),)))


@pytest.mark.rule("SYNC-6")
@pytest.mark.parametrize(
    ("ends", "group"),
    [
        pytest.param((OWN, SERVER, SERVER, PUBLIC), None, id="begins here"),
        pytest.param((PEER, SERVER, SERVER, PUBLIC), None, id="begins on a peer"),
        pytest.param((SERVER, PUBLIC, PUBLIC, SERVER), None, id="ends at a shared address"),
        pytest.param((CLIENT, SERVER, SERVER, OWN), None, id="masqueraded"),
        pytest.param(("10.244.0.5", CLIENT, CLIENT, OWN), None, id="masqueraded pod"),
        pytest.param((CLIENT, "10.0.1.1", "10.244.0.5", OWN), None, id="Service"),
        pytest.param((CLIENT, SERVER, SERVER, "203.0.113.3"), "second", id="source NAT"),
        pytest.param((SERVER, "203.0.113.3", CLIENT, SERVER), "second", id="port forward"),
        pytest.param((CLIENT, "203.0.113.3", "10.0.2.5", "10.0.1.1"), "first", id="source NAT first"),
        pytest.param((CLIENT, SERVER, SERVER, CLIENT), "first", id="equal prefixes"),
        pytest.param(("10.0.2.5", CLIENT, CLIENT, "10.0.2.5"), "second", id="longest prefix of the source"),
        pytest.param((SERVER, "10.0.2.5", "10.0.2.5", SERVER), "second", id="destination"),
        pytest.param(("2001:db8::5", "2001:db9::1", "2001:db9::1", "2001:db8::5"), "first", id="IPv6"),
        pytest.param(("2001:db9::1", "2001:db8::5", "2001:db8::5", "2001:db9::1"), "first", id="destination before /0"),
        pytest.param(("2001:db9::1", "2001:db9::2", "2001:db9::2", "2001:db9::1"), "second", id="/0"),
        pytest.param((SERVER, "192.0.2.1", "192.0.2.1", SERVER), None, id="other networks"),
    ],
)
def test_connection_belongs_to_the_group_of_the_first_matching_rule(ends: tuple[str, ...], group: str | None) -> None:
    a, b, c, d = (ipaddress.ip_address(text).packed for text in ends)
    assert CLASSIFIER.group((a, b, c, d)) == (group and ("c", group))


def test_standby_with_a_smaller_table_is_reported() -> None:
    """The size of the table is the same in all network namespaces, so no test with daemons can show this."""
    owners = host_settings.Host(262_144, (4, 6), translates=False)
    assert not list(host_settings.compare(host_settings.Host(524_288, (4,)), owners, "r1"))
    assert [problem.reason for problem in host_settings.compare(host_settings.Host(65_536, (4,)), owners, "r1")] == [
        "TableTooSmall"
    ]
    assert not list(host_settings.compare(host_settings.Host(262_144, (4,)), owners, "r1"))


def test_nat_for_an_address_that_only_one_member_knows_yet_is_not_compared() -> None:
    old, new = host_settings.Host(translates=True), host_settings.Host(translates=True, snat={"10.0.0.1": True})
    assert [*host_settings.compare(old, new, "r1"), *host_settings.compare(new, old, "r1")] == []
