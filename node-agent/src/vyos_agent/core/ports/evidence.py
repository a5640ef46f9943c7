"""What one member knows during the survey of a port: how the neighbors reply to it, and to its peers ([PORT-2]).

To find out whose port is broken, all members ask the same hosts on the link by ARP or neighbor discovery, once in each
*round*. One member, the *leader*, *names* these hosts. Each member states its replies in its frames, as a `PortReport`.

`PortSurvey` collects these facts for `NeighborChoice` and `PortJudge`. Hosts are packed IP addresses.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from vyos_agent.core.events import NeighborsReplied
from vyos_agent.core.model import PortReport, Replies

NEIGHBORS = 2
"""How many neighbors are asked. Together with a move's announcements, that stays below 15 ARP packets a second."""
ENOUGH_REQUESTS = 4
"""How many requests to a neighbor a comparison needs."""


@dataclasses.dataclass(slots=True)
class Rounds:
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
        """Count a round."""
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
class Evidence:
    """The facts of one survey."""

    mine: PortReport
    """This member's doubt, and whether it leads. `report` adds the replies."""
    next_hops: tuple[bytes, ...]
    only_next_hops: bool
    """Whether this is a provider's link, where no other host is asked."""
    of_peers: list[PortReport] = dataclasses.field(default_factory=list)
    leader: PortReport | None = None
    """The report of the peer that leads; None if this member leads, or nobody does."""
    monitors: tuple[bytes, ...] = ()
    """The user's monitors on this link. Empty if a member is alone, because there is nothing to compare."""
    proposed: tuple[bytes, ...] = ()
    """The hosts that this member suggests to the leader. An owner with a dead port may know of no living host, and
    would then keep the group."""
    replies: dict[bytes, Replies] = dataclasses.field(default_factory=dict)
    """The named neighbors, and how each has replied to this member."""
    rounds: Rounds = dataclasses.field(default_factory=Rounds)

    @property
    def report(self) -> PortReport:
        """What this member states in its frames."""
        return self.mine._replace(replies=tuple(self.replies.values()), proposed=self.proposed)

    @property
    def doubt(self) -> int:
        """The highest `Doubt` of any member."""
        return max(report.doubt for report in (self.mine, *self.of_peers))

    @property
    def is_connected(self) -> bool:
        """Whether a neighbor has replied in one of the last two rounds."""
        return any(has_replied(replies, within=2) for replies in self.replies.values())

    @property
    def monitors_disagree(self) -> bool:
        """Whether this member and another one each reach a monitor that the other does not."""
        mine = _replying(self.report).intersection(self.monitors)
        of_peers = (_replying(report).intersection(self.monitors) for report in self.of_peers)
        return any(mine - theirs and theirs - mine for theirs in of_peers)

    @property
    def replies_to_peers(self) -> list[Replies]:
        """How each neighbor has replied to each peer."""
        return [replies for report in self.of_peers for replies in report.replies]

    def name_hosts(self, hosts: Iterable[bytes]) -> None:
        """Ask the first of these hosts from now on. One that is named already keeps its replies."""
        named = list(dict.fromkeys(hosts))[:NEIGHBORS]
        self.replies = {host: self.replies.get(host, Replies(host)) for host in named}


def has_replied(replies: Replies, *, within: int) -> bool:
    """Whether a neighbor has replied to any of the last `within` requests. They are the lowest bits."""
    return replies.replied % (1 << within) != 0


def _replying(report: PortReport) -> set[bytes]:
    """Return the named neighbors that have replied to any of a member's latest requests."""
    return {replies.address for replies in report.replies if replies.replied}
