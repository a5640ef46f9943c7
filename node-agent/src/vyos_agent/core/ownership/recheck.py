"""When a check fails on the owner, let the standbys run theirs at once ([CHECK-10]).

A standby's last result may be a whole interval old, so it may have the same failure and not know it yet. Waiting for
its next run would cost the clients that interval again. The owner therefore states a number in its frames, and a
standby repeats the number once its checks have passed a run that began after that:

    owner      check fails, states 4711                        moves the group
    standby                     runs its checks, states 4711

A standby whose run fails states nothing, and neither does one with version 0.3. The owner then waits for the interval.
"""

from __future__ import annotations

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import MemberId
from vyos_agent.core.wire import LOW_32
from vyos_api.states_and_reasons import State


class RecheckRequest:
    """The request of one owner."""

    def __init__(self) -> None:
        self.number = 0
        """What the owner states; 0 without a request."""
        self._since_ms = 0
        self._failed: frozenset[str] = frozenset()

    def update(self, snap: GroupSnapshot) -> None:
        """Make a new request for each new failure, and end it when no periodic check fails any more."""
        if not snap.check_lag_ms:
            self.number = 0
        elif not snap.failed_checks <= self._failed:
            self._since_ms = snap.now
            # The number must differ from those of earlier requests, also of other owners. 0 would mean no request.
            self.number = max(1, (snap.node.me ^ snap.now) & LOW_32)
        self._failed = snap.failed_checks

    def is_confirmed(self, member: MemberId, better_since_ms: int | None, snap: GroupSnapshot) -> bool:
        """Whether a standby has passed its new run, and was better than this owner all the time.

        One that has become better since is only the first to recover from a failure that both have.
        """
        if not self.number or better_since_ms is None or better_since_ms > self._since_ms:
            return False
        return snap.view.standings[member].entry.recheck == self.number


def requested(snap: GroupSnapshot) -> int:
    """Return the number that another owner states; 0 if there is none."""
    entries = (standing.entry for standing in snap.view.standings.values())
    return max((entry.recheck for entry in entries if entry.state is State.OWNER), default=0)


def reply(snap: GroupSnapshot) -> int:
    """Return the number that this standby states; 0 for none."""
    return snap.rechecked if snap.rechecked and snap.rechecked == requested(snap) else 0
