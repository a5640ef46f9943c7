"""Announce the addresses on the LAN, and find out whether other hosts reply for them.

This component connects one cluster to the daemon's `Announcer` and `Prober`:

* It sends the announcements that the core asks for: `Announce` at once, `AnnounceAgain` within the packet budget.
* For `AskLan`, it probes addresses before they are added. The `AddressRecord` decides whose replies count.
* `AddressChecks` regularly checks who replies for each address. Its failures become problems in the status.
* `UnheardPeers` finds the peers that reply on the LAN although their heartbeats do not arrive.
* `LateClients` corrects the hosts to which a dead owner's kernel still replies.
* As an owner, it *teaches* the switches on which port each virtual MAC address is.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import ipaddress
from collections.abc import Callable, Collection, Iterator, Mapping

from vyos_agent.core.effects import Announce, AnnounceAgain, AskLan, AskNeighbors, Decided, Effect
from vyos_agent.core.events import AddressUsed, ConflictEnded, Held, LanAnswered
from vyos_agent.daemon.components.component import (
    Announced,
    Change,
    Component,
    DuplicateAddress,
    LocalMember,
    Notice,
    Verified,
)
from vyos_agent.daemon.components.late_clients import LateClients
from vyos_agent.daemon.components.unheard_peers import UnheardPeers
from vyos_agent.daemon.lan.address_checks import AddressChecks
from vyos_agent.daemon.lan.address_probe import ProbeFailure, explain
from vyos_agent.daemon.lan.address_record import AddressRecord
from vyos_agent.daemon.lan.announcer import Announcer
from vyos_agent.daemon.lan.neighborhood import PROMPT_REPLY_S, Members, Neighborhood
from vyos_agent.daemon.lan.packets import BROADCAST
from vyos_agent.daemon.lan.prober import Prober
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.state_store import StateStore
from vyos_agent.daemon.telemetry import heartbeat_advice
from vyos_api.agent.node_config import Address, Macvlan, macvlans
from vyos_api.condition_reasons import DegradedReason, FailoverReason
from vyos_api.problem_kinds import AddressProblem, FailoverEffect, ProblemKind
from vyos_api.states import AWAY, Reason, State
from vyos_api.status.problems import Problem

TEACH_S = 1.0
"""How often an owner sends a frame from each virtual MAC address, as VRRP does by default. The frame corrects the MAC
table of a switch that has forgotten the address, or has learned it on the port of a previous owner."""
ECHO_MS = 50
"""For how long a frame from a virtual MAC address may be the reflection of this member's own announcement. It is also
the shortest time between two equal reports to the core, because the frames may be forged."""
PEER_REPLY_S = 1.5 * PROMPT_REPLY_S
"""How long a repeat waits for a peer's reply. It must be short, because the port may begin to forward meanwhile."""
REPORT_DELAY_S = 0.001
"""How long a changed result waits for others, per address. A report with a problem for each takes a tenth of it."""


class LanComponent(Component):
    """ARP and neighbor discovery for one cluster."""

    def __init__(
        self,
        member: LocalMember,
        prober: Prober,
        announcer: Announcer,
        neighborhood: Neighborhood,
        state: StateStore,
        replying_next_hops: Callable[[], Collection[bytes]],
        late_clients: Callable[[Callable[[Address], bool], Callable[[Address], None]], LateClients],
    ) -> None:
        self._state = state
        self._member = member
        self._announcer = announcer
        self._neighborhood = neighborhood
        self._repeats: set[asyncio.Task[None]] = set()
        """The runs of `_repeat_unless_peer_replies`."""
        self._in_use: dict[Address, bytes] = {}
        """The shared addresses that the latest probe found on other hosts, with the MAC address of each host."""
        self._sources: Mapping[str, Mapping[str | None, str]] = {}
        """The source address of each peer's heartbeats, by peer and interface."""
        self._without_macvlan: Collection[Macvlan] = ()
        """The macvlans that cannot be used. Their addresses are announced with the real MAC address."""
        self._timer: asyncio.TimerHandle | None = None
        """The next run of `_teach`, while this member holds a virtual MAC address."""
        self._ended_conflicts: list[Address] = []
        """The addresses for the next `ConflictEnded`. A turn for each would take seconds with a thousand of them."""
        self._report_timer: asyncio.TimerHandle | None = None
        self._recent: dict[tuple[Address, bool], int] = {}
        """When each address was last seen in an announcement (True) or in another request (False)."""
        self._rivals: dict[Address, bytes] = {}
        """The MAC address of the other host in the latest conflict about each address that this member holds."""
        self._unheard_peers = UnheardPeers(member, prober, lambda: self._record)
        self._late_clients = late_clients(
            lambda address: address.scoped in self._address_checks.failures,
            self._announce_once,
        )
        self._address_checks = AddressChecks(
            prober,
            self._announce_again,
            member.desired.config.cluster,
            peer_ip=lambda name, interface: self._sources.get(name, {}).get(interface),
            on_change=self._report_soon,
            on_conflict=self._on_conflict,
            on_verified=lambda address, owner: member.notify(Verified(address, owner)),
            on_mac_conflict=self._teach_now,
            on_conflict_ended=self._on_conflict_ended,
            on_used=self._on_used,
            excuses_silence=lambda interface: member.node.excuses_silence(interface, replying_next_hops()),
            stated_macs=lambda name: self._record.macs.get(name, ()),
        )

    def configure(self) -> tuple[()]:
        self._recent.clear()
        configured = self._member.desired.core.addresses
        self._rivals = {address: mac for address, mac in self._rivals.items() if address in configured}
        return ()

    def perform(self, effect: Effect, at_ms: int) -> None:
        # The clock is read again, because the process may have been stopped since the turn began ([LEASE-5]).
        if isinstance(effect, Announce) and self._member.may_hold(now()):
            sent = []
            for address in effect.addresses:
                if self._announce(address, with_reply=effect.with_reply):
                    sent.append(address)
            self._member.notify(Announced(sent))
        elif isinstance(effect, AnnounceAgain):
            self._repeat(effect.addresses)
        elif isinstance(effect, AskLan):
            self._address_checks.ask(
                effect.addresses, functools.partial(self._probed, effect.addresses), self._yields_to
            )

    def observe(self, notice: Notice) -> None:
        core = self._member.desired.core
        if notice is Change.REPORT:
            self._sources = self._member.node.members.sources()
            self._address_checks.update(core, self._member.node)
            self._state.save_addresses(core.cluster_id, self._record.updated(core, self._member.node.report()))
            self._unheard_peers.update()
        elif isinstance(notice, Held):
            self._without_macvlan = notice.without_macvlan
            if self._timer is None and any(address.mac for address in notice.addresses):
                self._timer = asyncio.get_running_loop().call_later(TEACH_S, self._teach)
        elif isinstance(notice, Decided) and notice.reason is Reason.FIRST_CLAIM and not core.asks_first:
            self._address_checks.first_claim(core.addresses_of(notice.group))
        elif isinstance(notice, Decided) and notice.reason is Reason.PEER_DEAD and core.quiet:
            self._late_clients.begin(next(group for group in core.groups if group.name == notice.group))

    def problems(self) -> Iterator[Problem]:
        core = self._member.desired.core
        for peer, interface in self._unheard_peers.replying.items():
            yield heartbeat_advice.peer_replies(self._member.desired.config, peer, interface)

        for address, mac in self._in_use.items():
            holder, hint = self._holder(address, mac)
            yield Problem(
                kind=ProblemKind.ADDRESS,
                name=address.text,
                state=AddressProblem.IN_USE,
                group=core.group_of(address),
                reason=DegradedReason.ADDRESS_OCCUPIED,
                effect=FailoverEffect.RISKS_OUTAGE,
                fact=f"{core.me} does not add {address.ip}, because it belongs to {holder}",
                advice=hint,
                cause=mac.hex(":"),
            )

        failures = self._address_checks.failures
        unknown_owners = self._unknown_owners() if failures else {}
        for address in core.addresses:
            if address.scoped in failures:
                repliers = self._address_checks.repliers(address)
                fact, hint = explain(failures[address.scoped], repliers, address, core, self._unheard())
                rival = self._rivals.get(address) if self._member.owns(core.group_of(address)) else None
                if rival and failures[address.scoped] in (ProbeFailure.WRONG_MAC, ProbeFailure.TWO_MACS):
                    holder, hint = self._holder(address, rival)
                    fact = f"{address.scoped} is in use on both {core.me} and {holder}"
                owner = unknown_owners.get(core.group_of(address))
                if owner and failures[address.scoped] == ProbeFailure.NO_ANSWER:  # it may not know the address
                    fact += f", and the owner {owner} is not a member"
                    hint = heartbeat_advice.for_unknown_sender(self._member.desired.config)
                yield Problem(
                    kind=ProblemKind.ANSWER,
                    name=address.scoped,
                    state=failures[address.scoped],
                    group=core.group_of(address),
                    reason=FailoverReason.NOT_VERIFIED,
                    effect=FailoverEffect.RISKS_OUTAGE,
                    fact=fact,
                    advice=hint,
                    cause=address.mac or "",
                )

    async def close(self, *, keep: bool) -> None:
        self._address_checks.close()
        self._unheard_peers.close()
        self._late_clients.close()
        for task in self._repeats:
            task.cancel()
        for timer in (self._timer, self._report_timer):
            if timer is not None:
                timer.cancel()

    @property
    def _record(self) -> AddressRecord:
        return self._state.addresses(self._member.desired.core.cluster_id, self._member.desired.uid)

    def _unheard(self) -> list[str]:
        return [peer.name for peer in self._member.node.peers() if peer.state in AWAY]

    def _unknown_owners(self) -> dict[str, str]:
        """Return the address of each owner that the configuration does not name, by group."""
        node = self._member.node
        senders = node.members.unknown_senders()
        return {group.name: senders[group.owner] for group in node.report().groups if group.owner in senders}

    def _holder(self, address: Address, mac: bytes) -> tuple[str, str]:
        """Return who else replies for a shared address, with the name of that fault, and the advice."""
        host = mac.hex(":")
        checklist = heartbeat_advice.checklist(self._member.desired.config)
        if peer := self._unheard_peers.with_mac(mac):
            return f"{peer} at {host}, which is a split brain", f"its heartbeats do not arrive, so {checklist}"
        # A conflict stays reported for some seconds after its peer is heard again.
        peers = [peer.name for peer in self._member.node.peers()]
        if peer := next((peer for peer in peers if mac in self._record.macs.get(peer, ())), None):
            return f"{peer} at {host}, which is a split brain", f"if this lasts, remove the address from {peer}"
        suspects = [peer for peer in self._unheard() if self._record.may_have(peer, mac)]
        if host == address.mac:  # all members use the virtual MAC address
            suspects = self._unheard() or peers
        if suspects:
            names = " or ".join(suspects)
            holder = f"{host}, which is a split brain if that is {names}, and otherwise a duplicate address"
            return holder, f"remove it from a foreign host, or {checklist}"
        return f"the host {host}, which is a duplicate address", "remove it there, or take it out of the cluster"

    def _report_soon(self) -> None:
        """Have the report built again, once for all the addresses whose results change at about the same time."""
        if self._report_timer is None:
            delay_s = REPORT_DELAY_S * len(self._member.desired.core.addresses)
            self._report_timer = asyncio.get_running_loop().call_later(delay_s, self._report)

    def _report(self) -> None:
        self._report_timer = None
        self._member.problems_changed()

    def _on_conflict(self, address: Address, mac: bytes) -> None:
        is_first = address not in self._rivals
        self._rivals[address] = mac
        if is_first:  # a stranger who forges MAC addresses must not cause a new report for each
            self._report_soon()
        self._member.notify(DuplicateAddress(address, mac))

    def _on_conflict_ended(self, address: Address) -> None:
        if not self._ended_conflicts:
            asyncio.get_running_loop().call_soon(self._pass_ended_conflicts)
        self._ended_conflicts.append(address)

    def _pass_ended_conflicts(self) -> None:
        ended = ConflictEnded(tuple(self._ended_conflicts))
        self._ended_conflicts.clear()
        self._member.turn(ended)

    def _yields_to(self, address: Address, mac: bytes, by_proxy: bool) -> bool:
        """Return whether a reply keeps this member from adding an address ([ELECT-22]). This is a `ReplyFilter`."""
        ignores_members = by_proxy or self._member.node.outranks_unheard(address, now())
        return self._record.yields_to(address, mac, unheard=[] if ignores_members else self._unheard())

    def _on_used(self, event: AddressUsed) -> None:
        if event.is_announcement:  # the other holder's daemon lives, and serves its clients
            self._late_clients.end(self._member.desired.core.group_of(event.address))
        key = event.address, event.is_announcement
        if now() >= self._recent.get(key, 0) + ECHO_MS:
            self._recent[key] = now()
            self._member.turn(event)

    def _announce(self, address: Address, *, with_reply: bool = True) -> bool:
        if address.mac:
            self._recent[address, True] = now()  # so that `_on_used` ignores a reflection of this announcement
        if address.macvlan in self._without_macvlan:
            address = dataclasses.replace(address, mac=None)
        return self._announcer.announce(address, with_reply=with_reply)

    def _repeat(self, addresses: Collection[Address]) -> None:
        unused = []
        for address in addresses:
            if self._member.node.is_unused(address):
                unused.append(address)
            else:
                self._announce_again(address)
        if unused:
            task = background.start("repeated announcements", lambda: self._repeat_unless_peer_replies(unused))
            self._repeats.add(task)
            task.add_done_callback(self._repeats.discard)

    async def _repeat_unless_peer_replies(self, addresses: list[Address]) -> None:
        """Announce the addresses of an unused claim, unless an unheard peer replies for the first ([PORT-13]).

        When a snooping switch opens a port, ARP passes up to a second before the heartbeats. An announcement would
        then draw the owner's busy clients, and this kernel would reset their connections.
        """
        first = addresses[0]
        macs = {mac for of_peer in self._record.macs.values() for mac in of_peer}
        if macs and first.interface is not None:
            request = AskNeighbors(first.interface, owner=ipaddress.ip_address(first.ip).packed)
            peers = Members(addresses=set(), macs=macs, are_known=True)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PEER_REPLY_S):
                    # No shared address may be the sender, because that is an announcement, too.
                    result = await self._neighborhood.ask(request, [first], peers, served=lambda: ())
                if result.replied.get(request.owner):
                    return
        for address in addresses:
            self._announce_again(address)

    def _announce_again(self, address: Address) -> None:
        def announce() -> None:
            if self._member.serves(address):  # the group may have moved during the wait
                self._announce(address)

        self._announcer.within_budget(address, announce)

    def _announce_once(self, address: Address) -> None:
        self._announcer.announce_to(address, BROADCAST, functools.partial(self._member.serves, address))

    def _teach_now(self) -> None:
        """Correct the switches' MAC tables after another host has sent a frame from our virtual MAC address."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = asyncio.get_running_loop().call_later(0, self._teach)  # runs once for a batch of replies

    def _teach(self) -> None:
        """Send a frame from each virtual MAC address that this member serves, and repeat that while it holds any."""
        uplinks = {group.name: group.uplinks for group in self._member.desired.core.groups}
        report = self._member.node.report()
        held = set()
        for group in report.groups:
            if group.addresses:
                for macvlan in macvlans(*group.addresses, *uplinks.get(group.name, ())):
                    held.add((group.state, macvlan))

        self._timer = asyncio.get_running_loop().call_later(TEACH_S, self._teach) if held else None
        for state, macvlan in held:
            serving = state in (State.OWNER, State.ASKING) and macvlan not in self._without_macvlan
            if report.cut_off and not macvlan.of_uplink:  # it would draw the clients to a port that may be deaf
                continue
            if serving and self._member.may_hold(now()):
                self._announcer.teach_switches(macvlan)

    def _probed(self, asked: tuple[Address, ...], duplicates: Mapping[Address, bytes]) -> None:
        """Record the result of an `AskLan`, and pass it to the core."""
        known = self._in_use
        self._in_use = {address: mac for address, mac in known.items() if address not in asked}
        for address, mac in duplicates.items():
            if not self._member.owns(self._member.desired.core.group_of(address)):
                continue  # a standby has asked for the owner, so a reply is no conflict
            self._in_use[address] = known.get(address, mac)
            if address not in known:
                self._member.notify(DuplicateAddress(address, mac))
        self._member.turn(LanAnswered(frozenset(asked), frozenset(duplicates)))
