"""Run an address worker, and record its results."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Callable, Mapping

from daemon.support.fakes import Clock
from testbed.lan.waiting import TIMEOUT_S
from vyos_agent.core.events import Held
from vyos_agent.daemon.kernel.addresses.address_worker import AddressScope, AddressWorker
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.guardian.plan import ReleasePlans
from vyos_api.agent.node_config import Address

SHARED = Address("192.168.0.123", 24, "eth0")
OTHER = Address("192.168.0.124", 24, "eth0")
V6 = Address("fd00::123", 64, "eth0")


class Desk:
    """A running address worker, and the answers that it gave."""

    def __init__(self, make: Callable[[], object], clock: Callable[[], int] | None = None) -> None:
        self.has_authority = True
        self.authority_checks: list[int] = []
        self.answers: list[Held] = []
        self.crashes: list[Exception] = []
        self.plans = ReleasePlans()
        self.release = PreparedRelease(self.plans, "edge")
        self.clock = clock or Clock()
        self.worker = AddressWorker(
            asyncio.get_running_loop(),
            on_crash=self.crashes.append,
            make=make,  # type: ignore[arg-type]  # a fake kernel is no subclass of Kernel
            clock=self.clock,
        )
        self.slot = self.open("edge", SHARED, OTHER, V6)
        self.worker.start()

    def open(self, name: str, *scope: Address) -> AddressScope:
        slot = AddressScope(name, frozenset(scope), self.gate, self.answers.append, self.release)
        self.worker.open(slot)
        return slot

    def gate(self, at_ms: int) -> bool:
        self.authority_checks.append(at_ms)
        return self.has_authority

    def hold(self, lifetimes: Mapping[Address, int], slot: AddressScope | None = None) -> None:
        self.worker.hold(slot or self.slot, lifetimes, self.clock())

    def advance(self, by_ms: int) -> None:
        assert isinstance(self.clock, Clock)
        self.clock.ms += by_ms

    async def idle(self) -> Held | None:
        """Wait until the worker has nothing left to do, and return its newest answer without `added`."""
        await self._pending_passes()
        await self._pending_passes()  # the result of an addition requests another pass
        return dataclasses.replace(self.answers[-1], added=frozenset()) if self.answers else None

    async def _pending_passes(self) -> None:
        done = asyncio.Event()
        unused = PreparedRelease(ReleasePlans(), "")
        probe = AddressScope("probe", frozenset(), lambda _: True, lambda _: done.set(), unused)
        self.worker.open(probe)
        with self.worker._lock:  # noqa: SLF001 (an urgent pass would overtake those that `check` has requested)
            self.worker.hold(probe, {}, 0)
            self.worker._dirty[probe] = False  # noqa: SLF001
        await asyncio.wait_for(done.wait(), TIMEOUT_S)
        self.worker.close(probe)

    async def held(self, lifetimes: Mapping[Address, int]) -> Held | None:
        self.hold(lifetimes)
        return await self.idle()


@contextlib.asynccontextmanager
async def at_work(make: Callable[[], object], clock: Callable[[], int] | None = None) -> AsyncIterator[Desk]:
    desk = Desk(make, clock)
    try:
        yield desk
    finally:
        await asyncio.to_thread(desk.worker.stop)
        assert not desk.worker.is_alive()
        assert desk.crashes == []
