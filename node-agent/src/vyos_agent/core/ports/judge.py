"""Decide from the neighbors' replies whether this member's own port is damaged ([PORT-3], [PORT-6]).

While the members miss each other on a port, they all ask the same hosts there by ARP or neighbor discovery, once in
each *round*. The owner *leads*, which means that it chooses the hosts. A member with a damaged port ranks lower in the
election, so an owner that blames itself gives the group away.

Each round yields one `_Finding`, and three equal ones in a row set or clear the damage. There are three cases:

* Normally, this member compares its replies with those of its peers (`_compare`).
* It is a standby that *cannot ask*, because it has no address on the link, as on an uplink with one public address.
  If the hosts reply to the owner, the fault must be the standby's (`_infer`).
* It is the owner beside such a standby, and gets no replies. Only a move can show whether the standby would do better,
  so the owner blames itself. That is a *port test* (`_needs_port_test`). `_PortTests` limits its repeats.

Where a move is cheap (`quick_moves`), the owner does not wait for three findings if its evidence is plain.

`PortSurvey` calls `update` after each round, and `review_quickly` also when a peer's report arrives.
"""

from __future__ import annotations

import dataclasses
import enum

from vyos_agent.core.backoff import BACKOFF_MS, FailureBackoff
from vyos_agent.core.election.damping import Damping
from vyos_agent.core.model import Damage, Doubt, PortReport, Replies
from vyos_agent.core.ports.evidence import ENOUGH_REQUESTS, Evidence, has_replied

CONFIRM_ROUNDS = 3
"""For how many rounds in a row a port must be worse to be damaged, and good again to recover."""
SILENT_REQUESTS = 3
"""How many requests without any reply show a silent port. They span a second, in which even a slow next hop replies."""
LOSSY_MISSED = 5
LOSSY_SHARE = 1 / 3
"""These show a lossy one. A next hop that replies once a second has a share of 1/2. At 10 % loss, the chance is 1 in
5,000 for each survey."""
DEAD_ROUNDS = 16
"""After this many rounds without any reply, a damaged port is dead."""
WORSE_RATIO = 1 / 2
"""A port is worse if it gets less than this share of another member's replies."""
RECOVERED_RATIO = 3 / 4
"""From this share on it is good again. In between, nothing changes, so that a lossy port does not flap."""
STEADY_SHARE = 3 / 4
"""A neighbor that replies to this share of a member's requests is reliable enough for a comparison."""


class _Finding(enum.Enum):
    """What one round says about this member's port."""

    GOOD = enum.auto()
    WORSE = enum.auto()
    UNCLEAR = enum.auto()


@dataclasses.dataclass(slots=True)
class _PortTests:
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


class PortJudge:
    """Turns the `Evidence` of one survey into a `Damage`."""

    def __init__(self, evidence: Evidence, *, owns: bool) -> None:
        self.damage = Damage.NONE
        """The result: NONE, PARTIAL or TOTAL."""
        self._evidence = evidence
        self._damping = Damping(fall=CONFIRM_ROUNDS, rise=CONFIRM_ROUNDS)
        """Its `passes` is False after enough WORSE findings, True after enough GOOD ones, and None before either."""
        self._port_tests = _PortTests(served_last=owns)
        self._is_first_owner = owns
        """Whether this member has had the group since the survey began."""
        self._after_move = FailureBackoff()
        """Runs after damage has cost this member the group. Until it ends, it does not blame itself as the owner.
        Otherwise, a fault that seems to follow the group would move it back and forth ([PORT-12])."""

    def track_moves(self, now: int, *, has_lost_group: bool) -> None:
        """Begin the backoff if damage has cost this member the group, and end it after a repair."""
        if has_lost_group:
            self._is_first_owner = False
        if has_lost_group and self.damage and not self._evidence.only_next_hops:
            self._after_move.fail(now)
        if not self.damage and self._evidence.doubt < Doubt.MANY:  # the members reach each other again
            self._after_move.reset()

    def update(self, now: int) -> None:
        """Update `damage` after a round."""
        evidence = self._evidence
        if evidence.mine.leads and self._has_steady_neighbor():
            self._port_tests.served_last = True

        finding = self._compare()
        if finding is None:
            if evidence.leader is not None and _cannot_ask(evidence.report):
                finding = self._infer(evidence.leader)
                self._await_port_test(evidence.leader, now)
            elif self._needs_port_test():
                finding = _Finding.WORSE
            else:
                finding = _Finding.UNCLEAR
        self._apply(finding, now)

    def review_quickly(self, now: int, *, may_test: bool) -> None:
        """Blame the owner's port without confirming rounds, if the evidence is plain ([PORT-15]).

        `may_test` is whether a port test, which is in vain if the fault is the provider's, would break no connection.
        """
        evidence = self._evidence
        if self.damage or not (self._is_first_owner and evidence.mine.leads and evidence.doubt == Doubt.MANY):
            return
        fails = bool(evidence.replies) and all(map(_fails_plainly, evidence.replies.values()))
        if fails and self._has_better_standby(may_test=may_test):
            self._damping.fail(now)
            self.damage = Damage.PARTIAL

    def _apply(self, finding: _Finding, now: int) -> None:
        """Count a finding, and set or clear the damage if enough rounds agree."""
        if finding is _Finding.UNCLEAR:
            self._damping.interrupt()
        else:
            self._damping.record(finding is _Finding.GOOD, now)

        if finding is _Finding.GOOD and self._damping.passes:
            self._clear()
            return
        if self._evidence.mine.leads and self._after_move.is_active(now):
            return

        stays_worse = finding is _Finding.WORSE and self._damping.passes is False
        # A port that loses half of the replies also loses the members' frames. Otherwise it is chance, or an attack.
        if self.damage or (stays_worse and self._evidence.doubt >= Doubt.MANY):
            self.damage = Damage.TOTAL if self._evidence.rounds.silent >= DEAD_ROUNDS else Damage.PARTIAL

    def _clear(self) -> None:
        self._damping.assume()
        self.damage = Damage.NONE
        self._evidence.rounds.silent = 0
        self._port_tests.due_ms = None

    # -- the normal case

    def _compare(self) -> _Finding | None:
        """Judge by the replies to this member. Returns None if they are poor, but no peer's can serve as a measure."""
        if self._evidence.monitors_disagree:  # each member reaches a monitor that the other does not
            return _Finding.UNCLEAR

        ratios = [ratio for ratio in map(self._ratio, self._evidence.of_peers) if ratio is not None]
        if ratios:
            to_best_peer = min(ratios)
            if to_best_peer >= RECOVERED_RATIO:
                return _Finding.GOOD
            if to_best_peer < WORSE_RATIO and not self._has_steady_neighbor():
                return _Finding.WORSE
            return _Finding.UNCLEAR

        if self._has_steady_neighbor():
            return _Finding.GOOD
        if self._evidence.rounds.silent >= DEAD_ROUNDS and any(map(self._gets_replies, self._evidence.of_peers)):
            return _Finding.WORSE  # the peer's lossy port is better than this dead one
        return None

    def _has_steady_neighbor(self) -> bool:
        return any(map(_is_steady, self._evidence.replies.values()))

    def _ratio(self, report: PortReport) -> float | None:
        """Return this member's replies divided by a peer's; None unless a neighbor replies steadily to that peer."""
        named = self._evidence.replies
        pairs = [(named[theirs.address], theirs) for theirs in report.replies if theirs.address in named]
        pairs = [(mine, theirs) for mine, theirs in pairs if min(mine.asked, theirs.asked) >= ENOUGH_REQUESTS]
        if not any(_is_steady(theirs) for _, theirs in pairs):
            return None
        return sum(mine.share for mine, _ in pairs) / sum(theirs.share for _, theirs in pairs)

    def _gets_replies(self, report: PortReport) -> bool:
        """Whether the neighbors that this member asks still reply to a peer, however rarely."""
        asked = {replies.address for replies in self._evidence.replies.values() if replies.asked >= ENOUGH_REQUESTS}
        return sum(theirs.replied.bit_count() for theirs in report.replies if theirs.address in asked) > 1

    # -- a standby that cannot ask

    def _infer(self, owner: PortReport) -> _Finding:
        """Judge by the replies to the owner. If the neighbors reach it and this standby does not, the fault is here."""
        if not any(map(_is_nearly_lossless, owner.replies)):
            return _Finding.UNCLEAR
        if self._evidence.mine.never_reached:  # a provider's switch may keep the members apart on purpose
            return _Finding.GOOD
        return _Finding.WORSE

    def _await_port_test(self, owner: PortReport, now: int) -> None:
        """Clear the damage if the owner's port seems no better, and it is this standby's turn."""
        if any(map(_is_nearly_lossless, owner.replies)):
            self._port_tests.served_last = False
            self._port_tests.due_ms = None
            return
        owner_gets_replies = any(replies.replied and not replies.fails for replies in owner.replies)
        if owner_gets_replies or not self.damage:
            return

        has_asked = any(replies.asked > ENOUGH_REQUESTS for replies in owner.replies)
        has_no_reply = has_asked and not any(replies.replied for replies in owner.replies)
        if self._port_tests.served_last and has_no_reply and now >= self._port_tests.next_return_ms:
            self._port_tests.next_return_ms = now + BACKOFF_MS
            self._clear()
            return

        if self._port_tests.due_ms is None:
            self._port_tests.backoff.fail(now)
            self._port_tests.due_ms = self._port_tests.backoff.until_ms
        # On a LAN, a port test shows nothing unless this standby knows of a host that could reply.
        if now >= self._port_tests.due_ms and (self._evidence.only_next_hops or self._evidence.proposed):
            self._clear()

    # -- the owner beside such a standby

    def _needs_port_test(self) -> bool:
        """Whether this owner lacks so many replies that a standby is worth a port test."""
        evidence = self._evidence
        if not evidence.mine.leads or not any(map(_cannot_ask, evidence.of_peers)):
            return False
        if evidence.only_next_hops:
            asked = [replies for replies in evidence.replies.values() if replies.asked]
            return bool(asked) and all(replies.fails for replies in asked)
        # Clients may be asleep. Then a port test would show nothing, and only cut the group's other networks off.
        has_lost_clients = evidence.rounds.had_traffic and not (
            evidence.rounds.had_reply or evidence.mine.never_reached
        )
        is_wanted = has_lost_clients or any(report.proposed for report in evidence.of_peers)
        return evidence.rounds.silent >= DEAD_ROUNDS and is_wanted

    # -- the quick verdict

    def _has_better_standby(self, *, may_test: bool) -> bool:
        """Whether a named neighbor has replied to all requests of a standby, or only a port test can tell."""
        evidence = self._evidence
        of_peers = (theirs for theirs in evidence.replies_to_peers if theirs.address in evidence.replies)
        if any(theirs.asked >= SILENT_REQUESTS - 1 and not theirs.missed for theirs in of_peers):  # it begins later
            return True
        # Where the members have never reached each other, the standby's doubt says nothing.
        standbys = (report for report in evidence.of_peers if not report.never_reached)
        return may_test and evidence.only_next_hops and any(map(_cannot_ask, standbys))


def _fails_plainly(replies: Replies) -> bool:
    """Whether a neighbor has replied to none of several requests or to few of more, and not to the latest."""
    if not replies.replied:
        return replies.asked >= SILENT_REQUESTS
    return replies.missed >= LOSSY_MISSED and replies.share <= LOSSY_SHARE and not has_replied(replies, within=1)


def _cannot_ask(report: PortReport) -> bool:
    """Whether a member lacks an address from which to ask one of the named neighbors."""
    return any(not replies.asked for replies in report.replies)


def _is_nearly_lossless(replies: Replies) -> bool:
    """Whether an owner's replies are good enough to blame a standby. A few lucky ones of a lossy owner are not."""
    return _is_steady(replies) and replies.asked >= 2 * ENOUGH_REQUESTS and replies.missed <= 1


def _is_steady(replies: Replies) -> bool:
    """Whether a neighbor has replied to most requests, and has not just left."""
    return replies.asked >= ENOUGH_REQUESTS and replies.share >= STEADY_SHARE and has_replied(replies, within=1)
