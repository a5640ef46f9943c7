"""The states of a group on this node, each with the data that exists only in that state.

    Listening -> Standby             all members were heard, or the initial dead interval is over; no address is left
    Listening -> Owner               addresses of a previous incarnation are alive, and all peers acknowledge this one
    Standby   -> Owner               no living owner and it is this candidate's turn; or the target of a handover
    Standby   -> Listening           this process has stalled
    Owner     -> Asking              there is a reason to move the group, and a target
    Asking    -> Giving, Owner       the target is ready; or it declined, did not reply, or the reason is gone
    Giving    -> Yielding, Owner     the target owns the group; or it did not take it
    Owner, Asking, Giving -> Suspended    this process has stalled; back to Owner when the peers acknowledge it again
    Owner, Asking, Giving, Suspended -> Yielding    a stronger claim, a lost link, a rejected address, or no target
    Yielding  -> Standby             the kernel no longer holds any of the group's addresses

The table with all conditions is in docs/protocol.md, section 8.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from vyos_agent.core.addresses.lease import Adoption
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.ownership.handover import AcceptedHandover, PlannedMove
from vyos_agent.core.ownership.override import Override
from vyos_agent.core.ownership.owner_probe import OwnerProbe
from vyos_api.states import State

TRANSITIONS: Mapping[State, frozenset[State]] = {
    State.NONE: frozenset({State.LISTENING}),
    State.LISTENING: frozenset({State.NONE, State.STANDBY, State.OWNER}),
    State.STANDBY: frozenset({State.NONE, State.LISTENING, State.OWNER}),
    State.OWNER: frozenset({State.ASKING, State.SUSPENDED, State.YIELDING}),
    State.ASKING: frozenset({State.OWNER, State.GIVING, State.SUSPENDED, State.YIELDING}),
    State.GIVING: frozenset({State.OWNER, State.SUSPENDED, State.YIELDING}),
    State.SUSPENDED: frozenset({State.OWNER, State.YIELDING}),
    State.YIELDING: frozenset({State.NONE, State.STANDBY}),
}
"""Every change of state that is possible (docs/protocol.md [STATE-1])."""


@dataclasses.dataclass(slots=True)
class Ownership:
    """The data that lasts from a claim to the release, through the states Owner, Asking, Giving and Suspended."""

    accepted: AcceptedHandover | None = None
    """The handover by which this member got the group, or None once the previous owner has released the group."""
    prepare_by_ms: int | None = None
    """When the addresses are added at the latest, if this member took over before it was prepared."""
    acquiring: bool = True
    """Whether the effect `Acquired` is still due for the claim, or for an address that was added since."""
    override: Override | None = None

    def end_waits(self, snap: GroupSnapshot) -> None:
        """End the waits for the preparation ([HAND-21]) and for the previous owner, on success or timeout."""
        if self.prepare_by_ms is not None and (snap.prepared or snap.now >= self.prepare_by_ms):
            self.prepare_by_ms = None
        accepted = self.accepted
        if accepted is None:
            return
        if snap.now >= accepted.until_ms or all(claim.owner != accepted.giver for claim in snap.view.claims):
            self.accepted = None


class NotMember:
    """This node is not a member of the group, and only relays who owns it."""

    state = State.NONE


@dataclasses.dataclass(slots=True)
class Listening:
    """This member does not know yet who owns the group."""

    state = State.LISTENING
    adoption: Adoption | None = None


@dataclasses.dataclass(slots=True)
class Standby:
    """This member holds none of the group's addresses, and may take over."""

    state = State.STANDBY
    vacant_since_ms: int | None = None
    """Since when the group has had no owner, and this member has been waiting for its turn to claim it."""
    owner_probe: OwnerProbe | None = None


@dataclasses.dataclass(slots=True)
class Owner:
    """This member owns the group, and no handover has begun."""

    state = State.OWNER
    ownership: Ownership


@dataclasses.dataclass(slots=True)
class Asking:
    """This owner has asked another member to take the group."""

    state = State.ASKING
    ownership: Ownership
    move: PlannedMove


@dataclasses.dataclass(slots=True)
class Giving:
    """This owner is handing the group over to a member that is ready."""

    state = State.GIVING
    ownership: Ownership
    move: PlannedMove


@dataclasses.dataclass(slots=True)
class Suspended:
    """This owner has stalled or was isolated. It renews no address until it knows that no peer has taken over."""

    state = State.SUSPENDED
    ownership: Ownership
    sent_go: bool
    """Whether this owner sent GO before the stall, so that the target may have claimed the next epoch."""
    is_withdrawn: bool = False
    """Whether the addresses must be removed, instead of being left to expire."""


class Yielding:
    """This member has released the group, and waits until the kernel has removed the addresses."""

    state = State.YIELDING


Moving = Asking | Giving
Owning = Owner | Moving | Suspended
StateData = NotMember | Listening | Standby | Owning | Yielding
