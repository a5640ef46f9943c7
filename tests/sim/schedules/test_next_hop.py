"""How often a pair asks its next hop (docs/platforms.md), and when it reports silence (docs/health-checks.md).

The simulator has no next hop, so these tests add the product's `NextHopTest` to its inspections. Only the packets are
simulated. tests/daemon/scenarios/gateway/test_gateway_neighbors.py has real ones.
"""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress
import itertools
from collections.abc import Callable
from types import SimpleNamespace
from unittest import mock

import msgspec
import pytest

from sim.cluster import cluster
from sim.machine.surroundings import ProfileReader
from sim.readiness import dangers
from sim.world import World
from vyos_agent.daemon.gateway import next_hop, profile
from vyos_agent.daemon.gateway.profile_reader import GatewayRole
from vyos_api.agent.node_config import Group, NodeConfig, Route
from vyos_api.condition_reasons import FailoverReason

PROVIDER = "192.168.0.1"
KEY = profile.key(PROVIDER, None)


class Pair:
    """The owner a and the standby b, at rest. The next hop replies to both until `ignores_standby` is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *, standby_has_address: bool) -> None:
        self.ignores_standby = False
        self.requests_ms: dict[str, list[int]] = {"a": [], "b": []}
        """When each member has sent a request from an address. Probes from 0.0.0.0 are not listed."""
        senders = {"a": mock.Mock(), "b": mock.Mock() if standby_has_address else None}
        with mock.patch.object(next_hop, "NeighborAsker", side_effect=map(self._neighbor_of, "ab")):
            tests = {
                name: next_hop.NextHopTest(mock.Mock(), mock.Mock(), ipaddress.ip_address(PROVIDER)) for name in "ab"
            }
        inspect = ProfileReader.inspect

        async def inspect_with_next_hop(
            reader: ProfileReader, group: Group, config: NodeConfig, role: GatewayRole
        ) -> profile.LocalProfile:
            situation = next_hop.Situation(
                owns=role.owns,
                sender=lambda: senders[config.node],
                of_peers=[peer.next_hops[KEY] for peer in role.peers],
                invite=lambda mac: role.invite(KEY, mac),
            )
            state = await tests[config.node].run(situation)
            mine = await inspect(reader, group, config, role)
            shared = msgspec.structs.replace(mine.profile, next_hops={KEY: state})
            return dataclasses.replace(mine, profile=shared, next_hops={KEY: f"{PROVIDER} on eth0"})

        def accept_invitation(reader: ProfileReader, name: str, mac: bytes) -> None:
            tests["b"].accept_invitation(mac)

        monkeypatch.setattr(ProfileReader, "inspect", inspect_with_next_hop)
        monkeypatch.setattr(ProfileReader, "accept_invitation", accept_invitation, raising=False)
        monkeypatch.setattr(next_hop, "time", SimpleNamespace(monotonic=lambda: self.world.now / 1000))
        self.world: World = cluster(check=False, settle=False, objects=[Route("0.0.0.0/0", PROVIDER)])
        self.world.run(30_000)  # until the frequent inspections after the start have ended

    def _neighbor_of(self, member: str) -> mock.Mock:
        async def ask(address: object, sender: Callable[[], object], waits_s: tuple[float, ...]) -> bool:
            for wait_s in waits_s:
                if sender():
                    self.requests_ms[member].append(self.world.now)
                if member == "a" or not self.ignores_standby:
                    return True
                await asyncio.sleep(wait_s)
            return False

        return mock.Mock(ask=ask, mac=bytes(6))

    def run_until_asked_by(self, member: str) -> None:
        """Run until just after the member's next request, and forget all requests so far."""
        requests_ms = self.requests_ms[member]
        requests_ms.clear()
        while not requests_ms:
            self.world.run(100)
        self.world.run(100)  # an invited probe follows the owner's request
        requests_ms.clear()

    def gaps_s(self, member: str) -> list[float]:
        """Return the times between a member's requests."""
        return [round((later - earlier) / 1000, 2) for earlier, later in itertools.pairwise(self.requests_ms[member])]


def test_next_hop_is_asked_every_5_s_up_to_4_times(monkeypatch: pytest.MonkeyPatch) -> None:
    pair = Pair(monkeypatch, standby_has_address=True)
    pair.run_until_asked_by("b")
    pair.world.run(15_000)
    assert pair.gaps_s("b") == [5, 5]

    pair.run_until_asked_by("b")
    pair.ignores_standby = True
    pair.world.run(9_000)
    assert len(pair.requests_ms["b"]) == 4


@pytest.mark.parametrize("standby_has_address", [True, False])
def test_ignored_standby_is_reported_within_30_s_and_the_owner_asks_each_second_for_20_s(
    monkeypatch: pytest.MonkeyPatch, standby_has_address: bool
) -> None:
    """The fault begins just after a reply, which is the worst case."""
    pair = Pair(monkeypatch, standby_has_address=standby_has_address)
    pair.run_until_asked_by("b" if standby_has_address else "a")
    assert FailoverReason.NEXT_HOP_UNREACHABLE not in dangers(pair.world, "b")
    pair.ignores_standby = True
    pair.world.run(30_000)
    assert FailoverReason.NEXT_HOP_UNREACHABLE in dangers(pair.world, "b")

    pair.world.run(20_000)
    gaps_s = pair.gaps_s("a")
    assert gaps_s.count(1) == pytest.approx(20, abs=1)
    assert gaps_s[-1] == 5
