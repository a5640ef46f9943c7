"""All groups of one node. `ownership.group` and `ownership.guards` describe what a single group does.

`Node` calls `decide`, which gives each group's state machine a snapshot of this node and its peers, and collects the
results: state changes, the entries for the next frame, and how soon that frame must go out. The groups are independent,
except when an edit moves an address from one to another (`ownership.address_moves`).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Container, Iterator, Mapping, ValuesView

import msgspec

from vyos_agent.core import frame_builder, report_facts
from vyos_agent.core.effects import Acquired, Decided, Persist, Prepare, Recheck, Serve
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.election.ranking import Candidate, Claim
from vyos_agent.core.election.snapshot import GroupSnapshot, GroupView, NodeSnapshot, Standing, view
from vyos_agent.core.events import Forced, GatewayHealth, Hint, Rechecked
from vyos_agent.core.member_health import ALL_SERVICES
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import NEVER_MS, Config, Damage, MemberId, wire_id
from vyos_agent.core.ownership import guards, recheck
from vyos_agent.core.ownership.address_moves import AddressMoves
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.summary import Summary
from vyos_agent.core.wire_entries import GroupEntry
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, Reason, State

REMOVED_EPOCHS_MAX = 256
"""How many epochs of removed groups are kept. A group that is added again continues from its epoch."""


@dataclasses.dataclass(slots=True)
class Decisions:
    """The result of one decision for all groups."""

    decided: list[Decided] = dataclasses.field(default_factory=list)
    acquired: list[Acquired] = dataclasses.field(default_factory=list)
    send_now: bool = False
    """A frame must be sent at once."""
    send_soon: bool = False
    """A frame must be sent soon: to relay another member's claim, or because the guardian's task has changed."""
    report_changed: bool = False
    profiles_changed: bool = False
    """A peer's gateway profile has changed. That alone does not count as `report_changed`."""


class Groups:
    """The state machines of all groups, by name."""

    def __init__(self, health: LocalHealth, epochs: Mapping[str, int]) -> None:
        self.entries: dict[str, GroupEntry] = {}
        """The entry of each group in this node's frame."""
        self.awaits_ack = False
        """Whether an acknowledgement alone can change a decision."""
        self.summary = Summary(())
        self._health = health
        self._machines: dict[str, GroupMachine] = {}
        self._snapshots: dict[str, GroupSnapshot] = {}
        self._epochs = dict(epochs)
        self._serve = Serve({})
        self._prepare = Prepare({})
        self._recheck = Recheck({})
        self._served: set[str] = set()
        """The groups in the last result of `serving`."""
        self._address_moves = AddressMoves(self._machines)

    @property
    def all(self) -> ValuesView[GroupMachine]:
        """All groups, including removed groups and groups for which this node only relays claims."""
        return self._machines.values()

    def get(self, name: str) -> GroupMachine | None:
        """Return a group by its name."""
        return self._machines.get(name)

    def standings(self, name: str) -> Mapping[MemberId, Standing]:
        """Return what the living peers stated about a group at the last decision."""
        return self._snapshots[name].view.standings if name in self._snapshots else {}

    def configure(
        self, config: Config, held: Container[Address], now: int, *, running: bool, new_generation: bool
    ) -> None:
        """Apply a new configuration, and release the groups that it no longer has.

        `held` are the addresses that the kernel may hold. `running` means that this node has finished listening.
        `new_generation` means that the generation has increased.
        """
        used = self._used_addresses()
        self._address_moves.begin(config, held, now, new_generation=new_generation)

        names = {group.name for group in config.groups}
        for machine in self.all:
            if machine.group.name not in names:
                machine.remove(now)

        for group in config.groups:
            moved_in = self._address_moves.moved_into(group)
            if group.name in self._machines:
                machine = self._machines[group.name]
                # If `running`, this makes the group's new addresses pending, including those in `moved_in`.
                machine.reconfigure(group, now, running=running)
            else:
                epoch = self._epochs.get(group.name, 0)
                fresh_ms = now if running else None
                machine = GroupMachine(group, config.me, now, epoch=epoch, fresh_since_ms=fresh_ms)
                machine.pending_config.delay(moved_in, now)
                self._machines[group.name] = machine
            if moved_in:
                machine.defence.record_moved_in()
            unused = {address.scoped for address in group.addresses} - used
            machine.first_use.configure(unused, now, asks=config.asks_first)

    def _used_addresses(self) -> set[str]:
        """Return the addresses that a member has held in any group. They need no conflict probe."""
        used: set[str] = set()
        for machine in self.all:
            used.update(address.scoped for address in machine.relocations.addresses)
            used.update(machine.first_use.known(address.scoped for address in machine.group.addresses))
        return used

    def stop(self, now: int, *, at_once: bool) -> None:
        """Give all groups away, because this member leaves."""
        for machine in self.all:
            machine.stop(now, Reason.LEAVING, at_once=at_once)

    def handle_stall(self, now: int, reason: Reason, *, spare_linked: bool) -> None:
        """Handle a stall in all groups.

        `spare_linked` means that only the heartbeat links were down. Owners whose address links have a carrier are not
        affected.
        """
        for machine in self.all:
            if not (spare_linked and machine.state in OWNING and self._health.has_all_links(machine.group)):
                machine.handle_stall(now, reason)

    def lacking_a_link(self) -> list[GroupMachine]:
        """Return the groups with an address whose link has no carrier. An isolated node serves none ([LINK-6])."""
        return [machine for machine in self.all if not self._health.has_all_links(machine.group)]

    def suspend_isolated(self, now: int, *, withdraw: bool) -> bool:
        """Suspend the owned groups whose address links have no carrier, after all heartbeat links were lost.

        With `withdraw`, also remove their addresses ([LINK-6]). Returns whether a group has changed.
        """
        cut_off = [machine for machine in self.lacking_a_link() if machine.state in OWNING]
        changing = [
            machine
            for machine in cut_off
            if machine.state is not State.SUSPENDED or (withdraw and not machine.is_withdrawn)
        ]
        for machine in changing:
            machine.handle_stall(now, Reason.SLEPT, withdraw=withdraw)  # SLEPT stands for any loss of contact
        return bool(changing)

    def force(self, forced: Forced, now: int, keepalive_ms: int) -> None:
        """Pass a user's command to the group that it names, or to all."""
        for machine in self.all:
            if forced.group in (None, machine.group.name):
                machine.force(forced, now, keepalive_ms)

    def hint(self, hints: Mapping[str, Hint], me: str, now: int) -> None:
        """Apply epochs that are known from the status, by group."""
        for name, hint in hints.items():
            machine = self._machines.get(name)
            if machine is not None:
                other = MemberId(wire_id(hint.owner)) if hint.owner is not None and hint.owner != me else None
                machine.hint(hint.epoch, other, now)

    def decide(self, node: NodeSnapshot, peers: Peers) -> Decisions:
        """Make all decisions for this snapshot."""
        up = self._health.up_links(node.config.interfaces)
        reachable = frozenset(peer.id for peer in peers.living() if peer.life.heard_on & up)
        outcome = Decisions()
        for machine in list(self.all):  # a copy, because a removed group may be dropped
            reported = view(peers, machine.group, reachable, node.config.generation, node.now)
            self._decide_group(machine, reported, node, peers, outcome)

        self._address_moves.finish(self._snapshots, node, peers, reachable)
        self.awaits_ack = any(machine.awaits_ack for machine in self.all)
        self.summarize()
        return outcome

    def _decide_group(
        self, machine: GroupMachine, reported: GroupView, node: NodeSnapshot, peers: Peers, outcome: Decisions
    ) -> None:
        """Make the decisions of one group, and add the results to `outcome`."""
        name = machine.group.name
        facts_before = self._report_facts(machine)
        profiles_before = self._profiles(name)

        # Gather the inputs.
        # `copy` is this member's copy of the conntrack entries. It is in doubt from the moment when it falls behind
        # until the owner's next frame, because the cause may be the owner's death.
        was_in_doubt = machine.copy.in_doubt
        current = machine.state in OWNING or name in self._health.in_sync
        machine.copy.update(reported, node.now, enabled=machine.group.connection_sync is not None, current=current)
        if machine.copy.in_doubt and not was_in_doubt:
            outcome.send_now = True  # the frame asks the owner for a reply
        self._update_forwarding(machine, reported, node)
        snap = self._snapshot(machine, reported, node)
        self._address_moves.await_old_owners(machine, node, peers)
        if machine.state in OWNING and self._snapshots.get(name, snap).has_successor != snap.has_successor:
            outcome.send_soon = True  # the guardian releases a group only if it has a successor ([GUARD-4])

        # Decide.
        was_preparing = machine.is_preparing
        state_before = machine.state
        guards.decide(machine, snap)
        # An owner's health is computed differently from a standby's, so a new state may need a new snapshot.
        if machine.state is not state_before:
            self._update_forwarding(machine, reported, node)
            snap = dataclasses.replace(snap, mine=self._own_candidate(machine, reported, node))
        self._snapshots[name] = snap
        if was_preparing and not machine.is_preparing:
            outcome.send_now = True  # addresses are added only after a frame

        # Tell the peers.
        old_entry = self.entries.get(name)
        entry = frame_builder.entry(machine, snap)
        self.entries[name] = entry
        outcome.send_now |= frame_builder.is_news(old_entry, entry)
        outcome.send_soon |= frame_builder.is_relayed_news(old_entry, entry)

        # Tell the daemon.
        decided = machine.take_decided()
        outcome.decided += decided
        if decided or self._report_facts(machine) != facts_before:
            outcome.report_changed = True
        if self._profiles(name) != profiles_before:
            outcome.profiles_changed = True
        if machine.take_acquired(snap):
            outcome.acquired.append(Acquired(name))

        # Drop a removed group once it is released, and its entry has nothing new for the peers. A negative rank
        # means that this node is not a member of the group.
        is_gone = machine.rank < 0 and not machine.is_busy and machine.group not in node.config.groups
        if is_gone and entry == old_entry and not self._address_moves.is_awaited(name):
            del self._machines[name], self._snapshots[name], self.entries[name]

    def _snapshot(self, machine: GroupMachine, reported: GroupView, node: NodeSnapshot) -> GroupSnapshot:
        """Combine the peers' view of a group with this node's own health. `GroupSnapshot` defines each field."""
        name = machine.group.name
        ports = self._health.ports_of(machine.group)
        return GroupSnapshot(
            node=node,
            view=reported,
            mine=self._own_candidate(machine, reported, node),
            judged=self._health.has_all_results(machine.group),
            healthy=self._health.checks.healthy(machine.group),
            prepared=name not in self._health.unprepared,
            check_lag_ms=self._health.checks.lag_ms(machine.group),
            rechecked=self._health.checks.rechecked.get(name, Rechecked(name, 0)),
            down=self._health.down(machine.group),
            damaged=frozenset(interface for interface, port in ports.items() if port.is_faulty(name)),
            uplinks=frozenset(interface for interface, port in ports.items() if port.is_uplink),
            own_uplink_failed=name in self._health.own_uplinks_failed,
            unverified=self._health.unverified_interfaces(machine.group) if reported.claims else frozenset(),
            reports_not_ready=name in self._health.not_ready.groups,
            reports_offline=name in self._health.not_ready.offline,
            may_lack_uplink=self._health.may_lack_uplink(machine.group),
            failed_checks=self._health.failed_checks(machine.group),
            recovering_checks=self._health.checks.recovering(machine.group),
            occupied=self._health.occupies(machine.group),
            address_links=node.config.address_links(machine.group),
        )

    def _update_forwarding(self, machine: GroupMachine, reported: GroupView, node: NodeSnapshot) -> None:
        """Update the group's forwarding results, on which `_own_candidate` depends."""
        group = machine.group
        claim = Claim(node.me, machine.epoch, max(0, machine.rank))
        gateway_health = self._health.gateways.get(group.name, GatewayHealth())
        of_ports = self._health.damage(group)
        is_doubted = any(port.is_doubted for port in self._health.ports_of(group).values())
        machine.forwarding.record_cause(
            group, node.now, is_present=bool(of_ports.total) or gateway_health.unfit, is_doubted=is_doubted
        )
        list_hash = self._health.list_hash(group)
        machine.forwarding.update(group, machine.state, claim, list_hash, reported, node.now, gateway_health)

    def _own_candidate(self, machine: GroupMachine, reported: GroupView, node: NodeSnapshot) -> Candidate:
        """Return this node as a candidate, with its checks, its broken ports (`damage`) and its forwarding results.

        A member is `suspect` from a failed forwarding check until it passes that check. A standby `awaits_trial` if it
        has failed such a check or a handover, possibly by chance. That weighs less than a present fault of a peer.
        A standby without kube-proxy serves no Service. An owner may, because the rules outlast kube-proxy ([CHECK-9]).
        """
        mine = self._health.candidate(node.me, max(0, machine.rank), machine.group, in_sync=machine.copy.in_sync)
        of_ports = self._health.damage(machine.group)
        forwarding = machine.forwarding.health
        awaits_trial = machine.state not in OWNING and machine.failures.backoff.awaits_trial(node.now)
        if forwarding.suspect:  # a failed handover must not outweigh a failed trial of the forwarding checks
            awaits_trial = forwarding.awaits_trial
        needs_proxy = reported.needs_proxy and machine.state not in OWNING
        lacks_proxy = needs_proxy and not self._health.checks.may_serve(machine.group)
        health = msgspec.structs.replace(
            mine.health,
            unserved=ALL_SERVICES if lacks_proxy else mine.health.unserved,
            damage=min(of_ports.total + forwarding.damage, Damage.USELESS),
            minor_damage=of_ports.minor,
            failures=forwarding.failures,
            not_last=forwarding.not_last,
            suspect=forwarding.suspect,
            unfit=forwarding.unfit,
            awaits_trial=awaits_trial,
        )
        return msgspec.structs.replace(mine, health=health)

    def _report_facts(self, machine: GroupMachine) -> report_facts.ReportFacts | None:
        """Return what can change a group's report without a `Decided`; None before the group's first decision."""
        name = machine.group.name
        if name not in self.entries:
            return None
        return report_facts.collect(machine, self._snapshots[name], self.entries[name])

    def _profiles(self, name: str) -> list[bytes]:
        return [standing.entry.profile for standing in self.standings(name).values() if standing.entry.profile]

    def summarize(self) -> None:
        """Recompute `summary`. Call it whenever a group changes outside of `decide`."""
        self.summary = Summary(self.pairs())

    def deadline_ms(self) -> int:
        """When the next decision is due if no event comes before."""
        return min(
            (machine.deadline_ms(self._snapshots[name]) for name, machine in self._machines.items()), default=NEVER_MS
        )

    def ask_lan(self, now: int) -> tuple[Address, ...]:
        """Return the addresses for which a conflict probe is due."""
        return tuple(address for machine in self.all for address in machine.ask_lan(now))

    def pairs(self) -> list[tuple[GroupMachine, GroupSnapshot]]:
        """Return each group that has been evaluated, with its last snapshot."""
        return [(self._machines[name], snap) for name, snap in self._snapshots.items()]

    def changed_epochs(self) -> Iterator[Persist]:
        """Yield a request to store the highest known epoch of each group, if one of them has changed."""
        epochs = {name: machine.epoch for name, machine in self._machines.items() if machine.epoch}
        if not epochs.items() <= self._epochs.items():
            removed = [(name, epoch) for name, epoch in self._epochs.items() if name not in epochs]
            self._epochs = dict(removed[-REMOVED_EPOCHS_MAX:]) | epochs
            yield Persist(dict(self._epochs))

    def changed_requests(self) -> Iterator[Serve | Prepare | Recheck]:
        """Yield the wanted host services, the moves to prepare for, and the checks to run, if these have changed."""
        previous = self._serve, self._prepare, self._recheck
        numbers = {}
        for machine, snap in self.pairs():
            number = machine.move_policy.own_recheck.number if machine.state in OWNING else recheck.requested(snap)
            if number:
                numbers[machine.group.name] = number
        self._recheck = Recheck(numbers)
        self._serve = Serve(self.serving())
        self._prepare = Prepare(
            {name: offer for name, machine in self._machines.items() if (offer := machine.results.offer) is not None}
        )
        yield from (request for request in (self._serve, self._prepare, self._recheck) if request not in previous)

    def serving(self) -> dict[str, tuple[str, ...]]:
        """Return the host services that must run, by group.

        A group without services is omitted once its old services stop, so that adding services causes a new report.
        """
        running = {}
        for name, machine in self._machines.items():
            if machine.services.wanted is None:  # not decided yet
                continue
            has_old_services = name in self._served and not machine.services.ended
            if machine.group.units or has_old_services:
                running[name] = machine.group.units if machine.services.wanted else ()
        self._served = set(running)
        return running
