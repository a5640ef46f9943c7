"""Switch ports that lose frames although they have a carrier (docs/protocol.md section 33).

Two members cannot tell which of their ports loses the frames between them. So they ask other hosts on that LAN.

- A member that misses heartbeats on an interface *doubts* it, and reports the link if many are missing ([PORT-1]).
- During a doubt, all members send ARP requests to the same *neighbors*, at a limited rate ([PORT-2], [PORT-5]).
- A port that gets less than half of another member's replies is *damaged* ([PORT-3]). The group moves to the member
  with less damage, unless that member is known not to forward ([PORT-4]). A port without a carrier counts more if the
  default route uses it ([MOVE-15]).
- A standby without an address on a LAN cannot ask the neighbors. It is damaged if they reply to the owner. If they do
  not, a move tests the standby's port ([PORT-6]).
- A member that hears neither peers nor neighbors is *cut off*. A member that reaches a neighbor takes over from it, and
  overrides its announcements ([PORT-8]). A member that is cut off gives up a port on which a peer announces the group
  ([PORT-9]).
- A member whose heartbeat interface has a shared address and no carrier claims nothing while a peer is dead ([LINK-8]).

For example, the LAN port of the owner a starts to drop all frames. Heartbeats still pass over the direct cable, so both
members stay alive. The neighbors reply only to b, so a hands the group over, and `run(world, a="silent")` returns "b".
After the repair, `autoFailback` returns the group, and `run` returns "a".

`world` simulates the whole cluster in virtual time. Member a is the primary, and owns the group at first.

    K, D            the keepalive interval, 500 ms, and the dead interval, 3,000 ms
    LIMIT_MS        15 s, the time that the members get to find a broken port and move the group
    cluster()       returns a cluster with heartbeats on the LAN eth0 only; `check=False` turns the simulator's
                    invariants off
    site()          adds heartbeats on the direct cable eth1, and by default three neighbors on eth0
    with_guests()   adds to that a second LAN, eth2, where members have neither heartbeats nor own addresses
    SHARED, GUESTS  the shared addresses on eth0 and on eth2
    HOSTS, GUEST    the addresses of neighbors on eth0, and of the neighbor on eth2
    connect()       puts exactly these neighbors on eth0, and lets each one send an ARP request for SHARED
    FAULTS          a port drops all frames ("silent"), all sent ones ("no-tx"), all received ones ("no-rx"), or half of
                    them in each direction ("loss")
    run()           gives eth0 of the named members a fault, repairs all other ports, and runs for LIMIT_MS or the given
                    time; it returns the members that got the group, in order: "" means no move, "b" a move to b, and
                    "ba" a move to b and back to a
    silence()       makes eth2 of a member drop all frames, runs, and returns the same as `run`
    damaged()       returns the members that report a damaged port, such as "a", or "" for none
    reported()      returns the reported link problems as "member interface problem"
    moves()         returns (time, member, reason) for each time that a member got the group
    INTERNET        a forwarding check, which fails through the members in `world.dropping`
    deaf            of a member: it receives no heartbeats
"""

from __future__ import annotations

import collections
import itertools

import msgspec
import pytest

from sim.build import INTERNET, SHARED, check, group
from sim.cluster import D, K, cluster, moves, transcript
from sim.ports import (
    FAULTS,
    GUEST,
    GUESTS,
    HOSTS,
    LIMIT_MS,
    connect,
    damaged,
    reported,
    run,
    silence,
    site,
    with_guests,
)
from sim.world import World
from vyos_agent.core.addresses.announcement_repeats import GAP_MAX_MS
from vyos_agent.core.effects import Announce, AnnounceAgain, Effect
from vyos_agent.core.events import DefaultRoutesDown, Event
from vyos_agent.core.node import Node
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason


@pytest.mark.rule("MOVE-15")
@pytest.mark.parametrize(("has_default_route", "owner"), [(True, "a"), (False, "b")])
def test_dead_port_with_the_default_route_outweighs_a_failed_check(has_default_route: bool, owner: str) -> None:
    world = with_guests(checks=[check("web")])
    world.hosts["b"].kernel.set_carrier("eth2", up=False)
    if has_default_route:
        agent = world.hosts["b"].agent
        assert agent is not None
        world.run(K)
        agent.feed(DefaultRoutesDown(frozenset({"g"})))
    world.run(LIMIT_MS)
    assert world.holders() == {"a"}, transcript(world)
    world.hosts["a"].check("g", "web", passes=False)
    world.run(LIMIT_MS)
    assert world.holders() == {owner}, transcript(world)
    world.hosts["a"].power_off()
    world.run(2 * D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("PORT-3")
@pytest.mark.parametrize(("members", "fault"), [*itertools.product(["ab"], FAULTS), ("abc", "silent")])
def test_group_stays_away_from_a_broken_port_until_it_is_repaired(members: str, fault: str) -> None:
    world = site(members, auto_failback=True)
    assert run(world, a=fault) == "b", transcript(world)
    assert moves(world)[-1][2] is Reason.PORT_FAILED
    assert (run(world, 2 * LIMIT_MS, a=fault), damaged(world)) == ("", "a")
    recovery_ms = 30_000 + 2 * D if fault == "loss" else 20_000
    assert (run(world, recovery_ms), damaged(world), reported(world)) == ("a", "", set())
    assert (run(world, b=fault), damaged(world)) == ("", "b")


@pytest.mark.rule("PORT-1")
@pytest.mark.parametrize(
    ("fault", "expected"),
    [("no-rx", {"a eth1 Silent"}), ("no-tx", {"b eth1 Silent"}), ("loss", {"a eth1 Lossy", "b eth1 Lossy"})],
)
def test_broken_cable_is_reported_and_no_client_is_asked(fault: str, expected: set[str]) -> None:
    world = site()
    world.network.port_loss["a", "eth1"] = (0.4, 0.4) if fault == "loss" else FAULTS[fault]
    world.run(2 * LIMIT_MS)
    assert (reported(world), world.neighbors.requests.total()) == (expected, 0)


@pytest.mark.rule("PORT-1")
@pytest.mark.parametrize("loss", [0.5, 0.8])
def test_lossy_cable_stays_reported_between_its_silences(loss: float) -> None:
    world = site()
    world.network.port_loss["a", "eth1"] = (loss, loss)
    world.run(2 * LIMIT_MS)
    for _ in range(200):
        world.run(K)
        assert len(reported(world)) == 2
    assert (run(world, 20_000), reported(world)) == ("", set())


def test_tie_moves_nothing_and_the_group_follows_the_first_repair() -> None:
    world = site()
    assert (run(world, 2 * LIMIT_MS, a="silent", b="silent"), damaged(world)) == ("", "")
    assert run(world, a="silent") == "b"
    assert run(world, b="silent") == "a"


@pytest.mark.rule("PORT-2")
@pytest.mark.parametrize(("of_owner", "new_owners"), [(1, ""), (0, "b")])
def test_hosts_beside_the_standby_count_only_if_the_owner_has_none(of_owner: int, new_owners: str) -> None:
    world = site(neighbors=0)
    for near, far in itertools.product(("a", *HOSTS[:of_owner]), ("b", *HOSTS[of_owner:])):
        world.network.cut_on |= {(near, far, "eth0"), (far, near, "eth0")}
    connect(world, HOSTS)
    assert run(world, 2 * LIMIT_MS) == new_owners


@pytest.mark.rule("PORT-6")
@pytest.mark.parametrize("fault", ["silent", "no-tx"])
def test_broken_standby_without_an_address_is_not_tried_while_the_clients_sleep(fault: str) -> None:
    world = site(neighbors=1)
    world.neighbors.unnumbered.add("eth0")
    assert (run(world, b=fault), damaged(world)) == ("", "b")
    connect(world, [])
    assert run(world, 8 * LIMIT_MS, b=fault) == ""


@pytest.mark.rule("PORT-5")
def test_requests_back_off_and_end_with_the_doubt() -> None:
    world = site(neighbors=10)
    for faults, members in (({"b": "silent"}, 2), ({}, 0)):
        run(world, 2 * LIMIT_MS, **faults)
        world.neighbors.requests.clear()
        run(world, LIMIT_MS, **faults)
        assert world.neighbors.requests.total() == members * 2 * LIMIT_MS // 3_000, "two hosts every 3 s"


@pytest.mark.e2e_long
@pytest.mark.parametrize("neighbors", [1, 3])
@pytest.mark.parametrize("loss", [0.01, 0.05])
def test_loss_on_all_ports_and_clients_that_come_and_go_move_nothing(loss: float, neighbors: int) -> None:
    world = site()
    world.loss = loss
    for step in range(240):
        connect(world, HOSTS[step // 4 % 7 :][:neighbors])
        world.run(5_000)
        assert loss > 0.01 or not reported(world)
    assert len(moves(world)) == 1


@pytest.mark.rule("PORT-4")
def test_group_stays_on_a_damaged_member_only_if_no_other_one_forwards() -> None:
    world = with_guests(checks=[INTERNET])
    world.dropping = {"b"}
    assert silence(world, "a", 120_000) == "ba"
    world = with_guests(checks=[INTERNET])
    assert silence(world, "a", 60_000) == "b"
    world.dropping = {"a", "b"}
    assert silence(world, "a", 60_000) == "ab"


@pytest.mark.rule("PORT-6")
@pytest.mark.parametrize("broken", "ab")
def test_port_that_fails_while_the_standby_reboots_is_found(broken: str) -> None:
    world = with_guests()
    world.hosts["b"].power_off()
    silence(world, broken, 5_000)
    world.hosts["b"].start()
    silence(world, broken, LIMIT_MS)
    assert reported(world) == {"b eth2 Unreachable"}
    for _ in range(45):
        world.neighbors.resolve(GUEST, GUESTS)
        world.run(1_000)
    assert world.owners() == {"a", "b"} - {broken}


def answers(monkeypatch: pytest.MonkeyPatch, addresses: int, gap_ms: int) -> collections.Counter[type]:
    """Announce each address 10 times as the deaf b. Counts the addresses that a answers, by the type of the effect."""
    shared = tuple(Address(f"192.168.0.{200 + number}", 24, "eth0") for number in range(addresses))
    world = cluster(groups=[msgspec.structs.replace(group(), addresses=shared)], check=False)
    connect(world, HOSTS[:1])
    run(world, 5 * LIMIT_MS, b="no-rx")  # b's own repeats use up the first answers; the next refresh is far
    counts: collections.Counter[type] = collections.Counter()
    real_step = Node.step

    def step(node: Node, event: Event, now: int) -> tuple[Effect, ...]:
        effects = real_step(node, event, now)
        for effect in effects:
            if node is world.hosts["a"].node and isinstance(effect, Announce | AnnounceAgain):
                counts[type(effect)] += len(effect.addresses)
        return effects

    monkeypatch.setattr(Node, "step", step)
    for _ in range(10):
        for address in shared:
            world.neighbors.announced(world.hosts["b"], address)
        world.run(gap_ms)
    return counts


@pytest.mark.rule("PORT-8")
def test_repeats_of_a_deaf_standby_are_answered_without_a_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    """The requests to the neighbors keep the budget full, so a waiting answer would cost the clients up to a second."""
    assert answers(monkeypatch, addresses=2, gap_ms=GAP_MAX_MS) == {Announce: 20}


@pytest.mark.rule("PORT-8")
def test_forged_announcements_get_few_answers_outside_the_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    assert answers(monkeypatch, addresses=10, gap_ms=300) == {Announce: 4, AnnounceAgain: 96}


@pytest.mark.rule("LINK-8")
def test_member_whose_dead_interface_carries_heartbeats_claims_nothing() -> None:
    """Both interfaces carry heartbeats, so no announcement holds it back ([PORT-9])."""
    addresses = SHARED, Address("10.3.0.1", 24, "eth1")
    world = site(groups=[msgspec.structs.replace(group(), addresses=addresses)])
    world.network.port_loss["b", "eth1"] = FAULTS["silent"]
    world.links_without_carrier.add(("b", "eth0"))
    world.hosts["b"].kernel.set_carrier("eth0", up=False)
    world.run(LIMIT_MS)
    assert world.owners() == {"a"}


@pytest.mark.rule("PORT-9")
def test_repeats_of_a_deaf_owner_do_not_hold_back_a_standby_that_knows_no_neighbor() -> None:
    shared = msgspec.structs.replace(group(), addresses=(SHARED, GUESTS))
    world = cluster(groups=[shared], check=False, settle=False)
    world.run(2 * K)  # the repeats of the first claim now run
    assert run(world, D + 2 * K, a="silent") == "b"
    assert (run(world, a="silent"), world.holders(GUESTS)) == ("", {"b"})


@pytest.mark.rule("PORT-9")
def test_announcement_from_before_a_takeover_does_not_undo_it() -> None:
    """The deaf owner may notice that it is alone a moment after the standby, and send a last repeat meanwhile."""
    shared = msgspec.structs.replace(group(), addresses=(SHARED, GUESTS))
    world = cluster(groups=[shared], check=False, keepalive_ms=200, dead_ms=800)
    assert run(world, 550, a="silent") == ""
    world.neighbors.announced(world.hosts["a"], GUESTS)
    assert (run(world, 5_000, a="silent"), world.holders(GUESTS)) == ("b", {"b"})


def after_fast_takeover(deaf: str, neighbors: int) -> World:
    """Silence both heartbeat links of a member. b then takes over before it counts as alone. GUEST is a next hop."""
    shared = msgspec.structs.replace(group(), addresses=(SHARED, GUESTS))
    world = site(neighbors=neighbors, groups=[shared], fast_takeover_ms=100)
    world.neighbors.hosts["eth2"] = [GUEST]
    world.run(LIMIT_MS)  # until the repeats of the first claim have ended
    world.network.port_loss = {(deaf, link): FAULTS["silent"] for link in ("eth0", "eth1")}
    world.run(1_000)  # until the burst of announcements has ended
    assert moves(world)[-1][1:] == ("b", Reason.FAST_TAKEOVER)
    return world


@pytest.mark.rule("PORT-9")
@pytest.mark.parametrize("has_mute_host", [False, True], ids=["idle", "a host asks and never replies"])
def test_group_does_not_return_to_a_deaf_owner_after_a_fast_takeover(has_mute_host: bool) -> None:
    world = after_fast_takeover(deaf="a", neighbors=0)
    since_ms = world.now
    for _ in range(60):
        if has_mute_host:
            world.neighbors.resolve(HOSTS[0], SHARED)
        world.run(500)
    assert (moves(world, since_ms), world.holders(GUESTS)) == ([], {"b"})


@pytest.mark.rule("PORT-9")
def test_deaf_standby_does_not_take_the_next_hop_back_after_a_false_fast_takeover() -> None:
    world = after_fast_takeover(deaf="b", neighbors=3)
    cached = []
    for _ in range(500):
        world.run(10)
        cached.append(world.neighbors.caches[GUEST, GUESTS])
    assert [member for member, _ in itertools.groupby(cached)] == ["b", "a"]


@pytest.mark.rule("PORT-9")
def test_member_that_got_the_group_back_keeps_it_when_the_lan_is_idle_again() -> None:
    world = after_fast_takeover(deaf="b", neighbors=0)
    world.run(5_000)
    connect(world, HOSTS[:1])
    world.run(5_000)
    since_ms = world.now
    connect(world, [])
    world.run(2 * LIMIT_MS)
    assert (moves(world, since_ms), world.holders(GUESTS)) == ([], {"a"})
