"""The facts about all groups that each heartbeat needs, computed once after a change instead of for every frame."""

from __future__ import annotations

import functools
from collections.abc import Sequence

from vyos_agent.core import leave
from vyos_agent.core.model import NEVER_MS
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.snapshot import GroupSnapshot
from vyos_api.states_and_reasons import State


class Summary:
    """Valid until a group changes. `Groups.summarize` then replaces it."""

    def __init__(self, pairs: Sequence[tuple[GroupMachine, GroupSnapshot]]) -> None:
        self._pairs = pairs
        self.renews = False
        """Whether this node renews any address."""
        self.owns_all = bool(pairs)
        """Whether this node is the owner of all its groups, and no handover has begun."""
        self.wants_answer = False
        self.fast_frames = False
        self.announce_ms = {NEVER_MS}
        """When announcements are due."""
        for machine, _ in pairs:
            self.renews = self.renews or bool(machine.renewed)
            self.owns_all &= machine.state is State.OWNER
            self.wants_answer |= machine.wants_answer
            self.fast_frames |= machine.fast_frames
            self.announce_ms.add(machine.announcements.due_ms)

    @functools.cached_property
    def releasable(self) -> leave.Releasable:
        """What the guardian may release."""
        return leave.releasable(self._pairs)
