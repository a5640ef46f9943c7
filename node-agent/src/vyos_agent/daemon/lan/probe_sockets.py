"""Keep the sockets for ARP and NDP replies open where they are needed, and pass each reply to those who wait for it.

Three kinds of users share the sockets of an interface: the routine checks of the `Prober`, the `DuplicateSearch`, and
one `Subscriber`. `listener.py` has the sockets themselves, and the frame formats.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import functools
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Set
from typing import Protocol

from vyos_agent.daemon.kernel.links.ipv6_setting import is_ipv6_disabled
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, KernelAddress, Link
from vyos_agent.daemon.lan.address_probe import AddressProbe
from vyos_agent.daemon.lan.listener import ExtraSocket, NeighborListener, NeighborQuery, own_sender
from vyos_agent.daemon.lan.packets import NeighborReply
from vyos_agent.daemon.process.readers import BatchingReader

logger = logging.getLogger(__name__)

RECORDED_MAX = 256
"""Limit of MACs recorded per address before its first use. It is high because the MACs of members count too."""
UPDATE_DELAY_MS = 100
"""How long changes are collected for one update of the listeners."""

Target = tuple[str, IpAddress]
"""An interface's name, and an address on its LAN."""


@dataclasses.dataclass(slots=True)
class ReplyRecord:
    """The MACs that have replied for one address, and the number of searches that need them."""

    users: int = 0
    macs: set[bytes] = dataclasses.field(default_factory=set)

    def add(self, mac: bytes) -> None:
        """Record a reply, unless RECORDED_MAX hosts have replied already."""
        if len(self.macs) < RECORDED_MAX:
            self.macs.add(mac)


class Subscriber(Protocol):
    """Gets the replies on one interface, for requests of its own."""

    @property
    def hosts(self) -> Collection[IpAddress]:
        """The addresses for which it needs replies."""

    def on_reply(self, reply: NeighborReply) -> None:
        """Process a reply for one of the `hosts`."""


class ProbeSockets:
    """One socket for all requests, and the listeners of each interface. Use it in the event loop's thread."""

    def __init__(
        self,
        link_named: Callable[[str | None], Link | None],
        own_addresses: Callable[[int], Iterable[KernelAddress]],
        probes: Callable[[], Iterable[AddressProbe]],
        on_reply: Callable[[AddressProbe, NeighborReply, Link], None],
    ) -> None:
        """`probes()` returns the routine checks of all clusters, and `on_reply` gets the replies for each of them."""
        self.query = NeighborQuery()
        self._link_named = link_named
        self._own_addresses = own_addresses
        self._probes = probes
        self._on_reply = on_reply
        self._loop = asyncio.get_running_loop()

        # Who gets the replies: the routine checks, the searches, and one subscriber for each interface.
        self._awaited: dict[str, dict[IpAddress, list[AddressProbe]]] = {}
        """Every address that is listened for, by interface, with the probes that wait for its replies."""
        self._records: dict[Target, ReplyRecord] = {}
        self._subscribers: dict[str, Subscriber] = {}

        # The sockets, by interface.
        self._listeners: dict[str, NeighborListener] = {}
        self._readers: dict[str, list[BatchingReader]] = {}
        self._listen_timer: asyncio.TimerHandle | None = None
        self._logged: set[str] = set()
        """The interfaces for which a socket error was logged."""

    def close(self) -> None:
        """Close all sockets."""
        if self._listen_timer is not None:
            self._listen_timer.cancel()
        for name in list(self._listeners):
            self._stop_listening(name)
        self.query.close()

    @property
    def interfaces(self) -> Set[str]:
        """The interfaces that have sockets."""
        return self._listeners.keys()

    def probes_of(self, interface: str, ip: IpAddress) -> Iterable[AddressProbe]:
        """Return the routine checks that wait for the replies for an address."""
        return self._awaited.get(interface, {}).get(ip, ())

    def subscribe(self, interface: str, subscriber: Subscriber) -> bool:
        """Pass the replies for a subscriber's present `hosts` to it. Returns whether the interface has sockets."""
        self._subscribers[interface] = subscriber
        self._ensure_listening([(interface, host) for host in subscriber.hosts])
        return interface in self._listeners

    def unsubscribe(self, interface: str) -> None:
        """End a subscription. The next update of the listeners drops its hosts."""
        self._subscribers.pop(interface, None)
        self.update_soon()

    def ask_peer(self, ip: IpAddress, link: Link) -> None:
        """Ask for another member's own address, unless that would look like a claim to its network manager."""
        if (sender := own_sender(ip, link, self._own_addresses(link.index), any_subnet=True)) is not None:
            self.query.ask(ip, link, sender)

    @contextlib.contextmanager
    def recording(self, targets: Collection[Target]) -> Iterator[dict[Target, Set[bytes]]]:
        """Record the MACs that reply for these addresses from now on.

        The listeners of the routine checks are reused, because opening a listener takes about 2 ms for each cluster.
        """
        names = {name for name, _ in targets}
        for name in names:
            self.receive(name)  # earlier replies must not be recorded
        for target in targets:
            self._records.setdefault(target, ReplyRecord()).users += 1
        try:
            self._ensure_listening(targets)
            yield {target: self._records[target].macs for target in targets}
        finally:
            for target in targets:
                self._records[target].users -= 1
                if not self._records[target].users:
                    del self._records[target]
            self.update_soon()

    # -- listeners

    def _ensure_listening(self, targets: Collection[Target]) -> None:
        """Update the listeners now, unless they already receive the replies for all these addresses."""
        names = {name for name, _ in targets}
        current = (name for name in names & self._listeners.keys() if self._is_current(name))
        ready = {name for name in current if self._listeners[name].extra is self._extra_socket(name)}
        if not all(name in ready and ip in self._awaited[name] for name, ip in targets):
            self.update()

    def update_soon(self) -> None:
        """Schedule one update of the listeners for many changes, because an update takes 1 ms for 200 addresses."""
        if self._listen_timer is None:
            self._listen_timer = self._loop.call_later(UPDATE_DELAY_MS / 1000, self.update)

    def update(self) -> None:
        """Listen on each interface that has addresses to check, and on no other."""
        if self._listen_timer is not None:
            self._listen_timer.cancel()
            self._listen_timer = None

        wanted = self._wanted()
        self._awaited = wanted
        for name in [name for name in self._listeners if name not in wanted or not self._is_current(name)]:
            self._stop_listening(name)

        for name, ips in wanted.items():
            try:
                self._listen_on(name, ips)
            except OSError as error:
                if name in self._listeners:
                    self._stop_listening(name)
                is_removed = error.errno in (errno.ENXIO, errno.ENODEV)  # that is reported as a problem
                if name not in self._logged and not is_removed:
                    self._logged.add(name)
                    logger.warning("%s: cannot probe the shared addresses: %s (logged once)", name, error.strerror)
            else:
                if name in self._logged:
                    self._logged.remove(name)
                    logger.info("%s: the shared addresses are probed again", name)

    def _wanted(self) -> dict[str, dict[IpAddress, list[AddressProbe]]]:
        """Return the addresses whose replies anybody needs, in the form of `_awaited`."""
        wanted: dict[str, dict[IpAddress, list[AddressProbe]]] = {}
        for name, address in self._records:
            wanted.setdefault(name, {})[address] = []
        for name, subscriber in self._subscribers.items():
            wanted.setdefault(name, {}).update({host: [] for host in subscriber.hosts})
        for probe in self._probes():
            on_interface = wanted.setdefault(probe.interface, {})
            on_interface.setdefault(probe.ip, []).append(probe)
            if probe.begun_ms is not None and probe.peer_ip is not None:
                on_interface.setdefault(probe.peer_ip, []).append(probe)
        return wanted

    def _is_current(self, name: str) -> bool:
        return self._listeners[name].fits(self._link_named(name))

    def _extra_socket(self, name: str) -> ExtraSocket:
        """Return what an interface needs besides ARP. An owner at rest forwards the traffic, so it must have no tap."""
        awaited = self._awaited[name]
        probes = [probe for of_address in awaited.values() for probe in of_address]
        has_ipv6 = any(ip.version == 6 for ip in awaited)
        has_virtual_mac = any(probe.virtual_mac and probe.role.mine for probe in probes)

        # These conclude something from silence. A reverse-path filter in the firewall could hide their replies,
        # because a standby may have no route to the LAN.
        is_standby = any(not probe.role.mine for probe in probes)
        is_probing = any((name, ip) in self._records for ip in awaited)
        is_surveying = name in self._subscribers
        if has_ipv6:
            if has_virtual_mac and is_ipv6_disabled(self._listeners[name].link.name):  # only the macvlan has IPv6
                return ExtraSocket.TAP
            return ExtraSocket.TAP if is_standby or is_probing or is_surveying else ExtraSocket.ICMPV6
        return ExtraSocket.TAP if is_surveying and has_virtual_mac else ExtraSocket.NONE

    def _listen_on(self, name: str, ips: Collection[IpAddress]) -> None:
        """Open or adjust the sockets of an interface, unless it is missing. Raises OSError."""
        if name not in self._listeners:
            link = self._link_named(name)
            if link is None:
                return
            self._listeners[name] = NeighborListener(link)
        listener = self._listeners[name]
        listener.want(ips)

        extra = self._extra_socket(name)
        if extra is not listener.extra:
            self._stop_reading(name)
            listener.use(extra)
        if name not in self._readers:
            read = functools.partial(self.receive, name)
            self._readers[name] = [BatchingReader(descriptor, read) for descriptor in listener.filenos()]

    def _stop_reading(self, name: str) -> None:
        for reader in self._readers.pop(name, ()):
            reader.close()

    def _stop_listening(self, name: str) -> None:
        self._stop_reading(name)
        self._listeners.pop(name).close()

    def receive(self, name: str) -> bool:
        """Process the replies on an interface. Returns whether more are waiting."""
        listener = self._listeners.get(name)
        if listener is None:
            return False
        subscriber = self._subscribers.get(name)
        for reply in listener.receive():
            if subscriber is not None and reply.ip in subscriber.hosts:
                subscriber.on_reply(reply)
            if (record := self._records.get((name, reply.ip))) is not None:
                record.add(reply.mac)
            for probe in self._awaited[name].get(reply.ip, ()):
                if probe.cluster.probes.get(probe.address) is probe:  # the listener may not be updated yet
                    self._on_reply(probe, reply, listener.link)
        return listener.has_backlog
