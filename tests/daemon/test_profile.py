"""The profile of the largest group is complete, and fits into a frame."""

from __future__ import annotations

import msgspec
import pytest

from vyos_agent.core import wire
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import GroupId, Keyring, MemberId, Obstacle, Verdict
from vyos_agent.core.wire_entries import GroupEntry
from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.profile import Interface, Profile, RulesetDigest
from vyos_agent.firewall_summary import Firewall
from vyos_api import limits
from vyos_api.agent.node_config import Address, Check, ForwardingProbe, Group, Route, Uplink
from vyos_api.states import State

MAC = bytes(range(6))
LARGEST = Group(
    "g",
    ("r1", "r2"),
    auto_failback=False,
    failback_delay_ms=0,
    addresses=tuple(Address(f"10.{n >> 8}.{n & 255}.1", 24, f"lan{n}") for n in range(limits.SERVICES)),
    checks=(Check("c", ForwardingProbe(("192.0.2.1",), "lan500"), 1_000, 1_000, 1, 1),),
    objects=tuple(Route(f"11.0.{n}.0/24", f"10.0.{n}.2", f"tunnel{n}") for n in range(limits.ROUTES)),
    uplinks=tuple(Uplink(f"wan{n}") for n in range(limits.UPLINKS)),
)
KEYS = list(profile.interfaces(LARGEST))
MINE = Profile({key: Interface(bool(n % 3), 9_000 - n % 7, MAC) for n, key in enumerate(KEYS)})


def test_every_interface_arrives() -> None:
    received = profile.Codec(LARGEST).decode(profile.Codec(LARGEST).encode(MINE))
    assert received is not None
    assert not received.has_other_settings(MINE)
    assert received.macs(LARGEST)[LARGEST.addresses[500]] == MAC, "a forwarding check needs it"


def test_interfaces_of_another_configuration_are_not_confused() -> None:
    other = msgspec.structs.replace(LARGEST, addresses=LARGEST.addresses[:-1])
    received = profile.Codec(other).decode(profile.Codec(LARGEST).encode(MINE))
    assert received is not None
    assert received.interfaces.items() <= MINE.interfaces.items()
    problems = profile.compare(other, "r2", profile.LocalProfile(MINE), "r1", received)
    assert [problem.state for problem in problems] == ["ConfigurationDiffers"]


def test_small_group_lists_all_interfaces() -> None:
    group = msgspec.structs.replace(LARGEST, addresses=LARGEST.addresses[:32], objects=(), uplinks=())
    mine = Profile({key: MINE.interfaces[key] for key in profile.interfaces(group)})
    listed, *_ = msgspec.msgpack.decode(profile.Codec(group).encode(mine))
    assert listed.keys() == mine.interfaces.keys()


@pytest.mark.parametrize("is_owner", [True, False])
@pytest.mark.parametrize(("addresses", "routes"), [(limits.SERVICES, limits.ROUTES), (224, 32), (32, 32)])
@pytest.mark.parametrize("has_uplinks", [True, False])
def test_largest_profile_fits_into_a_datagram(is_owner: bool, addresses: int, routes: int, has_uplinks: bool) -> None:
    group = msgspec.structs.replace(
        LARGEST,
        addresses=LARGEST.addresses[:addresses],
        objects=LARGEST.objects[:routes],
        uplinks=LARGEST.uplinks * has_uplinks,
    )
    next_hops = dict.fromkeys(profile.tested_routes(group), 1)
    uplinks = dict.fromkeys(profile.uplinks(group), Interface(forwards=True, mtu=9_000, mac=MAC))
    mine = msgspec.structs.replace(
        MINE,
        interfaces=dict(zip(profile.interfaces(group), MINE.interfaces.values(), strict=False)),
        next_hops=next_hops,
        nat=True,
        sketch=profile.sketch(Firewall()),
        uplinks=uplinks,
        uplink_addresses={2**32 - 1 - n: (bytes(16),) for n in range(limits.UPLINK_ADDRESSES * is_owner * has_uplinks)},
        invitations=dict.fromkeys(list(next_hops)[: profile.INVITATIONS_MAX * is_owner], MAC),
        ruleset=RulesetDigest(1, bytes(8)),
    )
    entry = GroupEntry(
        GroupId(1),
        1,
        State.OWNER,
        0,
        candidate=True,
        ready=True,
        keeping=not is_owner,
        awaits_services=is_owner,
        recheck=1,
        recently_failed=0 if is_owner else 1,
        obstacles=Obstacle(1),
        withheld=((1 << addresses) - 1) * is_owner,
        verdict=None if is_owner else Verdict(MemberId(1), 1, 1, 1),
        health=Health(damage=1, minor_damage=1, favored=True, has_proxy=True, awaits_trial=not is_owner),
        profile=profile.Codec(group).encode(mine),
    )
    frame = wire.Frame(MemberId(1), 1, 1, 3_000, 500, 1, False, False, 0, (), (entry,))
    assert len(wire.seal(frame, bytes(16), Keyring(1, {1: bytes(32)}))) <= wire.FRAME_MAX
