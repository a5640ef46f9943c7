"""The profile that each member of a gateway sends to its peers, and the comparison of two profiles. Pure."""

from __future__ import annotations

import collections
import dataclasses
import enum
import fnmatch
import itertools
import zlib
from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from vyos_agent.daemon.kernel.rtnetlink import ip_address
from vyos_agent.firewall_summary import Firewall, digest, ignoring_entry
from vyos_api import limits
from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Address, ForwardingProbe, Group, Macvlan, Route
from vyos_api.states_and_reasons import FailoverEffect, FailoverReason, ProblemKind

LISTED_MAX = 2 * limits.CHECKS
"""How many interfaces of a large group a frame lists with their MAC addresses: enough for the LANs of all forwarding
checks. The others take half a byte each, because a profile must fit into one datagram."""
_FORWARDS, _UNKNOWN = 8, 7
"""In that half byte: the bit for `Interface.forwards`, and the value of the other bits if the MTU is not stated."""
INVITATIONS_MAX = 4
"""So many still fit into the largest profile."""
ROWS, COLUMNS = 6, 16
"""The size of a ruleset's `sketch`. If three chains differ, the false positive rate is 1 in 30,000."""
NAMED_MAX = 2
"""How many chains a message names. The status has room for 256 characters."""

UplinkAddresses = dict[int, tuple[bytes, ...]]
"""Packed addresses, by `key(uplink.interface, IP version)`."""


class NextHop(enum.IntEnum):
    """The result of probing a next hop. Frames contain these numbers."""

    UNKNOWN = 0
    REPLIES = 1
    SILENT = 2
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
    ruleset_of_0_2: bytes | None = None
    """Never sent, and never compared: 0.2 ignores fewer chains, so its digest of the same ruleset may differ."""
    sketch: bytes = b""
    """A summary of the chains (see `sketch`). It is sent only while a peer's ruleset differs."""
    configuration: int = 0
    """A hash of the group's configuration. Only members of 0.2 compare it, because they lack `Config.digest`."""
    uplinks: dict[int, Interface] = {}
    """The uplinks, keyed as in the function `uplinks`. `settings` omits them, because a PPP client may create them."""
    uplink_addresses: UplinkAddresses = {}
    """The addresses that the provider has assigned. Empty on a standby."""
    invitations: dict[int, bytes] | None = None
    """The MAC addresses of up to INVITATIONS_MAX `next_hops` that have just replied to this owner ([GATEWAY-7]).
    None in the profile of a member of 0.2."""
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
        mine, theirs = ({key: (link.forwards, link.mtu) for key, link in p.interfaces.items()} for p in (self, other))
        return mine != theirs or self.has_other_ruleset(other)

    def macs(self, group: Group) -> dict[Address, bytes]:
        """Return this member's MAC address for each shared address, or b"" where the interface is missing."""
        known = {use: link.mac for key, use in interfaces(group).items() if (link := self.interfaces.get(key))}
        return {address: known.get(_use(address), b"") for address in group.addresses}


class InterfaceUse(NamedTuple):
    """How a group uses an interface of this node."""

    interface: str
    device: str
    """The name of the interface's macvlan, or of the interface itself if it has none."""
    version: int


@dataclasses.dataclass(frozen=True, slots=True)
class LocalProfile:
    """This node's profile, with the details that are not sent to peers."""

    profile: Profile
    firewall: Firewall = dataclasses.field(default_factory=Firewall)
    next_hops: Mapping[int, str] = dataclasses.field(default_factory=dict)
    """A description of each next hop in the profile, such as "203.0.113.1 on eth1"."""
    link_problems: tuple[Problem, ...] = ()
    """The problems of the uplinks, and of the interfaces that only routes name."""


def problem(reason: FailoverReason, effect: FailoverEffect, name: str, message: str, member: str = "") -> Problem:
    """Return a problem of a gateway, without its group. `name` is the affected interface, next hop or other member."""
    return Problem(ProblemKind.GATEWAY, name, reason, effect=effect, message=message, member=member)


class Codec:
    """Converts the profiles of one group to and from their form in frames."""

    def __init__(self, group: Group) -> None:
        uses = interfaces(group)
        probes = (check.probe for check in group.checks if isinstance(check.probe, ForwardingProbe))
        checked = {probe.interface or group.addresses[0].interface for probe in probes} if group.addresses else set()
        ordered = sorted(uses, key=lambda number: uses[number].interface not in checked)
        count = _listed_count(group)
        self._listed = ordered[:count]
        self._unlisted = sorted(ordered[count:])
        self._unlisted_key = key(*self._unlisted)

    def encode(self, mine: Profile) -> bytes:
        """Return a profile as it is sent."""
        if self._unlisted:
            links = [mine.interfaces.get(number) for number in self._unlisted]
            counts = collections.Counter(link.mtu for link in links if link)
            mtus = tuple(mtu for mtu, _ in counts.most_common(_UNKNOWN))
            digits = "".join(f"{_settings(link, mtus):x}" for link in links)
            more = MoreInterfaces(self._unlisted_key, mtus, bytes.fromhex(digits + "0" * (len(digits) % 2)))
            stated = {number: mine.interfaces[number] for number in self._listed if number in mine.interfaces}
            mine = msgspec.structs.replace(mine, interfaces=stated, more_interfaces=more)
        return msgspec.msgpack.encode(mine)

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
            if (settings := int(digit, 16)) != _UNKNOWN:
                links[number] = Interface(bool(settings & _FORWARDS), mtus.get(settings & ~_FORWARDS, 0), b"")
        return msgspec.structs.replace(theirs, interfaces=links, more_interfaces=None)


def _listed_count(group: Group) -> int:
    """Return how many interfaces a frame lists. A member of 0.2 reads only these, so its groups keep its limits."""
    if len(group.addresses) <= 32 and sum(isinstance(obj, Route) for obj in group.objects) <= 32:
        return 24 if group.uplinks else 40
    return LISTED_MAX


def _settings(link: Interface | None, mtus: tuple[int, ...]) -> int:
    if link is None:
        return _UNKNOWN
    return _FORWARDS * link.forwards | (mtus.index(link.mtu) if link.mtu in mtus else _UNKNOWN)


def key(*names: object) -> int:
    """Hash names to a 32-bit key for a profile."""
    return zlib.crc32(" ".join(str(name) for name in names if name).encode())


def configuration(group: Group) -> int:
    """Hash a group's configuration as 0.2 does."""
    parts = [key(address.ip, address.prefix, address.mac) for address in group.addresses]
    parts += (key(obj.to, obj.table, obj.via if isinstance(obj, Route) else obj.source) for obj in group.objects)
    parts += (key(check.name) for check in group.checks if not check.of_service)
    parts += uplinks(group)
    return key(*sorted(parts), *sorted(group.monitors), group.connection_sync is not None)


def interfaces(group: Group) -> dict[int, InterfaceUse]:
    """Return a group's interfaces, keyed by their first address, because their names may differ between nodes."""
    keys: dict[InterfaceUse, int] = {}
    for address in (address for address in group.addresses if address.interface):
        keys.setdefault(_use(address), key(address.scoped))
    with_address = {(use.interface, use.version) for use in keys}
    for route in (route for route in group.objects if isinstance(route, Route)):
        version = 6 if ":" in route.to else 4
        if route.interface and (route.interface, version) not in with_address:
            keys[InterfaceUse(route.interface, route.interface, version)] = key(route.interface, version)
    return {number: use for use, number in itertools.islice(keys.items(), limits.SERVICES)}


def tested_routes(group: Group) -> dict[int, Route]:
    """Return a route for each next hop that the members test, by its key. Those of default routes come first."""
    routes = sorted((obj for obj in group.objects if isinstance(obj, Route)), key=lambda r: not r.to.endswith("/0"))
    by_key = {key(route.via, route.interface): route for route in routes if route.via}
    return dict(itertools.islice(by_key.items(), limits.probed_next_hops(len(group.addresses), len(routes))))


def uplinks(group: Group) -> dict[int, InterfaceUse]:
    """Return the uplinks of a group, keyed by a hash of each uplink's name."""
    return {key(uplink.text): InterfaceUse(uplink.interface, uplink.names[-1], 4) for uplink in group.uplinks}


def has_nat(firewall: Firewall, group: Group) -> bool:
    """Return whether a source NAT rule names one of the group's interfaces, addresses or subnets."""
    rules = [rule for of_chain in firewall.rules.values() for rule in of_chain if rule.source_nat]
    names = [name for use in (interfaces(group) | uplinks(group)).values() for name in (use.interface, use.device)]
    if any(fnmatch.filter(names, pattern) for rule in rules for pattern in rule.interfaces):
        return True
    addresses = set()
    for ip, prefix in ((ip_address(address.ip), address.prefix) for address in group.addresses):
        subnet = int(ip) >> ip.max_prefixlen - prefix << ip.max_prefixlen - prefix
        # nft compares only the bytes of a prefix.
        addresses |= {ip.packed.rstrip(b"\0"), subnet.to_bytes(len(ip.packed)).rstrip(b"\0")}
    without_hairpin = (rule for rule in rules if not (rule.interfaces or rule.uses_conntrack))
    return any(value.rstrip(b"\0") in addresses for rule in without_hairpin for value in rule.constants)


def sketch(firewall: Firewall) -> bytes:
    """Return a 192-byte summary of any number of chains, from which a peer can tell which of its chains differ.

    As in a Bloom filter, each chain maps to one cell per row. A cell is the XOR of two digest bytes of each chain.
    """
    cells = bytearray(2 * ROWS * COLUMNS)
    for name, value in firewall.digests.items():
        for at in _cells(name):
            cells[at] ^= value[0]
            cells[at + 1] ^= value[1]
    return bytes(cells)


def _use(address: Address) -> InterfaceUse:
    return InterfaceUse(address.interface or "", address.device or "", address.version)


def _cells(name: str) -> list[int]:
    return [2 * (row * COLUMNS + byte % COLUMNS) for row, byte in enumerate(digest(name)[:ROWS])]


def compare(group: Group, me: str, mine: LocalProfile, peer: str, theirs: Profile) -> Iterator[Problem]:
    """Yield what this member lacks, and a peer has."""
    if theirs.more_interfaces is not None:
        message = f"{me} and {peer} have the addresses on different interfaces, so these cannot be compared: name them"
        yield problem(FailoverReason.CONFIGURATION_DIFFERS, FailoverEffect.RISKS_OUTAGE, peer, message)
    for number, use in uplinks(group).items():
        other = theirs.uplinks.get(number)
        if other and other.mac and use.device != use.interface and number not in mine.profile.uplinks:
            message = f"{me} lacks the uplink {use.interface}, which {peer} has: give it the same name on both"
            yield problem(FailoverReason.UPLINK_DOWN, FailoverEffect.RANKS_LOWER, use.interface, message)
    my_links = mine.profile.interfaces | mine.profile.uplinks
    their_links = theirs.interfaces | theirs.uplinks
    for number, use in (interfaces(group) | uplinks(group)).items():
        own = my_links.get(number)
        other = their_links.get(number)
        if own and other and other.forwards and not own.forwards:
            sysctl = f"net.ipv4.conf.{use.device.replace('.', '/')}" if use.version == 4 else "net.ipv6.conf.all"
            message = f"{me} does not forward on {use.device}, as {peer} does: set {sysctl}.forwarding to 1"
            yield problem(FailoverReason.NOT_FORWARDING, FailoverEffect.RANKS_LOWER, use.device, message)
        if own and other and own.mtu < other.mtu:
            message = f"the MTU of {use.interface} is {own.mtu} on {me} and {other.mtu} on {peer}: set the same on both"
            yield problem(FailoverReason.MTU_DIFFERS, FailoverEffect.IMPAIRS_SERVICE, use.interface, message)
    if theirs.nat and mine.profile.nat is False:
        message = f"{me} has no rule for source NAT: load the same firewall as on {peer}"
        yield problem(FailoverReason.NO_NAT, FailoverEffect.RANKS_LOWER, "", message)
    for number, state in mine.profile.next_hops.items():
        next_hop = mine.next_hops[number]
        hint = f"check the cable, the switch port and the VLAN of {me}"
        replies_to_peer = theirs.next_hops.get(number) in (NextHop.REPLIES, NextHop.IGNORES_PROBES)
        if state in (NextHop.SILENT, NextHop.UNRESOLVED) and replies_to_peer:
            message = f"the next hop {next_hop} replies to {peer}, but not to {me}: {hint}"
            yield problem(FailoverReason.NEXT_HOP_UNREACHABLE, FailoverEffect.RANKS_LOWER, next_hop, message)


def compare_rulesets(me: str, mine: LocalProfile, peer: str, theirs: Profile, *, owns: bool) -> Iterator[Problem]:
    """Yield a difference in this member's chains. If only the peer has a chain, the peer reports it.

    The owner's ruleset is the one that serves the clients, so the standby has the problem, whichever reports it.
    """
    if not (theirs.sketch and mine.profile.has_other_ruleset(theirs)):
        return
    cells = sketch(mine.firewall)
    unequal = {at for at in range(0, len(cells), 2) if cells[at : at + 2] != theirs.sketch[at : at + 2]}
    if chains := sorted(name for name in mine.firewall.digests if unequal.issuperset(_cells(name))):
        entries = ", ".join(f'"{ignoring_entry(name)}"' for name in chains[:NAMED_MAX])
        hint = f"load the same, or add {entries} to spec.ignoredChains"
        message = f"the rulesets of {' and '.join(sorted((me, peer)))} differ in {_listed(chains)}: {hint}"
        standby = peer if owns else ""
        yield problem(FailoverReason.RULESET_DIFFERS, FailoverEffect.IMPAIRS_SERVICE, peer, message, standby)


def own_problems(group: Group, me: str, mine: LocalProfile, heartbeat_port: int) -> Iterator[Problem]:
    """Yield the problems that need no comparison."""
    yield from mine.link_problems
    for number, state in mine.profile.next_hops.items():
        if state == NextHop.UNRESOLVED:
            next_hop = mine.next_hops[number]
            hint = "check the route's via, the interface, its VLAN and the provider"
            message = f"the owner, {me}, cannot resolve the next hop {next_hop}: {hint}"
            yield problem(FailoverReason.NEXT_HOP_UNREACHABLE, FailoverEffect.RISKS_OUTAGE, next_hop, message)
    with_mac = {number for number, link in mine.profile.uplinks.items() if link.mac}
    on_ethernet = {use.interface for number, use in uplinks(group).items() if number in with_mac}
    by_parent = collections.defaultdict[str, list[Macvlan]](list)
    for macvlan in sorted(other for other in group.macvlans if not other.of_uplink or other.interface in on_ethernet):
        by_parent[macvlan.interface].append(macvlan)
    named_in: dict[str, set[str]] = {}
    for chain, rules in mine.firewall.rules.items() if by_parent else ():
        # Rules for heartbeats are skipped, because heartbeats use the parent interface and not the macvlan.
        for_clients = (rule for rule in rules if heartbeat_port.to_bytes(2) not in rule.constants)
        named_in[chain] = {name for rule in for_clients for name in rule.interfaces}
    for parent, (macvlan, *siblings) in by_parent.items():
        names = [other.name for other in (macvlan, *siblings)]
        chains = [chain for chain, named in named_in.items() if parent in named and not _matches(names, named)]
        if chains:
            hint = f'write "{macvlan.interface}*" in {_listed(chains)}'
            message = f"the firewall rules for {macvlan.interface} do not match {macvlan.name} on {me}: {hint}"
            yield problem(
                FailoverReason.VIRTUAL_MAC_UNMATCHED, FailoverEffect.IMPAIRS_SERVICE, macvlan.interface, message
            )


def _matches(names: list[str], patterns: set[str]) -> bool:
    prefixes = tuple(pattern[:-1] for pattern in patterns if pattern.endswith("*"))
    return any(name in patterns or name.startswith(prefixes) for name in names)


def _listed(names: list[str]) -> str:
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return ", ".join(sorted(names)[:NAMED_MAX]) + more
