"""The input of every decision: the condition of this node, and what all peers report about one group.

`Node` makes one `NodeSnapshot` for each decision. For each group, `view` condenses the peers' newest frames into a
`GroupView`. A `GroupSnapshot` joins the two with this member's health, and goes to the group's state machine.

A *claim* is a member's statement that it owns a group. Claims are also *relayed*. If r3 cannot hear the owner r1, but
both hear r2, then r2's frames tell r3 of the claim, and r3 does not take over. A relayed report may be stale, so it
counts only if the reporter has a newer frame of the claimant than this node has.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from vyos_agent.core.election.ranking import Candidate, Claim, strongest
from vyos_agent.core.events import Rechecked
from vyos_agent.core.member_health import Criterion
from vyos_agent.core.membership.peer import Peer, RelayedFrame, ahead, is_newer
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.membership.sent_log import SentLog
from vyos_agent.core.model import UNICAST, Config, Damage, GroupId, MemberId, Obstacle, group_id, member_ids, rank_of
from vyos_agent.core.wire_entries import GroupEntry
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import OWNING, State


class CutOffView(msgspec.Struct, frozen=True):
    """What follows from members that hear neither a peer nor a neighbor ([PORT-8], [PORT-9])."""

    overruled: frozenset[MemberId] = frozenset()
    """The peers that are cut off, while the neighbors reply to this member. Their claims lose."""
    replaced: frozenset[MemberId] = frozenset()
    """Those of them from which a standby takes over."""
    held_back: frozenset[str] = frozenset()
    """The groups that a peer announces on several ports, while this member is cut off."""
    ceded: frozenset[Address] = frozenset()
    """The addresses on each port on which a peer announces their group, while this member is cut off."""
    unused: frozenset[str] = frozenset()
    """The groups that this member has claimed without serving anybody, while it hears an owner that has clients."""


@dataclasses.dataclass(frozen=True, slots=True)
class NodeSnapshot:
    """The condition of this node at one instant. It is the same for every group."""

    now: int
    me: MemberId
    config: Config
    names: Mapping[MemberId, str]
    listened: bool
    """All members were heard or the initial dead interval is over, and the peers acknowledge this node."""
    reconfirmed: bool
    """There was no stall, or every member heard since has acknowledged this node again."""
    awake: bool
    """This node may declare peers dead, because it is not recovering from a stall."""
    isolated: bool
    """No heartbeat link has had a carrier for the dead interval."""
    heard: bool
    """This incarnation has heard another member, verified or not."""
    acknowledged: bool
    """Every member that was heard has acknowledged this incarnation."""
    may_claim_first: bool
    """This node has listened on a working link, so it may claim a group that never had an owner ([ELECT-14])."""
    may_claim: bool
    """This node may assume that silent members are dead, because it has heard a member since its links last failed, or
    has waited long enough ([LINK-4], [LINK-5])."""
    may_resume: bool
    """A suspended owner may resume, because no blocked switch port can still be hiding a new owner ([LINK-7])."""
    same_generation: bool
    """Every living member has this node's configuration, or a newer one."""
    configured_ms: int
    """When this node got its configuration."""
    dead: frozenset[MemberId]
    left: frozenset[MemberId]
    """Members that announced that they are leaving."""
    sent: SentLog
    held: frozenset[Address]
    """The addresses of this cluster that the kernel holds, by its last report."""
    maybe_held: frozenset[Address] | None
    """The addresses that the kernel last reported, and those requested since; None before its first report."""
    relocated: frozenset[Address]
    """Addresses that this node holds until the owner of another group has them."""
    voting: bool = False
    """Whether the members vote (section 26)."""
    quorum_needed: bool = False
    """Whether an owner needs votes already."""
    quorum_possible: bool = True
    """Whether a new claim of this member could get enough votes."""
    without_voters: frozenset[GroupId] = frozenset()
    """The groups for which a new claim could not get a quorum. A member votes only in groups that it knows."""
    can_send: bool = True
    """The kernel has accepted the last frame on a heartbeat link."""
    mute: bool = False
    """No heartbeat link can carry a frame, and no member is alive."""
    presumed_dead: frozenset[MemberId] = frozenset()
    """Members that a fast takeover has declared dead, and whose dead interval is not over yet."""
    reclaimable: frozenset[str] = frozenset()
    """The groups that this member served alone before a short restart, once it has listened for them ([ADOPT-8])."""
    blocked_by_fast_takeover: frozenset[str] = frozenset()
    """The groups that this member must not claim while a fast takeover may still turn out to be false ([FAST-9])."""
    is_congested: bool = False
    cut_off: CutOffView = dataclasses.field(default_factory=CutOffView)


@dataclasses.dataclass(frozen=True, slots=True)
class GroupSnapshot:
    """The condition of one group, and of this node, at one instant."""

    node: NodeSnapshot
    view: GroupView
    mine: Candidate
    """This node as a candidate."""
    judged: bool
    """Every monitor and every check of the group has a result."""
    healthy: bool | None
    """Whether this node passes every check that an owner must pass ([CHECK-3]); None if a result is missing."""
    prepared: bool
    """This node needs no more time before it can hold the addresses ([HAND-19])."""
    check_lag_ms: int | None
    """How much later the other members may notice the same check failures; None if only link checks have failed."""
    rechecked: Rechecked
    """The result of the last recheck. Before the first one, its number is 0."""
    down: frozenset[str | None]
    """The interfaces of the group's addresses that have no carrier."""
    damaged: frozenset[str | None]
    """Those that have a carrier, and get too few replies or are unstable."""
    uplinks: frozenset[str | None]
    """Those that have the next hop of a default route."""
    own_uplink_failed: bool
    """An uplink without shared addresses has failed ([MOVE-15])."""
    unverified: frozenset[str]
    """The group's interfaces that have not passed traffic yet, while a peer owns it. Only for reports ([PORT-14])."""
    reports_not_ready: bool
    """The daemon reports a problem that endangers a failover. Only for reports ([MOVE-17])."""
    reports_offline: bool
    """The daemon reports that this owner's default route does not work. Only for reports ([MOVE-17])."""
    may_lack_uplink: bool
    """This member may be unable to forward, so it must not displace an owner that is only unheard ([LINK-9])."""
    failed_checks: frozenset[str]
    """The user's checks and monitors that fail on this node, without the forwarding checks."""
    recovering_checks: frozenset[str]
    """Those of them that are no reason for a move, because they work again ([CHECK-11])."""
    occupied: bool
    """One of the group's addresses is permanently configured on this machine."""
    address_links: tuple[int, ...]
    """The numbers of the heartbeat links whose interfaces carry addresses of the group."""

    @property
    def now(self) -> int:
        """The time of this snapshot."""
        return self.node.now

    @property
    def linked(self) -> bool:
        """Whether the interfaces of all of the group's addresses have a carrier."""
        return not self.down

    @property
    def is_unplugged(self) -> bool:
        """Whether the group's ports are the only heartbeat links, and none of these links has a carrier."""
        return bool(self.down) and self.down.issuperset(self.node.config.interfaces)

    @property
    def has_fault(self) -> bool:
        """Whether this member has a fault that lowers its rank."""
        return bool(self.failed_checks) or self.mine.health.has_handicap

    @property
    def is_more_damaged(self) -> bool:
        """Whether a port is broken, and the owner, or without one any other member, is sounder ([LINK-8])."""
        if not (self.down or self.damaged):
            return False
        owners = [standing for standing in self.view.standings.values() if standing.entry.state in OWNING]
        if not owners:
            return any(other.is_sounder(self.mine) for other in self.view.candidates)
        # An owner whose host service has failed is no candidate. Like a failed check, that outweighs minor damage.
        rivals = [owner.candidate for owner in owners if owner.entry.candidate or self.mine.health.major_damage]
        return any(rival.is_sounder(self.mine) for rival in rivals)

    @property
    def has_successor(self) -> bool:
        """Whether there is a candidate, or a standby that is as healthy, and is only cordoned or backing off.

        The latter takes over after the dead interval in any case, so the guardian must not keep the addresses.
        """
        return bool(self.view.candidates) or any(
            standby.entry.obstacles & (Obstacle.CORDONED | Obstacle.BACKING_OFF)
            and standby.entry.state is State.STANDBY
            and not standby.peer.leaving
            and not self.mine.lacks_fault_of(standby.candidate)
            for standby in self.view.standings.values()
        )

    @property
    def with_other_checks(self) -> list[MemberId]:
        """The peers whose results cannot be compared with this member's, because they have other monitors or checks."""
        staying = (standing for standing in self.view.standings.values() if not standing.peer.leaving)
        return [standing.peer.id for standing in staying if standing.entry.list_hash != self.mine.list_hash]

    def may_claim_first(self, group: Group) -> bool:
        """Whether this member may claim the group if it has known no owner ([ELECT-14], [ELECT-16], [ADOPT-8])."""
        has_listened = self.node.may_claim_first or group.name in self.node.reclaimable
        return has_listened and not self.view.occupied

    def on_lans(self, member: MemberId) -> bool:
        """Whether a living member is heard on each heartbeat interface that has one of the addresses ([MOVE-13])."""
        peer = self.view.standings[member].peer
        return all(peer.is_heard_on(link) for link in self.address_links)

    def may_be_on_lans(self, member: MemberId) -> bool:
        """Like `on_lans`, but unicast counts too, because a LAN may drop all multicast."""
        links = self.node.config.interfaces
        peer = self.view.standings[member].peer
        return self.on_lans(member) or (UNICAST in links and peer.is_heard_on(links.index(UNICAST)))

    def waits_for_uplink(self, other: Candidate) -> bool:
        """Whether this member's own uplink may be all that makes it worse than another, so that a move must wait."""
        is_minor = other.first_difference(self.mine) is Criterion.MINOR_DAMAGE
        excess = self.mine.health.minor_damage - other.health.minor_damage
        return self.own_uplink_failed and is_minor and excess <= Damage.OWN_UPLINK

    def frames_ms(self, member: MemberId) -> int:
        """Return two keepalive intervals, in which a living member reports a fault that both share ([MOVE-1])."""
        return 2 * max(self.node.config.keepalive_ms, self.view.standings[member].peer.keepalive_ms)

    def name(self, member: MemberId) -> str | None:
        """Return a member's name; None if the configuration does not name it."""
        return self.node.names.get(member)


RELEASING_EPOCH = 0
"""The epoch that is relayed for a member that is still releasing the group ([LIFE-9]). Real claims begin at 1."""


class Standing(msgspec.Struct, frozen=True):
    """One living peer, and the group's entry in its newest frame."""

    peer: Peer
    entry: GroupEntry
    candidate: Candidate
    direct: bool
    """Whether this node receives the peer's own frames over a link that is up, and not only relayed reports."""


@dataclasses.dataclass(frozen=True, slots=True)
class GroupView:
    """What the peers report about one group. This node itself is not included."""

    claims: tuple[Claim, ...]
    """The claims of living owners, heard directly or reported by another member."""
    releasing_until_ms: int | None
    """Until when another member may still hold an address, because it is releasing the group or has restarted. No
    member claims the group before then."""
    unknown_until_ms: int | None
    """Until when a member's role in the group is unknown, because its frames have not named the group yet. No member
    claims the group before then ([SKEW-3])."""
    candidates: tuple[Candidate, ...]
    """Standby members that could take the group now."""
    silent: tuple[Candidate, ...]
    """Living members of the group whose frames have never listed it ([SKEW-6])."""
    coming: tuple[Candidate, ...]
    """Members that are still listening. They count only if the group never had an owner."""
    heard_claim: Claim | None
    """This node relays the strongest claim that it hears directly or, without any, a claim that is being released."""
    epoch: int
    """The highest epoch that a living member reports."""
    standings: Mapping[MemberId, Standing]
    occupied: frozenset[MemberId]
    """Living members on which one of the group's addresses is permanently configured. They prevent a first claim
    ([ELECT-16])."""
    needs_proxy: bool
    """Whether kube-proxy replied on a peer, by its last frame. Some clusters serve their Services without it."""

    @property
    def blocked_until_ms(self) -> int | None:
        """The earliest time at which any member may claim the group, if no more frames arrive."""
        blocked = (self.releasing_until_ms, self.unknown_until_ms)
        return max((until_ms for until_ms in blocked if until_ms is not None), default=None)

    def direct(self, member: MemberId) -> Standing | None:
        """Return a member that is heard directly. Only such a member can take part in a handover ([HAND-12])."""
        standing = self.standings.get(member)
        return standing if standing is not None and standing.direct else None


def view(peers: Peers, group: Group, reachable: frozenset[MemberId], generation: int, now: int) -> GroupView:
    """Collect what the peers report about a group.

    `reachable` are the peers that this node hears over a link that is up. `generation` is the generation of its
    configuration.
    """
    identity = group_id(group)
    members = member_ids(group)
    living = peers.living()
    standings = _standings(living, group, reachable, generation)

    # Who claims the group? This node relays only what it has heard itself.
    claims = {
        member: Claim(member, standing.entry.epoch, standing.entry.rank, standing.entry.withholds_all)
        for member, standing in standings.items()
        if standing.entry.state in OWNING
    }
    yielding = [standing for standing in standings.values() if standing.entry.state is State.YIELDING]
    releases = (Claim(standing.peer.id, RELEASING_EPOCH, standing.entry.rank) for standing in yielding)
    heard_claim = strongest(claims.values()) or strongest(releases)
    _apply_relayed(peers, living, identity, generation, now, claims)
    epochs = [standing.entry.epoch for standing in standings.values()]
    epochs += [claim.epoch for claim in claims.values()]

    # Who may hold its addresses without a claim, and until when?
    releasing_ms = [peer.old_claims[identity] for peer in living if identity in peer.old_claims]
    releasing_ms += [standing.peer.last_ms + standing.peer.dead_ms for standing in yielding]
    # A group that a member has not named yet may follow in another part of its frame, within two keepalives.
    silent = [peer for peer in living if peer.id in members and peer.id not in standings]
    named_ms = peers.groups_since_ms.get(identity, 0)
    unknown_ms = [max(peer.since_ms, named_ms) + 2 * peer.keepalive_ms for peer in silent]

    # Who could take it?
    offering = [
        standing
        for member, standing in standings.items()
        if member in peers.members and not standing.peer.leaving and standing.entry.candidate
    ]
    last_entries = (peer.life.groups.get(identity) for peer in peers.table.values())
    return GroupView(
        claims=tuple(claims.values()),
        releasing_until_ms=max((ms for ms in releasing_ms if ms > now), default=None),
        unknown_until_ms=max((ms for ms in unknown_ms if ms > now), default=None),
        candidates=tuple(standing.candidate for standing in offering if standing.entry.state is State.STANDBY),
        silent=tuple(Candidate(peer.id, rank_of(peer.id, group)) for peer in silent),
        coming=tuple(standing.candidate for standing in offering if standing.entry.state is State.LISTENING),
        heard_claim=heard_claim,
        epoch=max(epochs, default=0),
        standings=standings,
        occupied=frozenset(member for member, standing in standings.items() if standing.entry.occupied),
        needs_proxy=bool(group.proxy_check) and any(entry and entry.health.has_proxy for entry in last_entries),
    )


def _standings(
    living: list[Peer], group: Group, reachable: frozenset[MemberId], generation: int
) -> dict[MemberId, Standing]:
    """Return the standing of each living peer that has named the group."""
    identity = group_id(group)
    members = member_ids(group)
    standings = {}
    for peer in living:
        entry = peer.life.groups.get(identity)
        if entry is None:
            continue
        rank = entry.rank
        if peer.id in members and peer.generation != generation:
            rank = rank_of(peer.id, group)  # ranks from two configurations cannot be compared
        candidate = Candidate(peer.id, rank, entry.health, entry.list_hash, entry.in_sync)
        standings[peer.id] = Standing(peer, entry, candidate, direct=peer.id in reachable)
    return standings


class _RelayedReport(NamedTuple):
    """What one peer reports about a third member that may claim the group."""

    reporter: Peer
    entry: GroupEntry
    """The reporter's entry for the group, which names the claim that it has heard."""
    about: MemberId
    relay: RelayedFrame


def _relayed_reports(
    peers: Peers, living: list[Peer], group: GroupId, claims: Mapping[MemberId, Claim]
) -> list[_RelayedReport]:
    """Return the reports about all claimants, oldest first, so that newer ones replace older ones ([LIFE-10])."""
    reporters = [peer for peer in living if peer.life.newer_frames and group in peer.life.groups]
    claimants = sorted(claims.keys() | {reporter.life.groups[group].claim_owner for reporter in reporters})
    reports = []
    for reporter in reporters:
        for about in claimants:
            relay = reporter.life.newer_frames.get(about)
            if relay is not None:
                reports.append(_RelayedReport(reporter, reporter.life.groups[group], about, relay))

    def frames_ahead(report: _RelayedReport) -> int:
        peer = peers.table.get(report.about)
        return ahead(report.relay.entry.sequence, peer.newest if peer else 0)

    return sorted(reports, key=frames_ahead)


def _apply_relayed(
    peers: Peers, living: list[Peer], group: GroupId, generation: int, now: int, claims: dict[MemberId, Claim]
) -> None:
    """Update `claims` by the reports about third members, if the reporter has newer frames of them than this node.

    If the reporter and this node have heard different incarnations, it is unknown which one is newer, so the higher
    claim counts ([LIFE-8]). A report that a member claims nothing counts only from a member with the same
    configuration. In another configuration the group may not exist, and a member without the group ignores its claims
    ([LIFE-7]).
    """
    for reporter, reported, about, relay in _relayed_reports(peers, living, group, claims):
        peer = peers.table.get(about)
        if not is_newer(peer, relay.entry) or not _is_current(peer, reporter, relay, now):
            continue
        if not reporter.names(group, relay.sequence):
            continue
        if reported.claim_owner == about:
            heard = claims.get(about)
            same_incarnation = peer is None or peer.life.incarnation == relay.entry.incarnation
            if same_incarnation or heard is None or reported.claim_epoch > heard.epoch:
                claims[about] = Claim(about, reported.claim_epoch, reported.claim_rank, reported.claim_withholds_all)
        elif not reported.claim_owner and reporter.generation == generation and _knows_better(peer, reporter, relay):
            claims.pop(about, None)


def _is_current(peer: Peer | None, reporter: Peer, relay: RelayedFrame, now: int) -> bool:
    """Whether a relayed report is current: the member is alive, or the reporter heard it within a dead interval."""
    if peer is not None and peer.alive:
        return True
    dead_ms = max(reporter.dead_ms, peer.dead_ms if peer is not None else 0)
    return now - (relay.at_ms - relay.entry.age_ms) < dead_ms


def _knows_better(peer: Peer | None, reporter: Peer, relay: RelayedFrame) -> bool:
    """Whether the reporter has a newer frame of a member, and the report about it is complete.

    Parts arrive one by one, and a part that arrives too early replaces the one before it. For a frame in several parts
    the reporter must therefore be two frames ahead, because the newest one may lack the part that matters.
    """
    if peer is None or peer.life.incarnation != relay.entry.incarnation:
        return False
    parts = max(peer.parts, reporter.parts)
    margin = 1 if parts == 1 else 2 * parts
    return reporter.life.newest_complete >= relay.sequence and ahead(relay.entry.sequence, peer.newest) >= margin
