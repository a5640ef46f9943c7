"""Connections that cannot survive are reported, unless they are those of pods and Services."""

from __future__ import annotations

import time

import msgspec
import pytest

from conntrack.members import GROUP, SUBNETS, Member, new_flow
from conntrack.router import CLIENT, INSIDE, OPEN, POD, PUBLIC, ROUTED_PORT, SERVER, TCP, Flow
from testbed.lan.waiting import wait
from vyos_agent.conntrack.context import MOVE_S
from vyos_agent.sync_protocol import GroupSyncConfig

pytestmark = pytest.mark.netns

ROUTED, BRANCH = (SERVER, ROUTED_PORT), "10.7.0.5"
LAN_ONLY = {"addresses": (INSIDE,), "networks": SUBNETS[:1], "subnets": SUBNETS[:1], "interfaces": ("lan",)}
UPLINK = GroupSyncConfig("uplink", (PUBLIC,), subnets=SUBNETS[1:2], interfaces=("wan",))
NAT = f"""insert rule inet gateway postrouting tcp dport 90-93 masquerade
add rule inet gateway prerouting tcp dport 91 dnat ip to 10.0.1.80
add rule inet gateway prerouting tcp dport 92 dnat ip to {POD}
table ip kube-proxy {{
  chain endpoint-web {{ dnat to 10.0.1.13; }}
  chain services {{ type nat hook prerouting priority dstnat; tcp dport 93 goto endpoint-web; }}
}}"""


def reasons(member: Member, *flows: Flow) -> set[str]:
    """Open connections, and return the problems of the next report."""
    assert all(flow.passes(member.router, OPEN) for flow in flows)
    for _ in range(2):  # the first one may be older than the events
        wait(lambda last=member.report: member.report is not last, "a report")  # type: ignore[misc]
    return member.reasons


@pytest.fixture
def owner(r1: Member) -> Member:
    r1.exec("nft", NAT)
    for network, next_hop in (("10.7.0.0/16", "10.0.1.7"), ("10.244.3.0/24", "10.0.1.13")):
        r1.exec("ip", "route", "add", network, "via", next_hop)
    r1.configure("r1")
    return r1


def test_pods_services_and_copied_connections_are_not_reported(owner: Member) -> None:
    pairs = [
        (CLIENT, (POD, 90)),
        (CLIENT, ("10.244.3.5", 90)),
        (CLIENT, (PUBLIC, 92)),
        (CLIENT, (PUBLIC, 93)),
        (CLIENT, ("10.96.0.1", 91)),
        (CLIENT, ("10.0.1.11", 91)),
        (POD, (CLIENT, 90)),
        (POD, ROUTED),
        ("10.244.3.5", (POD, 80)),
        (BRANCH, (SERVER, 80)),
    ]
    assert reasons(owner, *(new_flow(TCP, *pair) for pair in pairs)) == set()


def test_hairpin_nat_and_unlisted_clients_are_reported_until_that_ends(owner: Member) -> None:
    flows = new_flow(server=(PUBLIC, 91)), new_flow(TCP, BRANCH, ROUTED)
    assert reasons(owner, *flows) == {"OwnAddress", "UnlistedNetwork"}
    owner.configure("r1", networks=(*SUBNETS, "10.7.0.0/16"))
    owner.exec("conntrack", "-D", "-p", "tcp", "--dport", "91")
    wait(lambda: not owner.reasons, "the end of both reports", 10)


@pytest.mark.e2e_long
def test_listed_networks_are_final_unless_none_is_behind_the_group(owner: Member) -> None:
    owner.configure("r1", networks=("10.7.0.0/16",))
    assert reasons(owner) | reasons(owner, new_flow(server=ROUTED)) == set()
    owner.configure("r1", networks=("10.0.11.0/24",))
    wait(lambda: reasons(owner, new_flow(server=ROUTED)) == {"UnlistedNetwork"}, "the report of the typo", 10)


@pytest.mark.e2e_long
def test_nat_address_of_another_group_is_reported(owner: Member) -> None:
    owner.configure("r1", UPLINK, **LAN_ONLY)
    assert reasons(owner, new_flow(client=POD)) == set()
    assert reasons(owner, new_flow()) == {"NATNotSynced"}
    owner.configure("r1", msgspec.structs.replace(UPLINK, members=GROUP.members, owner="r2"), **LAN_ONLY)
    wait(lambda: reasons(owner, new_flow()) == {"AsymmetricPath"}, "the report that r2 gets the replies", 10)


def test_replies_that_arrive_at_the_standby_are_reported(r1: Member, r2: Member) -> None:
    r1.configure("r1")
    r2.stand_by_for("r1")
    time.sleep(MOVE_S)  # during a move, this is normal
    flow, to_pod = new_flow(server=ROUTED), new_flow(server=(POD, 80))
    assert flow.passes(r1.router, ">S")
    assert to_pod.passes(r1.router, ">S")
    r2.catch_up(r1)
    assert reasons(r2, to_pod) | reasons(r2) == set()
    reply = flow.packet("<SA")  # the server repeats it, because the owner drops the client's ACK
    wait(lambda: r2.router.forward(reply) and "AsymmetricPath" in r2.reasons, "the report", 10)
    assert r2.state.in_sync, "a move may be the fix"
