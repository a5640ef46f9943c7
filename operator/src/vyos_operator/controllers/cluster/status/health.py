"""The health of a cluster, derived from its agents' reports. Pure; `conditions` turns it into messages.

The reports are compared with the configuration that the agents run. After a rejected edit, that is not the spec.

Each agent writes its own *entry* in status.nodes, and each owner its group's *record* in status.groups. A router that
dies cannot withdraw them. So `assess` first decides which entries to believe, and then compares only those. If r1 loses
power, its entry still says Owner. r2 reports that r1 is dead, and takes over. r1 is then not `living`, so the two
claims are no split brain.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Collection, Iterator, Mapping

import msgspec

from vyos_api import problems
from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.member_liveness import deaths, is_away, living, misses
from vyos_api.models.status import GroupRecord, NodeStatus, Status
from vyos_api.states_and_reasons import (
    OWNING,
    AddressProblem,
    DegradedReason,
    LinkProblem,
    Liveness,
    ProblemKind,
    State,
)
from vyos_operator.controllers.cluster.observed import Absence
from vyos_operator.controllers.cluster.status import agent_pods, wording

READY = OWNING | {State.STANDBY}
"""States of a member that has the group or could take it."""


@dataclasses.dataclass(frozen=True, slots=True)
class Disagreement:
    """A live member that disagrees with status.groups about the owner of a group."""

    group: str
    member: str
    sees: str | None
    owner: str


@dataclasses.dataclass(frozen=True, slots=True)
class ClusterHealth:
    """Facts about the members and groups of a cluster."""

    members: tuple[str, ...]
    absent: Mapping[str, Absence]
    """Members whose agent does not run, or cannot report, according to Kubernetes."""
    ignored: Mapping[str, str]
    """Members whose last report is ignored, each with the reason (see `agent_pods.ignored`)."""
    unknown: tuple[str, ...]
    """Members whose status entry is ignored, because their agent does not run or its Lease has expired."""
    not_reporting: tuple[str, ...]
    """Members that cannot report. They may still own groups, because no peer has lost their heartbeats."""
    living: frozenset[str]
    """Members that have reported, are not `ignored`, and that no live member reports as dead."""
    stale: Mapping[str, str]
    """Live members whose status entry may be out of date, each with the reason."""
    dead: dict[str, tuple[str, ...]]
    """Dead members that have a status entry, with the live members that report their death."""
    left: frozenset[str]
    """Members that have announced their departure, as an agent does before it restarts."""
    never_reported: tuple[str, ...]
    """Members that have never reported."""
    starting: tuple[str, ...]
    """Those of them that run an agent, and have only just received their first configuration."""
    moved: Collection[str]
    """Groups that have just changed their owner."""
    unheard: frozenset[str]
    """Members whose heartbeats a live member does not receive. Reports of `stale` members are ignored here."""
    ready: frozenset[str]
    """Members that own, or could take over, each of their groups."""
    split: dict[str, tuple[str, ...]]
    """Groups with several live owners, some of which do not hear each other."""
    ownerless: dict[str, str]
    """Groups without an owner, with a sentence that gives the reason."""
    disagreements: tuple[Disagreement, ...]
    problems: tuple[Problem, ...]
    """Problems that live members report, except the deaths in `dead`."""

    @property
    def no_agents(self) -> bool:
        """Whether no member has an agent that can report."""
        return len(self.ignored) == len(self.members)

    def why_down(self, member: str) -> str:
        """Return a sentence that says why a member is not in `living`."""
        if member in self.ignored:
            return self.ignored[member]
        if member in self.left:
            return f"The agent on {member} is restarting, or was stopped: if this lasts, check its pod."
        if member in self.never_reported and member in self.absent:
            return self.absent[member].sentence(member)
        if member in self.never_reported:
            return f"{member} has not reported yet: if this lasts, see the Programmed condition."
        reporters = self.dead[member]
        why = f"{wording.names(reporters)} received no heartbeats from it" if reporters else "as last reported"
        return f"{member} is down ({why}): check the node and its agent pod."

    def possible_owners(self, group: Group) -> list[str]:
        """If a group has no known owner, return its members that cannot report and may own it."""
        return [member for member in group.members if member in self.not_reporting and group.name in self.ownerless]


def assess(
    config: NodeConfig,
    status: Status,
    absent: Mapping[str, Absence],
    moved: Collection[str] = (),
    expired: Collection[str] = (),
    new: Collection[str] = (),
    *,
    running: Collection[str] = (),
) -> ClusterHealth:
    """Assess the members and groups of `config`; status entries of others are ignored.

    `absent` are members whose agent does not run, or cannot report, according to Kubernetes.

    `moved` are groups that have just moved, so that the entries of the members may be older than the owner's claim.

    `expired` are members whose agent has stopped renewing its Lease, or whose entry cannot be read.

    `new` are members that have only just received their first configuration.

    `running` are members whose daemon is known to have run after the last report of its death.
    """
    # Decide whose entries to believe.
    entries = {entry.name: entry for entry in status.nodes if entry.name in config.members and entry.groups is not None}
    absent = {**{member: agent_pods.EXPIRED_LEASE for member in entries if member in expired}, **absent}
    ignored = agent_pods.ignored(config.members, absent)
    reporters = {name: entry for name, entry in entries.items() if name not in ignored and name not in expired}
    alive = living(reporters, deaths(reporters, absent, running), config.dead_ms)
    unknown = tuple(sorted(entries.keys() - reporters.keys()))

    def missed_by(member: str) -> tuple[str, ...]:
        return tuple(sorted(peer for peer in alive if misses(entries[peer], member)))

    not_reporting = tuple(member for member in unknown if not absent[member].dead and not missed_by(member))
    ignored |= {member: absent[member].sentence(member) for member in not_reporting}
    dead = frozenset(entries) - alive

    # Compare the entries with the record of each group.
    records = {group.name: group for group in status.groups}
    split: dict[str, tuple[str, ...]] = {}
    ownerless: dict[str, str] = {}
    disagreements: list[Disagreement] = []
    for group in config.groups:
        live_entries = [entries[member] for member in group.members if member in alive]
        owning = tuple(sorted(entry.name for entry in live_entries if entry.state(group.name) in OWNING))
        record = records.get(group.name)
        if len(owning) > 1:
            if any(misses(entries[owner], rival) for owner, rival in itertools.permutations(owning, 2)):
                split[group.name] = owning
                continue
            # Owners that hear each other resolve this immediately, so one of the entries is from before a handover
            owning = (record.owner,) if record is not None and record.owner in owning else owning[:1]
        if group.name in moved and record is not None and record.owner in alive:
            continue
        why = _ownerless(group.name, record, owning, alive, dead)
        if why:
            ownerless[group.name] = why
        elif record is not None:
            disagreements += _disagreements(record, live_entries)

    # Collect what the live members say about their peers.
    unheard: set[str] = set()
    left: set[str] = set()
    for member in alive:
        for problem in entries[member].problems or ():
            if member not in absent and is_away(problem):
                unheard.add(problem.name)
            if problem.state == Liveness.LEFT:
                left.add(problem.name)

    return ClusterHealth(
        members=config.members,
        absent=absent,
        ignored=ignored,
        unknown=unknown,
        not_reporting=not_reporting,
        living=alive,
        stale={member: absence.sentence(member) for member, absence in absent.items() if member in alive},
        dead={member: missed_by(member) for member in sorted(dead)},
        never_reported=tuple(member for member in config.members if member not in entries),
        starting=tuple(member for member in new if member not in entries and member not in absent),
        moved=moved,
        unheard=frozenset(unheard),
        ready=frozenset(member for member in alive if _ready(entries[member])),
        split=split,
        ownerless=ownerless,
        disagreements=tuple(disagreements),
        left=frozenset(left),
        problems=tuple(problem for member in sorted(alive) for problem in _reported(entries[member], alive)),
    )


def _disagreements(record: GroupRecord, entries: Collection[NodeStatus]) -> Iterator[Disagreement]:
    """Yield the members that do not see the recorded owner. One that still listens need not know it yet."""
    for entry in entries:
        seen = entry.owner(record.name)
        if entry.state(record.name) != State.LISTENING and seen != record.owner:
            yield Disagreement(record.name, entry.name, seen, record.owner)


def _reported(entry: NodeStatus, alive: Collection[str]) -> Iterator[Problem]:
    """Yield a member's problems. Only the operator can tell that a peer that it misses is alive."""
    for problem in problems.of_entry(entry):
        if problem.state == LinkProblem.BLOCKED and problem.cause not in alive:  # a detail, and not a second fault
            yield msgspec.structs.replace(problem, reason=DegradedReason.MEMBER_DOWN)
        elif problem.kind != ProblemKind.PEER:
            yield problem
        elif problem.name in alive:
            hint = "check the network between them, and that the firewalls allow spec.port and IGMP or MLD"
            message = f"Heartbeats from {problem.name} do not reach {entry.name}: {hint}"
            yield msgspec.structs.replace(problem, reason=DegradedReason.PEER_UNHEARD, message=message)


def _ownerless(
    group: str, record: GroupRecord | None, owning: tuple[str, ...], alive: frozenset[str], dead: frozenset[str]
) -> str | None:
    """Return a sentence that says why a group has no owner; None if it has one."""
    if record is None:
        return (
            f"{owning[0]} owns group {group}, but has not recorded this in status.groups yet."
            if owning
            else f"No member has claimed group {group} yet."
        )
    if not owning:
        if record.owner in dead:
            return f"{record.owner}, the last owner of group {group}, is down, and no member has reported a takeover."
        if record.owner in alive:
            return f"{record.owner} released group {group}, and no member has reported a takeover."
        return f"{record.owner}, the last owner of group {group}, does not report."
    if owning[0] != record.owner:
        return f"{owning[0]} owns group {group}, but status.groups still names {record.owner}."
    return None


def _lacks_interface(problem: Problem) -> bool:
    is_of_interface = problem.kind in (ProblemKind.HEARTBEAT, ProblemKind.INTERFACE)
    return problem.endangers_failover and (is_of_interface or problem.state == AddressProblem.NO_INTERFACE)


def _ready(entry: NodeStatus) -> bool:
    if any(map(_lacks_interface, problems.of_entry(entry))):
        return False
    return bool(entry.groups) and all(group.state in READY for group in entry.groups or ())
