"""The profile that each member of a gateway sends to its peers, and the comparison of two profiles. Pure."""

from __future__ import annotations

import dataclasses
import enum
import fnmatch
import ipaddress
import zlib
from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from vyos_agent.daemon.kernel.nftables.firewall import Firewall, digest, ignoring_entry
from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Address, Group, Route
from vyos_api.states_and_reasons import FailoverEffect, FailoverReason, ProblemKind

INTERFACES_MAX, INTERFACES_BESIDE_UPLINKS = 40, 24
"""The maximum number of interfaces in a profile, without and with uplinks. A profile must fit into one datagram."""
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
    """The digest of a ruleset, and the `firewall.DIGEST_METHOD` by which it was computed."""

    method: int
    digest: bytes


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


def decode(encoded: bytes) -> Profile | None:
    """Return the profile in another member's frame, or None if it is missing or invalid."""
    try:
        return msgspec.msgpack.decode(encoded, type=Profile)
    except msgspec.DecodeError:
        return None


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
    for route in (route for route in group.objects if isinstance(route, Route)):
        version = 6 if ":" in route.to else 4
        if route.interface and all((use.interface, use.version) != (route.interface, version) for use in keys):
            keys[InterfaceUse(route.interface, route.interface, version)] = key(route.interface, version)
    most = INTERFACES_BESIDE_UPLINKS if group.uplinks else INTERFACES_MAX
    return {number: use for use, number in list(keys.items())[:most]}


def uplinks(group: Group) -> dict[int, InterfaceUse]:
    """Return the uplinks of a group, keyed by a hash of each uplink's name."""
    return {key(uplink.text): InterfaceUse(uplink.interface, uplink.names[-1], 4) for uplink in group.uplinks}


def has_nat(firewall: Firewall, group: Group) -> bool:
    """Return whether a source NAT rule names one of the group's interfaces, addresses or subnets."""
    names = [name for use in (interfaces(group) | uplinks(group)).values() for name in (use.interface, use.device)]
    shared = [ipaddress.ip_interface((address.ip, address.prefix)) for address in group.addresses]
    # nft compares only the bytes of a prefix.
    addresses = {ip.packed.rstrip(b"\0") for address in shared for ip in (address.ip, address.network.network_address)}
    for rule in (rule for rules in firewall.rules.values() for rule in rules if rule.source_nat):
        is_hairpin = any(name == "ct" for name, _ in rule.expressions)
        if any(fnmatch.filter(names, pattern) for pattern in rule.interfaces):
            return True
        if not (rule.interfaces or is_hairpin) and any(value.rstrip(b"\0") in addresses for value in rule.constants):
            return True
    return False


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
    for number, use in uplinks(group).items():
        other = theirs.uplinks.get(number)
        if other and other.mac and use.device != use.interface and number not in mine.profile.uplinks:
            message = f"{me} lacks the uplink {use.interface}, which {peer} has: give it the same name on both"
            yield problem(FailoverReason.UPLINK_DOWN, FailoverEffect.RANKS_LOWER, use.interface, message)
    my_links, their_links = mine.profile.interfaces | mine.profile.uplinks, theirs.interfaces | theirs.uplinks
    for number, use in (interfaces(group) | uplinks(group)).items():
        own, other = my_links.get(number), their_links.get(number)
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
        next_hop, hint = mine.next_hops[number], f"check the cable, the switch port and the VLAN of {me}"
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
            next_hop, hint = mine.next_hops[number], "check the route's via, the interface, its VLAN and the provider"
            message = f"the owner, {me}, cannot resolve the next hop {next_hop}: {hint}"
            yield problem(FailoverReason.NEXT_HOP_UNREACHABLE, FailoverEffect.RISKS_OUTAGE, next_hop, message)
    with_mac = {number for number, link in mine.profile.uplinks.items() if link.mac}
    on_ethernet = {use.interface for number, use in uplinks(group).items() if number in with_mac}
    for macvlan in sorted(other for other in group.macvlans if not other.of_uplink or other.interface in on_ethernet):
        chains = []
        for chain, rules in mine.firewall.rules.items():
            # Rules for heartbeats are skipped, because heartbeats use the parent interface and not the macvlan.
            for_clients = (rule for rule in rules if heartbeat_port.to_bytes(2) not in rule.constants)
            named = {name for rule in for_clients for name in rule.interfaces}
            siblings = [other.name for other in group.macvlans if other.interface == macvlan.interface]
            if macvlan.interface in named and not any(fnmatch.filter(siblings, pattern) for pattern in named):
                chains.append(chain)
        if chains:
            hint = f'write "{macvlan.interface}*" in {_listed(chains)}'
            message = f"the firewall rules for {macvlan.interface} do not match {macvlan.name} on {me}: {hint}"
            yield problem(
                FailoverReason.VIRTUAL_MAC_UNMATCHED, FailoverEffect.IMPAIRS_SERVICE, macvlan.interface, message
            )


def _listed(names: list[str]) -> str:
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return ", ".join(sorted(names)[:NAMED_MAX]) + more
