"""The profile that each member of a gateway sends to its peers, and the comparison of two profiles. Pure.

A standby forwards no traffic, so a wrong setting would show only after a failover. The agent does not know the right
settings, but it can see that the members differ. So each member's heartbeats carry a `Profile`: forwarding and the MTU
of each interface, source NAT, a digest of the firewall, and which next hops reply. `ProfileReader` fills it in.
`LocalGateway` sends it through the `Codec`, and gets problems from `compare`, `compare_rulesets` and `own_problems`.
For example, if r1 has source NAT and r2 has none, r2 reports that, and ranks lower in the election.

A profile must fit into one datagram, which explains its form:

* It has no names. Interfaces and next hops have a 32-bit `key`, which each member computes from its configuration.
* A large group *lists* only some interfaces in full. Each of the others takes half a byte in `MoreInterfaces`.
* It has one digest for the whole ruleset. Only while the digests differ does it add a `sketch`, to find the chains.
"""

from __future__ import annotations

import collections
import dataclasses
import enum
import fnmatch
import functools
import itertools
import zlib
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

import msgspec

from vyos_agent.daemon.kernel.rtnetlink import ip_address
from vyos_agent.firewall_summary import Firewall, RuleSummary, digest, ignoring_entry
from vyos_api import limits
from vyos_api.agent.node_config import Address, ForwardingProbe, Group, Route
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

GROUPS_CACHED = 64
"""Each inspection needs the keys of a group several times, and with 100 LANs they take a millisecond to compute."""
LISTED_MAX = 2 * limits.CHECKS
"""How many interfaces of a large group a frame lists with their MAC addresses: enough for the LANs of all forwarding
checks. The others take half a byte each, because a profile must fit into one datagram."""
_FORWARDS = 0b1000
"""In that half byte, the bit for `Interface.forwards`. The other three bits are a position in `MoreInterfaces.mtus`."""
_UNKNOWN = 0b0111
"""The position of an MTU that is not stated. Without `_FORWARDS`, it says that nothing is known of the interface."""
INVITATIONS_MAX = 4
"""This many still fit into the largest profile."""
ROWS = 6
COLUMNS = 16
"""The size of a ruleset's `sketch`. If three chains differ, the false positive rate is 1 in 30,000."""
CELL_BYTES = 2
NAMED_MAX = 2
"""How many chains a message names. The status has room for 256 characters."""

UplinkAddresses = dict[int, tuple[bytes, ...]]
"""Packed addresses, by `key(uplink.interface, IP version)`."""


class NextHop(enum.IntEnum):
    """The result of probing a next hop. Frames contain these numbers."""

    UNKNOWN = 0
    """This member cannot tell."""
    REPLIES = 1
    SILENT = 2
    """The next hop does not reply to this standby."""
    UNRESOLVED = 3
    """The next hop replies neither to the owner's requests nor to its kernel."""
    IGNORES_PROBES = 4
    """The next hop replies to the owner, but not to probes from 0.0.0.0."""


class Interface(msgspec.Struct, frozen=True, array_like=True):
    """An interface of a group, for one IP version."""

    forwards: bool
    mtu: int
    mac: bytes
    """The MAC address that clients send to while this member is the owner."""


class RulesetDigest(msgspec.Struct, frozen=True, array_like=True):
    """The digest of a ruleset, and the `firewall_summary.DIGEST_METHOD` by which it was computed."""

    method: int
    digest: bytes


class MoreInterfaces(msgspec.Struct, frozen=True, array_like=True):
    """The interfaces that a frame does not list, in the order of their keys."""

    keys: int
    """A hash of their keys. A member with other addresses cannot tell which interface is meant."""
    mtus: tuple[int, ...]
    """The most common MTUs."""
    settings: bytes
    """Half a byte for each interface: `_FORWARDS`, and the position of its MTU in `mtus`."""


class Profile(msgspec.Struct, frozen=True, array_like=True):
    """A member's forwarding settings for one group. This is a wire format, so only append fields, with defaults."""

    interfaces: dict[int, Interface] = {}
    """The group's interfaces, keyed as in the function `interfaces`."""
    next_hops: dict[int, int] = {}
    """The NextHop of each `key(route.via, route.interface)`."""
    nat: bool | None = None
    """Whether the member has source NAT for the group, or None if it cannot read its ruleset."""
    unused_digest: bytes | None = None
    """Never set, and never read. It keeps the positions of the following fields."""
    sketch: bytes = b""
    """A summary of the chains (see `sketch`). It is sent only while a peer's ruleset differs."""
    unused_hash: int = 0
    """Like `unused_digest`."""
    uplinks: dict[int, Interface] = {}
    """The uplinks, keyed as in the function `uplinks`. `has_other_settings` omits them, because a PPP client may create
    them."""
    uplink_addresses: UplinkAddresses = {}
    """The addresses that the provider has assigned. Empty on a standby."""
    invitations: dict[int, bytes] = {}
    """The MAC addresses of up to INVITATIONS_MAX `next_hops` that have just replied to this owner ([GATEWAY-7])."""
    ruleset: RulesetDigest | None = None
    """The digest of the nftables ruleset, or None if the member cannot read it."""
    more_interfaces: MoreInterfaces | None = None
    """The rest of `interfaces`. It remains after `Codec.decode` only if the receiver has other interfaces."""

    def has_other_ruleset(self, other: Profile) -> bool:
        """Return whether two rulesets differ. Digests that were computed in different ways show nothing."""
        if self.ruleset is None or other.ruleset is None or self.ruleset.method != other.ruleset.method:
            return False
        return self.ruleset.digest != other.ruleset.digest

    def has_other_settings(self, other: Profile) -> bool:
        """Return whether forwarding, an MTU or the ruleset differs."""
        mine = {number: (link.forwards, link.mtu) for number, link in self.interfaces.items()}
        theirs = {number: (link.forwards, link.mtu) for number, link in other.interfaces.items()}
        return mine != theirs or self.has_other_ruleset(other)

    def macs(self, group: Group) -> dict[Address, bytes]:
        """Return this member's MAC address for each shared address, or b"" where the interface is missing."""
        uses = interfaces(group)
        known = {use: self.interfaces[number].mac for number, use in uses.items() if number in self.interfaces}
        return {address: known.get(_use(address), b"") for address in group.addresses}


class InterfaceUse(NamedTuple):
    """How a group uses an interface of this node."""

    interface: str
    device: str
    """The name of the interface's macvlan, or of the interface itself if it has none."""
    version: int
    """The IP version."""


@dataclasses.dataclass(frozen=True, slots=True)
class LocalProfile:
    """This node's profile, with the details that are not sent to peers."""

    profile: Profile
    firewall: Firewall = dataclasses.field(default_factory=Firewall)
    next_hops: Mapping[int, str] = dataclasses.field(default_factory=dict)
    """A description of each next hop in the profile, such as "203.0.113.1 on eth1"."""
    link_problems: tuple[Problem, ...] = ()
    """The problems of the uplinks, and of the interfaces that only routes name."""
    parent_names: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The kernel's name for the parent of each macvlan, by its name in the configuration."""


def problem(reason: FailoverReason, effect: FailoverEffect, name: str, finding: Finding, member: str = "") -> Problem:
    """Return a problem of a gateway, without its group. `name` is the affected interface, next hop or other member."""
    return Problem(
        ProblemKind.GATEWAY, name, reason, effect=effect, member=member, fact=finding.fact, advice=finding.advice
    )


class Codec:
    """Converts the profiles of one group to and from their form in frames."""

    def __init__(self, group: Group) -> None:
        uses = interfaces(group)
        probes = (check.probe for check in group.checks if isinstance(check.probe, ForwardingProbe))
        checked = {probe.interface or group.addresses[0].interface for probe in probes} if group.addresses else set()
        # The LANs of forwarding checks come first, because a standby needs the owner's MAC address there.
        ordered = sorted(uses, key=lambda number: uses[number].interface not in checked)
        count = _listed_count(group)
        self._listed = ordered[:count]
        """The keys of the interfaces that a frame has in full."""
        self._unlisted = sorted(ordered[count:])
        self._unlisted_key = key(*self._unlisted)

    def encode(self, mine: Profile) -> bytes:
        """Return a profile as it is sent."""
        if self._unlisted:
            listed = {number: mine.interfaces[number] for number in self._listed if number in mine.interfaces}
            mine = msgspec.structs.replace(mine, interfaces=listed, more_interfaces=self._pack_unlisted(mine))
        return msgspec.msgpack.encode(mine)

    def _pack_unlisted(self, mine: Profile) -> MoreInterfaces:
        """Write one hex digit for each interface. With the MTUs (1500, 9000), 9 means "forwards, with MTU 9000"."""
        links = [mine.interfaces.get(number) for number in self._unlisted]
        counts = collections.Counter(link.mtu for link in links if link)
        mtus = tuple(mtu for mtu, _ in counts.most_common(_UNKNOWN))  # all positions are below _UNKNOWN

        digits = "".join(f"{_half_byte(link, mtus):x}" for link in links)
        if len(digits) % 2:
            digits += "0"  # fills the last byte
        return MoreInterfaces(self._unlisted_key, mtus, bytes.fromhex(digits))

    def decode(self, encoded: bytes) -> Profile | None:
        """Return the profile in another member's frame, or None if it is missing or invalid."""
        try:
            theirs = msgspec.msgpack.decode(encoded, type=Profile)
        except msgspec.DecodeError:
            return None
        more = theirs.more_interfaces
        if more is None or more.keys != self._unlisted_key:
            return theirs

        links = dict(theirs.interfaces)
        mtus = dict(enumerate(more.mtus))
        for number, digit in zip(self._unlisted, more.settings.hex(), strict=False):
            half_byte = int(digit, 16)
            if half_byte != _UNKNOWN:
                position = half_byte & ~_FORWARDS
                links[number] = Interface(forwards=bool(half_byte & _FORWARDS), mtu=mtus.get(position, 0), mac=b"")
        return msgspec.structs.replace(theirs, interfaces=links, more_interfaces=None)


def _listed_count(group: Group) -> int:
    """Return how many interfaces a frame lists. Sender and receiver must agree, so these numbers cannot change."""
    is_small = len(group.addresses) <= 32 and len(_routes(group)) <= 32
    if is_small:
        return 24 if group.uplinks else 40
    return LISTED_MAX


def _half_byte(link: Interface | None, mtus: tuple[int, ...]) -> int:
    if link is None:
        return _UNKNOWN
    position = mtus.index(link.mtu) if link.mtu in mtus else _UNKNOWN
    return (_FORWARDS | position) if link.forwards else position


def _routes(group: Group) -> list[Route]:
    return [obj for obj in group.objects if isinstance(obj, Route)]


def key(*names: object) -> int:
    """Hash names to a 32-bit key for a profile."""
    return zlib.crc32(" ".join(str(name) for name in names if name).encode())


@functools.lru_cache(GROUPS_CACHED)
def interfaces(group: Group) -> Mapping[int, InterfaceUse]:
    """Return a group's interfaces, keyed by their first address, because their names may differ between nodes."""
    keys: dict[InterfaceUse, int] = {}
    for address in group.addresses:
        if address.interface:
            keys.setdefault(_use(address), key(address.scoped))

    # An interface that only routes name has no address, and is keyed by its name.
    with_address = {(use.interface, use.version) for use in keys}
    for route in _routes(group):
        version = 6 if ":" in route.to else 4
        if route.interface and (route.interface, version) not in with_address:
            keys[InterfaceUse(route.interface, route.interface, version)] = key(route.interface, version)
    return {number: use for use, number in itertools.islice(keys.items(), limits.SERVICES)}


def tested_routes(group: Group) -> dict[int, Route]:
    """Return a route for each next hop that the members test, by its key. Those of default routes come first."""
    routes = sorted(_routes(group), key=lambda route: not route.to.endswith("/0"))
    by_key = {key(route.via, route.interface): route for route in routes if route.via}
    limit = limits.probed_next_hops(len(group.addresses), len(routes))
    return dict(itertools.islice(by_key.items(), limit))


def uplinks(group: Group) -> dict[int, InterfaceUse]:
    """Return the uplinks of a group, keyed by a hash of each uplink's name."""
    uses = {}
    for uplink in group.uplinks:
        device = uplink.macvlan.name if uplink.macvlan else uplink.interface
        uses[key(uplink.text)] = InterfaceUse(uplink.interface, device, version=4)
    return uses


def needs_no_forwarding(group: Group) -> bool:
    """Return whether a group need not forward: it is on one interface, and its routes only choose a source address."""
    names = {use.interface for use in interfaces(group).values()}
    is_router = len(names) > 1 or group.has_forwarding_feature
    return not is_router and all(isinstance(obj, Route) and obj.source for obj in group.objects)


def has_nat(firewall: Firewall, group: Group, kernel_name: Callable[[str], str] = str) -> bool:
    """Return whether a source NAT rule names one of the group's interfaces, addresses or subnets."""
    all_rules = itertools.chain.from_iterable(firewall.rules.values())
    rules = [rule for rule in all_rules if rule.source_nat]

    uses = {**interfaces(group), **uplinks(group)}
    names = [kernel_name(name) for use in uses.values() for name in (use.interface, use.device)]
    if any(fnmatch.filter(names, pattern) for rule in rules for pattern in rule.interfaces):
        return True

    addresses = set()
    for address in group.addresses:
        ip = ip_address(address.ip)
        host_bits = ip.max_prefixlen - address.prefix
        subnet = (int(ip) >> host_bits) << host_bits
        # nft compares only the bytes of a prefix: a rule for 10.1.0.0/16 has the constant 0a 01.
        addresses |= {ip.packed.rstrip(b"\0"), subnet.to_bytes(len(ip.packed)).rstrip(b"\0")}
    # A rule that names only other interfaces, or that matches on conntrack as hairpin NAT does, does not count.
    without_hairpin = (rule for rule in rules if not (rule.interfaces or rule.uses_conntrack))
    return any(value.rstrip(b"\0") in addresses for rule in without_hairpin for value in rule.constants)


def sketch(firewall: Firewall) -> bytes:
    """Return a 192-byte summary of any number of chains, from which a peer can tell which of its chains differ.

    As in a Bloom filter, each chain maps to one cell per row. A cell is the XOR of two digest bytes of each chain.
    A chain that differs between two members changes its cell in every row. An equal chain may share a cell with it,
    but hardly all six. So the chains that differ are those of which all cells differ.
    """
    cells = bytearray(CELL_BYTES * ROWS * COLUMNS)
    for name, value in firewall.digests.items():
        for at in _cells(name):
            cells[at] ^= value[0]
            cells[at + 1] ^= value[1]
    return bytes(cells)


def _use(address: Address) -> InterfaceUse:
    return InterfaceUse(address.interface or "", address.device or "", address.version)


def _cells(name: str) -> list[int]:
    """Return where a chain's cell of each row begins in a sketch. A hash of its name selects the columns."""
    columns = [byte % COLUMNS for byte in digest(name)[:ROWS]]
    return [CELL_BYTES * (row * COLUMNS + column) for row, column in enumerate(columns)]


def _differing_chains(firewall: Firewall, their_sketch: bytes) -> list[str]:
    """Return the names of this member's chains that a peer lacks, or has with other rules."""
    my_sketch = sketch(firewall)
    unequal = set()
    for at in range(0, len(my_sketch), CELL_BYTES):
        cell = slice(at, at + CELL_BYTES)
        if my_sketch[cell] != their_sketch[cell]:
            unequal.add(at)
    return sorted(name for name in firewall.digests if unequal.issuperset(_cells(name)))


def compare(group: Group, me: str, mine: LocalProfile, peer: str, theirs: Profile) -> Iterator[Problem]:
    """Yield what this member lacks, and a peer has. `me` and `peer` are their names. The peer reports the reverse."""
    if theirs.more_interfaces is not None:
        fact = f"{me} and {peer} have the addresses on different interfaces, so these cannot be compared"
        finding = Finding(fact, "name them")
        yield problem(FailoverReason.CONFIGURATION_DIFFERS, FailoverEffect.RISKS_OUTAGE, peer, finding)

    for number, use in uplinks(group).items():
        other = theirs.uplinks.get(number)
        is_ethernet_on_peer = other is not None and bool(other.mac)
        has_macvlan = use.device != use.interface
        if is_ethernet_on_peer and has_macvlan and number not in mine.profile.uplinks:
            fact = f"{me} lacks the uplink {use.interface}, which {peer} has"
            finding = Finding(fact, "give it the same name on both")
            yield problem(FailoverReason.UPLINK_DOWN, FailoverEffect.RANKS_LOWER, use.interface, finding)

    my_links = mine.profile.interfaces | mine.profile.uplinks
    their_links = theirs.interfaces | theirs.uplinks
    for number, use in {**interfaces(group), **uplinks(group)}.items():
        own = my_links.get(number)
        other = their_links.get(number)
        if own is None or other is None:
            continue
        if other.forwards and not own.forwards and not needs_no_forwarding(group):
            sysctl = f"net.ipv4.conf.{use.device.replace('.', '/')}" if use.version == 4 else "net.ipv6.conf.all"
            finding = Finding(f"{me} does not forward on {use.device}, as {peer} does", f"set {sysctl}.forwarding to 1")
            yield problem(FailoverReason.NOT_FORWARDING, FailoverEffect.RANKS_LOWER, use.device, finding)
        if own.mtu < other.mtu:
            fact = f"the MTU of {use.interface} is {own.mtu} on {me} and {other.mtu} on {peer}"
            finding = Finding(fact, "set the same on both")
            yield problem(FailoverReason.MTU_DIFFERS, FailoverEffect.IMPAIRS_SERVICE, use.interface, finding)

    if theirs.nat and mine.profile.nat is False:
        finding = Finding(f"{me} has no rule for source NAT", f"load the same firewall as on {peer}")
        yield problem(FailoverReason.NO_NAT, FailoverEffect.RANKS_LOWER, "", finding)

    for number, state in mine.profile.next_hops.items():
        next_hop = mine.next_hops[number]
        hint = f"check the cable, the switch port and the VLAN of {me}"
        replies_to_peer = theirs.next_hops.get(number) in (NextHop.REPLIES, NextHop.IGNORES_PROBES)
        if state in (NextHop.SILENT, NextHop.UNRESOLVED) and replies_to_peer:
            finding = Finding(f"the next hop {next_hop} replies to {peer}, but not to {me}", hint)
            yield problem(FailoverReason.NEXT_HOP_UNREACHABLE, FailoverEffect.RANKS_LOWER, next_hop, finding)


def compare_rulesets(me: str, mine: LocalProfile, peer: str, theirs: Profile, *, owns: bool) -> Iterator[Problem]:
    """Yield a difference in this member's chains. If only the peer has a chain, only the peer can name it.

    The owner's ruleset is the one that serves the clients, so the standby has the problem, whichever reports it.
    """
    if not (theirs.sketch and mine.profile.has_other_ruleset(theirs)):
        return
    if chains := _differing_chains(mine.firewall, theirs.sketch):
        entries = ", ".join(f'"{ignoring_entry(name)}"' for name in chains[:NAMED_MAX])
        other_cause = "different versions of nft or iptables can also cause this"
        hint = f"load the same, or add {entries} to spec.ignoredChains; {other_cause}"
        finding = Finding(f"the rulesets of {' and '.join(sorted((me, peer)))} differ in {_listed(chains)}", hint)
        standby = peer if owns else ""
        yield problem(FailoverReason.RULESET_DIFFERS, FailoverEffect.IMPAIRS_SERVICE, peer, finding, standby)
    elif not owns:
        finding = Finding(f"{peer} has a chain or a set that {me} lacks", f"vyos-cluster status on {peer} names it")
        yield problem(FailoverReason.RULESET_DIFFERS, FailoverEffect.IMPAIRS_SERVICE, peer, finding)


def own_problems(group: Group, me: str, mine: LocalProfile, heartbeat_port: int) -> Iterator[Problem]:
    """Yield the problems that need no comparison."""
    yield from mine.link_problems
    for number, state in mine.profile.next_hops.items():
        if state == NextHop.UNRESOLVED:
            next_hop = mine.next_hops[number]
            hint = "check the route's via, the interface, its VLAN and the provider"
            finding = Finding(f"the owner, {me}, cannot resolve the next hop {next_hop}", hint)
            yield problem(FailoverReason.NEXT_HOP_UNREACHABLE, FailoverEffect.RISKS_OUTAGE, next_hop, finding)
    yield from _unmatched_macvlans(group, me, mine, heartbeat_port)


def _unmatched_macvlans(group: Group, me: str, mine: LocalProfile, heartbeat_port: int) -> Iterator[Problem]:
    """Yield a problem for each interface that a chain of the firewall matches without its macvlans.

    With a virtual MAC address, the clients' packets arrive on a macvlan, and a rule for "eth0" no longer matches them.
    The advice is to add exact names. "eth0*" would miss a macvlan whose name is shortened, and would extend an accept
    rule to eth0.100. The names belong into one set, because two rules `iifname != NAME accept` accept everything.
    """
    by_parent = _macvlan_names(group, mine.profile)
    if not by_parent:
        return

    # Rules for heartbeats are skipped, because heartbeats use the parent interface and not the macvlan.
    client_rules = {
        chain: [rule for rule in rules if heartbeat_port.to_bytes(2) not in rule.constants]
        for chain, rules in mine.firewall.rules.items()
    }
    for interface, macvlans in by_parent.items():
        parent = mine.parent_names.get(interface, interface)
        chains = [chain for chain, rules in client_rules.items() if _misses_macvlans(rules, parent, macvlans)]
        if chains:
            names = " and ".join(f'"{name}"' for name in macvlans)
            hint = f"write {names} into one set with {parent} in each rule of {_listed(chains)}"
            finding = Finding(f"the firewall rules for {parent} miss a macvlan on {me}", hint)
            yield problem(FailoverReason.VIRTUAL_MAC_UNMATCHED, FailoverEffect.IMPAIRS_SERVICE, parent, finding)


def _misses_macvlans(rules: list[RuleSummary], parent: str, macvlans: list[str]) -> bool:
    """Return whether a chain matches an interface, but none of its macvlans.

    One macvlan is enough, because a chain for DHCP or NAT needs only the one for IPv4, and its rules need not say so.
    """
    patterns = frozenset(pattern for rule in rules for pattern in rule.interfaces)
    return _matches(parent, patterns) and not any(_matches(name, patterns) for name in macvlans)


def _macvlan_names(group: Group, mine: Profile) -> dict[str, list[str]]:
    """Return the names of a group's macvlans, by parent interface. An uplink without Ethernet (ppp0) has none."""
    with_mac = {number for number, link in mine.uplinks.items() if link.mac}
    on_ethernet = {use.interface for number, use in uplinks(group).items() if number in with_mac}
    by_parent: dict[str, list[str]] = {}
    for macvlan in sorted(group.macvlans):
        if not macvlan.of_uplink or macvlan.interface in on_ethernet:
            by_parent.setdefault(macvlan.interface, []).append(macvlan.name)
    return by_parent


def _matches(name: str, patterns: frozenset[str]) -> bool:
    """Return whether a name matches any pattern. As in nftables, only a final * is a wildcard."""
    prefixes = tuple(pattern[:-1] for pattern in patterns if pattern.endswith("*"))
    return name in patterns or name.startswith(prefixes)


def _listed(names: list[str]) -> str:
    """Return names for a message, such as "a, b and 3 more"."""
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return ", ".join(sorted(names)[:NAMED_MAX]) + more
