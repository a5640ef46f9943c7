"""`force --override`: the administrator keeps a group on a member that the ranking would not choose ([MOVE-14]).

The command accepts the faults that the member has at that moment, and whatever we infer about its ports later. It says
nothing about faults that the administrator could not know, so a new one ends the override, and the ranking applies
again. For example, r2 gets the group while its check `web` fails. That check may go on failing. But if it passes and
then fails again, or if r2 loses a carrier, the override ends.
"""

from __future__ import annotations

from collections.abc import Iterable

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_api.agent.node_config import Group


class Override:
    """One override. It belongs to one ownership, and so ends when the group leaves this member or its daemon ends."""

    def __init__(self) -> None:
        self._accepted: set[str] | None = None
        """The faults that have lasted since the command; None before the first review."""

    def review(self, group: Group, snap: GroupSnapshot, failed_forwarding: Iterable[str]) -> bool:
        """Compare this owner's faults with the accepted ones. Returns whether the override is still in force."""
        faults = {f"check {name}" for name in snap.failed_checks.union(failed_forwarding)}
        faults |= {f"carrier {interface}" for interface in snap.down}
        if snap.node.config.standby:
            faults.add("cordon")
        if not snap.node.cut_off.ceded.isdisjoint(group.addresses):
            faults.add("taken over")  # to the peers, an owner that is cut off is dead
        is_in_force = self._accepted is None or faults <= self._accepted
        self._accepted = faults
        return is_in_force
