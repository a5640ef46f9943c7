"""Connections that cannot survive a move are reported, unless they are those of pods and Services.

The router gives the connections from its LAN (10.0.1.0/24) to the internet SNAT to the shared address PUBLIC, so they
survive. A test selects another kind of NAT by the server's port. For example, a client's connection to PUBLIC on the
port DNAT_TO_LAN is hairpin NAT. It is masqueraded to the router's own address, which does not move: "OwnAddress".
"""

from __future__ import annotations

import time
from pathlib import Path

import msgspec
import pytest

from conntrack.members import GROUP, SUBNETS, Member, new_flow
from conntrack.router import CLIENT, INSIDE, OPEN, POD, PUBLIC, ROUTED_PORT, SERVER, Flow
from testbed.lan.waiting import wait
from vyos_agent.conntrack.shared_context import MOVE_S
from vyos_agent.sync_protocol import GroupSyncConfig

pytestmark = pytest.mark.netns

OWN_ADDRESS = "10.0.1.11"
OTHER_NODE = "10.0.1.13"
REMOTE_POD = "10.244.3.5"
"""A pod on OTHER_NODE. POD runs on the router itself."""
CLUSTER_IP = "10.96.0.1"
BRANCH_NETWORK = "10.7.0.0/16"
"""A network behind another router on the LAN. By default, it is not in connectionSync.networks."""
BRANCH_CLIENT = "10.7.0.5"
SERVER_WITHOUT_NAT = (SERVER, ROUTED_PORT)

# The server ports that select a rule of NAT. All four are masqueraded.
MASQUERADE_ONLY = 90
DNAT_TO_LAN = 91
DNAT_TO_POD = 92
DNAT_BY_KUBE_PROXY = 93

LAN_ONLY = {"addresses": (INSIDE,), "networks": SUBNETS[:1], "subnets": SUBNETS[:1], "interfaces": ("lan",)}
UPLINK = GroupSyncConfig("uplink", (PUBLIC,), subnets=SUBNETS[1:2], interfaces=("wan",))
"""A second group, which has PUBLIC if the first is LAN_ONLY. Without `members`, it has no connection sync."""
NAT = f"""insert rule inet gateway postrouting tcp dport {MASQUERADE_ONLY}-{DNAT_BY_KUBE_PROXY} masquerade
add rule inet gateway prerouting tcp dport {DNAT_TO_LAN} dnat ip to 10.0.1.80
add rule inet gateway prerouting tcp dport {DNAT_TO_POD} dnat ip to {POD}
table ip kube-proxy {{
  chain endpoint-web {{ dnat to {OTHER_NODE}; }}
  chain services {{ type nat hook prerouting priority dstnat; tcp dport {DNAT_BY_KUBE_PROXY} goto endpoint-web; }}
}}"""


def next_reasons(member: Member) -> set[str]:
    """Wait for a report that is newer than all packets so far, and return the reasons of its problems."""
    for _ in range(2):  # the first one may be older than the events
        wait(lambda last=member.report: member.report is not last, "a report")  # type: ignore[misc]
    return member.reasons


def reasons_after_opening(member: Member, *flows: Flow) -> set[str]:
    """Open connections through a member, which must forward them, and return `next_reasons`."""
    assert all(flow.passes(member.router, OPEN) for flow in flows)
    return next_reasons(member)


@pytest.fixture
def owner(r1: Member) -> Member:
    r1.exec("nft", NAT)
    for network, next_hop in ((BRANCH_NETWORK, "10.0.1.7"), ("10.244.3.0/24", OTHER_NODE)):
        r1.exec("ip", "route", "add", network, "via", next_hop)
    r1.configure("r1")
    return r1


@pytest.mark.parametrize(("is_enabled", "reasons"), [(1, set()), (0, {"OwnerUnhealthy"})])
@pytest.mark.parametrize("setting", ["ipv4.conf.{}.forwarding", "ipv6.conf.{}.force_forwarding"])
def test_forwarding_may_be_enabled_for_single_interfaces(
    r1: Member, setting: str, is_enabled: int, reasons: set[str]
) -> None:
    """That is what IPv4Forwarding= and IPv6Forwarding= of systemd-networkd set."""
    if not Path("/proc/sys/net", *setting.format("lo").split(".")).exists():
        pytest.skip("this kernel has only a global switch")
    of_interfaces = [f"net.{setting.format(name)}={is_enabled}" for name in GROUP.interfaces]
    r1.exec("sysctl", "-w", f"net.{setting[:4]}.conf.all.forwarding=0", *of_interfaces)
    r1.configure("r1")
    assert next_reasons(r1) == reasons


@pytest.mark.parametrize(
    "target", [f"to {OTHER_NODE}:93", f"ip addr . port to numgen random mod 1 map {{ 0 : {OTHER_NODE} . 93 }}"]
)
def test_service_without_endpoint_chains_is_not_reported(owner: Member, target: str) -> None:
    """Since 1.36, kube-proxy's nftables mode has the DNAT in the chain of the Service."""
    owner.exec(
        "nft",
        f"""delete table ip kube-proxy
        table ip kube-proxy {{
          chain service-web {{ meta l4proto tcp dnat {target}; }}
          chain services {{ type nat hook prerouting priority dstnat; tcp dport 93 goto service-web; }}
        }}""",
    )
    assert reasons_after_opening(owner, new_flow(client=CLIENT, server=(PUBLIC, DNAT_BY_KUBE_PROXY))) == set()


def test_pods_services_and_copied_connections_are_not_reported(owner: Member) -> None:
    flows = [
        new_flow(client=CLIENT, server=(POD, MASQUERADE_ONLY)),
        new_flow(client=CLIENT, server=(REMOTE_POD, MASQUERADE_ONLY)),
        new_flow(client=CLIENT, server=(PUBLIC, DNAT_TO_POD)),  # a Service on a shared address
        new_flow(client=CLIENT, server=(PUBLIC, DNAT_BY_KUBE_PROXY)),  # such a Service, whose pod has hostNetwork
        new_flow(client=CLIENT, server=(CLUSTER_IP, DNAT_TO_LAN)),
        new_flow(client=CLIENT, server=(OWN_ADDRESS, DNAT_TO_LAN)),  # a NodePort
        new_flow(client=POD, server=(CLIENT, MASQUERADE_ONLY)),
        new_flow(client=POD, server=SERVER_WITHOUT_NAT),
        new_flow(client=REMOTE_POD, server=(POD, 80)),
        new_flow(client=BRANCH_CLIENT, server=(SERVER, 80)),  # copied, because it has SNAT to PUBLIC
    ]
    assert reasons_after_opening(owner, *flows) == set()


def test_hairpin_nat_and_unlisted_clients_are_reported_until_that_ends(owner: Member) -> None:
    hairpin = new_flow(server=(PUBLIC, DNAT_TO_LAN))
    unlisted = new_flow(client=BRANCH_CLIENT, server=SERVER_WITHOUT_NAT)
    assert reasons_after_opening(owner, hairpin, unlisted) == {"OwnAddress", "UnlistedNetwork"}
    owner.configure("r1", networks=(*SUBNETS, BRANCH_NETWORK))
    owner.exec("conntrack", "-D", "-p", "tcp", "--dport", str(DNAT_TO_LAN))
    wait(lambda: not owner.reasons, "the end of both reports", 10)


@pytest.mark.e2e_long
def test_listed_networks_are_final_unless_none_is_behind_the_group(owner: Member) -> None:
    # This list has a network behind the group, so the user has left out the LAN of CLIENT on purpose.
    owner.configure("r1", networks=(BRANCH_NETWORK,))
    assert next_reasons(owner) == set()
    assert reasons_after_opening(owner, new_flow(server=SERVER_WITHOUT_NAT)) == set()

    # This list has none, because it is a typo for 10.0.1.0/24.
    owner.configure("r1", networks=("10.0.11.0/24",))
    wait(
        lambda: reasons_after_opening(owner, new_flow(server=SERVER_WITHOUT_NAT)) == {"UnlistedNetwork"},
        "the report of the typo",
        10,
    )


@pytest.mark.e2e_long
def test_nat_address_of_another_group_is_reported(owner: Member) -> None:
    owner.configure("r1", UPLINK, **LAN_ONLY)
    assert reasons_after_opening(owner, new_flow(client=POD)) == set()
    assert reasons_after_opening(owner, new_flow()) == {"NATNotSynced"}

    # Now UPLINK has connection sync, but another owner.
    owner.configure("r1", msgspec.structs.replace(UPLINK, members=GROUP.members, owner="r2"), **LAN_ONLY)
    wait(
        lambda: reasons_after_opening(owner, new_flow()) == {"AsymmetricPath"},
        "the report that r2 gets the replies",
        10,
    )

    owner.configure("r1")  # both addresses are in one group again
    wait(lambda: not owner.reasons, "the end of the report", 10)


def test_replies_that_arrive_at_the_standby_are_reported(r1: Member, r2: Member) -> None:
    r2.constants["asymmetry.REPORT_S"] = 5
    r1.configure("r1")
    r2.stand_by_for("r1")
    time.sleep(MOVE_S)  # during a move, replies at the standby are normal
    flow = new_flow(server=SERVER_WITHOUT_NAT)
    to_pod = new_flow(server=(POD, 80))
    assert flow.passes(r1.router, ">S")  # the client's SYN
    assert to_pod.passes(r1.router, ">S")
    r2.catch_up(r1)

    # A pod's reply may pass the standby. Check twice, because the standby reports a reply only at its second check.
    assert reasons_after_opening(r2, to_pod) == set()
    assert next_reasons(r2) == set()

    reply = flow.packet("<SA")  # the server repeats its SYN-ACK, because the owner drops the client's ACK
    wait(lambda: r2.router.forward(reply) and "AsymmetricPath" in r2.reasons, "the report", 10)
    assert r2.state.in_sync, "the standby must stay in sync, because a move to it may fix the path"

    (problem,) = r2.state.problems
    assert "5 minutes" in problem.finding.advice, "the report outlasts the repair"
    wait(lambda: not r2.reasons, "the end of the report")
