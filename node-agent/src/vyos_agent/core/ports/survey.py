"""Ask the same neighbors as the other members, and compare the replies ([PORT-2], [PORT-3], [PORT-6])."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from vyos_agent.core.backoff import BACKOFF_MS, FailureBackoff
from vyos_agent.core.election.damping import Damping
from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.model import Damage, Doubt, MemberId, PortReport, Replies
from vyos_agent.core.ports.history import Sample

NEIGHBORS = 2
"""How many neighbors are asked. Together with a move's announcements, that stays below 15 ARP packets a second."""
ENOUGH = 4
"""How many requests to a neighbor a comparison needs."""
CONFIRM_ROUNDS, TOTAL_ROUNDS = 3, 16
"""For how many rounds a port must be worse to be damaged or not to recover, and lack any reply to be dead."""
TRIED_MAX = 256
MONITORS_MAX = 2 * NEIGHBORS
"""How many monitors are tried. If they are all down, each pair delays the verdict by 2.5 s."""


class PortSurvey:
    """The requests on one interface, for as long as a member doubts it."""

    def __init__(self, report: PortReport, next_hops: tuple[bytes, ...], *, only_next_hops: bool, owns: bool) -> None:
        self.damage = Damage.NONE
        self._report = report
        self._next_hops = next_hops
        self._only_next_hops = only_next_hops
        self._of_peers: list[PortReport] = []
        self._leader: PortReport | None = None
        self._replies: dict[bytes, Replies] = {}
        self._proposed: tuple[bytes, ...] = ()
        self._tried: set[bytes] = set()
        """The neighbors that were named, and replied to no member."""
        self._verdict = Damping(fall=CONFIRM_ROUNDS, rise=CONFIRM_ROUNDS)
        self._rounds = self._silent_rounds = self._deaf_rounds = 0
        self._had_traffic = self.has_had_reply = False
        """Whether the kernel was sending to a neighbor during this survey, and whether any has replied."""
        self._lost_many = False
        self._served_last = owns
        """Whether this member is the last owner to which the neighbors have replied."""
        self._backoff = FailureBackoff()
        self._trial_ms: int | None = None
        """When this standby may be tried again; None unless it waits for that."""
        self._tried_until_ms = 0
        self._monitors: tuple[bytes, ...] = ()
        """The user's monitors on this link. A member that is alone has nothing to compare, and does not prefer them."""
        self._monitors_are_due = True
        self._has_followed = False
        """Whether another member has led this survey. If this one leads now, the group has moved."""
        self._after_move = FailureBackoff()
        """Runs after a verdict has taken the group from this member. Until it ends, no further verdict does."""
        self._name(next_hops)

    @property
    def report(self) -> PortReport:
        """What this member states in its frames."""
        return self._report._replace(replies=tuple(self._replies.values()), proposed=self._proposed)

    @property
    def hosts(self) -> tuple[bytes, ...]:
        """The neighbors to ask."""
        return tuple(self._replies)

    @property
    def doubt(self) -> int:
        """The highest `Doubt` of any member."""
        return max(port.doubt for port in (self._report, *self._of_peers))

    @property
    def loses_many(self) -> bool:
        """Whether the members lose many frames. A standby remembers that, because a move hides it at first."""
        return not self._report.isolated and (self.doubt == Doubt.MANY or (self._lost_many and not self._report.leads))

    @property
    def is_connected(self) -> bool:
        """Whether a neighbor has replied in one of the last two rounds."""
        return any(replies.replied & 0b11 for replies in self._replies.values())

    @property
    def is_deaf(self) -> bool:
        """Whether neither a reply nor a request has arrived for several rounds."""
        return self._deaf_rounds >= CONFIRM_ROUNDS

    @property
    def is_pending(self) -> bool:
        """Whether it is too early to tell `is_deaf`. The first rounds may count requests from before the fault."""
        return not self.is_deaf and self._rounds < 2 * CONFIRM_ROUNDS

    @property
    def leader_fails(self) -> bool:
        """Whether another member leads, and all neighbors that it asks fail to reply to it."""
        asked = [replies for replies in self._leader.replies if replies.asked] if self._leader else []
        return bool(asked) and all(replies.fails for replies in asked)

    @property
    def searches(self) -> bool:
        """Whether the named neighbors may have to be replaced."""
        return self._nobody_replies or self._monitors_disagree or self._needs_second_opinion

    @property
    def _monitors_disagree(self) -> bool:
        """Whether this member and another one each reach a monitor that the other does not."""
        mine = _replying(self.report).intersection(self._monitors)
        of_peers = (_replying(port).intersection(self._monitors) for port in self._of_peers)
        return any(mine - theirs and theirs - mine for theirs in of_peers)

    @property
    def _needs_second_opinion(self) -> bool:
        """Whether the group has moved here during this doubt, and now hosts that we picked ignore this owner.

        A host could always ignore the current owner, and so move the group back and forth. A new owner therefore asks
        each host that it serves before it takes the blame. The first owner does not, because its clients are waiting.
        """
        if not (self._report.leads and self._has_followed and self._replies) or self.is_connected:
            return False
        return self._replies.keys().isdisjoint((*self._next_hops, *self._monitors))

    @property
    def _nobody_replies(self) -> bool:
        """Whether no named neighbor replies to any member, and others could be named."""
        theirs = [replies for port in self._of_peers for replies in port.replies if replies.address in self._replies]
        return not (self._only_next_hops or any(replies.replied for replies in (*self._replies.values(), *theirs)))

    @property
    def situation(self) -> object:
        """What must stay the same for the requests to slow down."""
        reports = [self.report, *self._of_peers]
        replying = [{replies.address for replies in port.replies if replies.replied & 1} for port in reports]
        return self.damage, replying, [(port.doubt, port.leads, set(port.proposed)) for port in reports]

    def follow(
        self, mine: PortReport, of_peers: Mapping[MemberId, PortReport], now: int, *, me: MemberId, owns: bool
    ) -> None:
        """Apply this member's doubt and the peers' reports. An owner leads: hosts near a standby may be invented."""
        leaders = [member for member, port in of_peers.items() if port.leads and port.doubt != Doubt.ALONE]
        leads = owns and all(me < leader for leader in leaders)
        if self._report.leads and not owns and self.damage and not self._only_next_hops:
            self._after_move.fail(now)
        self._report, self._of_peers = mine._replace(leads=leads), list(of_peers.values())
        self._leader = of_peers[min(leaders)] if leaders and not leads else None
        if not self.damage and self.doubt < Doubt.MANY:  # the members reach each other again, so it was a repair
            self._after_move.reset()
        self._lost_many |= self.doubt == Doubt.MANY
        if self._leader is not None:
            self._has_followed = True
            self._tried.clear()
            self._name(replies.address for replies in self._leader.replies)

    def ask_monitors_again(self) -> None:
        """Let the monitors replace the hosts that we picked, because their replies may have changed."""
        self._monitors_are_due = True

    def sample(self, result: NeighborsReplied, owner: bytes) -> Sample | None:
        """Return what a round adds to the port's history, if anything. Call it before `record`.

        `owner` is the shared address for which this standby has asked, or b"".
        """
        if not self._replies:
            return None
        # Only the best host counts, because another one may have left.
        host = max(self._replies.values(), key=lambda replies: replies.replied.bit_count()).address
        replied = result.replied.get(host)
        if replied is None and not self._report.isolated:
            replied = result.replied.get(owner)
        if replied is None:
            return None
        of_peers = [theirs for port in self._of_peers for theirs in port.replies if theirs.address == host]
        peer_loss = min((1 - theirs.share for theirs in of_peers if theirs.asked >= ENOUGH), default=None)
        if peer_loss is None and of_peers and self._report.leads and self._only_next_hops and not self._report.isolated:
            # The standbys cannot ask. If they reach this owner, the reply was lost beyond its port, for them too.
            is_lost_beyond = not replied and any(port.doubt == Doubt.NONE for port in self._of_peers)
            peer_loss = 1.0 if is_lost_beyond else 0.0
        return Sample(missed=not replied, peer_loss=peer_loss)

    def record(self, result: NeighborsReplied, now: int) -> None:
        """Apply the result of a round."""
        for host in self._replies.keys() & result.replied.keys():
            self._replies[host] = self._replies[host].after(result.replied[host])
        if self._leader is None:  # a member cannot reply to itself, so its port would seem damaged
            members = set(result.members).difference(self._next_hops)
            self._tried |= members
            self._name(host for host in self._replies if host not in members)
        has_reply = any(result.replied.values())
        self._had_traffic |= bool(result.active)
        self.has_had_reply |= has_reply
        if result.replied:
            self._silent_rounds = 0 if has_reply else self._silent_rounds + 1
        self._rounds += 1
        self._deaf_rounds = 0 if has_reply or result.heard else self._deaf_rounds + 1
        self._monitors = () if self.doubt == Doubt.ALONE else result.monitors[:MONITORS_MAX]
        self._judge(now)
        self._proposed = (*result.asking, *result.active)[:NEIGHBORS] if self._nobody_replies else ()
        # An owner without a carrier states no report, so nobody leads.
        chooses = self._leader is None and (self._report.leads or self.doubt == Doubt.ALONE or not self._of_peers)
        if chooses:
            self._review_hosts(result)

    def _review_hosts(self, result: NeighborsReplied) -> None:
        """Replace the named neighbors if others are more trusted, or if these cannot decide."""
        are_on_trial = any(0 < replies.asked <= ENOUGH for replies in self._replies.values())
        not_asked = [host for host in result.active if host not in self._tried and host not in self._replies]
        if self._monitors and self._monitors_are_due:
            self._monitors_are_due = False
            self._tried.clear()
            self._name(self._monitors)
        elif self._needs_second_opinion and not_asked and len(self._tried) < TRIED_MAX:
            self._tried.update(self._replies)
            self._name(not_asked)
        elif (self._nobody_replies or self._monitors_disagree) and not are_on_trial:
            if self._monitors_disagree:
                self._tried.update(self._monitors)
            self._choose(result)

    def _choose(self, result: NeighborsReplied) -> None:
        """Name other neighbors: monitors, or else those to which this kernel is sending, or else any others."""
        self._tried.update(self._replies)
        of_peers = [replies.address for port in self._of_peers for replies in port.replies]
        of_peers += [host for port in self._of_peers for host in port.proposed]
        others = (*result.asking, *of_peers, *self._next_hops, *result.idle, *result.monitors)
        for hosts in (self._monitors, result.active, others):
            untried = [host for host in hosts if host not in self._tried]
            if untried and len(self._tried) < TRIED_MAX:
                self._name(untried)
                return
        self._tried.clear()

    def _name(self, hosts: Iterable[bytes]) -> None:
        named = list(dict.fromkeys(hosts))[:NEIGHBORS]
        self._replies = {host: self._replies.get(host, Replies(host)) for host in named}

    def _judge(self, now: int) -> None:
        """Update `damage`."""
        is_worse = self._is_worse(now)
        if is_worse is None:
            self._verdict.interrupt()
        else:
            self._verdict.record(not is_worse, now)
        # A port that loses half of the replies also loses the members' frames. Otherwise it is chance, or an attack.
        is_confirmed = is_worse and self._verdict.passes is False and self.doubt >= Doubt.MANY
        if is_worse is False and self._verdict.passes:
            self._clear()
        elif self._report.leads and self._after_move.active(now):
            return
        elif self.damage or is_confirmed:
            self.damage = Damage.TOTAL if self._silent_rounds >= TOTAL_ROUNDS else Damage.PARTIAL

    def _clear(self) -> None:
        self._verdict.assume()
        self.damage = Damage.NONE
        self._silent_rounds = 0
        self._trial_ms = None

    def _is_worse(self, now: int) -> bool | None:
        """Return whether this port is at fault, or None if the replies do not tell."""
        is_steady = any(map(_is_steady, self._replies.values()))
        self._served_last |= is_steady and self._report.leads
        if self._monitors_disagree:
            return None
        if ratios := [ratio for port in self._of_peers if (ratio := self._ratio(port)) is not None]:
            if min(ratios) >= 3 / 4:
                return False
            return True if min(ratios) < 1 / 2 and not is_steady else None
        if is_steady:
            return False
        if self._silent_rounds >= TOTAL_ROUNDS and any(map(self._gets_replies, self._of_peers)):
            return True  # a lossy port is better than a dead one
        if self._leader is not None and _cannot_ask(self.report):
            return self._infer(self._leader, now)
        if self._report.leads and any(map(_cannot_ask, self._of_peers)) and self._has_failed():
            return True  # only a move can show whether that standby would get replies
        return None

    def _gets_replies(self, port: PortReport) -> bool:
        """Whether the neighbors that this member asks still reply to a peer, however rarely."""
        asked = {replies.address for replies in self._replies.values() if replies.asked >= ENOUGH}
        return sum(theirs.replied.bit_count() for theirs in port.replies if theirs.address in asked) > 1

    def _has_failed(self) -> bool:
        if self._only_next_hops:
            asked = [replies for replies in self._replies.values() if replies.asked]
            return bool(asked) and all(replies.fails for replies in asked)
        # Clients may be asleep. Then a trial would show nothing, and only cut the group's other networks off.
        has_lost_clients = self._had_traffic and not (self.has_had_reply or self._report.isolated)
        is_wanted = has_lost_clients or any(port.proposed for port in self._of_peers)
        return self._silent_rounds >= TOTAL_ROUNDS and is_wanted

    def _infer(self, owner: PortReport, now: int) -> bool | None:
        """Judge a standby that cannot ask. If the neighbors reach the owner and it does not, its port is at fault."""
        # Without replies of its own to compare, a few lucky ones of a lossy owner must not blame this standby.
        if any(
            _is_steady(replies) and replies.asked >= 2 * ENOUGH and replies.missed <= 1 for replies in owner.replies
        ):
            self._served_last = False
            self._trial_ms = None
            return not self._report.isolated
        if not self.damage or any(replies.replied and not replies.fails for replies in owner.replies):
            return None
        if self._is_next_to_try(owner, now):
            self._clear()
        return None

    def _is_next_to_try(self, owner: PortReport, now: int) -> bool:
        """Whether this damaged standby should get the group, because the neighbors do not reply to the owner either."""
        has_asked = any(replies.asked > ENOUGH for replies in owner.replies)
        has_no_reply = has_asked and not any(replies.replied for replies in owner.replies)
        if self._served_last and has_no_reply and now >= self._tried_until_ms:
            self._tried_until_ms = now + BACKOFF_MS
            return True
        if self._trial_ms is None:
            self._backoff.fail(now)
            self._trial_ms = self._backoff.until_ms
        return now >= self._trial_ms and (self._only_next_hops or bool(self._proposed))

    def _ratio(self, port: PortReport) -> float | None:
        """Return this member's replies divided by a peer's; None unless a neighbor replies steadily to that peer."""
        pairs = [(self._replies[theirs.address], theirs) for theirs in port.replies if theirs.address in self._replies]
        pairs = [(mine, theirs) for mine, theirs in pairs if min(mine.asked, theirs.asked) >= ENOUGH]
        if not any(_is_steady(theirs) for _, theirs in pairs):
            return None
        return sum(mine.share for mine, _ in pairs) / sum(theirs.share for _, theirs in pairs)


def _replying(port: PortReport) -> set[bytes]:
    """Return the named neighbors that have replied to any of a member's latest requests."""
    return {replies.address for replies in port.replies if replies.replied}


def _cannot_ask(port: PortReport) -> bool:
    """Whether a member lacks an address from which to ask one of the named neighbors."""
    return any(not replies.asked for replies in port.replies)


def _is_steady(replies: Replies) -> bool:
    """Whether a neighbor has replied to most requests, and has not just left."""
    return replies.asked >= ENOUGH and replies.share >= 3 / 4 and bool(replies.replied & 1)
