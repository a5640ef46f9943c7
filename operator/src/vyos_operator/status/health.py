"""The health of a cluster, derived from its agents' reports. Pure; `conditions` turns it into messages.

The reports are compared with the configuration that the agents run. After a refused edit, that is not the spec.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Collection, Mapping

from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.member_liveness import deaths, is_away, living, misses
from vyos_api.models.status import GroupRecord, NodeStatus, Status
from vyos_api.states_and_reasons import OWNING, DeviationKind, State
from vyos_operator.observed import Absence
from vyos_operator.status import agent_pods
from vyos_operator.status.deviations import Reported, of_entry

READY = OWNING | {State.STANDBY}
"""States of a member that has the group or could take it."""


@dataclasses.dataclass(frozen=True, slots=True)
class Disagreement:
    """A living member that sees a different owner of a group than status.groups names."""

    group: str
    member: str
    sees: str | None
    owner: str


@dataclasses.dataclass(frozen=True, slots=True)
class Health:
    """Facts about the members and groups of a cluster."""

    members: tuple[str, ...]
    gone: Mapping[str, str]
    """Members whose last report is ignored, each with the reason (see `agent_pods.gone`)."""
    unknown: tuple[str, ...]
    """Members whose status entry is ignored, because their agent does not run or its Lease has expired."""
    mute: tuple[str, ...]
    """Those of `gone` that may own groups without reporting it: no living member misses their heartbeats."""
    living: frozenset[str]
    """Members that have reported, are not `gone`, and that no living member reports as dead."""
    stale: Mapping[str, str]
    """Living members whose status entry may be out of date because their agent may be unable to report, with the
    reason."""
    dead: dict[str, tuple[str, ...]]
    """Dead members that have a status entry, with the living members that report their death."""
    silent: tuple[str, ...]
    """Members that have never reported."""
    away: frozenset[str]
    """Members whose heartbeats a living member does not receive. Reports of `stale` members are ignored here."""
    ready: frozenset[str]
    """Members that own, or could take over, each of their groups."""
    split: dict[str, tuple[str, ...]]
    """Groups with more than one living owner that do not all hear each other."""
    ownerless: dict[str, str]
    """Groups without an owner, with a sentence that gives the reason."""
    disagreements: tuple[Disagreement, ...]
    deviations: tuple[Reported, ...]
    """Deviations that living members report, except the deaths in `dead`."""

    @property
    def no_agents(self) -> bool:
        """Whether no member has an agent that can report."""
        return len(self.gone) == len(self.members)

    def possible_owners(self, group: Group) -> list[str]:
        """Return the `mute` members of a group that no living member reports to own."""
        return [member for member in group.members if member in self.mute and group.name in self.ownerless]


def assess(
    config: NodeConfig,
    status: Status,
    absent: Mapping[str, Absence],
    moved: Collection[str] = (),
    expired: Collection[str] = (),
) -> Health:
    """Assess the members and groups of `config`; status entries of others are ignored.

    `absent`: members whose agent does not run, or cannot report, according to Kubernetes.

    `moved`: groups that have just moved, so that the entries of the members may be older than the owner's claim.

    `expired`: members whose agent has stopped renewing its Lease.
    """
    entries = {n.name: n for n in status.nodes if n.name in config.members and n.groups is not None}
    absent = {**{member: agent_pods.EXPIRED_LEASE for member in entries if member in expired}, **absent}
    gone = agent_pods.gone(config.members, absent)
    reporters = {name: entry for name, entry in entries.items() if name not in gone and name not in expired}
    alive = living(reporters, deaths(reporters, absent), config.dead_ms)
    unknown = tuple(sorted(entries.keys() - reporters.keys()))
    mute = tuple(m for m in unknown if not absent[m].dead and not any(misses(entries[r], m) for r in alive))
    gone |= {member: absent[member].sentence(member) for member in mute}
    dead = frozenset(entries) - alive
    records = {g.name: g for g in status.groups}
    split: dict[str, tuple[str, ...]] = {}
    ownerless: dict[str, str] = {}
    disagreements: list[Disagreement] = []
    for group in config.groups:
        owning = tuple(sorted(m for m in group.members if m in alive and entries[m].state(group.name) in OWNING))
        record = records.get(group.name)
        if len(owning) > 1:
            if any(misses(entries[a], b) for a, b in itertools.permutations(owning, 2)):
                split[group.name] = owning
                continue
            # Owners that hear each other resolve this immediately, so one of the entries is from before a handover
            owning = tuple(m for m in owning if record is not None and m == record.owner) or owning[:1]
        if group.name in moved and record is not None and record.owner in alive:
            continue
        why = _ownerless(group.name, record, owning, alive, dead)
        if why:
            ownerless[group.name] = why
        elif record is not None:
            settled = (m for m in group.members if m in alive and entries[m].state(group.name) != State.LISTENING)
            seen = {m: entries[m].owner(group.name) for m in settled}
            disagreements += [
                Disagreement(group.name, m, s, record.owner) for m, s in seen.items() if s != record.owner
            ]
    return Health(
        members=config.members,
        gone=gone,
        unknown=unknown,
        mute=mute,
        living=alive,
        stale={member: absence.sentence(member) for member, absence in absent.items() if member in alive},
        dead={m: tuple(sorted(r for r in alive if misses(entries[r], m))) for m in sorted(dead)},
        silent=tuple(m for m in config.members if m not in entries),
        away=frozenset(d.name for m in alive - absent.keys() for d in entries[m].deviations or () if is_away(d)),
        ready=frozenset(m for m in alive if _ready(entries[m])),
        split=split,
        ownerless=ownerless,
        disagreements=tuple(disagreements),
        deviations=tuple(
            of_entry(entries[m], d)
            for m in sorted(alive)
            for d in entries[m].deviations or ()
            if not (d.kind == DeviationKind.PEER and d.name not in alive)
        ),
    )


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


def _ready(entry: NodeStatus) -> bool:
    return bool(entry.groups) and all(g.state in READY for g in entry.groups or ())
