"""Ask the same neighbors as the other members, and compare the replies ([PORT-2], [PORT-3], [PORT-6]).

A port can lose packets although its carrier is up. The members then miss each other's heartbeats there, and *doubt*
the port. But that looks the same from both ends, so it does not show whose port is broken. Other hosts on the link,
the *neighbors*, can show it. One member, the *leader*, *names* two of them in its frames. In each *round*, normally
0.5 s, every member asks these two by ARP or neighbor discovery, and states the replies in its frames. A member that
gets far fewer replies than another one declares its own port *damaged*, and so ranks lower in the election.

For example, the LAN port of the owner r1 falls silent, while frames still pass on a second link:

    round          1 2 3 4 5 6 ... 16
    replies to r1  - - - - - -     -
    replies to r2  + + + + + +     +
                         |   |     r1's port is dead: Damage.TOTAL
                         |   worse three times in a row: Damage.PARTIAL, if many heartbeats are missing, too
                         enough requests for a comparison

If the neighbors reply to both members or to neither, the comparison blames nobody. The rest handles three problems:

* Neighbors sleep, leave or lie, and a hostile client could invent some to draw the group to its side of a split LAN.
  So an owner leads, and prefers next hops and the user's *monitors*, and then the hosts that it serves. Those that a
  standby *proposes* count only if none of these replies to any member (`_review_hosts`).
* A standby cannot ask if it has no address on the link, as on an uplink with one public address. It then judges itself
  by the owner's replies (`_infer`). If the owner gets none, only a move can test the standby: a *trial* (`_Trials`).
* A fault may seem to follow the group, and so move it back and forth (`_needs_second_opinion`, `_after_move`).

A member's `Doubt` says how many frames it misses on the port: NONE, SOME or MANY, or ALONE if it hears no member on any
link. A port is `never_reached` if the members have never reached each other on it, so that missing frames prove nothing.
A round also lists the neighbors that could be named: the kernel is sending to the `active` ones, the `asking` ones have
just asked for a shared address, and the rest are `idle`.

`Port` creates a survey when a doubt begins, and drops it, with its damage, when the doubt ends. It calls `follow` with
the peers' reports, and `record` after each round. Hosts are packed IP addresses.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping

from vyos_agent.core.backoff import BACKOFF_MS, FailureBackoff
from vyos_agent.core.election.damping import Damping
from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.model import Damage, Doubt, MemberId, PortReport, Replies
from vyos_agent.core.ports.history import Sample

NEIGHBORS = 2
"""How many neighbors are asked. Together with a move's announcements, that stays below 15 ARP packets a second."""
ENOUGH_REQUESTS = 4
"""How many requests to a neighbor a comparison needs."""
CONFIRM_ROUNDS = 3
"""For how many rounds in a row a port must be worse to be damaged, and good again to recover."""
DEAD_ROUNDS = 16
"""After this many rounds without any reply, a damaged port is dead."""
WORSE_RATIO = 1 / 2
"""A port is worse if it gets less than this share of another member's replies."""
RECOVERED_RATIO = 3 / 4
"""From this share on it is good again. In between, nothing changes, so that a lossy port does not flap."""
STEADY_SHARE = 3 / 4
"""A neighbor that replies to this share of a member's requests is reliable enough for a comparison."""
TRIED_MAX = 256
"""After this many neighbors, the search begins again. That bounds the memory."""
MONITORS_MAX = 2 * NEIGHBORS
"""How many monitors are tried. If they are all down, each pair delays the result by 2.5 s."""


@dataclasses.dataclass(slots=True)
class _Rounds:
    """What this member has observed during the survey, regardless of which neighbors were named."""

    count: int = 0
    silent: int = 0
    """The latest rounds in a row in which there was a host to ask, and none replied."""
    deaf: int = 0
    """The latest rounds in a row in which neither a reply nor another host's request arrived."""
    had_traffic: bool = False
    """Whether the kernel was sending to a neighbor in any round. That tells a dead port from an idle LAN."""
    had_reply: bool = False

    def record(self, result: NeighborsReplied) -> None:
        self.count += 1
        if result.active:
            self.had_traffic = True
        has_reply = any(result.replied.values())
        if has_reply:
            self.had_reply = True
            self.silent = 0
        elif result.replied:
            self.silent += 1
        self.deaf = 0 if has_reply or result.heard else self.deaf + 1


@dataclasses.dataclass(slots=True)
class _Trials:
    """When a damaged standby that cannot ask clears its damage, so that it gets the group and can test its port.

    For example, the provider's router dies. The owner r1 gets no replies and blames itself, so the group moves to r2.
    r2 gets none either. The group returns to r1, whose port is known to have worked. r2 is tried again after a backoff.
    """

    served_last: bool
    """Whether this member is the last owner to which the neighbors have replied. It then skips the backoff."""
    next_return_ms: int = 0
    """The earliest time at which it may skip the backoff again."""
    backoff: FailureBackoff = dataclasses.field(default_factory=FailureBackoff)
    due_ms: int | None = None
    """When this standby may be tried again; None unless it waits for that."""


class PortSurvey:
    """The requests on one interface, for as long as a member doubts it."""

    def __init__(self, report: PortReport, next_hops: tuple[bytes, ...], *, only_next_hops: bool, owns: bool) -> None:
        """`only_next_hops` is true on a provider's link, where no other host is asked."""
        self.damage = Damage.NONE
        """The result: NONE, PARTIAL or TOTAL."""

        # What the members state about this port.
        self._report = report
        self._of_peers: list[PortReport] = []
        self._leader: PortReport | None = None
        """The report of the peer that leads; None if this member leads, or nobody does."""

        # Which neighbors to ask.
        self._next_hops = next_hops
        self._only_next_hops = only_next_hops
        self._monitors: tuple[bytes, ...] = ()
        """The user's monitors on this link. A member that is alone has nothing to compare, and does not prefer them."""
        self._monitors_are_due = True
        self._proposed: tuple[bytes, ...] = ()
        """The hosts that this member suggests to the leader. An owner with a dead port may know of no living host, and
        would then keep the group."""
        self._tried: set[bytes] = set()
        """The neighbors that were named, and decided nothing."""

        # The evidence.
        self._replies: dict[bytes, Replies] = {}
        """The named neighbors, and how each has replied to this member."""
        self._rounds = _Rounds()
        self._damping = Damping(fall=CONFIRM_ROUNDS, rise=CONFIRM_ROUNDS)

        # What must be remembered when the group moves.
        self._trials = _Trials(served_last=owns)
        self._lost_many = False
        """Whether many frames were missing at any time. A new standby counts its losses from zero, so without this a
        move would look like a repair, and the group could move back."""
        self._has_followed = False
        """Whether another member has led this survey. If this one leads now, the group has moved."""
        self._after_move = FailureBackoff()
        """Runs after damage has cost this member the group. Until it ends, it does not blame itself as the owner."""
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
        if self._report.never_reached:  # the members have never reached each other here
            return False
        return self.doubt == Doubt.MANY or (self._lost_many and not self._report.leads)

    @property
    def has_had_reply(self) -> bool:
        """Whether any host has replied to this member during the survey."""
        return self._rounds.had_reply

    @property
    def is_connected(self) -> bool:
        """Whether a neighbor has replied in one of the last two rounds."""
        return any(_has_replied(replies, within=2) for replies in self._replies.values())

    @property
    def is_deaf(self) -> bool:
        """Whether neither a reply nor a request has arrived for several rounds."""
        return self._rounds.deaf >= CONFIRM_ROUNDS

    @property
    def is_pending(self) -> bool:
        """Whether it is too early to tell `is_deaf`. The first rounds may count requests from before the fault."""
        return not self.is_deaf and self._rounds.count < 2 * CONFIRM_ROUNDS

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
        is_new_owner = self._report.leads and self._has_followed
        if not is_new_owner or not self._replies or self.is_connected:
            return False
        return self._replies.keys().isdisjoint((*self._next_hops, *self._monitors))

    @property
    def _nobody_replies(self) -> bool:
        """Whether no named neighbor replies to any member, and others could be named."""
        if self._only_next_hops:
            return False
        theirs = [replies for replies in self._replies_to_peers if replies.address in self._replies]
        return not any(replies.replied for replies in (*self._replies.values(), *theirs))

    @property
    def _replies_to_peers(self) -> list[Replies]:
        return [replies for port in self._of_peers for replies in port.replies]

    @property
    def situation(self) -> object:
        """A summary that `Port` only compares with the previous one. While it stays the same, the rounds slow down."""
        of_members = []
        for port in (self.report, *self._of_peers):
            replying = {replies.address for replies in port.replies if _has_replied(replies, within=1)}
            of_members.append((replying, port.doubt, port.leads, set(port.proposed)))
        return self.damage, of_members

    def follow(
        self, mine: PortReport, of_peers: Mapping[MemberId, PortReport], now: int, *, me: MemberId, owns: bool
    ) -> None:
        """Apply this member's doubt and the peers' reports. Of several owners, the lowest id leads."""
        leaders = [member for member, port in of_peers.items() if port.leads and port.doubt != Doubt.ALONE]
        leads = owns and all(me < leader for leader in leaders)
        has_lost_group = self._report.leads and not owns
        if has_lost_group and self.damage and not self._only_next_hops:
            self._after_move.fail(now)

        self._report = mine._replace(leads=leads)
        self._of_peers = list(of_peers.values())
        self._leader = of_peers[min(leaders)] if leaders and not leads else None

        if not self.damage and self.doubt < Doubt.MANY:  # the members reach each other again, so it was a repair
            self._after_move.reset()
        if self.doubt == Doubt.MANY:
            self._lost_many = True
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
        if replied is None and not self._report.never_reached:
            replied = result.replied.get(owner)
        if replied is None:
            return None

        of_peers = [theirs for theirs in self._replies_to_peers if theirs.address == host]
        peer_loss = min((1 - theirs.share for theirs in of_peers if theirs.asked >= ENOUGH_REQUESTS), default=None)
        leads_on_uplink = self._report.leads and self._only_next_hops
        if peer_loss is None and of_peers and leads_on_uplink and not self._report.never_reached:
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
        self._rounds.record(result)
        self._monitors = () if self.doubt == Doubt.ALONE else result.monitors[:MONITORS_MAX]

        self._judge(now)

        self._proposed = (*result.asking, *result.active)[:NEIGHBORS] if self._nobody_replies else ()
        # An owner without a carrier states no report, so nobody leads.
        chooses = self._leader is None and (self._report.leads or self.doubt == Doubt.ALONE or not self._of_peers)
        if chooses:
            self._review_hosts(result)

    def _review_hosts(self, result: NeighborsReplied) -> None:
        """Replace the named neighbors if others are more trusted, or if these cannot decide."""
        are_new = any(0 < replies.asked <= ENOUGH_REQUESTS for replies in self._replies.values())
        not_asked = [host for host in result.active if host not in self._tried and host not in self._replies]
        if self._monitors and self._monitors_are_due:
            self._monitors_are_due = False
            self._tried.clear()
            self._name(self._monitors)
        elif self._needs_second_opinion and not_asked and len(self._tried) < TRIED_MAX:
            self._tried.update(self._replies)
            self._name(not_asked)
        elif (self._nobody_replies or self._monitors_disagree) and not are_new:
            if self._monitors_disagree:
                self._tried.update(self._monitors)
            self._choose(result)

    def _choose(self, result: NeighborsReplied) -> None:
        """Name other neighbors: monitors, or else those to which this kernel is sending, or else any others."""
        self._tried.update(self._replies)
        of_peers = [replies.address for replies in self._replies_to_peers]
        of_peers += [host for port in self._of_peers for host in port.proposed]
        others = (*result.asking, *of_peers, *self._next_hops, *result.idle, *result.monitors)
        for hosts in (self._monitors, result.active, others):
            untried = [host for host in hosts if host not in self._tried]
            if untried and len(self._tried) < TRIED_MAX:
                self._name(untried)
                return
        self._tried.clear()

    def _name(self, hosts: Iterable[bytes]) -> None:
        """Ask the first of these hosts from now on. One that is named already keeps its replies."""
        named = list(dict.fromkeys(hosts))[:NEIGHBORS]
        self._replies = {host: self._replies.get(host, Replies(host)) for host in named}

    def _judge(self, now: int) -> None:
        """Update `damage`."""
        is_worse = self._is_worse(now)
        if is_worse is None:
            self._damping.interrupt()
        else:
            self._damping.record(not is_worse, now)
        # A port that loses half of the replies also loses the members' frames. Otherwise it is chance, or an attack.
        is_confirmed = is_worse and self._damping.passes is False and self.doubt >= Doubt.MANY
        if is_worse is False and self._damping.passes:
            self._clear()
        elif self._report.leads and self._after_move.active(now):
            return  # damage has cost this member the group before, and the group has come back ([PORT-12])
        elif self.damage or is_confirmed:
            self.damage = Damage.TOTAL if self._rounds.silent >= DEAD_ROUNDS else Damage.PARTIAL

    def _clear(self) -> None:
        self._damping.assume()
        self.damage = Damage.NONE
        self._rounds.silent = 0
        self._trials.due_ms = None

    def _is_worse(self, now: int) -> bool | None:
        """Return whether this port is at fault, or None if the replies do not tell."""
        is_steady = any(map(_is_steady, self._replies.values()))
        if is_steady and self._report.leads:
            self._trials.served_last = True
        if self._monitors_disagree:
            return None

        # Compare with the best peer, if a neighbor replies steadily to any.
        ratios = [ratio for ratio in map(self._ratio, self._of_peers) if ratio is not None]
        if ratios:
            if min(ratios) >= RECOVERED_RATIO:
                return False
            if min(ratios) < WORSE_RATIO and not is_steady:
                return True
            return None

        # There is nothing to compare with.
        if is_steady:
            return False
        if self._rounds.silent >= DEAD_ROUNDS and any(map(self._gets_replies, self._of_peers)):
            return True  # a lossy port is better than a dead one
        if self._leader is not None and _cannot_ask(self.report):
            return self._infer(self._leader, now)
        if self._report.leads and any(map(_cannot_ask, self._of_peers)) and self._needs_trial():
            return True  # only a move can show whether that standby would get replies
        return None

    def _gets_replies(self, port: PortReport) -> bool:
        """Whether the neighbors that this member asks still reply to a peer, however rarely."""
        asked = {replies.address for replies in self._replies.values() if replies.asked >= ENOUGH_REQUESTS}
        return sum(theirs.replied.bit_count() for theirs in port.replies if theirs.address in asked) > 1

    def _needs_trial(self) -> bool:
        """Whether this owner lacks so many replies that a standby is worth a trial."""
        if self._only_next_hops:
            asked = [replies for replies in self._replies.values() if replies.asked]
            return bool(asked) and all(replies.fails for replies in asked)
        # Clients may be asleep. Then a trial would show nothing, and only cut the group's other networks off.
        has_lost_clients = self._rounds.had_traffic and not (self.has_had_reply or self._report.never_reached)
        is_wanted = has_lost_clients or any(port.proposed for port in self._of_peers)
        return self._rounds.silent >= DEAD_ROUNDS and is_wanted

    def _infer(self, owner: PortReport, now: int) -> bool | None:
        """Judge a standby that cannot ask. If the neighbors reach the owner and it does not, its port is at fault."""
        if any(map(_is_nearly_lossless, owner.replies)):
            self._trials.served_last = False
            self._trials.due_ms = None
            return not self._report.never_reached
        if not self.damage or any(replies.replied and not replies.fails for replies in owner.replies):
            return None
        if self._is_next_to_try(owner, now):
            self._clear()
        return None

    def _is_next_to_try(self, owner: PortReport, now: int) -> bool:
        """Whether this damaged standby should get the group, because the neighbors do not reply to the owner either."""
        has_asked = any(replies.asked > ENOUGH_REQUESTS for replies in owner.replies)
        has_no_reply = has_asked and not any(replies.replied for replies in owner.replies)
        if self._trials.served_last and has_no_reply and now >= self._trials.next_return_ms:
            self._trials.next_return_ms = now + BACKOFF_MS
            return True
        if self._trials.due_ms is None:
            self._trials.backoff.fail(now)
            self._trials.due_ms = self._trials.backoff.until_ms
        # On a LAN, a trial shows nothing unless this standby knows of a host that could reply.
        return now >= self._trials.due_ms and (self._only_next_hops or bool(self._proposed))

    def _ratio(self, port: PortReport) -> float | None:
        """Return this member's replies divided by a peer's; None unless a neighbor replies steadily to that peer."""
        pairs = [(self._replies[theirs.address], theirs) for theirs in port.replies if theirs.address in self._replies]
        pairs = [(mine, theirs) for mine, theirs in pairs if min(mine.asked, theirs.asked) >= ENOUGH_REQUESTS]
        if not any(_is_steady(theirs) for _, theirs in pairs):
            return None
        return sum(mine.share for mine, _ in pairs) / sum(theirs.share for _, theirs in pairs)


def _replying(port: PortReport) -> set[bytes]:
    """Return the named neighbors that have replied to any of a member's latest requests."""
    return {replies.address for replies in port.replies if replies.replied}


def _cannot_ask(port: PortReport) -> bool:
    """Whether a member lacks an address from which to ask one of the named neighbors."""
    return any(not replies.asked for replies in port.replies)


def _has_replied(replies: Replies, *, within: int) -> bool:
    """Whether a neighbor has replied to any of the last `within` requests. They are the lowest bits."""
    return replies.replied % (1 << within) != 0


def _is_nearly_lossless(replies: Replies) -> bool:
    """Whether an owner's replies are good enough to blame a standby. A few lucky ones of a lossy owner are not."""
    return _is_steady(replies) and replies.asked >= 2 * ENOUGH_REQUESTS and replies.missed <= 1


def _is_steady(replies: Replies) -> bool:
    """Whether a neighbor has replied to most requests, and has not just left."""
    return replies.asked >= ENOUGH_REQUESTS and replies.share >= STEADY_SHARE and _has_replied(replies, within=1)
