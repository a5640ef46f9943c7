"""Add, renew and remove the shared addresses that the core holds, in one worker thread for all clusters.

Netlink calls may wait for locks that other processes hold, so they must not run in the event loop. The newest Hold of a
cluster replaces the previous one, and includes renewals that were not yet written. The core's gate must permit each
addition and renewal before the call, and again after a slow call. `check` restores addresses that the kernel or another
program removed, with no more than the rest of their lifetime.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import threading
from collections.abc import Callable, Collection, Mapping, Sequence

from vyos_agent.core.events import Held
from vyos_agent.edge.kernel import address_diff
from vyos_agent.edge.kernel.address_diff import SLIP_MS, Grant, Placing, Seen, granted
from vyos_agent.edge.kernel.kube_proxy import without_harmless_copies
from vyos_agent.edge.kernel.rtnetlink import Entry, Kernel, Put
from vyos_agent.edge.process import realtime
from vyos_agent.edge.process.clock import now
from vyos_agent.edge.process.prepared_release import PreparedRelease
from vyos_agent.guardian import GONE
from vyos_api.node_config import Address
from vyos_api.runtime.log_format import About

logger = logging.getLogger(__name__)

STOP_S = 2.0
"""How long `stop` waits for the thread, which the kernel may block."""


class Slot:
    """The addresses of one cluster."""

    def __init__(
        self,
        name: str,
        scope: frozenset[Address],
        gate: Callable[[int], bool],
        answer: Callable[[Held], None],
        release: PreparedRelease,
    ) -> None:
        self.name = name
        self.gate = gate
        self.answer = answer
        self.release = release
        """Always contains all addresses that the kernel may have."""
        # Protected by the keeper's lock:
        self.scope = scope
        self.wanted: Mapping[Address, Grant] | None = None
        self.level = 0
        """Increases when the set of wanted addresses changes. Answers for an older level are not delivered."""
        self.verify = True
        """Read the kernel's addresses before the next change, because the known ones may be out of date."""
        self.renewed = False
        """Whether all lifetimes of the last Hold were written."""
        self.closed = False
        self.indexes: frozenset[int] = frozenset()
        """Interfaces that have the cluster's addresses."""
        # Used by the event loop only:
        self.reported: Held | None = None
        self.first = True
        self.last_hold: tuple[Mapping[Address, int], int] | None = None
        """The lifetimes and the time of the last Hold that was passed to the worker."""
        # Used by the worker thread only:
        self.placed: dict[Address, Entry] = {}
        self.own: set[Entry] = set()
        self.waiting: set[Entry] = set()
        """Addresses with their former prefix, broadcast or interface, kept until the new form is added."""
        self.answered: int | None = None
        """The level of the last answer, if the kernel had exactly the wanted addresses."""


class AddressKeeper(threading.Thread):
    """The worker thread. The event loop calls its public methods, except `run`. They return immediately."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        *,
        on_crash: Callable[[Exception], None],
        make: Callable[[], Kernel] = Kernel,
        clock: Callable[[], int] = now,
    ) -> None:
        super().__init__(name="addresses", daemon=True)
        self._loop = loop
        self._on_crash = on_crash
        self._make = make
        self._clock = clock
        self._ready = threading.Condition()
        self._slots: list[Slot] = []
        self._dirty: dict[Slot, None] = {}
        self._stopping = False
        self.port = 0
        """The port ID in netlink events that this thread caused."""

    # -- called by the event loop

    def open(self, slot: Slot) -> None:
        """Register a cluster. Its first `hold` removes unwanted addresses that a previous run of the daemon left."""
        with self._ready:
            self._slots.append(slot)

    def rescope(self, slot: Slot, scope: frozenset[Address]) -> None:
        """Set the addresses that the cluster's configuration names."""
        with self._ready:
            slot.scope, slot.verify = scope, True

    def hold(self, slot: Slot, lifetimes_ms: Mapping[Address, int], at_ms: int, *, gap_ms: int = 0) -> None:
        """Carry out a Hold. The slot's `answer` is called in the event loop if the result has changed.

        A Hold that only repeats the last one within `gap_ms` is skipped (`address_diff.renewal_gap_ms`).
        """
        with self._ready:
            if slot.last_hold is not None and slot.renewed and not slot.verify:
                last_ms, last_at_ms = slot.last_hold
                if at_ms - last_at_ms < gap_ms and lifetimes_ms == last_ms:
                    return
            slot.last_hold, slot.renewed = (lifetimes_ms, at_ms), False
            old = slot.wanted or {}
            same = old.keys() == lifetimes_ms.keys()
            forms = {} if same else {vip.scoped: grant for vip, grant in old.items()}
            wanted = {
                vip: granted(old.get(vip) or forms.get(vip.scoped), life_ms, at_ms)
                for vip, life_ms in lifetimes_ms.items()
            }
            if slot.wanted is None or not same:
                slot.level += 1
                slot.reported = None
            slot.wanted = wanted
            self._wake(slot)

    def check(self, index: int | None) -> None:
        """Restore missing addresses, after one was removed from this interface (None: from any)."""
        with self._ready:
            for slot in self._slots:
                # An address that could not be removed is not wanted, but the core waits for its end.
                if (slot.wanted or slot.indexes) and (index is None or index in slot.indexes):
                    slot.verify = True
                    self._wake(slot)

    def close(self, slot: Slot) -> None:
        """Remove the cluster and all its addresses. `answer` is no longer called."""
        with self._ready:
            self._slots.remove(slot)
            slot.closed = slot.verify = True
            slot.wanted = {}
            self._wake(slot)

    def stop(self) -> None:
        """End the thread after its pending work, and wait at most STOP_S for that."""
        with self._ready:
            self._stopping = True
            self._ready.notify()
        self.join(STOP_S)

    def _wake(self, slot: Slot) -> None:
        self._dirty[slot] = None
        self._ready.notify()

    # -- in the worker thread

    def run(self) -> None:
        """Process clusters until `stop` is called and no work is pending."""
        realtime.use_worker_priority()
        try:
            kernel = self._make()
            self.port = kernel.port
            with contextlib.closing(kernel):
                while (slot := self._next()) is not None:
                    self._serve(kernel, slot)
        except Exception as error:
            # Without this thread no address is renewed or removed, while the event loop would continue to claim groups.
            self._call_in_loop(self._on_crash, error)

    def _next(self) -> Slot | None:
        with self._ready:
            while not self._dirty:
                if self._stopping:
                    return None
                self._ready.wait()
            slot = next(iter(self._dirty))
            del self._dirty[slot]
            return slot

    def _serve(self, kernel: Kernel, slot: Slot) -> None:
        with self._ready:
            wanted, scope, level, verify = slot.wanted, slot.scope, slot.level, slot.verify
            slot.verify = slot.renewed = False
        if wanted is None:
            return
        renews = slot.answered == level and not verify
        try:
            failed = self._write(kernel, slot, wanted, {}, {}) if renews else self._apply(kernel, slot, wanted, scope)
        except OSError as error:
            About(logger, slot.name).error("cannot read addresses from the kernel: %s", error.strerror)
            failed = dict.fromkeys(wanted, error.strerror or str(error))
            self._doubt(slot)
        complete = not failed and len(slot.placed) == len(wanted)
        slot.answered = level if complete else None
        if renews and complete:
            return  # the last answer is still true
        failed = {vip: text for vip, text in failed.items() if wanted[vip].life_ms}  # the others were only looked up
        slot.own = {dataclasses.replace(e, marked=True) for e in (*slot.placed.values(), *slot.waiting)}
        slot.release.cover(slot.own)
        with self._ready:
            slot.indexes = frozenset(e.index for e in slot.placed.values())
        left_ms = {vip: entry.left_s * 1000 for vip, entry in slot.placed.items() if entry.marked and entry.left_s}
        self._call_in_loop(self._deliver, slot, level, Held(frozenset(slot.placed), failed, left_ms))

    def _apply(
        self, kernel: Kernel, slot: Slot, wanted: Mapping[Address, Grant], scope: frozenset[Address]
    ) -> dict[Address, str]:
        """Make the kernel's addresses match the wanted ones. Returns the errors by address."""
        found = self._compare(kernel, slot, wanted, scope)
        for index in found.promote:
            self._promote(kernel, slot, found, index)
        replaced = {vip: olds for vip, olds in found.replaced.items() if wanted[vip].life_ms}
        swept = [old for vip, olds in found.replaced.items() if vip not in replaced for old in olds]
        self._remove(kernel, slot, [*found.surplus, *swept])
        slot.placed = dict(found.there)
        slot.waiting = {old for olds in replaced.values() for old in olds}
        return found.failed | self._write(kernel, slot, wanted, found.absent, replaced)

    def _compare(
        self, kernel: Kernel, slot: Slot, wanted: Mapping[Address, Grant], scope: frozenset[Address]
    ) -> Placing:
        names = {v.interface for v in (*wanted, *scope, *slot.placed) if v.interface is not None}
        links = {name: kernel.link(name) for name in names}
        indexes = {link.index for link in links.values() if link is not None} | {e.index for e in slot.own}
        found = address_diff.place(wanted, scope, slot.own, Seen(links, {i: kernel.addresses(i) for i in indexes}))
        local = [v for v in found.absent if v.scoped == v.address and kernel.is_local(v.address)]
        existing = without_harmless_copies(kernel.addresses()) if local else []
        for vip in local:
            ours = {*found.surplus, *found.replaced.get(vip, ())}
            if any(e.address == vip.address and e not in ours for e in existing):
                found.failed[vip] = f"this node has {vip.address} already, on another interface: remove it there"
                del found.absent[vip]
        return found

    def _promote(self, kernel: Kernel, slot: Slot, found: Placing, index: int) -> None:
        try:
            kernel.promote(index)
        except OSError as error:
            text = "cannot set promote_secondaries (%s): adding addresses without their subnet"
            About(logger, slot.name).warning(text, error.strerror)
            alone = {v: address_diff.alone(e) for v, e in found.absent.items() if e.index == index}
            found.absent.update(alone)

    def _remove(self, kernel: Kernel, slot: Slot, entries: Sequence[Entry]) -> None:
        for entry, refusal in zip(entries, kernel.remove(entries), strict=True):
            if refusal is None:
                About(logger, slot.name).info("removed %s/%d", entry.address, entry.prefix)
            elif refusal.errno not in GONE:
                About(logger, slot.name).error("cannot remove %s/%d: %s", entry.address, entry.prefix, refusal.strerror)

    def _write(
        self,
        kernel: Kernel,
        slot: Slot,
        wanted: Mapping[Address, Grant],
        absent: Mapping[Address, Entry],
        replaced: Mapping[Address, Sequence[Entry]],
    ) -> dict[Address, str]:
        """Add absent addresses and renew due ones, if the gate permits. Then remove the former forms in `replaced`."""
        at_ms, releases = self._clock(), slot.release.count
        todo: dict[Address, Put] = {}
        for vip, grant in wanted.items():
            new = vip in absent
            entry, life_s = absent[vip] if new else slot.placed.get(vip), grant.seconds(at_ms)
            if entry is not None and life_s and (grant.due or new):
                todo[vip] = address_diff.put(vip, entry, life_s, new=new)
        if not todo or not slot.gate(at_ms):
            return {}
        slot.release.cover({put.entry for put in todo.values()}, more=True)
        failed: dict[Address, str] = {}
        successors = {old: todo[vip].entry for vip, olds in replaced.items() if vip in todo for old in olds}
        former = set(successors)
        blocking = {old for old, entry in successors.items() if address_diff.blocks(old, entry)}
        stand_ins = self._make_room(kernel, slot, todo, blocking) if blocking else []
        for (vip, put), refusal in zip(todo.items(), kernel.put(list(todo.values())), strict=True):
            if refusal is not None:
                slot.placed.pop(vip, None)
                failed[vip] = refusal.strerror or str(refusal)
                continue
            if put.new:
                slot.placed[vip] = put.entry
                text = "added %s/%d to %s for %d s"
                About(logger, slot.name).info(text, vip.address, put.entry.prefix, vip.interface, put.life_s)
        if former:
            self._remove(kernel, slot, [*(former - blocking), *stand_ins])
            slot.waiting -= former
        after_ms = self._clock()
        late = after_ms - at_ms > SLIP_MS or slot.release.count != releases
        if late and not slot.gate(after_ms):
            About(logger, slot.name).warning(
                "netlink took %d ms, and this node may no longer hold the addresses", after_ms - at_ms
            )
            kernel.remove([put.entry for put in todo.values()])
            slot.placed = {v: e for v, e in slot.placed.items() if v not in todo}
        if failed or len(slot.placed) < len(wanted):
            self._doubt(slot)
        self._written(slot, wanted, todo)
        return failed

    def _make_room(
        self, kernel: Kernel, slot: Slot, todo: Mapping[Address, Put], blocking: Collection[Entry]
    ) -> list[Entry]:
        """Remove former forms that prevent the addition of new ones. Returns the temporary addresses that replace them.

        The kernel does not accept an IPv4 address twice with the same prefix, so a change of its broadcast address
        needs a temporary address with another prefix. An IPv6 address can have only one prefix: there, the address is
        missing for a millisecond.
        """
        blocked = {old.address for old in blocking if old.ip.version == 4 and old != address_diff.alone(old)}
        stand_ins = [
            Put(address_diff.alone(p.entry), p.life_s, new=True) for v, p in todo.items() if v.address in blocked
        ]
        if stand_ins:
            slot.release.cover({put.entry for put in stand_ins}, more=True)
            kernel.put(stand_ins)
        self._remove(kernel, slot, list(blocking))
        return [put.entry for put in stand_ins]

    def _doubt(self, slot: Slot) -> None:
        """Let the next change begin by reading the kernel's addresses."""
        with self._ready:
            slot.verify = True

    def _written(self, slot: Slot, wanted: Mapping[Address, Grant], todo: Mapping[Address, Put]) -> None:
        with self._ready:
            slot.renewed = slot.wanted is wanted and len(todo) == len(wanted)
            if slot.wanted is not None:
                slot.wanted = {
                    v: g.written() if v in todo and g is wanted.get(v) else g for v, g in slot.wanted.items()
                }

    def _call_in_loop(self, what: Callable[..., None], *args: object) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(what, *args)

    def _deliver(self, slot: Slot, level: int, held: Held) -> None:
        if slot.closed or level != slot.level:
            return
        if not slot.first:  # lifetimes left by a previous run matter in the first answer only
            held = dataclasses.replace(held, left_ms={})
            if held == slot.reported:
                return
        slot.first = False
        for vip, text in held.failed.items():
            if slot.reported is None or slot.reported.failed.get(vip) != text:
                About(logger, slot.name).warning("cannot hold %s: %s", vip.text, text)
        slot.reported = held
        slot.answer(held)
