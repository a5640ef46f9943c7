"""Check by ARP and NDP which MAC replies for each shared address.

Heartbeats show which member claims an address, but not whether clients reach it there. Another host may use the same
address, or a switch may drop the frames for a virtual MAC. So the members ask the LAN, as a client would. Replies are
not authenticated, so they never stop a takeover. The daemon's `Prober` has three jobs.

**Routine checks.** Each cluster sets this member's `Role` for each address in its `ClusterProbes`, and reads the
failures there. An `AddressProbe` has the state of one address. A standby expects one reply, from the owner's MAC, which
it learns by also asking for the source address of the owner's heartbeats. One *check* of a standby runs like this:

    0 ms      First request. If there is a virtual MAC, it is unicast to that, because a LAN may pass frames from that
              MAC but drop frames to it.
    300 ms    Second request, by broadcast, so that every host with the address replies.
    1000 ms   `AddressProbe.judge` compares the MACs that have replied with the owner's.

The next check follows after about 30 s, or after 3 s if the result needs a confirmation. The owner checks too, but
expects no reply. It reports a conflict as soon as another host uses the address, even between two checks.

**Probes before an address is used.** `find_duplicates` asks whether other hosts have an address, as in RFC 5227.

**Sharing the sockets.** The prober has the only sockets for these replies on each interface, so `neighborhood` is a
`Subscriber`. Where that already asks for the owner, the prober judges those replies, and skips its own check while they
are as before.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import enum
import errno
import functools
import ipaddress
import itertools
import logging
import random
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from typing import Protocol

from vyos_agent.core.events import AddressUsed
from vyos_agent.daemon.kernel.links.ipv6_setting import is_ipv6_disabled
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, KernelAddress, Link, packed
from vyos_agent.daemon.lan.listener import (
    ExtraSocket,
    NeighborListener,
    NeighborQuery,
    NeighborReply,
    is_routed,
    own_macs,
    own_sender,
)
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.process.readers import BatchingReader
from vyos_api.agent.node_config import Address
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

ROUND_MS = 30_000
"""Interval of the checks of one address: with 64 members, about two checks per second on the LAN."""
FIRST_MS = 2_000
"""Delay after a change of owner. By then, announcements have been sent and handovers have ended."""
HEARD_MAX = 16
"""Limit of MACs recorded per address and round. Two are already a conflict, and an attacker can forge any number."""
RECORDED_MAX = 256
"""Limit of MACs recorded per address before its first use. It is high because the MACs of members count too."""
AGAIN_MS = 3_000
"""The delay before a failed check is repeated to rule out a lost frame, and between an owner's checks in a conflict."""
ASKS = 2
"""The number of requests in one check."""
ASK_GAP_MS = 300
"""The time between those requests."""
WAIT_MS = 1_000
"""How long a check waits for replies."""
MISSES = 2
"""Number of checks without a reply before a missing reply, or the end of a conflict, is reported."""
PASSES = 10
"""Number of checks in a row that must reach a virtual MAC before its failure ends. A switch that learns the MAC on two
ports in turn passes some of them."""
PROBES = 3
"""The number of requests before an address is used for the first time."""
PROBE_GAP_MS = 100
"""The time between those requests, and after the last one. RFC 5227
also sends three, but takes up to 7 s. systemd 258 and Fedora's NetworkManager take 200 ms, because hosts on a LAN
reply within a few milliseconds."""
OWN_MACS_MS = 1_000
"""How often the node's own MAC addresses may be read. That takes milliseconds with hundreds of VLANs or pods."""
GRAIN_MS = 100
"""The shortest delay of a timer, so that one wake-up does the work of many addresses."""
SHARED_MS = 2_000
"""Routine checks begin at multiples of this time, so that many addresses need few wake-ups."""
BATCH_SIZE = 16
"""How many addresses are probed together, to save wake-ups. Their replies fit into the receive buffer."""

Target = tuple[str, IpAddress]
"""An interface's name, and an address on its LAN."""
ReplyFilter = Callable[[Address, bytes, bool], bool]
"""Returns whether a reply for an address from a MAC address counts as a conflict. The last argument is true if that
MAC address has ignored unicast probes, so that the reply may come from a switch's or a provider's ARP cache."""


def any_reply(address: Address, mac: bytes, by_proxy: bool) -> bool:
    """The `ReplyFilter` that accepts every reply."""
    return True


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


@dataclasses.dataclass(eq=False, slots=True)
class ClusterProbes:
    """The probes and the callbacks of one cluster."""

    prober: Prober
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


@dataclasses.dataclass(slots=True)
class ReplyRecord:
    """The MACs that have replied for one address, and the number of `find_duplicates` calls that need them."""

    users: int = 0
    macs: set[bytes] = dataclasses.field(default_factory=set)


class Subscriber(Protocol):
    """Gets the replies on one interface, for requests of its own."""

    @property
    def hosts(self) -> Collection[IpAddress]:
        """The addresses for which it needs replies."""

    def on_reply(self, reply: NeighborReply) -> None:
        """Process a reply for one of the `hosts`."""


class Prober:
    """Checks the addresses of all clusters, in the event loop's thread. There is one per daemon."""

    def __init__(
        self, link_named: Callable[[str | None], Link | None], own_addresses: Callable[[int], Iterable[KernelAddress]]
    ) -> None:
        """`link_named(name)` returns an interface, or None. `own_addresses(index)` returns its own addresses."""
        self._link_named = link_named
        self._own_addresses = own_addresses
        self._loop = asyncio.get_running_loop()
        self._query = NeighborQuery()
        self._own_macs: frozenset[bytes] = frozenset()
        self._own_macs_until_ms = 0

        # The routine checks of all clusters share one timer.
        self._probes: list[AddressProbe] = []
        self._timer: asyncio.TimerHandle | None = None
        self._first_jitter = _jitter()

        # Who gets the replies: the routine checks, `find_duplicates`, and one subscriber for each interface.
        self._awaited: dict[str, dict[IpAddress, list[AddressProbe]]] = {}
        """Every address that is listened for, by interface, with the probes that wait for its replies."""
        self._records: dict[Target, ReplyRecord] = {}
        self._subscribers: dict[str, Subscriber] = {}

        # The sockets, by interface.
        self._listeners: dict[str, NeighborListener] = {}
        self._readers: dict[str, list[BatchingReader]] = {}
        self._listen_timer: asyncio.TimerHandle | None = None
        self._logged: set[str] = set()
        """The interfaces for which a socket error was logged."""

    def close(self) -> None:
        """Stop all checks and close the sockets."""
        for timer in (self._timer, self._listen_timer):
            if timer is not None:
                timer.cancel()
        for name in list(self._listeners):
            self._stop_listening(name)
        self._probes.clear()
        self._query.close()

    def set(self, cluster: ClusterProbes, roles: Mapping[Address, Role]) -> None:
        """Set this member's roles for the addresses of one cluster."""
        at_ms = now()
        for address in cluster.probes.keys() - roles.keys():
            del cluster.probes[address]
        for address, role in roles.items():
            probe = cluster.probes.get(address) or AddressProbe(address, cluster)
            if probe.role != role or address not in cluster.probes:
                cluster.probes[address] = probe
                probe.role = role
                probe.since_ms = at_ms
                probe.begun_ms = None
                probe.verdict = None
                probe.repliers = Repliers.OTHER_HOST
                probe.all_owner_macs = set()
                probe.misses = 0
                probe.passes = 0
                probe.next_ms = at_ms + FIRST_MS + int(next(self._first_jitter) * FIRST_MS)
        of_other_clusters = [probe for probe in self._probes if probe.cluster is not cluster]
        self._probes = [*of_other_clusters, *cluster.probes.values()]

        if all(probe.interface in self._listeners for probe in cluster.probes.values()):
            self._listen_soon()
        else:
            self._listen()  # opening the listeners of many clusters together would delay the event loop
        self._arm()

    def report(self, cluster: ClusterProbes, duplicates: Mapping[Address, bytes]) -> None:
        """Report a conflict for each address that both this node and another host have."""
        for address, mac in duplicates.items():
            probe = cluster.probes.get(address)
            if probe is not None and probe.role.mine:
                self._on_duplicate(probe, mac, now())

    def subscribe(self, interface: str, subscriber: Subscriber) -> bool:
        """Pass the replies for a subscriber's present `hosts` to it. Returns whether the interface has sockets."""
        self._subscribers[interface] = subscriber
        self._ensure_listening([(interface, host) for host in subscriber.hosts])
        return interface in self._listeners

    def unsubscribe(self, interface: str) -> None:
        """End a subscription. The next update of the listeners drops its hosts."""
        self._subscribers.pop(interface, None)
        self._listen_soon()

    def confirm(self, interface: str, ip: IpAddress, *, has_replied: bool) -> None:
        """Record whether the owner of a shared address has replied to a subscriber's broadcast request."""
        for probe in self._awaited.get(interface, {}).get(ip, ()):
            probe.is_confirmed = has_replied

    async def find_duplicates(
        self,
        cluster: ClusterProbes,
        addresses: Collection[Address],
        live_peers: Collection[str] = (),
        counts: ReplyFilter = any_reply,
    ) -> dict[Address, bytes]:
        """Probe these addresses. Returns those that another host has, with that host's MAC address.

        Replies from `live_peers` are ignored, because their heartbeats already say which addresses they own. So are
        those that `counts` rejects.

        dhcpcd gives up its address after two broadcast probes. So the first reply ends the probes for an address, and
        the host that had it last time is asked by unicast. If that host ignores all PROBES, as many broadcasts follow.
        """
        links = self._links_up(addresses)
        targets = {(address.interface or "", ipaddress.ip_address(address.ip)): address for address in addresses}
        shared = {(name, ip): address for (name, ip), address in targets.items() if name in links}
        # The peers' own addresses are asked for as well, to learn which MACs to ignore.
        sources = ((name, cluster.peer_ip(member, name)) for name in links for member in live_peers)
        of_peers = {(name, ipaddress.ip_address(text)) for name, text in sources if text is not None}
        asked = [*shared, *(of_peers - shared.keys())]
        duplicates: dict[Address, bytes] = {}

        def send_requests(unicast_to: Mapping[Address, bytes]) -> bool:
            """Ask once for each address without a duplicate. Returns whether such a request was sent."""
            sent = False
            for name, ip in asked:
                address = shared.get((name, ip))
                if address is None:
                    self._ask_peer(ip, links[name])
                elif address not in duplicates:
                    was_accepted = self._query.ask(ip, links[name], None, to=unicast_to.get(address))
                    sent = sent or was_accepted
                self.receive(name)  # hundreds of replies would not fit into the receive buffer
            return sent

        with self._recording(asked) as macs:
            for name in links.keys() - self._listeners.keys():
                ClusterLogger(logger, cluster.name).warning("%s: cannot check whether its addresses are in use", name)

            holders = {address: cluster.holders[address] for address in addresses if address in cluster.holders}
            for address in holders:
                del cluster.holders[address]

            silent_holders: dict[Address, bytes] = {}
            for attempt in range(2 * PROBES):
                if attempt == PROBES:  # the second half is only for the broadcasts after ignored unicasts
                    silent_holders = {address: mac for address, mac in holders.items() if address not in duplicates}
                    if not silent_holders:
                        break

                sent = send_requests(unicast_to=holders if attempt < PROBES else {})
                if not sent and not duplicates:
                    break
                await asyncio.sleep(PROBE_GAP_MS / 1000)

                for name in links:
                    self.receive(name)
                peer_macs = {mac for target in of_peers for mac in macs[target]}
                replies = {address: macs[target] - peer_macs for target, address in shared.items()}
                duplicates = _foreign(replies, silent_holders, counts)

        cluster.holders |= duplicates
        return duplicates

    async def macs_of_peer(self, target: Target) -> Set[bytes]:
        """Ask for another member's own address, and return the MAC addresses that reply."""
        name, ip = target
        link = self._link_named(name)
        if link is None or not link.up:
            return frozenset()
        with self._recording([target]) as macs:
            for _ in range(PROBES):
                self._ask_peer(ip, link)
                await asyncio.sleep(PROBE_GAP_MS / 1000)
                self.receive(name)
                if macs[target]:
                    break
            return frozenset(macs[target])

    def _links_up(self, addresses: Iterable[Address]) -> dict[str, Link]:
        """Return the interfaces of these addresses that are up, by name."""
        links = {}
        for name in {address.interface for address in addresses if address.interface}:
            link = self._link_named(name)
            if link is not None and link.up:
                links[name] = link
        return links

    @contextlib.contextmanager
    def _recording(self, targets: Collection[Target]) -> Iterator[dict[Target, Set[bytes]]]:
        """Record the MACs that reply for these addresses from now on.

        The listeners of the routine checks are reused, because opening a listener takes about 2 ms for each cluster.
        """
        names = {name for name, _ in targets}
        for name in names:
            self.receive(name)  # earlier replies must not be recorded
        for target in targets:
            self._records.setdefault(target, ReplyRecord()).users += 1
        try:
            self._ensure_listening(targets)
            yield {target: self._records[target].macs for target in targets}
        finally:
            for target in targets:
                self._records[target].users -= 1
                if not self._records[target].users:
                    del self._records[target]
            self._listen_soon()

    # -- timer

    def _arm(self) -> None:
        """Set the timer for the probe that is due first."""
        due_ms = min((probe.next_ms for probe in self._probes), default=None)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if due_ms is not None:
            self._timer = self._loop.call_at(max(due_ms, now() + GRAIN_MS) / 1000, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        at_ms = now()
        due = [probe for probe in self._probes if probe.next_ms <= at_ms]
        for probe in due:
            if probe.begun_ms is None:
                if probe.needs_check:
                    self._begin(probe, at_ms)
                else:
                    probe.next_ms += ROUND_MS
            probe.is_confirmed = False
        running = [probe for probe in due if probe.begun_ms is not None]
        if any(probe.asked == 0 for probe in running):
            self._listen()  # before the requests, because a new check also needs the replies for its `peer_ip`

        changed: dict[ClusterProbes, None] = {}  # an ordered set
        for probe, jitter in zip(running, _jitter(), strict=False):
            if self._advance(probe, at_ms, jitter):
                changed[probe.cluster] = None
        self._arm()
        for cluster in changed:
            cluster.on_change()

    def _advance(self, probe: AddressProbe, at_ms: int, jitter: float) -> bool:
        """Take the next step of a check. Returns whether its report changed. `jitter` is between 0 and 1."""
        link = self._link_named(probe.interface)
        if link is None or not link.up or probe.role.owner is None:  # there is nothing to check
            probe.begun_ms = None
            probe.next_ms = at_ms + ROUND_MS
            return self._set_verdict(probe, None)

        if probe.asked < ASKS:
            self._send_request(probe, link, at_ms)
            return False

        verdict = self._finish(probe, link)
        probe.next_ms = _next_check_ms(probe, verdict, at_ms, jitter)
        has_other_repliers = probe.identify_repliers()
        return self._set_verdict(probe, verdict) or has_other_repliers

    def _send_request(self, probe: AddressProbe, link: Link, at_ms: int) -> None:
        probe.asked += 1
        # This is noted before the broadcast is sent, while only the unicast request can have caused a reply.
        probe.reached = probe.virtual_mac in probe.heard

        # A request without a sender claims the address. Only an owner sends that, and a standby that has no sender.
        is_claim = probe.role.mine and probe.ip.version == 4
        sender = None if is_claim else own_sender(probe.ip, link, self._own_addresses(link.index))
        is_first_of_standby = probe.asked == 1 and not probe.role.mine
        self._query.ask(probe.ip, link, sender, to=probe.virtual_mac if is_first_of_standby else None)
        if probe.peer_ip is not None:
            self._ask_peer(probe.peer_ip, link)

        if probe.asked < ASKS:
            probe.next_ms = at_ms + ASK_GAP_MS
        else:
            probe.next_ms = (probe.begun_ms or at_ms) + WAIT_MS

    def _finish(self, probe: AddressProbe, link: Link) -> ProbeFailure | None:
        """End a check, notify the cluster of a good result, and return the new verdict."""
        probe.begun_ms = None
        verdict = probe.judge()
        if verdict is ProbeFailure.NO_ANSWER and self._cannot_reach_owner(probe, link):
            verdict = None
        if probe.verified and probe.role.owner is not None:
            probe.cluster.on_verified(probe.address, probe.role.owner)
        if probe.role.mine and probe.misses == 1:
            self._loop.call_soon(probe.cluster.on_conflict_ended, probe.address)  # later, because it may change roles
        return verdict

    def _cannot_reach_owner(self, probe: AddressProbe, link: Link) -> bool:
        """Whether a healthy standby gets no reply from the owner either."""
        own = list(self._own_addresses(link.index))
        # If heartbeats arrive on this interface from another subnet, it works, and a router is between the members.
        is_behind_router = probe.peer_ip is not None and not any(probe.peer_ip in entry.network for entry in own)
        return is_behind_router or is_routed(probe.address, link, own) or probe.cluster.excuses_silence(probe.interface)

    def _ask_peer(self, ip: IpAddress, link: Link) -> None:
        """Ask for another member's own address, unless that would look like a claim to its network manager."""
        if (sender := own_sender(ip, link, self._own_addresses(link.index), any_subnet=True)) is not None:
            self._query.ask(ip, link, sender)

    def _begin(self, probe: AddressProbe, at_ms: int) -> None:
        probe.begun_ms = at_ms
        probe.asked = 0
        probe.heard = set()
        probe.owner_macs = set()
        probe.peer_ip = None
        if not probe.role.mine and probe.role.owner is not None:
            text = probe.cluster.peer_ip(probe.role.owner, probe.interface)
            probe.peer_ip = ipaddress.ip_address(text) if text is not None else None

    def _set_verdict(self, probe: AddressProbe, verdict: ProbeFailure | None) -> bool:
        """Store a verdict, and log the MAC addresses, which its problem lacks. Returns whether it has changed."""
        if verdict is probe.verdict:
            return False
        probe.verdict = verdict
        if verdict in (ProbeFailure.WRONG_MAC, ProbeFailure.TWO_MACS):
            macs = ", ".join(sorted(mac.hex(":") for mac in probe.heard))
            log = ClusterLogger(logger, probe.cluster.name)
            log.warning("%s: %s (replies from %s)", probe.address.ip, verdict, macs)
        return True

    # -- listeners

    def _ensure_listening(self, targets: Collection[Target]) -> None:
        """Update the listeners now, unless they already receive the replies for all these addresses."""
        names = {name for name, _ in targets}
        current = (name for name in names & self._listeners.keys() if self._is_current(name))
        ready = {name for name in current if self._listeners[name].extra is self._extra_socket(name)}
        if not all(name in ready and ip in self._awaited[name] for name, ip in targets):
            self._listen()

    def _listen_soon(self) -> None:
        """Schedule one update of the listeners for many changes, because an update takes 1 ms for 200 addresses."""
        if self._listen_timer is None:
            self._listen_timer = self._loop.call_later(GRAIN_MS / 1000, self._listen)

    def _listen(self) -> None:
        """Listen on each interface that has addresses to check, and on no other."""
        if self._listen_timer is not None:
            self._listen_timer.cancel()
            self._listen_timer = None

        wanted = self._wanted()
        self._awaited = wanted
        for name in [name for name in self._listeners if name not in wanted or not self._is_current(name)]:
            self._stop_listening(name)

        for name, ips in wanted.items():
            try:
                self._listen_on(name, ips)
            except OSError as error:
                if name in self._listeners:
                    self._stop_listening(name)
                is_removed = error.errno in (errno.ENXIO, errno.ENODEV)  # that is reported as a problem
                if name not in self._logged and not is_removed:
                    self._logged.add(name)
                    logger.warning("%s: cannot probe the shared addresses: %s (logged once)", name, error.strerror)
            else:
                if name in self._logged:
                    self._logged.remove(name)
                    logger.info("%s: the shared addresses are probed again", name)

    def _wanted(self) -> dict[str, dict[IpAddress, list[AddressProbe]]]:
        """Return the addresses whose replies anybody needs, in the form of `_awaited`."""
        wanted: dict[str, dict[IpAddress, list[AddressProbe]]] = {}
        for name, address in self._records:
            wanted.setdefault(name, {})[address] = []
        for name, subscriber in self._subscribers.items():
            wanted.setdefault(name, {}).update({host: [] for host in subscriber.hosts})
        for probe in self._probes:
            on_interface = wanted.setdefault(probe.interface, {})
            on_interface.setdefault(probe.ip, []).append(probe)
            if probe.begun_ms is not None and probe.peer_ip is not None:
                on_interface.setdefault(probe.peer_ip, []).append(probe)
        return wanted

    def _is_current(self, name: str) -> bool:
        return self._listeners[name].fits(self._link_named(name))

    def _extra_socket(self, name: str) -> ExtraSocket:
        """Return what an interface needs besides ARP. An owner at rest forwards the traffic, so it must have no tap."""
        awaited = self._awaited[name]
        probes = [probe for of_address in awaited.values() for probe in of_address]
        has_ipv6 = any(ip.version == 6 for ip in awaited)
        has_virtual_mac = any(probe.virtual_mac and probe.role.mine for probe in probes)

        # These conclude something from silence. A reverse-path filter in the firewall could hide their replies,
        # because a standby may have no route to the LAN.
        is_standby = any(not probe.role.mine for probe in probes)
        is_probing = any((name, ip) in self._records for ip in awaited)
        is_surveying = name in self._subscribers
        if has_ipv6:
            if has_virtual_mac and is_ipv6_disabled(self._listeners[name].link.name):  # only the macvlan has IPv6
                return ExtraSocket.TAP
            return ExtraSocket.TAP if is_standby or is_probing or is_surveying else ExtraSocket.ICMPV6
        return ExtraSocket.TAP if is_surveying and has_virtual_mac else ExtraSocket.NONE

    def _listen_on(self, name: str, ips: Collection[IpAddress]) -> None:
        """Open or adjust the sockets of an interface, unless it is missing. Raises OSError."""
        if name not in self._listeners:
            link = self._link_named(name)
            if link is None:
                return
            self._listeners[name] = NeighborListener(link)
        listener = self._listeners[name]
        listener.want(ips)

        extra = self._extra_socket(name)
        if extra is not listener.extra:
            self._stop_reading(name)
            listener.use(extra)
        if name not in self._readers:
            read = functools.partial(self.receive, name)
            self._readers[name] = [BatchingReader(descriptor, read) for descriptor in listener.filenos()]

    def _stop_reading(self, name: str) -> None:
        for reader in self._readers.pop(name, ()):
            reader.close()

    def _stop_listening(self, name: str) -> None:
        self._stop_reading(name)
        self._listeners.pop(name).close()

    def receive(self, name: str) -> bool:
        """Process the replies on an interface. Returns whether more are waiting."""
        listener = self._listeners.get(name)
        if listener is None:
            return False
        subscriber = self._subscribers.get(name)
        for reply in listener.receive():
            if subscriber is not None and reply.ip in subscriber.hosts:
                subscriber.on_reply(reply)
            if (record := self._records.get((name, reply.ip))) is not None:
                _add_limited(record.macs, reply.mac, RECORDED_MAX)
            for probe in self._awaited[name].get(reply.ip, ()):
                if probe.cluster.probes.get(probe.address) is probe:  # the listener may not be updated yet
                    self._process_reply(probe, reply, listener.link)
        return listener.has_backlog

    def _is_own(self, mac: bytes) -> bool:
        if now() >= self._own_macs_until_ms:
            self._own_macs = own_macs()
            self._own_macs_until_ms = now() + OWN_MACS_MS
        return mac in self._own_macs

    def _process_reply(self, probe: AddressProbe, reply: NeighborReply, link: Link) -> None:
        if reply.ip == probe.peer_ip:
            _add_limited(probe.owner_macs, reply.mac)
            _add_limited(probe.all_owner_macs, reply.mac)
        if reply.ip != probe.ip:
            return

        # Ignore this node's own frames. The virtual MAC does not identify them, because all members have it.
        is_from_virtual_mac = reply.mac == probe.virtual_mac
        may_be_own = not is_from_virtual_mac and reply.mac not in probe.heard
        if reply.mac == link.mac or (may_be_own and self._is_own(reply.mac)):
            return

        is_request = reply.asker is None
        if is_request or reply.is_announcement:
            is_beacon = reply.is_announcement and reply.receiver == link.mac
            used = AddressUsed(probe.address, reply.mac, reply.is_announcement, is_beacon)
            self._loop.call_soon(probe.cluster.on_used, used)  # later, because it may change roles

        if is_from_virtual_mac and reply.receiver != link.mac:
            if probe.role.mine:
                return  # the LAN may have reflected this owner's own frame
            if reply.ip.version == 4:
                return  # an announcement does not show that the MAC is reachable

        _add_limited(probe.heard, reply.mac)
        at_ms = now()
        if probe.role.mine and at_ms - probe.since_ms >= FIRST_MS:
            self._on_duplicate(probe, reply.mac, at_ms)

    def _on_duplicate(self, probe: AddressProbe, mac: bytes, at_ms: int) -> None:
        """Report that the host with this MAC uses an address of this member."""
        if probe.begun_ms is None and probe.next_ms > at_ms + AGAIN_MS:
            probe.next_ms = at_ms + AGAIN_MS  # the conflict may be over soon
            self._arm()
        probe.misses = 0
        probe.cluster.on_duplicate(probe.address, mac)
        if self._set_verdict(probe, ProbeFailure.TWO_MACS):
            probe.cluster.on_change()


def _next_check_ms(probe: AddressProbe, verdict: ProbeFailure | None, at_ms: int, jitter: float) -> int:
    """Return when to check again after a check that ended with `verdict`. `probe` still has the previous verdict."""
    is_first_miss = probe.misses == 1
    is_new_failure = verdict is not None and verdict != probe.verdict
    is_in_conflict = verdict is not None and probe.role.mine
    is_recovering = verdict is ProbeFailure.VIRTUAL_MAC_DROPPED and not probe.misses
    is_unsettled = is_first_miss or is_new_failure or is_in_conflict or is_recovering

    wait_ms = AGAIN_MS if is_unsettled else ROUND_MS
    next_ms = at_ms + wait_ms + int(jitter * wait_ms / 4)
    if wait_ms > AGAIN_MS + SHARED_MS:  # only a long wait may be rounded down
        next_ms -= next_ms % SHARED_MS
    return next_ms


def _foreign(
    replies: Mapping[Address, Set[bytes]], silent: Mapping[Address, bytes], counts: ReplyFilter
) -> dict[Address, bytes]:
    """Return one MAC address that counts and is not this node's, for each address that has such a reply.

    `silent` are the previous holders that have ignored unicast probes.
    """
    if not any(replies.values()):
        return {}
    virtual_macs = {packed(address.mac) for address in replies if address.mac}
    ours = own_macs() - virtual_macs  # another member may reply from a virtual MAC
    duplicates = {}
    for address, macs in replies.items():
        if others := [mac for mac in macs - ours if counts(address, mac, mac == silent.get(address))]:
            duplicates[address] = min(others)
    return duplicates


def _jitter() -> Iterator[float]:
    """Yield random numbers between 0 and 1, repeating each number BATCH_SIZE times."""
    while True:
        yield from itertools.repeat(random.random(), BATCH_SIZE)


def _add_limited(macs: set[bytes], mac: bytes, limit: int = HEARD_MAX) -> None:
    if len(macs) < limit:
        macs.add(mac)
