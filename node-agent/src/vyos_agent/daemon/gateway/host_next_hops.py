"""Find out whether the next hop of the host's default route has stopped replying ([MOVE-15]).

This is for an uplink without shared addresses, on which each router has an address of its own. A move breaks all
connections there, so the verdict is slow. A next hop with a static neighbor entry is not judged: it may ignore ARP.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
from collections.abc import Callable, Iterable
from typing import NamedTuple

from vyos_agent.daemon.gateway.next_hop import NeighborAsker
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.default_routes import DefaultRoute
from vyos_agent.daemon.kernel.routing import neighbors
from vyos_agent.daemon.kernel.rtnetlink import Link, ip_address
from vyos_agent.daemon.lan.listener import NeighborQuery, own_sender
from vyos_agent.daemon.process import background

REST_S = 5.0
"""The time between two requests while the next hop replies."""
DOUBT_S = 1.0
"""The same after a miss, and how long a request waits. A later reply counts for the next request."""
WINDOW = 12
MISSES = 8
"""A next hop is silent after this many misses among the last WINDOW requests. Half of all packets lost causes 9."""
FIRST_MISSES = 2
"""The same for one that has not replied yet, so that a restart does not make a silent uplink look healthy for long."""
RECOVERY = 4
"""After this many replies in a row, the earlier misses are forgotten."""


class Requests:
    """Sends the requests to one next hop."""

    def __init__(self, addresses: NodeAddresses) -> None:
        self._addresses = addresses
        self._query = NeighborQuery()
        self._asker: NeighborAsker | None = None

    async def ask(self, link: Link, via: str) -> bool | None:
        """Return whether the next hop replies within DOUBT_S; None if it cannot be asked, or need not reply."""
        address = ip_address(via)
        sender = own_sender(address, link, self._addresses.on(link.index))
        if sender is None:
            return None
        try:
            if self._asker is None or not self._asker.listener.fits(link):
                self._close_asker()
                self._asker = NeighborAsker(self._query, link)
            has_replied = await self._asker.ask(address, lambda: sender, (DOUBT_S,))
            if has_replied is False and await asyncio.to_thread(neighbors.is_static, address, link.index):
                return None
        except OSError:  # the interface has just been removed
            return None
        if not has_replied:
            self._asker.mac = None  # it may have changed, so the next request is a broadcast
        return has_replied

    def close(self) -> None:
        """Close the sockets."""
        self._close_asker()
        self._query.close()

    def _close_asker(self) -> None:
        if self._asker is not None:
            self._asker.close()
            self._asker = None


class _NextHop(NamedTuple):
    link_index: int
    via: str


class HostNextHops:
    """The next hops that any cluster depends on. One object per daemon, so that each is asked only once."""

    def __init__(self, open_requests: Callable[[], Requests]) -> None:
        self.listeners: list[Callable[[], None]] = []
        """Called when a verdict has changed."""
        self._open_requests = open_requests
        self._wanted: dict[object, dict[_NextHop, Link]] = {}
        self._links: dict[_NextHop, Link] = {}
        self._tasks: dict[_NextHop, asyncio.Task[None]] = {}
        self._silent: set[_NextHop] = set()

    def is_silent(self, route: DefaultRoute) -> bool:
        """Whether the route's next hop rarely or never replies."""
        return (route.link.index, route.via) in self._silent

    def want(self, user: object, routes: Iterable[DefaultRoute]) -> None:
        """Watch the next hops of exactly these routes for one cluster."""
        self._wanted[user] = {_NextHop(route.link.index, route.via): route.link for route in routes if route.via}
        if not self._wanted[user]:
            del self._wanted[user]
        self._links = {next_hop: link for links in self._wanted.values() for next_hop, link in links.items()}
        for next_hop in self._tasks.keys() - self._links.keys():
            self._tasks.pop(next_hop).cancel()
            self._silent.discard(next_hop)
        for next_hop in self._links.keys() - self._tasks.keys():
            self._tasks[next_hop] = background.start("next hop", functools.partial(self._watch, next_hop))

    async def _watch(self, next_hop: _NextHop) -> None:
        loop = asyncio.get_running_loop()
        replies: collections.deque[bool] = collections.deque(maxlen=WINDOW)
        with contextlib.closing(self._open_requests()) as requests:
            while True:
                began_s = loop.time()
                link = self._links[next_hop]
                has_replied = await requests.ask(link, next_hop.via) if link.up else None
                if has_replied is not None:
                    replies.append(has_replied)
                if all(list(replies)[-RECOVERY:]):
                    replies = collections.deque(filter(None, replies), maxlen=WINDOW)
                    self._judge(next_hop, is_silent=False)
                elif replies.count(False) >= (MISSES if any(replies) else FIRST_MISSES):
                    self._judge(next_hop, is_silent=True)
                await asyncio.sleep(began_s + (REST_S if all(replies) else DOUBT_S) - loop.time())

    def _judge(self, next_hop: _NextHop, *, is_silent: bool) -> None:
        if is_silent != (next_hop in self._silent):
            self._silent ^= {next_hop}
            for listener in tuple(self.listeners):
                listener()
