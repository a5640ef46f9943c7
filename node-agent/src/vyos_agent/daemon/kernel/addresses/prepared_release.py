"""Prepare how the guardian releases one cluster's addresses if this process dies or hangs.

The event loop prepares the frames, and the address worker reports which addresses and other objects the kernel may
have.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection, Iterable, Mapping, Set

from vyos_agent.core.effects import Objects
from vyos_agent.daemon.kernel import rtnetlink
from vyos_agent.daemon.kernel.links import link_requests
from vyos_agent.daemon.kernel.rtnetlink import KernelAddress
from vyos_agent.guardian.plan import Calls, PreparedDatagram, ReleasePlans
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)


class PreparedRelease:
    """What the guardian does to release the addresses of one cluster."""

    def __init__(self, plans: ReleasePlans, name: str) -> None:
        self._plans = plans
        self._name = name
        self._number = plans.open()
        if self._number is None:
            self._warn("this node serves too many clusters")
        self._at_begin = self._noticed = self.count
        self._lock = threading.Lock()
        # Protected by the lock:
        self._entries: frozenset[KernelAddress] = frozenset()
        self._kept: frozenset[tuple[str, int]] = frozenset()
        self._objects: Objects = {}
        self._groups: Collection[str] = ()
        self._macvlans: Mapping[int, int] = {}
        self._restorations: Mapping[int, bytes] = {}
        self._kept_uplinks: Set[int] = frozenset()
        self._requests: tuple[bytes, ...] = ()
        self._datagrams: tuple[PreparedDatagram, ...] = ()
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
        if self._number is not None and self._datagrams:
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
            self._choose(self._entries, frozenset(kept), self._objects, groups)
            self._write()

    def keep_uplinks(self, indexes: Set[int]) -> None:
        """Set the uplinks that the guardian always leaves up. This applies from the next `prepare` on."""
        with self._lock:
            if indexes != self._kept_uplinks:
                self._kept_uplinks = indexes
                self._encode()

    def cancel(self) -> None:
        """Let the guardian do nothing until `prepare` is called again."""
        self._datagrams = ()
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
        with self._lock:
            entries = self._entries.union(entries) if more else frozenset(entries)
            if self._choose(entries, self._kept, self._objects, self._groups):
                self._write()

    def cover_objects(self, objects: Objects) -> None:
        """Set the routes and rules that the kernel may have."""
        with self._lock:
            if self._choose(self._entries, self._kept, objects, self._groups):
                self._write()

    def cover_macvlans(self, parents: Mapping[int, int], restorations: Mapping[int, bytes]) -> None:
        """Set the macvlans that the kernel may have. `parents` maps the index of each to the index of its parent.

        `restorations` has the request that restores a parent's sysctls, by index, unless another cluster needs them.
        """
        with self._lock:
            if (parents, restorations) != (self._macvlans, self._restorations):
                self._macvlans = parents
                self._restorations = restorations
                self._encode()
                self._write()

    def _choose(
        self,
        entries: frozenset[KernelAddress],
        kept: frozenset[tuple[str, int]],
        objects: Objects,
        groups: Collection[str],
    ) -> bool:
        """Store the arguments, and encode the removal requests again if they have changed. Returns True if so."""
        if (entries, kept, objects, groups) == (self._entries, self._kept, self._objects, self._groups):
            return False
        self._entries = entries
        self._kept = kept
        self._objects = objects
        self._groups = groups
        self._encode()
        return True

    def _encode(self) -> None:
        # The macvlans without a kept address are set down, or deleted if there are more than DOWN_MAX.
        used = {entry.index for entry in self._entries if entry.place in self._kept}.union(self._kept_uplinks)
        down = unused = self._macvlans.keys() - used
        restored: set[int] = set()
        if len(unused) > link_requests.DOWN_MAX:
            restored = self._restorations.keys() - {self._macvlans.get(index) for index in used}
            # One macvlan remains on each other parent, because its alias stores the sysctls that a later run restores.
            one_by_parent = {self._macvlans[index]: index for index in unused}
            down = {index for parent, index in one_by_parent.items() if parent not in restored}
        self._requests = (
            *rtnetlink.object_removals(obj for group in self._groups for obj in self._objects.get(group, ())),
            *(rtnetlink.removal(entry) for entry in self._entries if entry.place not in self._kept),
            *(link_requests.up_or_down(index, up=False) for index in down),
            *(link_requests.deletion(unused - down) if unused - down else ()),
            *(self._restorations[parent] for parent in restored),
        )

    def _write(self) -> None:
        if self._number is None or not self._datagrams:
            return
        if not self._plans.write(self._number, (self._requests, self._datagrams, self._calls)):
            self._warn("it has too many addresses")
            self.cancel()

    def _warn(self, why: str) -> None:
        text = "the guardian cannot protect this cluster, because %s: after a crash, addresses stay until they expire"
        ClusterLogger(logger, self._name).warning(text, why)
