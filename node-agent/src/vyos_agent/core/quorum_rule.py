"""The quorum rule counts the votes for this member's claims, and promises this member's votes to its peers.

In a partition, each side takes the other for dead, and both would own the group. With `spec.quorum`, an owner holds
its addresses only while more than half of the voters support its claim. The voters are the members and, to break a
tie, possibly the *witness*: a Lease in the Kubernetes API. Its vote is called the *grant*.

An isolated or frozen owner cannot learn that it has lost. So each vote expires, and it expires for the owner before
it does for the voter. A vote is an ordinary frame that names the claim, and acknowledges a frame of the owner. Both
sides count from that acknowledged frame, each on its own clock. With three members and a dead interval of 20 s:

     0 s   r1, the owner, sends a frame. r2 and r3 acknowledge it. Then a partition isolates r1.
    18 s   The lifetimes of r1's addresses end, so its kernel removes them even if its daemon hangs. r1 has counted
           the votes for 99 % of the dead interval, less a margin for a late kernel.
    20 s   r2 and r3 are no longer bound. r2 claims the group, gets r3's vote, and only then adds the addresses.

Counting votes therefore yields a time, and not a number: until when a quorum lasts. 0 means that there is none.
NEVER_MS means that it never ends. A peer's `pledged` is the sequence number of the frame from which its vote counts.

Three events could still give two members a quorum:

* A voter restarts, forgets its vote, and votes again. So its new votes count only once it is *free* (`_free`).
* The members are edited, and a majority of the old list shares no voter with one of the new list. So a claim needs
  both majorities for a while, as in Raft's *joint* consensus (`_VoterChange`).
* The owner's machine is suspended, and its votes expire unnoticed. So it asks for all of them again (`_ask_again`).

`Node` has one `QuorumRule`. Each group has an `Authority` with the votes for this member's claim, and a `Ballot` with
this member's vote for another claim. The proof is in docs/protocol.md, section 26.
"""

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
from vyos_agent.core.votes.authority import GIVEN_MS
from vyos_agent.core.votes.ballot import RELEASED
from vyos_agent.core.votes.electorate import Electorate, electorate
from vyos_agent.core.votes.witness import WitnessVote, grant_ms
from vyos_agent.core.wire_entries import Handover
from vyos_api.lease_timing import LIFETIME_MIN_MS, QUORUM_MARGIN_MS, WITNESS_MS
from vyos_api.states import OWNING, WitnessState

WITNESS = NOBODY
"""The key of the witness in `Authority.votes_ms`."""
PAIR = 2
"""The number of members with which a leaving one may give the grant back."""
REPLY_REQUESTS_MAX = 3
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


@dataclasses.dataclass(slots=True)
class _VoterChange:
    """An edit of the voters, for as long as a member could still get a quorum with the old list ([QUORUM-12])."""

    previous: Electorate
    informed: set[MemberId]
    """The members that have the new list. They vote only for members that have it, too."""
    informed_ms: int | None = None
    """When they became a quorum of the previous voters. Their last votes by the old list end a dead interval later."""


class QuorumRule:
    """The state of the votes that all groups share. Without a quorum rule, the methods have no effect."""

    def __init__(self, me: MemberId, incarnation: int, now: int) -> None:
        self.witness = WitnessVote(incarnation)
        self.voting = False
        """Whether the members vote."""
        self.in_force = False
        """Whether this member needs a quorum to own a group.

        This lags behind `voting` when an edit turns the rule on. Otherwise an owner that gets the edit first would
        release its groups, because no peer votes yet.
        """
        self.report: QuorumReport | None = None
        """The last report about the votes; None if no quorum is needed."""
        self._me = me
        self._started_ms = now
        self._voters: Electorate | None = None
        self._change: _VoterChange | None = None
        self._changed_ms = now
        """When the rule was turned on, or the voters last changed."""
        self._free = False
        """Whether this member is free of all votes that it cast before its restart ([QUORUM-6])."""
        self._lost_at_sequence = 0
        """This node's sequence number when it last released a group for lack of votes."""
        self._reply_requests_since_ms = now
        self._reply_requests = 0
        """How many frames have wanted a reply since `_reply_requests_since_ms`."""
        self._ask_witness_ms = NEVER_MS
        """When to call `ask` again."""

    def configure(
        self, config: Config, peers: Peers, machines: Collection[GroupMachine], now: int, *, first: bool
    ) -> None:
        """Apply a configuration. `first` means that this incarnation had none before."""
        before = self._voters
        self._voters = electorate(config)
        self.voting = self._voters is not None
        if self._voters is None:
            self.in_force = False
            self._change = None
            for machine in machines:
                machine.end_votes()
        elif first:
            self.in_force = True
        elif before is None:
            self._changed_ms = now
        elif before != self._voters:
            # After several edits in a row, a member may still have the list from before the first one.
            previous = before if self._change is None else self._change.previous
            self._change = _VoterChange(previous, informed={self._me})
            self._changed_ms = now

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
        has_changed = False

        longest_ms = max(config.init_dead_ms, peers.largest_dead_ms(config.dead_ms))
        if not self._free and (now >= self._started_ms + longest_ms or _old_votes_are_harmless(peers)):
            self._free = True
            has_changed = True

        if self._change is not None and self._is_settled(self._change, peers, config, now):
            self._change = None
            has_changed = True

        if not self.in_force:
            has_waited = now >= self._changed_ms + config.init_dead_ms
            if has_waited or self._possible_until_ms(peers, witness_ms=self._grant_until_ms(peers)) > now:
                self.in_force = True
                self._ask_again(machines, peers, now)
                has_changed = True
        elif slept:
            self._ask_again(machines, peers, now)
        return has_changed

    def _is_settled(self, change: _VoterChange, peers: Peers, config: Config, now: int) -> bool:
        """Whether the change of voters is complete, so that no member can get a quorum with the old list.

        The witness grants its vote only to members with the newest configuration, and an earlier grant expires. A
        member that has left without the current list may return with the old list.
        """
        change.informed |= {peer.id for peer in peers.living() if peer.generation >= peers.voters_since}
        votes = len(change.informed & change.previous.members)
        if change.previous.witness and now >= self._changed_ms + grant_ms(config.dead_ms):
            votes += 1
        if change.informed_ms is None and votes >= change.previous.needed:
            change.informed_ms = now
        return change.informed_ms is not None and now >= change.informed_ms + peers.largest_dead_ms(config.dead_ms)

    def _ask_again(self, machines: Collection[GroupMachine], peers: Peers, now: int) -> None:
        """Discard the grant and all votes, and treat each claim of this member as a new one ([QUORUM-7])."""
        self.witness.discard()
        for machine in machines:
            if machine.state in OWNING:
                machine.authority.begin(peers.sent.newest, now)

    # -- votes for this member

    def count(self, machines: Collection[GroupMachine], peers: Peers, now: int) -> bool:
        """Count the votes for all of this member's claims. Returns whether one of them has just reached a quorum.

        Call it only while the rule is in force.
        """
        is_confirmed = False
        for machine in machines:
            if machine.state in OWNING:
                until_ms = self._until_ms(machine, peers, now)
                if machine.authority.count(until_ms, now):
                    is_confirmed = True
        return is_confirmed

    def _until_ms(self, machine: GroupMachine, peers: Peers, now: int) -> int:
        """Record the newest votes for a claim. Returns until when this member may hold the group's addresses."""
        authority = machine.authority
        current = machine.current
        if isinstance(current, Giving) and current.move.go_ms is not None:
            # After GO, the voters may support the target of the handover ([QUORUM-8]).
            return min(authority.until_ms, current.move.go_ms + GIVEN_MS)

        # The grant counts only together with the vote of the member that has it, so it also supports only one claim.
        votes_ms = authority.votes_ms
        if self._me in votes_ms or (self._free and not machine.ballot.binds(now)):
            votes_ms[self._me] = NEVER_MS
            votes_ms[WITNESS] = max(votes_ms.get(WITNESS, 0), self.witness.until_ms - QUORUM_MARGIN_MS)
        for peer in peers.table.values():
            if self._supports(peer, machine, now):
                end_ms = peers.sent.vote_end_ms(peer.promises.pledged) - QUORUM_MARGIN_MS
                votes_ms[peer.id] = max(votes_ms.get(peer.id, 0), end_ms)
                votes_ms[WITNESS] = max(votes_ms.get(WITNESS, 0), min(end_ms, peer.promises.grant_ms))
        return min(voters.until_ms(votes_ms, votes_ms.get(WITNESS, 0)) for voters in self._electorates())

    def _supports(self, peer: Peer, machine: GroupMachine, now: int) -> bool:
        """Whether the peer's newest complete frame is a vote for this member's claim ([QUORUM-4])."""
        entry = peer.life.groups.get(machine.id)
        promises = peer.promises
        if entry is None or entry.claim_owner != self._me or entry.claim_epoch == RELEASING_EPOCH:
            return False
        if promises.pledged <= machine.authority.floor:
            return False  # the peer has not heard this claim
        if not peer.names(machine.id):
            return False  # the entry is from an earlier frame, so the peer is no longer bound by this vote
        gives = entry.handover is Handover.GO and entry.target == self._me
        if entry.state not in RELEASED and not gives:
            return False  # the peer may hold the addresses itself
        extends_vote = machine.authority.votes_ms.get(peer.id, 0) > now
        return self._may_count(peer) or extends_vote

    def _may_count(self, peer: Peer) -> bool:
        """Whether a new vote of this peer counts. If the peer still uses an old voter list, this member must too."""
        return peer.promises.free and (self._change is not None or not peer.promises.joint)

    def _electorates(self) -> list[Electorate]:
        """Return the lists of voters. A claim needs a quorum of each."""
        if self._voters is None:
            return []
        return [self._voters] if self._change is None else [self._voters, self._change.previous]

    def holds_without_me(self, peers: Peers) -> bool:
        """Whether the living peers form a quorum without this member."""
        others = {peer.id for peer in peers.living() if not peer.leaving}
        return all(len(others & voters.members) >= voters.needed for voters in self._electorates())

    # -- votes that this member could get

    def record_loss(self, peers: Peers) -> None:
        """Record a release for lack of votes. Only members that acknowledge a later frame can support a new claim."""
        self._lost_at_sequence = peers.sent.newest

    def is_possible(self, peers: Peers, now: int, group: GroupId | None = None) -> bool:
        """Whether a new claim could get a quorum. If `group` is given, only members that know the group count."""
        if not self.in_force:
            return True
        until_ms = self._possible_until_ms(peers, witness_ms=self._grant_until_ms(peers), new=True, group=group)
        return until_ms >= now + LIFETIME_MIN_MS

    def _possible_until_ms(
        self, peers: Peers, *, witness_ms: int, new: bool = False, group: GroupId | None = None
    ) -> int:
        """Return until when this member would have a quorum if all peers that acknowledge its frames voted for it.

        `witness_ms` is until when to count the witness: 0 for not at all, and NEVER_MS to assume that it grants its
        vote. With `new`, the voters must be free to support a new claim. With `group`, their frames must name it.
        """
        votes_ms = {}
        for peer in peers.living():
            if new and not (self._may_count(peer) and peer.promises.pledged > self._lost_at_sequence):
                continue
            if group is None or peer.names(group):
                votes_ms[peer.id] = peers.sent.vote_end_ms(peer.promises.pledged) - QUORUM_MARGIN_MS
        votes_ms[self._me] = 0 if new and not self._free else NEVER_MS
        return min((voters.until_ms(votes_ms, witness_ms) for voters in self._electorates()), default=NEVER_MS)

    def _grant_until_ms(self, peers: Peers) -> int:
        """Return until when this member or a living peer has the vote of the witness."""
        return max([self.witness.until_ms - QUORUM_MARGIN_MS, *(peer.promises.grant_ms for peer in peers.living())])

    # -- the witness

    def ask(self, machines: Collection[GroupMachine], peers: Peers, config: Config, now: int) -> AskWitness | None:
        """Return a request to the witness, if its vote is needed and it is time to ask ([QUORUM-10])."""
        self._ask_witness_ms = NEVER_MS
        if not self.in_force or not any(voters.witness for voters in self._electorates()):
            return None

        claims = any(machine.state in OWNING or machine.results.lacks_quorum for machine in machines)
        has_grant = self.witness.until_ms > now
        # A standby's grant counts for the owner that it votes for.
        lends_grant = has_grant and any(machine.owner_tracker.owner is not None for machine in machines)
        if not (claims or lends_grant):
            self.witness.mark_unused()
            return None

        # Ask before the other votes run out, so that the reply arrives while addresses can still be renewed.
        lead_ms = max((_vote_life_ms(config) - config.keepalive_ms) // 2, LIFETIME_MIN_MS + WITNESS_MS)
        peer_grant_ms = 0 if has_grant else self._grant_until_ms(peers)
        needed_from_ms = self._possible_until_ms(peers, witness_ms=peer_grant_ms) - lead_ms
        would_help = self._possible_until_ms(peers, witness_ms=NEVER_MS) > now
        if not would_help or now < needed_from_ms:
            self._ask_witness_ms = needed_from_ms
            self.witness.mark_unused()
            return None

        request = self.witness.ask(now, config)
        self._ask_witness_ms = self.witness.due_ms()
        return request

    def leave(self, config: Config) -> AskWitness | None:
        """Give back the vote of the witness, because this member leaves and no longer holds an address ([QUORUM-14]).

        With more than two members, the vote is not given back, because another member may still count it.
        """
        if all(len(voters.members) == PAIR for voters in self._electorates()):
            return self.witness.release(config.generation)
        return None

    # -- frames

    def promise(self, now: int) -> int:
        """Return the byte `votes` of this member's frames (see `membership.promises`); 0 if there is no quorum rule."""
        if self._voters is None:
            return 0
        flags = PROMISED
        if self._free:
            flags |= FREE
        if self._change is not None:
            flags |= JOINT
        grant_left_ms = max(0, self.witness.until_ms - QUORUM_MARGIN_MS - now)
        return flags | min(GRANT_S, grant_left_ms // 1_000)  # GRANT_S is the mask of the bits for the seconds

    def wants_reply(self, machines: Collection[GroupMachine], peers: Peers, config: Config, now: int) -> bool:
        """Whether the frame that is sent now must ask for a reply, so that this owner's votes stay fresh.

        A member with the witness's vote also asks, or it would assume too early that it needs the witness.

        A reply may ask for another reply, because the frame before it may have been lost. `REPLY_REQUESTS_MAX` prevents
        two members from answering each other endlessly.
        """
        if not self.in_force:
            return False
        owned = [machine for machine in machines if machine.state in OWNING]
        if not owned and self.witness.until_ms <= now:
            return False

        gap_ms = config.keepalive_ms // 2
        if any(machine.authority.pending for machine in owned):
            gap_ms = min(gap_ms, RESEND_MS)
        elif self._possible_until_ms(peers, witness_ms=0) > now - gap_ms + _vote_life_ms(config):
            return False  # a quorum has acknowledged a frame that is younger than `gap_ms`

        if now >= self._reply_requests_since_ms + gap_ms:
            self._reply_requests_since_ms = now
            self._reply_requests = 0
        self._reply_requests += 1
        return self._reply_requests <= REPLY_REQUESTS_MAX

    def due_ms(self, config: Config) -> list[int]:
        """When `update` or `ask` must be called again if no event comes before."""
        if self._voters is None:
            return []
        due = [self._ask_witness_ms]
        if self._change is not None or not self.in_force:
            due.append(self._changed_ms + config.init_dead_ms)
        if not self._free:
            due.append(self._started_ms + config.init_dead_ms)
        return due

    def update_report(self, peers: Peers, config: Config, now: int) -> bool:
        """Update the report about the votes. Returns whether it has changed."""
        before = self.report
        self.report = self._build_report(peers, config, now)
        return self.report != before

    def _build_report(self, peers: Peers, config: Config, now: int) -> QuorumReport | None:
        voters = self._voters
        if voters is None or not self.in_force:
            return None
        pledges = [
            peer.promises.pledged for peer in peers.living() if peer.id in voters.members and peer.promises.pledged > 0
        ]
        # A peer also counts as alive if only a third member hears it, but its vote needs frames in both directions.
        # A standby asks for no replies, so its pledges are one keepalive interval older than in a claim.
        current = [pledged for pledged in pledges if peers.sent.vote_end_ms(pledged) + config.keepalive_ms > now]
        votes = 1 + len(pledges)  # with this member's own
        obtainable = 1 + len(current)

        state = None
        if voters.witness:
            obtainable += 1
            state = self.witness.state
            if state is not WitnessState.UNUSED and self._grant_until_ms(peers) > now:
                state = WitnessState.GRANTED
                votes += 1
        return QuorumReport(votes, voters.needed, state, spare=obtainable - voters.needed)


def _vote_life_ms(config: Config) -> int:
    """Return for how long a vote lets this member hold addresses, from when it sent the acknowledged frame."""
    return config.dead_ms - config.dead_ms // VOTE_DRIFT - QUORUM_MARGIN_MS


def _old_votes_are_harmless(peers: Peers) -> bool:
    """Whether the votes that this member cast before its restart cannot conflict with its current votes.

    This is the case if all other members have verified this incarnation, and at most one of them claims each group
    ([QUORUM-6]).
    """
    others = [peers.table[member] for member in peers.members]
    if not all(peer.promises.knows_me and peer.life.newest_complete for peer in others):
        return False
    claimed: collections.Counter[GroupId] = collections.Counter()
    for peer in others:
        claimed.update(group for group, entry in peer.life.groups.items() if entry.state in OWNING)
    return max(claimed.values(), default=0) <= 1
