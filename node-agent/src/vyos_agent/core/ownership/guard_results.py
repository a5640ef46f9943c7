"""What the `guards` have concluded about one group, apart from its state."""

from __future__ import annotations

import dataclasses

from vyos_agent.core.effects import Offer
from vyos_agent.core.ownership import handover
from vyos_agent.core.ownership.waits import NoClaim, NoMove


@dataclasses.dataclass(slots=True)
class GuardResults:
    """The results of the last decision. The `guards` assign them, and all other modules only read them."""

    signal: handover.HandoverSignal = handover.SILENT
    """What this member's frame says about a handover."""
    offer: Offer | None = None
    """The offered handover for which this member is preparing or has prepared."""
    wait: NoClaim | NoMove | None = None
    """Why the last decision has left the group without an owner, or on this owner despite a fault."""
    lacks_quorum: bool = False
    """Whether this member would claim the group now if a quorum could support it."""

    def end_votes(self) -> None:
        """Stop waiting for a quorum, because the members no longer vote."""
        self.lacks_quorum = False
