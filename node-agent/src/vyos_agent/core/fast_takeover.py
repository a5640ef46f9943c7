"""Declare the owner dead before its dead interval, because its kernel is silent (docs/protocol.md, section 31).

The daemon pings the member in `FastTakeoverMachine.pinged`, and reports what it observes. This module decides whether a
silence counts, and limits the harm if the owner turns out to be alive.

A kernel replies to pings even while its daemon is slow, so their timeout can be far shorter than the dead interval.
The silence may still be the network's fault. So the owner is only *presumed* dead:

    update                  Both members of a pair consent, and this standby is healthy. The fast takeover is *armed*.
    record_missing_replies  Echo replies are missing. A frame asks the owner's daemon for a reply.
    judge_silence           The timeout is over, and no frame has come either. This member takes over.
    review                  One of these follows:
                            - The dead interval passes in silence. The presumption was right.
                            - The owner acknowledges a new frame. The ordinary rules settle the two claims.
                            - The owner keeps sending, but acknowledges nothing. It cannot learn of the takeover, so
                              this member gives the groups back.

After a wrong presumption, this member withdraws its consent for a while, so that a bad link cannot keep moving groups.
"""

from __future__ import annotations

import dataclasses

from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.groups import Groups
from vyos_agent.core.membership.peer import Peer
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, MemberId
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.wire import Consent
from vyos_api.states import OWNING, Arming, Quorum, Reason, State

CLAIM_GAP_MS = 20
"""The frame interval after a fast takeover, so that an owner that is still alive learns of it soon ([FAST-6])."""
ACK_WAIT_MS = 100
"""How long an owner that is still alive may need to acknowledge a fast takeover: the time of five frames."""
_REFUSALS = {
    Consent.BACKING_OFF: Arming.BACKING_OFF,
    Consent.LISTING: Arming.LISTING_CONNTRACK,
}


@dataclasses.dataclass(slots=True)
class _Presumption:
    """A fast takeover from an owner that may still turn out to be alive."""

    peer: Peer
    incarnation: int
    at_ms: int
    until_ms: int
    """When the peer's dead interval ends or, if `should_know` is set, when the wait for its acknowledgement ends."""
    wrong: bool = False
    """Whether the peer has been heard again."""
    should_know: bool = False
    """Whether the peer has sent a frame at a time when it should have known of the takeover."""


@dataclasses.dataclass(frozen=True, slots=True)
class FalseTakeover:
    """The latest fast takeover from an owner that was still alive."""

    count: int
    """The number of false takeovers since this node started."""
    at_ms: int
    silence_ms: int
    """The time from the first unanswered echo request to the owner's next frame."""


class FastTakeoverMachine:
    """The fast takeover of one node."""

    def __init__(self, peers: Peers, groups: Groups, health: LocalHealth) -> None:
        self._peers = peers
        self._groups = groups
        self._health = health
        self.echoes = Arming.STARTING
        """Whether the pinged member replies to echo requests, as the daemon reports it."""
        self.listing = False
        """Whether this node is listing its conntrack table, which delays echo replies."""
        self.consent = Consent.NONE
        """Whether the peer may declare this node dead by a fast takeover. Each frame carries this value."""
        self.state = Arming.NOT_STANDBY
        self.pinged: MemberId | None = None
        self.false_takeover: FalseTakeover | None = None
        self._backoff = FailureBackoff()
        self._asked_ms: int | None = None
        """When this node asked the owner for a frame because echo replies were missing; None after disarming."""
        self._presumption: _Presumption | None = None

    @property
    def unsettled(self) -> bool:
        """Whether the previous owner may be alive without knowing of the fast takeover."""
        return self._presumption is not None

    @property
    def presumed_dead(self) -> frozenset[MemberId]:
        """The member that was declared dead only for missing echo replies. Its host services may run ([FAST-8])."""
        presumption = self._presumption
        if presumption is None or presumption.wrong:
            return frozenset()
        return frozenset({presumption.peer.id})

    @property
    def blocked_groups(self) -> frozenset[str]:
        """The groups that this member must neither claim nor keep, because its own link may explain the silence."""
        if self._presumption is None:
            return frozenset()
        return frozenset(
            machine.group.name for machine in self._groups.all if not self._health.has_all_links(machine.group)
        )

    def due_ms(self) -> list[int]:
        """When `review` and `update` must be called if no event comes before."""
        due = [self._backoff.until_ms] if self.consent is Consent.BACKING_OFF else []
        return due if self._presumption is None else [*due, self._presumption.until_ms]

    def record_missing_replies(self, now: int, *, first: bool) -> bool:
        """Record that echo replies are missing. Returns whether a frame must ask the owner for a reply."""
        if first and self.state is Arming.ARMED:
            self._asked_ms = now
        return self._asked_ms is not None

    def judge_silence(self, now: int) -> None:
        """Declare the owner dead, unless its daemon was heard while its kernel seemed silent ([FAST-3])."""
        peer = None if self.pinged is None else self._peers.table.get(self.pinged)
        if peer is not None and self._asked_ms is not None and peer.last_ms < self._asked_ms:
            self._peers.presume_dead(peer, now)
            self._presumption = _Presumption(peer, peer.life.incarnation, now, peer.life.presumed_dead_until_ms)
        self.echoes = Arming.NO_ECHO_REPLY  # disarms until the daemon reports replies again

    def review(self, config: Config, now: int) -> bool:
        """Detect and undo a false takeover. Returns whether a decision may depend on the result."""
        presumption = self._presumption
        if presumption is None:
            return False

        peer = presumption.peer
        if peer.alive and peer.life.incarnation == presumption.incarnation and not presumption.wrong:
            count = self.false_takeover.count if self.false_takeover else 0
            silence_ms = now - presumption.at_ms + config.fast_takeover_ms
            self.false_takeover = FalseTakeover(count + 1, now, silence_ms)
            self._backoff.fail(now)
            presumption.wrong = True
            presumption.until_ms = now + peer.dead_ms
        # `sent_ms` is the earliest time, on this node's clock, at which the peer can have sent its newest frame.
        if peer.sent_ms >= presumption.at_ms + CLAIM_GAP_MS and not presumption.should_know:
            presumption.should_know = True
            presumption.until_ms = now + ACK_WAIT_MS

        # The peer has restarted, or has acknowledged the takeover: frames above `ack_floor` were sent after it.
        if peer.life.incarnation != presumption.incarnation or peer.life.complete_ack > peer.life.ack_floor:
            self._presumption = None  # the ordinary rules settle the two claims
            return True

        over = now >= presumption.until_ms
        mistaken = [machine for machine in self._groups.all if self._must_return(machine, presumption, over=over)]
        for machine in mistaken:
            machine.release(Reason.FALSE_TAKEOVER if presumption.wrong else Reason.LINK_LOST, now)
        if mistaken and not self._backoff.is_active(now):
            self._backoff.fail(now)
        if over:
            self._presumption = None
        return over or bool(mistaken)

    def _must_return(self, machine: GroupMachine, presumption: _Presumption, *, over: bool) -> bool:
        """Whether this member has taken the group from an owner that cannot learn of the takeover ([FAST-9])."""
        if machine.state is not State.OWNER or machine.since_ms < presumption.at_ms:
            return False
        entry = presumption.peer.life.groups.get(machine.id)
        owner_is_deaf = over and presumption.should_know and entry is not None and entry.state in OWNING
        return owner_is_deaf or machine.group.name in self.blocked_groups

    def update(self, config: Config, now: int) -> None:
        """Set `consent`, `pinged` and `state` after the groups' decisions ([FAST-4], [FAST-5])."""
        self.consent = self._consent(config, now)
        self.pinged = None
        self.state = Arming.NOT_STANDBY
        living = self._peers.living() if config.fast_takeover_ms else []
        for peer in living:
            standby = [(machine, snap) for machine, snap in self._groups.pairs() if _stands_by(machine, peer)]
            if not standby:
                continue
            if len(living) == 1 and Consent.NONE not in (self.consent, peer.consent):
                self.pinged = peer.id
                self.state = self._arming(peer, standby)
            else:
                self.state = Arming.NOT_ENABLED
        if self.state is not Arming.ARMED:
            self._asked_ms = None

    def _consent(self, config: Config, now: int) -> Consent:
        if not config.fast_takeover_ms or config.quorum is not Quorum.NONE or len(self._peers.members) != 1:
            return Consent.NONE
        if self._backoff.is_active(now):
            return Consent.BACKING_OFF
        return Consent.LISTING if self.listing else Consent.GIVEN

    def _arming(self, peer: Peer, standby: list[tuple[GroupMachine, GroupSnapshot]]) -> Arming:
        """Return ARMED, or the first reason against a fast takeover of these groups."""
        for consent, refusal in _REFUSALS.items():
            if consent in (self.consent, peer.consent):
                return refusal
        if self.echoes is not Arming.ARMED:
            return self.echoes
        takeable = [(machine, snap) for machine, snap in standby if machine.can_hold(snap)]
        # `down` and `damaged` are this member's own ports that have no carrier, or that fail although they have one.
        if not takeable or any(snap.mine.health.unfit or snap.down or snap.damaged for _, snap in takeable):
            return Arming.STANDBY_UNHEALTHY
        if any(machine.group.connection_sync and not machine.copy.in_sync for machine, _ in takeable):
            return Arming.NOT_IN_SYNC
        return Arming.ARMED


def _stands_by(machine: GroupMachine, peer: Peer) -> bool:
    """Whether this member is a standby of a group that the peer owns or is still releasing."""
    entry = peer.life.groups.get(machine.id)
    return machine.state is State.STANDBY and entry is not None and entry.state in (*OWNING, State.YIELDING)
