"""Fakes: a kernel in memory, and a clock that the test sets."""

from __future__ import annotations

import dataclasses
import errno
import threading
from collections.abc import Callable, Sequence

from vyos_agent.daemon.kernel.rtnetlink import Egress, KernelAddress, Link, Put

ETH0 = Link(2, "eth0", b"\x02\x00\x00\x00\x00\x01", 1, up=True, promotes=True)


class Clock:
    def __init__(self) -> None:
        self.ms = 1_000_000

    def __call__(self) -> int:
        return self.ms


class FakeKernel:
    """Interfaces and addresses in memory. It can refuse calls, delay them, and return unusual answers."""

    port = 77

    def __init__(self) -> None:
        self.links: dict[str, Link] = {"eth0": ETH0}
        self.held: dict[KernelAddress, int] = {}
        self.puts: list[list[Put]] = []
        self.removed: list[KernelAddress] = []
        self.refuses: dict[str, int] = {}
        self.before_put: Callable[[], None] = lambda: None
        self.broken = False
        self.idle = threading.Event()

    def close(self) -> None:
        pass

    def link(self, name: str) -> Link | None:
        if self.broken:
            raise OSError(errno.ENOBUFS, "no room")
        return self.links.get(name)

    def addresses(self, index: int = 0, **filters: object) -> list[KernelAddress]:
        return [e for e in self.held if index in (0, e.index)]

    def route(self, address: str) -> Egress | None:
        return next((Egress(local=True, index=1) for e in self.held if e.address == address), None)

    def put(self, puts: Sequence[Put]) -> list[OSError | None]:
        self.before_put()
        self.puts.append(list(puts))
        answers: list[OSError | None] = []
        for put in puts:
            number = self.refuses.get(put.entry.address, 0)
            if put.new and put.entry in self.held:
                number = errno.EEXIST
            if not number:
                self.held.pop(put.entry, None)  # entries that compare equal may have different broadcast addresses
                self.held[dataclasses.replace(put.entry, broadcast=put.broadcast, deprecated=put.deprecated)] = (
                    put.life_s
                )
            answers.append(OSError(number, "refused here") if number else None)
        return answers

    def remove(self, entries: Sequence[KernelAddress]) -> list[OSError | None]:
        answers: list[OSError | None] = []
        for entry in entries:
            there = self.held.pop(entry, None)
            self.removed.append(entry)
            answers.append(None if there is not None else OSError(errno.EADDRNOTAVAIL, "not there"))
        return answers

    def promote(self, index: int) -> None:
        self.links = {
            n: dataclasses.replace(k, promotes=True) if k.index == index else k for n, k in self.links.items()
        }
