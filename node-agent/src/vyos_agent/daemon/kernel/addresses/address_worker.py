"""Add, renew and remove the shared addresses that the core holds, in one worker thread for all clusters.

Netlink calls may wait for locks that other processes hold, so they must not run in the event loop. The newest Hold of a
cluster replaces the previous one, and includes renewals that were not yet written. The core (`gate`) must permit each
addition and renewal before the call, and again after a slow call. `check` restores addresses that the kernel or another
program removed, with no more than the rest of their lifetime. Routes and rules are added after the addresses and before
the result, so a group is announced only with them. A macvlan is set up before its addresses are added, and down before
the result that they are gone. Whatever clients do not wait for follows the result.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import queue
import threading
import types
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any

from vyos_agent.core.effects import Objects
from vyos_agent.core.events import Held
from vyos_agent.daemon.kernel.addresses import address_diff, subnet_routes
from vyos_agent.daemon.kernel.addresses.address_diff import SLIP_MS, AddressDiff, Grant, KernelSnapshot, granted
from vyos_agent.daemon.kernel.addresses.kube_proxy import has_harmless_copies
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.links.macvlans import Macvlans
from vyos_agent.daemon.kernel.routing.objects import GroupObjects, MemberPath, ObjectErrors
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Put
from vyos_agent.daemon.process import realtime
from vyos_agent.daemon.process.clock import now
from vyos_agent.guardian.process import GONE
from vyos_api.agent.node_config import Address, KernelObject, Macvlan
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

STOP_S = 2.0
"""How long `stop` waits for the thread, which the kernel may block."""
LAST_SECOND_MS = 500
"""The remaining lifetime that is assumed if the kernel reports 1 s. If 0 were assumed, the address could never be
adopted, because the core decides 0.4 s before the lifetime ends ([ADOPT-3])."""
_NONE: Mapping[Any, Any] = types.MappingProxyType({})


class AddressScope:
    """The addresses of one cluster."""

    def __init__(
        self,
        name: str,
        named: frozenset[Address],
        gate: Callable[[int], bool],
        on_result: Callable[[Held], None],
        release: PreparedRelease,
    ) -> None:
        self.log = ClusterLogger(logger, name)
        self.gate = gate
        self.on_result = on_result
        self.release = release
        """The guardian's release plan, which always covers all addresses that the kernel may have."""
        # Protected by the worker's lock:
        self.named = named
        self.named_macvlans: frozenset[Macvlan] = frozenset()
        self.named_objects: tuple[KernelObject, ...] = ()
        self.wanted: Mapping[Address, Grant] | None = None
        self.wanted_objects: Objects = {}
        self.uplinks: Mapping[Macvlan, bool] = {}
        self.protected: frozenset[MemberPath] = frozenset()
        """The paths to the other members, which no route or rule may divert."""
        self.revision = 0
        """Increases when the wanted addresses change. Results for an older revision are not delivered."""
        self.verify = True
        """Whether the cached addresses may be stale, and must be read from the kernel before the next change."""
        self.closed = False
        self.indexes: frozenset[int] = frozenset()
        """Interfaces that have the cluster's addresses."""
        # Used by the event loop only:
        self.reported: Held | None = None
        self.first = True
        self.unreported: frozenset[Address] = frozenset()
        """The added addresses from results that were discarded as outdated. The next result includes them."""
        # Used by the worker thread only:
        self.objects = GroupObjects(name, release)
        self.macvlans = Macvlans(name, release)
        self.placed: dict[Address, KernelAddress] = {}
        self.own: set[KernelAddress] = set()
        self.host_only: set[Address] = set()
        """The wanted IPv4 addresses that have had a host prefix."""
        self.added: set[Address] = set()
        """The addresses that were added since the last result."""
        self.leftovers: set[KernelAddress] = set()
        """Addresses that the kernel still has, and that the guardian must remove: those whose renewal was rejected, and
        previous forms (prefix, broadcast or interface), which are kept until the new form is added."""
        self.applied: int | None = None
        """The latest revision for which the kernel had exactly the wanted addresses, or None after a failure."""


class AddressWorker(threading.Thread):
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
        self._stopping = False
        self.port = 0
        """The port ID in netlink events that this thread caused."""

    # -- called by the event loop

    def open(self, scope: AddressScope) -> None:
        """Register a cluster. Its first `hold` removes unwanted addresses that a previous run of the daemon left."""
        with self._lock:
            self._scopes.append(scope)

    def rescope(
        self,
        scope: AddressScope,
        named: frozenset[Address],
        macvlans: frozenset[Macvlan] = frozenset(),
        objects: tuple[KernelObject, ...] = (),
    ) -> None:
        """Set the configured addresses, macvlans, routes and rules, so that leftovers of a killed daemon are found."""
        with self._lock:
            more = not named <= scope.named or (macvlans, objects) != (scope.named_macvlans, scope.named_objects)
            scope.named = named
            scope.named_macvlans = macvlans
            scope.named_objects = objects
            scope.verify = True
            if more:
                self._wake(scope)

    def hold(
        self, scope: AddressScope, lifetimes_ms: Mapping[Address, int], at_ms: int, objects: Objects = _NONE
    ) -> None:
        """Set the wanted addresses, routes and rules. `scope.on_result` is called if the result changes."""
        with self._lock:
            old = scope.wanted or {}
            same = old.keys() == lifetimes_ms.keys()
            forms = {} if same else {address.scoped: grant for address, grant in old.items()}
            wanted = {
                address: granted(old.get(address) or forms.get(address.scoped), life_ms, at_ms)
                for address, life_ms in lifetimes_ms.items()
            }
            if scope.wanted is None or not same or objects != scope.wanted_objects:
                scope.revision += 1
                scope.reported = None
            scope.wanted = wanted
            scope.wanted_objects = objects
            self._wake(scope)

    def hold_uplinks(self, scope: AddressScope, uplinks: Mapping[Macvlan, bool]) -> None:
        """Set the macvlans of uplinks up (True), or leave them as they are (False). All others are set down."""
        with self._lock:
            if uplinks != scope.uplinks:
                scope.uplinks = uplinks
                scope.verify = True
                self._wake(scope)

    def check(self, index: int | None) -> None:
        """Repair the addresses after another program changed an address on interface `index` (any, if None)."""
        with self._lock:
            for scope in self._scopes:
                # Check even if no address is wanted, because the core may be waiting for a leftover to expire.
                if (scope.wanted or scope.indexes) and (index is None or index in scope.indexes):
                    scope.verify = True
                    self._wake(scope)

    def protect(self, scope: AddressScope, paths: frozenset[MemberPath]) -> None:
        """Set the paths to the other members that routes and rules must not divert."""
        with self._lock:
            before = scope.protected
            scope.protected = paths
        if paths != before:
            self.check_objects()

    def check_objects(self) -> None:
        """Restore the routes, rules and macvlans that are missing or were changed, and look for conflicts."""
        with self._lock:
            for scope in self._scopes:
                if scope.wanted_objects or scope.named_objects or scope.named_macvlans:
                    scope.verify = True
                    self._wake(scope)

    def close(self, scope: AddressScope, *, keep: bool = False) -> None:
        """Remove the cluster, and all its addresses unless `keep`. `on_result` is no longer called."""
        with self._lock:
            self._scopes.remove(scope)
            scope.closed = scope.verify = True
            scope.named_macvlans = frozenset()
            scope.uplinks = {}
            scope.wanted = None if keep else {}
            scope.wanted_objects = {}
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
        first = not self._dirty
        self._dirty[scope] = None
        if first:  # wake the thread only after updating `_dirty`, which the thread reads without the lock
            self.wake_thread()

    # -- in the worker thread

    def run(self) -> None:
        """Process clusters until `stop` is called and no work is pending."""
        realtime.use_worker_priority()
        try:
            kernel = self._make()
            self.port = kernel.port
            with contextlib.closing(kernel):
                while not self._stopping:
                    self._wakeups.get()
                    self.work(kernel)
                self.work(kernel)
        except Exception as error:
            # Without this thread no address is renewed or removed, while the event loop would continue to claim groups.
            self._call_in_loop(self._on_crash, error)

    def work(self, kernel: Kernel) -> None:
        """Carry out all pending changes and renewals. Blocks."""
        while self._dirty:
            self._serve(kernel)

    def _undo_if_late(
        self, kernel: Kernel, scope: AddressScope, puts: Iterable[Put], at_ms: int, releases: int
    ) -> bool:
        """Remove the addresses just written if the lease expired during the call. Returns True if they are removed."""
        after_ms = self._clock()
        late = after_ms - at_ms > SLIP_MS or scope.release.count != releases
        if not late or scope.gate(after_ms):
            return False
        scope.log.warning("netlink took %d ms, and this node may no longer hold the addresses", after_ms - at_ms)
        kernel.remove([put.entry for put in puts])
        return True

    def _serve(self, kernel: Kernel) -> None:
        with self._lock:
            scope = next(iter(self._dirty))
            del self._dirty[scope]
            wanted = scope.wanted
            named = scope.named
            revision = scope.revision
            verify = scope.verify
            objects = scope.wanted_objects
            uplinks = scope.uplinks
            protected = scope.protected
            scope.verify = False
        if wanted is None:
            return
        renews = scope.applied == revision and not verify
        if not renews:
            scope.objects.remove_unwanted(kernel, objects, scope.named_objects)
        snapshot = None
        try:
            if renews:
                failed = self._write(kernel, scope, wanted)
            else:
                snapshot = self._read(kernel, scope, wanted, named)
                failed = self._apply(kernel, scope, wanted, named, snapshot)
        except OSError as error:
            scope.log.error("cannot read addresses from the kernel: %s", error.strerror)
            failed = dict.fromkeys(wanted, error.strerror or str(error))
            self._verify_next(scope)
        scope.macvlans.set_down_unless(kernel, (*scope.placed.values(), *scope.leftovers), uplinks)
        if uplinks and scope.gate(self._clock()):
            scope.macvlans.set_uplinks_up(kernel, filter(uplinks.get, uplinks))
        errors = None if renews else self._add_objects(kernel, scope, wanted, objects, protected)
        complete = not failed and len(scope.placed) == len(wanted) and (renews or errors is not None)
        scope.applied = revision if complete else None
        if renews and complete:
            return  # the last result is still true
        # An address without a lifetime was only looked up, so its absence is no failure.
        failed = {address: text for address, text in failed.items() if wanted[address].life_ms}
        scope.own = {dataclasses.replace(entry, marked=True) for entry in (*scope.placed.values(), *scope.leftovers)}
        scope.release.cover(scope.own)
        with self._lock:
            scope.indexes = frozenset(entry.index for entry in scope.placed.values())
        left_ms = {
            address: max(LAST_SECOND_MS, (entry.left_s - 1) * 1000)
            for address, entry in scope.placed.items()
            if entry.marked and entry.left_s
        }
        added = frozenset(scope.added)
        scope.added = set()
        conflicts = scope.objects.conflicts(kernel, scope.named_objects)
        held = Held(frozenset(scope.placed), failed, left_ms, added, errors or {}, scope.macvlans.errors, conflicts)
        self._call_in_loop(self._deliver, scope, revision, held)
        if snapshot and self._restore_subnet_routes(kernel, scope, wanted, snapshot) and any(held.refused.values()):
            errors = self._add_objects(kernel, scope, wanted, objects, protected)
            self._call_in_loop(
                self._deliver, scope, revision, dataclasses.replace(held, refused=errors or {}, added=frozenset())
            )
        scope.macvlans.remove_unwanted(kernel)

    def _restore_subnet_routes(
        self, kernel: Kernel, scope: AddressScope, wanted: Mapping[Address, Grant], snapshot: KernelSnapshot
    ) -> bool:
        """Restore the routes to the subnets of the held addresses. Returns whether any was missing."""
        try:
            primaries = subnet_routes.missing(kernel, scope.placed, snapshot)
            for primary in primaries:
                if subnet_routes.restore(kernel, primary):
                    scope.log.warning("restored the missing route to the subnet %s", primary.network)
            # The renewal of an IPv6 address adds its route again.
            if renewed := {a for a, entry in scope.placed.items() if entry.ip.version == 6 and entry in primaries}:
                self._write(kernel, scope, wanted, outdated=renewed)
        except OSError as error:
            scope.log.error("cannot check the routes to the subnets: %s", error.strerror)
            return False
        return bool(primaries)

    def _add_objects(
        self,
        kernel: Kernel,
        scope: AddressScope,
        wanted: Mapping[Address, Grant],
        objects: Objects,
        protected: frozenset[MemberPath],
    ) -> ObjectErrors | None:
        """Add the routes and rules. Returns their errors, or None if they must wait for the addresses or the lease."""
        if not objects:
            return {}
        if not (any(wanted[address].life_ms for address in scope.placed.keys() & wanted) and scope.gate(self._clock())):
            return None
        try:
            return scope.objects.add(kernel, objects, protected, scope.placed.values())
        except OSError as error:
            return {group: dict.fromkeys(of_group, error.strerror or str(error)) for group, of_group in objects.items()}

    def _apply(
        self,
        kernel: Kernel,
        scope: AddressScope,
        wanted: Mapping[Address, Grant],
        named: frozenset[Address],
        snapshot: KernelSnapshot,
    ) -> dict[Address, str]:
        """Make the kernel's addresses match the wanted ones. Returns the errors by address."""
        host_only = {address for address, entry in scope.placed.items() if entry.ip.version == 4 and entry.prefix == 32}
        scope.host_only = (scope.host_only | host_only) & wanted.keys()
        diff = address_diff.place(wanted, named, scope.own, snapshot, scope.host_only)
        self._reject_conflicts(kernel, scope, diff, snapshot)
        for index in diff.promote:
            self._promote(kernel, scope, diff, index)
        replaced = {address: previous for address, previous in diff.replaced.items() if wanted[address].life_ms}
        swept = [old for address, previous in diff.replaced.items() if address not in replaced for old in previous]
        self._remove(kernel, scope, [*diff.surplus, *swept])
        scope.placed = dict(diff.present)
        scope.leftovers = {old for previous in replaced.values() for old in previous}
        down = {address for address, entry in diff.present.items() if scope.macvlans.is_down(entry.index)}
        return diff.failed | self._write(kernel, scope, wanted, diff.absent, replaced, diff.outdated | down)

    def _read(
        self, kernel: Kernel, scope: AddressScope, wanted: Mapping[Address, Grant], named: frozenset[Address]
    ) -> KernelSnapshot:
        """Return the cluster's interfaces and their addresses, after creating the macvlans. Raises OSError."""
        names = {address.interface for address in (*wanted, *named, *scope.placed) if address.interface is not None}
        links = {name: kernel.link(name) for name in names}
        macvlans = scope.named_macvlans.union(scope.uplinks, (address.macvlan for address in wanted if address.macvlan))
        links |= scope.macvlans.prepare(kernel, macvlans, links)
        indexes = {link.index for link in links.values() if link is not None} | {entry.index for entry in scope.own}
        indexes |= scope.macvlans.indexes
        return KernelSnapshot(links, {index: kernel.addresses(index) for index in indexes})

    def _reject_conflicts(
        self, kernel: Kernel, scope: AddressScope, diff: AddressDiff, snapshot: KernelSnapshot
    ) -> None:
        """Move the absent addresses that conflict with another interface to `diff.failed`. Raises OSError."""
        entries_of = functools.cache(kernel.addresses)
        surplus = set(diff.surplus)
        routable = (address for address in diff.absent if address.scoped == address.ip)
        routes = {address: route for address in routable if (route := kernel.route(address.ip))}
        existing = kernel.addresses(skip=has_harmless_copies) if any(route.local for route in routes.values()) else []
        for address, route in routes.items():
            new = diff.absent[address]
            link = snapshot.links[address.interface or ""]
            others: Collection[KernelAddress] = ()
            if route.local:
                others = existing
            elif route.index != new.index and new != address_diff.as_host(new):
                others = entries_of(route.index)
            leaving = diff.replaced.get(address, ())
            others = [entry for entry in others if entry not in leaving and entry not in surplus]
            if problem := address_diff.conflict(new, others, scope.own, in_vrf=link is not None and link.in_vrf):
                diff.failed[address] = problem
                del diff.absent[address]

    def _promote(self, kernel: Kernel, scope: AddressScope, diff: AddressDiff, index: int) -> None:
        try:
            kernel.promote(index)
        except OSError as error:
            scope.log.warning("cannot set promote_secondaries (%s): adding addresses as /32", error.strerror)
            for address, entry in diff.absent.items():
                if entry.index == index:
                    diff.absent[address] = address_diff.as_host(entry)

    def _remove(self, kernel: Kernel, scope: AddressScope, entries: Sequence[KernelAddress]) -> None:
        removed = []
        for entry, error in zip(entries, kernel.remove(entries), strict=True):
            if error is None:
                removed.append(f"removed {entry.address}/{entry.prefix}")
            elif error.errno not in GONE:
                scope.log.error("cannot remove %s/%d: %s", entry.address, entry.prefix, error.strerror)
        scope.log.changes(removed)

    def _write(
        self,
        kernel: Kernel,
        scope: AddressScope,
        wanted: Mapping[Address, Grant],
        absent: Mapping[Address, KernelAddress] = _NONE,
        replaced: Mapping[Address, Sequence[KernelAddress]] = _NONE,
        outdated: Collection[Address] = (),
    ) -> dict[Address, str]:
        """Add absent addresses and renew due or outdated ones, if the gate permits. Then remove the previous forms."""
        with self._lock:  # the grants from before a slow read may have expired
            if scope.wanted is not None and scope.wanted.keys() == wanted.keys():
                wanted = scope.wanted
        at_ms = self._clock()
        releases = scope.release.count
        added = []
        puts: dict[Address, Put] = {}
        for address, grant in wanted.items():
            new = address in absent
            entry = absent[address] if new else scope.placed.get(address)
            life_s = grant.seconds(at_ms)
            if entry is not None and life_s and (grant.due or new or address in outdated):
                puts[address] = address_diff.put(address, entry, life_s, new=new)
        if not puts or not scope.gate(at_ms):
            return {}
        scope.release.cover({put.entry for put in puts.values()}, more=True)
        failed = self._set_macvlans_up(kernel, scope, puts)
        puts = {address: put for address, put in puts.items() if address not in failed}
        successors = {old: put.entry for address, put in puts.items() for old in replaced.get(address, ())}
        previous = set(successors)
        blocking = {old for old, entry in successors.items() if address_diff.blocks(old, entry)}
        stand_ins = self._make_room(kernel, scope, puts, blocking) if blocking else []
        for (address, put), error in zip(puts.items(), kernel.put(list(puts.values())), strict=True):
            if error is not None:
                if scope.placed.pop(address, None) is not None:
                    scope.leftovers.add(put.entry)
                failed[address] = error.strerror or str(error)
                continue
            if put.new:
                scope.placed[address] = put.entry
                scope.added.add(address)
                device = address.interface if address.macvlan in scope.macvlans.errors else address.device
                added.append(f"added {address.ip}/{put.entry.prefix} to {device} for {put.life_s} s")
        scope.log.changes(added)
        if link_locals := scope.macvlans.link_locals(puts, wanted):
            kernel.put(link_locals)
        if previous:
            self._remove(kernel, scope, [*(previous - blocking), *stand_ins])
            scope.leftovers -= previous
        if self._undo_if_late(kernel, scope, puts.values(), at_ms, releases):
            scope.placed = {address: entry for address, entry in scope.placed.items() if address not in puts}
        if failed or len(scope.placed) < len(wanted):
            self._verify_next(scope)
        self._written(scope, wanted, puts)
        return failed

    def _set_macvlans_up(self, kernel: Kernel, scope: AddressScope, puts: Mapping[Address, Put]) -> dict[Address, str]:
        """Set the macvlans of these addresses up. Returns the errors by address."""
        indexes = {address: put.entry.index for address, put in puts.items() if address.mac}
        down = {address: index for address, index in indexes.items() if scope.macvlans.is_down(index)}
        errors = scope.macvlans.set_up(kernel, set(down.values())) if down else {}
        failed = {}
        for address, index in down.items():
            if index in errors:
                failed[address] = f"cannot set {address.device} up: {errors[index].strerror}"
                scope.placed.pop(address, None)
            else:
                scope.added.add(address)  # announce the address, even if only its link was down
        return failed

    def _make_room(
        self, kernel: Kernel, scope: AddressScope, puts: Mapping[Address, Put], blocking: Collection[KernelAddress]
    ) -> list[KernelAddress]:
        """Remove previous forms that block the new ones. Returns the temporary addresses that replace them.

        The kernel does not accept an IPv4 address twice with the same prefix, so a change of its broadcast address
        needs a temporary address with another prefix. An IPv6 address can have only one prefix: there, the address is
        missing for a millisecond.
        """
        blocked = {old.address for old in blocking if old.ip.version == 4 and old != address_diff.as_host(old)}
        waiting = (put for address, put in puts.items() if address.ip in blocked)
        stand_ins = [Put(address_diff.as_host(put.entry), put.life_s, new=True) for put in waiting]
        if stand_ins:
            scope.release.cover({put.entry for put in stand_ins}, more=True)
            kernel.put(stand_ins)
        self._remove(kernel, scope, list(blocking))
        return [put.entry for put in stand_ins]

    def _verify_next(self, scope: AddressScope) -> None:
        with self._lock:
            scope.verify = True

    def _written(self, scope: AddressScope, wanted: Mapping[Address, Grant], puts: Mapping[Address, Put]) -> None:
        with self._lock:
            if scope.wanted is not None:
                scope.wanted = {
                    address: grant.written() if address in puts and grant is wanted.get(address) else grant
                    for address, grant in scope.wanted.items()
                }

    def _call_in_loop(self, callback: Callable[..., None], *args: object) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(callback, *args)

    def _deliver(self, scope: AddressScope, revision: int, held: Held) -> None:
        scope.unreported |= held.added
        if scope.closed or revision != scope.revision:
            return
        # Lifetimes that a previous run has left matter in the first result only.
        left_ms = held.left_ms if scope.first else {}
        held = dataclasses.replace(held, left_ms=left_ms, added=scope.unreported & held.addresses)
        if held == scope.reported:
            return
        scope.first = False
        scope.unreported = frozenset()
        for address, text in held.failed.items():
            if scope.reported is None or scope.reported.failed.get(address) != text:
                scope.log.warning("cannot hold %s: %s", address.text, text)
        scope.reported = dataclasses.replace(held, left_ms={}, added=frozenset())
        scope.on_result(held)
