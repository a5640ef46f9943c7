"""Each move restarts the uplink, which may be slow or dead (docs/protocol.md [MOVE-15])."""

from __future__ import annotations

import msgspec
import pytest

from sim.cluster import plug, reconfigure, transcript
from sim.ports import GUESTS
from sim.uplinks.routers import Routers, Setup
from sim.uplinks.uplink import UNIT
from vyos_agent.daemon.components.own_uplink import OwnUplinkComponent

pytestmark = pytest.mark.rule("MOVE-15")

SHORT_TRY_S = 15
"""The 10 s of a move, and the carrier and the lease of a quick uplink."""


def site(**setup):
    return Routers(Setup(**setup), idle_ms=20_000)


@pytest.mark.parametrize(
    ("setup", "times_ms"),
    [
        pytest.param({}, {"carrier_ms": 15_000}, id="DHCP"),
        pytest.param({}, {"carrier_ms": 118_000}, id="the slowest carrier"),
        pytest.param({"is_static": True}, {"carrier_ms": 15_000}, id="static route"),
        pytest.param({"is_static": True}, {"carrier_ms": 1_000, "blocked_ms": 30_000}, id="spanning tree"),
        pytest.param({"raised_by": "before-acquire"}, {"carrier_ms": 15_000}, id="before-acquire"),
        pytest.param({"raised_by": UNIT}, {"carrier_ms": 118_000}, id="host service"),
        pytest.param({"members": "abc"}, {"carrier_ms": 15_000}, id="three routers", marks=pytest.mark.e2e_long),
    ],
)
def test_requested_move_ends_on_its_target(setup, times_ms):
    routers = site(**setup)
    members = "".join(routers.uplinks)
    routers.slow_down(members, **times_ms)
    routers.force("b")
    owners, outages_s = routers.run(60_000 + 160_000 * (len(members) - 1))
    assert (owners, routers.green()) == (f"a{members[2:]}b", members), transcript(routers.world)
    assert sum(outages_s) <= sum(times_ms.values()) // 1000 + 40


def test_management_route_of_a_standby_does_not_hide_its_failed_try():
    routers = site(is_static=True)
    for uplink in routers.uplinks.values():
        uplink.idle_port = "eth2"
    routers.slow_down("ab", carrier_ms=15_000)
    routers.force("b")
    assert (routers.run(60_000)[0], routers.is_online()) == ("ab", True), transcript(routers.world)


def test_no_router_is_green_during_a_long_try():
    routers = site()
    routers.plug("ab", up=False)
    assert routers.run(35_000)[0] == "bab"
    for _ in range(24):
        assert (routers.green(), routers.run(5_000)[0]) == ("", "")


def test_no_router_is_green_while_a_host_service_sets_a_failed_uplink_down():
    routers = site(raised_by=UNIT)
    routers.world.hosts["a"].systemd.job_ms = (20_000, 20_000)
    routers.plug("a", up=False)
    assert (routers.run(20_000)[0], routers.green()) == ("", ""), transcript(routers.world)


def test_daemon_is_idle_while_a_turn_ends_during_a_slow_handover(monkeypatch):
    routers = site(raised_by=UNIT)
    routers.plug("ab", up=False)
    assert routers.run(155_000)[0] == "bab"
    routers.world.hosts["b"].systemd.job_ms = (25_000, 25_000)
    looks = []
    examine = OwnUplinkComponent._examine  # noqa: SLF001 (a busy loop has no other effect in virtual time)

    def count_look(self):
        looks.append(self)
        return examine(self) if len(looks) < 500 else {}

    monkeypatch.setattr(OwnUplinkComponent, "_examine", count_look)
    for name, host in routers.world.hosts.items():
        groups = tuple(msgspec.structs.replace(group, maintenance=("b",)) for group in host.config.groups)
        reconfigure(routers.world, name, groups=groups)
    assert routers.run(30_000)[0] == "a"
    assert 0 < len(looks) < 500


@pytest.mark.parametrize("fault", ["unplugged", "silent"])
def test_slow_standby_gets_the_first_long_try(fault):
    routers = site()
    routers.slow_down("ab", carrier_ms=40_000)
    routers.plug("a", up=fault != "unplugged")
    routers.uplinks["a"].is_silent = fault == "silent"
    assert (routers.run(100_000)[0], routers.is_online()) == ("bab", True), transcript(routers.world)


@pytest.mark.parametrize("members", ["ab", pytest.param("abc", marks=pytest.mark.e2e_long)])
@pytest.mark.parametrize("fault", ["unplugged", "no lease"])
def test_each_router_is_tried_in_turn_while_no_uplink_works(members, fault):
    routers = site(members=members)
    routers.plug(members, up=fault != "unplugged")
    for uplink in routers.uplinks.values():
        uplink.gets_lease = fault != "no lease"
    routers.run(100_000)
    for _ in range(2):
        assert sorted(routers.run(133_000 * len(members))[0]) == list(members), transcript(routers.world)
    (standby, *_) = sorted(set(members) - routers.world.holders())
    routers.slow_down(standby, carrier_ms=30_000)
    routers.plug(standby, up=True)
    routers.uplinks[standby].gets_lease = True
    routers.run(133_000 * len(members))
    assert routers.is_online(), transcript(routers.world)


def test_lease_has_its_time_after_a_carrier_that_returns_late():
    routers = site()
    routers.slow_down("ab", carrier_ms=1_000, lease_ms=30_000)
    routers.plug("ab", up=False)
    assert routers.run(145_000)[0] == "bab"
    routers.plug("b", up=True)
    assert (routers.run(35_000)[0], routers.is_online()) == ("", True), transcript(routers.world)


@pytest.mark.parametrize(("outage_ms", "owners"), [(110_000, ""), (140_000, "a")])
def test_standby_that_has_lost_its_route_is_tried_after_two_minutes(outage_ms, owners):
    routers = site()
    routers.uplinks["a"].gets_lease = False
    assert routers.run(200_000)[0] == "b"
    routers.uplinks["a"].gets_lease = True
    routers.uplinks["b"].gets_lease = False
    assert (routers.run(outage_ms)[0], routers.is_online()) == (owners, bool(owners)), transcript(routers.world)


@pytest.mark.parametrize(("online_ms", "owners"), [(15_000, "a"), (70_000, "")])
def test_outages_of_the_owner_add_up_if_it_recovers_only_briefly(online_ms, owners):
    routers = site()
    routers.uplinks["a"].gets_lease = False
    assert routers.run(20_000)[0] == "b"
    routers.uplinks["a"].gets_lease = True
    for is_up, for_ms in ((False, 85_000), (True, online_ms)):
        routers.plug("b", up=is_up)
        assert routers.run(for_ms)[0] == ""
    routers.plug("b", up=False)
    assert routers.run(85_000)[0] == owners, transcript(routers.world)


def test_slow_carrier_without_a_lease_does_not_double_the_turn():
    routers = site()
    routers.slow_down("ab", carrier_ms=90_000)
    routers.uplinks["b"].gets_lease = False
    routers.force("b")
    assert routers.run(190_000)[0] == "aba", transcript(routers.world)


def test_standby_that_has_lost_its_route_is_not_tried_for_a_dead_second_lan():
    routers = site(has_second_lan=True)
    routers.uplinks["a"].gets_lease = False
    assert routers.run(20_000)[0] == "b"
    plug(routers.world, "b", up=False, interface=GUESTS.interface)
    assert routers.run(200_000) == ("", []), transcript(routers.world)


def test_forwarding_check_does_not_deny_a_slow_router_its_long_try():
    routers = site(fall=35)
    routers.slow_down("a", carrier_ms=15_000)
    routers.plug("b", up=False)
    routers.force("b")
    assert (routers.run(130_000)[0], routers.is_online()) == ("aba", True), transcript(routers.world)


@pytest.mark.parametrize("idle_port", [None, "eth2"])
def test_moves_do_not_count_as_a_flapping_carrier(idle_port):
    routers = site(is_static=bool(idle_port))
    for uplink in routers.uplinks.values():
        uplink.idle_port = idle_port
    routers.slow_down("ab", carrier_ms=6_000)
    for name in "bababa":
        routers.force(name)
        assert (routers.run(20_000)[0], routers.green()) == ("", "ab"), transcript(routers.world)


def test_router_that_has_left_for_a_flapping_carrier_still_reports_it():
    routers = site(auto_failback=True)
    owners = ""
    for is_up, for_ms in 3 * [(False, 4_000), (True, 16_000)]:
        routers.plug("a", up=is_up)
        owners += routers.run(for_ms)[0]
    assert (owners, routers.run(15_000)[0], routers.green()) == ("b", "", ""), transcript(routers.world)


def test_slow_standby_replaces_an_owner_with_a_loose_cable():
    routers = site()
    routers.slow_down("b", carrier_ms=15_000)
    owners = ""
    for is_up, for_ms in 6 * [(False, 6_000), (True, 14_000)]:
        routers.plug("a", up=is_up)
        owners += routers.run(for_ms)[0]
    assert (owners, routers.is_online()) == ("b", True), transcript(routers.world)


def test_owner_with_a_carrier_but_no_lease_gets_no_longer_turn():
    routers = site()
    routers.uplinks["a"].gets_lease = False
    routers.slow_down("b", carrier_ms=3_000, lease_ms=10**9)
    assert routers.run(150_000)[0] == "ba", transcript(routers.world)


def test_drill_leaves_both_routers_green():
    routers = site()
    routers.slow_down("ab", carrier_ms=3_000)
    routers.force("b")
    routers.force("a")
    assert (routers.run(10_000)[0], routers.green()) == ("", "ab"), transcript(routers.world)


def test_each_requested_move_to_an_unplugged_router_is_undone_quickly():
    routers = site()
    routers.plug("b", up=False)
    for _ in range(4):
        routers.force("b")
        owners, outages_s = routers.run(25_000)
        assert (owners, sum(outages_s) <= SHORT_TRY_S) == ("a", True), transcript(routers.world)


@pytest.mark.parametrize("carrier_ms", [1_000, 15_000])
def test_failback_to_an_unplugged_router_is_not_repeated(carrier_ms):
    routers = site(auto_failback=True)
    routers.slow_down("b", carrier_ms=carrier_ms)
    routers.plug("a", up=False)
    routers.run(400_000)
    assert (routers.run(400_000), routers.green()) == (("", []), ""), transcript(routers.world)
    routers.plug("a", up=True)
    routers.force("a")
    assert (routers.run(30_000)[0], routers.green()) == ("", "ab")


def test_command_during_a_long_try_gives_the_other_router_the_next_one():
    routers = site()
    routers.slow_down("a", carrier_ms=15_000)
    routers.plug("b", up=False)
    routers.force("b")
    assert routers.run(30_000)[0] == "ab"
    routers.force("a")
    assert (routers.run(45_000)[0], routers.is_online()) == ("ba", True), transcript(routers.world)


@pytest.mark.parametrize("since_try_ms", [30_000, 200_000])
def test_earlier_try_does_not_delay_the_return_from_an_unplugged_standby(since_try_ms):
    routers = site()
    routers.plug("b", up=False)
    routers.force("b")
    routers.run(since_try_ms)
    routers.plug("a", up=False)
    assert routers.run(15_000)[0] == "b"
    routers.plug("a", up=True)
    assert (routers.run(15_000)[0], routers.is_online()) == ("a", True), transcript(routers.world)


def test_loose_cable_gives_an_unplugged_standby_no_long_try():
    routers = site()
    routers.plug("b", up=False)
    outages_s = []
    for _ in range(10):
        routers.plug("a", up=False)
        outages_s += routers.run(4_000)[1]
        routers.plug("a", up=True)
        outages_s += routers.run(12_000)[1]
    assert (routers.run(15_000)[1], routers.is_online()) == ([], True), transcript(routers.world)
    assert sum(outages_s) < 120


def test_standby_remembers_a_port_that_is_set_down_although_expected_routes_is_deleted():
    routers = site()
    routers.world.hosts["b"].expected_routes = {}
    routers.world.hosts["b"].start()
    routers.run(40_000)
    routers.plug("b", up=False)
    routers.force("b")
    assert (routers.green(), routers.run(SHORT_TRY_S * 1000)[0]) == ("", "a"), transcript(routers.world)
