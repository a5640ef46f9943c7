"""The quorum rule counts the votes for this member's claims, and promises this member's votes to its peers."""

from __future__ import annotations

import collections
import dataclasses
from collections.abc import Collection

from vyos_agent.core.effects import AskWitness
from vyos_agent.core.election.snapshot import RELEASING_EPOCH
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.membership.promises import FREE, GRANT_S, JOINT, PROMISED
from vyos_agent.core.membership.sent_log import VOTE_DRIFT
from vyos_agent.core.model import NEVER_MS, NOBODY, Config, GroupId, MemberId
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.handover import RESEND_MS
from vyos_agent.core.ownership.states import Giving
from vyos_agent.core.quorum.authority import GIVEN_MS
from vyos_agent.core.quorum.ballot import RELEASED
from vyos_agent.core.quorum.electorate import Electorate, electorate
from vyos_agent.core.quorum.witness import WitnessVote, grant_ms
from vyos_agent.core.wire import Handover
from vyos_api.lease_timing import LIFETIME_MIN_MS, QUORUM_MARGIN_MS, WITNESS_MS
from vyos_api.states_and_reasons import OWNING, WitnessState

LEAST_MEMBERS = 2
ASKED_MAX = 3
"""How many frames in a row may ask for a reply."""


@dataclasses.dataclass(frozen=True, slots=True)
class QuorumReport:
    """The votes that are available to this member."""

    votes: int
    """The number of votes: this member's, one for each member that it hears, and the witness's if granted."""
    needed: int
    witness: WitnessState | None
    """The state of the witness; None if it has no vote, because the member count is odd or the rule is Majority."""
    spare: int
    """How many more members may die before the quorum is lost, if the witness then grants its vote."""

    @property
    def reached(self) -> bool:
        """Whether the votes are a quorum."""
        return self.votes >= self.needed


class QuorumRule:
    """The state of the votes that all groups share. Without a quorum rule, the methods have no effect."""

    def __init__(self, me: MemberId, incarnation: int, now: int) -> None:
        self.witness = WitnessVote(incarnation)
        self.votes = False
        """Whether the members vote."""
        self.in_force = False
        """Whether this member needs a quorum to own a group."""
        self.shown: QuorumReport | None = None
        """The last report about the votes; None if no quorum is needed."""
        self._me = me
        self._started_ms = now
        self._voters: Electorate | None = None
        self._previous: Electorate | None = None
        """The voters of an earlier configuration, while a quorum of them may still use that list ([QUORUM-12])."""
        self._changed_ms = now
        self._informed: set[MemberId] = set()
        """The previous voters that have the new list of voters. They vote only for members that have the new list."""
        self._informed_ms: int | None = None
        """When the members in `_informed` became a quorum of the old voters."""
        self._free = False
        """Whether this member is free of all votes that it cast before its restart ([QUORUM-6])."""
        self._lost = 0
        """This node's sequence number when it last released a group for lack of votes."""
        self._asked_ms = now
        self._asked = 0
        self._due_ms = NEVER_MS

    def configure(
        self, config: Config, peers: Peers, machines: Collection[GroupMachine], now: int, *, first: bool
    ) -> None:
        """Apply a configuration. `first` means that this incarnation had none before."""
        before = self._voters
        self._voters = electorate(config)
        self.votes = self._voters is not None
        if self._voters is None:
            self.in_force = False
            self._previous = None
            for machine in machines:
                machine.end_votes()
        elif first:
            self.in_force = True
        elif before is None:
            self._changed_ms = now
        elif before != self._voters:
            self._previous = self._previous or before
            self._changed_ms, self._informed, self._informed_ms = now, {self._me}, None
        if before != self._voters:  # also true at startup, because the list may have changed before the start
            peers.voters_since = config.generation
        # The generation decreases when the API server is restored from a backup.
        peers.voters_since = min(peers.voters_since, config.generation)

    # -- the state of the rule

    def update(
        self, peers: Peers, config: Config, now: int, *, slept: bool, machines: Collection[GroupMachine]
    ) -> bool:
        """Update the state from the time and the peers. Returns whether the other members must be notified.

        `slept` means that the machine was suspended, or the guardian released the addresses, so all votes must be
        requested again.
        """
        if self._voters is None:
            return False
        before = self.in_force, self._free, self._previous
        longest_ms = max(config.init_dead_ms, peers.largest_dead_ms(config.dead_ms))
        self._free = self._free or now >= self._started_ms + longest_ms or _is_known(peers)
        if self._previous is not None and self._is_settled(self._previous, peers, config, now):
            self._previous = None
        over = now >= self._changed_ms + config.init_dead_ms
        self.in_force = self.in_force or over or self._contact_ms(peers, self._grant_ms(peers)) > now
        if self.in_force and (slept or not before[0]):
            self._ask_again(machines, peers, now)
        return (self.in_force, self._free, self._previous) != before

    def _is_settled(self, previous: Electorate, peers: Peers, config: Config, now: int) -> bool:
        """Whether the change of voters is complete, so that no member can get a quorum with the old list.

        The witness grants its vote only to members with the newest configuration, and an earlier grant expires. A
        member that has left without the current list may return with the old list.
        """
        self._informed |= {p.id for p in peers.living() if p.generation >= peers.voters_since}
        votes = len(self._informed & previous.members)
        votes += previous.witness and now >= self._changed_ms + grant_ms(config.dead_ms)
        if self._informed_ms is None and votes >= previous.needed:
            self._informed_ms = now
        return self._informed_ms is not None and now >= self._informed_ms + peers.largest_dead_ms(config.dead_ms)

    def _ask_again(self, machines: Collection[GroupMachine], peers: Peers, now: int) -> None:
        self.witness.void()
        for machine in machines:
            if machine.state in OWNING:
                machine.authority.begin(peers.sent.newest, now)

    # -- votes for this member

    def count(self, machines: Collection[GroupMachine], peers: Peers, now: int) -> bool:
        """Count the votes for all of this member's claims. Returns whether one of them has just reached a quorum.

        Call it only while the rule is in force.
        """
        owned = [m for m in machines if m.state in OWNING]
        return any([m.authority.count(self._until_ms(m, peers, now), now) for m in owned])

    def _until_ms(self, machine: GroupMachine, peers: Peers, now: int) -> int:
        """Return until when this member may hold a group's addresses."""
        authority = machine.authority
        current = machine.current
        if isinstance(current, Giving) and current.move.go_ms is not None:
            return min(authority.until_ms, current.move.go_ms + GIVEN_MS)
        votes_ms = authority.votes_ms
        if self._me in votes_ms or (self._free and not machine.ballot.binds(now)):
            votes_ms[self._me] = NEVER_MS
            votes_ms[NOBODY] = max(votes_ms.get(NOBODY, 0), self.witness.until_ms - QUORUM_MARGIN_MS)
        for peer in peers.table.values():
            if self._supports(peer, machine, now):
                end_ms = peers.sent.vote_end_ms(peer.promises.pledged) - QUORUM_MARGIN_MS
                votes_ms[peer.id] = max(votes_ms.get(peer.id, 0), end_ms)
                votes_ms[NOBODY] = max(votes_ms.get(NOBODY, 0), min(end_ms, peer.promises.grant_ms))
        return min(voters.until_ms(votes_ms, votes_ms.get(NOBODY, 0)) for voters in self._electorates())

    def _supports(self, peer: Peer, machine: GroupMachine, now: int) -> bool:
        """Whether the peer's newest complete frame is a vote for this member's claim ([QUORUM-4])."""
        entry = peer.groups.get(machine.id)
        promises = peer.promises
        if entry is None or entry.claim_owner != self._me or entry.claim_epoch == RELEASING_EPOCH:
            return False
        if promises.pledged <= machine.authority.floor:
            return False  # the peer has not heard this claim
        if not peer.names(machine.id):
            return False  # the entry is from an earlier frame, so the peer is no longer bound by this vote
        gives = entry.handover is Handover.GO and entry.target == self._me
        continues = machine.authority.votes_ms.get(peer.id, 0) > now
        return (entry.state in RELEASED or gives) and (self._may_count(peer) or continues)

    def _may_count(self, peer: Peer) -> bool:
        """Whether a new vote of this peer counts. If the peer still uses an old voter list, this member must too."""
        return peer.promises.free and (self._previous is not None or not peer.promises.joint)

    def _electorates(self) -> list[Electorate]:
        return [voters for voters in (self._voters, self._previous) if voters is not None]

    def spares_me(self, peers: Peers) -> bool:
        """Whether the living peers form a quorum without this member."""
        others = {peer.id for peer in peers.living() if not peer.leaving}
        return all(len(others & voters.members) >= voters.needed for voters in self._electorates())

    # -- contact: votes that this member could get

    def record_loss(self, peers: Peers) -> None:
        """Record a release for lack of votes. Only members that acknowledge a later frame can support a new claim."""
        self._lost = peers.sent.newest

    def possible(self, peers: Peers, now: int, group: GroupId | None = None) -> bool:
        """Whether a new claim could get a quorum. If `group` is given, only members that know the group count."""
        if not self.in_force:
            return True
        return self._contact_ms(peers, self._grant_ms(peers), new=True, group=group) >= now + LIFETIME_MIN_MS

    def _contact_ms(self, peers: Peers, witness_ms: int, *, new: bool = False, group: GroupId | None = None) -> int:
        """Return until when a quorum is in contact with this member.

        With `new`, the voters must be free to support a new claim. With `group`, their frames must name that group.
        """
        votes_ms = {
            p.id: peers.sent.vote_end_ms(p.promises.pledged) - QUORUM_MARGIN_MS
            for p in peers.living()
            if not new or (self._may_count(p) and p.promises.pledged > self._lost)
            if group is None or p.names(group)
        }
        votes_ms[self._me] = NEVER_MS if self._free or not new else 0
        return min((voters.until_ms(votes_ms, witness_ms) for voters in self._electorates()), default=NEVER_MS)

    def _grant_ms(self, peers: Peers) -> int:
        """Return until when this member or a living peer has the vote of the witness."""
        return max([self.witness.until_ms - QUORUM_MARGIN_MS, *(p.promises.grant_ms for p in peers.living())])

    # -- the witness

    def ask(self, machines: Collection[GroupMachine], peers: Peers, config: Config, now: int) -> AskWitness | None:
        """Return a request to the witness, if its vote is needed and it is time to ask ([QUORUM-10])."""
        self._due_ms = NEVER_MS
        if not self.in_force or not any(voters.witness for voters in self._electorates()):
            return None
        claims = any(m.state in OWNING or m.lacks_quorum for m in machines)
        holds = self.witness.until_ms > now
        followed = holds and any(m.owner_tracker.owner is not None for m in machines)
        window_ms = config.dead_ms - config.dead_ms // VOTE_DRIFT - QUORUM_MARGIN_MS
        alarm_ms = max((window_ms - config.keepalive_ms) // 2, LIFETIME_MIN_MS + WITNESS_MS)
        alone_ms = self._contact_ms(peers, 0 if holds else self._grant_ms(peers)) - alarm_ms
        helps = self._contact_ms(peers, NEVER_MS) > now
        if not (claims or followed) or not helps or now < alone_ms:
            self._due_ms = alone_ms if claims or followed else NEVER_MS
            self.witness.rest()
            return None
        question = self.witness.ask(now, config)
        self._due_ms = self.witness.due_ms()
        return question

    def leave(self, config: Config) -> AskWitness | None:
        """Give back the vote of the witness, because this member leaves and no longer holds an address ([QUORUM-14]).

        With more than two members, the vote is not given back, because another member may still count it.
        """
        alone = all(len(voters.members) == LEAST_MEMBERS for voters in self._electorates())
        return self.witness.release(config.generation) if alone else None

    # -- frames

    def promise(self, now: int) -> int:
        """Return what this member's frames promise to every living member; 0 if there is no quorum rule."""
        if self._voters is None:
            return 0
        left_s = min(GRANT_S, max(0, self.witness.until_ms - QUORUM_MARGIN_MS - now) // 1_000)
        return PROMISED | (FREE if self._free else 0) | (JOINT if self._previous is not None else 0) | left_s

    def wants_reply(self, machines: Collection[GroupMachine], peers: Peers, config: Config, now: int) -> bool:
        """Whether the frame that is sent now must ask for a reply, so that this owner's votes stay fresh.

        A member with the witness's vote also asks, or it would assume too early that it needs the witness.

        A reply may ask for another reply, because the frame before it may have been lost. `ASKED_MAX` prevents two
        members from answering each other endlessly.
        """
        if not self.in_force:
            return False
        owned = [m for m in machines if m.state in OWNING]
        pending = any(m.authority.pending for m in owned)
        gap_ms = min(config.keepalive_ms // 2, RESEND_MS) if pending else config.keepalive_ms // 2
        fresh_ms = now - gap_ms + config.dead_ms - config.dead_ms // VOTE_DRIFT - QUORUM_MARGIN_MS
        if not (owned or self.witness.until_ms > now) or (not pending and self._contact_ms(peers, 0) > fresh_ms):
            return False
        if now >= self._asked_ms + gap_ms:
            self._asked_ms = now
            self._asked = 0
        self._asked += 1
        return self._asked <= ASKED_MAX

    def due_ms(self, config: Config) -> list[int]:
        """When `update` or `ask` must be called again if no event comes before."""
        if self._voters is None:
            return []
        changed = [] if self._previous is None and self.in_force else [self._changed_ms + config.init_dead_ms]
        return [self._due_ms, *changed, *([] if self._free else [self._started_ms + config.init_dead_ms])]

    def revised(self, peers: Peers, config: Config, now: int) -> bool:
        """Update the report about the votes. Returns whether it has changed."""
        before = self.shown
        self.shown = self._report(peers, config, now)
        return self.shown != before

    def _report(self, peers: Peers, config: Config, now: int) -> QuorumReport | None:
        voters = self._voters
        if voters is None or not self.in_force:
            return None
        pledges = [p.promises.pledged for p in peers.living() if p.id in voters.members and p.promises.pledged > 0]
        # A peer also counts as alive if only a third member hears it, but its vote needs frames in both directions.
        # A standby asks for no replies, so its pledges are one keepalive interval older than in a claim.
        current = sum(peers.sent.vote_end_ms(pledged) + config.keepalive_ms > now for pledged in pledges)
        granted = voters.witness and self.witness.state is not WitnessState.UNUSED and self._grant_ms(peers) > now
        state = WitnessState.GRANTED if granted else self.witness.state
        spare = 1 + current + voters.witness - voters.needed
        return QuorumReport(1 + len(pledges) + granted, voters.needed, state if voters.witness else None, spare)


def _is_known(peers: Peers) -> bool:
    """Whether the votes that this member cast before its restart cannot conflict with its current votes.

    This is the case if all other members have verified this incarnation, and at most one of them claims each group
    ([QUORUM-6]).
    """
    others = [peers.table[member] for member in peers.members]
    claimed = collections.Counter(g for p in others for g, entry in p.groups.items() if entry.state in OWNING)
    whole = all(p.promises.knows_me and p.whole for p in others)
    return whole and max(claimed.values(), default=0) <= 1
