"""Send the beacons of an owner whose heartbeats are blocked, but only while it can exchange IP packets ([LINK-10]).

The core knows only that its neighbors reply to ARP. A switch or a firewall may pass that, and drop all IP packets. The
standby must then take over, as if there were no beacons. So the owner pings the neighbors and the unheard members.
"""

from __future__ import annotations

import asyncio
import functools
import ipaddress
from collections.abc import Mapping

from vyos_agent.core.effects import AnnounceTo, Effect
from vyos_agent.daemon.components.component import Component, LocalMember
from vyos_agent.daemon.health.monitors import Monitors
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.lan.announcer import Announcer

NAME = "beacons"
PING_MS = 2_000
SILENT_MS = 4_500
"""After this time without a reply, a host does not count."""
IDLE_S = 7.0
"""The pings end when the core has asked for no beacon for this long. That is more than twice their longest gap."""


class BeaconComponent(Component):
    """The beacons of one cluster."""

    def __init__(self, member: LocalMember, links: Links, announcer: Announcer, monitors: Monitors) -> None:
        self._member = member
        self._links = links
        self._announcer = announcer
        self._pings = monitors.open(NAME, self._record_replies)
        self._replying: frozenset[str] = frozenset()
        self._beacons: dict[AnnounceTo, asyncio.TimerHandle] = {}
        """The beacons that the core wants, each with the timer that forgets it."""

    def perform(self, effect: Effect, at_ms: int) -> None:
        if not isinstance(effect, AnnounceTo):
            return
        if effect in self._beacons:
            self._beacons[effect].cancel()
        self._beacons[effect] = asyncio.get_running_loop().call_later(IDLE_S, self._forget, effect)
        self._update_pings()
        self._send(effect)

    async def close(self, *, keep: bool) -> None:
        for timer in self._beacons.values():
            timer.cancel()
        self._pings.close()

    def _forget(self, beacon: AnnounceTo) -> None:
        del self._beacons[beacon]
        self._update_pings()

    def _update_pings(self) -> None:
        hosts = [host for beacon in self._beacons for host in self._hosts(beacon)]
        self._replying = self._replying.intersection(hosts)
        self._pings.set(hosts, interval_ms=PING_MS, dead_ms=SILENT_MS, scope=self._scope)

    def _scope(self) -> int:
        """Return the interface on which link-local addresses are pinged."""
        links = (self._links.get(beacon.address.interface) for beacon in self._beacons)
        return next((link.index for link in links if link is not None), 0)

    def _hosts(self, beacon: AnnounceTo) -> list[str]:
        """Return the addresses whose replies show that the beacon's LAN carries IP packets."""
        sources = self._member.node.members.sources()
        members = (sources.get(name, {}).get(beacon.address.interface or "") for name in beacon.members)
        return [*filter(None, members), *(str(ipaddress.ip_address(host)) for host in beacon.neighbors)]

    def _record_replies(self, verdicts: Mapping[str, bool]) -> None:
        had_none = not self._replying
        self._replying = frozenset(host for host, replies in verdicts.items() if replies)
        if had_none:  # with a short dead interval, the next beacon would be too late
            for beacon in self._beacons:
                self._send(beacon)

    def _send(self, beacon: AnnounceTo) -> None:
        if self._replying.isdisjoint(self._hosts(beacon)):
            return
        member = self._member
        is_served = functools.partial(member.serves, beacon.address)
        # A member does not state which of its MAC addresses is on this LAN.
        for mac in {mac for peer in member.node.peers() if peer.name in beacon.members for mac in peer.macs}:
            self._announcer.announce_to(beacon.address, mac, is_served)
