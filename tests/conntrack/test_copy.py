"""What a standby writes into its kernel, what it deletes there, and what it leaves alone."""

from __future__ import annotations

import dataclasses
import random
import socket

import pytest

from conntrack.members import CLUSTER, LINK, PORT, SECRET, Member, dumped, new_flow, record
from conntrack.record import load
from conntrack.router import KINDS, OPEN, POD, POLICY, PUBLIC, ROUTED_PORT, SERVER, TCP, UDP, begin, endpoints
from testbed import netns
from testbed.lan.waiting import wait
from vyos_agent.conntrack import entry, listener, stream
from vyos_agent.conntrack.stream import Kind
from vyos_agent.conntrack.tls import Credentials

pytestmark = pytest.mark.netns

RECORDED = load()
ROUTED = SERVER, ROUTED_PORT


def complete_copy(*messages: bytes) -> bytes:
    return record(Kind.BEGIN) + b"".join(record(Kind.ENTRIES, part) for part in messages) + record(Kind.END)


def kinds_on(member: Member) -> set[str]:
    """Return the recorded flows of which a member has an entry."""
    originals = set(map(entry.original, netns.within(member.place, dumped)))
    return {kind for kind, flow in RECORDED.items() if originals & set(map(entry.original, entry.split(flow.dump)))}


@pytest.mark.parametrize("parts", [("dump",), ("events", "dump")], ids="+".join)
def test_standby_forwards_each_recorded_flow_as_the_owner_did(r1: Member, r2: Member, parts: tuple[str, ...]) -> None:
    messages = (m for flow in RECORDED.values() for part in parts for m in entry.split(getattr(flow, part)))
    r1.play_owner(r2)(complete_copy(*messages))
    wait(lambda: r2.state.in_sync, "a complete copy", 10)
    assert (kinds_on(r2), r2.state.counts.refused) == (KINDS.keys(), 0)
    r2.configure("r2")
    assert [kind for kind, flow in RECORDED.items() if r2.router.forward(flow.packet) != flow.forwarded] == []


def test_recorded_flows_end_with_their_events_or_with_the_sweep(r1: Member, r2: Member) -> None:
    send = r1.play_owner(r2)
    everything = complete_copy(*(flow.events for flow in RECORDED.values()))
    deletions = record(Kind.ENTRIES, b"".join(flow.deletions for flow in RECORDED.values()))
    for end in (deletions, complete_copy()):
        send(everything)
        wait(lambda: kinds_on(r2) == KINDS.keys(), "all copies", 10)
        send(end)
        wait(lambda: not kinds_on(r2), "their end", 10)


def test_sender_passes_on_each_kind_of_flow_from_its_dump_and_its_events(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    packets = {kind: begin(r1.router, kind) for kind in list(KINDS)[::2]}
    r2.stand_by_for("r1")
    packets |= {kind: begin(r1.router, kind) for kind in list(KINDS)[1::2]}
    r2.catch_up(r1)
    assert r2.reasons == r1.reasons == set()
    r2.configure("r2")
    forwarded = {kind: r2.router.forward(packet) for kind, packet in packets.items()}
    assert forwarded == {kind: r1.router.forward(packet) or None for kind, packet in packets.items()}


@pytest.mark.rule("SYNC-10")
def test_odd_entries_are_skipped_and_counted_and_only_broken_framing_ends_the_stream(r1: Member, r2: Member) -> None:
    send, good = r1.play_owner(r2), RECORDED["udp"].dump
    odd = good[:16] + b"\xff" + good[17:]  # an unknown address family
    send(complete_copy(odd + good))
    wait(lambda: r2.state.in_sync, "a complete copy", 10)
    assert (kinds_on(r2), r2.state.counts.refused) == ({"udp"}, 1)
    send(record(Kind.ENTRIES, odd * 20))
    wait(lambda: r2.state.counts.refused == 21, "the count", 10)
    assert (r2.state.in_sync, r2.report.errors) == (False, {})
    send(record(Kind.ENTRIES, good[:-4]))
    wait(lambda: r2.report.errors == {"Garbage": 1}, "the end of the stream", 10)


@pytest.mark.e2e_long
def test_damaged_entries_neither_end_the_stream_nor_delete_other_connections(r1: Member, r2: Member) -> None:
    rng, own = random.Random(1), new_flow(server=ROUTED)
    assert own.passes(r2.router, OPEN)
    samples = [m for flow in RECORDED.values() for m in entry.split(flow.events + flow.dump + flow.deletions)]
    damaged = [bytearray(message) for message in rng.choices(samples, k=5_000)]
    for message in damaged:
        for _ in range(rng.randint(1, 3)):
            message[rng.randrange(4, len(message))] = rng.choice((0, 1, 4, 8, 255, rng.randrange(256)))
    last = RECORDED["udp"].dump
    r1.play_owner(r2)(complete_copy(*map(bytes, damaged)) + complete_copy(last))
    wait(lambda: r2.state.counts.refused and "EntriesRefused" not in r2.reasons, "the second copy")
    assert r2.report.errors == {}
    assert own.passes(r2.router, "<A")


@pytest.mark.rule("SYNC-9")
def test_sweep_leaves_what_the_standby_carries(r1: Member, r2: Member) -> None:
    r2.exec("nft", f"add rule inet gateway prerouting th dport 88 dnat ip to {POD}")
    r2.exec("nft", POLICY)
    carried = [
        (new_flow(TCP, server=("10.96.0.9", 88)), OPEN),
        (new_flow(UDP, server=("203.0.113.2", 88)), "> <"),
        (new_flow(TCP, server=ROUTED), ">A <A"),  # the kernel ignores its windows, as those of a copy
        (new_flow(TCP, server=ROUTED), ">S"),
        (new_flow(UDP, server=ROUTED), ">"),
    ]
    assert all(flow.passes(r2.router, steps) for flow, steps in carried)
    stale = new_flow()
    assert stale.passes(r2.router, OPEN)
    r1.configure("r1")
    r2.stand_by_for("r1")
    wait(lambda: not r2.has(stale), "the sweep", 10)
    assert [flow for flow, _ in carried if not r2.has(flow)] == []


@pytest.mark.e2e_long
def test_sweep_leaves_the_connections_of_a_new_owner_whose_config_is_late(r1: Member, r2: Member) -> None:
    send, opened = r1.play_owner(r2), new_flow()
    send(record(Kind.ENTRIES, RECORDED["tcp-established"].dump))
    wait(lambda: kinds_on(r2), "a stale copy", 10)
    r2.exec("ip", "address", "add", PUBLIC, "dev", "wan")
    assert opened.passes(r2.router, OPEN)
    send(complete_copy())
    wait(lambda: not kinds_on(r2), "the sweep", 10)
    assert opened.passes(r2.router, "<A")


@pytest.mark.rule("SYNC-9")
def test_flows_that_pass_both_routers_keep_the_standbys_entry_until_it_takes_over(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    r2.stand_by_for("r1")
    r2.exec("nft", "insert rule inet gateway postrouting accept")  # its way out leads through the owner
    ended = [new_flow(UDP, server=ROUTED), new_flow(TCP, server=ROUTED)]
    translated = [new_flow(UDP), new_flow(UDP, POD)]
    for flow in ended + translated:
        assert flow.passes(r2.router, ">S")
        assert flow.passes(r1.router, ">S")
    r1.exec("nft", f"add rule inet gateway prerouting th dport 88 dnat ip to {POD}")
    to_service = new_flow(server=("203.0.113.2", 88))
    assert dataclasses.replace(to_service, server=(POD, 88)).passes(r2.router, OPEN)
    assert to_service.passes(r1.router, OPEN)
    r2.catch_up(r1)
    r1.exec("conntrack", "-D", "--dst", SERVER, "--reply-dst", ended[0].client[0])
    r2.catch_up(r1)
    assert all(map(r2.has, ended))
    for flow in translated:
        assert endpoints(r2.router.forward(flow.packet(">")))[0] == flow.client
    r2.configure("r2")
    assert all(flow.passes(r2.router, "<A") for flow in (*translated, to_service))


@pytest.mark.threat("TENANT-4")
def test_pod_of_a_member_cannot_take_the_handshake_slot_of_its_standby(r1: Member, r2: Member) -> None:
    """The pod is masqueraded, so its connections differ from the standby's only in their TTL."""

    def occupy() -> None:
        for _ in range(2 * listener.HANDSHAKES_MAX):
            r2.socket().connect((LINK["r1"], PORT))

    r1.configure("r1")
    occupy()
    with netns.within(r2.place, lambda: stream.tcp_socket(socket.AF_INET)) as standby:
        standby.settimeout(10)
        standby.connect((LINK["r1"], PORT))
        occupy()
        wait(lambda: r1.report.errors.get("Busy", 0) > 2 * listener.HANDSHAKES_MAX, "the evictions", 10)
        standby.sendall(stream.MAGIC + bytes.fromhex(CLUSTER))
        with Credentials([SECRET]).client.wrap_socket(standby) as secured:
            assert secured.version(), "ssl skips the handshake on a socket that was reset"
