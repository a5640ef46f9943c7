"""What a member infers from ARP and from lost frames does limited harm."""

from __future__ import annotations

import msgspec
import pytest

from sim import layouts
from sim.build import SHARED, group
from sim.cluster import D, K, cluster, moves, reconfigure
from sim.layouts import SHORT_MS, Layout
from sim.machine.kernel import TRUNK
from sim.ports import (
    FAULTS,
    GUESTS,
    HOSTS,
    LIMIT_MS,
    connect,
    damaged,
    reported,
    run,
    site,
)
from sim.site import PROVIDER, PUBLIC, SimulatedSite
from sim.world import World
from testbed.matrix import judge
from testbed.matrix.faults import Fault
from vyos_agent.core.events import AddressUsed, Forced
from vyos_api.agent.node_config import Address, Route, Uplink
from vyos_api.states import Force


def gateway(*more: Address) -> World:
    """Return a pair with an uplink, and with heartbeats only on its idle LAN."""
    routed = group(objects=[Route("0.0.0.0/0", PROVIDER)])
    world = cluster(groups=[msgspec.structs.replace(routed, addresses=(SHARED, PUBLIC, *more))], check=False)
    world.neighbors.hosts["eth1"] = [PROVIDER]
    return world


@pytest.mark.threat("ARP-1")
@pytest.mark.rule("PORT-9")
@pytest.mark.parametrize("gap_ms", [500, 12_000], ids=["from before the takeover", "with pauses"])
def test_forged_announcements_hold_back_only_their_port(gap_ms: int) -> None:
    world = gateway(GUESTS)
    since_ms = world.now
    world.hosts["a"].power_off()
    for _ in range(24_000 // gap_ms):
        world.run(gap_ms)
        world.hosts["b"].feed(AddressUsed(PUBLIC, world.hosts["a"].mac, is_announcement=True))
    world.run(K)
    assert (world.held["b"], len(moves(world, since_ms))) == ({SHARED, GUESTS}, 1)
    assert not world.hosts["b"].kernel.tables.objects
    world.run(LIMIT_MS)
    assert world.held["b"] == {SHARED, PUBLIC, GUESTS}
    assert world.hosts["b"].kernel.tables.objects


@pytest.mark.rule("PORT-9")
def test_deaf_standby_takes_no_other_lan_from_a_healthy_owner() -> None:
    world = gateway(GUESTS)
    connect(world, HOSTS[:1])
    world.run(40_000)  # until the repeats of the first claim have ended
    assert run(world, b="silent") == ""


@pytest.mark.rule("PORT-9")
def test_announcements_of_a_peer_that_is_heard_stop_no_beacons() -> None:
    """r3 is dead. r1 hears the announcements of r2 after a move. Then r1's LAN port falls silent."""
    site = SimulatedSite(1, ("r1", "r2", "r3"), cable=False, keepalive_ms=1_000, dead_ms=3_000)
    site.wait(20)
    site.world.hosts["r3"].power_off()
    site.wait(5)
    site.world.hosts["r2"].feed(Forced(Force.ACTIVE, "g"))
    site.wait(5)
    site.cause(Fault("r1.lan", "silent"))
    site.wait(10)
    since_s = site.now_s()
    site.wait(10)
    assert all(is_answered for _, is_answered in site.clients[0].results(since_s))


@pytest.mark.threat("ARP-5")
@pytest.mark.rule("LINK-9")
@pytest.mark.parametrize("fault", ["carrier", "silent"])
def test_member_without_an_uplink_replaces_only_a_dead_owner(fault: str) -> None:
    world = gateway()
    connect(world, HOSTS[:1])
    world.network.port_loss["b", "eth1"] = FAULTS["silent"]
    world.hosts["b"].kernel.set_carrier("eth1", up=fault != "carrier")
    world.run(LIMIT_MS)
    world.network.mute.add(("b", "eth0"))  # like a firewall, this spares ARP
    world.run(LIMIT_MS)
    assert len(moves(world)) == 1
    world.hosts["a"].power_off()
    world.run(D)
    assert world.holders() == {"b"}


@pytest.mark.rule("LINK-9")
def test_host_with_a_withheld_address_does_not_pass_for_the_owner() -> None:
    foreign = Address("192.168.0.10", 24, "eth0")
    shared = msgspec.structs.replace(group(), addresses=(foreign, SHARED, PUBLIC))
    world = cluster(groups=[shared], asks_first=True, settle=False, check=False)
    world.strangers.add(foreign)
    world.run(2 * D)
    world.hosts["b"].kernel.set_carrier("eth1", up=False)
    world.network.mute.add(("b", "eth0"))
    world.run(LIMIT_MS)
    assert world.owners() == {"a"}, "the owner replies for its other address"
    world.hosts["a"].power_off()
    world.run(D)
    assert world.holders() == {"b"}


@pytest.mark.threat("ARP-2")
@pytest.mark.rule("PORT-12")
@pytest.mark.parametrize(("honest", "most"), [(1, 1), (0, 4)])
def test_hosts_that_ignore_each_owner_cannot_keep_the_group_moving(honest: int, most: int) -> None:
    world = site(neighbors=0)
    world.network.mute.add(("b", "eth0"))
    for _ in range(90):
        world.network.cut_on = set()
        connect(world, HOSTS[: 6 + honest])
        world.network.cut_on = {(owner, host, "eth0") for owner in world.owners() for host in HOSTS[:6]}
        world.run(1_000)
    assert 1 <= len(moves(world)) - 1 <= most


@pytest.mark.rule("LIFE-11")
def test_only_link_that_loses_most_frames_is_reported_and_moves_nothing() -> None:
    world = cluster(check=False)
    connect(world, HOSTS[:2])
    world.network.port_loss["b", "eth0"] = (0.6, 0.6)
    world.run(60_000)
    assert (len(moves(world)), reported(world)) == (1, {"a eth0 Lossy", "b eth0 Lossy"})


@pytest.mark.rule("PORT-1")
@pytest.mark.parametrize("loss", [(1, 0), (0, 1), (1, 1)])
def test_requests_lost_in_one_short_outage_do_not_make_a_link_lossy(loss: tuple[float, float]) -> None:
    world = cluster(keepalive_ms=500, dead_ms=3_000, check=False)
    connect(world, HOSTS[:2])
    world.network.port_loss["b", "eth0"] = loss
    world.run(1_500)
    del world.network.port_loss["b", "eth0"]
    world.run(1_000)
    assert (len(moves(world)), reported(world)) == (1, set())


@pytest.mark.rule("LIFE-11")
@pytest.mark.parametrize(("members", "keepalive_ms", "most"), [("ab", K, 64), ("abcdef", K, 7), ("ab", 10, 7)])
def test_requests_to_a_late_peer_are_bounded(members: str, keepalive_ms: int, most: int) -> None:
    world = cluster(members, keepalive_ms=keepalive_ms, dead_ms=6 * keepalive_ms, check=False)
    before = world.network.frames["a"]
    world.hosts["b"].power_off()
    world.run(5 * keepalive_ms)
    assert world.network.frames["a"] - before <= most


def flap(world: World, down_ms: int, up_ms: int, times: int, names: str = "a") -> str:
    """Silence the LAN ports of these members again and again. Returns the members that have got the group."""
    new_owners = ""
    for _ in range(times):
        connect(world, HOSTS[:3])
        new_owners += run(world, down_ms, **dict.fromkeys(names, "silent"))
        new_owners += run(world, up_ms)
    return new_owners


@pytest.mark.rule("PORT-11")
def test_group_leaves_a_port_with_short_outages_once_and_returns_after_the_repair() -> None:
    world = site(auto_failback=True)
    assert flap(world, 2_000, 4_000, times=5) == "b"
    for _ in range(8):
        assert (flap(world, 2_000, 4_000, times=1), damaged(world)) == ("", "a")
    assert (run(world, 35_000), damaged(world)) == ("a", "")


@pytest.mark.slow
@pytest.mark.rule("PORT-11")
def test_group_does_not_fail_back_in_each_pause() -> None:
    assert flap(site(auto_failback=True), 10_000, 20_000, times=6) in ("b", "bab")


@pytest.mark.rule("PORT-11")
def test_outages_of_both_ports_move_nothing() -> None:
    assert flap(site(), 2_000, 4_000, times=8, names="ab") == ""


@pytest.mark.slow
@pytest.mark.rule("PORT-11")
@pytest.mark.parametrize(
    ("lossy", "interface", "blamed", "seed"),
    [
        (["r1"], "eth0", "r1", 1),
        (["r1"], "eth1", "r1", 1),
        (["r2"], "eth1", "r2", 1),
        (["r1", "r2"], "eth0", "", 1),
        ([PROVIDER], "eth1", "", 1),
    ],
)
def test_port_that_loses_30_percent_is_blamed_steadily(
    lossy: list[str], interface: str, blamed: str, seed: int
) -> None:
    """The verdict is statistical: about one seed in 15 takes longer, or blames one of two equally lossy ports."""
    world = SimulatedSite(seed=seed).world
    world.path = lambda owner: True  # otherwise, the forwarding check may move the group first
    world.run(2 * D)
    world.network.port_loss = {(name, interface): (0.3, 0.3) for name in lossy}
    world.run(35_000)
    for _ in range(30):
        assert damaged(world) == blamed
        world.run(1_000)
    assert [name for _, name, _ in moves(world)[1:]] == (["r2"] if blamed == "r1" else [])


@pytest.mark.slow
@pytest.mark.rule("PORT-6")
def test_lucky_replies_to_a_lossy_owner_do_not_blame_the_standby() -> None:
    site = SimulatedSite(seed=5)
    judge.await_service(site)
    site.world.network.port_loss["r1", "eth1"] = (0.3, 0.3)
    site.wait(45)
    assert (site.holders(), damaged(site.world)) == ({"r2"}, "r1")


def test_restarted_member_does_not_wait_for_a_reply_from_an_owner_whose_uplink_is_dead() -> None:
    world = gateway()
    world.neighbors.unnumbered.add("eth1")
    world.network.port_loss["b", "eth1"] = FAULTS["silent"]
    world.run(LIMIT_MS)
    world.hosts["a"].terminate()
    world.run(2_000)
    world.hosts["a"].start()
    world.run(8_000)
    assert world.owners() == {"a"}


@pytest.mark.rule("PORT-9")
def test_member_that_has_ceded_a_port_gets_the_group_back_once_and_whole() -> None:
    """`make sim SEED=516245472` found that it took and lost the group in turns."""
    shared = msgspec.structs.replace(group(auto_failback=True, delay_ms=0), addresses=(SHARED, GUESTS))
    world = cluster(groups=[shared], check=False)
    assert run(world, a="silent") == "b"
    assert (run(world, D), world.held["a"]) == ("a", {SHARED, GUESTS})


@pytest.mark.rule("LINK-9")
def test_unplugged_minor_lan_does_not_delay_the_takeover_of_the_main_lan() -> None:
    shared = msgspec.structs.replace(group(), addresses=(SHARED, PUBLIC, GUESTS))
    world = cluster(groups=[shared], check=False)
    world.hosts["b"].kernel.set_carrier("eth2", up=False)
    assert run(world, D + 2 * K, a="silent") == "b"


@pytest.mark.rule("PORT-9")
def test_deaf_standby_does_not_dial_beside_a_healthy_owner() -> None:
    shared = msgspec.structs.replace(group(), addresses=(SHARED, GUESTS), uplinks=(Uplink("eth1", None),))
    world = cluster(groups=[shared], check=False)
    connect(world, HOSTS[:1])
    assert run(world, b="silent") == ""


@pytest.mark.rule("PORT-9")
def test_repaired_standby_that_hears_a_neighbor_before_the_owner_takes_nothing() -> None:
    shared = msgspec.structs.replace(group(), addresses=(SHARED, GUESTS))
    world = cluster(groups=[shared], check=False, keepalive_ms=5_000, dead_ms=20_000)
    connect(world, HOSTS[:1])
    run(world, 26_000, b="silent")
    run(world, 0)
    connect(world, HOSTS[:1])
    run(world)
    assert world.owners() == {"a"}


@pytest.mark.rule("PORT-12")
def test_fault_that_returns_just_after_a_repair_is_healed_as_fast() -> None:
    world = site()
    assert run(world, 7_000, a="silent") == "b"
    run(world, 6_000)
    world.hosts["a"].feed(Forced(Force.ACTIVE))
    assert run(world, K) == "a"
    assert run(world, 10_000, a="silent") == "b"


@pytest.mark.rule("PORT-1")
@pytest.mark.parametrize("updated", "ab")
def test_port_is_healed_while_only_one_member_has_moved_its_heartbeats(updated: str) -> None:
    world = site()
    reconfigure(world, updated, port=695)
    assert (run(world, 2 * D), reported(world)) == ("", set())
    assert run(world, a="silent") == "b"


def on_a_trunk(lans: int, busy: str, *others: Address) -> World:
    """Return a gateway with heartbeats on all LANs of a trunk. Only the LAN `busy` has a client."""
    layout = Layout(intervals_ms=SHORT_MS, lans=lans, is_gateway=True)
    (shared,) = layout.spec.groups
    shared = msgspec.structs.replace(shared, addresses=(*shared.addresses, *others))
    world = cluster(groups=[shared], interfaces=layout.spec.interfaces, check=False)
    world.neighbors.hosts["eth1"] = [layouts.PROVIDER]
    (address,) = (address for address in shared.addresses if address.interface == busy)
    client = address.ip.rpartition(".")[0] + ".50"
    world.neighbors.hosts[busy] = [client]
    world.neighbors.resolve(client, address)
    return world


def break_trunk(world: World, name: str, fault: str) -> None:
    world.network.port_loss = {(name, lan): FAULTS[fault] for lan in TRUNK}


@pytest.mark.rule("PORT-7")
@pytest.mark.parametrize("fault", ["silent", "no-rx"])
@pytest.mark.parametrize("lans", [4, 8])
def test_standby_with_a_dead_trunk_of_many_heartbeat_lans_leaves_the_uplink_to_the_owner(lans: int, fault: str) -> None:
    world = on_a_trunk(lans, busy="eth0")
    break_trunk(world, "b", fault)
    world.run(2 * D)
    for _ in range(20):
        world.run(1_000)
        assert world.neighbors.caches[layouts.PROVIDER, layouts.PUBLIC] == "a"


@pytest.mark.rule("PORT-5", "PORT-7")
def test_owner_whose_only_client_is_on_its_last_heartbeat_lan_keeps_the_uplink() -> None:
    world = on_a_trunk(8, busy=TRUNK[7])
    break_trunk(world, "b", "silent")
    world.run(2 * LIMIT_MS)
    for _ in range(20):
        world.run(1_000)
        assert world.holders(layouts.PUBLIC) == {"a"}


@pytest.mark.rule("PORT-7")
def test_owner_asks_on_all_heartbeat_lans_before_it_yields_the_group() -> None:
    """Without its shared addresses, it could not ask the client anymore."""
    world = on_a_trunk(8, TRUNK[7], Address("10.9.0.1", 24, "eth2"))
    world.neighbors.unnumbered.update(TRUNK)
    break_trunk(world, "b", "silent")
    world.run(2 * LIMIT_MS)
    assert world.holders() == {"a"}


@pytest.mark.rule("PORT-5")
def test_survivor_asks_on_no_further_heartbeat_lan_if_a_neighbor_replies() -> None:
    world = on_a_trunk(8, busy="eth0")
    for number, lan in enumerate(TRUNK[1:], 1):
        world.neighbors.hosts[lan] = [f"10.0.{number}.50"]
        world.neighbors.known["a", lan][f"10.0.{number}.50"] = None
    world.hosts["b"].power_off()
    world.run(LIMIT_MS)
    assert len(world.neighbors.requests.keys() & set(TRUNK)) == 3
