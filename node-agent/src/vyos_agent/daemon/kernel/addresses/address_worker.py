"""Add, renew and remove the shared addresses that the core holds, in one worker thread for all clusters.

The problem. A netlink call may wait for a lock that another process holds, so it must not run in the event loop, which
sends the heartbeats. But while a call waits, the core may want other addresses, or lose the right to hold any.

The idea. There is no queue of commands. The event loop writes what it wants into the cluster's `AddressScope`, where
the newest `hold` replaces the previous one. The thread copies that, makes one *pass* over the kernel, and sends the
result (`Held`) back. Each address has a lifetime, so the kernel removes it unless the core keeps granting a new one.
Three rules make the delay safe:

1. The scope's `gate` must permit each addition and renewal before the call, and again after a slow call
   (docs/protocol.md [LEASE-5], [LEASE-6]).
2. The guardian, which releases the addresses if this process dies, learns of an address before the kernel does.
3. A result is delivered only if the core still wants the same addresses, which is what the `revision` shows.

A timeline, with the addresses A and B:

    event loop                          thread
    hold({A}): revision 1               RECONCILE: reads the kernel, and waits for the kernel's lock
    hold({A, B}): revision 2            adds A, and sends the result of revision 1
    discards that result                RECONCILE: adds B, and sends the result of revision 2
    on_result: A and B were added
    has announced A and B               RECONCILE: adds nothing, and checks the routes to their subnets
    hold({A, B}) with new lifetimes     RENEW: writes the lifetimes, reads nothing, and sends no result
    check(): somebody has removed A     RECONCILE: adds A with the rest of its lifetime
    on_result: A was added

The order within a pass matters, because the core announces or releases a group when it gets the result. Routes and
rules are added after the addresses and before the result. A macvlan is set up before its addresses are added, and down
before the result that they are gone. Whatever clients do not wait for follows the result. After an addition, it also
waits until the event loop has announced the addresses, because the two threads share the GIL.

A rejected address is reported at once, unless it was held and IPv6 has just been disabled (`ipv6_grace`). A pass in
which a call fails is repeated as a RECONCILE. One failed call moves no group, so only a second one is reported.

An `Address` is what the configuration says. An *entry* (`KernelAddress`) is the *form* that it has in the kernel: with
an interface index, a prefix and a broadcast address. An edit can change the form. *Objects* are routes and rules.
A `Grant` is a lifetime that the core has given to an address. The kernel stores a *mark* on the addresses that we add.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import enum
import functools
import logging
import queue
import threading
import types
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from vyos_agent.core.effects import Objects
from vyos_agent.core.events import Held
from vyos_agent.daemon.kernel.addresses import address_diff, ipv6_grace, subnet_routes
from vyos_agent.daemon.kernel.addresses.address_diff import SLIP_MS, AddressDiff, Grant, KernelSnapshot, granted
from vyos_agent.daemon.kernel.addresses.kube_proxy import has_harmless_copies
from vyos_agent.daemon.kernel.addresses.node_addresses import PERMANENT_S
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.links.macvlans import Macvlans
from vyos_agent.daemon.kernel.retry import Retry
from vyos_agent.daemon.kernel.routing.objects import GroupObjects, MemberPath, ObjectErrors
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Link, Put, encode_ahead, ip_address
from vyos_agent.daemon.process import realtime
from vyos_agent.daemon.process.clock import now
from vyos_agent.guardian.process import GONE
from vyos_agent.netlink.netlink_socket import CACHED_MAX
from vyos_api.agent.node_config import Address, KernelObject, Macvlan
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

STOP_S = 2.0
"""How long `stop` waits for the thread, which the kernel may block."""
LAST_SECOND_MS = 500
"""The remaining lifetime that is assumed if the kernel reports 1 s. If 0 were assumed, the address could never be
adopted, because the core decides 0.4 s before the lifetime ends ([ADOPT-3])."""
LOOKUPS_MAX = 16
"""With more new addresses, the search for conflicts begins with a list of all addresses, to save a lookup for each."""
_NONE: Mapping[Any, Any] = types.MappingProxyType({})


class _Pass(enum.Enum):
    """What the thread must do for a cluster."""

    RENEW = enum.auto()
    """The kernel is known to have exactly what is wanted. Only write the new lifetimes."""
    REVIEW = enum.auto()
    """No event has reported a change. Check what can change without one: routes, rules and the macvlans' settings."""
    RECONCILE = enum.auto()
    """Something has changed or failed. Read the kernel, remove and add the difference, and send a result."""


class _Baseline(NamedTuple):
    """What a RECONCILE has found. A REVIEW compares the kernel with it, and therefore need not read any address."""

    links: Mapping[str, Link | None]
    subnets: Sequence[subnet_routes.RoutedSubnet]


class AddressScope:
    """The addresses of one cluster: the state that the event loop and the thread share, and what each remembers."""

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
        """Returns whether this node may hold addresses at a time in ms. The thread calls it."""
        self.on_result = on_result
        self.release = release
        """The guardian's release plan, which always covers all addresses that the kernel may have."""

        # Protected by the worker's lock:
        self.named = named
        """All configured addresses, wanted or not. A killed daemon may have left any of them in the kernel."""
        self.named_macvlans: frozenset[Macvlan] = frozenset()
        self.named_objects: tuple[KernelObject, ...] = ()
        self.wanted: Mapping[Address, Grant] | None = None
        """None leaves the kernel alone: before the first `hold`, and after `close(keep=True)`."""
        self.wanted_objects: Objects = {}
        self.uplinks: Mapping[Macvlan, bool] = {}
        """The argument of `hold_uplinks`."""
        self.protected: frozenset[MemberPath] = frozenset()
        """The paths to the other members, which no route or rule may divert."""
        self.revision = 0
        """Increases when the wanted addresses change. Results for an older revision are not delivered."""
        self.verify = True
        """Whether `placed` may be wrong without a new revision, as after another program has removed an address."""
        self.review_due = False
        self.announcing = False
        """Whether the event loop has yet to announce added addresses. `verify` and `review_due` wait for that."""
        self.closed = False
        """Whether the cluster is gone. A pass that is under way must not deliver its result."""
        self.indexes: frozenset[int] = frozenset()
        """Interfaces that have the cluster's addresses."""

        # Used by the event loop only:
        self.reported: Held | None = None
        """The last result that was delivered for this revision. The same result is not delivered twice."""
        self.awaits_first_result = True
        """Whether no result has been delivered yet. The core adopts a previous run's addresses from the first one."""
        self.unreported: frozenset[Address] = frozenset()
        """The added addresses from results that were discarded as outdated. The next result includes them.
        Otherwise, the core would not learn that they had been missing."""
        self.retry = Retry(self.log)

        # Used by the worker thread only:
        self.error = ""
        """What has failed in the latest pass, or ""."""
        self.objects = GroupObjects(name, release)
        self.macvlans = Macvlans(name, release)
        self.ipv6_grace = ipv6_grace.Ipv6Grace()
        self.placed: dict[Address, KernelAddress] = {}
        """The wanted addresses that the kernel has."""
        self.own: set[KernelAddress] = set()
        """`placed` and `leftovers` of the last result. Kernels before 5.18 do not store the mark on our addresses."""
        self.unmarked: frozenset[tuple[int, str, int]] = frozenset()
        """`AddressRecord.unmarked`, at first of the previous run. `on_unmarked` gets each change in the event loop."""
        self.on_unmarked: Callable[[frozenset[tuple[int, str, int]]], None] = lambda unmarked: None
        self.host_only: set[Address] = set()
        """The wanted IPv4 addresses that have had a host prefix. See `address_diff.compare`."""
        self.added: set[Address] = set()
        """The addresses that were added since the last result."""
        self.leftovers: set[KernelAddress] = set()
        """Addresses that the kernel still has, and that the guardian must remove: those whose renewal was rejected, and
        previous forms (prefix, broadcast or interface), which are kept until the new form is added."""
        self.applied: int | None = None
        """The latest revision for which the kernel had exactly the wanted addresses, or None after a failure."""
        self.baseline: _Baseline | None = None
        """None if the last RECONCILE has failed, or has added addresses after it read the kernel."""
        self.encoded_for: tuple[frozenset[Address], frozenset[int]] | None = None
        """The configured addresses and the interface indexes for which a takeover's requests were last encoded."""
        self.conflicts: Mapping[KernelObject, str] = {}
        """The conflicts with other programs' routes in the last result."""

    @property
    def has_objects(self) -> bool:
        """Whether the cluster has routes, rules or macvlans."""
        return bool(self.wanted_objects or self.named_objects or self.named_macvlans)

    @contextlib.contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Continue after an OSError in the block, and have the pass repeated."""
        try:
            yield
        except OSError as error:
            self.error = f"cannot {what}: {error.strerror}"

    def begin_pass(self) -> _Pass:
        """Return what the thread must do, and clear the requests for it. The caller has the worker's lock."""
        if self.applied != self.revision or self.closed or self.error:
            this_pass = _Pass.RECONCILE
        elif self.announcing:
            return _Pass.RENEW
        elif self.verify:
            this_pass = _Pass.RECONCILE
        else:
            this_pass = _Pass.REVIEW if self.review_due else _Pass.RENEW
        self.verify = False
        self.review_due = False
        return this_pass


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
        self._dirty: dict[AddressScope, bool] = {}
        """The clusters that wait for a pass, in order, each with whether that is urgent."""
        self._unencoded: collections.deque[KernelAddress] = collections.deque(maxlen=CACHED_MAX)
        """The entries that a takeover would add, and whose requests are not cached yet. Only the thread uses this."""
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
            has_new_addresses = not named <= scope.named
            needs_pass = has_new_addresses or macvlans != scope.named_macvlans or objects != scope.named_objects
            scope.named = named
            scope.named_macvlans = macvlans
            scope.named_objects = objects
            scope.verify = True
            if needs_pass:
                self._wake(scope)

    def hold(
        self, scope: AddressScope, lifetimes_ms: Mapping[Address, int], at_ms: int, objects: Objects = _NONE
    ) -> None:
        """Set the wanted addresses, routes and rules. `scope.on_result` is called if the result changes.

        The lifetimes count from `at_ms`. With a lifetime of 0, an address keeps its previous grant, if it has one.
        """
        with self._lock:
            old = scope.wanted or {}
            same = old.keys() == lifetimes_ms.keys()
            # An address whose form was edited inherits the grant of its previous form.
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
                    self._wake(scope, is_urgent=False)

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
                if scope.has_objects:
                    scope.verify = True
                    self._wake(scope)

    def review(self) -> None:
        """Do the same as `check_objects`, but rely on events for changes of addresses, so that none is read."""
        with self._lock:
            for scope in self._scopes:
                if scope.has_objects:
                    scope.review_due = True
                    self._wake(scope)

    def close(self, scope: AddressScope, *, keep: bool = False) -> None:
        """Remove the cluster, and all its addresses unless `keep`. `on_result` is no longer called."""
        with self._lock:
            self._scopes.remove(scope)
            scope.closed = True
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

    def _wake(self, scope: AddressScope, *, is_urgent: bool = True) -> None:
        first = not self._dirty
        self._dirty[scope] = is_urgent or self._dirty.get(scope, False)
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
                    self._encode_while_idle()
                self.work(kernel)
        except Exception as error:
            # Without this thread no address is renewed or removed, while the event loop would continue to claim groups.
            self._call_in_loop(self._on_crash, error)

    def work(self, kernel: Kernel) -> None:
        """Carry out all pending changes and renewals. Blocks."""
        while self._dirty:
            with self._lock:
                # One removed address makes all clusters on its interface check theirs. No handover waits for that.
                urgent = (scope for scope, is_urgent in self._dirty.items() if is_urgent)
                scope = next(urgent, None) or next(iter(self._dirty))
            is_retry = bool(scope.error)
            self._serve(kernel, scope, is_retry=is_retry)
            if scope.error:  # for a closed scope, the daemon's sweep is the retry
                self._call_in_loop(scope.retry.failed, scope.error, functools.partial(self._verify_now, scope))
            elif is_retry:
                self._call_in_loop(scope.retry.end)

    def _encode_while_idle(self) -> None:
        """Encode requests until a pass is due. 1,024 IPv6 addresses can take longer than a renewal may wait."""
        while self._unencoded and not (self._dirty or self._stopping):
            encode_ahead(self._unencoded.popleft())

    def _undo_if_late(
        self, kernel: Kernel, scope: AddressScope, puts: Iterable[Put], at_ms: int, releases: int
    ) -> bool:
        """Remove the addresses just written if the lease expired during the call. Returns True if they are removed.

        `at_ms` and `releases` are the time and the guardian's count of releases from before the call.
        """
        after_ms = self._clock()
        late = after_ms - at_ms > SLIP_MS or scope.release.count != releases
        if not late or scope.gate(after_ms):
            return False
        scope.log.warning("netlink took %d ms, and this node may no longer hold the addresses", after_ms - at_ms)
        removed = self._remove(kernel, [put.entry for put in puts])
        scope.log.changes([f"removed {entry.address}" for entry in removed])
        return True

    def _serve(self, kernel: Kernel, scope: AddressScope, *, is_retry: bool) -> None:
        """Make one pass for a cluster. `is_retry` says that a call has failed in the previous one."""
        with self._lock:
            del self._dirty[scope]
            wanted = scope.wanted
            named = scope.named
            revision = scope.revision
            this_pass = scope.begin_pass()
            objects = scope.wanted_objects
            uplinks = scope.uplinks
            protected = scope.protected
        scope.error = ""
        if wanted is None:
            return

        scope.ipv6_grace.begin_pass(wanted, scope.placed)
        if this_pass is _Pass.REVIEW and not self._matches_baseline(kernel, scope, wanted, named):
            this_pass = _Pass.RECONCILE
        if this_pass is not _Pass.RENEW:
            with scope.attempt("remove routes and rules"):  # a failure must not delay the addresses
                scope.objects.remove_unwanted(kernel, objects, scope.named_objects)
        snapshot = None
        try:
            if this_pass is _Pass.RECONCILE:
                scope.baseline = None
                snapshot = self._read(kernel, scope, wanted, named)
                failed = self._apply(kernel, scope, wanted, named, snapshot)
            else:
                failed = self._write(kernel, scope, wanted)
        except OSError as error:
            scope.error = f"cannot update the addresses: {error.strerror}"
            if not is_retry or scope.awaits_first_result:  # the core would adopt nothing from an empty first result
                return
            failed = dict.fromkeys(wanted, error.strerror or str(error))

        waiting = scope.ipv6_grace.waiting.values()
        if waiting:
            self._call_in_loop(self._loop.call_later, ipv6_grace.RETRY_MS / 1000, self._verify_now, scope)
        with scope.attempt("set macvlans up or down"):
            scope.macvlans.set_down_unless(kernel, (*scope.placed.values(), *scope.leftovers, *waiting), uplinks)
            if uplinks and scope.gate(self._clock()):
                scope.macvlans.set_uplinks_up(kernel, [macvlan for macvlan, up in uplinks.items() if up])

        complete = not failed and len(scope.placed) == len(wanted)
        object_errors = None
        if this_pass is not _Pass.RENEW:
            object_errors = self._add_objects(kernel, scope, wanted, objects, protected)
            if object_errors is None:  # the next pass must add them
                complete = False
        scope.applied = revision if complete else None
        if this_pass is _Pass.RENEW and complete:
            return  # the last result is still true

        if this_pass is _Pass.RECONCILE or not complete:
            self._record_entries(scope)
        # An address without a lifetime was only looked up, so its absence is no failure.
        failed = {address: text for address, text in failed.items() if wanted[address].life_ms}
        object_errors = object_errors or {}
        # Nothing is postponed after an error, whose cause may be a missing subnet route.
        announces_first = bool(scope.added) and complete and not any(object_errors.values())
        with scope.attempt("look for conflicting routes"):
            suspects = scope.conflicts if announces_first else scope.named_objects
            scope.conflicts = scope.objects.conflicts(kernel, suspects)
        held = self._take_result(scope, failed, object_errors)
        self._call_in_loop(self._deliver, scope, revision, held)

        # Clients do not wait for the rest.
        if announces_first:
            with self._lock:
                scope.announcing = True
            self._call_in_loop(self._announced, scope)
        elif snapshot is not None:
            subnets = subnet_routes.expected(scope.placed, snapshot)
            scope.baseline = None if held.added else _Baseline(snapshot.links, subnets)
            restored = self._restore_subnet_routes(kernel, scope, wanted, subnets)
            if restored and any(held.refused.values()):  # the next hop of a rejected route may be reachable now
                object_errors = self._add_objects(kernel, scope, wanted, objects, protected)
                held = dataclasses.replace(held, refused=object_errors or {}, added=frozenset())
                self._call_in_loop(self._deliver, scope, revision, held)
            self._prepare_takeover(scope, named, snapshot)
        with scope.attempt("remove macvlans"):
            scope.macvlans.remove_unwanted(kernel)

    def _prepare_takeover(self, scope: AddressScope, named: frozenset[Address], snapshot: KernelSnapshot) -> None:
        """Queue the configured addresses that the kernel lacks for encoding, once for each configuration."""
        configuration = (named, frozenset(snapshot.entries))
        if configuration != scope.encoded_for:
            scope.encoded_for = configuration
            self._unencoded.extend(address_diff.compare(named, named, scope.own, snapshot).absent.values())

    def _matches_baseline(
        self, kernel: Kernel, scope: AddressScope, wanted: Mapping[Address, Grant], named: frozenset[Address]
    ) -> bool:
        """Correct the macvlans' settings. Returns whether the macvlans are as before, and each subnet has its route."""
        if scope.baseline is None:
            return False
        try:
            if scope.named_macvlans and self._prepare_links(kernel, scope, wanted, named) != scope.baseline.links:
                return False
            return not subnet_routes.missing(kernel, scope.baseline.subnets)
        except OSError:  # the RECONCILE tries again, and logs the error
            return False

    def _record_entries(self, scope: AddressScope) -> None:
        """Record which entries the kernel has now: for the next pass, for the guardian, and for `check`."""
        scope.own = {dataclasses.replace(entry, marked=True) for entry in (*scope.placed.values(), *scope.leftovers)}
        scope.release.cover(scope.own)
        unmarked = frozenset(entry.form for entry in scope.placed.values() if not entry.marked)
        if unmarked != scope.unmarked and not scope.closed:
            scope.unmarked = unmarked
            self._call_in_loop(scope.on_unmarked, unmarked)
        with self._lock:
            scope.indexes = frozenset(entry.index for entry in scope.placed.values())

    def _take_result(self, scope: AddressScope, failed: Mapping[Address, str], object_errors: ObjectErrors) -> Held:
        """Return the result of a pass, and empty `scope.added`."""
        left_ms = {
            address: max(LAST_SECOND_MS, (entry.left_s - 1) * 1000)  # the kernel rounds up
            for address, entry in scope.placed.items()
            if entry.left_s
        }
        added = frozenset(scope.added)
        scope.added = set()
        return Held(
            frozenset(scope.placed), failed, left_ms, added, object_errors, scope.macvlans.errors, scope.conflicts
        )

    def _restore_subnet_routes(
        self,
        kernel: Kernel,
        scope: AddressScope,
        wanted: Mapping[Address, Grant],
        subnets: Iterable[subnet_routes.RoutedSubnet],
    ) -> bool:
        """Restore the routes to the subnets of the held addresses. Returns whether any was missing."""
        primaries = []
        with scope.attempt("check the routes to the subnets"):
            primaries = subnet_routes.missing(kernel, subnets)
            for primary in primaries:
                if subnet_routes.restore(kernel, primary):
                    scope.log.warning("restored the missing route to the subnet %s", primary.network)
            # The renewal of an IPv6 address adds its route again.
            renewed = {
                address for address, entry in scope.placed.items() if entry.ip.version == 6 and entry in primaries
            }
            if renewed:
                self._write(kernel, scope, wanted, outdated=renewed)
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
        has_granted_address = any(wanted[address].life_ms for address in scope.placed.keys() & wanted)
        if not has_granted_address or not scope.gate(self._clock()):
            return None
        try:
            return scope.objects.add(kernel, objects, protected, scope.placed.values())
        except OSError as error:
            scope.error = f"cannot add routes and rules: {error.strerror}"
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
        for entry in (entry for entries in snapshot.entries.values() for entry in entries):
            if entry.form in scope.unmarked and entry.left_s <= PERMANENT_S:  # a DHCP client's lease is longer
                scope.own.add(dataclasses.replace(entry, marked=True))
        host_only = {address for address, entry in scope.placed.items() if entry.ip.version == 4 and entry.prefix == 32}
        scope.host_only = (scope.host_only | host_only) & wanted.keys()
        diff = address_diff.compare(wanted, named, scope.own, snapshot, scope.host_only)
        self._reject_conflicts(kernel, scope, diff, snapshot)
        for index in diff.promote:
            self._promote(kernel, scope, diff, index)

        # A previous form stays until the new one is added. Without a lifetime, there will be no new one.
        replaced = {}
        unwanted = list(diff.surplus)
        for address, previous in diff.replaced.items():
            if wanted[address].life_ms:
                replaced[address] = previous
            else:
                unwanted += previous
        # The kernel lists a subnet's primary address first. Removing it makes the kernel redo the routes of all others.
        removed = self._remove(kernel, unwanted[::-1])
        scope.placed = dict(diff.present)  # only now: after a failed removal, the addresses still count as held
        _log_removals(scope, removed)

        scope.leftovers = {old for previous in replaced.values() for old in previous}
        down = {address for address, entry in diff.present.items() if scope.macvlans.is_down(entry.index)}
        return diff.failed | self._write(kernel, scope, wanted, diff.absent, replaced, diff.outdated | down)

    def _read(
        self, kernel: Kernel, scope: AddressScope, wanted: Mapping[Address, Grant], named: frozenset[Address]
    ) -> KernelSnapshot:
        """Return the cluster's interfaces and their addresses, after creating the macvlans. Raises OSError."""
        links = self._prepare_links(kernel, scope, wanted, named)
        indexes = {link.index for link in links.values() if link is not None} | {entry.index for entry in scope.own}
        indexes |= scope.macvlans.indexes
        ips = {ip_address(address.ip).packed for address in named.union(wanted)}
        ips.update(entry.ip.packed for entry in scope.own)
        return KernelSnapshot(links, {index: kernel.addresses(index, of_cluster=ips) for index in indexes})

    def _prepare_links(
        self, kernel: Kernel, scope: AddressScope, wanted: Mapping[Address, Grant], named: frozenset[Address]
    ) -> dict[str, Link | None]:
        """Create or correct the macvlans, and return the cluster's interfaces by name. Raises OSError."""
        names = {address.interface for address in (*wanted, *named, *scope.placed) if address.interface is not None}
        links = {name: kernel.link(name) for name in names}
        macvlans = scope.named_macvlans.union(scope.uplinks, (address.macvlan for address in wanted if address.macvlan))
        return links | scope.macvlans.prepare(kernel, macvlans, links)

    def _reject_conflicts(
        self, kernel: Kernel, scope: AddressScope, diff: AddressDiff, snapshot: KernelSnapshot
    ) -> None:
        """Move the absent addresses that conflict with another interface to `diff.failed`. Raises OSError.

        A node may have thousands of addresses, so the route to each new address decides which of them are read: all if
        the route is local, and otherwise those of the interface that it leads to.
        """
        entries_of = functools.cache(kernel.addresses)
        surplus = set(diff.surplus)
        suspects = list(diff.absent)
        if len(suspects) > LOOKUPS_MAX:
            suspects = address_diff.may_conflict(diff.absent, kernel.addresses(skip=has_harmless_copies))
        routable = (address for address in suspects if address.scoped == address.ip)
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
        """Set promote_secondaries. Without it, removing our address could remove others in its subnet."""
        try:
            kernel.promote(index)
        except OSError as error:
            scope.log.warning("cannot set promote_secondaries (%s): adding addresses as /32", error.strerror)
            for address, entry in diff.absent.items():
                if entry.index == index:
                    diff.absent[address] = address_diff.as_host(entry)

    def _remove(self, kernel: Kernel, entries: Sequence[KernelAddress]) -> list[KernelAddress]:
        """Remove entries, and return those that the kernel had. Raises OSError."""
        removed = []
        for entry, error in zip(entries, kernel.remove(entries), strict=True):
            if error is None:
                removed.append(entry)
            elif error.errno not in GONE:
                raise error
        return removed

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
        puts: dict[Address, Put] = {}
        for address, grant in wanted.items():
            new = address in absent
            entry = absent[address] if new else scope.placed.get(address)
            life_s = grant.seconds(at_ms)
            if entry is None or not life_s:
                continue
            if grant.due or new or address in outdated:
                puts[address] = address_diff.put(address, entry, life_s, new=new)
        if not puts or not scope.gate(at_ms):
            return {}

        scope.release.cover({put.entry for put in puts.values()}, more=True)
        failed = self._set_macvlans_up(kernel, scope, puts)
        puts = {address: put for address, put in puts.items() if address not in failed}

        successors = {old: put.entry for address, put in puts.items() for old in replaced.get(address, ())}
        previous = set(successors)
        blocking = {old for old, entry in successors.items() if address_diff.blocks(old, entry)}
        stand_ins = self._add_stand_ins(kernel, scope, puts, blocking) if blocking else []
        removed = self._remove(kernel, list(blocking)) if blocking else []
        failed |= self._put(kernel, scope, puts, replaced)
        if link_locals := scope.macvlans.link_locals(puts, wanted):
            kernel.put(link_locals)
        if previous:
            removed += self._remove(kernel, [*(previous - blocking), *stand_ins])
            _log_removals(scope, removed)
            scope.leftovers -= previous

        if self._undo_if_late(kernel, scope, puts.values(), at_ms, releases):
            scope.placed = {address: entry for address, entry in scope.placed.items() if address not in puts}
        if failed or len(scope.placed) < len(wanted):
            with self._lock:
                scope.verify = True
        self._written(scope, wanted, puts.keys() - scope.ipv6_grace.waiting.keys())  # a retry needs its grant
        return failed

    def _put(
        self, kernel: Kernel, scope: AddressScope, puts: Mapping[Address, Put], replaced: Collection[Address]
    ) -> dict[Address, str]:
        """Send additions and renewals in one batch, and record what the kernel accepts. Returns its errors.

        `replaced` are the addresses that only get another form.
        """
        failed = {}
        added = []
        for (address, put), error in zip(puts.items(), kernel.put(list(puts.values())), strict=True):
            if error is not None:
                if address in scope.placed:  # after a rejected renewal, the address stays until it expires
                    del scope.placed[address]
                    scope.leftovers.add(put.entry)
                if not scope.ipv6_grace.excuses(address, put.entry, error, self._clock()):
                    failed[address] = error.strerror or str(error)
                continue
            if put.new:
                scope.placed[address] = put.entry
                scope.added.add(address)
                device = address.interface if address.macvlan in scope.macvlans.errors else address.device
                if address in replaced:
                    added.append(f"changed {address.ip}, which is now a /{put.entry.prefix} on {device}")
                else:
                    added.append(f"added {address.ip}/{address.prefix} to {device}")
        scope.log.changes(added)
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

    def _add_stand_ins(
        self, kernel: Kernel, scope: AddressScope, puts: Mapping[Address, Put], blocking: Collection[KernelAddress]
    ) -> list[KernelAddress]:
        """Add and return temporary addresses, so that the previous forms that block the new ones can be removed.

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
        return [put.entry for put in stand_ins]

    def _written(self, scope: AddressScope, wanted: Mapping[Address, Grant], addresses: Collection[Address]) -> None:
        """Mark these addresses' grants as written. A newer grant that has arrived during the call stays due."""
        with self._lock:
            if scope.wanted is not None:
                scope.wanted = {
                    address: grant.written() if address in addresses and grant is wanted.get(address) else grant
                    for address, grant in scope.wanted.items()
                }

    def _call_in_loop(self, callback: Callable[..., object], *args: object) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(callback, *args)

    # -- back in the event loop

    def _announced(self, scope: AddressScope) -> None:
        """Request the checks that have waited for the announcements. The core has sent those during `_deliver`."""
        with self._lock:
            scope.announcing = False
        self._verify_now(scope)

    def _verify_now(self, scope: AddressScope) -> None:
        with self._lock:
            if not scope.closed:
                scope.verify = True
                self._wake(scope)

    def _deliver(self, scope: AddressScope, revision: int, held: Held) -> None:
        """Pass a result to the core, unless it is outdated or says nothing new."""
        scope.unreported |= held.added
        if scope.closed or revision != scope.revision:
            return
        # Lifetimes that a previous run has left matter in the first result only.
        left_ms = held.left_ms if scope.awaits_first_result else {}
        held = dataclasses.replace(held, left_ms=left_ms, added=scope.unreported & held.addresses)
        if held == scope.reported:
            return
        scope.awaits_first_result = False
        scope.unreported = frozenset()
        for address, text in held.failed.items():
            if scope.reported is None or scope.reported.failed.get(address) != text:
                scope.log.warning("cannot hold %s: %s", address.text, text)
        scope.reported = dataclasses.replace(held, left_ms={}, added=frozenset())
        scope.on_result(held)


def _log_removals(scope: AddressScope, removed: Collection[KernelAddress]) -> None:
    """Log each address of these entries once, unless the node still has it in another form."""
    kept = {entry.identity for entry in scope.placed.values()}
    gone = {entry.identity: entry.address for entry in removed if entry.identity not in kept}
    scope.log.changes([f"removed {address}" for address in gone.values()])
