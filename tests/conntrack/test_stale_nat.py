"""Flows that never pause, and whose NAT a move or a boot has made wrong."""

from __future__ import annotations

import pytest

from conntrack.members import Member, new_flow
from conntrack.router import INSIDE, OPEN, POD, PUBLIC, ROUTED_PORT, RULES, SERVER, UDP, Flow, endpoints
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

THROUGH_OWNER = "ip", "route", "add", "default", "dev", "lan", "metric", "5"
OF_GROUP = "ip", "route", "add", "default", "dev", "wan", "protocol", "118"


def source(member: Member, flow: Flow) -> str:
    """Send a packet, and return the source address with which it leaves."""
    return endpoints(member.router.forward(flow.packet(">")))[0][0]


@pytest.mark.rule("SYNC-13")
def test_pod_of_the_previous_owner_loses_the_public_address_for_good(r1: Member, r2: Member) -> None:
    r2.exec("ip", "route", "replace", "10.244.0.0/24", "via", "192.0.2.1")
    r1.configure("r1")
    r2.stand_by_for("r1")
    flow = new_flow(UDP, POD)
    assert source(r1, flow) == PUBLIC
    r2.catch_up(r1)
    r2.configure("r2")
    r1.exec(*THROUGH_OWNER)
    r1.configure(None)
    wait(lambda: not r1.has(flow), "the deletion", 10)
    r1.stand_by_for("r2")
    assert source(r1, flow) == POD, "the new owner's copy must not bring the entry back"


@pytest.mark.rule("SYNC-13")
def test_flows_from_before_the_groups_route_get_nat_and_working_ones_stay(r1: Member) -> None:
    r1.exec(*THROUGH_OWNER)
    r1.exec("nft", f"add rule inet gateway postrouting ip saddr {POD} snat ip to 10.0.1.11")
    phone, pod = new_flow(UDP), new_flow(UDP, POD)
    routed = [new_flow(UDP, server=(SERVER, ROUTED_PORT)), new_flow(server=(SERVER, ROUTED_PORT))]
    assert phone.passes(r1.router, ">")
    assert all(flow.passes(r1.router, OPEN) for flow in (pod, *routed))
    r1.configure("r1")
    wait(lambda: not r1.has(phone), "the search after the claim", 10)
    assert PUBLIC not in (source(r1, phone), source(r1, pod))
    r1.exec(*OF_GROUP)
    wait(lambda: source(r1, phone) == source(r1, pod) == PUBLIC, "the search after the route", 10)
    assert all(flow.passes(r1.router, "<A") for flow in routed)


@pytest.mark.e2e_long
def test_flows_follow_a_reloaded_firewall_and_a_new_public_address(r1: Member) -> None:
    phone, unanswered = new_flow(UDP), new_flow(UDP, server=(SERVER, ROUTED_PORT))
    assert unanswered.passes(r1.router, ">")
    r1.configure("r1")
    wait(lambda: not r1.has(unanswered), "the search after the claim", 10)
    r1.exec("nft", "flush chain inet gateway postrouting")
    assert source(r1, phone) != PUBLIC
    r1.exec("nft", f"flush ruleset\n{RULES}")
    wait(lambda: source(r1, phone) == PUBLIC, "the search after the reload", 10)
    assert phone.passes(r1.router, "> <")
    r1.exec("nft", "insert rule inet gateway postrouting snat ip to 203.0.113.3")
    r1.configure("r1", addresses=(INSIDE, "203.0.113.3"))
    wait(lambda: source(r1, phone) == "203.0.113.3", "the search after the edit", 10)
