"""What this member remembers of its own failures in one group: addresses that were not added, and host services.

For example, r1 hands the group to r2, whose kernel rejects an address. r2 releases the group and backs off. It also
refuses the rest of that handover, and reports the failure until it has held the addresses or the group is edited.
"""

from __future__ import annotations

from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.election.snapshot import Standing
from vyos_agent.core.model import MemberId


class OwnFailures:
    """The failures of this member in one group."""

    def __init__(self) -> None:
        self.backoff = FailureBackoff()
        """The backoff after a failure. While it runs, this member takes over only from a dead owner."""
        self.backoff_cause = ""
        """The failure that has begun the latest backoff. It is only reported."""
        self.handover_cause = ""
        """Why this member could not add the addresses in a handover; "" if it has held them since."""
        self.declined: MemberId | None = None
        """The owner whose handover to this member has failed. Its offer is rejected until the offer is withdrawn."""

    def record_add_failure(self, cause: str, now: int, *, in_handover: bool, allows_trial: bool) -> None:
        """Back off, because an address was not added. `FailureBackoff.fail` explains `allows_trial`."""
        self.backoff_cause = cause
        if in_handover:
            self.handover_cause = cause
        self.backoff.fail(now, addresses=True, allows_trial=allows_trial)

    def record_service_failure(self, cause: str, now: int) -> None:
        """Back off, because a host service has failed."""
        self.backoff_cause = cause
        self.backoff.fail(now)

    def record_success(self, now: int) -> None:
        """Forget a failed handover, because this member now holds all addresses as the owner."""
        self.handover_cause = ""
        if self.backoff.awaits_trial(now):
            self.backoff.reset()

    def record_edit(self) -> None:
        """Stop reporting a failed handover, because an edit of the group may be the repair."""
        self.handover_cause = ""

    def decline(self, giver: MemberId) -> None:
        """Reject the rest of a failed handover. The giver still sends GO, but a retry would fail ([HAND-16])."""
        self.declined = giver

    def track_offer(self, asker: Standing | None) -> None:
        """Accept offers again once the declined one is withdrawn. `asker` is the owner that offers the group now."""
        if asker is None or asker.peer.id != self.declined:
            self.declined = None
