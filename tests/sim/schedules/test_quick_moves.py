"""With short intervals, a port that is silent for a dead interval loses the group ([PORT-15], [PORT-16]).

The site is the NAT gateway of the fault matrix, at 500ms/3s unless a test says otherwise. r1 is the owner. Each test of
a quick move has a twin in which nothing may move, or nothing sooner than the usual confirmation allows.
"""

from __future__ import annotations

import msgspec
import pytest

from sim.build import SHARED, group
from sim.cluster import cluster, moves
from sim.ports import FAULTS, GUEST, with_guests
from sim.site import PROVIDER, SimulatedSite
from testbed.matrix import faults, judge
from vyos_api.agent.node_config import Address, Group

HALVED = {"keepalive_ms": 250, "dead_ms": 1_500}
DEFAULTS = {"keepalive_ms": 5_000, "dead_ms": 20_000}
SILENT = ["r1.lan:silent", "r1.lan:no-rx", "r1.lan:no-tx", "r1.wan:silent", "r1.wan:no-rx", "r1.wan:no-tx"]
GLITCHES = ["r1.lan:silent", "r1.wan:silent", "r1.wan:silent+r2.wan:silent", "provider:down"]


class WithService(SimulatedSite):
    def adapt(self, shared: Group) -> Group:
        return msgspec.structs.replace(shared, units=("dnsmasq.service",))


class WithoutSync(SimulatedSite):
    def adapt(self, shared: Group) -> Group:
        return msgspec.structs.replace(shared, connection_sync=None)


def serving(kind=SimulatedSite, **settings):
    site = kind(1, **settings)
    judge.await_service(site)
    site.wait(10)
    return site


def moved_after_ms(site, row, for_s=8.0):
    """Cause faults for this long, and repair them. Returns when the group has first moved, or None."""
    began_ms = site.world.now
    for fault in faults.parse(row):
        site.cause(fault)
    site.wait(for_s)
    site.repair()
    site.wait(3)
    return next((at_ms - began_ms for at_ms, _, _ in moves(site.world, began_ms)), None)


@pytest.mark.rule("PORT-15")
@pytest.mark.parametrize("row", SILENT)
def test_silent_port_loses_the_group_after_the_dead_interval(row):
    assert 2_500 <= moved_after_ms(serving(), row) <= 3_700


@pytest.mark.rule("PORT-15")
@pytest.mark.parametrize("row", ["r1.lan:silent", "r1.wan:silent"])
def test_half_the_intervals_are_faster(row):
    assert 1_250 <= moved_after_ms(serving(**HALVED), row) <= 2_300


@pytest.mark.slow
@pytest.mark.rule("PORT-15")
@pytest.mark.parametrize(("settings", "glitch_s"), [({}, 2.0), (HALVED, 1.0)], ids=["500ms", "250ms"])
@pytest.mark.parametrize("row", GLITCHES)
def test_glitch_moves_nothing(row, settings, glitch_s):
    site = serving(**settings)
    for _ in range(4):
        assert moved_after_ms(site, row, glitch_s) is None
        site.wait(7.63)  # so that each begins at another time between two requests


@pytest.mark.rule("PORT-15")
@pytest.mark.parametrize(
    ("row", "keepalive_ms", "dead_ms", "glitch_s"),
    [
        ("r1.lan:silent", 200, 3_000, 2.0),
        ("r1.wan:silent", 500, 10_000, 3.5),
        ("r1.wan:silent", 400, 4_000, 3.4),
        ("r1.wan:silent", 600, 4_000, 3.2),
    ],
)
def test_no_quick_move_comes_before_a_long_dead_interval(row, keepalive_ms, dead_ms, glitch_s):
    assert moved_after_ms(serving(keepalive_ms=keepalive_ms, dead_ms=dead_ms), row, glitch_s) is None


@pytest.mark.rule("PORT-15")
@pytest.mark.parametrize("row", ["r1.lan:silent", "r1.wan:silent", "r1:no-forward"])
def test_group_with_a_host_service_waits_for_the_confirmation(row):
    assert moved_after_ms(serving(WithService), row, for_s=12) >= 4_500


@pytest.mark.rule("PORT-15")
def test_without_sync_a_short_outage_of_both_uplinks_moves_nothing():
    assert moved_after_ms(serving(WithoutSync), "r1.wan:silent+r2.wan:silent", for_s=4) is None


@pytest.mark.rule("PORT-15")
def test_quick_move_does_not_outrun_the_copy():
    site = serving()
    site.world.stalled_copies.add("r2")
    site.wait(3)
    assert moved_after_ms(site, "r1.lan:silent") >= 4_000


@pytest.mark.rule("PORT-15")
@pytest.mark.parametrize("settings", [{}, HALVED], ids=["500ms", "250ms"])
def test_slow_next_hop_does_not_send_the_group_to_a_dead_uplink(settings):
    site = serving(**settings)
    site.world.neighbors.reply_gap_ms[PROVIDER] = 1_000
    assert moved_after_ms(site, "r2.wan:silent", for_s=20) is None


@pytest.mark.rule("GATEWAY-6")
def test_owner_that_stops_forwarding_loses_the_group_at_once():
    assert moved_after_ms(serving(), "r1:no-forward") <= 700


@pytest.mark.rule("GATEWAY-6")
@pytest.mark.parametrize(
    ("kind", "settings", "off_s"),
    [(SimulatedSite, {}, 0.25), (SimulatedSite, DEFAULTS, 4.0), (WithoutSync, {}, 4.0)],
    ids=["script", "defaults", "without-sync"],
)
def test_short_pause_in_forwarding_moves_nothing(kind, settings, off_s):
    assert moved_after_ms(serving(kind, **settings), "r1:no-forward", off_s) is None


@pytest.mark.rule("PORT-16")
@pytest.mark.parametrize(("settings", "unicasts"), [({}, 30), (DEFAULTS, 0)], ids=["500ms", "defaults"])
def test_provider_gets_no_more_broadcasts_at_rest(settings, unicasts):
    site = serving(**settings)
    neighbors = site.world.neighbors
    neighbors.requests.clear()
    neighbors.unicast_requests.clear()
    site.wait(20)
    assert (neighbors.requests["eth1"], neighbors.unicast_requests["eth1"]) == (10, unicasts)


@pytest.mark.rule("PORT-16")
def test_silent_port_on_a_lan_without_heartbeats_is_noticed_between_two_broadcasts():
    world = with_guests()
    world.neighbors.unnumbered.clear()
    world.run(25_000)
    assert GUEST in world.neighbors.known["a", "eth2"]
    began_ms = world.now
    world.network.port_loss["a", "eth2"] = FAULTS["silent"]
    world.run(4_000)
    assert [name for _, name, _ in moves(world, began_ms)] == ["b"]


@pytest.mark.rule("PORT-16")
def test_lans_of_a_trunk_share_one_rate():
    vlans = tuple(Address(f"10.3.{number}.1", 24, f"vlan{number}") for number in range(8))
    world = cluster(groups=[msgspec.structs.replace(group(), addresses=(SHARED, *vlans))], check=False)
    world.run(25_000)
    world.neighbors.unicast_requests.clear()
    world.run(20_000)
    assert 8 <= world.neighbors.unicast_requests.total() <= 2 * 20
