"""Make the kernel's routes and rules match those that one cluster wants. All calls block.

A takeover does not read the routing tables, which is slow with a full BGP table. It adds each object, and the kernel
rejects duplicates. The same requests restore objects that another program has removed. An existing route that differs
from the wanted route is corrected if this daemon added it, and only reported if another program did.

An object must not divert the heartbeats. The path to each other member is therefore looked up before and after an
addition that could affect it, and the object is removed again if that path has changed. If a path changes later, as
when a rule's table loses the route to the LAN, the objects that could affect it are removed and added again.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from vyos_agent.core.effects import Objects
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.links import macvlans
from vyos_agent.daemon.kernel.routing.routes import RouteState
from vyos_agent.daemon.kernel.rtnetlink import KINDS, Egress, Kernel, KernelAddress, SubnetIndex, ip_address
from vyos_agent.guardian.process import GONE
from vyos_api.agent.node_config import MAIN_TABLE, KernelObject, Route
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

ObjectErrors = Mapping[str, Mapping[KernelObject, str]]
"""Why objects were rejected, by group."""


class MemberPath(NamedTuple):
    """An address of another member, and the address from which this node reaches it."""

    member: str
    address: str
    source: str | None
    interface: str | None = None


class GroupObjects:
    """The routes and rules of one cluster in the kernel. Only the address worker uses it."""

    def __init__(self, name: str, release: PreparedRelease) -> None:
        self._log = ClusterLogger(logger, name)
        self._release = release
        self._present: dict[object, KernelObject] = {}
        """The routes and rules of this cluster that the kernel may have, by key."""
        self._overridden: set[object] = set()
        """The keys of our routes that another program's route overrides."""
        self._added: list[KernelObject] = []
        """What the current call of `add` has added, for the log."""
        self._first = True
        """Whether the kernel must still be searched for the objects of a previous run."""
        self._checked: dict[MemberPath, Egress | None] = {}
        """The paths after the last call of `add`, when no object diverted them."""

    def remove_unwanted(self, kernel: Kernel, wanted: Objects, named: Iterable[KernelObject]) -> None:
        """Remove the routes and rules that are not wanted. The first call also finds leftovers. Raises OSError."""
        keys = {obj.key for objects in wanted.values() for obj in objects}
        try:
            if self._first and (ours := keys.union(obj.key for obj in named)):
                self._present = {obj.key: obj for obj in kernel.objects() if obj.key in ours}
            self._first = False
            self._remove(kernel, [obj for key, obj in self._present.items() if key not in keys])
        finally:
            covered = {group: (*objects, *self._previous(objects)) for group, objects in wanted.items()}
            self._release.cover_objects(covered)

    def _previous(self, objects: Iterable[KernelObject]) -> list[Route]:
        """Return the installed routes whose next hop was edited. Each stays until the kernel accepts the new route."""
        pairs = ((route, self._present.get(route.key)) for route in objects if isinstance(route, Route))
        return [previous for route, previous in pairs if isinstance(previous, Route) and previous.via != route.via]

    def add(
        self, kernel: Kernel, wanted: Objects, protected: frozenset[MemberPath], shared: Collection[KernelAddress]
    ) -> ObjectErrors:
        """Add the objects that are missing or differ, unless they divert a path in `protected`. Raises OSError.

        `shared` are the cluster's addresses on this node.
        """
        at_risk = {peer for objects in wanted.values() for obj in objects for peer in _concerned(obj, protected)}
        protected = frozenset(peer for peer in at_risk if _is_usable(kernel, peer))
        detours = [peer for peer in protected if self._present and self._may_be_diverted(kernel, peer)]
        self._remove(kernel, [obj for obj in self._present.values() if self._is_suspect(obj, detours)])
        subnets = SubnetIndex(shared)
        self._added = []
        errors: dict[str, dict[KernelObject, str]] = {group: {} for group in wanted}
        for group, objects in wanted.items():
            for obj in objects:
                if error := self._add(kernel, obj, protected, subnets):
                    errors[group][obj] = error
        self._log.changes([f"added {obj.text}" for obj in self._added])
        self._checked = {peer: kernel.route(peer.address, peer.source) for peer in protected}
        return errors

    def _may_be_diverted(self, kernel: Kernel, peer: MemberPath) -> bool:
        path = kernel.route(peer.address, peer.source)
        if path is not None and path.gateway is None and self._checked.get(peer) is None:  # new, and has no next hop
            link = kernel.link(peer.interface) if peer.interface else None
            return link is not None and path.index != link.index  # as with a default route into a tunnel
        return peer not in self._checked or path != self._checked[peer]

    def _is_suspect(self, obj: KernelObject, detours: list[MemberPath]) -> bool:
        if isinstance(obj, Route) and obj.table == MAIN_TABLE:
            # It gets a checked path only when a better route is gone, and removing it would not bring that back.
            detours = [peer for peer in detours if peer not in self._checked]
        return bool(_concerned(obj, detours))

    def conflicts(self, kernel: Kernel, named: Iterable[KernelObject]) -> dict[KernelObject, str]:
        """Return the objects that conflict with an object of another program, each with its fix. Raises OSError."""
        return {obj: _conflict(obj) for obj in named if obj.key not in self._present and kernel.is_taken(obj)}

    def _add(self, kernel: Kernel, obj: KernelObject, protected: Iterable[MemberPath], shared: SubnetIndex) -> str:
        """Add one object. Returns why it is rejected, or ""."""
        previous = self._present.get(obj.key)
        before = {peer: kernel.route(peer.address, peer.source) for peer in _concerned(obj, protected)}
        try:
            error = kernel.add_object(obj, shared, replace=False)
        except OSError:  # only the reply may be lost, so the kernel may have the object
            self._present.setdefault(obj.key, obj)
            raise
        if error is not None and error.errno == errno.EEXIST and previous is not None:
            state = kernel.route_state(obj, shared) if isinstance(obj, Route) else RouteState.CURRENT
            if state is RouteState.REPLACED_BY_OTHER:
                self._forget(obj)  # `error` is still EEXIST, so the conflict is returned below
            elif state is RouteState.OVERRIDDEN_BY_OTHER:
                self._overridden.add(obj.key)
                return "a route of another program overrides it; remove that one, or give it a higher metric"
            elif state is RouteState.CURRENT and previous == obj:
                self._overridden.discard(obj.key)
                return ""
            elif obj.key in self._overridden:  # the kernel would replace the other program's route
                self._remove(kernel, [previous])
                error = kernel.add_object(obj, shared, replace=False)
            else:
                error = kernel.add_object(obj, shared, replace=True)
        if error is not None:  # the previous version of the object stays, because it may still work
            return _conflict(obj) if error.errno == errno.EEXIST else error.strerror or str(error)

        self._present[obj.key] = obj
        for peer, path in before.items():
            if path is not None and kernel.route(peer.address, peer.source) != path:
                kernel.remove_objects([obj])
                self._forget(obj)
                return f"it would divert the traffic to {peer.member} at {peer.address}"
        self._added.append(obj)
        return ""

    def _remove(self, kernel: Kernel, objects: Collection[KernelObject]) -> None:
        if not objects:
            return
        for error in kernel.remove_objects(objects):
            if error.errno not in GONE:
                raise error
        removed = [self._forget(obj) for obj in objects]
        self._log.changes([f"removed {obj.text}" for obj in removed])

    def _forget(self, gone: KernelObject) -> KernelObject:
        self._overridden.discard(gone.key)
        return self._present.pop(gone.key)


def sweep(open_kernel: type[Kernel], is_used: Callable[[KernelObject | str], bool]) -> None:
    """Remove the routes, rules and macvlans of all daemons, unless `is_used` returns True. Raises OSError."""
    with contextlib.closing(open_kernel()) as kernel:
        leftovers = [obj for obj in kernel.objects() if not is_used(obj)]
        kernel.remove_objects(leftovers)
        for text in (*(obj.text for obj in leftovers), *macvlans.sweep(kernel, is_used)):
            logger.info("removed %s, which no cluster uses", text)


def _conflict(obj: KernelObject) -> str:
    if isinstance(obj, Route) and obj.type == "unicast" and obj.via is None and obj.table == MAIN_TABLE:
        network = ipaddress.ip_network(obj.to)
        # It is probably the kernel's route to a connected subnet, without which a standby would lose that network.
        if 0 < network.prefixlen < network.max_prefixlen:
            halves = " and ".join(map(str, network.subnets()))
            return f"the node already has a route to this subnet; keep that one, and list {halves} instead"
    return f"another program has added one like it; {obj.HINT}"


def _concerned(obj: KernelObject, paths: Iterable[MemberPath]) -> list[MemberPath]:
    may_divert = KINDS[type(obj)].may_divert
    return [peer for peer in sorted(paths, key=str) if may_divert(obj, ip_address(peer.address))]


def _is_usable(kernel: Kernel, peer: MemberPath) -> bool:
    """Return whether heartbeats can take a path. Without a carrier or an address, it may fall to any summary route."""
    if peer.interface is None:
        return True
    link = kernel.link(peer.interface)
    to_source = kernel.route(peer.source) if peer.source else None
    return link is not None and link.up and to_source is not None and to_source.local
