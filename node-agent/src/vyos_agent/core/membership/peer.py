"""What this node knows about one other member. `Peers` fills it in from the member's frames.

An *incarnation* is one run of a member's daemon. Its frames have rising sequence numbers. A large frame is sent in
several *parts*, each with a number of its own. Each frame *acknowledges* the newest frame that its sender has from each
other member. A frame *verifies* its sender if it acknowledges a recent frame of this node, which a replay cannot do. A
*link* is the index of a heartbeat interface. All times are on this node's clock.
"""

from __future__ import annotations

import dataclasses

import msgspec

from vyos_agent.core import wire
from vyos_agent.core.membership.gaps import GapHistogram
from vyos_agent.core.membership.promises import Promises
from vyos_agent.core.model import GroupId, MemberId, Replies
from vyos_agent.core.wire_entries import GroupEntry, NodeOptions
from vyos_api.states import State

FOREVER_AGO = -(2**62)
LOSS_WINDOW = 32
"""For how many frames of a peer the losses on each link are remembered."""
HALF = 1 << 31
"""Two serial numbers can be ordered only if they differ by less than half their range (RFC 1982)."""


class FrameStamp(msgspec.Struct, frozen=True):
    """The sequence number of a frame, and when this node sent or received it."""

    sequence: int = 0
    at_ms: int = 0


class LastFrame(msgspec.Struct, frozen=True):
    """The newest frame received from one incarnation of a peer. It may be a replay."""

    incarnation: int
    sequence: int
    at_ms: int
    acked: int
    """The sequence number of this node that the frame acknowledges; 0 if it acknowledges none of this incarnation."""


@dataclasses.dataclass(frozen=True, slots=True)
class DuplicateMember:
    """Another living node that uses this member's name."""

    incarnation: int
    settled: bool
    """Whether the duplicate has finished listening. If so, this node stops if it is still listening ([BELIEF-8])."""


@dataclasses.dataclass(frozen=True, slots=True)
class RelayedFrame:
    """A peer's report that it has a newer frame of a third member than this node."""

    entry: wire.PeerEntry
    at_ms: int
    """When the report was received."""
    sequence: int
    """The sequence number of the frame with the report. Its group entries may follow in a later part of that frame."""


@dataclasses.dataclass(slots=True)
class Life:
    """What holds only for one life of a peer, from one verification to the next, which follows a death or a restart."""

    incarnation: int = 0
    ack_floor: int = 0
    """This node's sequence number when this life began or ended. The next life needs an ack of a later one."""
    complete_ack: int = 0
    """The newest sequence number that the peer has acknowledged in a frame whose parts have all arrived."""
    highest_ack: int = 0
    """The newest sequence number that the peer has acknowledged, even in an incomplete frame."""
    presumed_dead_until_ms: int = FOREVER_AGO
    """When the peer's dead interval ends after a fast takeover. Until then, any new frame shows that it is alive."""
    relayed_alive_ms: int = FOREVER_AGO
    """When a third member last received a frame from this incarnation of the peer, according to relayed reports."""
    groups: dict[GroupId, GroupEntry] = dataclasses.field(default_factory=dict)
    named_in: dict[GroupId, int] = dataclasses.field(default_factory=dict)
    """The sequence number of the newest part that named each group. A member that was removed from a group no longer
    names it, so its last entry is out of date."""
    newer_frames: dict[MemberId, RelayedFrame] = dataclasses.field(default_factory=dict)
    """The peer's reports about the members that it has heard more recently than this node has."""
    parts_in_order: int = 0
    """How many parts of the peer's newest frame have arrived without a gap."""
    newest_complete: int = 0
    """The sequence number of the last part of the peer's newest complete frame."""
    links: dict[int, FrameStamp] = dataclasses.field(default_factory=dict)
    """The sequence number and arrival time of the peer's newest frame on each link, if it was sent on that link."""
    missed: dict[int, int] = dataclasses.field(default_factory=dict)
    """For each link, a bitmap of recent frames, with a 1 for each loss. The lowest bit is for the frame in `links`."""
    heard_on: frozenset[int] = frozenset()
    """The links on which the peer was heard within its dead interval."""
    is_deaf: bool = False
    """Whether the peer says that it has received nothing from this node for a dead interval. Only reports read this."""
    candidate_since_sequence: int = 0
    """The sequence number with which the peer last became a candidate for a group, for example after a link came up."""


@dataclasses.dataclass(slots=True)
class Peer:
    """Everything that this node knows about one other member. A new life resets `life`, `unproved` and its promises."""

    id: MemberId
    since_ms: int
    """When the peer was last declared alive or dead."""
    alive: bool = False
    was_alive: bool = False
    life: Life = dataclasses.field(default_factory=Life)
    """The peer's current life, or its last one if it is dead. It is empty until the peer is first verified."""
    newest: int = 0
    """The sequence number of the newest frame that was accepted from the peer."""
    last_ms: int = FOREVER_AGO
    """When this node last accepted a new frame from the peer."""
    dead_ms: int = 0
    keepalive_ms: int = 0
    generation: int = 0
    leaving: bool = False
    has_failed: bool = False
    """Whether the guardian has sent the leave frame, because the daemon crashed or hangs. Only reports read this."""
    consent: wire.Consent = wire.Consent.NONE
    """Whether the peer allows a fast takeover of its groups."""
    frame_to_ack: LastFrame | None = None
    """The newest frame of the peer's last verified incarnation, even if it was dropped as unproved."""
    acked_frame: FrameStamp = dataclasses.field(default_factory=FrameStamp)
    """The frame of this node that the peer last acknowledged. The peer states its age, which dates the peer's frame."""
    sent_ms: int = FOREVER_AGO
    """The earliest time, by this node's clock, at which the peer can have sent its newest frame."""
    reconnects: int = 0
    """How often the peer has begun to hear this node again after a pause."""
    parts: int = 1
    """The number of parts of the peer's newest frame."""
    old_claims: dict[GroupId, int] = dataclasses.field(default_factory=dict)
    """Until when each group may still be held under a claim that the peer made or relayed before its restart."""
    changes_path: bool = False
    """Whether the peer is changing its heartbeat links, and so does not send each frame on all of them."""
    cut_off: bool = False
    """Whether the peer says that it hears neither a member nor a neighbor on the LAN."""
    cut_off_ms: int = FOREVER_AGO
    """When the last frame arrived, whether or not it changed `cut_off`. That of a dead peer may be unproved."""
    client_replies: tuple[Replies, ...] = ()
    """How the neighbors that the peer, as an owner, names for a port test reply to it. This too may be unproved."""
    unverified_macs: tuple[bytes, ...] = ()
    """The MAC addresses in an unproved frame. They are the only ones known of a peer that has never heard this node."""
    sources: dict[str | None, str] = dataclasses.field(default_factory=dict)
    """The source address of the peer's newest valid frame, by interface. The key None stands for unicast."""
    verified_source: str = ""
    """The source address of the frame that verified the peer. Only reports read this. `sources` stays empty if the
    peer has its interfaces in another order."""
    options: NodeOptions = dataclasses.field(default_factory=NodeOptions)
    """What the peer has last stated about its node."""
    unproved: dict[int, LastFrame] = dataclasses.field(default_factory=dict)
    """The newest frame of each other incarnation of the peer that has not been verified, and may be a replay."""
    promises: Promises = dataclasses.field(default_factory=Promises)
    """What this node and the peer have promised each other about quorum votes."""
    gaps: GapHistogram = dataclasses.field(default_factory=GapHistogram)

    @property
    def listening(self) -> bool:
        """Whether the peer is in the state Listening in any group."""
        return any(entry.state is State.LISTENING for entry in self.life.groups.values())

    def is_heard_on(self, link: int) -> bool:
        """Whether the peer is heard on this link. Frames from before it last became a candidate do not count."""
        return link in self.life.heard_on and self.life.links[link].sequence >= self.life.candidate_since_sequence

    def missed_on(self, link: int, until: int, now: int) -> int:
        """Return one bit for each frame up to the sequence `until` that a link has lost, the lowest for the newest.

        Of frames lost in a row, one counts for each keepalive interval that has begun. Members send many more while
        one is late ([LIFE-11]): at 500ms/3s, one outage of 1.5 s loses about 20, which would look like a bad cable.
        """
        if link not in self.life.heard_on or self.changes_path:  # the frames may never have been sent on this link
            return 0
        gap = max(0, until - self.life.links[link].sequence)
        if gap >= wire.LEAVE_AHEAD:  # a leave frame of the guardian skips this many numbers
            return 0
        silence_ms = max(0, now - self.life.links[link].at_ms)
        intervals = silence_ms // self.keepalive_ms + 1
        gap = min(gap, intervals * self.parts)

        lost_before = self.life.missed.get(link, 0) << gap
        lost_since = (1 << gap) - 1
        return (lost_before | lost_since) % (1 << LOSS_WINDOW)

    def names(self, group: GroupId, sequence: int | None = None) -> bool:
        """Whether the member names a group in the frame with this sequence number, by default its newest complete one.

        `Life.groups` cannot tell, because it keeps the last entry of a removed group. Any part of the frame may name
        the group, so the last `parts` sequence numbers count.
        """
        if sequence is None:
            sequence = self.life.newest_complete
        return self.life.named_in.get(group, 0) > sequence - self.parts


def is_newer(about: Peer | None, entry: wire.PeerEntry) -> bool:
    """Whether a reporter has a newer frame of a member than the last complete one received here.

    If the reporter has heard another incarnation, it is unknown which one is newer. Its report then counts in addition
    to what this node knows ([LIFE-8]).
    """
    if entry.state is not wire.PeerState.ALIVE:
        return False
    if about is None or not about.alive:
        return True
    return entry.incarnation != about.life.incarnation or ahead(entry.sequence, about.life.newest_complete) > 0


def ahead(low: int, sequence: int) -> int:
    """Return how far the 32-bit sequence number `low` is ahead of `sequence`; negative if it is behind."""
    forward = (low - sequence) & wire.LOW_32
    return forward if forward < HALF else forward - (wire.LOW_32 + 1)
