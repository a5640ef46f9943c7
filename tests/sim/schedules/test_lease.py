"""Leases, restarts and adoption (docs/protocol.md sections 13 and 14)."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import group
from sim.cluster import D, K, cluster, moves, reasons, reconfigure, transcript
from sim.machine.kernel import LATE_MS
from sim.schedules import sampled
from vyos_api.states import Reason

pytestmark = pytest.mark.essential


@pytest.mark.parametrize(
    ("dead_ms", "keepalive_ms", "n"), [(20_000, 5_000, 2), (5_000, 1_000, 2), (3_000, 500, 1), (3_000, 1_000, 0)]
)
@pytest.mark.parametrize("seed", sampled(range(4)))
def test_no_second_holder_after_a_kill_with_tolerated_lost_frames(
    dead_ms: int, keepalive_ms: int, n: int, seed: int
) -> None:
    """There is no second holder if at most n of the last frames were lost: docs/protocol.md [LEASE-7]."""
    world = cluster(seed=seed, keepalive_ms=keepalive_ms, dead_ms=dead_ms, init_dead_ms=dead_ms)
    owner = world.hosts["a"]
    owner.kernel.late_ms = (LATE_MS, LATE_MS)
    world.run(2 * keepalive_ms)
    frames = world.network.frames["a"]
    world.cut = {("a", "b")}
    while world.network.frames["a"] < frames + n:
        world.run(1)
    world.run(5)
    owner.kill()
    world.heal()
    since = world.now
    world.run(3 * dead_ms)
    assert world.holders() == {"b"}
    assert world.overlap_ms(since) == 0, transcript(world)


def test_overlap_after_too_many_lost_frames_ends_with_the_lifetime() -> None:
    """With more lost frames there is an overlap, and the simulator detects it: docs/protocol.md [LEASE-8]."""
    world = cluster(keepalive_ms=1_000, dead_ms=3_000)
    world.hosts["a"].kernel.late_ms = (LATE_MS, LATE_MS)
    world.run(1_000)
    frames = world.network.frames["a"]
    world.cut = {("a", "b")}
    while world.network.frames["a"] < frames + 2:
        world.run(1)
    world.hosts["a"].kill()
    since = world.now
    world.run(2 * D)
    assert 0 < world.overlap_ms(since) <= 1_000 + LATE_MS
    assert world.holders() == {"b"}


@pytest.mark.parametrize("keepalive_ms", [K, 1_000, 1_400])
@pytest.mark.parametrize("standbys", ["b", "bc"])
@pytest.mark.parametrize("seed", sampled(range(2)))
def test_healthy_owner_keeps_its_address_despite_dead_standbys_and_lost_frames(
    standbys: str, seed: int, keepalive_ms: int
) -> None:
    """A healthy owner always holds its address: docs/protocol.md [LEASE-4]."""
    world = cluster("abc", seed=seed, keepalive_ms=keepalive_ms)
    for host in world.hosts.values():
        host.kernel.late_ms = (0, 0)
    since = world.now
    world.loss = 0.05 if keepalive_ms == K else 0.0
    world.run(5 * D)
    world.loss = 0.0
    for name in standbys:
        world.hosts[name].power_off()
        world.run(4 * D)
    assert world.without_holder_ms(since) == 0
    assert world.holders() == {"a"}
    assert len(moves(world)) == 1, transcript(world)


@pytest.mark.parametrize("lost", [0, 1, 2])
def test_no_second_holder_if_the_standby_missed_longer_intervals(lost: int) -> None:
    """The standby did not receive the frames with the new dead interval: docs/protocol.md [LEASE-2]."""
    world = cluster()
    world.run(K)
    frames = world.network.frames["a"]
    world.cut = {("a", "b")}
    reconfigure(world, "a", dead_ms=20_000)
    while world.network.frames["a"] < frames + lost:
        world.run(1)
    world.run(5)  # the renewal after a frame reaches the kernel
    world.hosts["a"].kill()
    world.heal()
    since = world.now
    world.run(2 * 20_000)
    if lost <= 1:  # n for D = 3 s, K = 0.5 s, L = 1 s
        assert world.overlap_ms(since) == 0, transcript(world)
    assert world.holders() == {"b"}


RESTARTS = [0, 30, 120, 400, 700, 990, 1_000, 1_400, 1_900, 2_060, 2_500, 2_950, 3_000, 3_400, 4_100]


@pytest.mark.parametrize("lost", [0, 1, 2])
@pytest.mark.parametrize("after_ms", sampled(RESTARTS))
def test_no_second_holder_after_a_restart_at_any_time(after_ms: int, lost: int) -> None:
    """A restart with up to two lost frames causes no second holder: docs/protocol.md [ADOPT-3]."""
    world = cluster(keepalive_ms=1_000, dead_ms=5_000, seed=after_ms)
    world.run(1_000)
    frames = world.network.frames["a"]
    world.cut = {("a", "b")}
    while world.network.frames["a"] < frames + lost:
        world.run(1)
    world.hosts["a"].kill()
    world.heal()
    since = world.now
    world.run(after_ms)
    world.hosts["a"].start()
    world.run(6 * 5_000)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert len(world.holders()) == 1, transcript(world)
    assert world.owners() == world.holders()


def test_adopted_address_is_released_if_a_peer_claims_first() -> None:
    """Adopted addresses are not renewed until a peer has acknowledged this incarnation: docs/protocol.md [ADOPT-2]."""
    world = cluster(keepalive_ms=1_000, dead_ms=3_000)
    since = world.now
    world.hosts["a"].kill()
    world.run(450)
    world.cut = {("b", "a")}
    world.hosts["a"].start()
    world.run(600)  # one frame of b is lost meanwhile
    world.heal()
    world.run(3 * D)
    assert world.overlap_ms(since) == 0, transcript(world)
    assert len(world.holders()) == 1


def test_restarted_member_reports_standby_only_after_the_cleanup() -> None:
    """A restarted member reports Listening until it has adopted or removed its old addresses: docs/protocol.md
    [ELECT-2] [ADOPT-5].
    """
    world = cluster(keepalive_ms=1_000, dead_ms=5_000)
    world.netlink_ms = (150, 150)
    world.hosts["a"].kernel.late_ms = (1_100, 1_100)
    world.run(1_000)
    since = world.now
    world.hosts["a"].kill()
    world.run(1_100)
    assert world.holders() == {"a"}, "the address has expired, so it cannot be adopted, but it is not removed yet"
    world.hosts["a"].start()  # an invariant checks in every frame that a standby holds no address
    world.run(140)
    assert world.history.claiming_hosts("g") == []
    world.run(4 * 5_000)
    assert world.overlap_ms(since) == 0
    assert len(world.holders()) == 1


def test_state_file_of_another_node_adopts_nothing() -> None:
    """The state file was copied from another node, or survived a reboot: docs/protocol.md [ADOPT-1]."""
    world = cluster("abc")
    since = world.now
    world.hosts["c"].kill()
    world.hosts["c"].disk = dict(world.hosts["a"].disk)
    world.hosts["c"].start()
    world.hosts["b"].power_off()
    world.hosts["b"].start()
    world.run(4 * D)
    assert moves(world, since) == []
    assert world.holders() == {"a"}


def test_group_with_only_host_services_is_not_adopted() -> None:
    """Without an address, the kernel cannot show who owned the group. It is claimed again, and its services run once:
    docs/protocol.md [ADOPT-1].
    """

    only = msgspec.structs.replace(group(units=("ssh.service",)), addresses=())
    world = cluster(groups=[only])
    assert world.serving() == {"a"}
    world.hosts["a"].kill()
    world.run(100)
    world.hosts["a"].start()
    world.run(5 * D)
    assert len(world.serving()) == 1
    assert world.serving() == world.owners()


def test_second_agent_with_the_same_name_stops_and_reports_it() -> None:
    """Two machines have the same member name by mistake: docs/protocol.md [BELIEF-8]."""
    world = cluster("abc", check=False)
    twin = world.add_twin("a", "a-twin")
    world.run(3 * D)
    ended = [h.name for h in (world.hosts["a"], twin) if h.twin]
    assert ended, transcript(world)
    world.run(4 * D)
    assert len(world.holders()) == 1


def test_suspended_single_owner_resumes_after_a_dead_interval() -> None:
    """A suspended owner that hears no other member owns the group again after the largest dead interval, even before
    initDeadInterval is over.

    Seed 18001/754/fast: it waited for the rest of the 30 s, and no member held the addresses.
    """
    world = cluster("ab", init_dead_ms=30_000)
    world.quiet.may_move(None)
    world.hosts["b"].power_off()
    world.run(2 * D)
    a = world.hosts["a"]
    a.kill()
    world.run(100)
    a.start()
    world.run(D)
    assert reasons(world, "a")[-1] is Reason.ADOPTED, transcript(world)
    a.freeze()
    world.run(D + 500)
    a.thaw()
    since = world.now
    world.run(2 * D)
    assert world.holders() == world.owners() == {"a"}, transcript(world)
    assert world.without_holder_ms(since) <= D + 20
