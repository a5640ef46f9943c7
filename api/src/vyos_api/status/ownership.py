"""Who owns a group, according to the entries that count and to the group's record.

The entries arrive one by one. After a handover from r1 to r2, both may say Owner. That is a split brain only if the
two do not hear each other. Otherwise, the record tells which entry is late.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from vyos_api.states import OWNING, State
from vyos_api.status.group_summary import Presence
from vyos_api.status.member_liveness import misses
from vyos_api.status.reports import Reports


class ReportedOwnership(NamedTuple):
    """The owner of one group, and what speaks against it."""

    owner: str | None
    recorded: str | None
    """The owner that status.groups names. It may be dead."""
    claimants: tuple[str, ...]
    """The living members whose entry claims the group."""
    is_split: bool = False
    """Whether some claimants do not hear each other."""
    dissent: Mapping[str, str | None] = {}
    """The living members that do not see `owner` as the owner, each with the one that it sees."""
    possible_owners: tuple[str, ...] = ()
    """Without an owner: the members that may own the group, but do not report."""


def of_group(reports: Reports, group: str, members: Sequence[str]) -> ReportedOwnership:
    """Return who owns a group with these members."""
    entries = {member: reports.entries[member] for member in members if member in reports.living}
    recorded = reports.records[group].owner if group in reports.records else None
    claimants = tuple(sorted(member for member, entry in entries.items() if entry.state(group) in OWNING))
    is_split = any(misses(entries[claimant], rival) for claimant, rival in itertools.permutations(claimants, 2))
    is_record_newest = group in reports.evidence.moved and not is_split
    if is_record_newest and recorded in entries and entries[recorded].state(group) != State.YIELDING:
        return ReportedOwnership(recorded, recorded, claimants)

    owner: str | None
    if claimants:
        owner = recorded if recorded in claimants else claimants[0]
    elif recorded not in members and any(entry.owner(group) == recorded for entry in entries.values()):
        owner = recorded  # it was removed from the group, and has not handed it over yet
    else:
        owner = None
    if owner is None:
        silent = [member for member in members if reports.presence(member) is Presence.UNKNOWN]
        if recorded and recorded in members and recorded not in reports.entries and not reports.missed_by(recorded):
            silent.append(recorded)  # an owner writes its record before its first entry
        return ReportedOwnership(None, recorded, (), possible_owners=tuple(silent))

    # A member that still listens need not know the owner yet.
    seen = {member: entry.owner(group) for member, entry in entries.items() if entry.state(group) != State.LISTENING}
    dissent = {member: other for member, other in seen.items() if other != owner}
    return ReportedOwnership(owner, recorded, claimants, is_split, dissent)
