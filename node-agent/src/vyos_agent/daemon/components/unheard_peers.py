"""Tell a peer that is switched off from one whose heartbeats are blocked. This only feeds the report.

A firewall or IGMP snooping drops the heartbeats, but passes ARP. So a member asks for the own address of each peer that
it does not hear. That address is known from earlier heartbeats, or from `unicastAddresses`.
"""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Callable

from vyos_agent.daemon.components.component import LocalMember
from vyos_agent.daemon.lan.address_record import AddressRecord
from vyos_agent.daemon.lan.probe_sockets import Target
from vyos_agent.daemon.lan.prober import Prober
from vyos_agent.daemon.process import background
from vyos_api.states import AWAY, Liveness

ROUND_S = 5.0
"""The pause before each peer is asked. With one peer at a time, a large cluster sends no more than a pair."""


class UnheardPeers:
    """The peers of one cluster that are not heard. Call `update` whenever the core's report changes."""

    def __init__(self, member: LocalMember, prober: Prober, record: Callable[[], AddressRecord]) -> None:
        """`record()` has the MAC addresses that each peer has last stated."""
        self._member = member
        self._prober = prober
        self._record = record
        self._task: asyncio.Task[None] | None = None
        self.replying: dict[str, str] = {}
        """The interface on which each of them has replied for its own address."""

    @property
    def names(self) -> list[str]:
        """The peers that are not heard, and have not announced that they leave."""
        return [peer.name for peer in self._member.node.peers() if peer.state in (Liveness.DEAD, Liveness.UNHEARD)]

    def with_mac(self, mac: bytes) -> str | None:
        """Return the unheard peer that has stated this MAC address. One that has left may have started again."""
        away = (peer.name for peer in self._member.node.peers() if peer.state in AWAY)
        return next((name for name in away if mac in self._record().macs.get(name, ())), None)

    def update(self) -> None:
        """Forget the peers that are heard again, and begin to ask for the others."""
        names = self.names
        self.replying = {name: interface for name, interface in self.replying.items() if name in names}
        if not names:
            self.close()
        elif self._task is None or self._task.done():
            self._task = background.start("unheard peers", self._run, lambda: self.replying.clear())

    def close(self) -> None:
        """Stop asking."""
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _run(self) -> None:
        while names := self.names:
            for name in names:
                await asyncio.sleep(ROUND_S)
                interface = await self._replies_on(name)
                previous = self.replying.pop(name, None)
                if interface is not None and name in self.names:
                    self.replying[name] = interface
                if self.replying.get(name) != previous:
                    self._member.problems_changed()

    async def _replies_on(self, name: str) -> str | None:
        """Return the first heartbeat interface on which a peer itself replies, and not an ARP proxy."""
        config = self._member.desired.config
        sources = self._member.node.members.sources().get(name, {})
        for interface in config.interfaces:
            if ip := config.unicast_addresses.get(interface, {}).get(name) or sources.get(interface):
                target: Target = (interface, ipaddress.ip_address(ip))
                if any(self._record().may_have(name, mac) for mac in await self._prober.macs_of_peer(target)):
                    return interface
        return None
