"""Members learn at different times of a new port, interface or secret (docs/protocol.md [SKEW-7] to [SKEW-9])."""

from __future__ import annotations

from typing import Any

import pytest

from sim.build import KEY, group
from sim.cluster import D, K, cluster, moves, reconfigure, transcript
from sim.machine.sockets import PORT
from sim.schedules import sampled
from vyos_agent.core.model import Keyring

BOTH = ("eth0", "eth1")


@pytest.mark.parametrize(
    ("before", "change"),
    [
        (("eth0",), {"port": PORT + 1}),
        (("eth0",), {"keyring": Keyring(1, {1: KEY[::-1]})}),
        (("eth0",), {"interfaces": ("eth1",)}),
        (("eth0",), {"interfaces": BOTH}),
        (BOTH, {"interfaces": ("eth0",)}),
        (BOTH, {"interfaces": ("eth1",)}),
        (BOTH, {"interfaces": ("eth1", "eth0")}),
    ],
)
@pytest.mark.parametrize("late", ["a", "b"])
@pytest.mark.parametrize("numbered", [True, False])
def test_late_change_of_endpoints_on_one_member_moves_no_group(
    before: tuple[str, ...], change: dict[str, Any], late: str, numbered: bool
) -> None:
    """Nothing moves, and in the end all members use the new way only. Files usually state no generation."""
    world = cluster("abc", interfaces=before)
    since = world.now
    for name in sorted("abc", key=lambda n: n == late):
        world.run(3 * D if name == late else K)
        node = world.hosts[name].node
        assert node is not None
        assert all(peer.links for peer in node.report().peers), "it still hears all others directly"
        reconfigure(world, name, **change, **({} if numbered else {"generation": 1}))
    world.run(3 * D)
    assert moves(world, since) == [], transcript(world)
    assert world.holders() == {"a"}
    assert world.without_holder_ms(since) == world.overlap_ms(since) == 0
    assert not any(host.changing for host in world.hosts.values())


@pytest.mark.parametrize("news_ms", sampled(range(50, K, 100)))
@pytest.mark.parametrize("late_ms", sampled(range(50, K, 100)))
def test_members_with_synchronized_frames_can_prove_new_endpoints(news_ms: int, late_ms: int) -> None:
    """A frame acknowledges only the newest one that was received, and two members can keep step for hours.

    News of b makes its ordinary frames leave their place beside those that prove the new way.
    """
    world = cluster("ab")
    reconfigure(world, "b", port=PORT + 1)
    world.run(K + news_ms)
    reconfigure(world, "b", groups=(group(maintenance="b"),))
    world.run(late_ms)
    reconfigure(world, "a", port=PORT + 1, groups=(group(maintenance="b"),))
    world.run(3 * D)
    assert not any(host.changing for host in world.hosts.values()), transcript(world)


@pytest.mark.parametrize("change", [{"port": PORT + 1}, {"interfaces": ("eth1",)}])
@pytest.mark.parametrize("first", ["a", "b"])
def test_endpoints_can_change_during_a_rotation_of_the_key(first: str, change: dict[str, Any]) -> None:
    """Both members accept both keys. Only one of them sends with the new key when b learns of the new endpoints."""
    keys = {1: KEY, 2: KEY[::-1]}
    world = cluster("ab", keyring=Keyring(1, keys))
    since = world.now
    reconfigure(world, first, keyring=Keyring(2, keys))
    for name in "ba":
        reconfigure(world, name, keyring=Keyring(2, keys), generation=3, **change)
        world.run(3 * D)
    assert moves(world, since) == [], transcript(world)
    assert not any(host.changing for host in world.hosts.values())
