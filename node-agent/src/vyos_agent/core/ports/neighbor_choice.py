"""Choose the two neighbors that all members ask during the survey of a port ([PORT-2]).

The members compare how these hosts reply, to find out whose port is broken. But hosts sleep, leave or lie, and a
hostile client could invent some to draw the group to its side of a split LAN. So an owner *leads*: it *names* the hosts
in its frames, and the standbys follow. It begins with the next hops, and replaces them in this order of trust:

1. The user's monitors, which are named as soon as they are known.
2. The hosts to which the owner's kernel is sending (`active`).
3. Any others: those that have just asked for a shared address (`asking`), that a standby proposes, or that are `idle`.

It moves on when the named hosts decide nothing, usually because they reply to no member. `PortSurvey` calls `review`
after each round of requests. Hosts are packed IP addresses.
"""

from __future__ import annotations

from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.model import Doubt, PortReport
from vyos_agent.core.ports.evidence import ENOUGH_REQUESTS, NEIGHBORS, Evidence

TRIED_MAX = 256
"""After this many neighbors, the search begins again. That bounds the memory."""


class NeighborChoice:
    """Names and proposes the hosts in the `Evidence` of one survey."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self._monitors_are_due = True
        self._tried: set[bytes] = set()
        """The neighbors that were named, and decided nothing."""
        self._has_followed = False
        """Whether another member has led this survey. If this one leads now, the group has moved."""
        evidence.name_hosts(evidence.next_hops)

    @property
    def searches(self) -> bool:
        """Whether the named neighbors may have to be replaced."""
        return self._nobody_replies or self._evidence.monitors_disagree or self._needs_second_opinion

    def follow(self, leader: PortReport) -> None:
        """Ask the hosts that another member has named."""
        self._has_followed = True
        self._tried.clear()
        self._evidence.name_hosts(replies.address for replies in leader.replies)

    def ask_monitors_again(self) -> None:
        """Let the monitors replace the hosts that we picked, because their replies may have changed."""
        self._monitors_are_due = True

    def drop_members(self, result: NeighborsReplied) -> None:
        """Stop asking hosts that turn out to be members. One cannot reply to itself, so its port would seem damaged."""
        members = set(result.members).difference(self._evidence.next_hops)
        self._tried |= members
        self._evidence.name_hosts(host for host in self._evidence.replies if host not in members)

    def review(self, result: NeighborsReplied) -> None:
        """Propose other hosts if the named ones are silent, and replace them if that is up to this member."""
        evidence = self._evidence
        evidence.proposed = (*result.asking, *result.active)[:NEIGHBORS] if self._nobody_replies else ()
        if evidence.leader is not None:
            return
        # A standby chooses if it has nobody to follow. For example, an owner without a carrier states no report.
        if evidence.mine.leads or evidence.doubt == Doubt.ALONE or not evidence.of_peers:
            self._replace_hosts(result)

    def _replace_hosts(self, result: NeighborsReplied) -> None:
        """Replace the named neighbors if others are more trusted, or if these cannot decide."""
        is_too_early = any(0 < replies.asked <= ENOUGH_REQUESTS for replies in self._evidence.replies.values())
        not_asked = [host for host in result.active if host not in self._tried and host not in self._evidence.replies]
        if self._evidence.monitors and self._monitors_are_due:
            self._monitors_are_due = False
            self._tried.clear()
            self._evidence.name_hosts(self._evidence.monitors)
        elif self._needs_second_opinion and not_asked and len(self._tried) < TRIED_MAX:
            self._tried.update(self._evidence.replies)
            self._evidence.name_hosts(not_asked)
        elif (self._nobody_replies or self._evidence.monitors_disagree) and not is_too_early:
            if self._evidence.monitors_disagree:
                self._tried.update(self._evidence.monitors)
            self._name_untried(result)

    def _name_untried(self, result: NeighborsReplied) -> None:
        """Name other neighbors: monitors, or else those to which this kernel is sending, or else any others."""
        self._tried.update(self._evidence.replies)
        of_peers = [replies.address for replies in self._evidence.replies_to_peers]
        of_peers += [host for report in self._evidence.of_peers for host in report.proposed]
        others = (*result.asking, *of_peers, *self._evidence.next_hops, *result.idle, *result.monitors)
        for hosts in (self._evidence.monitors, result.active, others):
            untried = [host for host in hosts if host not in self._tried]
            if untried and len(self._tried) < TRIED_MAX:
                self._evidence.name_hosts(untried)
                return
        self._tried.clear()

    @property
    def _needs_second_opinion(self) -> bool:
        """Whether the group has moved here during this doubt, and now hosts that we picked ignore this owner.

        A host could always ignore the current owner, and so move the group back and forth. A new owner therefore asks
        each host that it serves before it takes the blame. The first owner does not, because its clients are waiting.
        """
        is_new_owner = self._evidence.mine.leads and self._has_followed
        if not is_new_owner or not self._evidence.replies or self._evidence.is_connected:
            return False
        return self._evidence.replies.keys().isdisjoint((*self._evidence.next_hops, *self._evidence.monitors))

    @property
    def _nobody_replies(self) -> bool:
        """Whether no named neighbor replies to any member, and others could be named."""
        if self._evidence.only_next_hops:
            return False
        theirs = [replies for replies in self._evidence.replies_to_peers if replies.address in self._evidence.replies]
        return not any(replies.replied for replies in (*self._evidence.replies.values(), *theirs))
