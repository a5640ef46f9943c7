"""Planned moves and partitions, observed by a client that sends a probe every millisecond."""

from __future__ import annotations

import functools
import time
from collections.abc import Callable

import pytest

from e2e.watch import Holders, stays_available
from testbed.instruments.probe import Probe
from testbed.product import AGENTS_NAMESPACE, Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
DEAD_MS = 3000
PROBE_MS = 1
NOTICEABLE_MS = 500
"""Maximum interruption of a planned move. A client should notice nothing, but a busy machine may delay some answers."""
OTHER = {"node1": "node2", "node2": "node1"}
Move = Callable[[Product, str], None]


def cluster(product: Product, name: str, *, auto_failback: bool = False) -> dict[str, object]:
    members = ("node1", "node2")
    return manifest(name, group("g", members, f"{SHARED}/24/eth0", auto_failback=auto_failback))


def terminate(product: Product, owner: str) -> None:
    """Stop the owner's agent with SIGTERM to its processes, as an upgrade does. Its next pod starts as a standby."""
    product.testbed.kubectl("delete", "pod", f"-n{AGENTS_NAMESPACE}", product.agent(owner), "--wait=false")


def force_standby(product: Product, owner: str) -> None:
    product.ask(owner, {"op": "force", "to": "Standby"})


def force_active(product: Product, owner: str) -> None:
    product.ask(OTHER[owner], {"op": "force", "to": "Active", "group": "g"})


def probe_move(product: Product, move: Move) -> Probe:
    """Move the group from its present owner, wait until the move is complete, and return the client's probe."""
    testbed = product.testbed
    owner = testbed.wait_holder(SHARED)
    with testbed.probe(SHARED, interval_ms=PROBE_MS) as probe:
        time.sleep(0.3)
        move(product, owner)
        testbed.wait_holder(SHARED, 10, other_than=owner)
        testbed.wait(functools.partial(has_released, product, owner), 30, f"{owner} to release it")
        time.sleep(0.5)
    return probe


def probe_failback(product: Product) -> Probe:
    """Wait until node1 has the address again, now that it may return, and return the client's probe."""
    testbed = product.testbed
    with testbed.probe(SHARED, interval_ms=PROBE_MS) as probe:
        testbed.wait_holder(SHARED, 60, other_than="node2")
        testbed.wait(lambda: testbed.holders(SHARED) == {"node1"}, 30, "node2 to release it")
        time.sleep(0.5)
    return probe


def probe_partition(product: Product, holders: Holders, owner: str) -> tuple[Probe, int]:
    """Cut the owner off until both sides own the group, then reconnect them.

    Return the probe of a client on the other side, and for how many milliseconds both held the address after the
    reconnection.
    """
    testbed, other = product.testbed, OTHER[owner]
    testbed.fault.partition(owner, f"{other},client,ctl")
    testbed.wait(lambda: testbed.holders(SHARED) == {owner, other}, 30, "each side to own the group")
    time.sleep(1)
    with testbed.probe(SHARED, interval_ms=PROBE_MS) as probe:
        time.sleep(0.3)
        testbed.fault.heal()
        healed_s = time.monotonic()
        testbed.wait(lambda: testbed.holders(SHARED) == {other}, 30, "one owner")
        time.sleep(1)
    return probe, round(max(0.0, holders.removed_s(SHARED, owner) - healed_s) * 1000)


def has_released(product: Product, node: str) -> bool:
    return node not in product.testbed.holders(SHARED)


MOVES = [terminate, force_standby, force_active]


@pytest.mark.parametrize("move", MOVES)
def test_planned_move_does_not_interrupt_clients(product: Product, holders: Holders, move: Move) -> None:
    with product.cluster(cluster(product, "planned")) as name, stays_available(product, name):
        holders.watch(SHARED)
        probe = probe_move(product, move)
        assert probe.longest_gap_ms < NOTICEABLE_MS, probe
        assert holders.without_holder_ms(SHARED) < NOTICEABLE_MS, holders.history(SHARED)
        product.wait_owner(name, "g", "node2")
        product.wait_rollout()


def test_failback_does_not_interrupt_clients(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(cluster(product, "failback", auto_failback=True)) as name:
        testbed.fault.power_off("node1")
        testbed.wait_holder(SHARED, 10, other_than="node1")
        product.wait_owner(name, "g", "node2")
        product.wait_condition(name, "Available")
        testbed.fault.power_on("node1")
        holders.watch(SHARED)
        with stays_available(product, name):
            probe = probe_failback(product)
        assert probe.longest_gap_ms < NOTICEABLE_MS, probe
        assert holders.without_holder_ms(SHARED) < NOTICEABLE_MS, holders.history(SHARED)


def test_partition_has_two_owners_until_it_heals(product: Product, holders: Holders) -> None:
    """After a partition, one of the two owners stays.

    The client is on the side of node2, which wins because it claimed later. The client loses nothing when the sides
    reconnect.
    """
    with product.cluster(cluster(product, "split")) as name:
        holders.watch(SHARED)
        probe, took_ms = probe_partition(product, holders, "node1")
        assert took_ms < DEAD_MS, took_ms
        assert probe.longest_gap_ms < NOTICEABLE_MS, probe
        product.wait_owner(name, "g", "node2")
