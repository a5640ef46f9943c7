"""The facts of a group. `from_daemon` and `from_resource` collect them; `serving` and `takeover` judge them."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Iterable, Mapping
from typing import Any

from vyos_api.agent.control_protocol import CheckStatus, ConnectionCounts, Votes
from vyos_api.agent.node_config import OBJECTS_CHECK
from vyos_api.problem_kinds import ProblemKind
from vyos_api.states import State
from vyos_api.status.problems import Problem, causes_first

IN_TRANSITION = frozenset({State.GIVING, State.SUSPENDED, State.YIELDING})
"""States in which a group is changing its owner (docs/protocol.md)."""
UNIT = ".service"
"""Suffix of unit names, which VyOS's report omits."""


class Presence(enum.Enum):
    """Whether heartbeats from a member arrive."""

    HEARD = enum.auto()
    UNHEARD = enum.auto()
    """No heartbeat has ever arrived from the member."""
    GONE = enum.auto()
    """The member is dead, or has left the cluster."""
    UNKNOWN = enum.auto()
    """The member's agent does not report, and no other member says that it is gone."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class MemberSummary:
    """A member of a group, according to its own report."""

    name: str
    state: str | None
    """The member's state in the group; None if it reports none."""
    presence: Presence
    monitors_lost: bool
    """Whether at least one monitor of the group is unreachable from the member."""
    checks_failed: bool
    """Whether a health check of the group fails on the member."""
    maintenance: bool
    candidate: bool
    """Whether the member offers to take the group."""
    in_sync: bool | None = None
    """Whether the member has the group's conntrack entries; None if unknown, or without connection sync."""
    unserved: int = 0
    """The number of checks of Kubernetes Services that do not pass on the member. Only a daemon fills this in."""
    departure: str = ""
    """Why the member is gone, as a clause, if it has announced that. Only a daemon fills this in."""
    problems: tuple[Problem, ...] = ()
    """The member's problems that concern this group, whichever member reports them."""
    undecided: tuple[str, ...] = ()
    """Its monitors and checks without a result, and the units that it starts. A daemon states a problem instead."""
    may_lack_votes: bool = False
    """Whether the cluster has a quorum, and a peer runs a newer configuration. Only the resource shows this."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class GroupSummary:
    """One group. Fields with a default are known only to a daemon, or only to the status of the resource."""

    cluster: str
    name: str
    node: str | None
    """The member whose view this is, or None for a view of all reports."""
    owner: str | None
    rivals: tuple[str, ...] = ()
    """In a split brain, the members that each own the group."""
    owner_is_unknown: bool = False
    """Whether no owner is known, but a member that cannot report may be one."""
    contradiction: str = ""
    """A report that does not fit the owner, as a clause that follows "r1 owns the group, but"."""
    members: tuple[MemberSummary, ...]
    """The members in order of preference, beginning with the primary."""
    resources: tuple[str, ...]
    monitors: Mapping[str, bool | None] = dataclasses.field(default_factory=dict)
    """Whether `node` or the owner reaches each monitor; None while undecided."""
    checks: Mapping[str, CheckStatus] = dataclasses.field(default_factory=dict)
    """The results of the health checks on `node` or the owner, by name."""
    own_checks: tuple[str, ...] = ()
    """The configured health checks that a member runs for itself: all but the forwarding checks."""
    waits: tuple[str, ...]
    """Why no member makes the first claim of the group, if the reasons are known."""
    votes: Mapping[str, Votes] = dataclasses.field(default_factory=dict)
    """The quorum votes that each member has; empty without a quorum."""
    active_resources: tuple[str, ...] | None
    """The addresses that the owner holds, and the units that it runs; None if that is not known."""
    undecided: tuple[str, ...] = ()
    """The owner's monitors and checks without a result, and the units that it is starting."""
    is_from_heartbeats: bool = False
    """Whether this is a standby's view, in which all addresses are active or none, and all units or none."""
    owner_lacks_objects: bool | None = False
    """Whether heartbeats show a rejected route, rule or virtual MAC; None if it may be a failed health check."""
    owner_fails_check: bool = False
    """Whether heartbeats show that a health check fails on the owner. They do not show which one."""
    fast_takeover: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The state of fast takeover on each member that reports one."""
    tested_by_standbys: tuple[str, ...] = ()
    """The forwarding checks, in the view of the owner's daemon. It learns only of their failures."""
    fails_through_owner: tuple[str, ...] = ()
    """The forwarding checks that fail through the owner, in the view of the standby that runs them."""
    objects: tuple[str, ...] = ()
    """The virtual MAC addresses, routes and rules."""
    rejected_objects: tuple[str, ...] = ()
    """The virtual MAC addresses, routes and rules that the kernel of `node` or of the owner rejects."""
    connections: ConnectionCounts | None = None
    """The counters of connection sync, which only a daemon fills in; None if sync is off."""
    uplinks: tuple[str, ...] | None = None
    """The owner's addresses from the provider. None without uplinks, and in the view of a standby's daemon."""
    observed: tuple[Problem, ...] = ()
    """The dangers that the operator has found, and that belong to no member."""
    notices: tuple[Problem, ...] = ()
    """What may or may not be a fault on `node`, such as a slow hook. A notice does not affect a failover."""

    @property
    def problems(self) -> list[Problem]:
        """The problems of all members, beginning with the most likely cause."""
        return causes_first(problem for member in self.members for problem in member.problems)

    @property
    def owning_member(self) -> MemberSummary | None:
        """The owner; None if there is none, or if it is not a member."""
        return next((member for member in self.members if member.name == self.owner), None)

    @property
    def owner_is_outsider(self) -> bool:
        """Whether the owner is not a member, as after an edit has removed it."""
        return self.owner is not None and self.owning_member is None

    @property
    def is_suspended(self) -> bool:
        """Whether `node` is an owner that adds no address until it knows that no peer has taken over."""
        return any(member.name == self.node and member.state == State.SUSPENDED for member in self.members)

    @property
    def standbys_in_sync(self) -> dict[str, bool]:
        """Whether each standby has the owner's conntrack entries, where that is known."""
        return {m.name: m.in_sync for m in self.members if m.name != self.owner and m.in_sync is not None}

    def feature_fields(self) -> dict[str, Any]:
        """Return the JSON fields that `explain` and `show status` print only if their feature is in use."""
        fields: dict[str, Any] = {}
        if self.uplinks is not None:
            fields["uplinks"] = list(self.uplinks)
        if (counts := self.connections) is not None:
            fields["connections"] = {"entries": counts.entries, "lagMs": counts.lag_ms, "inSync": self.standbys_in_sync}
        if self.votes:
            fields["quorum"] = {
                member: {"votes": votes.present, "needed": votes.needed, "witness": votes.witness}
                for member, votes in self.votes.items()
            }
        if self.fast_takeover:
            fields["fastTakeover"] = dict(self.fast_takeover)
        return fields

    def lacks(self, kernel_object: str) -> bool:
        """Return whether the kernel rejects one of `objects`. A rejected virtual MAC may end with "on INTERFACE"."""
        return any(name == kernel_object or name.startswith(f"{kernel_object} on ") for name in self.rejected_objects)

    def role(self, name: str) -> str:
        """Return "primary" or "secondary"."""
        return "primary" if name == self.members[0].name else "secondary"


def of_member(member: str, group: str, problems: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return a member's problems that concern a group, except the missed peers, which `Presence` shows."""
    relevant = (problem for problem in problems if problem.member == member and problem.concerns(group))
    return tuple(problem for problem in relevant if problem.kind != ProblemKind.PEER or problem.endangers_failover)


def problem_line(problem: Problem) -> str:
    """Return a complete problem as a line of text: its reason, its message, and its effect if it has one."""
    effect = f" (effect: {problem.effect})" if problem.endangers_failover else ""
    return f"{problem.reason}: {problem.message}{effect}"


def check_title(name: str) -> str:
    """Return the display name of a health check. The built-in check is named for what it covers."""
    return "routes, rules and virtual MAC" if name == OBJECTS_CHECK else name
