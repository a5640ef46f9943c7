"""When a group has no standby (NoStandby), and when a standby is not in sync (NotInSync).

Two programs apply these rules. The daemon knows the members from their heartbeats, and answers `vyos-cluster status`.
The operator knows them from their status entries, and sets the condition FailoverReady. Each words its own messages,
because it points to other places for the details.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect


class Danger(NamedTuple):
    """The reason and the effect of a problem that endangers a failover."""

    reason: FailoverReason
    effect: FailoverEffect


def standbys(living: Iterable[str], owners: Collection[str], maintenance: Collection[str]) -> list[str]:
    """Return those of a group's live members that stand by, healthy or not, in the order of `living`."""
    return [member for member in living if member not in owners and member not in maintenance]


def no_standby(standby_names: Collection[str]) -> Danger | None:
    """Return the danger of a group without a standby; None if it has one."""
    if standby_names:
        return None
    return Danger(FailoverReason.NO_STANDBY, FailoverEffect.RISKS_OUTAGE)


def not_in_sync(*, in_sync: bool | None, has_sync_problem: bool = False) -> Danger | None:
    """Return the danger to the connections if this standby took over; None if no danger is known.

    `in_sync` is None without connection sync. `has_sync_problem` is whether the standby has reported a problem of its
    connection sync. It can be in sync nevertheless, and then loses only some connections.
    """
    if in_sync and has_sync_problem:
        return Danger(FailoverReason.NOT_IN_SYNC, FailoverEffect.LOSES_SOME_CONNECTIONS)
    if in_sync is False or has_sync_problem:
        return Danger(FailoverReason.NOT_IN_SYNC, FailoverEffect.LOSES_CONNECTIONS)
    return None
