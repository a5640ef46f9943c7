"""Addresses that an edit moves from one group to another. They should neither vanish nor have two holders meanwhile.

Members get an edit at different times. Say an address moves from group A, owned by r1, to group B, owned by r2:

    r2 gets the edit first   the address is *pending* in B: r2 does not add it while r1 lacks the edit
    r1 gets the edit first   the address is *relocated* in A: r1 keeps it until B's owner has it
"""

from __future__ import annotations

from collections.abc import Container, Mapping

from vyos_agent.core.election.ranking import strongest
from vyos_agent.core.election.snapshot import GroupSnapshot, NodeSnapshot, view
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, MemberId
from vyos_agent.core.ownership.group import GroupMachine
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import OWNING

OLD_ADDRESSES_MAX = 4_096
"""How many addresses of earlier configurations are remembered while a member lacks the current one. The limit only
bounds the memory if that member never gets the configuration."""


class AddressMoves:
    """The moves between the groups of one node."""

    def __init__(self, machines: Mapping[str, GroupMachine]) -> None:
        self._machines = machines
        self._old_groups: dict[str, Group] = {}
        """The group to which each address belonged before an edit, kept until all members have the edit. A group that
        was still waiting to add the address does not count."""

    def begin(self, config: Config, held: Container[Address], now: int, *, new_generation: bool) -> None:
        """Remember the group of each address, and relocate those that move. Call this before the groups get an edit."""
        newest = list(self._old_groups)[-OLD_ADDRESSES_MAX:]
        remembered = self._pending_addresses().union(newest)
        self._old_groups = {scoped: group for scoped, group in self._old_groups.items() if scoped in remembered}
        for machine in self._machines.values():
            for address in machine.group.addresses:
                if address not in machine.pending_config.addresses:
                    self._old_groups[address.scoped] = machine.group
            kept = [address for address in machine.renewed if address in held]
            machine.relocations.begin(
                machine.group.name, kept, config, now, is_owner=machine.state in OWNING, new_generation=new_generation
            )

    def moved_into(self, group: Group) -> list[Address]:
        """Return the addresses of a group that belonged to another one before an edit."""
        return [item for item in group.addresses if self._old_groups.get(item.scoped, group).name != group.name]

    def await_old_owners(self, machine: GroupMachine, node: NodeSnapshot, peers: Peers) -> None:
        """Keep delaying addresses that an edit moved to this group, while their old owner lacks that edit."""
        contested = []
        for address in machine.pending_config.addresses:
            old = self._old_groups.get(address.scoped, machine.group)
            if old.name == machine.group.name:
                continue
            reported = view(peers, old, frozenset(), node.config.generation, node.now)
            claim = strongest(reported.claims)
            owner = reported.standings.get(claim.owner) if claim is not None else None
            if owner is None:
                continue
            if owner.peer.generation < node.config.generation:
                machine.pending_config.delay([address], node.now)
            # A newer configuration than this node's may have brought the old group back.
            removed = all(group.name != old.name for group in node.config.groups)
            if owner.peer.generation > node.config.generation and removed:
                contested.append(address)
        machine.pending_config.contest(contested)

    def is_awaited(self, name: str) -> bool:
        """Whether another group waits for an address that used to belong to the group `name`."""
        pending = self._pending_addresses()
        return any(group.name == name for scoped, group in self._old_groups.items() if scoped in pending)

    def finish(
        self, snapshots: Mapping[str, GroupSnapshot], node: NodeSnapshot, peers: Peers, reachable: Container[MemberId]
    ) -> None:
        """Give up the addresses that their new groups have taken over. Forget an edit that all members have."""
        for machine in self._machines.values():
            for address, moved in list(machine.relocations.addresses.items()):
                new = self._machines[moved.group]
                if new.state in OWNING:
                    is_over = any(wanted.scoped == address.scoped for wanted in new.wanted)
                else:
                    is_over = moved.is_over(snapshots[moved.group].view, reachable, node.config, node.now)
                if is_over:
                    machine.relocations.give_up([address])
        contested = any(machine.pending_config.contested for machine in self._machines.values())
        if node.same_generation and peers.all_members_alive() and not contested:
            self._old_groups.clear()

    def _pending_addresses(self) -> set[str]:
        return {address.scoped for machine in self._machines.values() for address in machine.pending_config.addresses}
