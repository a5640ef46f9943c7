"""When a check fails on the owner, find out whether the fault is its own ([CHECK-10] to [CHECK-12]).

A standby's last result may be a whole interval old, so it may have the same failure and not know it yet. Waiting for
its next run would cost the clients that interval again. The owner therefore states a number in its frames, and a
standby repeats the number once its checks have passed a run that began after that:

    owner      check fails, states 4711                        runs it again, moves the group
    standby                     runs its checks, states 4711

A standby whose run fails states nothing. The owner then waits for the interval.

A standby's run also passes if a backend of both members has just recovered. So the owner runs its own check once more,
and keeps the group if that passes. This run must begin after the standby's: an earlier one could fall into the outage.

The owner may notice that recovery later, as when each member checks its own HAProxy. So a standby also states which of
its checks pass now, but have just had a failed run. If only those checks have put the standby ahead, the owner gives
them one more interval to recover.
"""

from __future__ import annotations

from collections.abc import Collection

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import MemberId
from vyos_agent.core.wire import LOW_32
from vyos_api.agent.node_config import Check, Group
from vyos_api.states import State

START_MS = 500
"""Time for the daemon to start two runs of a check, and to deliver their results, on a busy machine."""


class RecheckRequest:
    """The request of one owner."""

    def __init__(self) -> None:
        self.number = 0
        """What the owner states; 0 without a request."""
        self._since_ms = 0
        self._failed_since_ms: dict[str, int] = {}
        """When each check or monitor that fails on this owner began to fail."""

    def update(self, snap: GroupSnapshot) -> None:
        """Make a new request for each new failure, and end it when no periodic check fails any more."""
        failed = snap.failed_checks - snap.recovering_checks
        if not snap.check_lag_ms:
            self.number = 0
        elif not failed <= self._failed_since_ms.keys():
            self._since_ms = snap.now
            self.number = _new_number(snap)
        self._failed_since_ms = {name: self._failed_since_ms.get(name, snap.now) for name in failed}

    def wait_ms(
        self, target: MemberId, better_since_ms: int, group: Group, snap: GroupSnapshot, *, is_best: bool
    ) -> int:
        """Return for how long a target must have passed more checks than this owner before it gets the group."""
        frames_ms = snap.frames_ms(target)
        if not self._is_confirmed(target, better_since_ms, snap):
            return frames_ms + (snap.check_lag_ms or 0)  # [CHECK-4]
        recovery_ms = self._recovery_ms(better_since_ms, group, snap)
        if is_best:
            return recovery_ms  # [CHECK-10]
        # A better standby may still be running its check. The configured order decides, and not who is faster.
        timeouts_ms = [check.timeout_ms for check in group.checks if check.name in snap.failed_checks]
        return max(recovery_ms, frames_ms + max(timeouts_ms, default=0))

    def _is_confirmed(self, member: MemberId, better_since_ms: int, snap: GroupSnapshot) -> bool:
        """Whether a standby has passed its new run, and was better than this owner all the time.

        One that has become better since is only the first to recover from a failure that both have.
        """
        if not self.number or better_since_ms > self._since_ms:
            return False
        return snap.view.standings[member].entry.recheck == self.number

    def _recovery_ms(self, better_since_ms: int, group: Group, snap: GroupSnapshot) -> int:
        """Return how long this owner may need to recover from an outage that a standby had too; else 0 ([CHECK-12]).

        Only the failures count that have put the target ahead, at `better_since_ms` or later. An older one, such as a
        spare link that is down on all members, has nothing to do with this move.
        """
        causes = {name for name, since_ms in self._failed_since_ms.items() if since_ms >= better_since_ms}
        if not causes <= self._recovered_on_standbys(group, snap):
            return 0
        return max((check.interval_ms + check.timeout_ms for check in group.checks if check.name in causes), default=0)

    def _recovered_on_standbys(self, group: Group, snap: GroupSnapshot) -> set[str]:
        """Return the names of the checks that pass on some standby, but have just had a failed run there."""
        stated = 0
        for standing in snap.view.standings.values():
            if standing.entry.recheck == self.number:
                stated |= standing.entry.recently_failed
        return {name for name, bit in _bits(group).items() if stated & bit}


class OwnRecheck:
    """The owner's last run of its failed checks before a move. If one passes, the standby is no longer better."""

    def __init__(self) -> None:
        self.number = 0
        """The number of the request to the daemon; 0 if there is none."""
        self.limit_ms = 0
        """When the move goes ahead without a result, as with a script that hangs on a dead disk."""

    def begin(self, checks: Collection[Check], snap: GroupSnapshot) -> None:
        """Request a run of these checks, unless that has been done."""
        if not self.number:
            self.number = _new_number(snap)
            timeout_ms = max(check.timeout_ms for check in checks)
            self.limit_ms = snap.now + 2 * timeout_ms + START_MS  # a run that is in progress must end first

    def has_ended(self, snap: GroupSnapshot) -> bool:
        """Whether the runs have ended, or should have."""
        return snap.rechecked.number == self.number or snap.now >= self.limit_ms


def _new_number(snap: GroupSnapshot) -> int:
    """Return a number that differs from those of earlier requests, also of other owners. 0 would mean no request."""
    return max(1, (snap.node.me ^ snap.now) & LOW_32)


def requested(snap: GroupSnapshot) -> int:
    """Return the number that another owner states; 0 if there is none."""
    entries = (standing.entry for standing in snap.view.standings.values())
    return max((entry.recheck for entry in entries if entry.state is State.OWNER), default=0)


def reply(snap: GroupSnapshot) -> int:
    """Return the number that this standby states; 0 for none."""
    number = snap.rechecked.number
    return number if number and number == requested(snap) else 0


def recently_failed(group: Group, snap: GroupSnapshot) -> int:
    """Return the bits that this standby states with its reply: one for each check that has just had a failed run."""
    if not reply(snap):
        return 0
    return sum(bit for name, bit in _bits(group).items() if name in snap.rechecked.recently_failed)


def _bits(group: Group) -> dict[str, int]:
    """Return the bit of each check that all members run. While an edit shifts the bits, only a wait can be wrong."""
    names = sorted(check.name for check in group.common_checks)
    return {name: 1 << position for position, name in enumerate(names)}
