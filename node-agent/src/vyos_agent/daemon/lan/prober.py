"""Check by ARP and NDP which MAC replies for each shared address.

Heartbeats show which member claims an address, but not whether clients reach it there. Another host may use the same
address, or a switch may drop the frames for a virtual MAC. So the members ask the LAN, as a client would. Replies are
not authenticated, so they never stop a takeover.

Each cluster sets this member's `Role` for each address in its `ClusterProbes`, and reads the failures there. An
`AddressProbe` has the state of one address. A standby expects one reply, from the owner's MAC, which it learns by also
asking for the source address of the owner's heartbeats. One *check* of a standby runs like this:

    0 ms      First request. If there is a virtual MAC, it is unicast to that, because a LAN may pass frames from that
              MAC but drop frames to it.
    300 ms    Second request, by broadcast, so that every host with the address replies.
    1000 ms   `AddressProbe.judge` compares the MACs that have replied with the owner's.

The next check follows after about 30 s, or after 3 s if the result needs a confirmation. The owner checks too, but
expects no reply. It reports a conflict as soon as another host uses the address, even between two checks.

The `Prober` shares its `ProbeSockets` with the `DuplicateSearch`, and with `neighborhood`, which is a `Subscriber`.
Where that asks for the owner, the prober judges those replies, and skips its own check while they are unchanged.
"""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
import logging
import random
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set

from vyos_agent.core.events import AddressUsed
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, KernelAddress, Link
from vyos_agent.daemon.lan.address_probe import AddressProbe, ClusterProbes, ProbeFailure, Repliers, Role
from vyos_agent.daemon.lan.duplicate_search import DuplicateSearch, ReplyFilter, any_reply
from vyos_agent.daemon.lan.listener import is_routed, own_macs, own_sender
from vyos_agent.daemon.lan.packets import NeighborReply
from vyos_agent.daemon.lan.probe_sockets import ProbeSockets, Subscriber, Target
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

ROUND_MS = 30_000
"""Interval of the checks of one address: with 64 members, about two checks per second on the LAN."""
FIRST_MS = 2_000
"""Delay after a change of owner. By then, announcements have been sent and handovers have ended."""
HEARD_MAX = 16
"""Limit of MACs recorded per address and round. Two are already a conflict, and an attacker can forge any number."""
AGAIN_MS = 3_000
"""The delay before a failed check is repeated to rule out a lost frame, and between an owner's checks in a conflict."""
ASKS = 2
"""The number of requests in one check."""
ASK_GAP_MS = 300
"""The time between those requests."""
WAIT_MS = 1_000
"""How long a check waits for replies."""
OWN_MACS_MS = 1_000
"""How often the node's own MAC addresses may be read. That takes milliseconds with hundreds of VLANs or pods."""
GRAIN_MS = 100
"""The shortest delay of a timer, so that one wake-up does the work of many addresses."""
SHARED_MS = 2_000
"""Routine checks begin at multiples of this time, so that many addresses need few wake-ups."""
BATCH_SIZE = 16
"""How many addresses are probed together, to save wake-ups. Their replies fit into the receive buffer."""


class Prober:
    """Checks the addresses of all clusters, in the event loop's thread. There is one per daemon."""

    def __init__(
        self, link_named: Callable[[str | None], Link | None], own_addresses: Callable[[int], Iterable[KernelAddress]]
    ) -> None:
        """`link_named(name)` returns an interface, or None. `own_addresses(index)` returns its own addresses."""
        self._link_named = link_named
        self._own_addresses = own_addresses
        self._loop = asyncio.get_running_loop()
        self._own_macs: frozenset[bytes] = frozenset()
        self._own_macs_until_ms = 0

        # The routine checks of all clusters share one timer.
        self._probes: list[AddressProbe] = []
        self._timer: asyncio.TimerHandle | None = None
        self._first_jitter = _jitter()

        self._sockets = ProbeSockets(link_named, own_addresses, lambda: self._probes, self._process_reply)
        self._search = DuplicateSearch(self._sockets, link_named)

    def close(self) -> None:
        """Stop all checks and close the sockets."""
        if self._timer is not None:
            self._timer.cancel()
        self._probes.clear()
        self._sockets.close()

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

        if all(probe.interface in self._sockets.interfaces for probe in cluster.probes.values()):
            self._sockets.update_soon()
        else:
            self._sockets.update()  # opening the listeners of many clusters together would delay the event loop
        self._arm()

    def report(self, cluster: ClusterProbes, duplicates: Mapping[Address, bytes]) -> None:
        """Report a conflict for each address that both this node and another host have."""
        for address, mac in duplicates.items():
            probe = cluster.probes.get(address)
            if probe is not None and probe.role.mine:
                self._on_duplicate(probe, mac, now())

    def subscribe(self, interface: str, subscriber: Subscriber) -> bool:
        """Pass the replies for a subscriber's present `hosts` to it. Returns whether the interface has sockets."""
        return self._sockets.subscribe(interface, subscriber)

    def unsubscribe(self, interface: str) -> None:
        """End a subscription. The next update of the listeners drops its hosts."""
        self._sockets.unsubscribe(interface)

    def confirm(self, interface: str, ip: IpAddress, *, has_replied: bool) -> None:
        """Record whether the owner of a shared address has replied to a subscriber's broadcast request."""
        for probe in self._sockets.probes_of(interface, ip):
            probe.is_confirmed = has_replied

    def receive(self, interface: str) -> None:
        """Process the replies that have arrived on an interface."""
        self._sockets.receive(interface)

    async def find_duplicates(
        self,
        cluster: ClusterProbes,
        addresses: Collection[Address],
        live_peers: Collection[str] = (),
        counts: ReplyFilter = any_reply,
    ) -> dict[Address, bytes]:
        """Return the addresses that another host has, with that host's MAC address. See `DuplicateSearch.find`."""
        return await self._search.find(cluster, addresses, live_peers, counts)

    async def macs_of_peer(self, target: Target) -> Set[bytes]:
        """Ask for another member's own address, and return the MAC addresses that reply."""
        return await self._search.macs_of_peer(target)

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
            self._sockets.update()  # before the requests, because a new check also needs the replies for its `peer_ip`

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
        self._sockets.query.ask(probe.ip, link, sender, to=probe.virtual_mac if is_first_of_standby else None)
        if probe.peer_ip is not None:
            self._sockets.ask_peer(probe.peer_ip, link)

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

    # -- replies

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


def _jitter() -> Iterator[float]:
    """Yield random numbers between 0 and 1, repeating each number BATCH_SIZE times."""
    while True:
        yield from itertools.repeat(random.random(), BATCH_SIZE)


def _add_limited(macs: set[bytes], mac: bytes) -> None:
    if len(macs) < HEARD_MAX:
        macs.add(mac)
