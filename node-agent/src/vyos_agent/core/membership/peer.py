"""What this node knows about one other member."""

from __future__ import annotations

import dataclasses

import msgspec

from vyos_agent.core import wire
from vyos_agent.core.membership.gaps import GapHistogram
from vyos_agent.core.membership.promises import Promises
from vyos_agent.core.model import GroupId, MemberId
from vyos_api.states_and_reasons import State

FOREVER_AGO = -(2**62)
HALF = 1 << 31
"""Two serial numbers can be ordered only if they differ by less than half their range (RFC 1982)."""


class LastFrame(msgspec.Struct, frozen=True):
    """The newest frame received from one incarnation of a peer, whether it is believed or not."""

    incarnation: int
    sequence: int
    at_ms: int
    acked: int
    """The newest sequence of this node that it acknowledged; 0: none of this incarnation."""


@dataclasses.dataclass(frozen=True, slots=True)
class DuplicateMember:
    """Another living node that uses this member's name."""

    incarnation: int
    settled: bool
    """Whether it has finished listening. If this node has not, this node must stop ([BELIEF-8])."""


@dataclasses.dataclass(frozen=True, slots=True)
class RelayedFrame:
    """A peer's report that it has a newer frame of a third member than this node."""

    entry: wire.PeerEntry
    at_ms: int
    """When the report was received."""
    sequence: int
    """The sequence of the frame with the report. Its group entries may follow in a later part of that frame."""


@dataclasses.dataclass(slots=True)
class Peer:
    """Everything that this node knows about one other member."""

    id: MemberId
    since_ms: int
    """When this node started or stopped believing it."""
    believed: bool = False
    ever: bool = False
    incarnation: int = 0
    newest: int = 0
    last_ms: int = FOREVER_AGO
    dead_ms: int = 0
    keepalive_ms: int = 0
    generation: int = 0
    leaving: bool = False
    consent: wire.Consent = wire.Consent.NONE
    presumed_dead_until_ms: int = FOREVER_AGO
    """After a fast takeover: the end of its dead interval. Until then, any new frame shows that it is alive."""
    ack_floor: int = 0
    """The newest sequence sent when belief ended or the incarnation changed. Only an acknowledgement of a later one
    proves that a frame is fresh."""
    listed: LastFrame | None = None
    """The newest frame of the incarnation that is believed, or was believed last."""
    acked: int = 0
    """The newest sequence of this node that it acknowledged in a frame whose parts have all arrived."""
    acking: int = 0
    """The newest sequence of this node that it acknowledged in any part. Group entries of that frame may still be
    missing."""
    ack_clock: tuple[int, int] = (0, 0)
    """The newest sequence of this node that it acknowledged, and when that was sent. It dates the peer's later
    frames."""
    sent_ms: int = FOREVER_AGO
    """The earliest time, by this node's clock, at which it can have sent its newest frame."""
    reconnects: int = 0
    """How often it has begun to hear this node again after a pause."""
    groups: dict[GroupId, wire.GroupEntry] = dataclasses.field(default_factory=dict)
    named_in: dict[GroupId, int] = dataclasses.field(default_factory=dict)
    """The sequence of the newest part that named each group. A member that was removed from a group no longer names it,
    so its last entry is out of date."""
    relayed_alive_ms: int = FOREVER_AGO
    """When another member received the newest frame of this incarnation, as that member reports."""
    parts: int = 1
    """The number of parts of its newest frame."""
    parts_in_order: int = 0
    """How many parts of that frame have arrived without a gap."""
    whole: int = 0
    """The sequence of the last part of its newest complete frame."""
    newer_frames: dict[MemberId, RelayedFrame] = dataclasses.field(default_factory=dict)
    """Its reports about members of which it had a newer frame than this node."""
    former_claims: dict[GroupId, int] = dataclasses.field(default_factory=dict)
    """For each group that its previous incarnation owned: until when the addresses may exist."""
    links: dict[int, tuple[int, int]] = dataclasses.field(default_factory=dict)
    """The newest sequence and its time, by link number. Only frames that arrived on the link they were sent on
    count."""
    sources: dict[str | None, str] = dataclasses.field(default_factory=dict)
    """The source address of its newest accepted frame on each interface; None: by unicast."""
    heard_on: frozenset[int] = frozenset()
    """The links on which its newest frame is younger than its dead interval."""
    fit_since: int = 0
    """The sequence with which it last became a candidate for a group, for example because a carrier came back."""
    unproved: dict[int, LastFrame] = dataclasses.field(default_factory=dict)
    """Other incarnations of this member that were heard since one was last believed, by incarnation."""
    promises: Promises = dataclasses.field(default_factory=Promises)
    gaps: GapHistogram = dataclasses.field(default_factory=GapHistogram)

    @property
    def listening(self) -> bool:
        """Whether it has not finished listening in some group."""
        return any(entry.state is State.LISTENING for entry in self.groups.values())

    def is_heard_on(self, link: int) -> bool:
        """Whether its frames arrive on this link. One from before a loss of its carrier proves nothing."""
        return link in self.heard_on and self.links[link][0] >= self.fit_since

    def names(self, group: GroupId, sequence: int | None = None) -> bool:
        """Whether the member names a group in the frame with this sequence, by default its newest complete one.

        `groups` keeps the last entry of a removed group.
        """
        return self.named_in.get(group, 0) > (self.whole if sequence is None else sequence) - self.parts


def is_newer(about: Peer | None, entry: wire.PeerEntry) -> bool:
    """Whether a reporter has a newer frame of a member than the last complete one received here.

    If the reporter has heard another incarnation, it is unknown which one is newer. Its report then counts in addition
    to what this node knows ([LIFE-8]).
    """
    if entry.state is not wire.PeerState.ALIVE:
        return False
    if about is None or not about.believed:
        return True
    return entry.incarnation != about.incarnation or ahead(entry.sequence, about.whole) > 0


def ahead(low: int, sequence: int) -> int:
    """Return how far a sequence, given by its low 32 bits, is ahead of another one; negative: it is behind."""
    forward = (low - sequence) & wire.LOW_32
    return forward if forward < HALF else forward - (wire.LOW_32 + 1)
