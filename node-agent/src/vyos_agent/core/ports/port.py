"""One interface with shared addresses: when it is in doubt, and when its requests are due ([PORT-2], [PORT-5])."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping

from vyos_agent.core.effects import AskNeighbors
from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.model import NEVER_MS, Config, Doubt, MemberId, PortReport, Replies, wire_id
from vyos_agent.core.ports.link_losses import LINGER_MS
from vyos_agent.core.ports.survey import PortSurvey
from vyos_api.agent.node_config import Address, Group, Route

ROUND_MS, SLOW_ROUND_MS, FAST_ROUNDS = 500, 3_000, 20
"""The interval of the requests, and the one that applies once that many rounds have brought no news."""
REST_MS, UPLINK_REST_MS = 20_000, 2_000
"""How often a standby asks for the owner on a LAN without heartbeats, and on an uplink. With the tests of the next hop,
an uplink stays just below one ARP packet a second."""
SOME_MISSED = 2
CALMING_REPLIES = 3
"""So many replies in a row end the fast requests after a miss. At 50 % loss each way, the chance is 1 in 64."""
FIRST_REPLY_MS = 12_000
"""How long a planned move waits for a new standby to reach the owner on a port, or else to ask the neighbors."""


class Port:
    """On an interface without heartbeats, the owner's replies for a shared address take their place."""

    def __init__(self, name: str, config: Config, now: int) -> None:
        self.name = name
        self.survey: PortSurvey | None = None
        self.contact = Replies(b"")
        """The replies for a shared address that another member holds. Without such an address, nothing is asked."""
        self.isolated = name not in config.interfaces
        """Whether the members have never reached each other here. A provider's switch may forbid that."""
        self.is_urgent = False
        """Whether this port is among the few that may send fast rounds."""
        self._untested_until_ms, self._doubted_until_ms = now + FIRST_REPLY_MS, 0
        self._asked_ms, self._awaits_result = now - REST_MS, False
        self._dull_rounds = 0
        self._situation: object = None
        self._owner: Address | None = None
        self.next_hops: tuple[bytes, ...] = ()
        self.configure(config)

    def configure(self, config: Config) -> None:
        """Apply a configuration in which this interface has shared addresses."""
        self.has_heartbeats = self.name in config.interfaces
        self.isolated &= not self.has_heartbeats
        next_hops = tuple(next_hop for group in config.groups for next_hop in _next_hops(group, self.name))
        if next_hops != self.next_hops:
            self.next_hops, self.survey = next_hops, None
        addresses = [address for group in config.groups for address in group.addresses]
        self.ids = sorted(wire_id(address.scoped) for address in addresses if address.interface == self.name)
        """The identities of this port in frames, because its name may differ between the members."""

    @property
    def doubt(self) -> Doubt:
        """How many replies of the owner are missing."""
        if self.contact.fails:
            return Doubt.MANY
        return Doubt.SOME if self.contact.missed >= SOME_MISSED else Doubt.NONE

    @property
    def due_ms(self) -> int:
        """When `take_round` is due."""
        if self._awaits_result or not (self.survey or self.contact.address):
            return NEVER_MS
        has_missed = self.contact.has_missed(CALMING_REPLIES)
        if self.is_urgent and self._dull_rounds < FAST_ROUNDS and (self.survey or has_missed):
            return self._asked_ms + ROUND_MS
        if self.survey and (self.next_hops or not self.isolated):
            return self._asked_ms + SLOW_ROUND_MS
        return self._asked_ms + (UPLINK_REST_MS if self.next_hops else REST_MS)

    @property
    def misses_owner(self) -> bool:
        """Whether to report that the owner does not reply. On an isolated port, neighbors may show that it works."""
        is_confirmed = bool(self.next_hops) or (self.survey is not None and self.survey.has_had_reply)
        return self.contact.fails and not (self.isolated and is_confirmed)

    def is_untested(self, now: int) -> bool:
        """Whether the first reply of the owner, or a verdict, may still come."""
        is_awaited = not self.has_heartbeats and bool(self.next_hops or self.contact.asked)
        return is_awaited and now < self._untested_until_ms

    def is_at_rest(self, now: int) -> bool:
        """Whether nothing about this port is open to doubt."""
        return not (self.survey or self.contact.missed or self.is_untested(now))

    def ask_for(self, address: Address | None, now: int) -> None:
        """Set the shared address that another member holds on this interface."""
        if address != self._owner:
            self._owner, self.contact = address, Replies(ipaddress.ip_address(address.ip).packed if address else b"")
            self._dull_rounds = 0
            if self.is_untested(now) and self.survey is None:
                self._asked_ms = now - SLOW_ROUND_MS

    def follow(
        self, doubt: Doubt, of_peers: Mapping[MemberId, PortReport], now: int, *, me: MemberId, owns: bool
    ) -> None:
        """Begin, continue or end the survey."""
        self.isolated &= all(port.isolated for port in of_peers.values())
        if doubt or any(port.doubt for port in of_peers.values()):
            self._doubted_until_ms = now + LINGER_MS
        # A damage must outlast a move or a peer's restart, after which the doubt needs time to return.
        if now >= self._doubted_until_ms or not self.is_urgent:
            self.survey = None
            return
        mine = PortReport(self.ids[0], doubt, isolated=self.isolated)
        if self.survey is None:
            only_next_hops = bool(self.next_hops) and not self.has_heartbeats
            self.survey = PortSurvey(mine, self.next_hops, only_next_hops=only_next_hops, owns=owns)
        self.survey.follow(mine, of_peers, me=me, owns=owns)
        if self.survey.situation != self._situation:
            self._situation, self._dull_rounds = self.survey.situation, 0

    def take_round(self, now: int) -> AskNeighbors:
        """Return the requests to send now. The next round waits for `record`."""
        self._asked_ms, self._awaits_result = now, True
        urgent = self.is_urgent and bool(self.survey or self.contact.missed)
        if self.survey is None:
            return AskNeighbors(self.name, self.contact.address, urgent=urgent)
        return AskNeighbors(self.name, self.contact.address, self.survey.hosts, self.survey.searches, urgent)

    def record(self, result: NeighborsReplied, now: int) -> None:
        """Apply the result of a round."""
        self._awaits_result = False
        self._dull_rounds += 1
        if (replied := result.replied.get(self.contact.address)) is not None:
            if replied != bool(self.contact.replied & 1):
                self._dull_rounds = 0
            self.contact = self.contact.after(replied)
            if replied:
                self.isolated, self._untested_until_ms = False, 0
        if self.survey is not None:
            had_hosts = bool(self.survey.hosts)
            self.survey.record(result, now)
            if self.survey.hosts and not had_hosts and not result.replied:  # this round has sent nothing
                self._asked_ms = now - ROUND_MS


def _next_hops(group: Group, interface: str) -> list[bytes]:
    """Return the packed next hops of a group's default routes on an interface."""
    shared = [address for address in group.addresses if address.interface == interface]
    networks = [ipaddress.ip_interface((address.ip, address.prefix)).network for address in shared]
    next_hops = []
    for route in group.objects:
        if isinstance(route, Route) and route.via and route.to.endswith("/0"):
            next_hop = ipaddress.ip_address(route.via)
            is_in_subnet = route.interface is None and any(next_hop in network for network in networks)
            if route.interface == interface or is_in_subnet:
                next_hops.append(next_hop.packed)
    return next_hops
