"""Cached facts about all groups, which would otherwise be computed for every heartbeat."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Sequence

import msgspec

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import NEVER_MS, GroupId, MemberId
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.handover import MovePhase
from vyos_agent.core.ownership.waits import NoMove
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, State


class Releasable(msgspec.Struct, frozen=True):
    """The groups that another member can take, and the addresses of the other groups."""

    ids: frozenset[GroupId]
    names: frozenset[str]
    kept: frozenset[Address]


def releasable(groups: Iterable[tuple[GroupMachine, GroupSnapshot]]) -> Releasable:
    """Return what the guardian, a second process, may release if the daemon dies or hangs.

    Groups that no standby should take over are kept ([GUARD-4]).
    """
    released: dict[GroupId, str] = {}
    kept: set[Address] = set()
    for machine, snap in groups:
        if machine.state is State.YIELDING or (machine.state in OWNING and snap.has_successor):
            released[machine.id] = machine.group.name
        else:
            kept.update(machine.wanted)
    return Releasable(frozenset(released), frozenset(released.values()), frozenset(kept))


class Summary:
    """Cached facts about all groups. `Groups.summarize` recomputes them when a group changes."""

    def __init__(self, pairs: Sequence[tuple[GroupMachine, GroupSnapshot]]) -> None:
        self._pairs = pairs
        machines = [machine for machine, _ in pairs]
        self.renews = any(machine.renewed for machine in machines)
        """Whether this node renews any address."""
        self.owned_groups = frozenset(machine.group.name for machine in machines if machine.state in OWNING)
        self.owned_interfaces = {address.interface for machine in machines for address in machine.announced}
        self.wants_reply = any(machine.wants_reply for machine in machines)
        self.fast_frames = any(machine.fast_frames for machine in machines)
        self.move_phase = max((machine.move_phase for machine in machines), default=MovePhase.NONE)
        self.awaits_room = any(machine.results.wait is NoMove.CONGESTED for machine in machines)
        self.announce_ms = {NEVER_MS, *(machine.announcements.due_ms for machine in machines)}
        """When announcements are due."""
        self.held_by_peers: dict[tuple[str | None, MemberId], Address] = {}
        """One address that another owner holds, by interface and owner."""
        for machine in machines:
            if machine.state is State.STANDBY and (claim := machine.owner_tracker.owner) is not None:
                for address in machine.expected_at_owner:
                    self.held_by_peers.setdefault((address.interface, claim.owner), address)

    @functools.cached_property
    def releasable(self) -> Releasable:
        """What the guardian may release."""
        return releasable(self._pairs)
