"""Hold back `force` commands until `HandoverPace` lets their cluster begin a handover.

A later command replaces one that still waits, for the groups that it concerns. For example, `force standby` for all
groups waits, and `force active` for one group follows. The first command then applies only to the other groups.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable
from typing import Generic, TypeVar

from vyos_agent.core.events import Forced
from vyos_agent.daemon.process.handover_pace import HandoverPace

C = TypeVar("C")
"""What identifies a cluster."""


class PacedCommands(Generic[C]):
    """The commands that wait, by cluster and group. The group None stands for all groups."""

    def __init__(self, pace: HandoverPace, apply: Callable[[C, Forced], None]) -> None:
        self._pace = pace
        self._apply = apply
        self._commands: dict[C, dict[str | None, Forced]] = {}

    def add(self, cluster: C, groups: Iterable[str], forced: Forced) -> None:
        """Let a command wait. `groups` are all groups of the cluster of which this node is a member."""
        earlier = {} if forced.group is None else self._commands.get(cluster, {})
        if None in earlier:
            earlier = {group: dataclasses.replace(earlier[None], group=group) for group in groups}
        self._commands[cluster] = earlier | {forced.group: forced}

    async def apply_all(self) -> None:
        """Apply the commands of one cluster after the other."""
        while self._commands:
            self.apply_now(next(iter(self._commands)))
            await self._pace.await_room()

    def apply_now(self, cluster: C) -> None:
        """Apply the commands of one cluster without waiting."""
        for forced in self._commands.pop(cluster).values():
            self._apply(cluster, forced)
