"""The macvlans that have the virtual MAC addresses. All calls block.

Every member has the macvlans, so that its firewall and daemons can name them, and a takeover need not create them. A
macvlan is up only while it has shared addresses. Otherwise, it would still forward, and its frames would make the
switches send the owner's traffic to this node. An uplink's macvlan is up while this member owns the group.

A macvlan needs other sysctls on its parent interface, which must be restored when the last macvlan goes, even after a
crash. Their previous values are therefore stored in the kernel, in each macvlan's alias. That alias is the *mark* by
which a daemon recognizes its macvlans.
"""

from __future__ import annotations

import collections
import contextlib
import errno
import functools
import ipaddress
import logging
import re
import threading
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from vyos_agent.daemon.kernel import rtnetlink
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.links import link_messages
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, Link, Put
from vyos_api.agent.node_config import VRRP_MACS, Address, Macvlan, is_link_local
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

ON_PARENT = {"arp_ignore": 1, "arp_announce": 2}
"""Sysctls that keep the parent interface from using shared addresses in ARP, which would reveal its MAC address."""
ON_MACVLAN = {"arp_ignore": 1, "rp_filter": 2, "arpfilter": 0, "promote_secondaries": 1}
"""The sysctls of a macvlan. Reverse-path filtering is loose, because the route to a client may use the parent."""
STRICT = 1
LOOSE = 2
"""Values of rp_filter. The kernel uses the maximum of the interface's value and net.ipv4.conf.all.rp_filter."""
OURS = ON_PARENT | {"rp_filter": LOOSE}
"""The only sysctl values that this daemon sets on a parent interface. Any other value comes from the administrator."""
ALL = "/proc/sys/net/ipv4/conf/all/{}"
TOLERATED = {"arp_filter": 0, "arp_ignore": 1}
"""The highest values of net.ipv4.conf.all.* with which a macvlan still replies to the clients' ARP requests."""

_lock = threading.Lock()
"""Protects the sysctls of the parent interfaces, which all clusters and `sweep` change."""


class Mark(NamedTuple):
    """The alias by which a daemon recognizes its macvlan, with the previous settings of the parent interface."""

    parent: int
    arp_ignore: int
    arp_announce: int
    rp_filter: int

    @property
    def alias(self) -> str:
        """The text that `ip link` shows."""
        return "vyos-cluster: interface {} had arp_ignore={} arp_announce={} rp_filter={}".format(*self)

    def originals(self, rp_filter_of_all: int) -> dict[str, int]:
        """Return the previous values of the sysctls that this daemon changes on the parent interface."""
        changed = OURS if max(rp_filter_of_all, self.rp_filter) == STRICT else ON_PARENT
        return {name: getattr(self, name) for name in changed}


def _mark(link: Link) -> Mark | None:
    match = re.fullmatch(r"vyos-cluster: interface (\d+) had \w+=(\d+) \w+=(\d+) \w+=(\d+)", link.details.alias)
    return Mark(*map(int, match.groups())) if match else None


class Macvlans:
    """The macvlans of one cluster. Only the address worker uses it."""

    def __init__(self, name: str, release: PreparedRelease) -> None:
        self.errors: dict[Macvlan, str] = {}
        """The error of each macvlan that cannot be used."""
        self.indexes: frozenset[int] = frozenset()
        """The indexes of the macvlans that the kernel has."""
        self._log = ClusterLogger(logger, name)
        self._release = release
        self._links: dict[str, Link] = {}
        """The cluster's existing macvlans, by name."""
        self._wanted: set[str] = set()
        self._up: set[int] = set()

    def prepare(
        self, kernel: Kernel, wanted: Collection[Macvlan], known: Mapping[str, Link | None]
    ) -> dict[str, Link | None]:
        """Create or correct these macvlans. `known` are interfaces that have just been read. Raises OSError.

        Returns the interface that gets the addresses of each macvlan, by the macvlan's name. That is the macvlan
        itself, its parent if the macvlan is rejected, or None if the parent is missing.
        """
        self._wanted = {macvlan.name for macvlan in wanted}
        self.errors = {}
        if not (wanted or self._links):
            return {}
        devices: dict[str, Link | None] = {}
        with _lock:
            existing = kernel.macvlans()
            if renamed := [link for link in existing if link.index in self.indexes and link.name not in self._links]:
                _delete(kernel, renamed)
                existing = kernel.macvlans()

            parent_names = {macvlan.interface for macvlan in wanted}
            parents = {name: known[name] if name in known else kernel.link(name) for name in parent_names}
            if updates := _mark_updates(filter(None, parents.values()), existing):
                kernel.attempt(updates)
                existing = kernel.macvlans()

            our_names = self._wanted | self._links.keys()
            self._links = {link.name: link for link in existing if link.name in our_names and _mark(link)}
            before = dict(self._links)
            on_device = collections.defaultdict[int, list[Link]](list)
            for link in existing:
                on_device[link.details.lower].append(link)

            of_all = functools.cache(_of_all)
            for macvlan in sorted(wanted):
                parent = parents[macvlan.interface]
                devices[macvlan.name] = parent
                if parent is None or (macvlan.of_uplink and parent.type != rtnetlink.ARPHRD_ETHER):
                    continue
                try:
                    # If the parent is a macvlan itself, the kernel attaches ours to the device below it.
                    siblings = on_device[parent.details.lower or parent.index]
                    devices[macvlan.name] = self._prepare(kernel, macvlan, parent, siblings, of_all)
                except OSError as error:
                    self.errors[macvlan] = error.strerror or str(error)

        created = (
            macvlan
            for macvlan in sorted(wanted)
            if self._links.get(macvlan.name) not in (None, before.get(macvlan.name))
        )
        self._log.changes([f"created the {macvlan.text}" for macvlan in created])
        self.indexes = frozenset(link.index for link in self._links.values())
        self._up = {link.index for link in self._links.values() if link.details.enabled}
        self._cover(existing, of_all)
        return devices

    def _cover(self, existing: Iterable[Link], of_all: Callable[[str], int]) -> None:
        """Pass our macvlans to the guardian, with the sysctls of the parents that no other cluster shares."""
        marks = {link.index: mark for link in self._links.values() if (mark := _mark(link))}
        shared = {mark.parent for link in existing if link.name not in self._links and (mark := _mark(link))}
        originals = {
            mark.parent: mark.originals(of_all("rp_filter"))
            for mark in set(marks.values())
            if mark.parent not in shared
        }
        self._release.cover_macvlans({index: mark.parent for index, mark in marks.items()}, originals)

    def is_down(self, index: int) -> bool:
        """Return whether an interface is a macvlan of this cluster that is down."""
        return index not in self._up and index in self.indexes

    def set_up(self, kernel: Kernel, indexes: Collection[int]) -> dict[int, OSError]:
        """Set some of the macvlans up. Returns the kernel's errors by index.

        One batch is much faster during a move: after each system call, this thread waits for the busy event loop.
        """
        results = kernel.attempt([link_messages.up_or_down(index, up=True) for index in indexes])
        errors = {index: error for index, error in zip(indexes, results, strict=True) if error}
        self._up.update(indexes - errors.keys())
        return errors

    def set_uplinks_up(self, kernel: Kernel, uplinks: Iterable[Macvlan]) -> None:
        """Set these macvlans up if they exist. Errors are added to `errors`."""
        existing = {link.index: macvlan for macvlan in uplinks if (link := self._links.get(macvlan.name))}
        down = set(filter(self.is_down, existing))
        if not down:
            return
        for index, error in self.set_up(kernel, down).items():
            self.errors = self.errors | {existing[index]: error.strerror or str(error)}

    def set_down_unless(self, kernel: Kernel, addresses: Iterable[KernelAddress], uplinks: Iterable[Macvlan]) -> None:
        """Set each macvlan down unless it has one of `addresses` or is in `uplinks`. Raises OSError.

        If that affects more than DOWN_MAX macvlans, they are deleted, which is faster. `prepare` creates them again.
        """
        if not self._up:
            return
        of_uplinks = (self._links[macvlan.name].index for macvlan in uplinks if macvlan.name in self._links)
        unused = self._up.difference((entry.index for entry in addresses), of_uplinks)
        self._up = self._up - unused
        if len(unused) > link_messages.DOWN_MAX:
            with contextlib.suppress(OSError):  # setting them down may still work
                self._remove(kernel, unused)
                return
        for error in kernel.attempt([link_messages.up_or_down(index, up=False) for index in unused]):
            if error is not None and error.errno != errno.ENODEV:
                raise error

    def remove_unwanted(self, kernel: Kernel) -> None:
        """Delete the macvlans that are down and no longer wanted. Raises OSError."""
        self._remove(kernel, {link.index for name, link in self._links.items() if name not in self._wanted} - self._up)

    def link_locals(self, puts: Mapping[Address, Put], wanted: Collection[Address]) -> list[Put]:
        """Return the link-local addresses to add or renew along with `puts`. IPv6 neighbor discovery needs them.

        Each address is derived from the MAC address (RFC 4291 appendix A), so all owners use the same. An address from
        the kernel would be unusable during duplicate address detection, and forever if the previous owner replied.
        """
        if not self._links:
            return []
        provided = {address.device for address in wanted if is_link_local(address.ip)}
        by_link: dict[str, Put] = {}
        for address, put in puts.items():
            link = self._links.get(address.device or "")
            if link is None or link.index != put.entry.index:  # the address is not on a macvlan
                continue
            if ":" in address.ip and link.name not in provided:
                entry = KernelAddress(link.index, _link_local(link.mac), 64)
                by_link[link.name] = Put(entry, put.life_s, new=False)
        return list(by_link.values())

    def _remove(self, kernel: Kernel, indexes: Collection[int]) -> None:
        """Delete these macvlans, and forget them. Raises OSError."""
        links = [link for link in self._links.values() if link.index in indexes]
        with _lock:
            _delete(kernel, links)
        for link in links:
            del self._links[link.name]
        self._log.changes([f"removed {link.name}" for link in links])
        self.indexes = self.indexes.difference(indexes)

    def _prepare(
        self, kernel: Kernel, wanted: Macvlan, parent: Link, siblings: list[Link], of_all: Callable[[str], int]
    ) -> Link:
        """Create or correct one macvlan. `siblings` are the macvlans on the same device. Raises OSError."""
        mac = rtnetlink.packed(wanted.mac)
        link = self._links.get(wanted.name)
        active_siblings = [other for other in siblings if other.details.enabled and other.name != wanted.name]
        for other in (parent, *active_siblings):
            if other.mac == mac and _mark(other) is None:
                problem = f"{other.name} has this MAC address, and does not belong to VyosCluster"
                raise OSError(errno.EADDRINUSE, problem)
        if not wanted.mac.startswith(VRRP_MACS[6]):  # a macvlan for IPv6 needs no ARP
            for name, maximum in TOLERATED.items():
                if (value := of_all(name)) > maximum:
                    raise OSError(errno.EINVAL, f"net.ipv4.conf.all.{name} is {value}: set it to {maximum}")

        if link is not None and (link.mac != mac or link not in siblings):
            _delete(kernel, [self._links.pop(link.name)])
            link = None
        if link is None:
            link = _create(kernel, wanted, parent, siblings)
            self._links[wanted.name] = link
            siblings.append(link)

        # Check the sysctls on every call, because udev overwrites them shortly after an interface is created.
        forwarding = {"forwarding": parent.details.ipv4.get("forwarding", 0)}
        on_parent = dict(ON_PARENT)
        if parent.details.ipv4.get("arp_ignore") == 2:  # stricter than ours, so it stays
            on_parent["arp_ignore"] = 2
        if max(of_all("rp_filter"), parent.details.ipv4.get("rp_filter", 0)) == STRICT:
            on_parent["rp_filter"] = LOOSE  # the route back uses the macvlan if the macvlan has the subnet
        changes = [*_changes(link, ON_MACVLAN | forwarding), *_changes(parent, on_parent)]
        if link.details.mtu != (mtu := parent.details.mtu):  # the kernel propagates only a lower MTU
            changes.append(link_messages.change(link.index, {"IFLA_MTU": mtu}))
        kernel.change(changes)
        return link


def sweep(kernel: Kernel, is_used: Callable[[str], bool]) -> list[str]:
    """Delete the macvlans of a previous run, except those in use. Returns their names. Raises OSError."""
    with _lock:
        leftovers = [link for link in kernel.macvlans() if _mark(link) and not is_used(link.name)]
        _delete(kernel, leftovers)
    return [link.name for link in leftovers]


def _link_local(mac: bytes) -> str:
    """Return the modified EUI-64 address: invert the MAC's universal/local bit, and insert ff:fe in the middle."""
    interface_id = bytes([mac[0] ^ 0x02]) + mac[1:3] + b"\xff\xfe" + mac[3:]
    return str(ipaddress.IPv6Address(b"\xfe\x80" + bytes(6) + interface_id))


def _mark_updates(parents: Iterable[Link], existing: Iterable[Link]) -> list[bytes]:
    """Return the requests that save the administrator's changes of the parents' sysctls in the macvlans' aliases."""
    changed = {
        parent.index: {name: value for name, value in parent.details.ipv4.items() if value != OURS.get(name, value)}
        for parent in parents
    }
    requests = []
    for link in existing:
        if mark := _mark(link):
            updated = mark._replace(**changed.get(mark.parent, {}))
            if updated != mark:
                requests.append(link_messages.change(link.index, {"IFLA_IFALIAS": updated.alias}))
    return requests


def _create(kernel: Kernel, wanted: Macvlan, parent: Link, existing: Iterable[Link]) -> Link:
    if kernel.link(wanted.name) is not None:
        raise OSError(errno.EEXIST, f"{wanted.name} exists, and does not belong to VyosCluster")

    # Only the first macvlan on a parent sees the parent's original sysctls. The others copy its mark.
    sysctls = parent.details.ipv4
    first = Mark(
        parent.index, sysctls.get("arp_ignore", 0), sysctls.get("arp_announce", 0), sysctls.get("rp_filter", 0)
    )
    mark = next((other for link in existing if (other := _mark(link)) and other.parent == parent.index), first)
    vrf = parent.details.master if parent.in_vrf else None
    creation = link_messages.macvlan_creation(
        wanted.name, wanted.mac, parent=parent.index, group=parent.details.group, vrf=vrf
    )
    marking = link_messages.change(0, {"IFLA_IFNAME": wanted.name, "IFLA_IFALIAS": mark.alias})
    kernel.change([creation, marking])  # together, so that a killed daemon leaves no macvlan without its mark
    link = kernel.link(wanted.name)
    if link is None:
        raise OSError(errno.ENODEV, f"another program has removed {wanted.name}")
    with contextlib.suppress(OSError):  # the kernel has no IPv6
        kernel.change([link_messages.no_link_local(link.index)])
    return link


def _delete(kernel: Kernel, links: Collection[Link]) -> None:
    """Delete these macvlans, and restore the sysctls of each parent interface that has none of our macvlans left."""
    if not links:
        return
    try:
        kernel.change(link_messages.deletion(link_messages.deletion_joining(link.index) for link in links))
    except OSError as error:
        if error.errno != errno.ENODEV:  # ENODEV means that one macvlan was already gone; the rest are deleted
            raise
    in_use = {mark.parent for link in kernel.macvlans() if (mark := _mark(link))}
    for mark in {mark for link in links if (mark := _mark(link)) and mark.parent not in in_use}:
        if (parent := kernel.link(mark.parent)) is not None:
            originals = mark.originals(_of_all("rp_filter"))
            unchanged = (name for name in originals if parent.details.ipv4.get(name) == OURS[name])
            kernel.change(_changes(parent, {name: originals[name] for name in unchanged}))


def _of_all(name: str) -> int:
    """Return the sysctl net.ipv4.conf.all.NAME."""
    with open(ALL.format(name)) as file:
        return int(file.read())


def _changes(link: Link, wanted: Mapping[str, int]) -> list[bytes]:
    """Return a request only if sysctls differ, because every request causes an event that triggers `prepare` again."""
    differing = {name: value for name, value in wanted.items() if link.details.ipv4.get(name, value) != value}
    return [link_messages.ipv4_change(link.index, differing)] if differing else []
