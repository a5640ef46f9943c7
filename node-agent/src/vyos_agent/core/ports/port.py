"""One interface with shared addresses: when it is in doubt, and when its requests are due ([PORT-2], [PORT-5]).

A port is *in doubt* while the members miss each other on it. With heartbeats, `LinkLosses` notices that. Without them,
a standby asks for one of the owner's shared addresses by ARP or neighbor discovery, and counts the missing replies.
While any member has a doubt, a `PortSurvey` asks other hosts on the link to find out whose port is broken.

The requests that are sent together are a *round*. Switches limit the rate of ARP packets, so rounds are fast only
while their results change. `Ports` calls `take_round` at `due_ms`, and `record` with the result.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Collection, Mapping

from vyos_agent.core.addresses import routes
from vyos_agent.core.effects import AskNeighbors
from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.model import NEVER_MS, Config, Doubt, MemberId, PortReport, Replies, wire_id
from vyos_agent.core.ports.history import CarrierHistory, PortHistory
from vyos_agent.core.ports.link_losses import LINGER_MS
from vyos_agent.core.ports.owner_watch import UPLINK_WATCH_MS, OwnerWatch
from vyos_agent.core.ports.survey import PortSurvey
from vyos_agent.core.quick_moves import SHORT_KEEPALIVE_MS, may_move_quickly
from vyos_api.agent.node_config import Address, Group, Route

ROUND_MS = 500
"""The time between two fast rounds."""
RESULT_MS = 100
"""A round stops waiting for its replies this long before the next one may be due."""
FAST_ROUNDS = 20
"""After this many rounds without a change, the rounds slow down."""
AWAITING_ROUNDS = 4
"""The same while all peers have left, and the search for a neighbor is over. A stop leaves all clusters like that."""
SLOW_ROUND_MS = 3_000
"""The time between two rounds of a survey after that."""
REST_MS = 20_000
"""How often a standby without a doubt asks for the owner on a LAN without heartbeats."""
UPLINK_REST_MS = 2_000
"""The same on an uplink. With the tests of the next hop, an uplink stays just below one ARP packet a second."""
SOME_MISSED = 2
"""How many of the owner's latest replies must be missing for a doubt ([PORT-1])."""
CALMING_REPLIES = 3
"""This many replies in a row end the fast requests after a miss. At 50 % loss each way, the chance is 1 in 64."""
FIRST_REPLY_MS = 12_000
"""How long a planned move waits for a new standby to reach the owner on a port, or else to ask the neighbors."""


class Port:
    """On an interface without heartbeats, the owner's replies for a shared address take their place."""

    def __init__(self, name: str, config: Config, now: int) -> None:
        self.name = name
        self.survey: PortSurvey | None = None
        self.history = PortHistory()
        self.carrier = CarrierHistory()
        self._watch = OwnerWatch(Replies(b""))
        self.never_reached = name not in config.interfaces
        """Whether the members have never reached each other here. A provider's switch may forbid that."""
        self.is_urgent = False
        """Whether this port is among the few that may send fast rounds."""
        self.awaits_return = False
        """Whether the only reason for a survey is that all peers have left."""
        self._untested_until_ms = now + FIRST_REPLY_MS
        self._doubted_until_ms = 0
        self._asked_ms = now - REST_MS
        self._broadcast_ms = self._asked_ms
        self._awaits_result = False
        self._unchanged_rounds = 0
        """The rounds since the owner's replies or the survey's `situation` last changed."""
        self._situation: object = None
        self._owner_address: Address | None = None
        self.next_hops: tuple[bytes, ...] = ()
        """The packed next hops of the default routes on this interface. A port that has any is an uplink."""
        self._stated_id = 0
        """The one of `ids` by which this member's frames name the port."""
        self.configure(config)

    def configure(self, config: Config) -> None:
        """Apply a configuration in which this interface has shared addresses."""
        self._keepalive_ms = config.keepalive_ms
        self._dead_ms = config.dead_ms
        self.has_heartbeats = self.name in config.interfaces
        if self.has_heartbeats:
            self.never_reached = False

        next_hops = tuple(next_hop for group in config.groups for next_hop in _next_hops(group, self.name))
        if next_hops != self.next_hops:
            self.next_hops = next_hops
            self.survey = None

        addresses = [address for group in config.groups for address in group.addresses]
        ids = [wire_id(address.scoped) for address in addresses if address.interface == self.name]
        self.ids = sorted(ids)
        """The identities of this port in frames, because its name may differ between the members."""
        if self._stated_id not in ids:  # a member that misses an edit would not know the identity of a new address
            self._stated_id = ids[0]

        self.groups = [
            group for group in config.groups if any(address.interface == self.name for address in group.addresses)
        ]
        self._monitors = tuple(
            ipaddress.ip_address(monitor).packed for group in self.groups for monitor in group.monitors
        )
        self.is_quick = all(may_move_quickly(group, config.keepalive_ms, config.dead_ms) for group in self.groups)
        """Whether all groups with addresses on this port move quickly ([PORT-15])."""

    @property
    def owner_replies(self) -> Replies:
        """The replies for a shared address that another member holds. Without such an address, nothing is asked."""
        return self._watch.replies

    @property
    def _only_next_hops(self) -> bool:
        """Whether this is a provider's link, on which no other host is asked."""
        return bool(self.next_hops) and not self.has_heartbeats

    @property
    def doubt(self) -> Doubt:
        """How many replies of the owner are missing."""
        is_silent = self.is_quick and self._watch.is_silent(self._keepalive_ms, self._dead_ms)
        if self.owner_replies.fails or is_silent:
            return Doubt.MANY
        return Doubt.SOME if self.owner_replies.missed >= SOME_MISSED else Doubt.NONE

    @property
    def due_ms(self) -> int:
        """When `take_round` is due."""
        if self._awaits_result or not (self.survey or self.owner_replies.address):
            return NEVER_MS
        has_missed = self.owner_replies.has_missed(CALMING_REPLIES)
        if self.is_urgent and self._unchanged_rounds < self._fast_rounds and (self.survey or has_missed):
            return self._asked_ms + (ROUND_MS if self.survey else self._shortest_round_ms)
        if self.survey and (self.next_hops or not self.never_reached):
            return self._asked_ms + SLOW_ROUND_MS
        if self._watches:
            watch_ms = self._watch.interval_ms(self._keepalive_ms, is_uplink=bool(self.next_hops))
            return min(self._asked_ms + watch_ms, self._broadcast_ms + self._rest_ms)
        return self._asked_ms + self._rest_ms

    @property
    def _fast_rounds(self) -> int:
        tries_hosts = self.survey is not None and bool(self.survey.hosts) and not self.survey.reliable_neighbors
        return AWAITING_ROUNDS if self.awaits_return and not tries_hosts else FAST_ROUNDS

    @property
    def _rest_ms(self) -> int:
        """The time between two broadcasts at rest."""
        return UPLINK_REST_MS if self.next_hops or self.has_heartbeats else REST_MS

    @property
    def _shortest_round_ms(self) -> int:
        """ROUND_MS, or less with shorter heartbeats.

        Only the owner is asked that often. A next hop may reply once a second, and a switch limits ARP packets.
        """
        if not self.is_quick:
            return ROUND_MS
        return min(ROUND_MS, max(UPLINK_WATCH_MS, self._keepalive_ms))

    @property
    def _watches(self) -> bool:
        """Whether to ask the owner by unicast. Only its latest replies show its current MAC address."""
        if self._keepalive_ms > SHORT_KEEPALIVE_MS or self.has_heartbeats or self.survey:
            return False
        return self.owner_replies.asked > 0 and not self.owner_replies.has_missed(CALMING_REPLIES)

    @property
    def misses_owner(self) -> bool:
        """Whether to report that the owner does not reply. If it never has, neighbors may show that the port works."""
        is_confirmed = bool(self.next_hops) or (self.survey is not None and self.survey.has_had_reply)
        return self.owner_replies.fails and not (self.never_reached and is_confirmed)

    def excuses_silence(self, replying_next_hops: Collection[bytes]) -> bool:
        """Whether the members have never reached each other here, although this member is on the right link.

        A provider's switch may isolate its ports. The proof is a reply of the next hop or, on a LAN, of a neighbor
        that the owner has named. `replying_next_hops` are packed.
        """
        has_next_hop = any(next_hop in replying_next_hops for next_hop in self.next_hops)
        return self.never_reached and (has_next_hop or (self.survey is not None and self.survey.has_had_reply))

    def is_untested(self, now: int) -> bool:
        """Whether the first reply of the owner, or the result of a survey, may still come."""
        if self.survey is not None and self.survey.leader_fails:
            return False
        is_awaited = not self.has_heartbeats and bool(self.next_hops or self.owner_replies.asked)
        return is_awaited and now < self._untested_until_ms

    def is_at_rest(self, now: int) -> bool:
        """Whether nothing about this port is open to doubt."""
        return not (self.survey or self.owner_replies.missed or self.is_untested(now))

    def set_owner_address(self, address: Address | None, now: int) -> None:
        """Set the shared address that another member holds on this interface."""
        if address != self._owner_address:
            self._owner_address = address
            self._watch = OwnerWatch(Replies(ipaddress.ip_address(address.ip).packed if address else b""))
            self._unchanged_rounds = 0
            self.history.forget_samples()
            if self.is_untested(now) and self.survey is None:
                self._asked_ms = now - SLOW_ROUND_MS

    def prolong_survey_if_damaged(self, now: int) -> None:
        """Let a damage last although nobody can confirm it, because a takeover may depend on it ([LINK-9])."""
        if self.survey is not None and self.survey.damage:
            self._doubted_until_ms = now + LINGER_MS

    def update_survey(
        self,
        doubt: Doubt,
        of_peers: Mapping[MemberId, PortReport],
        now: int,
        *,
        me: MemberId,
        owns: bool,
        is_prepared: bool,
    ) -> None:
        """Begin, continue or end the survey. `is_prepared` is whether a standby could take the `groups` at no cost."""
        if not all(port.never_reached for port in of_peers.values()):
            self.never_reached = False
        if doubt or any(port.doubt for port in of_peers.values()):
            self._doubted_until_ms = now + LINGER_MS
        # A damage must outlast a move or a peer's restart, after which the doubt needs time to return.
        if now >= self._doubted_until_ms or not self.is_urgent:
            self.survey = None
            return

        mine = PortReport(self._stated_id, doubt, never_reached=self.never_reached)
        if self.survey is None:
            self.history.forget_samples()
            self.survey = PortSurvey(mine, self.next_hops, only_next_hops=self._only_next_hops, owns=owns)
        had_hosts = bool(self.survey.hosts)
        self.survey.follow(mine, of_peers, now, me=me, owns=owns)
        if self.is_quick:
            if self.survey.hosts and not had_hosts:  # the leader has just named them, and waits for their replies
                self._asked_ms = now - ROUND_MS
            if is_prepared:
                are_synced = all(group.connection_sync is not None for group in self.groups)
                self.survey.review_quickly(now, may_test=are_synced)
        if self.survey.situation != self._situation:
            self._situation = self.survey.situation
            self._unchanged_rounds = 0

    def take_round(self, now: int) -> AskNeighbors:
        """Return the requests to send now. The next round waits for `record`."""
        is_unicast = self._watches and now < self._broadcast_ms + self._rest_ms
        if not is_unicast:
            self._broadcast_ms = now
        self._asked_ms = now
        self._awaits_result = True
        request = AskNeighbors(
            self.name,
            self.owner_replies.address,
            urgent=self.is_urgent and bool(self.survey or self.owner_replies.missed),
            is_unicast=is_unicast,
            is_uplink=bool(self.next_hops),
            timeout_ms=self._shortest_round_ms - RESULT_MS,
        )
        if self.survey is None:
            return request
        monitors = () if self._only_next_hops else self._monitors
        return dataclasses.replace(request, hosts=self.survey.hosts, search=self.survey.searches, monitors=monitors)

    def record(self, result: NeighborsReplied, now: int) -> None:
        """Apply the result of a round."""
        self._awaits_result = False
        self._unchanged_rounds += 1
        if (replied := result.replied.get(self.owner_replies.address)) is not None:
            replied_before = bool(self.owner_replies.replied & 1)  # the lowest bit is the newest request
            if replied != replied_before:
                self._unchanged_rounds = 0
            self._watch.record(replied, self._asked_ms)
            self._watch.watched = result.watched
            if replied:
                self.never_reached = False
                self._untested_until_ms = 0

        if self.survey is not None:
            had_hosts = bool(self.survey.hosts)
            if (sample := self.survey.sample(result, self.owner_replies.address)) is not None:
                self.history.record(sample, now)
            self.survey.record(result, now)
            self.history.record_damage(now, is_damaged=bool(self.survey.damage))
            if self.survey.hosts and not had_hosts and not result.replied:  # this round has sent nothing
                self._asked_ms = now - ROUND_MS


def _next_hops(group: Group, interface: str) -> list[bytes]:
    """Return the packed next hops of a group's default routes on an interface."""
    shared = [address for address in group.addresses if address.interface == interface]
    next_hops = []
    for route in group.objects:
        if isinstance(route, Route) and route.via and route.to.endswith("/0"):
            is_here = route.interface == interface or routes.leaves_by(route, shared)
            if is_here:
                next_hops.append(ipaddress.ip_address(route.via).packed)
    return next_hops
