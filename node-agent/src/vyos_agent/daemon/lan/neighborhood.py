"""Ask the neighbors on a link that is in doubt, and find neighbors to ask (docs/protocol.md [PORT-2]).

When heartbeats get lost on a LAN, two members cannot tell whose port is at fault. So both send ARP or NDP requests to
the same *neighbors*: other hosts on that LAN. The member that gets far fewer replies has the damaged port. The core
chooses the hosts and draws the conclusions. This module only carries out one *round* for each `AskNeighbors`:

1. It sends one broadcast request to each host. On a port without heartbeats, a standby also asks for a shared address,
   to which the owner replies; between its broadcasts, it may do so by unicast. The requests wait for the port's packet
   budget, and clusters that ask the same host at the same time share one request.
2. It waits for the replies, which arrive through the sockets of the `Prober`.
3. If the core wants a *search*, it lists more neighbors: from the kernel's neighbor table, and from the requests that
   clients have broadcast for the shared addresses.

A slow host is not a dead one. If it is asked at 0 ms and replies at 450 ms, this round has ended without a reply at
400 ms. But the reply is kept, and counts for the next round.
"""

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
from vyos_agent.core.ports.port import REST_MS, ROUND_MS, SLOW_ROUND_MS
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.routing import neighbors
from vyos_agent.daemon.kernel.routing.neighbors import Neighbor
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, Link, ip_address, packed
from vyos_agent.daemon.lan.announcer import Announcer
from vyos_agent.daemon.lan.listener import NeighborQuery, RequestListener, is_routed, own_sender, shared_sender
from vyos_agent.daemon.lan.packets import NeighborReply, is_multicast
from vyos_agent.daemon.lan.port_budget import Waiting
from vyos_agent.daemon.lan.prober import Prober
from vyos_agent.daemon.lan.watched_addresses import WatchedAddresses
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address

PROMPT_REPLY_S = 0.02
"""Most replies arrive within this time. Only without one does a request wait for its whole timeout."""
STALE_MS = 2 * SLOW_ROUND_MS
"""After this time, the requests of other hosts are out of date."""
UNUSED_MS = 3 * REST_MS
"""How long the sockets of an interface stay open after a round that asks for the owner, as a standby keeps doing.
After other rounds, they stay only for STALE_MS: the survey may be over, and they slow an owner's forwarding."""
TABLE_S = 0.1
"""For how long the searches of all clusters share one listing of the kernel's neighbor table."""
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
    """An ARP request or a neighbor solicitation that another host has broadcast."""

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
        """The running `Neighborhood._request` for each host."""
        self.replied: dict[IpAddress, bool] = {}
        """Whether each of the hosts that were last asked has replied since its last result."""
        self.asked_ms: dict[IpAddress, int] = {}
        """When the latest request to each host was queued."""
        self.macs: dict[IpAddress, bytes] = {}
        """The MAC address in each host's first reply. An ARP proxy replies later."""
        self.owner_macs: dict[IpAddress, Collection[bytes]] = {}
        """The MAC addresses whose replies count for a shared address, if they are known. Others are ARP proxies."""
        self.holders: dict[IpAddress, bytes] = {}
        """The MAC address in the latest reply for each shared address."""
        self.rounds = 0
        """How many rounds are running. One may wait half a minute for the port's budget."""
        self.expiry: asyncio.TimerHandle | None = None
        """Closes this port once it is unused."""
        self._listener: RequestListener | None = None
        self._requests: collections.deque[_Request] = collections.deque(maxlen=8 * LISTED_MAX)
        self._read_ms = 0
        """When `requests` was last called."""

    @property
    def hosts(self) -> Collection[IpAddress]:
        return self.replied

    @property
    def is_listening(self) -> bool:
        """Whether the sockets for other hosts' requests are open, and were read recently."""
        return self._listener is not None and now() <= self._read_ms + STALE_MS

    def on_reply(self, reply: NeighborReply) -> None:
        """Update `replied`. An announcement does not show that the host has received a request."""
        macs = self.owner_macs.get(reply.ip, ())
        is_proxy = bool(macs) and reply.mac not in macs
        is_unicast_reply = reply.asker is not None and not is_multicast(reply.receiver)
        if is_unicast_reply and not is_proxy:
            self.replied[reply.ip] = True
            self.macs.setdefault(reply.ip, reply.mac)
            if reply.ip in self.owner_macs:
                self.holders[reply.ip] = reply.mac

    def add_host(self, host: IpAddress) -> None:
        """Make a host the newest of `hosts`, and keep only the newest LISTED_MAX."""
        has_replied = self.replied.pop(host, False)
        self.replied[host] = has_replied
        self.replied = dict(list(self.replied.items())[-LISTED_MAX:])

    def forget_old_hosts(self) -> None:
        """Forget the details of the hosts that are no longer among `hosts`."""
        self.asked_ms = {host: at_ms for host, at_ms in self.asked_ms.items() if host in self.replied}
        self.macs = {host: mac for host, mac in self.macs.items() if host in self.replied}
        self.owner_macs = {host: macs for host, macs in self.owner_macs.items() if host in self.replied}
        self.holders = {host: mac for host, mac in self.holders.items() if host in self.replied}

    def requests(self) -> list[_Request]:
        """Return the latest requests of other hosts, newest first. Only surveys listen for them. Raises OSError."""
        if self._listener is None or not self.is_listening:
            # Requests are dated when they are read, so those that have waited in the old sockets would look new.
            self.stop_listening()
            self._listener = RequestListener(self.link)
        self._read_ms = now()
        self._requests.extendleft(_Request(sender, target, now()) for sender, target in self._listener.receive())
        return list(self._requests)

    def fits(self, link: Link) -> bool:
        """Return whether this port still matches the interface, which may have been replaced or renamed."""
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
        self._watched = WatchedAddresses()
        self._tables: dict[frozenset[int], asyncio.Future[list[Neighbor]]] = {}
        """The listings that have begun within TABLE_S, by their interfaces."""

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
            # A request without a sender claims the address, so it is never sent for a neighbor's address.
            may_probe = host.packed == request.owner and host.version == 4
            if sender is None and not may_probe:
                return False
            return self._query.ask(host, link, sender, to=port.holders.get(host) if request.is_unicast else None)

        port = self._port(request.interface, link)
        self._close_after(port, UNUSED_MS if request.owner else STALE_MS)
        port.rounds += 1
        try:
            if request.hosts:
                self._budget.reserve(link.index)
            if request.owner:
                virtual = {packed(address.mac) for address in shared if address.mac}
                macs = members.macs | virtual if members.are_known else set()
                port.owner_macs[ipaddress.ip_address(request.owner)] = macs
            replied = await self._ask_hosts(port, request, send)
            known = await self._known_to_kernel(link, shared) if request.search else []
            overheard = port.requests() if request.hosts or request.search else []
        except OSError:
            return NeighborsReplied(request.interface, {}, heard=True)
        finally:
            port.rounds -= 1

        shared_ips = {ip_address(address.ip).packed for address in shared}
        of_this_round = [other for other in overheard if now() < other.read_ms + ROUND_MS // 2]
        heard = any(other.target in shared_ips or other.sender.mac in members.macs for other in of_this_round)

        # The neighbors that the core may name in later rounds, by kind.
        active = (neighbor for neighbor in known if neighbor.active)
        asking = _asking_for(shared_ips, overheard) if request.search else []
        idle = filter(_is_idle, known)
        monitors = (Neighbor(host, mac=b"") for host in request.monitors)
        excluded = {*members.macs, *members.addresses, *shared_ips}

        asked_members = (host for host in request.hosts if members.has(host, port.macs.get(ipaddress.ip_address(host))))
        return NeighborsReplied(
            request.interface,
            replied,
            heard=heard,
            active=self._usable(active, link, shared, excluded),
            asking=self._usable(asking, link, shared, excluded),
            idle=self._usable(idle, link, shared, excluded),
            monitors=self._usable(monitors, link, shared, excluded),
            members=tuple(asked_members),
            watched=self._watched.count(request, now()),
        )

    def close(self) -> None:
        """Close the sockets."""
        for name in list(self._ports):
            self._close(name)
        self._query.close()

    async def _ask_hosts(
        self, port: _Port, request: AskNeighbors, send: Callable[[IpAddress], bool]
    ) -> dict[bytes, bool | None]:
        """Ask the owner and the neighbors at the same time. Returns the result of `_request` for each."""
        hosts = [host for host in (request.owner, *request.hosts) if host]
        pending = (self._join(port, ipaddress.ip_address(host), send, request) for host in hosts)
        results = await asyncio.gather(*pending)
        replied = dict(zip(hosts, results, strict=True))
        if request.owner and not request.is_unicast:  # this may save the prober a request of its own
            owner = ipaddress.ip_address(request.owner)
            self._prober.confirm(request.interface, owner, has_replied=bool(replied[request.owner]))
        return replied

    async def _known_to_kernel(self, link: Link, shared: Iterable[Address]) -> list[Neighbor]:
        """Return the kernel's neighbor entries on an interface and on its macvlans. Raises OSError."""
        devices = filter(None, (self._links.get(address.device) for address in shared))
        indexes = frozenset(device.index for device in (link, *devices))
        if indexes not in self._tables:
            loop = asyncio.get_running_loop()
            self._tables[indexes] = loop.run_in_executor(None, neighbors.on_interfaces, indexes)
            loop.call_later(TABLE_S, self._tables.pop, indexes)
        return await asyncio.shield(self._tables[indexes])

    def _usable(
        self, candidates: Iterable[Neighbor], link: Link, shared: Iterable[Address], excluded: set[bytes]
    ) -> tuple[bytes, ...]:
        """Return the addresses that an owner can ask, with only one for each MAC address."""
        hosts: dict[bytes, bytes] = {}
        considered = list(itertools.islice(candidates, LISTED_MAX))
        if not considered:
            return ()
        networks = [ipaddress.ip_interface((address.ip, address.prefix)).network for address in shared]
        for address, mac, _ in considered:
            ip = ipaddress.ip_address(address)
            is_host = not (ip.is_unspecified or ip.is_multicast or self._addresses.has(str(ip)))
            is_in_shared_subnet = any(ip in network for network in networks)
            is_on_link = is_in_shared_subnet or own_sender(ip, link, self._addresses.on(link.index)) is not None
            if is_host and is_on_link and excluded.isdisjoint((address, mac)):
                hosts.setdefault(mac or address, address)
        return tuple(hosts.values())

    def _join(
        self, port: _Port, host: IpAddress, send: Callable[[IpAddress], bool], request: AskNeighbors
    ) -> asyncio.Future[bool | None]:
        """Start a request, or wait for that of another cluster."""
        if host not in port.pending:
            task = asyncio.get_running_loop().create_task(self._request(port, host, send, request))
            port.pending[host] = task
            task.add_done_callback(lambda _: port.pending.pop(host))
        return asyncio.shield(port.pending[host])  # a cancelled round must not cancel the request of other clusters

    async def _request(
        self, port: _Port, host: IpAddress, send: Callable[[IpAddress], bool], request: AskNeighbors
    ) -> bool | None:
        """Return whether a host replies to a request; None if none could be sent."""
        link = port.link
        sent: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

        def send_now() -> None:
            if not sent.done():
                sent.set_result(send(host))
                if sent.result():
                    self._budget.record(link.index)

        port.add_host(host)
        with contextlib.suppress(OSError):
            if not self._prober.subscribe(port.name, port):
                return None

            was_just_asked = now() <= port.asked_ms.get(host, 0) + 2 * ROUND_MS
            if not was_just_asked:  # discard its replies: they are replies to the kernel, not late ones
                self._prober.receive(port.name)
                port.replied[host] = False
            port.forget_old_hosts()
            port.asked_ms[host] = now()

            self._budget.enqueue(sent, Waiting(link.index, packets=1, send=send_now, urgent=request.urgent))
            if not await sent:
                return None

            for wait_s in (PROMPT_REPLY_S, request.timeout_ms / 1000 - PROMPT_REPLY_S):
                await asyncio.sleep(wait_s)
                self._prober.receive(port.name)
                if port.replied.get(host):
                    port.replied[host] = False
                    return True
            return False
        return None

    def _port(self, name: str, link: Link) -> _Port:
        """Return the port of an interface."""
        if name in self._ports and not self._ports[name].fits(link):
            self._close(name)
        if name not in self._ports:
            self._ports[name] = _Port(name, link)
        return self._ports[name]

    def _close_after(self, port: _Port, delay_ms: int) -> None:
        def expire() -> None:
            if port.rounds or port.is_listening:
                self._close_after(port, ROUND_MS)
            else:
                self._close(port.name)

        if port.expiry is not None:
            port.expiry.cancel()
        port.expiry = asyncio.get_running_loop().call_later(delay_ms / 1000, expire)

    def _close(self, name: str) -> None:
        port = self._ports.pop(name)
        if port.expiry is not None:
            port.expiry.cancel()
        self._prober.unsubscribe(name)
        port.stop_listening()


def _asking_for(targets: Collection[bytes], requests: Iterable[_Request]) -> list[Neighbor]:
    """Return each host that has recently asked for one of these packed addresses, in the order of `requests`."""
    recent = (request for request in requests if now() < request.read_ms + STALE_MS)
    senders = (request.sender for request in recent if request.target in targets)
    return list(dict.fromkeys(senders))


def _is_idle(neighbor: Neighbor) -> bool:
    """Return whether an entry of the kernel's table is worth asking, although the kernel is not sending to it."""
    # Hosts of a wrong VLAN also get into the table, by their link-local addresses.
    return not neighbor.active and not ipaddress.ip_address(neighbor.address).is_link_local
