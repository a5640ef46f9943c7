"""Health checks that fail and recover on some or all members (docs/protocol.md [CHECK-1] to [CHECK-5])."""

from __future__ import annotations

import msgspec
import pytest

from sim.build import check, config, group
from sim.cluster import D, K, cluster, moves, reasons, transcript
from sim.world import World
from vyos_api.agent.node_config import Check, LinkProbe
from vyos_api.states import Reason

pytestmark = pytest.mark.essential

WEB, DNS = check("web"), check("dns")
NEEDED = check("web", releases=True)


def test_group_moves_to_a_member_that_passes_its_check() -> None:
    """The move leaves no gap, and both members report its reason: docs/protocol.md [CHECK-4] [CHECK-5]."""
    world = cluster("ab", checks=[WEB])
    since = world.now
    world.hosts["a"].check("g", "web", passes=False)
    world.run(D)
    assert [(who, why) for _, who, why in moves(world, since)] == [("b", Reason.CHECK_FAILED)], transcript(world)
    assert reasons(world, "a", since)[0] is Reason.CHECK_FAILED
    assert world.without_holder_ms(since) == 0
    since = world.now
    world.hosts["a"].check("g", "web", passes=True)
    world.run(10 * D)
    assert moves(world, since) == [], "without autoFailback, a recovered member waits for its turn"


def test_recovered_member_gets_its_group_back_with_auto_failback() -> None:
    world = cluster("ab", checks=[WEB], auto_failback=True)
    world.hosts["a"].check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == {"b"}
    since = world.now
    world.hosts["a"].check("g", "web", passes=True)
    world.run(D)
    assert [(who, why) for _, who, why in moves(world, since)] == [("a", Reason.FAILBACK)], transcript(world)


def test_check_that_fails_on_all_members_moves_no_group() -> None:
    """docs/protocol.md [CHECK-4]."""
    world = cluster("abc", checks=[WEB, DNS])
    since = world.now
    for name in "bca":
        world.hosts[name].check("g", "web", passes=False)
    world.run(10 * D)
    assert moves(world, since) == [], transcript(world)
    assert world.holders() == {"a"}


def test_common_failure_noticed_at_different_times_moves_no_group() -> None:
    """A server on which all members depend fails. The runs of its check do not coincide: docs/protocol.md [CHECK-4]."""
    world = cluster("ab", checks=[check(interval_ms=D)])
    since = world.now
    standby = world.hosts["b"].agent
    assert standby is not None
    for passes in (False, True):
        standby.checks.about_to_fail = () if passes else ("g",)
        world.hosts["a"].check("g", "web", passes=passes)
        world.run(D - 50)
        world.hosts["b"].check("g", "web", passes=passes)
        world.run(10 * D)
    assert moves(world, since) == [], transcript(world)
    world.hosts["a"].check("g", "web", passes=False)
    world.run(2 * D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("CHECK-10")
def test_move_does_not_wait_for_the_interval_of_a_rare_check() -> None:
    world = cluster("ab", checks=[check(interval_ms=20 * D)])
    world.hosts["a"].check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("CHECK-10")
@pytest.mark.parametrize(("failing_on_b", "successor"), [((), "b"), (("g",), "c")])
def test_first_secondary_whose_check_passes_takes_over_even_if_it_is_slower(
    failing_on_b: tuple[str, ...], successor: str
) -> None:
    world = cluster("abc", checks=[check(interval_ms=20 * D, timeout_ms=D)])
    agent = world.hosts["b"].agent
    assert agent is not None
    agent.checks.run_ms = D - K
    agent.checks.about_to_fail = failing_on_b
    world.hosts["a"].check("g", "web", passes=False)
    world.run(2 * D)
    assert world.holders() == {successor}, transcript(world)


@pytest.mark.rule("CHECK-12")
@pytest.mark.parametrize(
    ("failed_on_a", "failed_on_b", "waits"),
    [("web", "web", True), ("web", "db web", True), ("web", "db", False), ("db web", "web", False)],
)
def test_move_waits_only_if_a_standby_has_just_had_the_same_failure(
    failed_on_a: str, failed_on_b: str, waits: bool
) -> None:
    world = cluster("abc", checks=[check(name, interval_ms=4 * D) for name in ("web", "db")])
    agent = world.hosts["b"].agent
    assert agent is not None
    agent.checks.recently_failed = frozenset(failed_on_b.split())
    for name in failed_on_a.split():
        world.hosts["a"].check("g", name, passes=False)
    world.run(3 * D)
    assert world.holders() == {"a" if waits else "b"}, transcript(world)
    world.run(4 * D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("CHECK-12")
@pytest.mark.parametrize(("members", "failing_on_b", "successor"), [("ab", (), "b"), ("abc", ("g",), "c")])
def test_time_to_recover_includes_no_keepalive_interval(
    members: str, failing_on_b: tuple[str, ...], successor: str
) -> None:
    web = check("web", interval_ms=4 * D)
    world = cluster(members, checks=[web])
    first_standby = world.hosts["b"].agent
    recovered = world.hosts[successor].agent
    assert first_standby is not None
    assert recovered is not None
    first_standby.checks.about_to_fail = failing_on_b
    recovered.checks.recently_failed = frozenset({"web"})
    world.hosts["a"].check("g", "web", passes=False)
    world.run(web.interval_ms + web.timeout_ms - K)
    assert world.holders() == {"a"}, transcript(world)
    world.run(2 * K)
    assert world.holders() == {successor}, transcript(world)


@pytest.mark.rule("CHECK-12")
@pytest.mark.parametrize(
    "broken",
    [check("broken", interval_ms=100 * D), msgspec.structs.replace(check("broken"), probe=LinkProbe("lte0"))],
    ids=["rare check", "link check"],
)
def test_check_that_fails_on_all_members_does_not_change_the_time_to_recover(broken: Check) -> None:
    world = cluster("ab", checks=[check("web", interval_ms=4 * D), broken])
    agent = world.hosts["b"].agent
    assert agent is not None
    for name in "ba":
        world.hosts[name].check("g", "broken", passes=False)
    world.run(D)
    agent.checks.recently_failed = frozenset({"web"})
    world.hosts["a"].check("g", "web", passes=False)
    world.run(3 * D)
    assert world.holders() == {"a"}, transcript(world)
    world.run(2 * D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("CHECK-12")
def test_failed_run_of_a_check_that_has_long_failed_on_the_owner_delays_no_move() -> None:
    world = cluster("ab", checks=[check(name, interval_ms=4 * D) for name in ("web", "db", "dns")])
    agent = world.hosts["b"].agent
    assert agent is not None
    world.hosts["b"].check("g", "dns", passes=False)
    world.run(D)
    world.hosts["a"].check("g", "db", passes=False)
    world.run(D)
    agent.checks.recently_failed = frozenset({"db"})
    world.hosts["a"].check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("CHECK-12")
def test_standby_that_recovers_from_a_second_common_failure_does_not_end_the_wait() -> None:
    world = cluster("ab", checks=[check(name, interval_ms=4 * D) for name in ("web", "db")])
    agent = world.hosts["b"].agent
    assert agent is not None
    for name in "ba":
        world.hosts[name].check("g", "db", passes=False)
        world.run(K)
    agent.checks.recently_failed = frozenset({"web"})
    world.hosts["a"].check("g", "web", passes=False)
    world.run(K)
    world.hosts["b"].check("g", "db", passes=True)
    world.run(3 * D)
    assert world.holders() == {"a"}, transcript(world)


@pytest.mark.rule("CHECK-12")
def test_owner_that_has_also_lost_a_monitor_gets_no_time_to_recover() -> None:
    world = cluster("ab", checks=[check("web", interval_ms=4 * D)], monitors=("192.0.2.1",))
    agent = world.hosts["b"].agent
    assert agent is not None
    agent.checks.recently_failed = frozenset({"web"})
    world.hosts["a"].check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == {"a"}, transcript(world)
    world.quiet.may_move(None)
    world.hosts["a"].reaches({"192.0.2.1": False})
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)


@pytest.mark.rule("CHECK-10")
def test_first_to_recover_from_a_common_failure_does_not_get_the_group() -> None:
    world = cluster("ab", checks=[check(interval_ms=20 * D)])
    since = world.now
    for passes in (False, True):
        for name in "ba":
            world.hosts[name].check("g", "web", passes=passes)
            world.run(2 * D)
    assert moves(world, since) == [], transcript(world)


@pytest.mark.rule("CHECK-11")
@pytest.mark.parametrize(
    ("web", "owner"),
    [
        (WEB, "a"),
        (NEEDED, "b"),
        (msgspec.structs.replace(WEB, when="Owner"), "b"),
        (msgspec.structs.replace(WEB, members=("a",)), "b"),
    ],
)
def test_outage_that_has_ended_moves_no_group_if_all_members_run_the_check(web: Check, owner: str) -> None:
    world = cluster("ab", checks=[web, DNS])
    for host in world.hosts.values():
        assert host.agent is not None
        host.agent.checks.about_to_pass = ("web",)
        host.check("g", "dns", passes=False)  # a failure that lasts on both members is no reason for a move either
    world.run(D)
    world.hosts["a"].check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == {owner}, transcript(world)


@pytest.mark.rule("CHECK-11")
def test_group_leaves_an_owner_whose_repeated_check_never_ends() -> None:
    world = cluster("ab", checks=[WEB])
    owner = world.hosts["a"]
    assert owner.agent is not None
    owner.agent.checks.run_ms = 100 * D
    owner.check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)


def test_health_check_takes_precedence_over_monitors() -> None:
    """docs/protocol.md [CHECK-1]."""
    world = cluster("ab", checks=[WEB], monitors=("192.0.2.1", "192.0.2.2"))
    for address in ("192.0.2.1", "192.0.2.2"):
        world.hosts["b"].reaches({address: False})
    world.hosts["a"].check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)
    assert reasons(world, "b")[-1] is Reason.CHECK_FAILED


def test_monitors_decide_between_members_that_pass_the_same_checks() -> None:
    world = cluster("ab", checks=[WEB], monitors=("192.0.2.1",))
    world.quiet.may_move(None)
    world.hosts["a"].reaches({"192.0.2.1": False})
    world.run(D)
    assert world.holders() == {"b"}, transcript(world)
    assert reasons(world, "b")[-1] is Reason.MONITORS_LOST


def test_owner_that_fails_a_required_check_hands_over() -> None:
    """docs/protocol.md [CHECK-3] [CHECK-5]."""
    world = cluster("ab", checks=[NEEDED])
    since = world.now
    world.hosts["a"].check("g", "web", passes=False)
    world.run(K)
    assert [(who, why) for _, who, why in moves(world, since)] == [("b", Reason.CHECK_FAILED)], transcript(world)
    assert world.without_holder_ms(since) == 0


def test_required_check_that_fails_on_all_members_leaves_no_owner() -> None:
    """The first member on which it passes again takes the group: docs/protocol.md [CHECK-3]."""
    world = cluster("abc", checks=[NEEDED])
    for name in "bca":
        world.hosts[name].check("g", "web", passes=False)
    world.run(D)
    assert world.holders() == world.owners() == frozenset(), transcript(world)
    assert Reason.CHECK_FAILED in reasons(world, "a")
    world.run(10 * D)
    assert world.holders() == frozenset(), transcript(world)
    world.hosts["c"].check("g", "web", passes=True)
    world.run(D)
    assert world.holders() == {"c"}, transcript(world)


def test_restarted_member_waits_for_its_required_check() -> None:
    """docs/protocol.md [CHECK-3]."""
    world = cluster("ab", checks=[NEEDED])
    a, b = world.hosts["a"], world.hosts["b"]
    b.check("g", "web", passes=False)
    b.monitored_after_ms = 20 * D
    b.kill()
    b.start()
    world.run(2 * D)
    world.quiet.may_move(None)
    a.power_off()
    world.run(5 * D)
    assert world.holders() == frozenset(), transcript(world)


def test_flapping_check_moves_no_group() -> None:
    """Another member must pass more checks without interruption: docs/protocol.md [CHECK-4] [MOVE-1]."""
    world = cluster("ab", checks=[WEB])
    since = world.now
    for i in range(40):
        world.hosts["a"].check("g", "web", passes=bool(i % 2))
        world.run(2 * K - 50)
    assert moves(world, since) == [], transcript(world)


@pytest.mark.parametrize("check", [WEB, NEEDED], ids=["Demote", "Release"])
def test_member_without_the_checks_stays_in_the_cluster(check: Check) -> None:
    """The configuration of one member lacks the checks: docs/protocol.md [CHECK-1] [CHECK-5]."""
    a, b = group(checks=[check]), group()
    world = World([config("a", [a]), config("b", [b])])
    world.start()
    world.run(2 * D)
    assert world.owners() == {"a"}
    since = world.now
    world.hosts["a"].check("g", "web", passes=False)
    world.run(10 * D)
    assert len(world.owners()) == 1
    assert [(who, why) for _, who, why in moves(world, since)] == (
        [("b", Reason.CHECK_FAILED)] if check is NEEDED else []
    ), transcript(world)
    assert world.without_holder_ms(since) == 0
