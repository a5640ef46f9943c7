"""Prepare how the guardian releases one cluster's addresses if this process dies or hangs.

The guardian is a small process that watches the daemon. It encodes nothing, so its plan consists of finished netlink
requests, frames for the other members, and calls that stop host services. Two threads contribute to the plan:

* The address worker *covers* what the kernel may have, before it adds it. It also encodes the removal of each address,
  route, rule and macvlan, because hundreds of them would delay the event loop's heartbeats.
* The event loop prepares the frames, and selects what the guardian removes and what it keeps.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection, Iterable, Mapping, Set
from typing import NamedTuple

from vyos_agent.core.effects import Objects
from vyos_agent.daemon.kernel import rtnetlink
from vyos_agent.daemon.kernel.links import link_messages
from vyos_agent.daemon.kernel.rtnetlink import KernelAddress
from vyos_agent.guardian.plan import Calls, PreparedDatagram, ReleasePlans
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)


class _MacvlanRequests(NamedTuple):
    """The encoded requests for both ways to release a macvlan."""

    down: bytes
    deletion_joining: bytes

    @classmethod
    def of(cls, index: int) -> _MacvlanRequests:
        return cls(link_messages.up_or_down(index, up=False), link_messages.deletion_joining(index))


class PreparedRelease:
    """What the guardian does to release the addresses of one cluster."""

    def __init__(self, plans: ReleasePlans, name: str) -> None:
        self._plans = plans
        self._name = name
        self._number = plans.open()
        """The number of this cluster's plan; None if no plan was free, or after `close`."""
        if self._number is None:
            self._warn("this node serves too many clusters")
        self._noticed = self.count
        """The number of releases that the core has processed."""
        self._at_begin = self._noticed
        """`count` at the beginning of the core's turn. A release during a turn is left for the next turn."""
        self._lock = threading.Lock()
        # Protected by the lock:
        self._address_removals: Mapping[KernelAddress, bytes] = {}
        self._kept: frozenset[tuple[str, int]] = frozenset()
        """The `KernelAddress.identity` of each address that the guardian leaves in the kernel."""
        self._objects: Objects = {}
        self._object_removals: Mapping[str, list[bytes]] = {}
        """The requests that remove `_objects`, by group."""
        self._groups: Collection[str] = ()
        self._macvlans: Mapping[int, int] = {}
        self._by_macvlan: Mapping[int, _MacvlanRequests] = {}
        self._originals: Mapping[int, Mapping[str, int]] = {}
        self._restorations: Mapping[int, bytes] = {}
        """The requests that restore `_originals`, by the index of the parent interface."""
        self._kept_uplinks: Set[int] = frozenset()
        self._requests: tuple[bytes, ...] = ()
        self._datagrams: tuple[PreparedDatagram, ...] | None = None  # None without a plan; empty without a link
        self._calls: Calls = ("", ())

    @property
    def count(self) -> int:
        """How often the guardian has released these addresses."""
        return self._plans.releases[self._number] if self._number is not None else 0

    # -- called by the event loop

    @property
    def done(self) -> bool:
        """Whether the guardian has released the addresses and the core has not processed this yet."""
        return self.count != self._noticed

    def begin_turn(self) -> bool:
        """Return whether the guardian has released the addresses since the core's previous turn."""
        self._at_begin = self.count
        return self._at_begin != self._noticed

    def end_turn(self, run_by_ms: int) -> None:
        """Record the end of a turn. The guardian acts if there is no other turn before `run_by_ms`."""
        self._noticed = self._at_begin
        if self._number is not None and self._datagrams is not None:
            self._plans.schedule(self._number, run_by_ms)

    def prepare(
        self,
        datagrams: Iterable[PreparedDatagram],
        kept: Iterable[tuple[str, int]],
        calls: Calls = ("", ()),
        groups: Collection[str] = (),
    ) -> None:
        """Replace the plan. The guardian will send `datagrams`, remove all addresses except `kept`, stop host services
        with `calls`, and remove the routes and rules of `groups`."""
        with self._lock:
            self._datagrams = tuple(datagrams)
            self._calls = calls
            kept = frozenset(kept)
            if kept != self._kept or groups != self._groups:
                self._kept = kept
                self._groups = groups
                self._select_requests()
            self._write()

    def keep_uplinks(self, indexes: Set[int]) -> None:
        """Set the uplinks that the guardian always leaves up. This applies from the next `prepare` on."""
        with self._lock:
            if indexes != self._kept_uplinks:
                self._kept_uplinks = indexes
                self._select_requests()

    def cancel(self) -> None:
        """Let the guardian do nothing until `prepare` is called again."""
        self._datagrams = None
        if self._number is not None:
            self._plans.schedule(self._number, 0)

    def close(self) -> None:
        """Delete the plan."""
        with self._lock:
            if self._number is not None:
                self._plans.close(self._number)
                self._number = None

    # -- called by the address worker

    def cover(self, entries: Collection[KernelAddress], *, more: bool = False) -> None:
        """Set the addresses that the kernel may have. With `more`, add `entries` to the known addresses instead."""
        known = self._address_removals  # only this thread changes it
        removals = dict(known) if more else {}
        for entry in entries:
            removals[entry] = known.get(entry) or rtnetlink.removal(entry)
        if removals == known:
            return
        with self._lock:
            self._address_removals = removals
            self._select_requests()
            self._write()

    def cover_objects(self, objects: Objects) -> None:
        """Set the routes and rules that the kernel may have."""
        if objects == self._objects:
            return
        removals = {group: rtnetlink.object_removals(of_group) for group, of_group in objects.items()}
        with self._lock:
            self._objects = objects
            self._object_removals = removals
            self._select_requests()
            self._write()

    def cover_macvlans(self, parents: Mapping[int, int], originals: Mapping[int, Mapping[str, int]]) -> None:
        """Set the macvlans that the kernel may have. `parents` maps the index of each to the index of its parent.

        `originals` has the sysctls to restore on each parent, by index, unless another cluster has a macvlan there.
        """
        if parents == self._macvlans and originals == self._originals:
            return
        by_macvlan = {index: self._by_macvlan.get(index) or _MacvlanRequests.of(index) for index in parents}
        restorations = {parent: link_messages.ipv4_change(parent, sysctls) for parent, sysctls in originals.items()}
        with self._lock:
            self._macvlans = parents
            self._by_macvlan = by_macvlan
            self._originals = originals
            self._restorations = restorations
            self._select_requests()
            self._write()

    # -- with the lock held

    def _select_requests(self) -> None:
        requests: list[bytes] = []
        for group in self._groups:
            requests += self._object_removals.get(group, ())
        requests += (removal for entry, removal in self._address_removals.items() if entry.identity not in self._kept)
        requests += self._macvlan_requests()
        self._requests = tuple(requests)

    def _macvlan_requests(self) -> list[bytes]:
        """Return the requests that set the macvlans without a kept address down, or delete them if that is faster."""
        used = {entry.index for entry in self._address_removals if entry.identity in self._kept}
        used.update(self._kept_uplinks)
        unused = self._macvlans.keys() - used
        if len(unused) <= link_messages.DOWN_MAX:
            return [self._by_macvlan[index].down for index in unused]

        restored = self._restorations.keys() - {self._macvlans.get(index) for index in used}
        # One macvlan remains on each other parent, because its alias stores the sysctls that a later run restores.
        one_by_parent = {self._macvlans[index]: index for index in unused}
        remaining = {index for parent, index in one_by_parent.items() if parent not in restored}
        requests = [self._by_macvlan[index].down for index in remaining]
        if deleted := unused - remaining:
            requests += link_messages.deletion(self._by_macvlan[index].deletion_joining for index in deleted)
        requests += (self._restorations[parent] for parent in restored)
        return requests

    def _write(self) -> None:
        if self._number is None or self._datagrams is None:
            return
        if not self._plans.write(self._number, (self._requests, self._datagrams, self._calls)):
            self._warn("it has too many addresses")
            self.cancel()

    def _warn(self, why: str) -> None:
        text = "the guardian cannot protect this cluster, because %s: after a crash, addresses stay until they expire"
        ClusterLogger(logger, self._name).warning(text, why)
