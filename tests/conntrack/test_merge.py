"""Two owners meet: r1 loses, and passes its entries to r2."""

from __future__ import annotations

import dataclasses
import time

import msgspec
import pytest

from conntrack.members import Member, new_flow, record, sync_config
from conntrack.router import KINDS, OPEN, POD, PUBLIC, PUBLIC6, ROUTED_PORT, SERVER, UDP, Flow, begin
from testbed.lan.waiting import wait
from vyos_agent.conntrack.stream import Kind
from vyos_agent.sync_protocol import MergeResult

pytestmark = pytest.mark.netns


@pytest.mark.rule("SYNC-11")
def test_flows_of_both_sides_survive_on_both_members(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    r2.configure("r2")
    packets = {kind: begin(r1.router, kind) for kind in KINDS}
    winners, of_pod = new_flow(server=(SERVER, 90)), new_flow(client=POD, server=(SERVER, 91))
    assert winners.passes(r2.router, OPEN)
    assert of_pod.passes(r1.router, OPEN)
    r1.stand_by_for("r2", merge=1)
    assert r1.state.merged == MergeResult(1)
    assert of_pod.passes(r2.router, "<A")
    forwarded = {kind: r1.router.forward(packet) for kind, packet in packets.items()}
    assert forwarded == {kind: r2.router.forward(packet) or None for kind, packet in packets.items()}
    assert winners.passes(r1.router, "<A")


def masqueraded_flow(owner: Member) -> Flow:
    owner.exec("ip", "-4", "address", "flush", "dev", "wan")
    owner.configure(owner.name)
    owner.exec("ip", "route", "replace", "default", "dev", "wan")
    owner.exec("nft", "insert rule inet gateway postrouting oif wan masquerade fully-random")
    flow = new_flow()
    assert flow.passes(owner.router, OPEN)
    return flow


def test_masqueraded_flows_survive_although_the_kernel_deletes_them_with_the_address(r1: Member, r2: Member) -> None:
    flow = masqueraded_flow(r1)
    r2.configure("r2")
    r1.stand_by_for("r2", merge=1)
    assert flow.passes(r2.router, "<A")


@pytest.mark.parametrize("merge", [0, 1], ids=["handover", "settlement"])
def test_member_that_gets_the_group_back_without_a_copy_restores_masqueraded_entries(r1: Member, merge: int) -> None:
    flow = masqueraded_flow(r1)
    r1.configure("r2", merge=merge)
    wait(lambda: not r1.has(flow), "the kernel to delete the entry", 10)
    r1.configure("r1")
    wait(lambda: r1.has(flow), "the restored entry", 10)
    assert flow.passes(r1.router, "<A")


def lack_addresses(owner: Member, *missing: str) -> None:
    """Send the configuration of an owner that waits for these addresses from its provider."""
    config = sync_config(owner.name, owner.name, uplinks=("wan",))
    (cluster,) = config.clusters
    (group,) = cluster.groups
    group = msgspec.structs.replace(group, held=tuple(ip for ip in group.addresses if ip not in missing))
    owner.send(msgspec.structs.replace(config, clusters=(msgspec.structs.replace(cluster, groups=(group,)),)))


@pytest.mark.rule("UPLINK-3")
def test_masqueraded_entries_wait_only_for_their_own_address(r1: Member) -> None:
    flow = masqueraded_flow(r1)
    r1.exec("ip", "address", "del", f"{PUBLIC}/32", "dev", "wan")
    wait(lambda: not r1.has(flow), "the kernel to delete the entry", 10)
    for missing in ([PUBLIC, PUBLIC6], [PUBLIC]):
        lack_addresses(r1, *missing)
        time.sleep(0.3)  # a restored entry would appear within milliseconds
        assert not r1.has(flow)

    r1.exec("ip", "address", "add", f"{PUBLIC}/32", "dev", "wan")
    lack_addresses(r1, PUBLIC6)
    wait(lambda: r1.has(flow), "the restored entry", 10)
    assert flow.passes(r1.router, "<A")


@pytest.mark.rule("SYNC-18")
@pytest.mark.parametrize("meanwhile", ["r1", "r2"], ids=["split brain", "standby"])
def test_connection_survives_a_detour_through_a_member_that_dies(r1: Member, r2: Member, meanwhile: str) -> None:
    r1.configure("r1")
    r2.stand_by_for("r1")
    wait(lambda: not r1.report.has_copies, "the search after the start", 10)
    flow = new_flow()
    assert flow.passes(r1.router, OPEN)
    r2.catch_up(r1)
    flow.sequences = {">": 9_000_000, "<": 9_000_000}
    assert flow.passes(r2.router, ">A <A")
    assert not flow.passes(r1.router, "<A"), "an owner whose standby is connected still checks TCP windows"
    r1.configure(meanwhile)
    r2.end(kill=True)
    wait(lambda: flow.passes(r1.router, "<A >A"), "the connection", 10)


@pytest.mark.rule("SYNC-12")
def test_winner_keeps_a_nat_port_that_both_have_given_away(r1: Member, r2: Member) -> None:
    losers, winners = new_flow(), new_flow()
    for member, flow in ((r1, losers), (r2, winners)):
        member.configure(member.name)
        member.exec("nft", f"insert rule inet gateway postrouting tcp dport 80 snat ip to {PUBLIC}:5000")
        assert flow.passes(member.router, OPEN)
    r1.stand_by_for("r2", merge=1)
    assert r1.state.merged.problem
    assert winners.passes(r2.router, "<A")
    assert winners.passes(r1.router, "<A"), "it must survive the next failover, too"


@pytest.mark.rule("SYNC-12")
def test_entries_of_the_winner_give_way_only_if_they_do_not_work(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    r2.configure("r2")
    wait(lambda: not r2.report.has_copies, "the search after the start", 10)
    early, adapted, moved = new_flow(UDP), new_flow(UDP, server=(SERVER, 53)), new_flow(server=(SERVER, ROUTED_PORT))
    assert early.passes(r1.router, "> <")
    r2.router.forward(early.packet(">"))  # it gets another port, which the server ignores
    assert adapted.passes(r1.router, "> <")
    assert adapted.passes(r2.router, "> <")
    assert moved.passes(r2.router, OPEN)
    moved.sequences = {">": 9_000_000, "<": 9_000_000}
    assert moved.passes(r1.router, ">A <A")
    r1.stand_by_for("r2", merge=1)
    assert [flow for flow in (early, adapted, moved) if not flow.passes(r2.router, "<A")] == []


@pytest.mark.e2e_long
def test_call_gets_its_port_back_even_if_the_server_has_replied_to_another(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    r2.configure("r2")
    call = new_flow(UDP)
    wait(lambda: call.passes(r1.router, "> <") and "ASSURED" in r1.exec("conntrack", "-L", "-p", "udp"), "a stream")
    assert dataclasses.replace(call).passes(r2.router, "> <")
    r1.stand_by_for("r2", merge=1)
    assert call.passes(r2.router, "<")


def test_owner_without_a_copy_gets_the_entries_of_a_member_that_has_just_started(r1: Member, r2: Member) -> None:
    flow = new_flow()
    assert flow.passes(r1.router, OPEN)
    r2.configure("r2", without_copy=True)
    r1.stand_by_for("r2", without_copy=True)
    assert flow.passes(r2.router, "<A")


@pytest.mark.e2e_long
def test_winner_that_skips_the_merge_is_reported(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    flow = new_flow()
    assert flow.passes(r1.router, OPEN)
    r2.play_owner(r1, merge=1)(record(Kind.BEGIN) + record(Kind.END))
    wait(lambda: r1.state.merged.problem and not r1.has(flow), "the report and the sweep", 10)
