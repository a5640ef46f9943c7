"""`quorum: Witness` with two members: a partition never leaves two owners, as each kernel's notifications show."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

import pytest

from e2e.watch import Holders
from testbed.api import Testbed
from testbed.product import AGENTS_NAMESPACE, Manifest, Product, group, manifest
from testbed.shell import TestbedError

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
INTERVALS = {"keepaliveInterval": "200ms", "deadInterval": "4s"}
GRANT_S = 10
"""For how long the witness grants its vote (docs/protocol.md [QUORUM-9])."""
SETTLE_S = 30
"""Limit for a takeover: the dead interval, the grant of a previous holder, and the delays of a busy machine."""


@pytest.fixture
def edge(product: Product) -> Iterator[str]:
    """Run a cluster whose agents have known the Lease for long enough to take it."""
    cluster = manifest("quorum", group("g", PAIR, f"{SHARED}/24/eth0"), quorum="Witness", **INTERVALS)
    with product.cluster(cluster) as name:
        time.sleep(GRANT_S + 2)  # until the agents have known the Lease for long enough to take it
        try:
            yield name
        finally:
            product.testbed.mend()  # also renews the controllers, which the deletion of the cluster waits for


def holder(product: Product, name: str) -> str:
    """Return the holder of the cluster's Lease; "" if it never had one."""
    lease = product.testbed.get("lease", name, f"-n{AGENTS_NAMESPACE}")
    return str(lease.get("spec", {}).get("holderIdentity") or "")


def votes(product: Product, name: str) -> dict[str, Manifest]:
    """Return the votes that each member reports."""
    return {node["name"]: node.get("quorum", {}) for node in product.status(name)["nodes"]}


def missing_votes(product: Product, name: str) -> set[str]:
    """Return the members that report too few votes."""
    nodes = product.status(name).get("nodes", ())
    return {node["name"] for node in nodes for d in node.get("deviations", ()) if d["kind"] == "Quorum"}


@pytest.mark.e2e_long
def test_owner_keeps_the_group_when_only_members_lose_contact(
    product: Product, holders: Holders, edge: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The owner asks for the vote of the Kubernetes API before the other member has missed it, and stays the owner."""
    testbed = product.testbed
    owner = testbed.wait_holder(SHARED)
    (other,) = set(PAIR) - {owner}
    assert holder(product, edge) == "", "the witness must not be asked while the members hear each other"
    holders.watch(SHARED)
    testbed.fault.split(owner, other)
    testbed.wait(lambda: holder(product, edge) == owner, SETTLE_S, f"{owner} to get the vote")
    testbed.wait(lambda: missing_votes(product, edge) == {other}, SETTLE_S, f"{other} to report its missing vote")
    granted = {"votes": 2, "needed": 2, "witness": "Granted"}
    testbed.wait(lambda: votes(product, edge)[owner] == granted, SETTLE_S, f"{owner} to report its votes")
    time.sleep(2 * GRANT_S)  # several renewals
    assert testbed.holders(SHARED) == {owner}, holders.history(SHARED)
    testbed.fault.heal()
    testbed.wait(lambda: not missing_votes(product, edge), SETTLE_S, "both to have their votes again")
    product.wait_condition(edge, "Available")
    assert testbed.holders(SHARED) == {owner}, holders.history(SHARED)
    assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
    with capsys.disabled():
        print(f"\n{holders.without_holder_ms(SHARED)} ms without an owner")


def test_isolated_owner_releases_and_the_other_member_takes_over(
    product: Product, holders: Holders, edge: str, capsys: pytest.CaptureFixture[str]
) -> None:
    testbed = product.testbed
    owner = testbed.wait_holder(SHARED)
    (other,) = set(PAIR) - {owner}
    holders.watch(SHARED)
    testbed.fault.partition(owner, f"{other},ctl")
    testbed.wait(lambda: testbed.holders(SHARED) == {other}, SETTLE_S, f"{other} to take over")
    assert holder(product, edge) == other
    time.sleep(2 * GRANT_S)  # several renewals
    assert testbed.holders(SHARED) == {other}, holders.history(SHARED)
    testbed.fault.heal()
    testbed.wait(lambda: product.status(edge)["members"] == "2/2", 2 * SETTLE_S, f"{owner} to be a member again")
    product.wait_condition(edge, "Available")
    assert testbed.holders(SHARED) == {other}, holders.history(SHARED)
    assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
    with capsys.disabled():
        print(f"\n{holders.without_holder_ms(SHARED)} ms without an owner")


@pytest.mark.e2e_long
@pytest.mark.timeout(300, func_only=True)
def test_unplugged_owner_that_reaches_the_api_server_is_replaced(
    product: Product, holders: Holders, capsys: pytest.CaptureFixture[str]
) -> None:
    """The clients and the heartbeats are on eth1, and the API server is on eth0. Later, both routers lose eth1."""
    testbed = product.testbed
    address = "192.168.1.123"
    served = group("g", PAIR, f"{address}/24/eth1")
    with product.cluster(manifest("unplugged", served, quorum="Witness", interfaces=["eth1"], **INTERVALS)) as name:
        owner = testbed.wait_holder(address)
        (other,) = set(PAIR) - {owner}
        holders.watch(address)
        try:
            pulled_s = time.monotonic()
            testbed.fault.pull(owner, "eth1")
            testbed.wait(lambda: testbed.holders(address) == {other}, SETTLE_S, f"{other} to take over")
            takeover_s = time.monotonic() - pulled_s
            assert holder(product, name) == other
            testbed.fault.pull(other, "eth1")
            time.sleep(2 * GRANT_S)  # until the grant has expired, and the group has no owner
        finally:
            for node in PAIR:
                testbed.fault.plug(node, "eth1")
        plugged_s = time.monotonic()
        testbed.wait_holder(address, SETTLE_S)
        election_s = time.monotonic() - plugged_s
        assert holders.overlap_ms(address) == 0, holders.history(address)
    with capsys.disabled():
        print(f"\ntakeover after {takeover_s:.1f} s; an owner {election_s:.1f} s after the carriers returned")


FAULT_S = 7
"""Longer than the dead interval and the lifetime of an address together."""


def _pause_kube_sync_then_split(testbed: Testbed, owner: str, other: str) -> None:
    testbed.fault.pause(owner, "kube-sync")
    testbed.fault.split(owner, other)


FAULTS: dict[str, Callable[[Testbed, str, str], None]] = {
    "kube-sync-paused": _pause_kube_sync_then_split,
    "frozen": lambda testbed, owner, other: testbed.fault.hang(owner),
}


def _hears_peer(product: Product, node: str) -> bool:
    """Ask a node's daemon whether it hears the other member. After an outage, the status may be out of date."""
    try:
        return [cluster["peers"]["ready"] for cluster in product.agent_report(node)["clusters"]] == [1]
    except TestbedError:  # the agent has not started yet
        return False


@pytest.mark.e2e_long
@pytest.mark.timeout(300, func_only=True)
@pytest.mark.parametrize("fault", FAULTS)
def test_no_fault_leaves_two_owners(product: Product, holders: Holders, edge: str, fault: str) -> None:
    testbed = product.testbed
    owner = testbed.wait_holder(SHARED)
    (other,) = set(PAIR) - {owner}
    holders.watch(SHARED)
    FAULTS[fault](testbed, owner, other)
    time.sleep(FAULT_S)
    testbed.mend()
    testbed.wait(lambda: all(_hears_peer(product, node) for node in PAIR), 2 * SETTLE_S, "both members to be alive")
    product.wait_condition(edge, "Available")
    time.sleep(GRANT_S + 1)  # until every vote from the time of the fault has expired
    assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)
