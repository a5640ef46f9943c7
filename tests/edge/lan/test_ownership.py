"""The reaction to an address conflict: one announcement, but none during a handover, and with a rate limit."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from edge.support import values
from edge.support.fakes import Clock
from vyos_agent.core.report import GroupReport
from vyos_agent.edge.lan.prober import AddressProbe, ClusterProbes, Part
from vyos_agent.edge.lan.verifier import GAP_MS, Ownership
from vyos_api.node_config import Address
from vyos_api.states_and_reasons import Reason, State

VIP = Address("192.168.0.123", 24, "eth0")
MAC = bytes(6)


class Stub:
    """A fake for the prober, the announcer and the node, with only the methods that the tests need."""

    def __init__(self) -> None:
        self.parts: dict[Address, Part] = {}
        self.announced: list[Address] = []
        self.state = State.OWNER
        self.authority = True
        self.conflicts: list[bytes] = []
        self.answers: dict[str, str] = {}

    def set(self, watch: ClusterProbes, parts: dict[Address, Part]) -> None:
        self.on_rival = watch.on_rival
        self.parts = dict(parts)
        watch.probes = {vip: AddressProbe(vip, watch) for vip in parts}
        for vip, probe in watch.probes.items():
            probe.part = parts[vip]

    def announce(self, vips: tuple[Address, ...]) -> None:
        self.announced += vips

    def may_hold(self, at_ms: int) -> bool:
        return self.authority

    def report(self) -> Any:
        group = GroupReport("cluster", self.state, "r1", 7, Reason.PEER_DEAD, 0, (VIP,))

        class Report:
            groups = (group,)

        return Report


@pytest.fixture
def stub() -> Stub:
    return Stub()


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def ownership(stub: Stub, clock: Clock) -> Ownership:
    made = Ownership(
        stub,  # type: ignore[arg-type]
        stub,  # type: ignore[arg-type]
        "edge",
        beacon=lambda member, interface: None,
        on_change=lambda: None,
        on_conflict=lambda vip, mac: stub.conflicts.append(mac),
        on_verified=lambda vip, owner: None,
        clock=clock,
    )
    made.see(values.item().core, stub)  # type: ignore[arg-type]
    return made


@pytest.mark.rule("ARP-4")
def test_conflict_is_answered_at_most_once_in_ten_seconds(ownership: Ownership, stub: Stub, clock: Clock) -> None:
    for _ in range(5):
        stub.on_rival(VIP, MAC)
        clock.ms += GAP_MS // 5
    assert stub.announced == [VIP]
    stub.on_rival(VIP, MAC)
    assert stub.announced == [VIP, VIP]
    assert stub.conflicts == [MAC, MAC]


@pytest.mark.rule("ARP-4")
@pytest.mark.parametrize("state", [s for s in State if s is not State.OWNER])
def test_only_an_owner_without_a_pending_move_answers_a_conflict(
    ownership: Ownership, stub: Stub, state: State
) -> None:
    stub.state = state
    stub.on_rival(VIP, MAC)
    assert stub.announced == []


def test_owner_without_authority_does_not_answer_a_conflict(ownership: Ownership, stub: Stub) -> None:
    stub.authority = False
    stub.on_rival(VIP, MAC)
    assert stub.announced == []
    ownership.close()
    stub.authority = True
    stub.on_rival(VIP, MAC)
    assert stub.announced == []


def test_expected_owner_of_each_address(ownership: Ownership, stub: Stub) -> None:
    assert stub.parts == {VIP: Part("r1", mine=True)}
    stub.state = State.STANDBY
    ownership.see(values.item().core, stub)  # type: ignore[arg-type]
    assert stub.parts == {VIP: Part("r1", mine=False)}
    core = values.item().core
    lost = dataclasses.replace(core.groups[0], vips=(dataclasses.replace(VIP, interface=None),))
    ownership.see(dataclasses.replace(core, groups=(lost,)), stub)  # type: ignore[arg-type]
    assert stub.parts == {}
