"""Connections of which the standby has only got the SYN."""

from __future__ import annotations

import dataclasses

import pytest

from conntrack.members import Member, new_flow
from conntrack.router import CLIENT, CLIENT6, PUBLIC, ROUTED_PORT, SERVER, SERVER6, TCP
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

ROUTED = SERVER, ROUTED_PORT
SYNPROXY = """add rule inet gateway raw tcp dport 8080 tcp flags syn notrack
insert rule inet gateway forward tcp dport 8080 ct state invalid,untracked synproxy mss 1460"""


@pytest.mark.rule("SYNC-16")
def test_connection_survives_however_far_it_has_come_since_its_syn(r1: Member, r2: Member) -> None:
    r2.exec("nft", "insert rule inet gateway forward ct state new tcp flags != syn drop")
    ends = (CLIENT, (SERVER, 80)), (CLIENT, ROUTED), (SERVER, (PUBLIC, 2222)), (CLIENT6, (SERVER6, 80))
    steps = ("", "<SA >A"), ("", ">S <SA >A"), ("<SA", ">A"), ("<SA >A", ">PA <A"), ("<SA >A", "<PA >A")
    flows = [(new_flow(TCP, *pair), uncopied, rest) for pair in ends for uncopied, rest in steps]
    r1.configure("r1")
    r2.stand_by_for("r1")
    assert all(flow.passes(r1.router, ">S") for flow, _, _ in flows)
    r2.catch_up(r1)
    r1.exec("nft", "insert rule inet gateway forward ct mark set 1")  # its event has no TCP state
    marked = flows[3][0]
    marked.sequences[">"] -= 1
    assert marked.passes(r1.router, ">S")
    r2.catch_up(r1)
    r1.end(kill=True)
    r2.configure("r2")
    for flow, uncopied, rest in flows:
        assert flow.passes(r1.router, uncopied)
        assert flow.passes(r2.router, rest), (flow, rest)
        assert flow.passes(r2.router, ">PA <PA >A <A", b"data"), (flow, rest)
        assert {"ESTABLISHED", "[ASSURED]"} <= set(r2.listed(flow))


@pytest.mark.e2e_long
def test_copies_of_a_syn_flood_can_be_evicted_and_end_with_their_originals(r1: Member, r2: Member) -> None:
    """A full table evicts what is not assured. Its size is that of the whole machine, so the test does not fill it."""

    def flood_on(member: Member) -> list[str]:
        return member.exec("conntrack", "-L", "-p", "tcp", "-d", SERVER).splitlines()

    r1.configure("r1")
    r2.stand_by_for("r1")
    for server, steps in [((SERVER, 80), ">S"), (ROUTED, ">S <SA")] * 500:
        assert new_flow(server=server).passes(r1.router, steps)
    r2.catch_up(r1)
    r2.configure("r2")
    r1.stand_by_for("r2")
    for copies in map(flood_on, (r1, r2)):  # those of r1 are copies of copies
        assert len(copies) == 1_000
        assert [line for line in copies if "ASSURED" in line or int(line.split()[2]) > 120] == []
    r2.exec("conntrack", "-D", "-d", SERVER)
    wait(lambda: not flood_on(r1), "the end of the copies", 10)


@pytest.mark.e2e_long
def test_synproxy_of_the_new_owner_completes_the_handshake_with_the_server(r1: Member, r2: Member) -> None:
    for member in (r1, r2):
        member.exec("nft", SYNPROXY)
        member.exec("sysctl", "-qw", "net.netfilter.nf_conntrack_tcp_loose=0")
    r1.configure("r1")
    r2.stand_by_for("r1")
    flow = new_flow(server=ROUTED)
    cookie = int.from_bytes(r1.router.answer(flow.packet(">S"))[24:28])
    at_server = dataclasses.replace(flow, arrived=(flow.client, flow.server), sequences=dict(flow.sequences))
    flow.sequences["<"] = cookie + 1
    r1.router.answer(flow.packet(">A"))
    wait(lambda: r2.has(flow), "the copy", 10)
    r1.end(kill=True)
    r2.configure("r2")
    r2.router.answer(flow.packet(">A"))  # it must not count as the end of the handshake with the server
    r2.router.answer(at_server.packet("<SA"))
    assert int.from_bytes(r2.router.forward(at_server.packet("<PA", b"data"))[24:28]) == cookie + 1


@pytest.mark.e2e_long
def test_presumed_reply_does_not_win_a_merge_against_a_real_syn(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    r2.stand_by_for("r1")
    flow = new_flow()
    assert flow.passes(r1.router, ">S")
    r2.catch_up(r1)
    r1.end(kill=True)
    r2.configure("r2")
    r1.exec("conntrack", "-F")
    assert flow.passes(r1.router, ">S")  # it gets another port
    r1.configure("r1")
    r2.stand_by_for("r1", merge=1)
    assert flow.passes(r1.router, "<SA >A")
