"""An owner that serves nobody, while its only standby is no candidate (docs/protocol.md [LINK-1])."""

from __future__ import annotations

from typing import Any

import pytest

from sim.build import check
from sim.cluster import UNITS, D, K, cluster, cordon, moves, plug, reasons, transcript
from sim.layouts import PROVIDER, PUBLIC, SHORT_MS, Layout
from sim.ports import FAULTS, LIMIT_MS, new_owners, run, site
from vyos_api.states import Reason

pytestmark = pytest.mark.rule("LINK-1")


def test_cordoned_standby_serves_until_the_owner_is_plugged_in_again() -> None:
    world = cordon(site())
    since = world.now
    plug(world, "a", up=False)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)
    world.run(LIMIT_MS)
    plug(world, "a", up=True)
    world.run(LIMIT_MS)
    assert new_owners(world, since) == "ba"
    assert moves(world)[-1][2] is Reason.CORDONED


def test_cordoned_standby_replaces_an_owner_with_a_silent_port() -> None:
    assert run(cordon(site()), 4 * LIMIT_MS, a="silent") == "b"


def test_standby_that_backs_off_replaces_an_unplugged_owner() -> None:
    world = site(units=UNITS[:1])
    world.hosts["a"].systemd.crash(UNITS[0])
    world.run(D)
    assert world.holders() == {"b"}
    plug(world, "b", up=False)
    world.run(D)
    assert (world.holders(), world.serving()) == ({"a"}, {"a"}), transcript(world)


def test_cordoned_standby_replaces_an_unplugged_owner_whose_service_has_failed() -> None:
    world = cordon(site(units=UNITS[:1]))
    world.hosts["a"].systemd.fails.add(UNITS[0])
    world.hosts["a"].systemd.crash(UNITS[0])
    world.run(D)
    plug(world, "a", up=False)
    world.run(D)
    assert (world.holders(), world.serving()) == ({"b"}, {"b"}), transcript(world)


@pytest.mark.rule("MOVE-13")
@pytest.mark.parametrize(("is_last_resort", "holder"), [(True, "b"), (False, "a")])
def test_only_a_last_resort_waits_until_the_other_is_heard_on_the_lan(is_last_resort: bool, holder: str) -> None:
    """a's cable is back, but its heartbeats do not pass the switch yet. An ordinary cordon does not wait for them."""
    world = cordon(site(), "b" if is_last_resort else "")
    plug(world, "a", up=False)
    world.run(D)
    world.network.no_multicast.add(("a", "eth0"))
    plug(world, "a", up=True)
    cordon(world)
    assert world.holders() == {holder}, transcript(world)


def test_candidate_comes_before_a_cordoned_standby() -> None:
    assert run(cordon(site("abc")), 2 * LIMIT_MS, a="silent") == "c"


def test_reboot_of_the_switch_moves_nothing() -> None:
    world = cordon(site())
    since = world.now
    for names, up in (("ab", False), ("ba", True)):
        for name in names:
            plug(world, name, up=up)
            world.run(K)
        world.run(LIMIT_MS)
    assert moves(world, since) == [], transcript(world)


@pytest.mark.parametrize("lans", [1, 2], ids=["one LAN", "second LAN is unplugged"])
@pytest.mark.parametrize("is_isolated", [False, True], ids=["shared segment", "isolated ports"])
@pytest.mark.parametrize("is_unnumbered", [False, True])
def test_cordon_adds_no_move_to_an_outage_of_the_provider(is_unnumbered: bool, is_isolated: bool, lans: int) -> None:
    (shared,) = Layout(intervals_ms=SHORT_MS, lans=lans, is_gateway=True).spec.groups
    counts = {}
    for cordoned in ("", "b"):
        world = cluster(groups=[shared], interfaces=("eth0", "eth2"), check=False)
        for name in world.hosts:
            plug(world, name, up=False, interface="vlan1")
        world.neighbors.hosts["eth1"] = [PROVIDER]
        if is_unnumbered:
            world.neighbors.unnumbered.add("eth1")
        cordon(world, cordoned)
        since = world.now
        world.neighbors.hosts["eth1"] = []
        world.path = lambda owner: False
        if is_isolated:
            world.network.port_loss |= {(name, "eth1"): FAULTS["silent"] for name in "ab"}
        world.run(4 * LIMIT_MS)
        counts[cordoned] = len(moves(world, since))
        assert world.holders(PUBLIC) == {"a"}, transcript(world)
    assert counts["b"] <= counts[""], transcript(world)


def test_cordoned_standby_replaces_an_owner_with_a_silent_uplink() -> None:
    """The standby has no address there, so only a move shows that its own port works."""
    (shared,) = Layout(intervals_ms=SHORT_MS, is_gateway=True).spec.groups
    world = cluster(groups=[shared], interfaces=("eth0", "eth2"), check=False)
    world.neighbors.hosts["eth1"] = [PROVIDER]
    world.neighbors.unnumbered.add("eth1")
    cordon(world).network.port_loss["a", "eth1"] = FAULTS["silent"]
    world.run(LIMIT_MS)
    assert world.holders(PUBLIC) == {"b"}, transcript(world)


@pytest.mark.parametrize(
    ("settings", "requests"),
    [({"maintenance": "b"}, 0), ({"checks": [check(releases=True)]}, 2)],
    ids=["maintenance", "required check"],
)
def test_owner_keeps_the_group_if_the_standby_must_not_hold_it(settings: dict[str, Any], requests: int) -> None:
    """The owner cannot see that a failed check is a required one, so it asks again after 30 s, and then after 60 s."""
    world = site(**settings)
    world.hosts["b"].check("g", "web", passes=False)
    world.run(D)
    since = world.now
    plug(world, "a", up=False)
    world.run(60_000)
    assert (world.owners(), moves(world, since)) == ({"a"}, [])
    assert reasons(world, "a", since).count(Reason.PORT_FAILED) == requests, transcript(world)
