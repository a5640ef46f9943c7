"""Compute remaining lifetimes, and the difference between wanted and existing addresses. Pure.

The address worker calls `compare` with what it has read from the kernel, and carries out the result. An `Address` is
what the configuration says. An *entry* is its *form* in the kernel: with an interface, a prefix and a broadcast
address. All forms of an address have one *identity*: the IP alone, or the IP and the interface if it is link-local.
So if an edit moves 10.0.0.1 from eth0 to eth1, the entry on eth0 is `replaced`: it stays until eth1 has the address.

Two rules limit every change. First, only our addresses are changed: those with our mark (a value of IFA_PROTO), or
added by this run of the daemon. Second, removing one of them must not remove another program's address. When the
primary address of a subnet is removed, the kernel also removes the secondary ones, unless the interface has
promote_secondaries. A shared address therefore gets the prefix of its subnet only on interfaces with that setting.
"""

from __future__ import annotations

import collections
import dataclasses
from collections.abc import Callable, Collection, Iterable, Mapping

from vyos_agent.daemon.kernel import rtnetlink
from vyos_agent.daemon.kernel.rtnetlink import KernelAddress, Link, Put
from vyos_api.agent.node_config import Address, is_link_local

SLIP_MS = 100
"""If a netlink call takes longer than this, the lease may have expired, so the lease is checked again ([LEASE-6])."""


@dataclasses.dataclass(frozen=True, slots=True)
class Grant:
    """The lifetime that the core granted to an address at `issued_ms`. `due` is true until the kernel has it."""

    life_ms: int
    issued_ms: int
    due: bool

    def written(self) -> Grant:
        """Return the same grant after it was written to the kernel."""
        return Grant(self.life_ms, self.issued_ms, due=False)

    def seconds(self, at_ms: int) -> int:
        """Return the remaining lifetime in whole seconds. A due grant that has not expired gets at least 1 s."""
        late_ms = at_ms - self.issued_ms
        if late_ms >= self.life_ms:
            return 0
        if not self.due:
            return (self.life_ms - late_ms) // 1000
        if late_ms <= SLIP_MS:  # rounding down would turn this short delay into a whole second
            late_ms = 0
        return max(1, (self.life_ms - late_ms) // 1000)


def granted(old: Grant | None, life_ms: int, at_ms: int) -> Grant:
    """Return the grant for a new lifetime. A lifetime of 0 leaves the address, and its previous grant, unchanged."""
    if life_ms == 0 and old is not None:
        return old
    return Grant(life_ms, at_ms, due=life_ms > 0)


@dataclasses.dataclass(frozen=True, slots=True)
class KernelSnapshot:
    """The kernel's interfaces by configured name (None if missing), and their addresses by interface index."""

    links: Mapping[str, Link | None]
    entries: Mapping[int, Collection[KernelAddress]]


@dataclasses.dataclass(frozen=True, slots=True)
class AddressDiff:
    """The difference between wanted and existing addresses."""

    present: dict[Address, KernelAddress]
    """Wanted addresses that exist and are ours."""
    absent: dict[Address, KernelAddress]
    """The wanted addresses that are missing, each with the kernel entry to add."""
    surplus: tuple[KernelAddress, ...]
    """Unwanted entries of ours that no new form replaces, to remove at once."""
    replaced: dict[Address, tuple[KernelAddress, ...]]
    """Previous forms (prefix, broadcast, interface) of addresses in `absent`, to remove once the new form is added."""
    promote: frozenset[int]
    """Interfaces that need promote_secondaries before any change."""
    failed: dict[Address, str]
    outdated: frozenset[Address]
    """Present addresses that must be written again, for example because their deprecated flag is wrong."""


def compare(
    wanted: Collection[Address],
    scope: Collection[Address],
    own: Collection[KernelAddress],
    snapshot: KernelSnapshot,
    host_only: Collection[Address] = (),
) -> AddressDiff:
    """Compare wanted and existing addresses.

    `scope` are all addresses of the cluster, and `own` are those that this run of the daemon added.

    An address gets a host prefix if the router has its own address in that subnet, which must remain the source.
    If the router's address comes later, ours keeps its prefix, because replacing it drops masqueraded connections.
    The exception is `host_only`, the addresses that have been /32 before: they return to /32 in that case.
    """
    present: dict[Address, KernelAddress] = {}
    absent: dict[Address, KernelAddress] = {}
    failed: dict[Address, str] = {}
    kept: set[KernelAddress] = set()
    outdated: set[Address] = set()
    existing = [entry for entries in snapshot.entries.values() for entry in entries]
    foreign = _by(lambda entry: entry.index, (entry for entry in existing if not _ours(entry, own)))
    forms = _by(lambda entry: (entry.index, entry.address), existing)

    # Each wanted address is present, absent or failed. With a virtual MAC, `link` is a macvlan on `parent`.
    for address in wanted:
        link = snapshot.links.get(address.device or "")
        parent = snapshot.links.get(address.interface or "")
        if link is None or parent is None:
            failed[address] = f"there is no interface {address.interface or 'with its subnet'}"
            continue
        same_ip = forms[link.index, address.ip]
        others = foreign[link.index]
        ours = [entry for entry in same_ip if _ours(entry, own)]
        # The parent's addresses decide the prefix, so that a macvlan does not add a second route to their subnet.
        # A link-local address is the exception, because each interface needs its own route to that subnet.
        routed = others if is_link_local(address.ip) else foreign[parent.index]
        prefix = kernel_prefix(address, routed)
        new = KernelAddress(link.index, address.ip, prefix, deprecated=_deprecates(address, others))
        allowed = (entry for entry in ours if address not in host_only or entry.prefix == new.prefix)
        fit = next((entry for entry in allowed if _fits(entry, address, new)), None)
        if fit is not None:  # it stays, even if another program has set the same address with another prefix
            present[address] = dataclasses.replace(fit, deprecated=new.deprecated)
            if fit.deprecated != new.deprecated:
                outdated.add(address)
            kept.add(fit)
        elif same_ip and not ours:
            failed[address] = f"{address.interface} has {address.ip} already, not set by VyosCluster: remove it there"
        else:
            absent[address] = new

    # This cluster's other entries must go: after their new form is added, or at once if there is none.
    named = ((address, name) for address in {*scope, *wanted} for name in (address.interface, address.device))
    identities = {rtnetlink.identity(address, snapshot.links.get(name or "")) for address, name in named}
    identities |= {entry.identity for entry in own}
    unwanted = [entry for entry in existing if _ours(entry, own) and entry.identity in identities and entry not in kept]
    previous = _by(lambda entry: entry.identity, unwanted)
    replaced = {address: tuple(previous[new.identity]) for address, new in absent.items() if previous[new.identity]}
    removed_later = {entry for entries in replaced.values() for entry in entries}
    surplus = tuple(entry for entry in unwanted if entry not in removed_later)

    # Adding or removing an IPv4 address with a subnet needs promote_secondaries.
    with_subnet = [
        entry
        for entry in (*unwanted, *absent.values())
        if entry.ip.version == 4 and entry.prefix < entry.ip.max_prefixlen
    ]
    promoting = {link.index for link in snapshot.links.values() if link is not None and link.promotes}
    promote = frozenset(entry.index for entry in with_subnet) - promoting
    return AddressDiff(present, absent, surplus, replaced, promote, failed, frozenset(outdated))


def _by(key: Callable[[KernelAddress], object], entries: Iterable[KernelAddress]) -> dict[object, list[KernelAddress]]:
    grouped = collections.defaultdict[object, list[KernelAddress]](list)
    for entry in entries:
        grouped[key(entry)].append(entry)
    return grouped


def as_host(entry: KernelAddress) -> KernelAddress:
    """Return the same address with a host prefix: adding or removing it does not affect a subnet."""
    return dataclasses.replace(entry, prefix=entry.ip.max_prefixlen)


def conflict(
    new: KernelAddress, others: Collection[KernelAddress], own: Collection[KernelAddress], *, in_vrf: bool
) -> str | None:
    """Return why a new address conflicts with the node's other addresses (`others`), or None.

    The new subnet route must not override the route of another interface, or the node could not reach that subnet.
    """
    if any(entry.address == new.address for entry in others):
        return f"this node has {new.address} already, on another interface: remove it there"
    if in_vrf or new == as_host(new):
        return None
    for other in others:
        inside = new.ip in other.network and new.prefix >= other.prefix
        if inside and other.index != new.index and not _ours(other, own):
            return (
                f"this node has the subnet {other.network} on another interface: correct the address's interface, "
                "use a host prefix (/32, /128), or give its interface a permanent address in that subnet"
            )
    return None


def may_conflict(absent: Mapping[Address, KernelAddress], existing: Collection[KernelAddress]) -> list[Address]:
    """Return the new addresses for which `conflict` could find a reason among the node's `existing` addresses."""
    ips = {entry.address for entry in existing}
    subnets = rtnetlink.SubnetIndex(existing)
    suspects = []
    for address, new in absent.items():
        has_subnet = new.prefix < new.ip.max_prefixlen
        if new.address in ips or (has_subnet and subnets.indexes_of(new.ip) - {new.index}):
            suspects.append(address)
    return suspects


def put(address: Address, entry: KernelAddress, life_s: int, *, new: bool) -> Put:
    """Return the request that adds (`new`) or renews an address."""
    return Put(entry, life_s, new, _broadcast(address, entry), entry.deprecated)


def _broadcast(address: Address, entry: KernelAddress) -> str | None:
    has_broadcast = entry.ip.version == 4 and entry.prefix < 31  # a /31 has none (RFC 3021)
    return address.broadcast or (str(entry.network.broadcast_address) if has_broadcast else None)


def _fits(entry: KernelAddress, address: Address, new: KernelAddress) -> bool:
    """Return whether one of our addresses has the wanted prefix and broadcast address.

    An address that was added with the prefix of its subnet keeps it, even if another address of that subnet is added.
    """
    form = entry.prefix in (address.prefix, new.prefix)
    return form and (entry.ip.version == 6 or entry.broadcast == _broadcast(address, entry))


def blocks(old: KernelAddress, new: KernelAddress) -> bool:
    """Return whether the kernel rejects the new form of an address while the previous one exists."""
    return old.index == new.index and (old.ip.version == 6 or old.prefix == new.prefix)


def _ours(entry: KernelAddress, own: Collection[KernelAddress]) -> bool:
    return entry.marked or KernelAddress(entry.index, entry.address, entry.prefix, marked=True) in own


def kernel_prefix(address: Address, others: Collection[KernelAddress]) -> int:
    """Return a host prefix if the address is in the subnet of one of `others`, and otherwise the configured prefix."""
    ip = rtnetlink.ip_address(address.ip)
    has_subnet = any(rtnetlink.is_in_subnet(ip, entry.ip, entry.prefix) for entry in others)
    return ip.max_prefixlen if has_subnet else address.prefix


def _deprecates(address: Address, others: Collection[KernelAddress]) -> bool:
    """Return whether an address must be deprecated, so that the router's own connections use another source.

    Deprecation needs another address of the same scope, and works only for IPv6 (RFC 6724 section 5, rule 3). In other
    cases it only does harm, because dnsmasq and strongSwan ignore deprecated addresses.
    """
    scopes = (is_link_local(entry.address) for entry in others if entry.ip.version == 6)
    return ":" in address.ip and is_link_local(address.ip) in scopes
