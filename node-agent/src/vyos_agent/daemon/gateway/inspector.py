"""Read this node's profile from its kernel, and probe its next hops."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import ipaddress
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, TypeVar

from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.client import Client
from vyos_agent.daemon.gateway.profile import Inspection, Interface, NextHop, Profile
from vyos_agent.daemon.gateway.uplinks import Uplinks
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.nftables import firewall
from vyos_agent.daemon.kernel.nftables.firewall import Firewall
from vyos_agent.daemon.kernel.routing import neighbors
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, Kernel, Link
from vyos_agent.daemon.lan.listener import NeighborListener, NeighborQuery
from vyos_agent.daemon.process import realtime
from vyos_agent.netlink import nft_messages
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_api.agent.node_config import Group, NodeConfig, Route, subnets

PROBE_WAITS_S = (0.05, 0.25, 0.5)
"""How long to wait after each probe of a next hop. Only the first probe is unicast to the known MAC address."""
PATIENT_WAITS_S = (*PROBE_WAITS_S, 0.5, 0.25)
"""Longer waits for a next hop that has replied before, because it may be rate-limiting its replies."""
PROBE_GAP_S = 4.0
"""How long the result of probing a next hop is cached."""
READ_PAUSE = 20
"""The pause between two reads of the ruleset, as a multiple of the CPU time of the last read."""
UNUSED_S = 60.0
"""How long an unused next-hop probe or cached ruleset is kept."""

T = TypeVar("T")


class _Reading(NamedTuple):
    firewall: Firewall | None = None
    generation: bytes = b""
    pause_until_s: float = 0.0
    used_s: float = 0.0


class _NextHopProbe:
    """ARP probes (RFC 5227) or neighbor solicitations for one next hop. Creating it may raise OSError."""

    def __init__(self, link: Link, address: IpAddress) -> None:
        self.listener = NeighborListener(link)
        self.listener.want([address])
        self.mac: bytes | None = None
        """The MAC address in the next hop's latest reply."""
        self.used_s = time.monotonic() - PROBE_GAP_S
        self._state = NextHop.UNKNOWN
        self._address = address
        self._lock = asyncio.Lock()

    async def ask(self, query: NeighborQuery, link: Link) -> NextHop:
        async with self._lock:
            if time.monotonic() >= self.used_s + PROBE_GAP_S:
                self.used_s = time.monotonic()
                self._state = await self._probe(query, link)
            return self._state

    async def _probe(self, query: NeighborQuery, link: Link) -> NextHop:
        list(self.listener.receive())  # discard old frames
        for attempt, wait_s in enumerate(PATIENT_WAITS_S if self.mac else PROBE_WAITS_S):
            if not query.ask(self._address, link, to=None if attempt else self.mac):
                return NextHop.UNKNOWN
            await asyncio.sleep(wait_s)
            # The next hop's own requests, and its replies to the owner's kernel, would look like replies to probes.
            for reply in (reply for reply in self.listener.receive() if reply.to_probe):
                self.mac = reply.mac
                return NextHop.REPLIES
        return NextHop.SILENT


class Inspector:
    """Inspects this node for all gateways. There is one per daemon, in the event loop's thread."""

    def __init__(self, links: Links, addresses: NodeAddresses) -> None:
        self._links, self._addresses = links, addresses
        self._uplinks = Uplinks(links, addresses)
        self._worker = concurrent.futures.ThreadPoolExecutor(1, "inspector", realtime.use_worker_priority)
        self._query = NeighborQuery()
        self._probes: dict[tuple[int, IpAddress], _NextHopProbe] = {}
        self._netlink: NetlinkSocket | None = None
        self._readings: dict[tuple[str, ...], _Reading] = {}
        """The cached ruleset for each list of ignored chains. Only the worker thread uses it."""

    def client(self) -> Client:
        """Return a client for one forwarding check."""
        return Client(self._links, self._addresses)

    async def inspect(self, group: Group, config: NodeConfig, *, owns: bool) -> Inspection:
        """Inspect this node as a member of a group. The result omits settings that cannot be read."""
        for unused in [key for key, probe in self._probes.items() if time.monotonic() > probe.used_s + UNUSED_S]:
            self._probes.pop(unused).listener.close()
        ruleset = await self._in_worker(lambda: self._read_firewall(config.ignored_chains))
        via_next_hop = (obj for obj in group.objects if isinstance(obj, Route) and obj.via)
        routes = {profile.key(route.via, route.interface): route for route in via_next_hop}
        results = await asyncio.gather(*(self._next_hop(group, route, owns=owns) for route in routes.values()))
        mine = Profile(
            interfaces={
                key: state for key, use in profile.interfaces(group).items() if (state := self._interface(use))
            },
            next_hops={key: state for key, (state, _) in zip(routes, results, strict=True)},
            configuration=profile.configuration(group),
            nat=None if ruleset is None else profile.has_nat(ruleset, group),
            ruleset=None if ruleset is None else firewall.digest(sorted(ruleset.digests.values())),
            uplinks={key: state for key, use in profile.uplinks(group).items() if (state := self._interface(use))},
            uplink_addresses=self._uplinks.addresses(group) if owns else {},
        )
        next_hops = {key: text for key, (_, text) in zip(routes, results, strict=True)}
        problems = tuple(self._uplinks.problems(group, config.node, owns=owns))
        return Inspection(mine, ruleset or Firewall(), next_hops, problems)

    def close(self) -> None:
        """Close the sockets, and end the thread."""
        for probe in self._probes.values():
            probe.listener.close()
        self._query.close()
        self._worker.shutdown()
        if self._netlink is not None:
            self._netlink.close()

    async def _in_worker(self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._worker, work)

    def _read_firewall(self, ignored: tuple[str, ...]) -> Firewall | None:
        """Return the latest ruleset that could be read."""
        now_s, reading = time.monotonic(), self._readings.get(ignored, _Reading())
        with contextlib.suppress(OSError):
            self._netlink = self._netlink or firewall.open_socket()
            generation, began_s = nft_messages.generation(self._netlink), time.thread_time()
            if generation != reading.generation and now_s >= reading.pause_until_s:
                ruleset = firewall.read(self._netlink, ignored)
                reading = _Reading(ruleset, generation, now_s + READ_PAUSE * (time.thread_time() - began_s))
        self._readings = {key: other for key, other in self._readings.items() if now_s < other.used_s + UNUSED_S}
        self._readings[ignored] = reading._replace(used_s=now_s)
        return reading.firewall

    def _interface(self, use: profile.InterfaceUse) -> Interface | None:
        if (parent := self._links.get(use.interface)) is None:
            return None
        device = self._links.get(use.device) or parent
        directory = f"ipv4/conf/{device.name}" if use.version == 4 else "ipv6/conf/all"
        try:  # reading takes no lock in the kernel
            forwards = Path(f"/proc/sys/net/{directory}/forwarding").read_bytes() != b"0\n"
        except OSError:
            return None
        return Interface(forwards, parent.details.mtu, device.mac[:6])

    async def _next_hop(self, group: Group, route: Route, *, owns: bool) -> tuple[NextHop, str]:
        """Return the state of a route's next hop, and its name for messages."""
        address = ipaddress.ip_address(route.via or "")
        with contextlib.suppress(OSError):
            link = await self._link_to(address, route, group)
            if link is not None and link.on_ethernet and not self._addresses.has(str(address)):
                probe = self._probe(link, address)
                state = await probe.ask(self._query, link)
                if owns and state is not NextHop.REPLIES:
                    index = link.index if route.interface and not route.mac else None
                    # Some routers ignore probes, so an owner is at fault only if its kernel cannot resolve them.
                    unresolved = await self._in_worker(
                        lambda: neighbors.is_unresolved(address, index, in_doubt=probe.mac is not None)
                    )
                    state = NextHop.UNRESOLVED if unresolved else NextHop.UNKNOWN
                return state, f"{address} on {link.name}"
        return NextHop.UNKNOWN, ""

    async def _link_to(self, address: IpAddress, route: Route, group: Group) -> Link | None:
        """Return the interface on which to probe a next hop, or None if it is unknown or must not be probed."""
        networks = [(text, shared.interface) for shared in group.addresses for text in subnets([shared])]
        networks += [(obj.to, obj.interface) for obj in group.objects if isinstance(obj, Route) and not obj.via]
        of_group = (device for text, device in networks if device and address in ipaddress.ip_network(text))
        of_node = (socket.if_indextoname(entry.index) for entry in self._addresses.entries if address in entry.network)
        name = route.interface or next(of_group, None) or next(of_node, None)
        if any(uplink.mac and name in uplink.names for uplink in group.uplinks):
            return None  # [UPLINK-1]
        return None if name is None else self._links.get(name) or await self._in_worker(lambda: _read_link(name))

    def _probe(self, link: Link, address: IpAddress) -> _NextHopProbe:
        key = link.index, address
        if key in self._probes and not self._probes[key].listener.fits(link):
            self._probes.pop(key).listener.close()
        if key not in self._probes:
            self._probes[key] = _NextHopProbe(link, address)
        return self._probes[key]


def _read_link(name: str) -> Link | None:
    with contextlib.closing(Kernel()) as kernel:
        return kernel.link(name)
