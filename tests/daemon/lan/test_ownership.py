"""The reaction to an address conflict: one announcement, but none during a handover, and with a rate limit."""

from __future__ import annotations

import dataclasses
from typing import Any

import msgspec
import pytest

from daemon.support import values
from daemon.support.fakes import Clock
from vyos_agent.core.report import CoreGroupReport
from vyos_agent.daemon.lan.address_checks import AddressChecks
from vyos_agent.daemon.lan.address_probe import AddressProbe, ClusterProbes, Role
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, State

SHARED = Address("192.168.0.123", 24, "eth0")
MAC = bytes(6)


class Stub:
    """A fake for the prober, the announcer and the node, with only the methods that the tests need."""

    def __init__(self) -> None:
        self.roles: dict[Address, Role] = {}
        self.announced: list[Address] = []
        self.state = State.OWNER
        self.authority = True
        self.conflicts: list[bytes] = []
        self.failures: dict[str, str] = {}

    def set(self, cluster: ClusterProbes, roles: dict[Address, Role]) -> None:
        self.on_duplicate = cluster.on_duplicate
        self.roles = dict(roles)
        cluster.probes = {address: AddressProbe(address, cluster) for address in roles}
        for address, probe in cluster.probes.items():
            probe.role = roles[address]

    def announce(self, addresses: tuple[Address, ...]) -> None:
        self.announced += addresses

    def may_hold(self, at_ms: int) -> bool:
        return self.authority

    def may_defend(self, address: Address, mac: bytes) -> bool:
        return True

    def report(self) -> Any:
        group = CoreGroupReport("cluster", self.state, "r1", 7, Reason.PEER_DEAD, 0, (SHARED,))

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
def ownership(stub: Stub, clock: Clock) -> AddressChecks:
    made = AddressChecks(
        stub,  # type: ignore[arg-type]
        lambda address: stub.announce((address,)),
        "edge",
        peer_ip=lambda member, interface: None,
        on_change=lambda: None,
        on_conflict=lambda address, mac: stub.conflicts.append(mac),
        on_verified=lambda address, owner: None,
        clock=clock,
    )
    made.update(values.desired().core, stub)  # type: ignore[arg-type]
    return made


@pytest.mark.rule("ARP-4")
def test_conflict_is_answered_at_most_once_in_ten_seconds(ownership: AddressChecks, stub: Stub, clock: Clock) -> None:
    for _ in range(10):
        stub.on_duplicate(SHARED, MAC)
        clock.ms += 1_000
    assert stub.announced == [SHARED]
    stub.on_duplicate(SHARED, MAC)
    assert stub.announced == [SHARED, SHARED]
    assert stub.conflicts == [MAC, MAC]


@pytest.mark.rule("ARP-4")
@pytest.mark.parametrize("state", [s for s in State if s is not State.OWNER])
def test_only_an_owner_without_a_pending_move_answers_a_conflict(
    ownership: AddressChecks, stub: Stub, state: State
) -> None:
    stub.state = state
    stub.on_duplicate(SHARED, MAC)
    assert stub.announced == []


def test_owner_without_authority_does_not_answer_a_conflict(ownership: AddressChecks, stub: Stub) -> None:
    stub.authority = False
    stub.on_duplicate(SHARED, MAC)
    assert stub.announced == []
    ownership.close()
    stub.authority = True
    stub.on_duplicate(SHARED, MAC)
    assert stub.announced == []


def test_expected_owner_of_each_address(ownership: AddressChecks, stub: Stub) -> None:
    assert stub.roles == {SHARED: Role("r1", mine=True)}
    stub.state = State.STANDBY
    ownership.update(values.desired().core, stub)  # type: ignore[arg-type]
    assert stub.roles == {SHARED: Role("r1", mine=False)}
    core = values.desired().core
    lost = msgspec.structs.replace(core.groups[0], addresses=(dataclasses.replace(SHARED, interface=None),))
    ownership.update(dataclasses.replace(core, groups=(lost,)), stub)  # type: ignore[arg-type]
    assert stub.roles == {}
