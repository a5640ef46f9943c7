"""Random faults in random order, then a quiet period. All invariants are checked after every step.

`make explore` runs the same search with new seeds, and `sim.long_simulation` runs it for hours.
"""

from __future__ import annotations

import random

import pytest
from hypothesis import HealthCheck, given, note, settings
from hypothesis import strategies as st

from sim import episode
from sim.checks import bounds, service
from sim.faults.kinds import KINDS, Fault, Shape
from sim.scenario import Burst, Scenario

SMALL = [
    s for s in (f"check/{i}/{'any' if i % 3 else 'fast'}" for i in range(120)) if Scenario.drawn(s).length_ms > 2e6
]
"""Small clusters whose schedules run within a fraction of a second."""
PEACES = ("none", "settled", "placed")

KNOWN_KINDS = sorted(name for name, kind in KINDS.items() if kind.feature != "served")
"""The invariants know no port that fails with its carrier up. `sim.checks.service` judges those."""

faults = st.tuples(st.sampled_from(KNOWN_KINDS), st.integers(0, 2**16), st.integers(0, 3_000))
schedules = st.lists(st.tuples(st.lists(faults, min_size=1, max_size=5), st.sampled_from(PEACES)), max_size=4)


def _fault(drawn: tuple[str, int, int], shape: Shape) -> Fault:
    name, seed, wait_ms = drawn
    return Fault(wait_ms, name, KINDS[name].draw(random.Random(seed), shape))


@settings(max_examples=10 if settings.default.derandomize else 200, suppress_health_check=[HealthCheck.too_slow])
@given(st.sampled_from(SMALL), schedules)
def test_invariants_hold_with_random_faults(seed: str, schedule: list[tuple[list[tuple[str, int, int]], str]]) -> None:
    scenario = Scenario.drawn(seed)
    bursts = [Burst(tuple(_fault(f, scenario.shape) for f in drawn), quiet) for drawn, quiet in schedule]
    bursts.append(Burst((), "placed"))
    note(episode.write(seed, bursts))
    outcome = episode.play(scenario, bursts)
    if outcome.broken is not None:
        raise outcome.broken


TWO_CHANGES_AT_ONCE = """\
scenario check/46/any
+0 cut a c 1701
+1959 move-address g0 g1
+143 kill-foreign c a 4199
+53 move-port 696 c 33960
quiet none
quiet placed
"""
"""b receives both changes at once, and keeps the address until the owner of g1 has the second one too ([SKEW-10])."""
RESTORED_WITH_A_PERMANENT_ADDRESS = """\
scenario 1/215/aligned/fast
+0 pause a 1161
+0 occupy b g1 212
+0 roll-back b 679
quiet placed
+22 power a 611
+57 reorder 5 125 558
quiet none
+11 cordon b 586
quiet settled
"""
PAUSED_DURING_A_SLOW_CALL = """\
scenario 27/4/fast
+375 move-address g1 g7
quiet none
+38 pause a 926
quiet placed
+0 slow-netlink a 400 1784
+0 monitors a 192.0.2.3 1896
+0 move-address g1 g2
+0 pause a 7408
quiet settled
"""
"""The call ends after the pause, and only then are the addresses removed that the member has given up ([SKEW-10])."""
OWNER_KNOWN_ONLY_BY_RELAY = """\
scenario 27/35/lan/fast
+150 suspend b 10919
quiet none
+60 kill a 1598
quiet placed
"""
"""The restarted member cannot know that the owner lacks an address of a stranger (docs/protocol.md, section 24)."""
OWNER_HEARD_ONLY_AFTER_ITS_RESTART = """\
scenario 27/35/lan/fast
+54 kill c 901
quiet none
+150 suspend b 10919
quiet none
+60 kill a 1598
quiet placed
"""
"""The same, although c hears the next incarnation of the owner."""
OWNER_LEAVES_WHILE_THE_SWITCH_IS_DOWN = """\
scenario 90211/5/fast
+243 switch eth0 1192
+151 sigterm b 885
quiet placed
"""
"""a hears no member after its link recovers, so it waits until a blocked port would have opened ([LINK-4])."""
SUSPENDED_AFTER_A_CUT = """\
scenario 578076864/2/fast
+1344 force-standby a g0
+759 cut-one-way b a 571
+1210 suspend a 496
quiet settled
"""
"""a misses one frame of b in the cut and the next one in its suspension, and the dead interval allows for only one."""
FROZEN_BEFORE_A_UNIT_STARTS = """\
scenario 336954685/8/fast
+2000 reorder-members g0 1993200009
quiet settled
+37 toggle-failback g0
quiet placed
+40 power a 5969
quiet none
+3981 toggle-failback g0
+883 power b 1632
quiet placed
+2323 kill-forget a 502
+2263 cut-one-way b a 2960
quiet none
+0 freeze-before a Serve 3912
+0 cut-one-way a b 1377
quiet none
quiet placed
"""
"""a claims in a partition, and freezes until after its end. Its unit then starts while that of b stops."""
ADDRESS_AND_PORT_MOVE_TOGETHER = """\
scenario 375117069/8/forwarding/gateway/fast
+56 edit announcements 63122 14412
+21 extra-group 32348
+47 move-port 695 d 2212
+29 move-address g0 g1
quiet placed
"""
"""The only announcement precedes the old holder's removal, and each peer on the new port causes a repeat ([ARP-5])."""
RENAMED_DURING_A_BLACKOUT = """\
scenario 549901254/0/any
+414 edit-group g1 units 30343 88552
quiet none
+3698 edit init-dead-interval 1621 7236
quiet placed
+0 blackout 1983 332
+95 no-config c 69928
+73 rename-group g2 11212
quiet placed
"""
"""c starts without the new name, and a is the first to get the old one back (docs/protocol.md, section 24)."""
OWNER_SKIPS_A_RENAME = """\
scenario 141645687/2/forwarding/gateway/fast
+438 traffic-dropped a,b,c,d 418
quiet none
+164 move-interfaces eth1 c 68
+319 rotate-key 4325125659734922055
quiet settled
+21 rotate-key 2583656478478103949
+227 forwarding-off c 106
+63 rename-group g0 272
quiet none
+88 edit init-dead-interval 14600 228
+89 traffic-dropped b 1255
+154 routes-flushed c
+82 replay c,a,d,b 44 10
quiet none
"""
"""c gets the old name back before it has had the new one, so it never gives the addresses up ([SKEW-2])."""
SUCCESSOR_SKIPS_A_RENAME = """\
scenario 519811869/3/any
+916 edit intervals 51258 6180
+366 edit-group g0 checks 48115 8020
quiet placed
+8327 add-address g0 3612 eth0
quiet placed
+3355 suspend b 3687
+2048 rename-group g0 2484
quiet settled
+0 toggle-failback g0
+0 no-config b 53736
+0 rename-group g0 468
quiet placed
"""
"""b knows of no edit, and must still announce when a gives the addresses up ([SKEW-12])."""
OWNER_SKIPS_A_REVERTED_MOVE = """\
scenario 230534859/3/any
+4527 check-fails a g5 46
+1139 move-port 695 b 2522
+4476 old-status b a g6 5
quiet none
+3148 move-address g1 g5
+962 move-address g5 g1
quiet placed
"""
"""a sees no change, and b holds a's address until it gets the second edit. The LAN must then learn a's MAC again."""
NETWORK_SLOWER_THAN_FAST_TAKEOVER = """\
scenario 632365894/6/pings/fast
+835 partition a,b 886
quiet settled
+341 kill-forget a 1399
quiet placed
+0 delay 33 2782
quiet placed
"""
"""Nothing is lost, but no reply of b arrives within the timeout of 20 ms, so a takes over ([FAST-3])."""
SLOW_REQUIRED_CHECK = "scenario 545879022/2/fast"
"""The first result of a check takes longer than the dead interval ([CHECK-3])."""
UNIT_WAITS_FOR_A_STUCK_ONE = """\
scenario 979097836/8/fast
+77 unit-stuck a 2-ssh.service 8343
+36 partition b|a 4137
quiet settled
"""
"""After the partition, a must stop ssh before dhcpd, so dhcpd runs on both members for longer ([SERVICE-2])."""
SUSPENDED_OWNER_HEARS_NOBODY = """\
scenario 49382563/7/fast
+12 force-active a g0
quiet placed
+0 cut-one-way b a 842
+0 suspend b 401
quiet none
+276 cut a b 8926
+827 carrier b eth0 683
quiet placed
"""
"""After a stall and a lost carrier, b waits until it hears a ([LINK-7]). a hears b's claim, so it waits, too."""
OUTDATED_MEMBER_CLAIMS_THE_OLD_NAME = """\
scenario 275405527/0/any
+3798 sigterm b 1827
quiet settled
+5019 no-config c 26692
+4411 rename-group g1 87972
+20000 status d g0
quiet placed
"""
"""c misses a rename for longer than initDeadInterval, and then takes the group under its old name (section 24)."""
ADDRESS_ADDED_DURING_A_RENAME = """\
scenario 275405527/0/any
+4582 edit-group g0 checks 50671 57036
quiet placed
+3798 sigterm b 1827
quiet settled
+1877 add-address g2 5184 eth0
quiet placed
+14436 cut a d 6831
quiet placed
+5019 no-config c 26692
+4411 rename-group g1 87972
+4098 freeze b 13
+6197 status d g0
+6394 add-address g1 5400 eth0
+3554 add-address g1 24664 eth0
quiet none
"""
"""b's new address waits for c ([SKEW-2]). Until b has it, d keeps the addresses that b already has ([SKEW-10])."""
PAUSED_DURING_A_HOOK = """
scenario 916773565/0/pings/gateway/fast
+64 freeze-before a Send 688
quiet placed
+65 kill-forget b 95
+127 kernel-pauses a 580
quiet placed
"""
"""The addresses wait for before-acquire by a's clock, which stands still while a is paused."""


@pytest.mark.parametrize(
    "transcript",
    [
        pytest.param(TWO_CHANGES_AT_ONCE, id="two changes at once"),
        pytest.param(RESTORED_WITH_A_PERMANENT_ADDRESS, id="restored"),
        pytest.param(PAUSED_DURING_A_SLOW_CALL, id="paused during a slow call"),
        pytest.param(OWNER_KNOWN_ONLY_BY_RELAY, id="owner known only by relay"),
        pytest.param(OWNER_HEARD_ONLY_AFTER_ITS_RESTART, id="owner heard only after its restart"),
        pytest.param(OWNER_LEAVES_WHILE_THE_SWITCH_IS_DOWN, id="owner leaves while the switch is down"),
        pytest.param(SUSPENDED_AFTER_A_CUT, id="suspended after a cut"),
        pytest.param(SUSPENDED_OWNER_HEARS_NOBODY, id="suspended owner hears nobody"),
        pytest.param(FROZEN_BEFORE_A_UNIT_STARTS, id="frozen before a unit starts"),
        pytest.param(ADDRESS_AND_PORT_MOVE_TOGETHER, id="address and port move together"),
        pytest.param(RENAMED_DURING_A_BLACKOUT, id="renamed during a blackout"),
        pytest.param(OUTDATED_MEMBER_CLAIMS_THE_OLD_NAME, id="outdated member claims the old name"),
        pytest.param(ADDRESS_ADDED_DURING_A_RENAME, id="address added during a rename"),
        pytest.param(OWNER_SKIPS_A_RENAME, id="owner skips a rename"),
        pytest.param(SUCCESSOR_SKIPS_A_RENAME, id="target skips a rename"),
        pytest.param(OWNER_SKIPS_A_REVERTED_MOVE, id="owner skips a reverted move", marks=pytest.mark.e2e_long),
        pytest.param(NETWORK_SLOWER_THAN_FAST_TAKEOVER, id="network slower than fast takeover"),
        pytest.param(SLOW_REQUIRED_CHECK, id="slow required check"),
        pytest.param(UNIT_WAITS_FOR_A_STUCK_ONE, id="unit waits for a stuck one"),
        pytest.param(PAUSED_DURING_A_HOOK, id="paused during a hook", marks=pytest.mark.e2e_long),
    ],
)
def test_invariants_hold_in_schedules_that_failed_before(transcript: str) -> None:
    outcome = episode.play(*episode.read(transcript))
    if outcome.broken is not None:
        raise outcome.broken


@pytest.mark.e2e_long
def test_claims_that_cross_in_two_renames_end_with_one_holder() -> None:
    """Two members get different edits in the same millisecond (docs/protocol.md, section 24)."""
    assert episode.play(Scenario.drawn("821538756/19/fast"), until_ms=765_000).broken is None


@pytest.mark.e2e_long
def test_renamed_group_is_handed_over_while_its_former_owner_removes_the_address() -> None:
    assert episode.play(Scenario.drawn("179210770/13/fast"), until_ms=1_260_000).broken is None


@pytest.mark.parametrize(("fault", "verdict"), [("cordon c 1", "ready, and taken over"), ("power c 1", "not ready")])
def test_failover_ready_counts_the_votes_of_three_members(fault: str, verdict: str) -> None:
    outcome = episode.play(*episode.read(f"scenario 1/12/ready/quorum/any\n+0 {fault}\nquiet owner-dies"))
    assert (outcome.broken, outcome.facts[verdict]) == (None, 1)


def test_address_that_a_guardian_keeps_can_move_to_another_group() -> None:
    """e has just restarted, so g3 has no candidate when d freezes (docs/protocol.md [GUARD-4])."""
    faults = (
        "+9073 sigterm e 9181\n+10331 overflow d 22253\nquiet none\n+0 move-address g3 g4\nquiet none\nquiet placed"
    )
    assert episode.play(*episode.read(f"scenario 792369338/6/any\n{faults}")).broken is None


def test_standby_removes_a_leftover_address_that_an_edit_brings_back() -> None:
    transcript = (
        "scenario 23050165/2/fast\n+319 remove-member g1 c 176\n+218 toggle-failback g1\nquiet placed\n"
        "+0 remove-address g1 5912\n+0 kill-forget b 546\n+0 reorder-members g1 2180539521\nquiet none\nquiet placed"
    )
    assert episode.play(*episode.read(transcript)).broken is None


def test_restart_of_the_only_member_that_heard_the_owner_does_not_shorten_the_dead_interval() -> None:
    transcript = (
        "scenario 395576230/3/any\n+2214 carrier a eth0 2104\n+1141 kill c 7882\n+1804 kill-forget b 1738\n"
        "+2610 rename-group g0 52440\nquiet none\n+0 kill a 594\nquiet none\nquiet placed"
    )
    assert episode.play(*episode.read(transcript)).broken is None


def test_standby_that_fails_a_required_check_is_not_ready() -> None:
    transcript = "scenario 705046435/0/ready/quorum/any\n+1000 check-fails b g0 1981\nquiet owner-dies"
    outcome = episode.play(*episode.read(transcript))
    assert (outcome.broken, outcome.facts["not ready"]) == (None, 1)


def test_standby_whose_configuration_the_witness_rejects_is_not_ready() -> None:
    transcript = "scenario 168544034/11/ready/quorum/any\n+0 no-config a 1\n+0 cordon b 1\nquiet owner-dies"
    outcome = episode.play(*episode.read(transcript))
    assert (outcome.broken, outcome.facts["not ready"]) == (None, 1)


@pytest.mark.parametrize("cut", ["cut-one-way c b", "cut-one-way b c", "cut b c"])
def test_voter_that_a_standby_reaches_only_through_the_owner_is_no_spare_vote(cut: str) -> None:
    transcript = f"scenario 239412104/7/ready/quorum/any\n+0 {cut} 1\n+0 cordon c 1\nquiet owner-dies"
    outcome = episode.play(*episode.read(transcript))
    assert (outcome.broken, outcome.facts["not ready"]) == (None, 1)


@pytest.mark.parametrize(
    ("seed", "verdict"),
    [
        pytest.param("3/10/served/0", service.SERVED, id="unplugged owner with a witness"),
        pytest.param("3/53/served/0", service.SERVED, id="dead trunk of four heartbeat LANs"),
        pytest.param("3/165/served/0", service.SERVED, id="cordon beside a standby that does not forward"),
        pytest.param("3/155/served/0", service.SERVED, id="services wait after the guardian has acted"),
        pytest.param("3/76/served/0", service.SERVED, id="dead trunk beside a cordoned standby"),
        pytest.param("109003/0/served/0", service.SERVED, id="dead uplink beside a cordoned standby"),
        pytest.param("181519874/10/served/3", service.SERVED, id="cordon beside a failed link check"),
    ],
)
def test_lasting_faults_that_failed_before(seed: str, verdict: str) -> None:
    outcome = episode.play(Scenario.drawn(seed))
    assert (outcome.broken, outcome.facts[verdict]) == (None, 1)


def test_transcript_reproduces_its_run() -> None:
    scenario = Scenario.drawn(SMALL[0])
    first = episode.play(scenario, until_ms=3 * bounds.of(scenario.driver().world).placed_ms)
    text = episode.write(first.seed, first.bursts)
    again_scenario, bursts = episode.read(text)
    assert bursts == first.bursts
    assert episode.play(again_scenario, bursts).log == first.log
