"""Whether each port has passed traffic since this member started, or since its carrier returned ([PORT-14]).

Spanning tree blocks a switch port for 30 to 50 s after its carrier comes up. A standby that has just booted hears the
owner on their direct cable, and looks healthy. If the owner were rebooted now, the clients would have no router.

So a port is *unverified* until something has arrived there: a peer's heartbeat, or a reply of the owner, a neighbor or
the next hop. Only reports use this. In the election it would do harm, because a blocked port is better than no owner.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterator, Mapping

from vyos_agent.core.effects import VerifyPort
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.events import NeighborsReplied, PortProbed
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, LinkName, MemberId
from vyos_api.agent.node_config import Address

LIMIT_MS = 60_000
"""How long a port is unverified at most. IEEE 802.1D needs up to 50 s, and on some links nothing ever replies."""
PROBE_GAP_MS = 2_000
"""The shortest time between two probes, for all ports together. Most ports are verified without any."""
SENDER_MS = 5_000
"""After this time, a port from which no request can be sent cannot be verified. Until then, its link-local address may
still be in duplicate address detection."""


class PortVerification:
    """Keeps `LocalHealth.unverified` up to date."""

    def __init__(self, peers: Peers, health: LocalHealth, now: int) -> None:
        self._peers = peers
        self._health = health
        self._started_ms = now
        self._ports: frozenset[str] = frozenset()
        self._since_ms: dict[str, int] = {}
        """When the wait began for each unverified port. The first one is probed next."""
        self._probe_ms = now + PROBE_GAP_MS

    def configure(self, config: Config) -> None:
        """Apply a configuration. A port that is added long after the start is not waited for."""
        ports = frozenset(address.interface for address in config.addresses if address.interface)
        kept = {name: since_ms for name, since_ms in self._since_ms.items() if name in ports}
        self._since_ms = kept | dict.fromkeys(sorted(ports - self._ports), self._started_ms)
        self._ports = ports

    def record_carrier(self, link: LinkName, now: int) -> None:
        """Record that a link has regained its carrier."""
        if isinstance(link, str) and link in self._ports:
            self._since_ms[link] = now

    def record(self, result: NeighborsReplied | PortProbed, now: int) -> None:
        """Apply the result of any ARP or NDP requests."""
        since_ms = self._since_ms.get(result.interface)
        if since_ms is None:
            return
        replies = list(result.replied.values())
        has_no_arp = not replies  # as with a routed address
        has_no_sender = replies == [None] and now >= since_ms + SENDER_MS
        if any(replies) or (isinstance(result, PortProbed) and (has_no_arp or has_no_sender)):
            del self._since_ms[result.interface]

    def update(self, config: Config, has_never_reached_peers: Callable[[str], bool], now: int) -> bool:
        """End the waits that are over. Returns whether the result has changed.

        On an isolated port the members have never reached each other. Only there does the next hop's reply count,
        because that result may be older than the carrier.
        """
        over = {name for name, since_ms in self._since_ms.items() if now >= since_ms + LIMIT_MS}
        over.update(name for name in self._since_ms.keys() & config.interfaces if self._hears_peer(name, config))
        for gateway in self._health.gateways.values():
            over.update(filter(has_never_reached_peers, self._since_ms.keys() & gateway.reached_interfaces))
        for name in over:
            del self._since_ms[name]
        before = self._health.unverified
        self._health.unverified = frozenset(self._since_ms)
        return self._health.unverified != before

    @property
    def is_idle(self) -> bool:
        """Whether `update` has nothing to do."""
        return not (self._since_ms or self._health.unverified)

    def probes(self, held_by_peers: Mapping[tuple[str | None, MemberId], Address], now: int) -> Iterator[VerifyPort]:
        """Yield a probe for the owner's address on one unverified port, if that is due. The ports take turns.

        This needs no timer, because there is a turn for each heartbeat.
        """
        if not (self._since_ms and held_by_peers) or now < self._probe_ms:
            return
        addresses = {interface: address for (interface, _), address in held_by_peers.items()}
        name = next((name for name in self._since_ms if name in addresses and self._health.up(name)), None)
        if name is not None:
            self._probe_ms = now + PROBE_GAP_MS
            self._since_ms[name] = self._since_ms.pop(name)  # to the end of the queue
            yield VerifyPort(name, ipaddress.ip_address(addresses[name].ip).packed)

    def due_ms(self) -> list[int]:
        """When to call `update` if no event comes before."""
        return [min(self._since_ms.values()) + LIMIT_MS] if self._since_ms else []

    def _hears_peer(self, name: str, config: Config) -> bool:
        since_ms = self._since_ms[name]
        link = config.interfaces.index(name)
        lives = (peer.life for peer in self._peers.living())
        return any(link in life.links and life.links[link].at_ms >= since_ms for life in lives)
