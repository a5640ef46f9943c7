"""Make the kernel's routes and rules match those that one cluster wants. All calls block.

A takeover does not read the routing tables, which takes long on a router with a full BGP table. It adds each object,
and the kernel refuses one that exists. The same requests restore objects that another program has removed.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import logging
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from vyos_agent.core.effects import Objects
from vyos_agent.edge.kernel import macvlans
from vyos_agent.edge.kernel.prepared_release import PreparedRelease
from vyos_agent.edge.kernel.rtnetlink import KINDS, Kernel
from vyos_agent.guardian.process import GONE
from vyos_api.node_config import KernelObject, Macvlan
from vyos_api.runtime.log_format import About

logger = logging.getLogger(__name__)

Refusals = Mapping[str, Mapping[KernelObject, str]]
"""Why objects were refused, by group."""


class MemberPath(NamedTuple):
    """An address of another member, and the address from which this node reaches it."""

    member: str
    address: str
    source: str | None


class GroupObjects:
    """The routes and rules of one cluster in the kernel. Only the address worker uses it."""

    def __init__(self, name: str, release: PreparedRelease) -> None:
        self._log = About(logger, name)
        self._release = release
        self._present: dict[object, KernelObject] = {}
        """What the kernel may have, by key."""
        self._first = True
        self._protected: frozenset[MemberPath] = frozenset()

    def remove_unwanted(self, kernel: Kernel, wanted: Objects, named: Iterable[KernelObject]) -> None:
        """Remove all other objects. The first call finds those of the configuration that a former run has left."""
        keys = {found.key for objects in wanted.values() for found in objects}
        try:
            if self._first and (ours := keys.union(found.key for found in named)):
                self._present = {found.key: found for found in kernel.objects() if found.key in ours}
            self._first = False
            self._remove(kernel, [found for key, found in self._present.items() if key not in keys])
        except OSError as error:  # the addresses must not wait for that
            self._log.error("cannot remove routes and rules: %s", error.strerror)
        self._release.cover_objects(wanted)

    def add(self, kernel: Kernel, wanted: Objects, protected: frozenset[MemberPath]) -> Refusals:
        """Add the objects that are missing or differ, unless they change one of these paths. Raises OSError."""
        new, self._protected = protected - self._protected, protected
        # An object that was added before a member was known must be tried again, if it may be the cause of a detour.
        detours = [p for p in new if self._present and not _is_direct(kernel, p)]
        self._remove(kernel, [found for found in self._present.values() if _concerned(found, detours)])
        return {
            group: {found: why for found in objects if (why := self._add(kernel, found, protected))}
            for group, objects in wanted.items()
        }

    def conflicts(self, kernel: Kernel, named: Iterable[KernelObject]) -> dict[KernelObject, str]:
        """Return the objects that the kernel would refuse because of another program's, and the fix."""
        try:
            return {o: _conflict(o) for o in named if o.key not in self._present and kernel.is_taken(o)}
        except OSError:  # a takeover tries them anyway
            return {}

    def _add(self, kernel: Kernel, found: KernelObject, protected: Iterable[MemberPath]) -> str:
        """Add one object. Returns why it is refused, or ""."""
        former = self._present.get(found.key)
        before = {p: kernel.route(p.address, p.source) for p in _concerned(found, protected)}
        refusal = kernel.add_object(found, replace=former not in (None, found))
        if refusal is not None and former == found and refusal.errno == errno.EEXIST:
            return ""
        if refusal is not None:
            if former == found:  # otherwise, the former form stays and still forwards
                self._remove(kernel, [found])
            if refusal.errno == errno.EEXIST:
                return _conflict(found)
            return refusal.strerror or str(refusal)
        self._present[found.key] = found
        for each, path in before.items():
            if path is not None and kernel.route(each.address, each.source) != path:
                kernel.remove_objects([self._present.pop(found.key)])
                return f"it would divert the traffic to {each.member} at {each.address}"
        self._log.info("added %s", found.text)
        return ""

    def _remove(self, kernel: Kernel, objects: Collection[KernelObject]) -> None:
        if not objects:
            return
        for refusal in kernel.remove_objects(objects):
            if refusal.errno not in GONE:
                raise refusal
        for found in objects:
            self._log.info("removed %s", self._present.pop(found.key).text)


def sweep(named: Iterable[KernelObject], named_macvlans: Iterable[Macvlan]) -> None:
    """Remove what a former run has left, except the named objects, which their clusters adopt or remove."""
    keys = {found.key for found in named}
    try:
        with contextlib.closing(Kernel()) as kernel:
            left = [found for found in kernel.objects() if found.key not in keys]
            kernel.remove_objects(left)
            texts = [*(found.text for found in left), *macvlans.sweep(kernel, named_macvlans)]
    except OSError as error:
        logger.error("cannot remove the kernel objects of a former run: %s", error.strerror)
        return
    for text in texts:
        logger.info("removed %s, which a former run has left", text)


def _conflict(found: KernelObject) -> str:
    return f"another program has added one like it; {found.CURE}"


def _concerned(found: KernelObject, paths: Iterable[MemberPath]) -> list[MemberPath]:
    return [p for p in sorted(paths, key=str) if KINDS[type(found)].may_divert(found, ipaddress.ip_address(p.address))]


def _is_direct(kernel: Kernel, each: MemberPath) -> bool:
    path = kernel.route(each.address, each.source)
    return path is not None and path.gateway is None
