"""Ask whether other hosts have an address, as in RFC 5227. The `Prober` does that before an address is used."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Set

from vyos_agent.daemon.kernel.rtnetlink import Link, packed
from vyos_agent.daemon.lan.address_probe import ClusterProbes
from vyos_agent.daemon.lan.listener import (
    own_macs,
)
from vyos_agent.daemon.lan.probe_sockets import ProbeSockets, Target
from vyos_api.agent.node_config import Address
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

PROBES = 3
"""The number of requests before an address is used for the first time."""
PROBE_GAP_MS = 100
"""The time between those requests, and after the last one. RFC 5227
also sends three, but takes up to 7 s. systemd 258 and Fedora's NetworkManager take 200 ms, because hosts on a LAN
reply within a few milliseconds."""

ReplyFilter = Callable[[Address, bytes, bool], bool]
"""Returns whether a reply for an address from a MAC address counts as a conflict. The last argument is true if that
MAC address has ignored unicast probes, so that the reply may come from a switch's or a provider's ARP cache."""


def any_reply(address: Address, mac: bytes, by_proxy: bool) -> bool:
    """The `ReplyFilter` that accepts every reply."""
    return True


class DuplicateSearch:
    """Sends the requests, and evaluates their replies. Several searches may run at once."""

    def __init__(self, sockets: ProbeSockets, link_named: Callable[[str | None], Link | None]) -> None:
        self._sockets = sockets
        self._link_named = link_named

    async def find(
        self, cluster: ClusterProbes, addresses: Collection[Address], live_peers: Collection[str], counts: ReplyFilter
    ) -> dict[Address, bytes]:
        """Probe these addresses. Returns those that another host has, with that host's MAC address.

        Replies from `live_peers` are ignored, because their heartbeats already say which addresses they own. So are
        those that `counts` rejects.

        dhcpcd gives up its address after two broadcast probes. So the first reply ends the probes for an address, and
        the host that had it last time is asked by unicast. If that host ignores all PROBES, as many broadcasts follow.
        """
        links = self._links_up(addresses)
        targets = {(address.interface or "", ipaddress.ip_address(address.ip)): address for address in addresses}
        shared = {(name, ip): address for (name, ip), address in targets.items() if name in links}
        # The peers' own addresses are asked for as well, to learn which MACs to ignore.
        sources = ((name, cluster.peer_ip(member, name)) for name in links for member in live_peers)
        of_peers = {(name, ipaddress.ip_address(text)) for name, text in sources if text is not None}
        asked = [*shared, *(of_peers - shared.keys())]
        duplicates: dict[Address, bytes] = {}

        def send_requests(unicast_to: Mapping[Address, bytes]) -> bool:
            """Ask once for each address without a duplicate. Returns whether such a request was sent."""
            sent = False
            for name, ip in asked:
                address = shared.get((name, ip))
                if address is None:
                    self._sockets.ask_peer(ip, links[name])
                elif address not in duplicates:
                    was_accepted = self._sockets.query.ask(ip, links[name], None, to=unicast_to.get(address))
                    sent = sent or was_accepted
                self._sockets.receive(name)  # hundreds of replies would not fit into the receive buffer
            return sent

        with self._sockets.recording(asked) as macs:
            for name in links.keys() - self._sockets.interfaces:
                ClusterLogger(logger, cluster.name).warning("%s: cannot check whether its addresses are in use", name)

            holders = {address: cluster.holders[address] for address in addresses if address in cluster.holders}
            for address in holders:
                del cluster.holders[address]

            silent_holders: dict[Address, bytes] = {}
            for attempt in range(2 * PROBES):
                if attempt == PROBES:  # the second half is only for the broadcasts after ignored unicasts
                    silent_holders = {address: mac for address, mac in holders.items() if address not in duplicates}
                    if not silent_holders:
                        break

                sent = send_requests(unicast_to=holders if attempt < PROBES else {})
                if not sent and not duplicates:
                    break
                await asyncio.sleep(PROBE_GAP_MS / 1000)

                for name in links:
                    self._sockets.receive(name)
                peer_macs = {mac for target in of_peers for mac in macs[target]}
                replies = {address: macs[target] - peer_macs for target, address in shared.items()}
                duplicates = _foreign(replies, silent_holders, counts)

        cluster.holders |= duplicates
        return duplicates

    async def macs_of_peer(self, target: Target) -> Set[bytes]:
        """Ask for another member's own address, and return the MAC addresses that reply."""
        name, ip = target
        link = self._link_named(name)
        if link is None or not link.up:
            return frozenset()
        with self._sockets.recording([target]) as macs:
            for _ in range(PROBES):
                self._sockets.ask_peer(ip, link)
                await asyncio.sleep(PROBE_GAP_MS / 1000)
                self._sockets.receive(name)
                if macs[target]:
                    break
            return frozenset(macs[target])

    def _links_up(self, addresses: Iterable[Address]) -> dict[str, Link]:
        """Return the interfaces of these addresses that are up, by name."""
        links = {}
        for name in {address.interface for address in addresses if address.interface}:
            link = self._link_named(name)
            if link is not None and link.up:
                links[name] = link
        return links


def _foreign(
    replies: Mapping[Address, Set[bytes]], silent: Mapping[Address, bytes], counts: ReplyFilter
) -> dict[Address, bytes]:
    """Return one MAC address that counts and is not this node's, for each address that has such a reply.

    `silent` are the previous holders that have ignored unicast probes.
    """
    if not any(replies.values()):
        return {}
    virtual_macs = {packed(address.mac) for address in replies if address.mac}
    ours = own_macs() - virtual_macs  # another member may reply from a virtual MAC
    duplicates = {}
    for address, macs in replies.items():
        if others := [mac for mac in macs - ours if counts(address, mac, mac == silent.get(address))]:
            duplicates[address] = min(others)
    return duplicates
