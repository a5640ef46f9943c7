"""Record which routers hold an address, and what the status says meanwhile.

`Holders` reads RTM_NEWADDR and RTM_DELADDR in each router's namespace. A router that is switched off holds nothing from
then on.
"""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from testbed.api import Testbed
from testbed.apiserver import CLUSTERS
from testbed.instruments.sockets import RTM_NEWADDR, address_messages, be_prompt
from testbed.layout import NODES
from testbed.machines import daemons
from testbed.product import Product
from testbed.shell import TestbedError

RTMGRP_ADDRESSES = 0x10 | 0x100
"""RTMGRP_IPV4_IFADDR and RTMGRP_IPV6_IFADDR of linux/rtnetlink.h."""


@contextlib.contextmanager
def stays_available(product: Product, name: str) -> Iterator[None]:
    """Fail if Available is not True in any version of a cluster during the `with` block.

    The watch is replayed at the end, so the API server must not restart meanwhile.
    """
    before = product.testbed.read(CLUSTERS)
    yield
    events = product.testbed.api.changes(CLUSTERS, before["metadata"]["resourceVersion"])
    versions = [*before["items"], *(event["object"] for event in events)]
    statuses = [version["status"] for version in versions if version["metadata"]["name"] == name]
    assert statuses, f"there is no cluster {name}"
    for status in statuses:
        (available,) = (condition for condition in status["conditions"] if condition["type"] == "Available")
        assert available["status"] == "True", f"{available}\n{status.get('groups')}\n{status.get('nodes')}"


@dataclass(frozen=True)
class Change:
    """An address was added to a router, or removed from it."""

    at_s: float
    node: str
    came: bool


@dataclass
class Watched:
    """One address: the routers that held it at the beginning, and all changes since."""

    first: frozenset[str]
    since_s: float
    changes: list[Change] = field(default_factory=list)

    def spans(self) -> list[tuple[float, float, frozenset[str]]]:
        """Return (from, to, holders) in order of time."""
        held, at_s = self.first, self.since_s
        spans = []
        for change in sorted(self.changes, key=lambda c: c.at_s):
            spans.append((at_s, change.at_s, held))
            held = held | {change.node} if change.came else held - {change.node}
            at_s = change.at_s
        spans.append((at_s, time.monotonic(), held))
        return spans


class Holders:
    """Watch addresses on all routers while the context is active."""

    def __init__(self, testbed: Testbed) -> None:
        self._testbed = testbed
        self._watched: dict[str, Watched] = {}
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._listen, args=(node,), daemon=True) for node in NODES]
        for thread in self._threads:
            thread.start()

    def watch(self, address: str) -> None:
        """Start to watch an address, written without its prefix."""
        self._watched[address] = Watched(frozenset(self._testbed.holders(address)), time.monotonic())

    def overlap_ms(self, address: str) -> int:
        """Return for how many milliseconds more than one router held the address."""
        return self._total(address, 2, 99)

    def without_holder_ms(self, address: str) -> int:
        """Return for how many milliseconds no router held the address."""
        return self._total(address, 0, 0)

    def added_s(self, address: str, node: str) -> float:
        """Return when the address was last added to the router, as time.monotonic."""
        return max(c.at_s for c in self._watched[address].changes if c.node == node and c.came)

    def removed_s(self, address: str, node: str) -> float:
        """Return when the address was last removed from the router, as time.monotonic."""
        return max(c.at_s for c in self._watched[address].changes if c.node == node and not c.came)

    def history(self, address: str) -> list[str]:
        """Return the holders and times in milliseconds since the beginning, for the message of a failed assertion."""
        watched = self._watched[address]
        return [
            f"{round((begin - watched.since_s) * 1000)} ms: {','.join(sorted(held)) or '-'}"
            for begin, _, held in watched.spans()
        ]

    def stop(self) -> None:
        """Stop watching."""
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _total(self, address: str, least: int, most: int) -> int:
        spans = self._watched[address].spans()
        return round(sum(end - begin for begin, end, held in spans if least <= len(held) <= most) * 1000)

    def _listen(self, node: str) -> None:
        """Watch one router. After a reboot, its network namespace is new, so the socket is opened again."""
        be_prompt()
        while not self._stop.is_set():
            try:
                sock = self._testbed.socket(node, socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
            except (TestbedError, OSError):
                self._record_all(node, off=True)
                self._stop.wait(0.1)
                continue
            with contextlib.closing(sock):
                sock.bind((0, RTMGRP_ADDRESSES))
                sock.settimeout(0.1)
                self._record_all(node, off=False)
                while not self._stop.is_set() and self._on(node):
                    with contextlib.suppress(TimeoutError):
                        self._take(node, sock.recv(65536))
            self._record_all(node, off=True)

    def _on(self, node: str) -> bool:
        """Return whether the router has power. Without power, all its addresses are gone at once."""
        return daemons.alive(f"power-{node}")

    def _record_all(self, node: str, *, off: bool) -> None:
        for address, watched in self._watched.items():
            held = watched.spans()[-1][2]
            has = not off and node in self._testbed.holders(address)
            if has != (node in held):
                watched.changes.append(Change(time.monotonic(), node, has))

    def _take(self, node: str, data: bytes) -> None:
        now = time.monotonic()
        for kind, address in address_messages(data):
            watched = self._watched.get(address)
            came = kind == RTM_NEWADDR
            if watched is not None and (node in watched.spans()[-1][2]) != came:  # otherwise it is a renewal
                watched.changes.append(Change(now, node, came))
