"""A member that hears neither a peer nor a neighbor must not take the clients from one that does.

Such a member is *cut off*. It cannot know whether its port is deaf, or it is the sole survivor on an idle LAN. So it
claims as usual, and says in its frames that it is cut off. The other members must limit the harm ([PORT-7] to
[PORT-9]). How they do that depends on whether those frames reach them.

If the port still sends, the member's announcements draw the clients to a port that receives nothing. A member to which
the neighbors reply *overrules* it: it ignores the claim, and *answers* each announcement with its own, which draws the
clients back. If the cut-off member was the owner, a standby *replaces* it.

If no heartbeat gets through, the member would still take the addresses on its other ports. Only ARP on those ports can
show it that the group has an owner. For example, the LAN port of the standby r2 falls silent:

    2.25 keepalives   Each member misses the other, so both are *alone*. They ask their neighbors on the LAN.
    soon after        r2 gets no replies, so it is cut off. r1 gets some, and announces the public address on the
                      uplink at least every 3 s: a *reminder*.
    dead interval     r2 claims the group, but *cedes* the uplink: it adds no address there. Its gateway address
                      reaches nobody, so r1 goes on serving the clients.

Any host can forge a reminder, so it counts only for the port on which it arrives. Had a host on the uplink forged them
after r1's death, the LAN would still have its gateway. Reminders on two ports *hold back* the whole group: r2 then does
not claim it at all.

A reminder is an ordinary announcement. An owner that may itself be the deaf one must therefore not repeat its
announcements on those ports (`not_to_repeat`). They could hold back a better peer, and leave the clients unserved.

A *heartbeat LAN* is an interface with both heartbeats and shared addresses. Its *survey* asks the neighbors there by
ARP or neighbor discovery. Reminders go to the ports without heartbeats.

`Node` calls `update` after `Ports` has reviewed the ports. The election reads the result in `view`:

    who is cut off   field       meaning
    this member      ceded       the addresses that it must not hold, because a reminder has arrived on their port
    this member      held_back   the groups that it must neither claim nor keep
    this member      unused      the groups in which its claim must lose, because it has served nobody (`UnusedClaims`)
    a peer           overruled   the peers whose claims this member ignores
    a peer           replaced    those of them from which it may take over, after 2 s
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from vyos_agent.core.effects import Announce, AnnounceAgain
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.election.snapshot import CutOffView
from vyos_agent.core.events import AddressUsed
from vyos_agent.core.membership.late_peers import LATE_KEEPALIVES
from vyos_agent.core.membership.peer import FOREVER_AGO, Peer
from vyos_agent.core.model import NEVER_MS, Config, Doubt, MemberId, first_on_each_port
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ports.port import ROUND_MS, SLOW_ROUND_MS
from vyos_agent.core.ports.ports import URGENT_MAX, Ports
from vyos_agent.core.ports.survey import PortSurvey
from vyos_agent.core.ports.unused_claims import UnusedClaims
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, Quorum, Reason

HOLD_BACK_MS = 3 * SLOW_ROUND_MS + 1_000
"""For how long a peer's announcement holds a cut-off member back. Two announcements in a row may be lost."""
HOLD_BACK_PORTS = 2
"""Announcements on this many ports hold the whole group back. An owner could not repeat them on each of 100 VLANs."""
REPLACE_MS = 2_000
"""For how long an owner must be cut off before a standby takes over. Four more rounds rule out lost replies."""
ANSWER_DELAY_MS = 5
"""How long an answer waits, so that it follows both ARP packets of an announcement."""
ANSWER_GAP_MS = 150
"""The shortest time between two answers. Each must come before the next announcement, by default after 200 ms."""
PROMPT_ANSWERS = 8
"""This many answers cover a claim and its first repeats. Further ones are rate-limited: their cause may be forged."""
PROMPT_GAP_MS = 2_000
"""How often a further answer still does not wait for the port's budget. The later repeats come 4 s apart, and requests
to the neighbors keep that budget full, so each would cost the clients up to a second."""
PROMPT_ADDRESSES = 2
"""For how many addresses such an answer is sent at once. Each takes two packets beyond the budget."""
SAME_LAN_MS = 60_000
"""How long an announcement shows that a missing peer is on this LAN. The default of `announcements.refresh`."""


class _Answers:
    """The announcements that draw the clients back from an overruled peer ([PORT-8]).

    Without them, a standby that sends but does not receive would keep the clients until their ARP entries are renewed.
    """

    def __init__(self) -> None:
        self.sent = 0
        """The number of answers since a peer was first overruled."""
        self._addresses: set[Address] = set()
        self._at_ms = FOREVER_AGO
        self._prompt_ms = FOREVER_AGO
        """When an answer was last sent without a wait."""

    @property
    def due_ms(self) -> int:
        return self._at_ms if self._addresses else NEVER_MS

    def schedule(self, address: Address, now: int) -> None:
        if not self._addresses:
            self._at_ms = max(now + ANSWER_DELAY_MS, self._at_ms + ANSWER_GAP_MS)
        self._addresses.add(address)

    def take(self, served: Collection[Address], now: int) -> Iterator[Announce | AnnounceAgain]:
        """Yield the answer that is due for any of the addresses that this member serves."""
        if now < self.due_ms:
            return
        addresses = tuple(address for address in served if address in self._addresses)
        self._addresses.clear()
        if not addresses:
            return
        self.sent += 1
        if self.sent <= PROMPT_ANSWERS:
            prompt = len(addresses)
        else:
            prompt = PROMPT_ADDRESSES if now >= self._prompt_ms + PROMPT_GAP_MS else 0
        if prompt:
            self._prompt_ms = now
            yield Announce(addresses[:prompt])
        if addresses[prompt:]:
            yield AnnounceAgain(addresses[prompt:])


class _ReminderTimer:
    """When reminders are due: at once, then after 0.5 s, 1 s and 2 s, and then every 3 s."""

    def __init__(self) -> None:
        self.due_ms = NEVER_MS
        self._gap_ms = ROUND_MS

    def keep_running(self, now: int) -> None:
        if self.due_ms == NEVER_MS:
            self.due_ms = now

    def stop(self) -> None:
        self.due_ms = NEVER_MS
        self._gap_ms = ROUND_MS

    def schedule_next(self, now: int) -> None:
        self.due_ms = now + self._gap_ms
        self._gap_ms = min(2 * self._gap_ms, SLOW_ROUND_MS)


class CutOff:
    """Which members are cut off, and the announcements that keep the clients away from them."""

    def __init__(self, ports: Ports, health: LocalHealth) -> None:
        self.is_cut_off = False
        self.view = CutOffView()
        self._ports = ports
        self._health = health

        # What this member knows about its own heartbeat LANs.
        self._may_be_deaf = False
        """Whether it hears no peer, so that the fault may be its own."""
        self._neighbor_replies = False
        """Whether a neighbor replies on one of them."""
        self._survey_is_pending = False
        """Whether it is too early to tell if one of them is deaf."""
        self._cut_off_until_ms = 0
        """NEVER_MS while the fault lasts. After a repair, the member stays cut off until frames settle the claims."""

        # While this member is cut off.
        self.unused_claims = UnusedClaims()
        self._reminder_heard_ms: dict[tuple[str, str | None], int] = {}
        """When a peer last announced an address while this member was alone, by group and interface."""
        self._ceded_ms: dict[str, int] = {}
        """When this member last ceded a port, by group. Adding its addresses again counts as a takeover."""

        # While a peer is cut off, or may be.
        self._overruled_since_ms: dict[MemberId, int] = {}
        self._answers = _Answers()
        self._reminder_timer = _ReminderTimer()
        self._same_lan_until_ms = 0
        """Until when reminders pause, because a peer that does not say that it is cut off has announced an address
        on a heartbeat LAN. Its port there is not silent."""

    @property
    def listens(self) -> bool:
        """Whether `record` has any use for an event."""
        return bool(self._ports.missing or self.view.overruled)

    def update(self, machines: Collection[GroupMachine], config: Config, now: int) -> bool:
        """Apply the latest review of the ports. Returns whether `is_cut_off` or `view` has changed."""
        before = (self.is_cut_off, self.view)
        lans = self._ports.heartbeat_lans if config.quorum is Quorum.NONE else {}  # otherwise, the votes decide
        self._judge_own_lans(lans, machines, config, now)

        if not self._ports.alone:
            self._forget_reminders(machines)
        held_back, ceded = self._left_to_peers(machines if self.is_cut_off else (), now)

        self._track_unused_claims(machines, now)
        self._overrule_peers(config, now)

        if lans and self._peer_needs_reminders(now):
            self._reminder_timer.keep_running(now)
        else:
            self._reminder_timer.stop()

        # This comes last, because the steps above read in `view` what was ceded until now.
        self.view = CutOffView(
            overruled=frozenset(self._overruled_since_ms),
            replaced=self._replaced(config, now),
            held_back=held_back,
            ceded=ceded,
            unused=self._losing_claims(config, now),
        )
        return (self.is_cut_off, self.view) != before

    def record(self, event: AddressUsed, config: Config, now: int) -> None:
        """Process a request or an announcement from a shared address. Only those of other members count."""
        address = event.address
        senders = self.senders(event.address, event.mac)
        if senders & self.view.overruled:
            self._answers.schedule(address, now)
        elif senders and event.is_announcement:  # other requests may come from the kernel of a dead daemon
            if _is_on_reminder_port(address, config):
                self._reminder_heard_ms[config.group_of(address), address.interface] = now
            elif senders <= self.unheard_peers() and not self._cut_off_peers(config, now):
                self._same_lan_until_ms = now + SAME_LAN_MS

    def senders(self, address: Address, mac: bytes) -> set[MemberId]:
        """Return the peers that may have used a shared address with this MAC address."""
        is_virtual = mac.hex(":") == address.mac
        peers = (*self._ports.heard, *self._ports.missing)
        return {peer.id for peer in peers if is_virtual or mac in (peer.options.macs or peer.unverified_macs)}

    def due_ms(self) -> list[int]:
        """When to call `announcements`. `update` needs no timer, because each heartbeat causes a call."""
        return [self._reminder_timer.due_ms, self._answers.due_ms]

    def is_due(self, now: int) -> bool:
        """Whether `announcements` may have a result."""
        return now >= min(self.due_ms())

    def announcements(
        self, machines: Iterable[GroupMachine], served: Collection[Address], config: Config, now: int
    ) -> Iterator[Announce | AnnounceAgain]:
        """Yield the answers to a cut-off member, and the reminders that show it that a group has an owner."""
        yield from self._answers.take(served, now)
        if reminders := self._take_reminders(machines, frozenset(served), config, now):
            yield AnnounceAgain(reminders)

    # -- 1. whether this member is cut off ([PORT-7])

    def _judge_own_lans(
        self, lans: Mapping[str, PortSurvey | None], machines: Iterable[GroupMachine], config: Config, now: int
    ) -> None:
        """Update `is_cut_off` from the surveys of the heartbeat LANs. None means that a LAN has no survey."""
        surveys = [survey for name, survey in lans.items() if self._health.up(name)]
        self._neighbor_replies = any(survey and survey.is_connected for survey in surveys)
        # The further LANs are surveyed only after the first ones. A standby would claim before it had all results.
        # An owner waits for them, because it could not ask its clients after it had yielded the group.
        was_owner = any(m.state in OWNING and m.since_ms <= self._ports.alone_since_ms for m in machines)
        first = surveys if was_owner else surveys[:URGENT_MAX]
        has_further_reply = any(survey and survey.is_connected for survey in surveys[URGENT_MAX:])
        self._survey_is_pending = any(survey is None or survey.is_pending for survey in first)
        self._may_be_deaf = bool(lans) and self._ports.alone
        is_deaf = self._may_be_deaf and all(survey and survey.is_deaf for survey in first) and not has_further_reply

        if is_deaf or self._cannot_send(config, now):
            self._cut_off_until_ms = NEVER_MS
        elif self.is_cut_off:
            self._cut_off_until_ms = min(self._cut_off_until_ms, now + self._linger_ms(config))
        self.is_cut_off = now < self._cut_off_until_ms

    def _linger_ms(self, config: Config) -> int:
        """Return for how long this member stays cut off after a repair."""
        if not self._ports.alone:  # the first frames settle the claims, so they must still have the flag
            return config.keepalive_ms
        if self.view.ceded:  # a neighbor may be heard before the owner's next frame
            return int(LATE_KEEPALIVES * config.keepalive_ms)
        return 0

    def _cannot_send(self, config: Config, now: int) -> bool:
        """Whether this member's port seems to receive, but not to send.

        No neighbor replies, and a restarted peer's frames arrive but stay `unproved`: to prove that they are no
        replays, the peer would have to hear and acknowledge this member.
        """
        if not self._may_be_deaf or self._neighbor_replies or self._survey_is_pending:
            return False
        senders = (peer for peer in self._ports.missing if not peer.cut_off)
        return any(now < frame.at_ms + config.dead_ms for peer in senders for frame in peer.unproved.values())

    def serves_lan(self, served: Iterable[Address]) -> bool:
        """Whether one of these addresses is on a heartbeat LAN, and the neighbors reply while a peer is missing."""
        return self._neighbor_replies and any(address.interface in self._ports.heartbeat_lans for address in served)

    # -- 2. this member is cut off, and yields to the reminders of a peer ([PORT-9])

    def _left_to_peers(self, machines: Iterable[GroupMachine], now: int) -> tuple[frozenset[str], frozenset[Address]]:
        """Return the groups that are held back as a whole, and the addresses that are ceded."""
        held_back: set[str] = set()
        ceded: set[Address] = set()
        for machine in machines:
            addresses = [
                address for address in machine.group.addresses if self._has_heard_reminder(machine, address, now)
            ]
            if not addresses:
                continue
            ceded.update(addresses)
            self._ceded_ms[machine.group.name] = now
            # `uplinks` cannot be ceded: a member runs DHCP or PPPoE on them whenever it owns the group.
            if machine.group.uplinks or len(first_on_each_port(addresses)) >= HOLD_BACK_PORTS:
                held_back.add(machine.group.name)
        return frozenset(held_back), frozenset(ceded)

    def _has_heard_reminder(self, machine: GroupMachine, address: Address, now: int) -> bool:
        """Whether a peer has announced on this address's port within HOLD_BACK_MS.

        An announcement from before this member's takeover does not count, because the peer may have yielded since.
        """
        at_ms = self._reminder_heard_ms.get((machine.group.name, address.interface), FOREVER_AGO)
        return now < at_ms + HOLD_BACK_MS and not self._took_over_since(machine, at_ms)

    def _took_over_since(self, machine: GroupMachine, at_ms: int) -> bool:
        """Whether this member has taken all addresses since, by a claim or because it no longer cedes any."""
        still_cedes = not self.view.ceded.isdisjoint(machine.group.addresses)
        if machine.state not in OWNING or still_cedes:
            return False
        if self._ceded_ms.get(machine.group.name, FOREVER_AGO) > at_ms:
            return True
        # PEER_RELEASED is the reason of a previous owner that claims again after it was held back.
        is_takeover = machine.reason in (Reason.PEER_DEAD, Reason.FAST_TAKEOVER, Reason.PEER_RELEASED)
        return is_takeover and machine.since_ms > at_ms

    def _forget_reminders(self, machines: Iterable[GroupMachine]) -> None:
        """Let the frames decide again. An owner goes on ceding until they have, or it would draw the traffic."""
        unsettled = {machine.group.name for machine in machines if self.is_cut_off and machine.state in OWNING}
        self._reminder_heard_ms = {
            (group, port): at_ms for (group, port), at_ms in self._reminder_heard_ms.items() if group in unsettled
        }
        self._ceded_ms.clear()

    def _track_unused_claims(self, machines: Iterable[GroupMachine], now: int) -> None:
        # With a short dead interval, the claim comes before the survey's result.
        has_no_reply_yet = self._survey_is_pending and not self._neighbor_replies
        reaches_nobody = self._may_be_deaf and (self.is_cut_off or has_no_reply_yet)
        owned = frozenset(machine.group.name for machine in machines if machine.state in OWNING)
        self.unused_claims.update(owned, now, reaches_nobody=reaches_nobody)

    def _losing_claims(self, config: Config, now: int) -> frozenset[str]:
        """Return the groups with unused claims while the frames of an owner with clients arrive ([PORT-13]).

        Without such frames, the claims must still win. The previous owner's port may receive but not send, or this may
        be a provider's network, in which no member can ask a neighbor.

        Once a neighbor replies here, clients may have opened connections. A claim then loses only if the other owner
        has had replies all along, and not if its own port has just returned.
        """
        peers = (*self._ports.heard, *self._ports.missing)
        senders = [peer for peer in peers if now < peer.cut_off_ms + config.dead_ms]
        clients = [replies for peer in senders for replies in peer.client_replies]
        if self._neighbor_replies:
            clients = [replies for replies in clients if replies.replied.bit_count() > max(replies.missed, 1)]
        return self.unused_claims.groups if clients else frozenset()

    # -- 3. a peer says that it is cut off, and this member overrules it ([PORT-8])

    def _overrule_peers(self, config: Config, now: int) -> None:
        """Record since when each peer is overruled. Only a member to which the neighbors reply may overrule one."""
        overruled = self._cut_off_peers(config, now) if self._neighbor_replies and not self.is_cut_off else []
        self._overruled_since_ms = {peer.id: self._overruled_since_ms.get(peer.id, now) for peer in overruled}
        if not overruled:
            self._answers.sent = 0

    def _replaced(self, config: Config, now: int) -> frozenset[MemberId]:
        """Return the peers that have been overruled for long enough. One that hears this member is repaired."""
        recent_ms = now - LATE_KEEPALIVES * config.keepalive_ms
        repaired = {peer.id for peer in self._ports.heard if peer.acked_frame.at_ms > recent_ms}
        lasting = (peer for peer, at_ms in self._overruled_since_ms.items() if now >= at_ms + REPLACE_MS)
        return frozenset(lasting) - repaired

    def _cut_off_peers(self, config: Config, now: int) -> list[Peer]:
        """Return the peers that say that they are cut off. One that has been deaf since its start is never verified."""
        peers = (*self._ports.heard, *self._ports.missing)
        return [peer for peer in peers if peer.cut_off and now < peer.cut_off_ms + max(config.dead_ms, peer.dead_ms)]

    # -- 4. a peer may not hear this member, which therefore sends reminders ([PORT-9])

    def _peer_needs_reminders(self, now: int) -> bool:
        """Whether a peer may get neither the frames of this member, nor anything else on a heartbeat LAN."""
        return bool(self.unheard_peers()) and now >= self._same_lan_until_ms

    def unheard_peers(self) -> set[MemberId]:
        """Return the peers that this member does not hear, or that hear nobody."""
        return {peer.id for peer in (*self._ports.missing, *filter(_is_alone, self._ports.heard))}

    def _take_reminders(
        self, machines: Iterable[GroupMachine], served: frozenset[Address], config: Config, now: int
    ) -> tuple[Address, ...]:
        """Return the addresses to announce as reminders now, and schedule the next ones."""
        reminders: list[Address] = []
        imminent: set[Address] = set()  # about to be announced anyway
        for machine in filter(self._may_send_reminders, machines):
            usable = [address for address in machine.announced if address in served]
            elsewhere = [a for a in usable if _is_on_reminder_port(a, config) and self._health.up(a.interface)]
            reminders += first_on_each_port(elsewhere)[:HOLD_BACK_PORTS]
            if machine.announcements.is_imminent(now):
                imminent.update(usable)
        if not reminders or now < self._reminder_timer.due_ms:
            return ()
        self._reminder_timer.schedule_next(now)
        return tuple(address for address in reminders if address not in imminent)

    def _may_send_reminders(self, machine: GroupMachine) -> bool:
        """Whether this owner may send reminders, because it reaches a neighbor, or a peer that is not alone.

        On an idle LAN, no member reaches either. Then the one that has just taken over sends them, and keeps the group.
        """
        if self._neighbor_replies or any(not _is_alone(peer) for peer in self._ports.heard):
            return True
        took_over = self._took_over_since(machine, self._ports.alone_since_ms)
        if machine.reason is Reason.FAST_TAKEOVER and self._survey_is_pending:
            took_over = False  # it precedes the survey, which may yet show that the previous owner serves the clients
        has_carrier = any(map(self._health.up, self._ports.heartbeat_lans))
        return took_over and has_carrier

    def not_to_repeat(self, machines: Iterable[GroupMachine], config: Config) -> set[Address]:
        """Return the addresses whose repeats and refreshes would hold back a peer that may be better ([PORT-9])."""
        if not self._may_be_deaf:
            return set()
        addresses: set[Address] = set()
        for machine in machines:
            if not self._may_send_reminders(machine):
                addresses.update(address for address in machine.announced if _is_on_reminder_port(address, config))
        return addresses


def _is_on_reminder_port(address: Address, config: Config) -> bool:
    """Whether an address is on a port without heartbeats."""
    return address.interface not in config.interfaces


def _is_alone(peer: Peer) -> bool:
    """Whether a peer says that it hears no member."""
    return peer.cut_off or any(port.doubt == Doubt.ALONE for port in peer.options.ports)
