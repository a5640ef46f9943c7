"""Record which routers hold which addresses, from the netlink events of their kernels."""

import abc
import itertools
import select
import socket
import threading
import time
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pyroute2.netlink.rtnl import RTM_NEWADDR, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg

from testbed import netns
from testbed.instruments.sockets import be_prompt
from vyos_agent.daemon.kernel.rtnetlink import MARK
from vyos_agent.netlink import socket_buffers
from vyos_agent.netlink.netlink_socket import RECEIVE_BYTES, decoded, split


class AddressEvent(NamedTuple):
    router: str
    interface_index: int
    address: str
    prefix: int
    added: bool
    by_daemon: bool


class AddressListener(threading.Thread, abc.ABC):
    """A thread that reads the address events of several routers."""

    def __init__(self, places: Mapping[str, str | None]) -> None:
        """`places` has the namespace of each router. None stands for that of the calling thread."""
        super().__init__(daemon=True)
        self._sockets = {
            _address_events() if place is None else netns.within(place, _address_events): name
            for name, place in places.items()
        }
        self._stopping = threading.Event()

    @abc.abstractmethod
    def record(self, events: Iterator[AddressEvent]) -> None:
        """Record all queued events with one time. With a time for each, a move could seem to have two holders."""

    def run(self) -> None:
        be_prompt()
        while not self._stopping.is_set():
            if select.select(list(self._sockets), [], [], 0.1)[0]:
                self.record(self._queued())

    def stop(self) -> None:
        """Record the remaining events, and end. A second call does nothing."""
        if self._stopping.is_set():
            return
        self._stopping.set()
        self.join()
        self.record(self._queued())
        for sock in self._sockets:
            sock.close()

    def _queued(self) -> Iterator[AddressEvent]:
        while ready := select.select(list(self._sockets), [], [], 0)[0]:
            for message in split(ready[0].recv(RECEIVE_BYTES)):
                with decoded(ifaddrmsg(), message.data) as event:
                    router, address = (
                        self._sockets[ready[0]],
                        event.get_attr("IFA_LOCAL") or event.get_attr("IFA_ADDRESS"),
                    )
                    added, by_daemon = message.kind == RTM_NEWADDR, event.get_attr("IFA_PROTO") == MARK
                    yield AddressEvent(router, event["index"], address, event["prefixlen"], added, by_daemon)


class Watcher(AddressListener):
    """The history of the holders of each address that a daemon has added."""

    def __init__(self, places: Mapping[str, str]) -> None:
        super().__init__(places)
        self._held: set[tuple[str, int, str, int]] = set()
        """The shared addresses as (router, interface, address, prefix length)."""
        self.spans: dict[str, list[tuple[float, frozenset[str]]]] = {}
        """By address: (time, holders) for each change of holders."""
        self.additions: list[AddressEvent] = []
        """The events in which a router got an address. Unlike `spans`, they include a holder for an instant."""
        self.sees_all_programs = False
        """Whether addresses that no daemon has added count too, such as those of keepalived."""

    def record(self, events: Iterator[AddressEvent]) -> None:
        now_s = time.monotonic()
        shared = [event for event in events if event.by_daemon or self.sees_all_programs]
        for event in shared:
            if event.added and event[:4] not in self._held:  # a renewal is no addition
                self.additions.append(event)
            (self._held.add if event.added else self._held.discard)(event[:4])
        for address in {event.address for event in shared}:
            holders = frozenset(name for name, _, held, _ in self._held if held == address)
            spans = self.spans.setdefault(address, [(0.0, frozenset())])
            if spans[-1][1] != holders:
                spans.append((now_s, holders))

    def holders(self, address: str) -> frozenset[str]:
        return self.spans.get(address, [(0.0, frozenset())])[-1][1]

    def changes(self) -> int:
        """Return how often the holders of any address have changed."""
        return sum(len(spans) for spans in list(self.spans.values()))

    def most(self, address: str, since: float) -> int:
        """Return the largest number of routers that held the address at the same time."""
        spans = self.spans[address]
        return max(len(names) for i, (_, names) in enumerate(spans) if i + 1 == len(spans) or spans[i + 1][0] > since)

    def without_holder_s(self, address: str, since: float) -> float:
        """Return for how many seconds no router held the address."""
        spans = [*self.spans[address], (time.monotonic(), frozenset({"end"}))]
        pairs = itertools.pairwise(spans)
        return sum(max(0.0, end - max(begin, since)) for (begin, names), (end, _) in pairs if not names)


def _address_events() -> socket.socket:
    """Return a socket that receives each change of an address in this namespace."""
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE)
    socket_buffers.set_size(events, socket_buffers.RECEIVE, 8 << 20)  # the default holds fewer than 200 events
    events.bind((0, RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
    return events
