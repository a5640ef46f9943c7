"""Track the interfaces that configurations name, and whether they have a carrier.

The event loop decodes no netlink event. It picks out a few values, such as the flags that show a lost carrier at once.
Everything else about a link is requested in a worker thread, which may wait for the kernel's RTNL lock. Events about
addresses, routes and rules are passed on as hints, unless they concern only other programs, such as pods' interfaces.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import dataclasses
import errno
import logging
import os
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import TypeVar

from pyroute2.netlink import rtnl

from vyos_agent.daemon.kernel.addresses import kube_proxy
from vyos_agent.daemon.kernel.links.link_messages import ATTRIBUTE_TYPES, ATTRIBUTES_AT
from vyos_agent.daemon.kernel.retry import Retry
from vyos_agent.daemon.kernel.routing import routes
from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL
from vyos_agent.daemon.kernel.rtnetlink import KINDS, MARK, READY, Kernel, Link
from vyos_agent.daemon.process import background, realtime
from vyos_agent.netlink import socket_buffers, socket_filter
from vyos_agent.netlink.netlink_socket import RECEIVE_BYTES, NetlinkMessage, attribute, nested, split

logger = logging.getLogger(__name__)

T = TypeVar("T")

LINK = struct.Struct("=20xiI")
"""Index and flags in a message about a link (struct ifinfomsg, after the 16 bytes of the header)."""
ADDRESS = struct.Struct("=19xBI")
"""Scope and index in a message about an address (struct ifaddrmsg)."""
SETTING = struct.Struct("=24xi")
"""Index in a message about a sysctl (NETCONFA_IFINDEX, the first attribute). It is negative for `all` and `default`."""
RTM_NEWNETCONF = 80
RTM_DELNETCONF = 81
SCOPE_LINK = 253
OUR_RULE = attribute(21, bytes([PROTOCOL]))
"""The attribute FRA_PROTOCOL of the rules that a daemon has added."""
MARKED = struct.pack("=HHB3x", 5, 11, MARK)
"""The end of a message about an IPv6 address that a daemon has set: the attribute IFA_PROTO. These events have no port
ID, so `own_port` does not cover them."""
RTMGRP_IPV4_NETCONF = 1 << 23
"""The group for changes of rp_filter and forwarding (linux/rtnetlink.h)."""
RTMGRP_IPV6_NETCONF = 1 << 24
IGNORED = [checks for kind in KINDS.values() for checks in kind.IGNORED_EVENTS]
READS_MAX = 64
"""Maximum number of datagrams read per call: a burst of events, as when pods start, must not delay heartbeats."""
RECEIVE_BUFFER = 1 << 20
SETTLE_S = 0.02
"""A new link causes several events. Wait for all of them, then request its state once."""
_IFLA_INFO_KIND = 1
_POD_KINDS = [attribute(_IFLA_INFO_KIND, kind) for kind in (b"veth\0", b"netkit\0")]
"""The kinds of pods' interfaces. A route may use any other, such as a tunnel, even if it has no address."""


class Links:
    """Table of the interfaces that clusters use."""

    def __init__(
        self,
        *,
        on_links: Callable[[Mapping[str, Link | None]], None],
        on_address: Callable[[int | None], None],
        on_routing: Callable[[], None] = lambda: None,
        on_subnet_route: Callable[[int], None] = lambda index: None,
        on_topology: Callable[[], None] = lambda: None,
        on_setting: Callable[[], None] = lambda: None,
        is_routed: Callable[[int], bool] = lambda index: True,
        own_port: Callable[[], int] = lambda: 0,
    ) -> None:
        """Create the table. `on_links(links)` is called with the links that have changed together, by name.

        `on_address(index)` is called when an address of interface `index` (any, if None) was removed or set.

        `on_routing()` is called when a kernel object of ours may have changed, or may be accepted now. IPv4
        routes disappear without an event of their own when their interface goes down or loses an address.

        `on_subnet_route(index)` is called when the route to a subnet of interface `index` was removed.

        `on_topology()` is called when the ports below an interface, such as those of a bond, may have changed.

        `on_setting()` is called when a sysctl of a tracked interface, such as `forwarding`, may have changed.

        `is_routed(index)` returns whether a route of ours could use an interface that no configuration names.

        `own_port()` returns the netlink port ID whose events are ignored, because they are the daemon's own changes.
        """
        self._on_links = on_links
        self._is_routed = is_routed
        self._own_port = own_port
        self._on_address = on_address
        self._on_routing = on_routing
        self._on_subnet_route = on_subnet_route
        self._on_topology = on_topology
        self._on_setting = on_setting
        self._table: dict[str, Link | None] = {}
        self._names: dict[int, list[str]] = {}
        """The keys of `_table`, by interface index."""
        self._changed: dict[str, Link | None] = {}
        """The changes for the next call of `on_links`."""
        self._wanted: frozenset[str] = frozenset()
        self._worker = concurrent.futures.ThreadPoolExecutor(1, "links", realtime.use_worker_priority)
        self._kernel: Kernel | None = None
        self._sock: socket.socket | None = None
        self._listen_retry = Retry(logger)
        self._task: asyncio.Task[None] | None = None
        self._stale: set[str] = set()
        """The interfaces whose state must be requested."""

    def start(self) -> None:
        """Listen for events. Raises OSError."""
        sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
        socket_buffers.set_size(sock, socket_buffers.RECEIVE, RECEIVE_BUFFER)
        socket_filter.attach(sock, socket_filter.all_except(*IGNORED))
        routing = sum(kind.EVENT_GROUPS for kind in KINDS.values())
        addresses = rtnl.RTMGRP_IPV4_IFADDR | rtnl.RTMGRP_IPV6_IFADDR
        settings = RTMGRP_IPV4_NETCONF | RTMGRP_IPV6_NETCONF
        sock.bind((0, rtnl.RTMGRP_LINK | settings | addresses | routing))
        self._sock = sock
        asyncio.get_running_loop().add_reader(sock.fileno(), self._readable)

    async def close(self) -> None:
        """Stop listening and end the worker thread."""
        if self._sock is not None:
            asyncio.get_running_loop().remove_reader(self._sock.fileno())
            self._sock.close()
        self._listen_retry.end()
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        if self._kernel is not None:
            self._worker.submit(self._kernel.close)
        self._worker.shutdown()

    async def want(self, names: Iterable[str]) -> None:
        """Track exactly these interfaces. Returns after every new interface has been looked up.

        If the lookup fails, new interfaces count as missing until a retry succeeds.
        """
        self._wanted = frozenset(names)
        self._table = {name: link for name, link in self._table.items() if name in self._wanted}
        while new := self._wanted - self._table.keys():
            try:
                await self._refresh(self._wanted)
            except OSError as error:
                logger.error("cannot read links from the kernel: %s", error)
                self._table |= dict.fromkeys(new)
                self._refresh_soon(new)
        self._index_names()

    def get(self, name: str | None) -> Link | None:
        """Return the state of a tracked interface, or None if it does not exist or is not tracked."""
        return None if name is None else self._table.get(name)

    def kernel_name(self, name: str) -> str:
        """Resolve an alternative name, which firewall rules and routes do not use. An unknown name stays as it is."""
        link = self.get(name)
        return name if link is None else link.name

    async def run(self, work: Callable[[], T]) -> T:
        """Run work that needs the RTNL lock in the worker thread, and return its result."""
        return await asyncio.get_running_loop().run_in_executor(self._worker, work)

    def soon(self, work: Callable[[], None]) -> None:
        """Run work in the worker thread without waiting for it."""
        self._worker.submit(work)

    # -- events

    def _readable(self) -> None:
        self._read_events()
        self._report()

    def _read_events(self) -> None:
        assert self._sock is not None
        for _ in range(READS_MAX):
            try:
                data = self._sock.recv(RECEIVE_BYTES)
            except BlockingIOError:
                self._listen_retry.end()
                return
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    self._lose(error)
                    return
                with contextlib.suppress(OSError):  # the kernel drops all events until the queue is empty
                    while self._sock.recv(RECEIVE_BYTES):
                        pass
                self._check_everything()
                return
            for message in split(data):
                if message.port and message.port == self._own_port():
                    caused = socket_filter.netlink_event_of(message.port)
                    with contextlib.suppress(OSError):  # the filter only saves the CPU time for further such events
                        socket_filter.attach(self._sock, socket_filter.all_except(caused, *IGNORED))
                else:
                    self._event(message)

    def _lose(self, error: OSError) -> None:
        """Replace a socket that fails. Its reader would otherwise be called in each iteration of the event loop."""
        assert self._sock is not None
        asyncio.get_running_loop().remove_reader(self._sock.fileno())
        self._sock.close()
        self._sock = None
        self._listen_retry.failed(f"lost the socket for link events: {error}", self._listen_again)

    def _listen_again(self) -> None:
        try:
            self.start()
        except OSError as error:
            self._listen_retry.failed(f"cannot listen for link events: {error}", self._listen_again)
        self._check_everything()

    def _check_everything(self) -> None:
        """React as if any event had been missed."""
        self._on_topology()
        self._on_routing()
        self._on_address(None)
        self._refresh_soon(self._wanted)

    def _event(self, message: NetlinkMessage) -> None:
        kind = message.kind
        data = message.data
        if kind in (rtnl.RTM_NEWLINK, rtnl.RTM_DELLINK):
            self._link_event(message)
        elif kind in (rtnl.RTM_NEWADDR, rtnl.RTM_DELADDR):
            scope, index = ADDRESS.unpack_from(data)
            is_renewal = kind == rtnl.RTM_NEWADDR and data.endswith(MARKED)
            if not is_renewal and (scope != SCOPE_LINK or self._matters(index)):
                if index in self._names or not kube_proxy.is_its_interface(index):  # no route uses kube-ipvs0
                    self._on_routing()
                self._on_address(index)
        elif kind in (RTM_NEWNETCONF, RTM_DELNETCONF):
            (index,) = SETTING.unpack_from(data)
            if index < 0 or self._matters(index):
                self._on_routing()
                self._on_setting()
        elif kind == rtnl.RTM_DELROUTE and (subnet_index := routes.subnet_interface(data)):
            if self._matters(subnet_index):
                self._on_routing()
                self._on_subnet_route(subnet_index)
        elif kind in (rtnl.RTM_NEWROUTE, rtnl.RTM_DELROUTE) or OUR_RULE in data:
            self._on_routing()

    def _matters(self, index: int) -> bool:
        return index in self._names or self._is_routed(index)

    def _link_event(self, message: NetlinkMessage) -> None:
        index, flags = LINK.unpack_from(message.data)
        up = message.kind == rtnl.RTM_NEWLINK and flags & READY == READY
        known = self._names.get(index, [])
        for name in known:
            if (link := self._table.get(name)) is not None:
                self._set(name, dataclasses.replace(link, up=up))
        if stale := [*known, *self._wanted.intersection(_link_names(message.data))]:
            self._refresh_soon(stale)
        may_be_of_pod = any(kind in message.data for kind in _POD_KINDS)
        if stale or self._is_routed(index) or not may_be_of_pod:
            self._on_topology()
            self._on_routing()

    def _refresh_soon(self, names: Iterable[str]) -> None:
        self._stale.update(names)
        if self._task is None or self._task.done():
            self._task = background.start("links", self._refresh_stale, lambda: self._stale.update(self._wanted))

    async def _refresh_stale(self) -> None:
        while self._stale & self._wanted:
            await asyncio.sleep(SETTLE_S)
            await self._refresh(self._stale & self._wanted)

    async def _refresh(self, names: Collection[str]) -> None:
        """Request the state of these interfaces. Events that arrive in the meantime cause another request."""
        self._stale.difference_update(names)
        links = await asyncio.get_running_loop().run_in_executor(self._worker, self._ask, names)
        for name, link in links.items():
            if name not in self._wanted:
                continue
            if name in self._stale and name in self._table:  # an event may be newer than this reply
                continue
            is_new = link is not None and name in self._table and name not in self._names.get(link.index, ())
            self._set(name, link)
            if is_new:  # the events about its link-local addresses were ignored
                self._on_address(None)
        self._index_names()
        self._report()

    def _ask(self, names: Iterable[str]) -> dict[str, Link | None]:
        if self._kernel is None:
            self._kernel = Kernel()
        return {name: _with_port_of(self._kernel, self._kernel.link(name)) for name in names}

    def _index_names(self) -> None:
        self._names = {}
        for name, link in self._table.items():
            if link is not None:
                self._names.setdefault(link.index, []).append(name)

    def _set(self, name: str, link: Link | None) -> None:
        is_change = name not in self._table or self._table[name] != link
        if is_change and name in self._changed:  # a short loss of the carrier must not go unnoticed
            self._report()
        self._table[name] = link
        if is_change:
            self._changed[name] = link

    def _report(self) -> None:
        changed = self._changed
        self._changed = {}
        if changed:
            self._on_links(changed)


def _with_port_of(kernel: Kernel, link: Link | None) -> Link | None:
    """Fill in `Link.port_of`. If eth0 is a port of bond0, and bond0 is a port of br0, the result for eth0 has br0."""
    if link is None or not link.details.is_port:
        return link
    master = _with_port_of(kernel, kernel.link(link.details.master))
    if master is None:
        return link
    return dataclasses.replace(link, port_of=master.port_of or master.name)


def _link_names(event: bytes) -> list[str]:
    """Pick the name and the alternative names out of an event about a link. Most events are about pods' links."""
    attributes = dict(nested(event, ATTRIBUTES_AT))
    primary = attributes.get(ATTRIBUTE_TYPES["IFLA_IFNAME"], b"")
    properties = attributes.get(ATTRIBUTE_TYPES["IFLA_PROP_LIST"], b"")
    alternatives = [name for _, name in nested(properties)]
    return [os.fsdecode(name.rstrip(b"\0")) for name in (primary, *alternatives)]
