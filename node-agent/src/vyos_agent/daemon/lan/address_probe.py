"""Keep the state of the routine ARP or NDP checks of a shared address, and judge and explain their replies.

An `AddressProbe` has the state of one address, and `ClusterProbes` has those of one cluster. They do no I/O:
`prober.py` describes a check, runs it, and records here who has replied.
"""

from __future__ import annotations

import dataclasses
import enum
import ipaddress
from collections.abc import Callable, Collection, Mapping
from typing import Protocol

from vyos_agent.core.events import AddressUsed
from vyos_agent.core.model import Config
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, packed
from vyos_api.agent.node_config import Address
from vyos_api.status.finding import Finding

MISSES = 2
"""Number of checks without a reply before a missing reply, or the end of a conflict, is reported."""
PASSES = 10
"""Number of checks in a row that must reach a virtual MAC before its failure ends. A switch that learns the MAC on two
ports in turn passes some of them."""
_END_FLUX = "set net.ipv4.conf.all.arp_ignore=1 on all members"


class ProbeFailure(enum.StrEnum):
    """What is wrong with the ARP or NDP replies for an address."""

    NO_ANSWER = "NoAnswer"
    """No host replies, although the address has an owner."""
    WRONG_MAC = "WrongMAC"
    """A host other than the owner replies."""
    TWO_MACS = "TwoMACs"
    """More than one host replies."""
    VIRTUAL_MAC_DROPPED = "VirtualMACDropped"
    """The owner replies, but not at the virtual MAC."""


class Repliers(enum.Enum):
    """Whose MACs have replied to a standby. This only chooses the advice for a `ProbeFailure`.

    By default, Linux replies to ARP on each interface for the addresses of all interfaces (*ARP flux*). So an owner
    with a cable and Wi-Fi on one LAN looks like two hosts, but both of them also reply for the owner's own address.
    """

    OWNER = enum.auto()
    """The owner has stated each MAC in its heartbeats, or the MAC has also replied for the owner's own address."""
    OTHER_HOST = enum.auto()
    UNKNOWN = enum.auto()
    """Nobody has replied for the owner's own address, for example because the heartbeats use another link."""


@dataclasses.dataclass(frozen=True, slots=True)
class Role:
    """This member's role for an address, which determines the replies that it expects."""

    owner: str | None
    """The member that should reply. Without one, no requests are sent."""
    mine: bool
    """Whether this member claims the address, so that no other host should reply."""


class AddressProbe:
    """The checks of one address of one cluster."""

    def __init__(self, address: Address, cluster: ClusterProbes) -> None:
        self.address = address
        self.ip: IpAddress = ipaddress.ip_address(address.ip)
        self.interface = address.interface or ""  # only addresses with an interface are checked
        self.virtual_mac = packed(address.mac) if address.mac else None
        self.cluster = cluster
        self.role = Role(None, mine=False)
        self.since_ms = 0
        """When this member's role last changed."""
        self.next_ms = 0
        """When the next check begins or, during a check, when its next step is due."""

        # The running check, or else the last one.
        self.begun_ms: int | None = None
        """When the check began; None between two checks."""
        self.asked = 0
        """The number of requests so far."""
        self.heard: set[bytes] = set()
        """The MACs that have replied for the address."""
        self.reached = False
        """Whether the request that was unicast to the virtual MAC got a reply."""
        self.peer_ip: IpAddress | None = None
        """Another address of the owner, used to learn its MAC."""
        self.owner_macs: set[bytes] = set()
        """The MACs that have replied for `peer_ip`."""

        # The results of the checks in this role.
        self.verdict: ProbeFailure | None = None
        """The failure that is reported, if any."""
        self.repliers = Repliers.OTHER_HOST
        """Who has replied in the last check that got a reply."""
        self.all_owner_macs: set[bytes] = set()
        """The `owner_macs` of all checks, because Wi-Fi often loses a broadcast."""
        self.misses = 0
        """The checks in a row without a reply: from the owner or, on the owner, from the other host in a conflict."""
        self.passes = 0
        """A standby's checks in a row that were no misses."""
        self.is_confirmed = False
        """Whether the owner has replied to a subscriber's latest request, since the last check was due."""

    @property
    def needs_check(self) -> bool:
        """False if the last check has passed, and only the same host has replied to a subscriber's requests since."""
        if self.virtual_mac is not None:
            return True  # a subscriber's broadcasts do not show whether frames to that MAC arrive
        has_passed = self.passes > 0 and self.verdict is None and len(self.heard) == 1
        return not (self.is_confirmed and has_passed)

    @property
    def verified(self) -> bool:
        """Whether the owner replied and no other host did. False if the owner's MAC is unknown."""
        if self.role.mine or len(self.heard) != 1:
            return False
        if self.virtual_mac is None:
            return self.heard <= self.owner_macs
        return self.reached and self.virtual_mac in self.heard

    def identify_repliers(self) -> bool:
        """Update `repliers` after a standby's check. Returns whether that changes the advice for a failure."""
        if self.role.mine or self.role.owner is None or not self.heard:
            return False
        before = self.repliers
        unexplained = self.heard - self.all_owner_macs - {self.virtual_mac, *self.cluster.stated_macs(self.role.owner)}
        if not self.all_owner_macs:
            self.repliers = Repliers.UNKNOWN
        else:
            self.repliers = Repliers.OTHER_HOST if unexplained else Repliers.OWNER
        return self.verdict is not None and self.repliers is not before

    def judge(self) -> ProbeFailure | None:
        """Count the check that has just ended, and return the new verdict."""
        if self.role.mine:
            return self._judge_as_owner()
        return self._judge_as_standby()

    def _judge_as_owner(self) -> ProbeFailure | None:
        """End a conflict once the other host stays silent. A conflict begins in `Prober._on_duplicate`."""
        if self.heard or self.verdict is None:
            self.misses = 0
        else:
            self.misses += 1
        return None if self.misses >= MISSES else self.verdict

    def _judge_as_standby(self) -> ProbeFailure | None:
        expected = set(self.owner_macs)
        if self.virtual_mac is not None:
            expected.add(self.virtual_mac)
        unexpected = self.heard - expected

        only_owner_replied = bool(self.heard or self.owner_macs) and not unexpected
        if self.virtual_mac is not None and not self.reached and only_owner_replied:
            return self._count_miss(ProbeFailure.VIRTUAL_MAC_DROPPED)
        if not self.heard:
            return self._count_miss(ProbeFailure.NO_ANSWER)

        self.misses = 0
        self.passes += 1
        if len(self.heard) > 1:
            return ProbeFailure.TWO_MACS
        if expected and unexpected:  # if the owner's MAC is unknown, any single reply may be the owner's
            return ProbeFailure.WRONG_MAC
        if self.verdict is ProbeFailure.VIRTUAL_MAC_DROPPED and self.passes < PASSES:
            return self.verdict
        return None

    def _count_miss(self, failure: ProbeFailure) -> ProbeFailure | None:
        """Return `failure` after MISSES in a row, and until then the previous verdict: a frame may have been lost."""
        self.misses += 1
        self.passes = 0
        return failure if self.misses >= MISSES else self.verdict


class Scheduler(Protocol):
    """Runs the checks. This is the daemon's `Prober`."""

    def set(self, cluster: ClusterProbes, roles: Mapping[Address, Role]) -> None:
        """Set this member's roles for the addresses of one cluster."""


@dataclasses.dataclass(eq=False, slots=True)
class ClusterProbes:
    """The probes and the callbacks of one cluster."""

    prober: Scheduler
    name: str
    peer_ip: Callable[[str, str], str | None]
    """Returns the address that a member's frames come from on an interface."""
    on_change: Callable[[], None]
    on_duplicate: Callable[[Address, bytes], None]
    """Called with the MAC of another host that replies for an address of this node."""
    on_verified: Callable[[Address, str], None]
    """Called with the owner of an address after each check in which only its MAC replied."""
    on_conflict_ended: Callable[[Address], None] = lambda address: None
    """Called after the first check of an address of this node in which the other host no longer replied."""
    on_used: Callable[[AddressUsed], None] = lambda event: None
    """Called for each request and announcement that another host sends from one of the addresses."""
    excuses_silence: Callable[[str], bool] = lambda interface: False
    """Returns whether the switch on an interface is known to keep the members from reaching each other."""
    stated_macs: Callable[[str], Collection[bytes]] = lambda member: ()
    """Returns the MACs of a member's interfaces for shared addresses, according to its heartbeats."""
    holders: dict[Address, bytes] = dataclasses.field(default_factory=dict)
    """The MAC address of the other host that had each address when it was last probed before its first use."""
    probes: dict[Address, AddressProbe] = dataclasses.field(default_factory=dict)

    def set(self, roles: Mapping[Address, Role]) -> None:
        """Set this member's role for each address. Cheap if nothing has changed."""
        if {address: probe.role for address, probe in self.probes.items()} != roles:
            self.prober.set(self, roles)

    @property
    def failures(self) -> dict[str, str]:
        """The `ProbeFailure` of each address that has one, by `Address.scoped`."""
        return {address.scoped: str(probe.verdict) for address, probe in self.probes.items() if probe.verdict}

    def close(self) -> None:
        """Stop checking this cluster's addresses. The sockets stay open if other clusters need them."""
        self.set({})


def explain(failure: str, repliers: Repliers, address: Address, core: Config, unheard: Collection[str]) -> Finding:
    """Return the cause and the fix of a wrong or missing ARP or NDP reply. `unheard` are the missing peers."""
    me = core.me
    ip = address.scoped
    conflict = "a duplicate address or a split brain" if unheard else "a duplicate address"
    may_be_flux = failure == ProbeFailure.TWO_MACS and address.version == 4  # NDP replies only on one interface
    if may_be_flux and repliers is Repliers.OWNER:
        fact = f"two MAC addresses reply to {me} for {ip}, and both seem to be the owner's, which is ARP flux"
        return Finding(fact, f"{_END_FLUX}; if the owner has only one interface on this LAN, look for proxy ARP")
    if may_be_flux and repliers is Repliers.UNKNOWN:
        fact = f"two MAC addresses reply to {me} for {ip}, which is {conflict}, or ARP flux"
        return Finding(fact, f"remove it from the other host; if the owner has two interfaces on this LAN, {_END_FLUX}")
    if failure == ProbeFailure.WRONG_MAC and repliers is Repliers.OWNER:
        fact = f"the owner replies to {me} for {ip} and for its own address on different interfaces, which is ARP flux"
        return Finding(fact, f"{_END_FLUX}, with arp_filter=0 and no strict rp_filter")
    if failure == ProbeFailure.WRONG_MAC:
        fact = f"a host other than the owner replies to {me} for {ip}, which is {conflict}"
        return Finding(fact, "remove the address from it")
    if failure == ProbeFailure.TWO_MACS:
        fact = f"two hosts reply to {me} for {ip}, which is {conflict}"
        return Finding(fact, "remove it from the one that is not the owner")
    if failure == ProbeFailure.NO_ANSWER:
        also = f", which must permit the virtual MAC {address.mac}" if address.mac else ""
        hint = f"check the switch ports and VLANs of {me} and of the owner{also}"
        return Finding(f"{me} gets no reply from {ip}", hint)
    hint = "permit a second MAC address on the members' ports"
    if any(other.mac == address.mac and other.interface != address.interface for other in core.addresses):
        hint += ", let the switch keep a MAC table for each VLAN"
    fact = f"the owner of {ip} replies to {me}, but not at the virtual MAC {address.mac}"
    return Finding(fact, f"{hint}, or remove virtualMAC; this ends 5 to 7 minutes later")
