"""Report the machines that take part in this cluster although its configuration does not name them.

Their claims count for ownership (docs/protocol.md [LIFE-6]), which keeps an address on one machine while members are
added or removed. If a second pair has the same cluster name and secret, that rule lets one machine own the groups of
both pairs, and only its own addresses are served. The heartbeats look the same in both cases.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.telemetry import heartbeat_advice
from vyos_api.problem_kinds import UNKNOWN_SENDER, FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem

GRACE_S = 120
"""How long such a sender is not reported. An administrator has this long to edit the files of all members."""
LISTED_MAX = 2
"""How many senders the message lists: enough for another pair."""


class UnknownSenderComponent(Component):
    """Times each living sender from when it is first unnamed. A removed member has been alive for much longer."""

    def __init__(self, member: LocalMember) -> None:
        self._member = member
        self._timers: dict[str, asyncio.TimerHandle] = {}
        """One for each sender, by its placeholder name. The core's table of peers limits their number."""
        self._overdue: set[str] = set()

    def observe(self, notice: Notice) -> None:
        if notice is not Change.REPORT:
            return
        senders = self._member.node.members.unknown_senders().keys()
        for sender in senders - self._timers.keys():
            self._timers[sender] = asyncio.get_running_loop().call_later(GRACE_S, self._end_grace, sender)
        for sender in self._timers.keys() - senders:
            self._timers.pop(sender).cancel()
            self._overdue.discard(sender)

    def problems(self) -> Iterator[Problem]:
        if self._member.desired.from_file:
            yield from self._report(FailoverEffect.RISKS_OUTAGE)

    def notices(self) -> Iterator[Problem]:
        """Yield the report under the operator, where a removed member stays until it reaches the API server again."""
        if not self._member.desired.from_file:
            yield from self._report(FailoverEffect.NONE)

    async def close(self, *, keep: bool) -> None:
        for timer in self._timers.values():
            timer.cancel()

    def _end_grace(self, sender: str) -> None:
        self._overdue.add(sender)
        self._member.problems_changed()

    def _report(self, effect: FailoverEffect) -> Iterator[Problem]:
        senders = self._member.node.members.unknown_senders()
        addresses = sorted(address for sender, address in senders.items() if sender in self._overdue)
        if not addresses:
            return
        listed = ", ".join(addresses[:LISTED_MAX])
        if len(addresses) > LISTED_MAX:
            listed += f" and {len(addresses) - LISTED_MAX} more"
        config = self._member.desired.config
        yield Problem(
            kind=ProblemKind.CONFIGURATION,
            name="",
            state=UNKNOWN_SENDER,
            effect=effect,
            fact=f"{config.node} receives heartbeats from {listed}, which its configuration does not name",
            advice=heartbeat_advice.for_unknown_sender(config),
            cause=listed,
        )
