"""Entries from a peer are untrusted, and connections belong to groups by the rules of docs/protocol.md."""

from __future__ import annotations

import contextlib
import ipaddress
import socket

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyroute2.netlink.nfnetlink.nfctsocket import NFCTAttrTuple, nfct_msg

from vyos_agent.connections import entry, host
from vyos_agent.connections.classifier import Classifier
from vyos_agent.connections.entry import Entry, Malformed
from vyos_agent.edge.kernel.netlink_socket import encode
from vyos_api.sync_protocol import ClusterOrder, GroupOrder, Orders

CLIENT, SERVER, PUBLIC, OWN, PEER = "10.0.1.100", "198.51.100.1", "203.0.113.2", "10.0.1.11", "10.0.1.12"


def message(kind: int = entry.NEW) -> bytes:
    """Return an event of a translated TCP connection, as pyroute2 encodes it."""
    original = NFCTAttrTuple(saddr=CLIENT, daddr=SERVER, proto=6, sport=40_000, dport=443)
    reply = NFCTAttrTuple(saddr=SERVER, daddr=PUBLIC, proto=6, sport=443, dport=50_000)
    attributes = [("CTA_TUPLE_ORIG", {"attrs": original.attrs()}), ("CTA_TUPLE_REPLY", {"attrs": reply.attrs()})]
    return encode(
        nfct_msg(), kind, 0, {"nfgen_family": socket.AF_INET}, [*attributes, ("CTA_STATUS", 30), ("CTA_TIMEOUT", 60)]
    )


def decoded(request: bytes) -> nfct_msg:
    found = nfct_msg(request)
    found.decode()
    return found


def test_copy_has_the_reply_from_before_the_translation_with_the_translated_port() -> None:
    created = decoded(Entry(message()).creation(1))
    reply = NFCTAttrTuple.from_netlink(socket.AF_INET, created.get_attr("CTA_TUPLE_REPLY"))
    assert (reply.saddr, reply.sport, reply.daddr, reply.dport) == (SERVER, 443, CLIENT, 50_000)
    assert created.get_nested("CTA_NAT_SRC", "CTA_NAT_V4_MINIP") == PUBLIC
    assert created.get_attr("CTA_TIMEOUT") > 60 + 2 * entry.PASS_S


@given(
    st.sampled_from([entry.NEW, entry.DELETE]),
    st.lists(st.tuples(st.integers(0, 139), st.integers(0, 255)), max_size=4),
    st.integers(0, 140),
)
def test_damaged_entry_is_refused_or_has_a_tuple_in_every_request(
    kind: int, damage: list[tuple[int, int]], length: int
) -> None:
    """A deletion without a tuple would empty the table."""
    data = bytearray(message(kind))
    for at, value in damage:
        data[at] = value
    if not damage:
        data[:] = length.to_bytes(4, "little") + data[4:length]
    with contextlib.suppress(Malformed):
        for each in entry.split(bytes(data)):
            found = Entry(each)
            entry.ends(each)
            assert int.from_bytes(found.deletion(1)[22:24], "little") & 0x3FFF == 1
            if found.change >= 0:
                assert found.update(1) + found.replacement(1)


GROUPS = (
    GroupOrder("first", ("10.0.1.1", PUBLIC), ("10.0.0.0/16", "10.0.1.0/24", "2001:db8::/32")),
    GroupOrder("second", ("203.0.113.3",), ("10.0.1.0/24", "10.0.2.0/24")),
)
CLASSIFIER = Classifier(Orders((OWN,), (ClusterOrder("c", "r1", 694, (), (PEER,), GROUPS),)))


@pytest.mark.rule("SYNC-6")
@pytest.mark.parametrize(
    ("ends", "group", "masqueraded"),
    [
        pytest.param((OWN, SERVER, SERVER, PUBLIC), None, None, id="begins here"),
        pytest.param((PEER, SERVER, SERVER, PUBLIC), None, None, id="begins on a peer"),
        pytest.param((SERVER, PUBLIC, PUBLIC, SERVER), None, None, id="ends at a shared address"),
        pytest.param((CLIENT, SERVER, SERVER, OWN), None, "first", id="masqueraded"),
        pytest.param(("10.244.0.5", CLIENT, CLIENT, OWN), None, None, id="masqueraded pod"),
        pytest.param((CLIENT, "10.0.1.1", "10.244.0.5", OWN), None, None, id="Service"),
        pytest.param((CLIENT, SERVER, SERVER, "203.0.113.3"), "second", None, id="source NAT"),
        pytest.param((SERVER, "203.0.113.3", CLIENT, SERVER), "second", None, id="port forward"),
        pytest.param((CLIENT, "203.0.113.3", "10.0.2.5", "10.0.1.1"), "first", None, id="source NAT first"),
        pytest.param((CLIENT, SERVER, SERVER, CLIENT), "first", None, id="equal prefixes"),
        pytest.param(("10.0.2.5", CLIENT, CLIENT, "10.0.2.5"), "second", None, id="longest prefix of the source"),
        pytest.param((SERVER, "10.0.2.5", "10.0.2.5", SERVER), "second", None, id="destination"),
        pytest.param(("2001:db8::5", "2001:db9::1", "2001:db9::1", "2001:db8::5"), "first", None, id="IPv6"),
        pytest.param((SERVER, "192.0.2.1", "192.0.2.1", SERVER), None, None, id="other networks"),
    ],
)
def test_connection_belongs_to_the_group_of_the_first_matching_rule(
    ends: tuple[str, ...], group: str | None, masqueraded: str | None
) -> None:
    a, b, c, d = (ipaddress.ip_address(text).packed for text in ends)
    found = CLASSIFIER.group((a, b, c, d)), CLASSIFIER.masqueraded((a, b, c, d))
    assert found == (group and ("c", group), masqueraded and ("c", masqueraded))


def test_standby_lacks_only_what_the_owner_has_and_the_group_needs() -> None:
    """The size of the table is the same in all network namespaces, so no test with daemons can show this."""
    owners = host.Host(262_144, (4, 6), translates=False)
    v4, both = (GroupOrder("g", ("10.0.0.1",), networks, owner="r1") for networks in ((), ("2001:db8::/64",)))
    assert host.compare(host.Host(524_288, (4,)), owners, v4) == {}
    assert host.compare(host.Host(65_536, (4,)), owners, both).keys() == {"TableTooSmall", "NotForwarding"}


def test_nat_for_an_address_that_only_one_member_knows_yet_is_not_compared() -> None:
    old, new = host.Host(translates=True), host.Host(translates=True, snat={"10.0.0.1": True})
    group = GroupOrder("g", ("10.0.0.1",), owner="r1")
    assert host.compare(old, new, group) == host.compare(new, old, group) == {}
