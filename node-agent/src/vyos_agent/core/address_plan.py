"""The addresses that the kernel must hold for all groups, their lifetimes, and the announcements that are due.

One lease covers all addresses of the cluster on this node, because they are renewed in one batch. It is as long as the
shortest lifetime in the batch. Each group decides by itself which addresses it may hold.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from vyos_agent.core.addresses.announcement_repeats import AnnouncementRepeats
from vyos_agent.core.addresses.lease import AddressLease, next_renewal_ms
from vyos_agent.core.effects import Announce, AnnounceAgain, Hold, Objects, RenewFence
from vyos_agent.core.events import Held
from vyos_agent.core.groups import Groups
from vyos_agent.core.model import Config
from vyos_agent.core.ownership import handover
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.summary import Summary
from vyos_api.agent.node_config import Address
from vyos_api.lease_timing import LIFETIME_MIN_MS
from vyos_api.states_and_reasons import Fence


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

    def __init__(self) -> None:
        self.lease = AddressLease()
        self.repeats = AnnouncementRepeats()
        self.held: frozenset[Address] | None = None
        """The addresses that the kernel last reported; None before its first report."""
        self._asked: frozenset[Address] | None = None
        self._objects: Objects = {}
        """The routes and rules that were asked for."""
        self._possible: frozenset[Address] = frozenset()
        """Addresses that were requested since the kernel's last report. They may exist already."""
        self._last: _Renewal | None = None
        self._complete = False
        """Whether the kernel holds all addresses of the last renewal."""

    def record(self, held: Held) -> None:
        """Record which addresses the kernel holds."""
        self._possible = (self.held or frozenset()).intersection(held.failed)  # a rejected renewal removes nothing
        self.held = held.addresses
        self._complete = self._last is not None and self.held.issuperset(self._last.fence.addresses)

    @property
    def maybe_held(self) -> frozenset[Address] | None:
        """All addresses that the kernel may hold; None before its first report."""
        return None if self.held is None else self.held | self._possible

    def may_hold(self, now: int) -> bool:
        """Whether the lease is valid, so that addresses may be added, renewed and announced ([LEASE-5])."""
        return now < min(self.lease.end_ms, self.lease.write_by_ms)

    def lapsed(self, machines: Iterable[GroupMachine], now: int) -> bool:
        """Whether the lease expired while this node should hold addresses, because the process stalled."""
        return 0 < self.lease.end_ms <= now and any(m.renewed for m in machines)

    def first(self, config: Config) -> Hold:
        """Return the first request: keep addresses that could be adopted, remove the others, and report what exists."""
        self._asked = frozenset(config.addresses)
        self._objects = {g.name: g.objects for g in config.my_groups if g.objects}
        return Hold(dict.fromkeys(self._asked, 0), self._objects)

    def removal(self, machines: Iterable[GroupMachine]) -> Hold | None:
        """Return a request that removes the addresses that are no longer wanted, if there are any."""
        wanted = _wanted(machines)
        objects = self._wanted_objects(machines)
        if self._asked is None or self.held is None or not (self._asked - wanted or self._objects.keys() - objects):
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

    def renewal(self, groups: Groups, config: Config, now: int) -> tuple[Hold | RenewFence, ...]:
        """Return a request that renews every address that this node may renew, or nothing if no renewal is due."""
        summary = groups.summary
        before = self._last
        if not summary.renews:
            return ()
        last = before
        life_ms = self.lease.life_ms(config)
        if last is None or last.summary is not summary or last.life_ms != life_ms:
            last = self._last = self._renewal(groups.all, summary, life_ms, now, quiet=config.quiet)
            self._complete = self.held is not None and self.held.issuperset(last.fence.addresses)
        repeats = last is before or (before is not None and last.hold == before.hold)
        if repeats and self._complete and now < self.lease.fresh_until_ms:
            return (last.fence,) if config.fence is Fence.NFTABLES else ()
        self.lease.renew(now, last.shortest_ms, last.write_by_ms, next_renewal_ms(config, last.shortest_ms, now))
        return (last.hold,)

    def _renewal(
        self, machines: Iterable[GroupMachine], summary: Summary, life_ms: int, now: int, *, quiet: bool
    ) -> _Renewal:
        owned = [m for m in machines if m.renewed]
        lives_ms: dict[Address, int] = {}
        for machine in owned:
            longest_ms = min(life_ms, machine.authority.life_ms(now))
            # Only quiet addresses may have more: other lifetimes show a restarted daemon whether it was in a handover.
            short_ms = min(longest_ms, LIFETIME_MIN_MS * (handover.slowdown(machine.group) if quiet else 1))
            for address in machine.renewed:
                lives_ms[address] = short_ms if machine.short_lease or address in machine.relocated else longest_ms
        write_by_ms = min(m.authority.until_ms for m in owned) - LIFETIME_MIN_MS
        self._possible |= lives_ms.keys() - (self.held or frozenset())
        self._asked, self._objects = _wanted(machines), self._wanted_objects(machines)
        hold = Hold({address: lives_ms.get(address, 0) for address in self._asked}, self._objects)
        return _Renewal(summary, life_ms, hold, RenewFence(tuple(lives_ms)), min(lives_ms.values()), write_by_ms)

    def _wanted_objects(self, machines: Iterable[GroupMachine]) -> Objects:
        """Return the routes and rules of the groups that may add their addresses, or that keep them."""
        owned = (m for m in machines if m.group.objects and (m.renewed or (m.wanted and m.group.name in self._objects)))
        return {m.group.name: m.objects for m in owned}

    def served(self, machines: Iterable[GroupMachine], now: int) -> list[Address]:
        """Return the addresses of these groups that this node may announce now ([ARP-2])."""
        if self.held is None or not self.may_hold(now):
            return []
        return [address for machine in machines for address in machine.announced if address in self.held]

    def announcements(self, groups: Groups, config: Config, now: int) -> Iterator[Announce | AnnounceAgain]:
        """Yield the announcements that are due now. A group whose addresses are not ready yet stays due."""
        disturbed = self.repeats.take_due(now)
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
            yield AnnounceAgain(tuple(again))


def _wanted(machines: Iterable[GroupMachine]) -> frozenset[Address]:
    return frozenset(address for m in machines for address in m.wanted)
