"""Each move restarts the uplink, whose carrier may be slow or never come (docs/protocol.md [MOVE-15])."""

from __future__ import annotations

import pytest

from sim.cluster import transcript
from sim.raised_uplinks import UNIT, UNPLUGGED, RaisedUplinks

pytestmark = pytest.mark.rule("MOVE-15")

SHORT_TRY_S = 15
"""The 10 s of a move, and the carrier and the lease of a quick uplink."""


@pytest.mark.parametrize("carrier_s", [15, 120])
@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"is_static": True},
        {"raised_by": "before-acquire"},
        {"raised_by": UNIT},
        {"is_static": True, "idle_port": "eth2"},
    ],
    ids=["DHCP", "static route", "before-acquire", "host service", "a standby has a management route"],
)
def test_requested_move_ends_on_its_target(settings, carrier_s):
    routers = RaisedUplinks(**settings)
    routers.carrier_ms = dict.fromkeys("ab", 1000 * carrier_s)
    routers.force("b")
    owners, outages_s = routers.run(240_000)
    assert (owners, routers.green()) == ("ab", "ab"), transcript(routers.world)
    assert sum(outages_s) <= carrier_s + 30


def test_no_router_is_green_during_the_wait():
    routers = RaisedUplinks()
    routers.carrier_ms = dict.fromkeys("ab", UNPLUGGED)
    routers.force("b")
    assert routers.run(21_000)[0] == "ab"
    for _ in range(24):
        assert (routers.green(), routers.run(5_000)[0]) == ("", "")


def test_slow_standby_replaces_an_unplugged_owner():
    routers = RaisedUplinks()
    routers.carrier_ms = {"a": UNPLUGGED, "b": 60_000}
    assert (routers.run(100_000)[0], routers.is_online()) == ("bab", True), transcript(routers.world)


@pytest.mark.parametrize("members", ["ab", "abc"])
def test_each_router_is_tried_in_turn_while_none_gets_a_carrier(members):
    routers = RaisedUplinks(members)
    routers.carrier_ms = dict.fromkeys(members, UNPLUGGED)
    routers.run(100_000)
    for _ in range(2):
        assert sorted(routers.run(130_000 * len(members))[0]) == list(members), transcript(routers.world)
    (standby, *_) = sorted(set(members) - routers.world.holders())
    routers.carrier_ms[standby] = 30_000
    routers.run(130_000 * len(members))
    assert (routers.is_online(), routers.green()) == (True, members), transcript(routers.world)


def test_each_requested_move_to_an_unplugged_router_is_undone_quickly():
    routers = RaisedUplinks()
    routers.carrier_ms["b"] = UNPLUGGED
    for _ in range(4):
        routers.force("b")
        owners, outages_s = routers.run(25_000)
        assert (owners, sum(outages_s) <= SHORT_TRY_S) == ("a", True), transcript(routers.world)


def test_each_failback_to_an_unplugged_router_is_undone_quickly():
    routers = RaisedUplinks(auto_failback=True)
    routers.carrier_ms["a"] = UNPLUGGED
    _, outages_s = routers.run(400_000)
    assert len(outages_s) > 3
    assert max(outages_s) <= SHORT_TRY_S, transcript(routers.world)


def test_failback_to_an_unplugged_router_does_not_keep_restarting_a_slow_one():
    routers = RaisedUplinks(auto_failback=True)
    routers.carrier_ms = {"a": UNPLUGGED, "b": 15_000}
    routers.run(300_000)
    assert (routers.run(600_000), routers.green()) == (("", []), ""), transcript(routers.world)
    routers.carrier_ms["a"] = 1_000
    routers.force("a")
    assert (routers.run(30_000)[0], routers.green()) == ("", "ab")


def test_command_during_the_wait_gives_the_other_router_the_long_try():
    routers = RaisedUplinks()
    routers.carrier_ms = {"a": 15_000, "b": UNPLUGGED}
    routers.force("b")
    assert routers.run(30_000)[0] == "ab"
    routers.force("a")
    assert (routers.run(45_000)[0], routers.is_online()) == ("ba", True), transcript(routers.world)


def test_old_try_does_not_delay_the_return_from_an_unplugged_standby():
    routers = RaisedUplinks()
    routers.carrier_ms["b"] = UNPLUGGED
    routers.force("b")
    routers.run(200_000)
    routers.carrier_ms["a"] = UNPLUGGED
    assert routers.run(15_000)[0] == "b"
    routers.carrier_ms["a"] = 1_000
    assert (routers.run(15_000)[0], routers.is_online()) == ("a", True), transcript(routers.world)


def test_move_for_a_loose_cable_starts_no_wait_on_an_unplugged_standby():
    routers = RaisedUplinks()
    routers.carrier_ms["b"] = UNPLUGGED
    owners = ""
    for carrier_ms, for_ms in [(UNPLUGGED, 4_000), (1_000, 8_000)] * 10:
        routers.carrier_ms["a"] = carrier_ms
        owners += routers.run(for_ms)[0]
    assert owners.startswith("baba"), transcript(routers.world)


def test_repaired_router_that_has_flapped_starts_no_wait_on_the_unplugged_one():
    routers = RaisedUplinks(auto_failback=True)
    routers.carrier_ms = dict.fromkeys("ab", UNPLUGGED)
    routers.run(40_000)
    routers.carrier_ms["a"] = 1_000
    _, outages_s = routers.run(300_000)
    assert max(outages_s) <= SHORT_TRY_S, transcript(routers.world)


def test_standby_remembers_a_port_that_is_set_down_although_expected_routes_is_deleted():
    routers = RaisedUplinks()
    routers.world.hosts["b"].expected_routes = {}
    routers.world.hosts["b"].start()
    routers.run(40_000)
    routers.carrier_ms["b"] = UNPLUGGED
    routers.force("b")
    assert (routers.green(), routers.run(SHORT_TRY_S * 1000)[0]) == ("", "a"), transcript(routers.world)
