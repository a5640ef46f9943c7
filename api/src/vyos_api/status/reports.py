"""Whose entry in the status of a VyosCluster counts.

Each agent writes its own *entry* in status.nodes, and each owner its group's *record* in status.groups. A router that
dies cannot withdraw them. If r1 loses power, its entry still says Owner. r2 reports that r1 is dead, and takes over.
r1 is then not `living`, and what its entry says is ignored.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from vyos_api.condition_reasons import DegradedReason
from vyos_api.states import Liveness
from vyos_api.status.group_summary import Presence
from vyos_api.status.member_liveness import deaths, is_away, living, misses, shows_split_brain
from vyos_api.status.problems import Problem, complete

if TYPE_CHECKING:  # a query of a daemon starts without the models
    from vyos_api.models.status import GroupRecord, NodeStatus, Status


class KubernetesEvidence(NamedTuple):
    """What Kubernetes knows besides the entries, from Nodes, pods, Leases and the clock."""

    unknown: Collection[str] = ()
    """The members whose entry is ignored, because their agent does not run or its Lease has expired."""
    stopped: Collection[str] = ()
    """The members whose daemon cannot be running."""
    absent: Collection[str] = ()
    """The members whose agent does not run, or cannot report."""
    seen_running: Collection[str] = ()
    """The members whose daemon is known to have run after the last report of its death."""
    moved: Collection[str] = ()
    """The groups that have just moved, so that the entries may be older than the record."""

    @classmethod
    def of_status(cls, status: Status) -> KubernetesEvidence:
        """Return as much as the operator has written into the status, for a reader that watches nothing else."""
        # With a quorum, a partition has one owner, and so is no split brain.
        has_unheard_peer = any(condition.reason == DegradedReason.PEER_UNHEARD for condition in status.conditions)
        is_partitioned = has_unheard_peer or shows_split_brain(status)
        seen_running = [entry.name for entry in status.nodes] if is_partitioned else []
        return cls(unknown=status.unknown_members or (), seen_running=seen_running)


@dataclasses.dataclass(frozen=True)
class Reports:
    """The entries and records of one cluster, and which entries count."""

    entries: Mapping[str, NodeStatus]
    """The last entry of each member that has reported. An agent without heartbeat keys has not."""
    records: Mapping[str, GroupRecord]
    living: frozenset[str]
    """The members whose entry counts: it is not unknown, and no living member reports their death."""
    evidence: KubernetesEvidence

    @functools.cached_property
    def problems(self) -> Mapping[str, Sequence[Problem]]:
        """The complete problems that each living member reports, sorted by the member's name."""
        return {member: problems_of(self.entries[member]) for member in sorted(self.living)}

    @property
    def unknown(self) -> tuple[str, ...]:
        """The members that have an entry, which the evidence says to ignore."""
        return tuple(sorted(member for member in self.entries if member in self.evidence.unknown))

    def missed_by(self, member: str) -> tuple[str, ...]:
        """Return the living members that do not receive the heartbeats of `member`."""
        return tuple(sorted(peer for peer in self.living if misses(self.entries[peer], member)))

    def presence(self, member: str) -> Presence:
        """Return whether a member is alive."""
        if member in self.living:
            return Presence.HEARD
        if member in self.unknown:
            is_gone = member in self.evidence.stopped or self.missed_by(member)
            return Presence.GONE if is_gone else Presence.UNKNOWN
        problems = (problem for peer in self.living for problem in self.entries[peer].problems or ())
        was_heard = any(
            is_away(problem) and problem.name == member and problem.state != Liveness.UNHEARD for problem in problems
        )
        return Presence.GONE if member in self.entries or was_heard else Presence.UNHEARD


def read(status: Status, members: Collection[str], dead_ms: int, evidence: KubernetesEvidence) -> Reports:
    """Decide which entries count. Those of routers that are not among the cluster's `members` never do."""
    entries = {entry.name: entry for entry in status.nodes if entry.name in members and entry.groups is not None}
    reporters = {name: entry for name, entry in entries.items() if name not in evidence.unknown}
    return Reports(
        entries=entries,
        records={record.name: record for record in status.groups},
        living=living(reporters, deaths(reporters, evidence.absent, evidence.seen_running), dead_ms),
        evidence=evidence,
    )


def problems_of(entry: NodeStatus) -> list[Problem]:
    """Return the complete problems in a member's status entry, without their times."""
    stated = (Problem(**problem.model_dump(exclude={"since"})) for problem in entry.problems or ())
    return [complete(problem, entry.name) for problem in stated]
