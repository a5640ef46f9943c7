"""Ask the neighbors on a link that is in doubt, and find neighbors to ask (docs/protocol.md [PORT-2])."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import ipaddress
import itertools
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from vyos_agent.core.effects import AskNeighbors
from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.ports.port import ROUND_MS, SLOW_ROUND_MS
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.routing import neighbors
from vyos_agent.daemon.kernel.routing.neighbors import Neighbor
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, Link, packed
from vyos_agent.daemon.lan.announcer import Announcer
from vyos_agent.daemon.lan.listener import (
    GROUP_BIT,
    NeighborQuery,
    NeighborReply,
    RequestListener,
    is_routed,
    own_sender,
    shared_sender,
)
from vyos_agent.daemon.lan.port_budget import Waiting
from vyos_agent.daemon.lan.prober import Prober
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address

WAITS_S = (0.02, 0.38)
"""How long a request waits for its reply: most come at once. A later reply counts for the next request."""
STALE_MS = 2 * SLOW_ROUND_MS
"""After this time, the requests of other hosts are out of date."""
UNUSED_S = 60.0
"""How long the sockets of an interface stay open after its last round."""
LISTED_MAX = 32
"""How many neighbors of each kind a search considers, and for how many an interface listens."""


class Members(NamedTuple):
    """The other members of a cluster, which are no neighbors."""

    addresses: set[bytes]
    macs: set[bytes]
    are_known: bool
    """Whether `macs` has all MAC addresses of the living members."""

    def has(self, address: bytes, mac: bytes | None) -> bool:
        """Return whether a host is a member."""
        return address in self.addresses or mac in self.macs


class _Request(NamedTuple):
    sender: Neighbor
    target: bytes
    read_ms: int


class _Port:
    """The pending requests of one interface, for all clusters. It subscribes to the replies at the `Prober`."""

    def __init__(self, name: str, link: Link) -> None:
        self.name = name
        """The interface's name in the configuration, which may be an alternative name."""
        self.link = link
        self.pending: dict[IpAddress, asyncio.Task[bool | None]] = {}
        self.replied: dict[IpAddress, bool] = {}
        """Whether each of the hosts that were last asked has replied since its last result."""
        self.asked_ms: dict[IpAddress, int] = {}
        self.macs: dict[IpAddress, bytes] = {}
        """The MAC address in each host's first reply. An ARP proxy replies later."""
        self.owner_macs: dict[IpAddress, Collection[bytes]] = {}
        """The MAC addresses whose replies count for a shared address, if they are known. Others are ARP proxies."""
        self.expiry: asyncio.TimerHandle | None = None
        self._listener: RequestListener | None = None
        self._requests: collections.deque[_Request] = collections.deque(maxlen=8 * LISTED_MAX)
        self._read_ms = 0

    @property
    def hosts(self) -> Collection[IpAddress]:
        return self.replied

    def on_reply(self, reply: NeighborReply) -> None:
        """Update `replied`. An announcement does not show that the host has received a request."""
        macs = self.owner_macs.get(reply.ip, ())
        is_proxy = bool(macs) and reply.mac not in macs
        if reply.asker is not None and not reply.receiver[0] & GROUP_BIT and not is_proxy:
            self.replied[reply.ip] = True
            self.macs.setdefault(reply.ip, reply.mac)

    def requests(self) -> list[_Request]:
        """Return the latest requests of other hosts, newest first. Only surveys listen for them. Raises OSError."""
        if self._listener is None or now() > self._read_ms + STALE_MS:
            self.stop_listening()
            self._listener = RequestListener(self.link)
        self._read_ms = now()
        self._requests.extendleft(_Request(sender, target, now()) for sender, target in self._listener.receive())
        return list(self._requests)

    def fits(self, link: Link) -> bool:
        is_same = (link.index, link.name, link.mac) == (self.link.index, self.link.name, self.link.mac)
        return is_same and (self._listener is None or self._listener.is_bound)

    def stop_listening(self) -> None:
        if self._listener is not None:
            self._listener.close()
            self._listener = None


class Neighborhood:
    """Carries out `AskNeighbors` for all clusters, in the event loop's thread. There is one per daemon."""

    def __init__(self, links: Links, addresses: NodeAddresses, announcer: Announcer, prober: Prober) -> None:
        self._prober = prober
        self._links = links
        self._addresses = addresses
        self._budget = announcer.budget
        self._query = NeighborQuery()
        self._ports: dict[str, _Port] = {}

    async def ask(
        self,
        request: AskNeighbors,
        shared: Collection[Address],
        members: Members,
        served: Callable[[], Collection[Address]],
    ) -> NeighborsReplied:
        """Run one round. `shared` are the cluster's addresses on the interface.

        `served()` returns the shared addresses from which this member may ask at that moment.
        """
        link = self._links.get(request.interface)
        if link is None or all(is_routed(address, link, self._addresses.on(link.index)) for address in shared):
            return NeighborsReplied(request.interface, {}, heard=True)  # without ARP, silence means nothing

        def send(host: IpAddress) -> bool:
            sender = own_sender(host, link, self._addresses.on(link.index))
            sender = sender or shared_sender(host, link, served(), self._links.get)
            may_probe = host.packed == request.owner and host.version == 4
            return (sender is not None or may_probe) and self._query.ask(host, link, sender)

        hosts = [host for host in (request.owner, *request.hosts) if host]
        try:
            port = self._port(request.interface, link)
            if request.hosts:
                self._budget.reserve(link.index)
            if request.owner:
                virtual = {packed(address.mac) for address in shared if address.mac}
                macs = members.macs | virtual if members.are_known else set()
                port.owner_macs[ipaddress.ip_address(request.owner)] = macs
            asked = (self._join(port, ipaddress.ip_address(host), send, urgent=request.urgent) for host in hosts)
            results = await asyncio.gather(*asked)
            if request.owner:
                self._prober.confirm(
                    request.interface, ipaddress.ip_address(request.owner), has_replied=bool(results[0])
                )
            devices = {link.index, *(device.index for address in shared if (device := self._links.get(address.device)))}
            known = await asyncio.to_thread(neighbors.on_interfaces, devices) if request.search else []
            requests = port.requests() if request.hosts or request.search else []
        except OSError:
            return NeighborsReplied(request.interface, {}, heard=True)
        targets = {ipaddress.ip_address(address.ip).packed for address in shared}
        recent = [other for other in requests if now() < other.read_ms + ROUND_MS // 2]
        for_gateway = (other for other in requests if other.target in targets and now() < other.read_ms + STALE_MS)
        asking = dict.fromkeys(other.sender for other in for_gateway) if request.search else {}
        # Hosts of a wrong VLAN also get into the table, by their link-local addresses.
        idle = (
            neighbor
            for neighbor in known
            if not (neighbor.active or ipaddress.ip_address(neighbor.address).is_link_local)
        )
        excluded = {*members.macs, *members.addresses, *targets}
        return NeighborsReplied(
            request.interface,
            dict(zip(hosts, results, strict=True)),
            heard=any(other.target in targets or other.sender.mac in members.macs for other in recent),
            active=self._usable((neighbor for neighbor in known if neighbor.active), link, shared, excluded),
            asking=self._usable(asking, link, shared, excluded),
            idle=self._usable(idle, link, shared, excluded),
            monitors=self._usable((Neighbor(host, b"", False) for host in request.monitors), link, shared, excluded),
            members=tuple(
                host for host in request.hosts if members.has(host, port.macs.get(ipaddress.ip_address(host)))
            ),
        )

    def close(self) -> None:
        """Close the sockets."""
        for name in list(self._ports):
            self._close(name)
        self._query.close()

    def _usable(
        self, candidates: Iterable[Neighbor], link: Link, shared: Iterable[Address], excluded: set[bytes]
    ) -> tuple[bytes, ...]:
        """Return the addresses that an owner can ask, with only one for each MAC address."""
        hosts: dict[bytes, bytes] = {}
        networks = [ipaddress.ip_interface((address.ip, address.prefix)).network for address in shared]
        for address, mac, _ in itertools.islice(candidates, LISTED_MAX):
            ip = ipaddress.ip_address(address)
            is_host = not (ip.is_unspecified or ip.is_multicast or self._addresses.has(str(ip)))
            is_on_link = any(ip in network for network in networks) or own_sender(
                ip, link, self._addresses.on(link.index)
            )
            if is_host and is_on_link and excluded.isdisjoint((address, mac)):
                hosts.setdefault(mac or address, address)
        return tuple(hosts.values())

    def _join(
        self, port: _Port, host: IpAddress, send: Callable[[IpAddress], bool], *, urgent: bool
    ) -> asyncio.Future[bool | None]:
        """Start a request, or wait for that of another cluster."""
        if host not in port.pending:
            request = self._request(port, host, send, urgent=urgent)
            task = port.pending[host] = asyncio.get_running_loop().create_task(request)
            task.add_done_callback(lambda _: port.pending.pop(host))
        return asyncio.shield(port.pending[host])

    async def _request(
        self, port: _Port, host: IpAddress, send: Callable[[IpAddress], bool], *, urgent: bool
    ) -> bool | None:
        """Return whether a host replies to a broadcast request; None if none could be sent."""
        link = port.link
        sent: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

        def send_now() -> None:
            if not sent.done():
                sent.set_result(send(host))
                if sent.result():
                    self._budget.record(link.index)

        port.replied[host] = port.replied.pop(host, False)
        port.replied = dict(list(port.replied.items())[-LISTED_MAX:])
        with contextlib.suppress(OSError):
            if not self._prober.subscribe(port.name, port):
                return None
            if now() > port.asked_ms.get(host, 0) + 2 * ROUND_MS:  # these are replies to the kernel, not late ones
                self._prober.receive(port.name)
                port.replied[host] = False
            port.asked_ms = {other: at_ms for other, at_ms in port.asked_ms.items() if other in port.replied}
            port.asked_ms[host] = now()
            port.macs = {other: mac for other, mac in port.macs.items() if other in port.replied}
            port.owner_macs = {other: macs for other, macs in port.owner_macs.items() if other in port.replied}
            self._budget.enqueue(sent, Waiting(link.index, 1, send_now, urgent))
            if not await sent:
                return None
            for wait_s in WAITS_S:
                await asyncio.sleep(wait_s)
                self._prober.receive(port.name)
                if port.replied.get(host):
                    port.replied[host] = False
                    return True
            return False
        return None

    def _port(self, name: str, link: Link) -> _Port:
        if name in self._ports and not self._ports[name].fits(link):
            self._close(name)
        port = self._ports[name] = self._ports.get(name) or _Port(name, link)
        if port.expiry is not None:
            port.expiry.cancel()
        port.expiry = asyncio.get_running_loop().call_later(UNUSED_S, self._close, name)
        return port

    def _close(self, name: str) -> None:
        port = self._ports.pop(name)
        if port.expiry is not None:
            port.expiry.cancel()
        self._prober.unsubscribe(name)
        port.stop_listening()
