"""The addresses that the kernel must hold for all groups, their lifetimes, and when they are announced.

Each group decides by itself which addresses it may hold. `Node` asks this module for the resulting effects.

**Holding.** An address is added with a lifetime, so that the kernel removes it if this process stalls. Renewals follow
the heartbeats. One lease covers all addresses of the cluster on this node, because they are renewed in one batch. It is
as long as the shortest lifetime in the batch. A `Hold` lists all wanted addresses; a lifetime of 0 leaves one as it is.

**Announcing.** Clients and switches follow the last gratuitous ARP or neighbor advertisement that they got. A new
address gets a burst of them, and then a slow refresh. Nothing confirms that one has arrived, so a series of repeats
follows whatever may have lost or overwritten it ([ARP-5]):

    record_held          addresses were added by a takeover, or after a port failed
    record_link          a carrier has returned, or the MAC address has changed
    record_conflict_end  another host has stopped using an address
    track_ports          a port has stopped losing frames
    track_peers          a peer is heard again, and may have announced the addresses meanwhile
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from vyos_agent.core.addresses.announcement_repeats import AnnouncementRepeats
from vyos_agent.core.addresses.lease import AddressLease, next_renewal_ms
from vyos_agent.core.cut_off import CutOff
from vyos_agent.core.effects import Announce, AnnounceAgain, Hold, Objects, RenewFence
from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.events import Held, LanAnswered
from vyos_agent.core.groups import Groups
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, LinkName
from vyos_agent.core.ownership import handover
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.summary import Summary
from vyos_api.agent.node_config import Address
from vyos_api.lease_timing import LIFETIME_MIN_MS
from vyos_api.states import Fence, Reason


class _Renewal(msgspec.Struct, frozen=True):
    """A cached renewal, with the inputs from which it was computed."""

    summary: Summary
    life_ms: int
    hold: Hold
    fence: RenewFence
    shortest_ms: int
    write_by_ms: int


class AddressPlan:
    """The wanted and the actual addresses of one node."""

    def __init__(self, config: Config, groups: Groups, peers: Peers, health: LocalHealth, cut_off: CutOff) -> None:
        self._config = config
        self._groups = groups
        self._peers = peers
        self._health = health
        self._cut_off = cut_off

        self.lease = AddressLease()
        self.held: frozenset[Address] | None = None
        """The addresses that the kernel last reported; None before its first report."""
        self._asked: frozenset[Address] | None = None
        """The addresses in the last `Hold`; None before the first."""
        self._objects: Objects = {}
        """The routes and rules that were asked for."""
        self._possible: frozenset[Address] = frozenset()
        """Addresses that may exist besides `held`: those that were requested since the kernel's last report, and those
        whose renewal failed in that report."""
        self._last: _Renewal | None = None
        self._complete = False
        """Whether the kernel holds all addresses of the last renewal."""

        self._repeats = AnnouncementRepeats()
        self._doubted_ports: list[str | None] = []
        """The ports that were losing many frames at the last `track_ports`."""

    def configure(self, config: Config) -> None:
        """Apply a configuration. The next renewal is not skipped."""
        self._config = config
        self.lease.outdate()

    def due_ms(self) -> list[int]:
        """When to call `top_up` and `announcements` if no event comes before."""
        due = self.announcements_ms()
        if self.lease.end_ms and self._groups.summary.renews:
            due.append(self.lease.top_up_ms)
        return due

    def announcements_ms(self) -> list[int]:
        """When the next announcements are due."""
        return [*self._repeats.due_ms(), *self._groups.summary.announce_ms]

    # -- holding

    def record_held(self, held: Held, now: int) -> None:
        """Record which addresses the kernel holds, tell the groups, and announce the new ones."""
        is_first_report = self.held is None
        before = self.held or frozenset()
        self._possible = before.intersection(held.failed)  # a rejected renewal removes nothing
        self.held = held.addresses
        self._complete = self._last is not None and self.held.issuperset(self._last.fence.addresses)

        addresses = {address.scoped for address in held.addresses}
        added = held.added | (held.addresses - before)
        for machine in self._groups.all:
            machine.first_use.record_held(addresses)
            machine.record_kernel_result(held.addresses | held.failed.keys())
            if is_first_report:
                machine.record_leftovers(held.left_ms, now, quiet=self._config.quiet)
            machine.relocations.give_up(held.failed)
            if rejected := {address: error for address, error in held.failed.items() if address in machine.wanted}:
                machine.record_rejected(rejected, self._health.down(machine.group), now)
            if not added.isdisjoint(machine.announced):
                self._announce_added(machine, now)

    def record_probe(self, probe: LanAnswered) -> None:
        """Tell the groups the result of a conflict probe. Silence on a link that is down does not mean "free"."""
        unasked = {address for address in probe.asked if not self._health.up(address.interface)}
        for machine in self._groups.all:
            machine.record_probe(probe.asked, probe.taken | unasked)
            machine.record_kernel_result(self.held or frozenset())

    @property
    def maybe_held(self) -> frozenset[Address] | None:
        """All addresses that the kernel may hold; None before its first report."""
        return None if self.held is None else self.held | self._possible

    def may_hold(self, now: int) -> bool:
        """Whether the lease is valid, so that addresses may be added, renewed and announced ([LEASE-5])."""
        return now < min(self.lease.end_ms, self.lease.write_by_ms)

    def has_lapsed(self, now: int) -> bool:
        """Whether the lease expired while this node should hold addresses, because the process stalled."""
        return 0 < self.lease.end_ms <= now and any(machine.renewed for machine in self._groups.all)

    def first(self) -> Hold:
        """Return the first request: keep addresses that could be adopted, remove the others, and report what exists."""
        self._asked = frozenset(self._config.addresses)
        self._objects = {group.name: group.objects for group in self._config.my_groups if group.objects}
        return Hold(dict.fromkeys(self._asked, 0), self._objects)

    def removal(self) -> Hold | None:
        """Return a request that removes the addresses that are no longer wanted, if there are any."""
        if self._asked is None or self.held is None:
            return None
        wanted = self._wanted_addresses()
        objects = self._wanted_objects()
        if self._asked <= wanted and self._objects.keys() <= objects.keys():
            return None
        self._asked = wanted
        self._objects = objects
        self.lease.outdate()
        return Hold(dict.fromkeys(wanted, 0), objects)

    def withdrawal(self) -> tuple[Hold, ...]:
        """Return a request that removes all addresses, or nothing if there are none ([LEASE-13])."""
        if not self._asked:
            return ()
        self._asked = frozenset()
        self._objects = {}
        self._last = None
        return (Hold({}),)

    def top_up(self, now: int) -> tuple[Hold | RenewFence, ...]:
        """Return a renewal between two frames, if the addresses cannot wait for the next frame ([LEASE-4])."""
        lease = self.lease
        is_due = 0 < lease.top_up_ms <= now
        if is_due and lease.may_top_up(now, self._config.keepalive_ms, alone=not self._peers.living()):
            return self.renewal(now)
        return ()

    def renewal(self, now: int) -> tuple[Hold | RenewFence, ...]:
        """Return a request that renews every address that this node may renew, or nothing if no renewal is due."""
        config = self._config
        summary = self._groups.summary
        if not summary.renews:
            return ()

        # `summary` is replaced whenever a group changes, so the same object means the same addresses.
        previous = self._last
        life_ms = self.lease.life_ms(config)
        if previous is not None and previous.summary is summary and previous.life_ms == life_ms:
            renewal = previous
            is_unchanged = True
        else:
            renewal = self._renewal(summary, life_ms, now)
            is_unchanged = previous is not None and renewal.hold == previous.hold
            self._last = renewal
            self._complete = self.held is not None and self.held.issuperset(renewal.fence.addresses)

        if is_unchanged and self._complete and now < self.lease.fresh_until_ms:
            return (renewal.fence,) if config.fence is Fence.NFTABLES else ()
        fresh_until_ms = next_renewal_ms(config, renewal.shortest_ms, now)
        self.lease.renew(now, renewal.shortest_ms, renewal.write_by_ms, fresh_until_ms)
        return (renewal.hold,)

    def _renewal(self, summary: Summary, life_ms: int, now: int) -> _Renewal:
        """Give each address a lifetime of at most `life_ms`, and record the addresses as requested."""
        owned = [machine for machine in self._groups.all if machine.renewed]
        lives_ms: dict[Address, int] = {}
        for machine in owned:
            longest_ms = min(life_ms, machine.authority.life_ms(now))  # no address may outlive the group's votes
            # An address that is about to move gets the minimum. Only quiet addresses may have more, because other
            # lifetimes show a restarted daemon whether it was in a handover.
            slowdown = handover.slowdown(machine.group) if self._config.quiet else 1
            short_ms = min(longest_ms, LIFETIME_MIN_MS * slowdown)
            for address in machine.renewed:
                lives_ms[address] = (
                    short_ms if machine.short_lease or address in machine.relocations.addresses else longest_ms
                )
        write_by_ms = min(machine.authority.until_ms for machine in owned) - LIFETIME_MIN_MS

        self._possible |= lives_ms.keys() - (self.held or frozenset())
        self._asked = self._wanted_addresses()
        self._objects = self._wanted_objects()
        hold = Hold({address: lives_ms.get(address, 0) for address in self._asked}, self._objects)
        return _Renewal(summary, life_ms, hold, RenewFence(tuple(lives_ms)), min(lives_ms.values()), write_by_ms)

    def _wanted_addresses(self) -> frozenset[Address]:
        return frozenset(address for machine in self._groups.all for address in machine.wanted)

    def _wanted_objects(self) -> Objects:
        """Return the routes and rules of the groups that may add their addresses, or that keep them."""
        objects = {}
        for machine in self._groups.all:
            if not machine.group.objects:
                continue
            if machine.renewed or (machine.wanted and machine.group.name in self._objects):
                objects[machine.group.name] = machine.objects
        return objects

    # -- announcing

    def _announce_added(self, machine: GroupMachine, now: int) -> None:
        machine.announce_added(now, self._config.announce_count)
        # What caused a takeover, or broke a port, may also have disturbed the switches.
        is_handover = machine.accepted is not None
        if not is_handover or machine.reason is Reason.PORT_FAILED:
            self._repeats.restart([address.interface for address in machine.announced], self._config, now)

    def record_link(self, interface: LinkName, now: int, *, came_up: bool, has_new_mac: bool) -> None:
        """Announce again on an interface that has a carrier again, or another MAC address."""
        if has_new_mac:
            for machine in self._groups.all:
                if any(address.interface == interface for address in machine.announced):
                    machine.announcements.burst(now, self._config.announce_count)
        if came_up or has_new_mac:
            self._repeats.begin([interface], self._config, now)

    def record_conflict_end(self, address: Address, now: int) -> None:
        """Announce again, because clients may still send to the other host that had this address."""
        self._repeats.begin([address.interface], self._config, now)

    def track_ports(self, now: int) -> None:
        """Announce again on each port that has stopped losing frames, because it may have lost announcements, too."""
        ports = self._health.ports
        for name in self._doubted_ports:
            if name in ports and not ports[name].is_doubted:
                self._repeats.begin([name], self._config, now)
        self._doubted_ports = [name for name, port in ports.items() if port.is_doubted]

    def track_peers(self, now: int) -> None:
        """Announce again on all interfaces if a peer has returned."""
        self._repeats.track_peers(self._peers, self._config, now)

    def served(self, machines: Iterable[GroupMachine], now: int) -> list[Address]:
        """Return the addresses of these groups that this node may announce now ([ARP-2])."""
        if self.held is None or not self.may_hold(now):
            return []
        return [address for machine in machines for address in machine.announced if address in self.held]

    def serves(self, address: Address, now: int) -> bool:
        """Whether an address is `served`. A refresh asks this for each address, so it does not build that list."""
        if self.held is None or address not in self.held or not self.may_hold(now):
            return False
        return any(address in machine.announced for machine in self._groups.all)

    def announcements(self, now: int) -> Iterator[Announce | AnnounceAgain]:
        """Yield the announcements that are due now. A group whose addresses are not ready yet stays due."""
        groups = self._groups
        config = self._config
        disturbed = self._repeats.take_due(now)
        if not disturbed and now < min(groups.summary.announce_ms):
            return

        urgent: list[Address] = []
        mid_burst: list[Address] = []
        again: list[Address] = []
        for machine in groups.all:
            served = self.served([machine], now)
            timer = machine.announcements
            if served and now >= timer.due_ms:
                if not timer.is_urgent:
                    again += served
                elif timer.is_mid_burst:
                    mid_burst += served
                else:
                    urgent += served
                timer.take(now, interval_ms=config.announce_interval_ms, refresh_ms=config.announce_refresh_ms)
            elif not timer.is_imminent(now):
                again += (address for address in served if address.interface in disturbed)
        groups.summarize()

        if urgent:
            yield Announce(tuple(urgent))
        if mid_burst:  # with replies, the move of one address could exceed a switch's limit of 15 ARP packets a second
            yield Announce(tuple(mid_burst), with_reply=False)
        if again:
            # An owner that may be deaf must not hold back a better peer by its repeats ([PORT-9]).
            not_to_repeat = self._cut_off.not_to_repeat(groups.all, config)
            if unmuted := tuple(address for address in again if address not in not_to_repeat):
                yield AnnounceAgain(unmuted)
