"""Announcements after a disturbance of the network (docs/protocol.md [ARP-5]).

A switch may drop a gratuitous ARP packet while spanning tree blocks a port. After a disturbance, the owner therefore
repeats its announcements at growing intervals, for at least 32 s.

For example, the carrier of eth1 returns. The owner announces its address on eth1 at once, after 250, 750 and 1,750 ms,
and later every 4 s. It does not announce its address on eth0.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K             the keepalive interval, 500 ms
    D             the dead interval, 3,000 ms: a member that is silent for this time is dead
    REPEATS_MS    36 s, after which the repeated announcements that follow a disturbance are over
    SHARED        the group's shared address, on eth0
    PUBLIC        a second shared address, on eth1
    as_owner()    returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()  returns the node as a standby, and the peer b, which is the owner with epoch 5
    peer.deaf     the peer receives no frames, so it acknowledges no new ones
    lab.when()    returns the times of an action of the node, such as "repeat" or "add"
    "repeat"      such an announcement; "announce" is one of the first three after a claim
"""

from __future__ import annotations

import itertools

import pytest

from core.lab import REPEATS_MS, SHARED, D, K, Lab, ScriptedPeer, as_owner, as_standby, config, group
from vyos_agent.core.events import ConflictEnded, LinkChanged
from vyos_api.agent.node_config import Address
from vyos_api.states import State

pytestmark = pytest.mark.rule("ARP-5")

PUBLIC = Address("203.0.113.2", 30, "eth1")
HOUR_MS = 3_600_000


def at_rest(init_dead_ms: int = 2 * D) -> tuple[Lab, ScriptedPeer]:
    """Return the owner of a gateway that repeats nothing, and its peer, which is heard only on the LAN."""
    lab = Lab(
        config(
            groups=[group(addresses=(SHARED, PUBLIC))],
            interfaces=("eth0", "eth2"),
            announce_refresh_ms=HOUR_MS,
            init_dead_ms=init_dead_ms,
        )
    )
    peer = lab.scripted_peer("b").set_state(State.STANDBY, candidate=False)
    lab.meet(peer).run(init_dead_ms + REPEATS_MS).events.clear()
    return lab, peer


def replug(lab: Lab, interface: str) -> None:
    lab.feed(LinkChanged(interface, up=False))
    lab.run(K).feed(LinkChanged(interface, up=True))


@pytest.mark.parametrize(("init_dead_ms", "blocked_ms"), [(2 * D, 30_000), (50_000, 50_000)])
def test_repeats_back_off_and_outlast_spanning_tree(init_dead_ms: int, blocked_ms: int) -> None:
    lab, _ = at_rest(init_dead_ms)
    replug(lab, "eth1")
    returned_ms = lab.now
    times_ms = [at_ms - returned_ms for at_ms in lab.run(2 * blocked_ms).when(f"repeat {PUBLIC.ip}")]
    assert times_ms[:6] == [0, 250, 750, 1_750, 3_750, 7_750]
    assert max(later - earlier for earlier, later in itertools.pairwise(times_ms)) == 4_000
    assert blocked_ms + 2_000 <= times_ms[-1] <= blocked_ms + 6_000
    assert lab.when(f"repeat {SHARED.ip}") == []


def test_peer_that_is_heard_on_another_link_again_causes_repeats_on_all_interfaces() -> None:
    lab, peer = at_rest()
    peer.link = 1
    peer.send_frame()
    assert lab.when(f"repeat {SHARED.ip}") == lab.when(f"repeat {PUBLIC.ip}") == [lab.now]


def test_end_of_a_conflict_causes_repeats() -> None:
    lab, _ = at_rest()
    lab.feed(ConflictEnded((SHARED,)))
    assert lab.when("repeat") == [lab.now]


@pytest.mark.parametrize(("missed_ms", "repeats"), [(3 * K, False), (5 * K, True)])
def test_peer_that_hears_the_owner_again_causes_repeats(missed_ms: int, repeats: bool) -> None:
    lab, (peer,) = as_owner()
    lab.run(REPEATS_MS).events.clear()
    peer.deaf = True
    lab.run(missed_ms - K // 2)
    peer.deaf = False
    assert bool(lab.run(2 * K).when("repeat")) is repeats


def test_takeover_causes_repeats() -> None:
    lab, peer = as_standby()
    lab.run(REPEATS_MS)
    peer.stop_sending()
    assert lab.run(D + REPEATS_MS).when("repeat", lab.when("add")[0] + 30_000)


def test_new_mac_address_causes_repeats() -> None:
    lab, _ = at_rest()
    for mac in (b"before", b"after!"):
        lab.feed(LinkChanged("eth1", up=True, mac=mac))
    assert lab.run(D).when(f"repeat {PUBLIC.ip}")


@pytest.mark.rule("ARP-9")
def test_end_of_a_split_brain_is_announced_within_the_budget() -> None:
    lab, peer = at_rest()
    for state in (State.OWNER, State.STANDBY):
        peer.set_state(state).send_frame()
    assert lab.run(K).when("repeat")
    assert not lab.when("announce")
