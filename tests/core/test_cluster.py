"""Rules of docs/protocol.md that need whole clusters, tested with the simulator.

- After a kill or a freeze of the owner, there are never two holders, unless more of its last frames were lost than the
  intervals allow ([LEASE-7]).
- Frames that an attacker withholds and delivers later delay a takeover by at most one dead interval ([BELIEF-12]).
- During a planned move, host services never run on two members ([SERVICE-1]).
- Every change of state is in the document's table, and has a documented reason ([STATE-1], [WORD-1]).

For example, the last frames of the owner a do not reach b, and a is then killed. Its kernel keeps the address until the
lifetime ends. That must happen before b declares a dead and adds the address.

`cluster()` returns a simulated `world` in which member a owns the group.

    K, D                the keepalive interval, 500 ms, and the dead interval, 3,000 ms
    world.cut           the pairs (sender, receiver) between which all frames are lost
    world.holders()     returns the members whose kernels have the shared address
    world.overlap_ms()  returns for how long two members have held it
    MOTIVES             the reasons for a planned move that `hand_over` can give to a
"""

from __future__ import annotations

import functools
import random

import pytest

from core import document
from sim.cluster import MOTIVES, UNITS, D, K, cluster, hand_over, moves, transcript
from sim.episode import CATALOGUE
from sim.scenario import Scenario
from vyos_agent.core.membership import late_peers
from vyos_agent.core.ownership.group import GroupMachine, ImpossibleTransitionError
from vyos_agent.core.ownership.states import TRANSITIONS
from vyos_api import lease_timing
from vyos_api.agent.node_config import Group
from vyos_api.states import Reason, State

MINUTE_MS = 60_000
SEEDS = (0, 1, 2, 3, 6, 10, 14, 16)
"""Seeds of small clusters with many kinds of faults. They cover most of the state table within seconds."""


@pytest.mark.rule("LEASE-7")
@pytest.mark.parametrize("seed", range(16))
def test_no_second_holder_after_the_tolerated_number_of_lost_frames(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    # The lost frames span the longest time if no member requests more of them, as in a large cluster.
    monkeypatch.setattr(late_peers, "GAP_MIN_MS", 30_000)
    rng = random.Random(f"promise {seed}")
    while True:
        keepalive_ms = rng.choice((50, 100, 250, 500, 600, 1_000, 1_200, 3_000, 5_000))
        dead_ms = rng.randrange(2 * keepalive_ms + 1, 30_000)
        n = lease_timing.lost_frames(dead_ms=dead_ms, keepalive_ms=keepalive_ms)
        if 0 <= n <= 40:
            break
    world = cluster(seed=seed, keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=dead_ms, check=False)
    owner = world.hosts["a"]
    late_ms = rng.choice((0, 1_100, rng.randrange(1_101)))
    owner.kernel.late_ms = (late_ms, late_ms)
    world.run(rng.randrange(2 * keepalive_ms) + keepalive_ms)
    assert world.holders() == {"a"}
    lost = rng.randint(0, n)
    frames = world.network.frames["a"]
    world.cut = {("a", "b")}
    while world.network.frames["a"] < frames + lost:
        world.run(1)
    world.run(rng.choice((0, rng.randrange(keepalive_ms))) if lost else 0)
    if world.network.frames["a"] > frames + n:
        pytest.fail("the schedule lost more frames than intended")
    owner.freeze() if seed % 2 else owner.kill()
    world.heal()
    since = world.now
    world.run(2 * dead_ms)
    assert world.holders() == {"b"}
    assert world.overlap_ms(since) == 0, transcript(world)
    if owner.frozen:
        owner.thaw()
        world.run(2 * dead_ms)
        undo_ms = world.netlink_ms[1] * world.history.downs["a"].writing  # [LEASE-6]
        assert world.overlap_ms(since) <= undo_ms, transcript(world)


@pytest.mark.rule("BELIEF-12")
@pytest.mark.parametrize("members", ["ab", "abc"])
@pytest.mark.parametrize("gap_ms", [K, D - 20])
def test_withheld_frames_delay_a_takeover_by_at_most_one_dead_interval(members: str, gap_ms: int) -> None:
    world = cluster(members, check=False)
    others = members[1:]
    world.run(D)
    begun = world.now
    world.cut = {("a", other) for other in others}
    world.run(D - K - 100)  # b still believes a
    died = world.now
    world.hosts["a"].kill()
    world.heal()
    held_back = [r for r in world.network.tape if r.source == "a" and r.at_ms > begun]
    assert len(held_back) >= 4, "each recording could cause a delay"
    for recorded in held_back:
        for other in others:
            world.deliver(other, recorded.interface, recorded.data)
        world.run(gap_ms)
    world.run(3 * D)
    assert world.owners() == {"b"}, transcript(world)
    claimed = next(at for at, who, _ in moves(world) if who == "b")
    # The last true frame was sent at `begun`. Frames that were held back were made until `died`, and delay by D at
    # most.
    assert begun + D - K <= claimed <= died + 2 * D + K, transcript(world)


@pytest.mark.rule("SERVICE-1")
@pytest.mark.parametrize("how", MOTIVES)
@pytest.mark.parametrize("trouble", ["none", "loss", "slow"])
def test_services_run_on_one_member_only(how: str, trouble: str) -> None:
    world = cluster("abc", units=UNITS, monitors=("192.0.2.1",), seed=list(MOTIVES).index(how), check=False)
    if trouble == "slow":
        for host in world.hosts.values():
            host.systemd.job_ms = (400, 900)
    if trouble == "loss":
        world.loss = 0.1
    assert world.serving() == {"a"}
    hand_over(world, how, gap_ms=0)
    served = []
    for _ in range(6 * D // 10):
        world.run(10)
        served.append(frozenset(world.serving()))
        assert len(served[-1]) <= 1, transcript(world)
    assert frozenset({"a"}) != served[-1] != frozenset()


# -- every change of state is in the table


@functools.cache
def observed() -> frozenset[tuple[str, str, str]]:
    """Return (before, after, reason) of every decision in some simulated minutes with faults."""
    assert CATALOGUE, "importing the modules registers the kinds of faults"
    seen: set[tuple[str, str, str]] = set()
    for seed in SEEDS:
        scenario = Scenario.drawn(f"table {seed}")
        driver = scenario.driver()
        world = driver.world
        world.invariants = None
        world.run(2 * scenario.spec.init_dead_ms)
        for burst in scenario.bursts():
            for fault in burst.faults:
                driver.inflict(fault)
            if burst.quiet != "none":
                driver.heal()
            world.run(2 * scenario.spec.dead_ms)
            if world.now > 3 * MINUTE_MS:
                break
        for host in world.hosts.values():
            seen |= {(d.before.name, d.after.name, d.reason.value) for _, d in host.decisions}
        world.close()
    return frozenset(seen)


@pytest.mark.rule("STATE-1")
def test_every_state_change_is_in_the_table() -> None:
    every = {reason.value for reason in Reason}
    named = {
        (state, to, reason)
        for state, to, reasons in document.transitions()
        for reason in (every if reasons is None else reasons)
    }
    seen = {(document.camel(before), document.camel(after), reason) for before, after, reason in observed()}
    assert sorted(seen - named) == []
    assert len({(before, after) for before, after, _ in seen}) >= 14, "the simulated runs must cover most of the table"


def test_core_refuses_state_changes_outside_the_table() -> None:
    named = {(state, to) for state, to, _ in document.transitions() if state != to and state != "any"}
    possible = {(before, after) for before, every in TRANSITIONS.items() for after in every}
    assert {(document.camel(before.name), document.camel(after.name)) for before, after in possible} == named
    machine = GroupMachine(Group("g", ("a",), True, 0, ()), "a", 0, epoch=0, fresh_since_ms=None)
    with pytest.raises(ImpossibleTransitionError):
        machine.release(Reason.SETTLED, 0)
    assert (machine.state, machine.take_decided()) == (State.LISTENING, [])


@pytest.mark.rule("WORD-1")
def test_every_change_has_a_reason() -> None:
    documented = {name for name, meaning in document.tables("22 Drops and reasons")[1] if meaning}
    assert {reason for _, _, reason in observed()} <= documented
