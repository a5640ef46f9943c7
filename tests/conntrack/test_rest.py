"""Complete copies are rare: what makes them frequent, and what becomes of copies that last for hours."""

from __future__ import annotations

import time

import msgspec
import pytest

from conntrack.members import LINK, SUBNETS, Member, new_flow, sync_config
from conntrack.router import CLIENT, KINDS, OPEN, POLICY, ROUTED_PORT, SERVER, UDP, Flow, begin
from testbed.lan.waiting import wait
from vyos_agent.conntrack import entry
from vyos_agent.sync_protocol import GroupSyncConfig

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

ROUTED, CHECK_S = (SERVER, ROUTED_PORT), 0.7
HOUR_S = 3_600


def sysctls(member: Member, **values: int) -> None:
    member.exec("sysctl", "-qw", *(f"net.netfilter.nf_conntrack_{name}={value}" for name, value in values.items()))


def copied(owner: Member, standby: Member) -> Flow:
    """Start both members, and return a routed UDP flow that both have."""
    owner.constants["schedule.CHECK_S"] = CHECK_S
    flow = new_flow(UDP, server=ROUTED)
    assert flow.passes(owner.router, "> <")
    owner.configure(owner.name)
    standby.stand_by_for(owner.name)
    return flow


def is_at_rest(standby: Member) -> bool:
    before = standby.state.counts.received
    time.sleep(3 * CHECK_S)
    return standby.state.counts.received == before


@pytest.mark.rule("SYNC-14")
def test_entry_that_expires_with_an_event_causes_no_complete_copy(r1: Member, r2: Member) -> None:
    assert all(new_flow().passes(r1.router, OPEN) for _ in range(2))
    flow = copied(r1, r2)
    sysctls(r1, udp_timeout=1, udp_timeout_stream=1)
    assert flow.passes(r1.router, ">")
    wait(lambda: not r2.has(flow), "its end", 10)
    wait(lambda: is_at_rest(r2), "rest", 10)
    assert r2.state.counts.received in (4, 5), "the first copy, the end, and perhaps that the flow is assured"


@pytest.mark.rule("SYNC-14")
def test_busy_udp_flow_that_is_older_than_all_timeouts_survives(r1: Member, r2: Member) -> None:
    for member in (r1, r2):
        sysctls(member, udp_timeout=2, udp_timeout_stream=2)
        member.constants |= {"entry.PASS_S": 2, "entry.LIFETIME_S": 5}
    copied(r1, r2)
    call, end_s = new_flow(UDP), time.monotonic() + 10
    assert call.passes(r1.router, "> <")
    wait(lambda: r2.has(call), "the copy", 10)
    while time.monotonic() < end_s:
        assert call.passes(r1.router, "> <")
        assert r2.has(call)
        time.sleep(0.1)
    r1.end(kill=True)
    r2.configure("r2")
    assert call.passes(r2.router, "<")


def test_refused_entry_is_sent_until_the_standby_accepts_it(r1: Member, r2: Member) -> None:
    r2.constants["writer.DEFERRED_MAX"] = 0
    r2.exec("nft", "insert rule inet gateway postrouting accept")
    sysctls(r2, udp_timeout=3)
    copied(r1, r2)
    flow = new_flow(UDP)
    assert flow.passes(r2.router, ">")
    assert flow.passes(r1.router, ">")
    wait(lambda: "EntriesRefused" in r2.reasons, "the report", 10)
    wait(lambda: not r2.reasons, "its end", 10)
    assert flow.passes(r2.router, "<")


def test_copy_that_a_stray_packet_lets_expire_comes_back(r1: Member, r2: Member) -> None:
    sysctls(r2, udp_timeout=1, udp_timeout_stream=1)
    flow = copied(r1, r2)
    assert flow.passes(r2.router, ">")
    wait(lambda: (words := r2.listed(flow)) and int(words[2]) > HOUR_S, "another copy", 10)
    wait(lambda: is_at_rest(r2), "rest", 10)


def test_copies_that_expire_with_their_originals_cause_no_complete_copy(r1: Member, r2: Member) -> None:
    sysctls(r1, tcp_timeout_syn_sent=4, tcp_timeout_time_wait=4)
    witness, flows = copied(r1, r2), (new_flow(), new_flow())
    expiry_s = time.monotonic() + r2.timeout_s(witness)
    assert flows[0].passes(r1.router, ">S")
    assert flows[1].passes(r1.router, f"{OPEN} >FA <FA >A")
    r2.catch_up(r1)
    wait(lambda: not any(map(r2.has, flows)), "their end", 10)
    time.sleep(4 * CHECK_S)
    assert time.monotonic() + r2.timeout_s(witness) < expiry_s + 2, "a complete copy has renewed it"


def test_former_owner_gets_a_second_copy(r1: Member, r2: Member) -> None:
    r2.configure("r2")
    flow = copied(r1, r2)
    assert flow.passes(r2.router, ">")
    wait(lambda: r2.timeout_s(flow) > HOUR_S, "another copy", 10)
    wait(lambda: is_at_rest(r2), "rest", 10)


def test_entries_that_end_without_events_leave_the_copy_the_count_and_the_report(r1: Member, r2: Member) -> None:
    sysctls(r1, events=0)
    r1.exec("nft", "insert rule inet gateway postrouting tcp dport 90 masquerade")
    old = new_flow(UDP, server=("10.0.1.53", 53))
    assert old.passes(r1.router, "> <")
    assert new_flow(server=(SERVER, 90)).passes(r1.router, OPEN)
    sysctls(r1, events=1)
    copied(r1, r2)
    wait(lambda: "OwnAddress" in r1.reasons and r1.state.counts.entries == 2, "the report", 10)
    r1.exec("conntrack", "-D", "-p", "tcp", "--dport", "90")
    wait(lambda: not r1.reasons, "the end of the report", 10)
    r1.exec("conntrack", "-D", "-p", "udp", "--dport", "53")
    wait(lambda: not r2.has(old) and r1.state.counts.entries == 1, "the sweep", 10)
    wait(lambda: is_at_rest(r2), "rest", 10)


@pytest.mark.parametrize("edited", [0, 1], ids=["owner", "standby"])
def test_connections_of_a_removed_group_are_copied_with_their_new_one(r1: Member, r2: Member, edited: int) -> None:
    member = (r1, r2)[edited]
    copied(r1, r2)
    member.configure("r1", GroupSyncConfig("other", (), (f"{CLIENT}/32",)))
    wait(lambda: is_at_rest(r2), "rest", 10)
    flow = new_flow(server=ROUTED)
    assert flow.passes(r1.router, OPEN)
    r2.catch_up(r1)
    assert not r2.has(flow)
    member.configure("r1")
    wait(lambda: r2.has(flow), "the copy", 10)


@pytest.mark.rule("SYNC-15")
@pytest.mark.parametrize("event", ["takeover", "restart", "no owner", "no sync", "other networks", "end"])
def test_copies_that_no_owner_renews_are_shortened(r1: Member, r2: Member, event: str) -> None:
    flow, foreign = copied(r1, r2), new_flow(UDP, "10.9.0.1", ROUTED)
    assert foreign.passes(r2.router, ">")
    r2.exec("conntrack", "-U", "-s", foreign.client[0], "-t", "7000")
    assert is_at_rest(r2)
    assert r2.timeout_s(flow) > 2 * HOUR_S
    if event in ("restart", "end"):
        r2.end(kill=event == "restart")
    if event in ("takeover", "restart"):
        r2.configure("r2")
    elif event == "other networks":
        r2.configure("r1", networks=SUBNETS[1:])
    elif event != "end":
        r2.configure(None, members=() if event == "no sync" else tuple(LINK))
    wait(lambda: r2.timeout_s(flow) <= 30, "the shortening", 10)
    assert r2.timeout_s(foreign) > 600
    assert flow.passes(r2.router, "<")


@pytest.mark.rule("SYNC-15")
def test_dns_query_expires_with_its_original_despite_a_policy_for_other_flows(r1: Member, r2: Member) -> None:
    r2.exec("nft", POLICY)
    query = new_flow(UDP, server=(SERVER, 53))
    assert query.passes(r1.router, "> <")
    copied(r1, r2)
    wait(lambda: r2.timeout_s(query) <= entry.LIFETIME_S - 5, "the copy to age", 10)
    r2.configure("r2")
    wait(lambda: not r2.report.has_copies, "the shortening", 10)
    assert r2.timeout_s(query) <= 25
    assert query.passes(r2.router, "<")


def test_flapping_stream_does_not_postpone_the_shortening_forever(r1: Member, r2: Member) -> None:
    flow = copied(r1, r2)
    r2.configure("r2")
    for number in range(30):
        r1.configure("r2", networks=(*SUBNETS, f"10.9.{number}.0/24"))  # it reconnects
        time.sleep(0.3)  # each gap is shorter than MOVE_S, and all together outlast DELAYS_MAX of those
    assert r2.timeout_s(flow) <= 30


def test_merged_entries_of_every_kind_are_shortened(r1: Member, r2: Member) -> None:
    def lasting() -> list[str]:
        lines = r2.exec("conntrack", "-L").splitlines()
        return [line for line in lines if int(line.split()[2]) > 600 and "ESTABLISHED" not in line]

    r1.configure("r1")
    r2.configure("r2")
    wait(lambda: not r2.report.has_copies, "the search after the start", 10)
    packets = [begin(r1.router, kind) for kind in KINDS]
    r1.stand_by_for("r2", merge=1)
    wait(lambda: not lasting(), "the shortening", 10)
    assert all(map(r2.router.forward, packets))


@pytest.mark.parametrize("source", ["sysctl", "policy"])
def test_shortening_respects_longer_timeouts_of_the_user(r1: Member, r2: Member, source: str) -> None:
    for member in (r1, r2):
        sysctls(member, tcp_timeout_established=5_000, udp_timeout=5_000 if source == "sysctl" else 30)
        if source == "policy":
            member.exec("nft", POLICY)
    connection, later = new_flow(), new_flow(UDP, server=ROUTED)
    assert connection.passes(r1.router, OPEN)
    flow = copied(r1, r2)
    r2.configure("r2")
    assert later.passes(r2.router, "> <")
    wait(lambda: not r2.report.has_copies, "the shortening", 10)
    assert [r2.timeout_s(kept) for kept in (connection, flow, later)] == pytest.approx([5_000] * 3, abs=60)


@pytest.mark.rule("SYNC-17")
def test_listing_waits_for_the_daemon_while_changes_are_still_sent(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    wait(lambda: not r1.report.has_copies, "the search after the start", 10)
    plain = sync_config("r1", "r1")
    fast = msgspec.structs.replace(plain, clusters=(msgspec.structs.replace(plain.clusters[0], fast_takeover=True),))
    r1.send(fast)
    r2.configure("r1")
    request = wait(lambda: r1.report.listing, "the request", 10)
    r2.catch_up(r1)
    assert not r2.state.in_sync
    r1.send(msgspec.structs.replace(fast, listing=request))
    wait(lambda: r2.state.in_sync and not r1.report.listing, "the complete copy", 10)
