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

If the neighbors reply to both members or to neither, the comparison blames nobody.

`PortSurvey` collects the `Evidence`. From that, `NeighborChoice` decides whom to ask, and `PortJudge` whether the port
is damaged. A member's `Doubt` says how many frames it misses on the port: NONE, SOME or MANY, or ALONE if it hears no
member on any link.

`Port` creates a survey when a doubt begins, and drops it, with its damage, when the doubt ends. It calls `follow` with
the peers' reports, and `record` after each round. Hosts are packed IP addresses.
"""

from __future__ import annotations

from collections.abc import Mapping

from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.model import Damage, Doubt, MemberId, PortReport
from vyos_agent.core.ports.evidence import ENOUGH_REQUESTS, NEIGHBORS, Evidence, has_replied
from vyos_agent.core.ports.history import Sample
from vyos_agent.core.ports.judge import CONFIRM_ROUNDS, STEADY_SHARE, PortJudge
from vyos_agent.core.ports.neighbor_choice import NeighborChoice

MONITORS_MAX = 2 * NEIGHBORS
"""How many monitors are tried. If they are all down, each pair delays the result by 2.5 s."""


class PortSurvey:
    """The requests on one interface, for as long as a member doubts it."""

    def __init__(self, report: PortReport, next_hops: tuple[bytes, ...], *, only_next_hops: bool, owns: bool) -> None:
        """`only_next_hops` is true on a provider's link, where no other host is asked."""
        self._evidence = Evidence(report, next_hops, only_next_hops)
        self._choice = NeighborChoice(self._evidence)
        self._judge = PortJudge(self._evidence, owns=owns)
        self._lost_many = False
        """Whether many frames were missing at any time. A new standby counts its losses from zero, so without this a
        move would look like a repair, and the group could move back."""

    def follow(
        self, mine: PortReport, of_peers: Mapping[MemberId, PortReport], now: int, *, me: MemberId, owns: bool
    ) -> None:
        """Apply this member's doubt and the peers' reports. Of several owners, the lowest id leads."""
        evidence = self._evidence
        leaders = [member for member, report in of_peers.items() if report.leads and report.doubt != Doubt.ALONE]
        leads = owns and all(me < leader for leader in leaders)
        has_lost_group = evidence.mine.leads and not owns

        evidence.mine = mine._replace(leads=leads)
        evidence.of_peers = list(of_peers.values())
        evidence.leader = of_peers[min(leaders)] if leaders and not leads else None

        self._judge.track_moves(now, has_lost_group=has_lost_group)
        if evidence.doubt == Doubt.MANY:
            self._lost_many = True
        if evidence.leader is not None:
            self._choice.follow(evidence.leader)

    def record(self, result: NeighborsReplied, now: int) -> None:
        """Apply the result of a round."""
        evidence = self._evidence
        for host in evidence.replies.keys() & result.replied.keys():
            evidence.replies[host] = evidence.replies[host].after(result.replied[host])
        if evidence.leader is None:
            self._choice.drop_members(result)
        evidence.rounds.record(result)
        evidence.monitors = () if evidence.doubt == Doubt.ALONE else result.monitors[:MONITORS_MAX]

        self._judge.update(now)
        self._choice.review(result)

    def review_quickly(self, now: int, *, may_test: bool) -> None:
        """Blame this owner's port now if the evidence is plain. Call it only while a move is cheap."""
        self._judge.review_quickly(now, may_test=may_test)

    def ask_monitors_again(self) -> None:
        """Let the monitors replace the hosts that we picked, because their replies may have changed."""
        self._choice.ask_monitors_again()

    # -- queries, which change nothing

    @property
    def damage(self) -> Damage:
        """The result: NONE, PARTIAL or TOTAL."""
        return self._judge.damage

    @property
    def report(self) -> PortReport:
        """What this member states in its frames."""
        return self._evidence.report

    @property
    def hosts(self) -> tuple[bytes, ...]:
        """The neighbors to ask."""
        return tuple(self._evidence.replies)

    @property
    def searches(self) -> bool:
        """Whether the named neighbors may have to be replaced."""
        return self._choice.searches

    @property
    def loses_many(self) -> bool:
        """Whether the members lose many frames. A standby remembers that, because a move hides it at first."""
        if self._evidence.mine.never_reached:  # the members have never reached each other here
            return False
        return self._evidence.doubt == Doubt.MANY or (self._lost_many and not self._evidence.mine.leads)

    @property
    def has_had_reply(self) -> bool:
        """Whether any host has replied to this member during the survey."""
        return self._evidence.rounds.had_reply

    @property
    def is_connected(self) -> bool:
        """Whether a neighbor has replied in one of the last two rounds."""
        return self._evidence.is_connected

    @property
    def reliable_neighbors(self) -> tuple[bytes, ...]:
        """The neighbors that have replied to most requests, even if there was only one, and to one of the last two."""
        return tuple(
            neighbor
            for neighbor, replies in self._evidence.replies.items()
            if has_replied(replies, within=2) and replies.share >= STEADY_SHARE
        )

    @property
    def is_deaf(self) -> bool:
        """Whether neither a reply nor a request has arrived for several rounds."""
        return self._evidence.rounds.deaf >= CONFIRM_ROUNDS

    @property
    def is_pending(self) -> bool:
        """Whether it is too early to tell `is_deaf`. The first rounds may count requests from before the fault."""
        return not self.is_deaf and self._evidence.rounds.count < 2 * CONFIRM_ROUNDS

    @property
    def leader_fails(self) -> bool:
        """Whether another member leads, and all neighbors that it asks fail to reply to it."""
        leader = self._evidence.leader
        asked = [replies for replies in leader.replies if replies.asked] if leader else []
        return bool(asked) and all(replies.fails for replies in asked)

    @property
    def situation(self) -> object:
        """A summary that `Port` only compares with the previous one. While it stays the same, the rounds slow down."""
        of_members = []
        for report in (self._evidence.report, *self._evidence.of_peers):
            replying = {replies.address for replies in report.replies if has_replied(replies, within=1)}
            of_members.append((replying, report.doubt, report.leads, set(report.proposed)))
        return self.damage, of_members

    def sample(self, result: NeighborsReplied, owner_address: bytes) -> Sample | None:
        """Return what a round adds to the port's history, if anything. Call it before `record`.

        `owner_address` is the shared address for which this standby has asked, or b"". If it cannot ask the neighbors,
        the owner's reply counts instead.
        """
        if not self._evidence.replies:
            return None
        # Only the best host counts, because another one may have left.
        host = max(self._evidence.replies.values(), key=lambda replies: replies.replied.bit_count()).address
        replied = result.replied.get(host)
        if replied is None and not self._evidence.mine.never_reached:
            replied = result.replied.get(owner_address)
        if replied is None:
            return None

        of_peers = [theirs for theirs in self._evidence.replies_to_peers if theirs.address == host]
        peer_loss = min((1 - theirs.share for theirs in of_peers if theirs.asked >= ENOUGH_REQUESTS), default=None)
        leads_on_uplink = self._evidence.mine.leads and self._evidence.only_next_hops
        if peer_loss is None and of_peers and leads_on_uplink and not self._evidence.mine.never_reached:
            # The standbys cannot ask. If they reach this owner, the reply was lost beyond its port, for them too.
            is_lost_beyond = not replied and any(report.doubt == Doubt.NONE for report in self._evidence.of_peers)
            peer_loss = 1.0 if is_lost_beyond else 0.0
        return Sample(missed=not replied, peer_loss=peer_loss)
