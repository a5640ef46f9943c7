"""All ports of one node: its interfaces with shared addresses.

A port can fail although its carrier is up. `Node` calls `update`, which *reviews* the ports: it finds those on which
the members miss each other. The sign is lost heartbeats or, on a port without heartbeats, missing ARP or neighbor
discovery replies for an address that the owner holds. Such a port is *in doubt*, and gets a *survey*, in which all
members ask the same neighbors and compare the replies. The requests that one port sends together are a *round*.
`requests` yields the rounds, and `record` takes their results.

The election reads the outcome in `LocalHealth.ports`. The peers get `reports`, and the status shows `problems`.

A port is *at rest* if it has no survey, has missed no recent reply of the owner, and awaits no first reply. A trunk may
have a hundred ports, and `Node` calls these methods for every heartbeat. So once all ports are at rest, a review looks
only at the heartbeats, until a round misses a reply or the `_Surroundings` change.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple, Protocol

from vyos_agent.core.effects import AskNeighbors
from vyos_agent.core.election.local_health import LocalHealth, PortHealth
from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import NEVER_MS, Config, Damage, Doubt, LinkName, MemberId, PortReport, group_id, member_ids
from vyos_agent.core.ports.link_losses import LinkLosses, LinkProblems
from vyos_agent.core.ports.port import Port
from vyos_agent.core.ports.survey import PortSurvey
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import LinkProblem

URGENT_MAX = 3
"""How many ports are surveyed at a time. That bounds the frame, and the requests on a trunk whose VLANs all fail.
A member that is alone also surveys its further heartbeat LANs, one after another, until a neighbor replies."""
MISSED_KEEPALIVES = 2.25
"""A peer is missing after two keepalive intervals, and a margin for the delay of the second frame."""
REVIEW_MS = 200
"""The shortest time between two reviews of all peers on all links. It bounds the work in a large cluster."""
PORTS_PER_REVIEW = 16
"""While no link has a problem, that time doubles at this many ports, triples at twice as many, and so on. That bounds
the work on a trunk."""


class AddressHolders(Protocol):
    """Who holds the shared addresses on each port, as of the last decision."""

    owned_groups: frozenset[str]
    owned_interfaces: set[str | None]
    """The interfaces on which this member announces an address."""
    held_by_peers: dict[tuple[str | None, MemberId], Address]
    """One address that another owner holds, by interface and owner."""


class _Surroundings(NamedTuple):
    """What the review of a port at rest depends on, besides its own rounds and its carrier."""

    heard: dict[MemberId, tuple[PortReport, ...]]
    """The peers whose frames arrive, with the surveys that they report."""
    alone: bool
    loses_frames: bool
    counts_frames: bool
    held_by_peers: dict[tuple[str | None, MemberId], Address]


class Ports:
    """Decides which ports are in doubt, and runs their surveys."""

    def __init__(self, peers: Peers, health: LocalHealth, now: int) -> None:
        self.problems: LinkProblems = {}
        """The links on which a living peer is reached badly or not at all."""
        self.doubted_links: frozenset[str] = frozenset()
        """The heartbeat interfaces that have no carrier, or on which any member misses frames."""
        self.heard: list[Peer] = []
        self.missing: list[Peer] = []
        """The other members of this node's groups, by whether their frames arrive. Those that left are in neither."""
        self.awaits_return = False
        """Whether all other members have left. One may start again behind a blocked switch port, and claim.
        Only a survey then shows that this member has the clients ([PORT-13])."""
        self._peers = peers
        self._health = health
        self._started_ms = now
        self._losses = LinkLosses()
        self._partners: list[MemberId] = []
        self._ports: dict[str, Port] = {}
        """Heartbeat interfaces first, and then uplinks."""
        self._heartbeat_ports: list[Port] = []
        """Those with heartbeats. Uplinks and the main LAN come first, because a reply is most likely there."""
        self._round_ms: dict[str, int] = {}
        """`Port.due_ms` of each port, as of its last change."""
        self._at_rest_in: _Surroundings | None = None
        """The surroundings in which the last review found all ports at rest; None if they need a review."""
        self._reviewed_ms: int | None = None
        self._alone_ms = NEVER_MS
        """When the last peer will be missing if no more frames arrive."""
        self._digest = 0
        """The digest of this member's configuration. A peer with another one may have other addresses."""
        self._monitor_results: object = None

    @property
    def alone(self) -> bool:
        """Whether all other members are missing."""
        return bool(self.missing) and not self.heard

    @property
    def _hears_nobody(self) -> bool:
        """Whether the heartbeat LANs need a survey, because no other member is heard there."""
        return self.alone or self.awaits_return

    @property
    def alone_since_ms(self) -> int:
        """When the last frame of any other member arrived, or NEVER_MS if this member is not `alone`."""
        return max(map(self._peers.evidence_ms, self.missing)) if self.alone else NEVER_MS

    @property
    def reports(self) -> tuple[PortReport, ...]:
        """What this member states in its frames."""
        return tuple(port.survey.report for port in self._by_priority if port.survey)[:URGENT_MAX]

    @property
    def _by_priority(self) -> list[Port]:
        """The ports in the order in which they get a survey. Members that compare replies need the same order."""
        first = self._heartbeat_ports if self._hears_nobody else []
        return first + [port for port in self._ports.values() if port not in first]

    @property
    def heartbeat_lans(self) -> dict[str, PortSurvey | None]:
        """The survey of each heartbeat interface that has shared addresses."""
        return {port.name: port.survey for port in self._heartbeat_ports}

    def has_never_reached_peers(self, interface: str) -> bool:
        """Whether the members have never reached each other on a port."""
        return self._ports[interface].never_reached

    def configure(self, config: Config, now: int) -> None:
        """Apply a configuration. What is known about a port stays."""
        self._partners = sorted(self._peers.members & frozenset().union(*map(member_ids, config.my_groups)))
        self._digest = config.digest
        ports = []
        for name in dict.fromkeys(address.interface for address in config.addresses if address.interface):
            port = self._ports.get(name) or Port(name, config, now)
            port.configure(config)
            ports.append(port)
        self._heartbeat_ports = [port for port in ports if port.has_heartbeats]
        self._heartbeat_ports.sort(key=lambda port: not port.next_hops)
        ports.sort(key=lambda port: (not port.has_heartbeats, not port.next_hops, port.ids))
        self._ports = {port.name: port for port in ports}
        self._round_ms = {port.name: port.due_ms for port in ports}
        self.request_review()

    def excuses_silence(self, interface: str, replying_next_hops: Collection[bytes]) -> bool:
        """Whether the members have never reached each other on a port, although a next hop or neighbor replies."""
        return interface in self._ports and self._ports[interface].excuses_silence(replying_next_hops)

    def review_soon(self) -> None:
        """Let the next `update` make a review, however recent the last one is."""
        self._reviewed_ms = None

    def request_review(self) -> None:
        """Let the next `update` review all ports, even if they were at rest."""
        self._at_rest_in = None
        self.review_soon()

    def record(self, result: NeighborsReplied, now: int) -> None:
        """Apply the result of a round."""
        if (port := self._ports.get(result.interface)) is not None:
            was_at_rest = port.is_at_rest(now)
            port.record(result, now)
            self._round_ms[port.name] = port.due_ms
            if not (was_at_rest and port.is_at_rest(now)):
                self.request_review()

    def record_carrier(self, interface: LinkName, groups: AddressHolders, now: int, *, is_up: bool) -> None:
        """Record whether an interface has a carrier."""
        if isinstance(interface, str) and interface in self._ports:
            self._ports[interface].carrier.record(groups.owned_groups, now, is_up=is_up)

    def update(self, config: Config, groups: AddressHolders, now: int) -> bool:
        """Review the ports. Returns whether a result has changed."""
        gap_ms = min(REVIEW_MS, config.keepalive_ms // 2)  # so that `_alone_ms` needs no wake-up at rest
        if not self.problems:
            gap_ms *= 1 + len(self._ports) // PORTS_PER_REVIEW
        is_recent = self._reviewed_ms is not None and now < min(self._reviewed_ms + gap_ms, self._alone_ms)
        if is_recent and not any(peer.options.ports for peer in self.heard):
            return False
        self._reviewed_ms = now
        before = self.problems, self._health.ports, self.doubted_links

        partners = [self._peers.table[member] for member in self._partners]
        # A peer that has left and started again with a deaf port cannot be verified, but says that it is cut off.
        self._find_missing([peer for peer in partners if peer.cut_off or not peer.leaving], config, now)
        living = [peer for peer in partners if peer.alive and not peer.leaving]
        self.awaits_return = bool(partners) and all(peer.leaving for peer in partners)
        self._losses.review(config, self._health, living, now)
        self.problems = self._losses.problems
        self._track_monitors(living)

        # After an edit of the heartbeat links, not every frame takes every link, until all members have the edit.
        # `config.former` are the links that the edit has replaced.
        counts_frames = not (config.former or any(peer.changes_path for peer in living))
        surroundings = _Surroundings(
            heard={peer.id: peer.options.ports for peer in self.heard},
            alone=self._hears_nobody,
            loses_frames=self._losses.has_doubt,
            counts_frames=counts_frames,
            held_by_peers=groups.held_by_peers,
        )
        if surroundings != self._at_rest_in:
            self._review_all(groups, now, counts_frames=counts_frames)
            self._at_rest_in = surroundings if self._is_at_rest(surroundings, now) else None
        links = (name for name in config.interfaces if isinstance(name, str))
        self.doubted_links = frozenset(filter(self._is_doubted, links))
        return (self.problems, self._health.ports, self.doubted_links) != before

    def requests(self, now: int) -> Iterator[AskNeighbors]:
        """Yield the rounds that are due."""
        due = [self._ports[name] for name, round_ms in self._round_ms.items() if now >= round_ms]
        for port in due:
            request = port.take_round(now)
            self._round_ms[port.name] = port.due_ms
            yield request

    def due_ms(self) -> list[int]:
        """When to call `update` and `requests` if no event comes before."""
        return [self._alone_ms, *self._round_ms.values()]

    def _is_doubted(self, link: str) -> bool:
        has_survey = link in self._ports and self._ports[link].survey is not None
        return has_survey or bool(self._losses.doubt(link)) or not self._health.up(link)

    def _is_at_rest(self, surroundings: _Surroundings, now: int) -> bool:
        """Whether no member has a doubt, and no port waits for a time to pass."""
        if surroundings.alone or surroundings.loses_frames or any(surroundings.heard.values()):
            return False
        is_unstable = any(port.unstable_for for port in self._health.ports.values())
        return not is_unstable and all(port.is_at_rest(now) for port in self._ports.values())

    def _review_all(self, groups: AddressHolders, now: int, *, counts_frames: bool) -> None:
        urgent = 0
        seeks_neighbor = self._hears_nobody
        # A `never_reached` LAN is always in doubt, and must not displace a port that has just failed.
        for port in sorted(self._by_priority, key=lambda port: port.never_reached and not port.next_hops):
            has_room = urgent < URGENT_MAX or (seeks_neighbor and port.has_heartbeats)
            self._review_port(port, groups, now, has_room=has_room, counts_frames=counts_frames)
            if port.survey is not None and (port.survey.is_pending or port.survey.is_connected):
                seeks_neighbor = False
            if port.survey is not None or port.owner_replies.missed:
                urgent += 1

        self._health.ports = {name: _health(port, groups.owned_groups, now) for name, port in self._ports.items()}
        self._round_ms = {name: port.due_ms for name, port in self._ports.items()}

    def _track_monitors(self, peers: list[Peer]) -> None:
        """Let the surveys return to the monitors whenever any member's pings to them have another result."""
        of_peers = [entry.health.monitors for peer in peers for entry in peer.life.groups.values()]
        results = (self._health.monitors, of_peers)
        if results != self._monitor_results:
            self._monitor_results = results
            for port in self._ports.values():
                if port.survey is not None:
                    port.survey.ask_monitors_again()

    def _find_missing(self, peers: list[Peer], config: Config, now: int) -> None:
        missing_ms = {}
        for peer in peers:
            last_ms = max(self._peers.evidence_ms(peer), self._started_ms)
            missing_ms[peer.id] = last_ms + int(MISSED_KEEPALIVES * (peer.keepalive_ms or config.keepalive_ms))
        self.heard = [peer for peer in peers if peer.alive and now < missing_ms[peer.id]]
        self.missing = [peer for peer in peers if now >= missing_ms[peer.id]]
        self._alone_ms = max((at_ms for at_ms in missing_ms.values() if at_ms > now), default=NEVER_MS)

    def _review_port(
        self, port: Port, groups: AddressHolders, now: int, *, has_room: bool, counts_frames: bool
    ) -> None:
        """Update one port's doubt, problems and survey.

        `has_room` is false if URGENT_MAX other ports are busy. `counts_frames` is whether a missing frame is a loss.
        """
        is_up = self._health.up(port.name)
        port.is_urgent = has_room and is_up
        port.awaits_return = self.awaits_return and not self.missing
        if port.has_heartbeats and counts_frames:
            port.set_owner_address(None, now)
        else:
            # Replies for an owner's address replace the heartbeats. Probe only an owner that is heard: if its daemon
            # has died, its kernel would still reply, and draw a virtual MAC address to its port.
            held = (groups.held_by_peers.get((port.name, peer.id)) for peer in self.heard if is_up)
            port.set_owner_address(next(filter(None, held), None), now)

        doubt = port.doubt
        if port.has_heartbeats:
            doubt = Doubt.ALONE if self._hears_nobody else max(doubt, self._losses.doubt(port.name))

        of_peers: dict[MemberId, PortReport] = {}
        for peer in self.heard:
            for report in peer.options.ports:
                if report.port in port.ids:
                    of_peers[peer.id] = report
            has_address = (port.name, peer.id) in groups.held_by_peers and peer.options.digest in (0, self._digest)
            if port.misses_owner and has_address:
                self.problems[port.name, peer.id] = LinkProblem.UNREACHABLE

        if any(peer.alive for peer in self.missing):
            port.prolong_survey_if_damaged(now)
        owns = port.name in groups.owned_interfaces
        is_prepared = port.is_quick and all(map(self._has_prepared_standby, port.groups))
        port.update_survey(doubt, of_peers, now, me=self._peers.me, owns=owns, is_prepared=is_prepared)

    def _has_prepared_standby(self, group: Group) -> bool:
        """Whether another member would take a group willingly, and has its connections."""
        entries = filter(None, (peer.life.groups.get(group_id(group)) for peer in self.heard))
        return any(entry.candidate and (entry.in_sync or group.connection_sync is None) for entry in entries)


def _health(port: Port, owned: Collection[str], now: int) -> PortHealth:
    survey = port.survey
    names = [group.name for group in port.groups]
    flapping = (name for name in names if port.carrier.flaps(name, now, owns=name in owned))
    return PortHealth(
        damage=survey.damage if survey else Damage.NONE,
        is_uplink=bool(port.next_hops),
        is_doubted=survey is not None and survey.loses_many,
        is_untested=port.is_untested(now),
        unstable_for=frozenset(names if port.history.is_unstable(now) else flapping),
    )
