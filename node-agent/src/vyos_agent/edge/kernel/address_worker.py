"""Add, renew and remove the shared addresses that the core holds, in one worker thread for all clusters.

Netlink calls may wait for locks that other processes hold, so they must not run in the event loop. The newest Hold of a
cluster replaces the previous one, and includes renewals that were not yet written. The core's gate must permit each
addition and renewal before the call, and again after a slow call. `check` restores addresses that the kernel or another
program removed, with no more than the rest of their lifetime.

At rest, each Hold repeats the previous one. The requests that were written for it are then sent again, in one batch for
all clusters.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import queue
import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from vyos_agent.core.events import Held
from vyos_agent.edge.kernel import address_diff
from vyos_agent.edge.kernel.address_diff import SLIP_MS, Grant, Placing, Seen, granted
from vyos_agent.edge.kernel.kube_proxy import without_harmless_copies
from vyos_agent.edge.kernel.netlink_socket import BATCH_MAX
from vyos_agent.edge.kernel.prepared_release import PreparedRelease
from vyos_agent.edge.kernel.rtnetlink import Entry, Kernel, Put
from vyos_agent.edge.process import realtime
from vyos_agent.edge.process.clock import now
from vyos_agent.guardian.process import GONE
from vyos_api.node_config import Address
from vyos_api.runtime.log_format import About

logger = logging.getLogger(__name__)

STOP_S = 2.0
"""How long `stop` waits for the thread, which the kernel may block."""
LAST_SECOND_MS = 500
"""What is assumed to remain of a lifetime in its last second, which the kernel does not resolve. Otherwise, addresses
with a lifetime of 1 s could never be adopted. The core decides 0.4 s before the end ([ADOPT-3]), so after 0.1 s."""
GATHER_S = 0.015
"""How long a renewal at rest waits for those of other clusters: a batch of the timer wheel, and far below SLIP_MS."""


class AddressScope:
    """The addresses of one cluster."""

    def __init__(
        self,
        name: str,
        named: frozenset[Address],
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
        self.named = named
        self.wanted: Mapping[Address, Grant] | None = None
        self.level = 0
        """Increases when the set of wanted addresses changes. Answers for an older level are not delivered."""
        self.verify = True
        """Read the kernel's addresses before the next change, because the known ones may be out of date."""
        self.lifetimes_ms: Mapping[Address, int] = {}
        self.hold_ms = 0
        """The lifetimes and the time of the last Hold that was passed to the worker."""
        self.renewals: Sequence[Put] = ()
        """At rest: the requests that repeat that Hold. The times in `wanted` are then not updated."""
        self.renewing = False
        """Whether the worker is sending `renewals`, so that their result is not known yet."""
        self.closed = False
        self.indexes: frozenset[int] = frozenset()
        """Interfaces that have the cluster's addresses."""
        # Used by the event loop only:
        self.reported: Held | None = None
        self.first = True
        # Used by the worker thread only:
        self.placed: dict[Address, Entry] = {}
        self.own: set[Entry] = set()
        self.waiting: set[Entry] = set()
        """Addresses that the kernel still has, and that the guardian must remove: those whose renewal was refused, and
        former forms (prefix, broadcast or interface), which are kept until the new form is added."""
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
        self._lock = threading.RLock()
        self._wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._scopes: list[AddressScope] = []
        self._dirty: dict[AddressScope, None] = {}
        self._repeated: dict[AddressScope, None] = {}
        """Clusters at rest whose `renewals` are due."""
        self._stopping = False
        self.port = 0
        """The port ID in netlink events that this thread caused."""

    # -- called by the event loop

    def open(self, scope: AddressScope) -> None:
        """Register a cluster. Its first `hold` removes unwanted addresses that a previous run of the daemon left."""
        with self._lock:
            self._scopes.append(scope)

    def rescope(self, scope: AddressScope, named: frozenset[Address]) -> None:
        """Set the addresses that the cluster's configuration names."""
        with self._lock:
            self._end_rest(scope)
            scope.named, scope.verify = named, True

    def hold(self, scope: AddressScope, lifetimes_ms: Mapping[Address, int], at_ms: int) -> None:
        """Carry out a Hold. The cluster's `answer` is called in the event loop if the result has changed."""
        with self._lock:
            if scope.renewals and lifetimes_ms == scope.lifetimes_ms:
                self._queue_renewal(scope, at_ms)
                return
            self._end_rest(scope)
            scope.lifetimes_ms, scope.hold_ms = lifetimes_ms, at_ms
            old = scope.wanted or {}
            same = old.keys() == lifetimes_ms.keys()
            forms = {} if same else {address.scoped: grant for address, grant in old.items()}
            wanted = {
                address: granted(old.get(address) or forms.get(address.scoped), life_ms, at_ms)
                for address, life_ms in lifetimes_ms.items()
            }
            if scope.wanted is None or not same:
                scope.level += 1
                scope.reported = None
            scope.wanted = wanted
            self._wake(scope)

    def check(self, index: int | None) -> None:
        """Restore missing addresses, after one was removed from this interface (None: from any)."""
        with self._lock:
            for scope in self._scopes:
                # An address that could not be removed is not wanted, but the core waits for its end.
                if (scope.wanted or scope.indexes) and (index is None or index in scope.indexes):
                    self._end_rest(scope)
                    scope.verify = True
                    self._wake(scope)

    def close(self, scope: AddressScope, *, keep: bool = False) -> None:
        """Remove the cluster, and all its addresses unless `keep`. `answer` is no longer called."""
        with self._lock:
            self._scopes.remove(scope)
            self._end_rest(scope)
            scope.closed = scope.verify = True
            scope.wanted = None if keep else {}
            self._wake(scope)

    def stop(self) -> None:
        """End the thread after its pending work, and wait at most STOP_S for that."""
        with self._lock:
            self._stopping = True
        self.wake_thread()
        self.join(STOP_S)

    def wake_thread(self) -> None:
        """Let the thread call `work`."""
        self._wakeups.put(None)

    def _wake(self, scope: AddressScope) -> None:
        first, self._dirty[scope] = not self._dirty, None
        if first:  # afterwards, because the thread checks for work without the lock
            self.wake_thread()

    def _queue_renewal(self, scope: AddressScope, at_ms: int) -> None:
        first = not self._repeated
        scope.hold_ms, self._repeated[scope] = at_ms, None
        if first:
            self.wake_thread()
        if len(self._scopes) > 1 and not scope.gate(at_ms + SLIP_MS):
            self.wake_thread()  # the gate closes soon, so the worker must not wait for other clusters

    def _end_rest(self, scope: AddressScope) -> None:
        """Update `wanted` to the last repeated Hold. The caller has the lock."""
        if not scope.renewals:
            return
        due = scope.renewing or scope in self._repeated
        self._repeated.pop(scope, None)
        scope.renewals = ()
        scope.wanted = {address: Grant(life_ms, scope.hold_ms, due) for address, life_ms in scope.lifetimes_ms.items()}
        if due:
            self._wake(scope)

    # -- in the worker thread

    def run(self) -> None:
        """Process clusters until `stop` is called and no work is pending."""
        realtime.use_worker_priority()
        try:
            kernel = self._make()
            self.port = kernel.port
            with contextlib.closing(kernel):
                while not self._stopping:
                    self._wait()
                    self.work(kernel)
                self.work(kernel)
        except Exception as error:
            # Without this thread no address is renewed or removed, while the event loop would continue to claim groups.
            self._call_in_loop(self._on_crash, error)

    def work(self, kernel: Kernel) -> None:
        """Carry out all pending changes and renewals. Blocks."""
        while self._dirty or self._repeated:
            self._repeat(kernel)
            if self._dirty:
                self._serve(kernel)

    def _wait(self) -> None:
        """Wait for work. After a renewal at rest, wait for those of other clusters, too, unless woken again."""
        self._wakeups.get()
        if len(self._scopes) > 1 and self._repeated and not self._dirty:
            with contextlib.suppress(queue.Empty):
                self._wakeups.get(timeout=GATHER_S)

    def _repeat(self, kernel: Kernel) -> None:
        """Renew as many clusters at rest as fit into one netlink datagram. `_serve` repeats failed renewals."""
        batch: list[tuple[AddressScope, Sequence[Put], int]] = []
        requests: list[Put] = []
        with self._lock:
            at_ms = self._clock()
            for scope in list(self._repeated):
                if requests and len(requests) + len(scope.renewals) > BATCH_MAX:
                    break  # the gates are checked again before the next datagram
                releases = scope.release.count
                if at_ms - scope.hold_ms <= SLIP_MS and scope.gate(at_ms):
                    del self._repeated[scope]
                    scope.renewing = True
                    batch.append((scope, scope.renewals, releases))
                    requests += scope.renewals
                else:
                    self._end_rest(scope)
        if not batch:
            return
        try:
            refused = any(kernel.put(requests))
        except OSError:
            refused = True
        for scope, puts, releases in batch:
            try:
                undone = self._undo_if_late(kernel, scope, puts, at_ms, releases)
            except OSError:
                undone = True
            with self._lock:
                if undone or refused:
                    self._end_rest(scope)
                    scope.verify = True
                    self._wake(scope)
                scope.renewing = False

    def _undo_if_late(
        self, kernel: Kernel, scope: AddressScope, puts: Iterable[Put], at_ms: int, releases: int
    ) -> bool:
        """Remove the addresses of a call if the gate has closed during it. Returns whether it has."""
        after_ms = self._clock()
        late = after_ms - at_ms > SLIP_MS or scope.release.count != releases
        if not late or scope.gate(after_ms):
            return False
        text = "netlink took %d ms, and this node may no longer hold the addresses"
        About(logger, scope.name).warning(text, after_ms - at_ms)
        kernel.remove([put.entry for put in puts])
        return True

    def _serve(self, kernel: Kernel) -> None:
        with self._lock:
            scope = next(iter(self._dirty))
            del self._dirty[scope]
            wanted, named, level, verify = scope.wanted, scope.named, scope.level, scope.verify
            scope.verify = False
        if wanted is None:
            return
        renews = scope.answered == level and not verify
        try:
            failed = self._write(kernel, scope, wanted, {}, {}) if renews else self._apply(kernel, scope, wanted, named)
        except OSError as error:
            About(logger, scope.name).error("cannot read addresses from the kernel: %s", error.strerror)
            failed = dict.fromkeys(wanted, error.strerror or str(error))
            self._doubt(scope)
        complete = not failed and len(scope.placed) == len(wanted)
        scope.answered = level if complete else None
        if renews and complete:
            return  # the last answer is still true
        failed = {
            address: text for address, text in failed.items() if wanted[address].life_ms
        }  # the others were only looked up
        scope.own = {dataclasses.replace(e, marked=True) for e in (*scope.placed.values(), *scope.waiting)}
        scope.release.cover(scope.own)
        with self._lock:
            scope.indexes = frozenset(e.index for e in scope.placed.values())
        left_ms = {
            address: max(LAST_SECOND_MS, (entry.left_s - 1) * 1000)
            for address, entry in scope.placed.items()
            if entry.marked and entry.left_s
        }
        self._call_in_loop(self._deliver, scope, level, Held(frozenset(scope.placed), failed, left_ms))

    def _apply(
        self, kernel: Kernel, scope: AddressScope, wanted: Mapping[Address, Grant], named: frozenset[Address]
    ) -> dict[Address, str]:
        """Make the kernel's addresses match the wanted ones. Returns the errors by address."""
        found = self._compare(kernel, scope, wanted, named)
        for index in found.promote:
            self._promote(kernel, scope, found, index)
        replaced = {address: olds for address, olds in found.replaced.items() if wanted[address].life_ms}
        swept = [old for address, olds in found.replaced.items() if address not in replaced for old in olds]
        self._remove(kernel, scope, [*found.surplus, *swept])
        scope.placed = dict(found.there)
        scope.waiting = {old for olds in replaced.values() for old in olds}
        return found.failed | self._write(kernel, scope, wanted, found.absent, replaced)

    def _compare(
        self, kernel: Kernel, scope: AddressScope, wanted: Mapping[Address, Grant], named: frozenset[Address]
    ) -> Placing:
        names = {v.interface for v in (*wanted, *named, *scope.placed) if v.interface is not None}
        links = {name: kernel.link(name) for name in names}
        indexes = {link.index for link in links.values() if link is not None} | {e.index for e in scope.own}
        entries_of = functools.cache(kernel.addresses)
        found = address_diff.place(wanted, named, scope.own, Seen(links, {i: entries_of(i) for i in indexes}))
        routes = {v: route for v in found.absent if v.scoped == v.ip and (route := kernel.route(v.ip))}
        existing = without_harmless_copies(kernel.addresses()) if any(r.local for r in routes.values()) else []
        for address, route in routes.items():
            new, link = found.absent[address], links[address.interface or ""]
            others: Collection[Entry] = ()
            if route.local:
                others = existing
            elif route.index != new.index and new != address_diff.alone(new):
                others = entries_of(route.index)
            ours = {*found.surplus, *found.replaced.get(address, ())}
            others = [e for e in others if e not in ours]
            if problem := address_diff.conflict(new, others, scope.own, in_vrf=link is not None and link.in_vrf):
                found.failed[address] = problem
                del found.absent[address]
        return found

    def _promote(self, kernel: Kernel, scope: AddressScope, found: Placing, index: int) -> None:
        try:
            kernel.promote(index)
        except OSError as error:
            text = "cannot set promote_secondaries (%s): adding addresses without their subnet"
            About(logger, scope.name).warning(text, error.strerror)
            alone = {v: address_diff.alone(e) for v, e in found.absent.items() if e.index == index}
            found.absent.update(alone)

    def _remove(self, kernel: Kernel, scope: AddressScope, entries: Sequence[Entry]) -> None:
        for entry, refusal in zip(entries, kernel.remove(entries), strict=True):
            if refusal is None:
                About(logger, scope.name).info("removed %s/%d", entry.address, entry.prefix)
            elif refusal.errno not in GONE:
                About(logger, scope.name).error(
                    "cannot remove %s/%d: %s", entry.address, entry.prefix, refusal.strerror
                )

    def _write(
        self,
        kernel: Kernel,
        scope: AddressScope,
        wanted: Mapping[Address, Grant],
        absent: Mapping[Address, Entry],
        replaced: Mapping[Address, Sequence[Entry]],
    ) -> dict[Address, str]:
        """Add absent addresses and renew due ones, if the gate permits. Then remove the former forms in `replaced`."""
        at_ms, releases = self._clock(), scope.release.count
        todo: dict[Address, Put] = {}
        for address, grant in wanted.items():
            new = address in absent
            entry, life_s = absent[address] if new else scope.placed.get(address), grant.seconds(at_ms)
            if entry is not None and life_s and (grant.due or new):
                todo[address] = address_diff.put(address, entry, life_s, new=new)
        if not todo or not scope.gate(at_ms):
            return {}
        scope.release.cover({put.entry for put in todo.values()}, more=True)
        failed: dict[Address, str] = {}
        successors = {old: todo[address].entry for address, olds in replaced.items() if address in todo for old in olds}
        former = set(successors)
        blocking = {old for old, entry in successors.items() if address_diff.blocks(old, entry)}
        stand_ins = self._make_room(kernel, scope, todo, blocking) if blocking else []
        for (address, put), refusal in zip(todo.items(), kernel.put(list(todo.values())), strict=True):
            if refusal is not None:
                if scope.placed.pop(address, None) is not None:
                    scope.waiting.add(put.entry)
                failed[address] = refusal.strerror or str(refusal)
                continue
            if put.new:
                scope.placed[address] = put.entry
                text = "added %s/%d to %s for %d s"
                About(logger, scope.name).info(text, address.ip, put.entry.prefix, address.interface, put.life_s)
        if former:
            self._remove(kernel, scope, [*(former - blocking), *stand_ins])
            scope.waiting -= former
        if self._undo_if_late(kernel, scope, todo.values(), at_ms, releases):
            scope.placed = {v: e for v, e in scope.placed.items() if v not in todo}
        if failed or len(scope.placed) < len(wanted):
            self._doubt(scope)
        self._written(scope, wanted, todo)
        return failed

    def _make_room(
        self, kernel: Kernel, scope: AddressScope, todo: Mapping[Address, Put], blocking: Collection[Entry]
    ) -> list[Entry]:
        """Remove former forms that prevent the addition of new ones. Returns the temporary addresses that replace them.

        The kernel does not accept an IPv4 address twice with the same prefix, so a change of its broadcast address
        needs a temporary address with another prefix. An IPv6 address can have only one prefix: there, the address is
        missing for a millisecond.
        """
        blocked = {old.address for old in blocking if old.ip.version == 4 and old != address_diff.alone(old)}
        stand_ins = [Put(address_diff.alone(p.entry), p.life_s, new=True) for v, p in todo.items() if v.ip in blocked]
        if stand_ins:
            scope.release.cover({put.entry for put in stand_ins}, more=True)
            kernel.put(stand_ins)
        self._remove(kernel, scope, list(blocking))
        return [put.entry for put in stand_ins]

    def _doubt(self, scope: AddressScope) -> None:
        """Let the next change begin by reading the kernel's addresses."""
        with self._lock:
            scope.verify = True

    def _written(self, scope: AddressScope, wanted: Mapping[Address, Grant], todo: Mapping[Address, Put]) -> None:
        with self._lock:
            renewals = [p for v, p in todo.items() if p.life_s * 1000 == scope.lifetimes_ms.get(v)]
            if (
                scope.wanted is wanted
                and len(renewals) == len(wanted)
                and not scope.verify
                and scope not in self._dirty
            ):
                scope.renewals = [dataclasses.replace(put, new=False) for put in renewals]
            if scope.wanted is not None:
                scope.wanted = {
                    v: g.written() if v in todo and g is wanted.get(v) else g for v, g in scope.wanted.items()
                }

    def _call_in_loop(self, what: Callable[..., None], *args: object) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(what, *args)

    def _deliver(self, scope: AddressScope, level: int, held: Held) -> None:
        if scope.closed or level != scope.level:
            return
        if not scope.first:  # lifetimes left by a previous run matter in the first answer only
            held = dataclasses.replace(held, left_ms={})
            if held == scope.reported:
                return
        scope.first = False
        for address, text in held.failed.items():
            if scope.reported is None or scope.reported.failed.get(address) != text:
                About(logger, scope.name).warning("cannot hold %s: %s", address.text, text)
        scope.reported = held
        scope.answer(held)
