"""Cached facts about all groups, which would otherwise be computed for every heartbeat."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Sequence

import msgspec

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import NEVER_MS, GroupId, MemberId
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.handover import MovePhase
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
        self.renews = False
        """Whether this node renews any address."""
        self.owned_interfaces: set[str | None] = set()
        self.held_by_peers: dict[tuple[str | None, MemberId], Address] = {}
        """One address that another owner holds, by interface and owner."""
        self.wants_reply = False
        self.fast_frames = False
        self.move_phase = max((machine.move_phase for machine, _ in pairs), default=MovePhase.NONE)
        self.announce_ms = {NEVER_MS}
        """When announcements are due."""
        for machine, _ in pairs:
            self.renews = self.renews or bool(machine.renewed)
            self.owned_interfaces.update(address.interface for address in machine.announced)
            if machine.state is State.STANDBY and (claim := machine.owner_tracker.owner) is not None:
                for address in machine.expected_at_owner:
                    self.held_by_peers.setdefault((address.interface, claim.owner), address)
            if machine.wants_reply:
                self.wants_reply = True
            if machine.fast_frames:
                self.fast_frames = True
            self.announce_ms.add(machine.announcements.due_ms)

    @functools.cached_property
    def releasable(self) -> Releasable:
        """What the guardian may release."""
        return releasable(self._pairs)
