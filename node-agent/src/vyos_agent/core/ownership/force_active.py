"""A user's `force active` on a member that does not own the group. The member then asks the owner for it ([MOVE-6])."""

from __future__ import annotations

from vyos_agent.core.events import Forced
from vyos_api.states import Force


class ForceActive:
    """The pending `force active` of one group, if there is one."""

    def __init__(self) -> None:
        self.until_ms: int | None = None
        """Until when this member asks the owner for the group; None if it does not ask."""
        self.command = Forced(Force.ACTIVE)
        """The latest command, with its options."""

    @property
    def wants_override(self) -> bool:
        """Whether `force active --override` is waiting for the group."""
        return self.until_ms is not None and self.command.override

    def begin(self, command: Forced, until_ms: int) -> None:
        """Begin to ask for the group."""
        self.command = command
        self.until_ms = until_ms

    def end(self) -> None:
        """Stop asking, because the request was granted, has failed, or was replaced."""
        self.until_ms = None
