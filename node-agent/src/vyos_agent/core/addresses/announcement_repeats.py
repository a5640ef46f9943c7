"""When to announce the addresses again after a disturbance of the network (docs/protocol.md [ARP-5]).

A switch may drop all frames of a port for half a minute after its carrier has returned. Nothing shows when that ends on
a link without heartbeats, so the announcements are repeated throughout.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable

from vyos_agent.core.election.reachability import PORT_LATE_MS
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, LinkName

GAP_MS = 250
"""The time between the first two repeats. It doubles with each repeat."""
GAP_MAX_MS = 4_000
"""The longest time between two repeats. Clients wait at most this long after a switch port opens."""
SPANNING_TREE_MS = 30_000
"""Twice the default forward delay of IEEE 802.1D. For slower switches, users raise initDeadInterval."""


@dataclasses.dataclass(slots=True)
class _Series:
    began_ms: int
    due_ms: int
    until_ms: int


class AnnouncementRepeats:
    """A series of repeats for each disturbed interface. It also runs on a standby, which may take over meanwhile."""

    def __init__(self) -> None:
        self._series: dict[LinkName | None, _Series] = {}
        self._paths: frozenset[object] = frozenset()
        """One element for each link of each living peer. A restart or a reconnect of the peer makes new elements."""

    def begin(self, interfaces: Iterable[LinkName | None], config: Config, now: int) -> None:
        """Begin a series on these interfaces. One that is running keeps its gap, because a link may flap."""
        until_ms = now + max(SPANNING_TREE_MS, config.init_dead_ms) + PORT_LATE_MS
        for interface in interfaces:
            series = self._series.setdefault(interface, _Series(began_ms=now, due_ms=now, until_ms=until_ms))
            series.due_ms = now
            series.until_ms = until_ms

    def restart(self, interfaces: Collection[LinkName | None], config: Config, now: int) -> None:
        """Begin a series with the shortest gap, for a new address whose previous holder may still reply."""
        for interface in interfaces:
            self._series.pop(interface, None)
        self.begin(interfaces, config, now)

    def track_peers(self, peers: Peers, config: Config, now: int) -> None:
        """Begin a series on all interfaces if a peer is heard again on any link, or hears this member again.

        The peer may have announced the addresses meanwhile, and links without heartbeats may be on the same switch.
        """
        paths = frozenset(
            (peer.id, peer.life.incarnation, peer.reconnects, link)
            for peer in peers.living()
            for link in (None, *peer.life.heard_on)  # None, because a peer with other link numbers is heard on no link
        )
        if paths - self._paths:
            self.begin((address.interface for address in config.addresses), config, now)
        self._paths = paths

    def take_due(self, now: int) -> set[LinkName | None]:
        """Return the interfaces on which a repeat is due, and schedule their next one."""
        due = {interface for interface, series in self._series.items() if series.due_ms <= now}
        for interface in due:
            series = self._series[interface]
            # The gap grows with the series' age, not with its repeats: one disturbance may cause several at once.
            series.due_ms = now + min(GAP_MS + now - series.began_ms, GAP_MAX_MS)
            if now >= series.until_ms:
                del self._series[interface]
        return due

    def due_ms(self) -> list[int]:
        """When to call `take_due`."""
        return [series.due_ms for series in self._series.values()]
