"""Ask the neighbors on the links that the core doubts.

When heartbeats get lost, the members find the damaged port by comparing how well other hosts on that LAN reply to each
of them. Each `AskNeighbors` starts one *round* of ARP or NDP requests, whose result returns as `NeighborsReplied`.
"""

from __future__ import annotations

import asyncio
import ipaddress

from vyos_agent.core.effects import AskNeighbors, Effect, VerifyPort
from vyos_agent.core.events import NeighborsReplied, PortProbed
from vyos_agent.core.wire_options import MACS_MAX
from vyos_agent.daemon.components.component import Component, LocalMember
from vyos_agent.daemon.lan.neighborhood import Members, Neighborhood
from vyos_agent.daemon.process import background
from vyos_api.states import AWAY


class PortComponent(Component):
    """The rounds of requests of one cluster."""

    def __init__(self, member: LocalMember, neighborhood: Neighborhood) -> None:
        self._member = member
        self._neighborhood = neighborhood
        self._rounds: dict[str, asyncio.Task[None]] = {}
        self._probe: asyncio.Task[None] | None = None
        """The latest `VerifyPort`. It may wait for the port's packet budget, and no other begins meanwhile."""
        self._results: list[NeighborsReplied] = []
        """The results that the core does not have yet. On a trunk, ten rounds end together, and share one turn."""

    def perform(self, effect: Effect, at_ms: int) -> None:
        if isinstance(effect, AskNeighbors):
            if effect.interface in self._rounds:  # of a port that was removed and added again
                self._rounds[effect.interface].cancel()
            self._rounds[effect.interface] = background.start("neighbors", lambda: self._run_round(effect))
        elif isinstance(effect, VerifyPort) and (self._probe is None or self._probe.done()):
            self._probe = background.start("port probe", lambda: self._verify(effect))

    async def close(self, *, keep: bool) -> None:
        for task in filter(None, (*self._rounds.values(), self._probe)):
            task.cancel()

    async def _run_round(self, request: AskNeighbors) -> None:
        result = await self._ask(request)
        del self._rounds[request.interface]
        if not self._results:
            asyncio.get_running_loop().call_soon(self._deliver)
        self._results.append(result)

    async def _verify(self, request: VerifyPort) -> None:
        result = await self._ask(AskNeighbors(request.interface, request.owner))
        self._member.turn(PortProbed(request.interface, result.replied))

    async def _ask(self, request: AskNeighbors) -> NeighborsReplied:
        member = self._member
        shared = [address for address in member.desired.core.addresses if address.interface == request.interface]
        peers = member.node.peers()
        sources = (source for by_link in member.node.members.sources().values() for source in by_link.values())
        members = Members(
            addresses={ipaddress.ip_address(source).packed for source in sources},
            macs={mac for peer in peers for mac in peer.macs},
            # A frame has room for MACS_MAX addresses, so a full list may be cut off.
            are_known=all(0 < len(peer.macs) < MACS_MAX for peer in peers if peer.state not in AWAY),
        )
        try:
            return await self._neighborhood.ask(request, shared, members, member.served)
        except Exception as error:  # the core waits for a result
            background.report("neighbors", error)
            return NeighborsReplied(request.interface, {})

    def _deliver(self) -> None:
        results = self._results
        self._results = []
        self._member.turn(*results)
