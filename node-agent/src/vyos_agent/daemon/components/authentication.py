"""Report frames that fail authentication while a peer is missing. The usual cause is another pre-shared secret.

Anybody can send such frames, so they mean nothing while all peers are heard.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from vyos_agent.core.model import Drop
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import AWAY
from vyos_api.status.problems import Problem


class AuthenticationComponent(Component):
    """Counts the rejected frames once in each dead interval, for as long as a peer is missing."""

    def __init__(self, member: LocalMember) -> None:
        self._member = member
        self._timer: asyncio.TimerHandle | None = None
        self._is_failing = False

    def observe(self, notice: Notice) -> None:
        if notice is Change.REPORT and self._timer is None:
            self._count_later()

    def problems(self) -> Iterator[Problem]:
        if self._is_failing and (missing := self._missing()):
            suspects = missing[0] if len(missing) == 1 else "the missing members"
            invisible = self._member.desired.invisible_in_secret
            secret = f"pre-shared secret, which {invisible}," if invisible else "pre-shared secret"
            yield Problem(
                kind=ProblemKind.AUTHENTICATION,
                name="",
                state="Failed",
                reason=DegradedReason.PEER_UNHEARD,
                effect=FailoverEffect.NONE,
                fact=f"{self._member.desired.core.me} receives heartbeats that fail authentication",
                advice=f"compare its {secret} with that of {suspects}",
            )

    async def close(self, *, keep: bool) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _missing(self) -> list[str]:
        return [peer.name for peer in self._member.node.peers() if peer.state in AWAY]

    def _rejected(self) -> int:
        drops = self._member.node.drops
        return drops[Drop.BAD_TAG] + drops[Drop.UNKNOWN_KEY]

    def _count_later(self) -> None:
        if self._missing():
            wait_s = self._member.desired.core.dead_ms / 1000
            self._timer = asyncio.get_running_loop().call_later(wait_s, self._count, self._rejected())

    def _count(self, rejected_before: int) -> None:
        self._timer = None
        is_failing = self._rejected() > rejected_before and bool(self._missing())
        if is_failing != self._is_failing:
            self._is_failing = is_failing
            self._member.problems_changed()
        self._count_later()
