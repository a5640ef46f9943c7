"""The table of all other members: replay protection and failure detection (docs/protocol.md, sections 6 and 7).

**The problem.** A frame's HMAC shows who made it, but not when. Any host on the LAN could replay the frames of a dead
owner, and so prevent the takeover. Sequence numbers alone do not help, because they begin again with each *incarnation*
(one run of a daemon), and the members share no clock.

**The idea.** Each frame acknowledges the newest frame of every peer. A frame that acknowledges what this node sent a
moment ago cannot be an old recording. Such a frame *verifies* its sender, which becomes alive:

    b -> a   frame 1, acknowledges nothing   a drops it as unproved, but *lists* it in its next frame
    a -> b   frame 70, acknowledges b's 1    b has verified a
    b -> a   frame 2, acknowledges a's 70    a has verified b

The peer stays alive while this node, or a member that this node hears, has received a newer frame from it within its
dead interval. After its death, it must acknowledge a frame that was sent since, so that a replay cannot revive it. Each
verification begins a new `Life`, which replaces the peer's previous acknowledgements, group entries and links.

**A presumed death.** A fast takeover calls `presume_dead` before the dead interval is over. That may be a mistake, and
the peer may not hear this node. So until the interval ends, a newer frame resumes the same life without a new proof.

**Lost frames.** A frame is normally sent on every link, so a gap in one link's sequence numbers is a loss there.
`Life.missed` has a bitmap for each link, with the newest frame in the lowest bit: after frames 7, 8 and 10, it is 0b10.
"""

from __future__ import annotations

import operator

import msgspec

from vyos_agent.core import wire
from vyos_agent.core.membership.gaps import GapHistogram
from vyos_agent.core.membership.peer import DuplicateMember, FrameStamp, LastFrame, Life, Peer, RelayedFrame, is_newer
from vyos_agent.core.membership.sent_log import SentLog
from vyos_agent.core.model import NEVER_MS, Drop, GroupId, MemberId
from vyos_agent.core.wire_entries import GroupEntry
from vyos_api.states import OWNING, State

STRANGERS_MAX = 16
"""How many senders outside the configuration are kept. They are members that were removed recently."""
INCARNATIONS_MAX = 8
"""How many unproved incarnations of one peer are remembered. One of them may be alive, and the others are replays."""
CLOCK_ERROR = 1_000
"""Two clocks drift apart by less than 1 / CLOCK_ERROR, which is ten times the error of a quartz crystal."""
GROUPS_MAX = 64
"""How many groups are kept for each peer. There is room for the 32 groups of this node's configuration, and for 32
groups of a newer configuration."""
DEAF_KEEPALIVES = 3
"""A member that acknowledged nothing new for this many of its keepalives may have missed an announcement too. One or
two lost frames are normal."""
UNPROVED_MAX = 32
"""How many unproved incarnations one frame lists. The frame counts its peer entries in one byte, including up to 64
members and 16 strangers."""
_ORDER = operator.attrgetter("member", "incarnation")


class _Unproved(msgspec.Struct, frozen=True):
    member: MemberId
    frame: LastFrame


class Peers:
    """The table of all other members. It is bounded: the configuration's members and `STRANGERS_MAX` others."""

    def __init__(self, me: MemberId, incarnation: int) -> None:
        self.me = me
        self.incarnation = incarnation
        self.sent = SentLog()
        self.table: dict[MemberId, Peer] = {}
        self.members: frozenset[MemberId] = frozenset()
        self.voters_since = 0
        """The generation that last changed the list of voters, or that this incarnation received first."""
        self.duplicate: DuplicateMember | None = None
        """Another living node that uses this member's name."""
        self._duplicate_frame: LastFrame | None = None
        self.groups_since_ms: dict[GroupId, int] = {}
        """When each group was added to the configuration."""
        self.needs_decision = True
        """Whether a frame or a timeout has changed anything that a decision can depend on, since the last decision."""
        self.report_changed = False
        """Whether anything has changed that this node's report shows about its peers."""
        self.judge_ms = NEVER_MS
        """The earliest time at which a peer can die or a link can fall silent."""

    def configure(self, members: frozenset[MemberId], now: int, groups: frozenset[GroupId] = frozenset()) -> None:
        """Apply the members and groups of a configuration. A removed member stays in the table while it is alive."""
        removed = self.groups_since_ms.keys() - groups
        for peer in self.table.values():
            life = peer.life
            life.groups = {group: entry for group, entry in life.groups.items() if group not in removed}
            life.named_in = {group: sequence for group, sequence in life.named_in.items() if group in life.groups}
        self.groups_since_ms = {group: self.groups_since_ms.get(group, now) for group in groups}
        for member in (members - self.members) & self.table.keys():
            self.table[member].gaps = GapHistogram()
        self.members = members - {self.me}
        for member in self.members.difference(self.table):
            self.table[member] = Peer(id=member, since_ms=now)
        self._forget_strangers()

    # -- received frames

    def take(self, frame: wire.Frame, at_ms: int, link: int, *, dead_ms: int) -> Drop | None:
        """Process one authentic frame that arrived at `at_ms` on link `link`. Returns why it is dropped, or None."""
        if frame.sender == self.me and frame.incarnation == self.incarnation:
            return Drop.OWN if frame.sequence <= self.sent.newest else Drop.NEVER_SENT
        entry = self._entry_of_me(frame)
        acked = 0
        if entry is not None:
            full_sequence = self.sent.whole(entry.sequence)  # the entry has only the low 32 bits
            if full_sequence is None:
                return Drop.NEVER_SENT
            acked = full_sequence

        if frame.sender == self.me:
            self._record_duplicate(frame, at_ms, acked, dead_ms)
            return Drop.OWN_NAME
        peer = self.table.get(frame.sender) or self._admit(frame.sender, at_ms)
        if peer is None:
            return Drop.TABLE_FULL

        # A verified incarnation only needs a newer frame that was not delayed. Any other must prove that it is alive.
        is_verified = peer.alive or at_ms < peer.life.presumed_dead_until_ms
        if is_verified and frame.incarnation == peer.life.incarnation:
            recent = entry is None or self._is_recent(peer, frame, entry.age_ms, acked, at_ms, dead_ms)
            if frame.sequence <= peer.newest:
                return self._record_copy(peer, frame, at_ms, link) if recent else Drop.OLD
            if not recent:
                self._remember_unproved(peer, frame, at_ms, acked)
                return Drop.UNPROVED
            if not peer.alive:  # the peer needs no new proof, because it may not hear this node ([FAST-7])
                peer.alive = True
                peer.since_ms = at_ms
                self.needs_decision = True
        else:
            if frame.incarnation == peer.life.incarnation and frame.sequence <= peer.newest:
                return Drop.OLD
            if not self._proves(acked, peer.life.ack_floor, at_ms, dead_ms):
                self._remember_unproved(peer, frame, at_ms, acked)
                return Drop.UNPROVED
            self._begin_life(peer, frame, at_ms)

        self._accept(peer, frame, at_ms, acked)
        self._record_promise(peer, frame, entry, acked)
        if entry is not None:
            peer.sent_ms = peer.acked_frame.at_ms + entry.age_ms
            self._record_deafness(peer, entry.age_ms, dead_ms)
        peer.gaps.record(frame, at_ms)
        if acked or frame.parts == 1:  # the age of a part is unknown unless it names this node
            peer.last_ms = at_ms
        self._record_link(peer, frame, at_ms, link)
        return None

    def _entry_of_me(self, frame: wire.Frame) -> wire.PeerEntry | None:
        for entry in frame.peers:
            if entry.member == self.me and entry.incarnation == self.incarnation:
                return entry
        return None

    def _record_deafness(self, peer: Peer, age_ms: int, dead_ms: int) -> None:
        """Record whether the peer's newest frame of this node, which is `age_ms` old, has timed out ([LIFE-12])."""
        limit_ms = min(max(dead_ms, peer.dead_ms), wire.AGE_MS_MAX)  # the intervals differ during an edit
        is_deaf = age_ms >= limit_ms and not peer.leaving
        if is_deaf != peer.life.is_deaf:
            peer.life.is_deaf = is_deaf
            self.report_changed = True

    def _record_duplicate(self, frame: wire.Frame, at_ms: int, acked: int, dead_ms: int) -> None:
        """Record a frame from another node with this member's name, and detect whether that node is alive."""
        old = self._duplicate_frame
        if old is None or old.incarnation != frame.incarnation or frame.sequence > old.sequence:
            self._duplicate_frame = LastFrame(frame.incarnation, frame.sequence, at_ms, acked)
        if self._proves(acked, 0, at_ms, dead_ms):
            settled = any(entry.state not in (State.LISTENING, State.NONE) for entry in frame.groups)
            self.duplicate = DuplicateMember(frame.incarnation, settled)

    def _proves(self, acked: int, ack_floor: int, at_ms: int, dead_ms: int) -> bool:
        """Whether the acknowledged frame is newer than `ack_floor`, and at most a dead interval old ([BELIEF-2]).

        A replay cannot acknowledge a frame that was sent after it was recorded.
        """
        if acked <= ack_floor:
            return False
        sent_ms = self.sent.at_ms(acked)
        return sent_ms is not None and at_ms - sent_ms <= dead_ms

    def _is_recent(self, peer: Peer, frame: wire.Frame, age_ms: int, acked: int, at_ms: int, dead_ms: int) -> bool:
        """Whether a living member sent this frame within the last dead interval ([BELIEF-12]).

        Otherwise the frame was delayed in transit. The member sent it at least `age_ms` after this node sent the
        acknowledged frame.
        """
        if age_ms == wire.AGE_MS_MAX:
            return True  # the member has not heard this node for too long, so the frame's age is unknown
        acked_ms = peer.acked_frame.at_ms if acked == peer.acked_frame.sequence else self.sent.at_ms(acked)
        if acked_ms is None:
            return False
        sent_ms = acked_ms + age_ms + age_ms // CLOCK_ERROR
        return at_ms - sent_ms <= max(dead_ms, frame.dead_ms)

    def _begin_life(self, peer: Peer, frame: wire.Frame, at_ms: int) -> None:
        """Begin a new life of a peer that has just been verified: for the first time, or after a death or restart."""
        if peer.alive:
            self._keep_old_claims(peer)
        self.needs_decision = True
        peer.alive = True
        peer.was_alive = True
        peer.since_ms = at_ms
        peer.life = Life(incarnation=frame.incarnation, ack_floor=self.sent.newest)
        peer.unproved.clear()
        peer.promises.forget()

    def _keep_old_claims(self, peer: Peer) -> None:
        """Remember the claims that a restarted peer has forgotten, until they would have expired ([ELECT-3]).

        Its previous incarnation may have left its own addresses behind. It may also have relayed the claim of an owner
        that this node does not hear, and the restart says nothing about that owner.
        """
        heard_directly = {other.id for other in self.living()}
        for group, entry in peer.life.groups.items():
            relay = peer.life.newer_frames.get(entry.claim_owner)
            if entry.state in OWNING:
                peer.old_claims[group] = peer.last_ms + peer.dead_ms
            elif relay is not None and entry.claim_owner not in heard_directly:
                last_heard_ms = relay.at_ms - relay.entry.age_ms
                peer.old_claims[group] = last_heard_ms + peer.dead_ms

    def _accept(self, peer: Peer, frame: wire.Frame, at_ms: int, acked: int) -> None:
        """Record all that a fresh frame states, and flag the changes on which a decision can depend."""
        life = peer.life
        for entry in frame.groups:
            if entry != life.groups.get(entry.group):
                self._record_group(peer, entry, frame.sequence)
            if entry.group in life.groups:
                life.named_in[entry.group] = frame.sequence

        if (peer.generation, peer.dead_ms, peer.leaving) != (frame.generation, frame.dead_ms, frame.leaving):
            self.needs_decision = True
        if frame.part == 0 and frame.node != peer.options:
            if (frame.node.macs, frame.node.digest) != (peer.options.macs, peer.options.digest):
                self.report_changed = True
            peer.options = frame.node
        peer.changes_path = frame.changes_path
        _record_lan_contact(peer, frame, at_ms)
        if frame.consent is not peer.consent:
            peer.consent = frame.consent
            self.needs_decision = True
            if frame.consent is wire.Consent.BACKING_OFF:
                peer.reconnects += 1  # after a false takeover, it may have announced this node's addresses

        # With another dead interval, all timeouts of the peer must be computed again at once.
        timeout_ms = at_ms + frame.dead_ms if frame.dead_ms == peer.dead_ms else at_ms
        self.judge_ms = min(self.judge_ms, timeout_ms)

        if peer.has_failed != (has_failed := _is_from_guardian(peer, frame)):
            peer.has_failed = has_failed
            self.report_changed = True

        self._record_part(peer, frame, acked)
        sent_ms = self.sent.at_ms(acked)
        if sent_ms is not None:
            if sent_ms - peer.acked_frame.at_ms > DEAF_KEEPALIVES * frame.keepalive_ms:
                peer.reconnects += 1
                self.needs_decision = True
            peer.acked_frame = FrameStamp(acked, sent_ms)

        peer.newest = frame.sequence
        peer.dead_ms = frame.dead_ms
        peer.keepalive_ms = frame.keepalive_ms
        peer.generation = frame.generation
        peer.leaving = frame.leaving
        peer.frame_to_ack = LastFrame(frame.incarnation, frame.sequence, at_ms, acked)
        self._record_third_members(peer, frame, at_ms)

    def _record_third_members(self, peer: Peer, frame: wire.Frame, at_ms: int) -> None:
        """Record what a frame says about other members. Of several incarnations of one, the living one counts."""
        best: dict[MemberId, wire.PeerEntry] = {}
        for listed in frame.peers:
            if listed.member == self.me:
                continue
            self._record_relayed_liveness(listed, at_ms)
            if listed.member not in best or listed.state is wire.PeerState.ALIVE:
                best[listed.member] = listed
        life = peer.life
        if frame.parts == 1 and life.newer_frames:
            life.newer_frames = {member: relay for member, relay in life.newer_frames.items() if member in best}
        for listed in best.values():
            self._record_newer_frame(peer, listed, at_ms, frame.sequence)

    def _record_group(self, peer: Peer, entry: GroupEntry, sequence: int) -> None:
        """Record a group entry that differs from the one in the peer's previous frame."""
        self.needs_decision = True
        before = peer.life.groups.get(entry.group)
        was_listening = peer.listening
        if entry.candidate and before is not None and not before.candidate:
            peer.life.candidate_since_sequence = sequence
        if before is None and entry.group not in self.groups_since_ms and len(peer.life.groups) >= GROUPS_MAX:
            return
        peer.life.groups[entry.group] = entry
        if entry.state is not State.LISTENING:
            peer.old_claims.pop(entry.group, None)
        if peer.listening != was_listening:
            self.report_changed = True

    def _record_part(self, peer: Peer, frame: wire.Frame, acked: int) -> None:
        """Record one part of a frame. An acknowledgement counts once all parts have arrived in order.

        Before that, a group entry from an earlier frame would be taken for the reply.
        """
        life = peer.life
        follows = frame.part == 0 or (frame.sequence == peer.newest + 1 and life.parts_in_order == frame.part)
        life.parts_in_order = frame.part + 1 if follows else 0
        peer.parts = frame.parts
        life.highest_ack = max(life.highest_ack, acked)
        if life.parts_in_order == frame.parts:
            life.complete_ack = life.highest_ack
            life.newest_complete = frame.sequence
            if frame.parts > 1 and life.newer_frames:
                self.needs_decision = True  # the peer's relayed reports now count

    def _record_promise(self, peer: Peer, frame: wire.Frame, entry: wire.PeerEntry | None, acked: int) -> None:
        """Record the peer's promise to keep its quorum votes. It counts only once the frame is complete."""
        if entry is not None and entry.votes:
            self.needs_decision |= peer.promises.hear(entry.votes, acked, self.sent.at_ms(acked) or 0)
        if peer.life.parts_in_order == frame.parts:
            peer.promises.pledged = peer.promises.pledging

    def _record_relayed_liveness(self, entry: wire.PeerEntry, at_ms: int) -> None:
        """Record a relayed report that a member is alive. The report counts like a frame received here ([LIFE-2]).

        A broken path between two members then moves no group.
        """
        about = self.table.get(entry.member)
        alive = entry.state is wire.PeerState.ALIVE
        if alive and about is not None and about.alive and about.life.incarnation == entry.incarnation:
            about.life.relayed_alive_ms = max(about.life.relayed_alive_ms, at_ms - entry.age_ms)

    def _record_newer_frame(self, reporter: Peer, entry: wire.PeerEntry, at_ms: int, sequence: int) -> None:
        """Record whether a peer has a newer frame of another member than this node."""
        about = self.table.get(entry.member)
        if entry.member == reporter.id:  # another incarnation of the reporter itself
            return
        if is_newer(about, entry):
            reporter.life.newer_frames[entry.member] = RelayedFrame(entry, at_ms, sequence)
            self.needs_decision = True
        elif reporter.life.newer_frames.pop(entry.member, None) is not None:
            self.needs_decision = True

    def _record_link(self, peer: Peer, frame: wire.Frame, at_ms: int, link: int) -> None:
        if frame.link == link:  # otherwise it is a replay from another link, or the lists of interfaces differ
            life = peer.life
            if link in life.links and life.links[link].sequence < life.candidate_since_sequence:
                self.needs_decision = True  # `Peer.is_heard_on` may become true
            life.missed[link] = peer.missed_on(link, frame.sequence - 1, at_ms) << 1  # a 0 for this frame
            life.links[link] = FrameStamp(frame.sequence, at_ms)
            if link not in life.heard_on:
                life.heard_on |= {link}
                self.report_changed = True
                self.needs_decision = True

    def _record_copy(self, peer: Peer, frame: wire.Frame, at_ms: int, link: int) -> Drop | None:
        """Record only the link on which a copy of a frame arrived. A second copy on one link is a replay ([LIFE-5])."""
        newest = peer.life.links[frame.link].sequence if frame.link in peer.life.links else 0
        if frame.sequence <= newest:
            return Drop.OLD
        self._record_link(peer, frame, at_ms, link)
        return None

    def _remember_unproved(self, peer: Peer, frame: wire.Frame, at_ms: int, acked: int) -> None:
        """Remember a frame that may be a replay, so that this node's next frame acknowledges it ([BELIEF-6]).

        Several incarnations are remembered, because replays could otherwise displace the living one forever.
        """
        heard = LastFrame(frame.incarnation, frame.sequence, at_ms, acked)
        # A replay can only cause announcements of this node's own addresses ([PORT-8]), or weaken a claim that serves
        # nobody ([PORT-13]).
        if not peer.alive:
            _record_lan_contact(peer, frame, at_ms)
            peer.unverified_macs = frame.node.macs or peer.unverified_macs
        if peer.was_alive and frame.incarnation == peer.life.incarnation:
            assert peer.frame_to_ack is not None
            if heard.sequence > peer.frame_to_ack.sequence:
                peer.frame_to_ack = heard
            return
        old = peer.unproved.get(frame.incarnation)
        if old is None or heard.sequence > old.sequence:
            peer.unproved[frame.incarnation] = heard
        if len(peer.unproved) > INCARNATIONS_MAX:
            stalest = min(peer.unproved.values(), key=lambda last: (last.acked, last.at_ms))
            del peer.unproved[stalest.incarnation]

    def _admit(self, sender: MemberId, at_ms: int) -> Peer | None:
        """Add a sender outside the configuration to the table. Returns None if the table is full."""
        if len(self.table.keys() - self.members) >= STRANGERS_MAX:
            self._forget_strangers()
        if len(self.table.keys() - self.members) < STRANGERS_MAX:
            self.table[sender] = Peer(id=sender, since_ms=at_ms)
        return self.table.get(sender)

    def _forget_strangers(self) -> None:
        strangers = [peer for peer in self.table.values() if peer.id not in self.members and not peer.alive]
        for peer in strangers:
            del self.table[peer.id]

    # -- liveness

    def evidence_ms(self, peer: Peer) -> int:
        """Return when the newest frame of a living peer was received, here or by a member that this node hears."""
        return max(peer.last_ms, peer.life.relayed_alive_ms)

    def judge(self, now: int, *, awake: bool, ahead_ms: int = 0) -> None:
        """Declare the peers dead whose dead interval is over, and mark silent links.

        No peer dies unless this node is `awake`. It is not while it recovers from a stall, in which it heard nobody.

        Received frames do not postpone `judge_ms`. If it is due within `ahead_ms`, it is recomputed, to save a wake-up.
        """
        if now < self.judge_ms <= now + ahead_ms:
            self.judge_ms = self._first_timeout_ms()
        if now < self.judge_ms and awake:
            return
        if awake:
            self._expire_peers(now)
        self._expire_links(now)
        self.judge_ms = self._first_timeout_ms()

    def _first_timeout_ms(self) -> int:
        first_ms = NEVER_MS
        for peer in self.table.values():
            if peer.alive:
                first_ms = min(first_ms, self.evidence_ms(peer) + peer.dead_ms)
            for link in peer.life.heard_on:
                first_ms = min(first_ms, peer.life.links[link].at_ms + peer.dead_ms)
        return first_ms

    def presume_dead(self, peer: Peer, now: int) -> None:
        """Declare a peer dead before its dead interval is over, for a fast takeover."""
        peer.life.presumed_dead_until_ms = self.evidence_ms(peer) + peer.dead_ms
        self._mark_dead(peer, now)

    def _expire_peers(self, now: int) -> None:
        dead = [peer for peer in self.table.values() if peer.alive and now >= self.evidence_ms(peer) + peer.dead_ms]
        for peer in dead:
            self._mark_dead(peer, now)

    def _mark_dead(self, peer: Peer, now: int) -> None:
        self.needs_decision = True
        self.report_changed = True
        peer.alive = False
        peer.life.ack_floor = self.sent.newest
        peer.since_ms = now

    def _expire_links(self, now: int) -> None:
        for peer in self.table.values():
            life = peer.life
            heard_on = frozenset(link for link in life.heard_on if now - life.links[link].at_ms < peer.dead_ms)
            if heard_on != life.heard_on:
                life.heard_on = heard_on
                self.report_changed = True
                self.needs_decision = True

    def living(self) -> list[Peer]:
        """Return the peers that are alive."""
        return [peer for peer in self.table.values() if peer.alive]

    def all_members_alive(self) -> bool:
        """Whether every other member of the configuration is alive."""
        return all(self.table[member].alive for member in self.members)

    def largest_dead_ms(self, mine_ms: int) -> int:
        """Return the largest dead interval of any member, including this node and dead members."""
        return max(mine_ms, *(peer.dead_ms for peer in self.table.values()), 0)

    def entries(self, now: int, dead_ms: int, votes: int = 0) -> tuple[wire.PeerEntry, ...]:
        """Return the peer list of this node's frame, which acknowledges the newest frame of each peer.

        `votes` is the byte with this node's promise to every living member (see `promises`), or 0 without a quorum.
        An unverified incarnation is listed only if it was heard within the last dead interval, because an older
        acknowledgement proves nothing.
        """
        listed: list[wire.PeerEntry] = []
        others: list[_Unproved] = []
        for peer in self.table.values():
            if peer.frame_to_ack is not None:
                is_accepted = peer.frame_to_ack.sequence == peer.newest
                entry = _entry(peer.id, peer.frame_to_ack, now, alive=peer.alive and is_accepted)
                listed.append(self._promise(entry, votes) if votes else entry)
            if peer.unproved:
                others += [_Unproved(peer.id, heard) for heard in peer.unproved.values()]
        if self._duplicate_frame is not None:
            others.append(_Unproved(self.me, self._duplicate_frame))
        if others:
            recent = [other for other in others if now - other.frame.at_ms <= dead_ms]
            recent.sort(key=lambda other: other.frame.at_ms, reverse=True)
            listed += [_entry(other.member, other.frame, now, alive=False) for other in recent[:UNPROVED_MAX]]
        return tuple(sorted(listed, key=_ORDER))

    def _promise(self, entry: wire.PeerEntry, votes: int) -> wire.PeerEntry:
        """Promise a living member not to vote against it for its dead interval after its newest frame.

        A member that does not know the current voters gets no vote, because a quorum of its outdated list need not
        share a voter with a quorum of the current list ([QUORUM-12]).
        """
        peer = self.table[entry.member]
        known = entry.member in self.members and peer.generation >= self.voters_since
        if entry.state is not wire.PeerState.ALIVE or not known:
            return entry
        assert peer.frame_to_ack is not None
        peer.promises.kept_until_ms = max(peer.promises.kept_until_ms, peer.frame_to_ack.at_ms + peer.dead_ms)
        return msgspec.structs.replace(entry, votes=votes)


def _entry(member: MemberId, heard: LastFrame, now: int, *, alive: bool) -> wire.PeerEntry:
    return wire.PeerEntry(
        member=member,
        incarnation=heard.incarnation,
        sequence=heard.sequence & wire.LOW_32,
        age_ms=min(wire.AGE_MS_MAX, now - heard.at_ms + 1),  # rounded up, because both times were rounded down
        state=wire.PeerState.ALIVE if alive else wire.PeerState.UNPROVED,
    )


def _is_from_guardian(peer: Peer, frame: wire.Frame) -> bool:
    """Whether a guardian has sent this frame: it skips sequence numbers, and reports no peer as alive ([GUARD-2]).

    A daemon that is stopped may do either, if its frames were lost or if it hears nobody.
    """
    if not frame.leaving or any(entry.state is wire.PeerState.ALIVE for entry in frame.peers):
        return False
    is_repeat = peer.has_failed and frame.sequence < peer.newest + frame.parts  # a later part of the same frame
    return is_repeat or frame.sequence > peer.newest + wire.LEAVE_AHEAD - frame.parts


def _record_lan_contact(peer: Peer, frame: wire.Frame, at_ms: int) -> None:
    """Record whether the peer says that it is cut off from the LAN, and how the neighbors that it names reply to it."""
    peer.cut_off = frame.cut_off
    peer.cut_off_ms = at_ms
    if frame.part == 0:  # only the first part has the port reports
        peer.client_replies = tuple(replies for port in frame.node.ports if port.leads for replies in port.replies)
