"""A group as the commands show it. `from_daemon` and `from_resource` build it; `show` and `explain` render it."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Iterable, Mapping

from vyos_api.agent.control_protocol import CheckStatus, ConnectionCounts, Deviation, HandoverReport, Votes
from vyos_api.agent.node_config import OBJECTS_CHECK
from vyos_api.models import status
from vyos_api.states_and_reasons import DeviationKind, State
from vyos_cluster.output.diagnostics import CommandError

FLUX = frozenset({State.GIVING, State.SUSPENDED, State.YIELDING})
"""States in which a group is changing its owner (docs/protocol.md)."""
IN_MAINTENANCE = "it is in maintenance"
LISTENS = "it has just started, and listens"
SILENT = "it reports nothing about this group"


class Presence(enum.Enum):
    """Whether a member is heard."""

    HEARD = enum.auto()
    UNHEARD = enum.auto()
    """Never heard."""
    GONE = enum.auto()
    """Dead, or it has left."""
    UNKNOWN = enum.auto()
    """Its agent does not report, and no other member says that it is gone."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """A member of a group, according to its own report."""

    name: str
    state: str | None
    """None if it reports nothing about this group."""
    presence: Presence
    peer: str | None
    """A word for its presence, such as Dead; None for the member whose view this is."""
    monitors_lost: bool
    """Whether it does not reach all monitors of the group."""
    checks_failed: bool
    """Whether a health check of the group fails on it."""
    monitors: int | None
    """The number of monitors that it reaches; None if unknown."""
    checks: int | None
    """The number of health checks that it passes; None if unknown."""
    maintenance: bool
    candidate: bool
    """Whether it offers to take the group. It may still lack the votes."""
    hindrances: tuple[str, ...]
    """Why it cannot take the group, as clauses."""
    ready: bool | None = None
    """Whether a handover to it could begin. Only a daemon knows this, and `links`."""
    links: tuple[str, ...] = ()
    """The links over which it is heard."""
    in_sync: bool | None = None
    """Whether it has the group's connections; None if that is unknown, or without connection sync."""
    unserved: int = 0
    """How many of its failed checks are those of Kubernetes Services. They count less than monitors."""
    favored: bool = False
    """Whether the member is preferred for the group's Services, because its Node is Ready and another one is not."""
    problems: tuple[str, ...] = ()
    """What it reports about this group or the whole cluster, as far as that is known."""
    handicap: tuple[int, ...] = ()
    """Empty unless it is known not to forward. It counts before the checks, and the lower one is better."""

    @property
    def own_checks(self) -> int | None:
        """`checks`, as if those of Services passed."""
        return None if self.checks is None else self.checks + self.unserved

    @property
    def eligible(self) -> bool:
        """Whether it could take the group."""
        return not self.hindrances


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class GroupView:
    """One group. Fields with a default are known only to a daemon, or only to the status of the resource."""

    cluster: str
    name: str
    node: str | None
    """The member whose view this is, or None for a view of all reports."""
    owner: str | None
    epoch: int | None
    reason: str | None
    """Why the state of `node` last changed. Without `node`: why the owner took the group."""
    members: tuple[Member, ...]
    """In order of preference, beginning with the primary."""
    ranking: tuple[Member, ...]
    """The members again, best first."""
    resources: tuple[str, ...]
    monitors: Mapping[str, bool | None]
    """Whether `node` or the owner reaches each monitor; None while undecided."""
    checks: Mapping[str, CheckStatus]
    """The results of the health checks there, by name."""
    in_use: tuple[str, ...]
    """The addresses that are not added there, because another host has them, each with the fix."""
    failback_ms: int | None
    """None if autoFailback is off."""
    waits: tuple[str, ...]
    """Why no member makes the first claim of the group, if the reasons are known."""
    votes: Mapping[str, Votes]
    """By member; empty if the members do not vote."""
    fast_takeover: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The Arming of each member that reports one."""
    state: str | None = None
    """The state of `node`."""
    service_state: str | None = None
    objects: tuple[str, ...] = ()
    """The virtual MAC addresses, routes and rules."""
    refused: tuple[str, ...] = ()
    """Those that the kernel of `node` or of the owner refuses, as its deviations name them."""
    connections: ConnectionCounts | None = None
    """None without connection sync. The status of the resource has no numbers."""
    uplinks: tuple[str, ...] | None = None
    """The owner's addresses from the provider. None without uplinks, and in the view of a standby's daemon."""
    handover: HandoverReport | None = None
    recorded: str | None = None
    """The owner in status.groups, to which `epoch` belongs."""
    since: str | None = None
    """When the owner took the group."""
    paused: bool = False
    placement: str | None = None
    owner_label: str | None = None
    """The key of the label that `labelOwner` asks for."""

    @property
    def me(self) -> Member | None:
        """The member whose view this is. Raises CommandError."""
        if self.node is None:
            return None
        found = next((m for m in self.members if m.name == self.node), None)
        if found is None:
            primary, *secondaries = (m.name for m in self.members)  # the message is VyOS's
            roles = f"neither primary ({primary}) nor secondary ({', '.join(secondaries)})"
            raise CommandError(f"Error: this node ({self.node}) is {roles}")
        return found

    @property
    def owner_is_unknown(self) -> bool:
        """Whether a member that cannot report may own the group."""
        return self.owner is None and any(member.presence is Presence.UNKNOWN for member in self.members)

    def lacks(self, found: str) -> bool:
        """Return whether one of `objects` is refused. For a virtual MAC, only the refusal may name an interface."""
        return any(name == found or name.startswith(f"{found} on ") for name in self.refused)

    def role(self, name: str) -> str:
        """Return "primary" or "secondary"."""
        return "primary" if name == self.members[0].name else "secondary"


def problems(
    group: str, addresses: Iterable[str], deviations: Iterable[Deviation | status.Deviation]
) -> tuple[str, ...]:
    """Return a line for each deviation that may concern a group, except those that `Presence` shows."""
    ips = {text.partition("/")[0] for text in addresses}
    return tuple(
        ": ".join(filter(None, (f"{d.kind} {d.name}".strip(), d.state, d.message)))
        for d in deviations
        if d.group in ("", group) and d.kind != DeviationKind.PEER
        if d.kind != DeviationKind.ADDRESS or d.name.partition("/")[0] in ips
    )


def check_title(name: str) -> str:
    """Return the name of a health check for people, who have not configured the built-in one."""
    return "routes, rules and virtual MAC" if name == OBJECTS_CHECK else name
