"""Compare the owners that the core knows with the replies on the LAN, and announce an address again after a conflict.

A conflicting reply is not authenticated, so it never moves a group. But other hosts may have cached it, so the owner
announces its address again.

`LanComponent` has one `AddressChecks` for its cluster. The daemon's `Prober` sends the requests and reads the replies.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine, Mapping

from vyos_agent.core.events import AddressUsed
from vyos_agent.core.model import Config
from vyos_agent.core.node import Node
from vyos_agent.daemon.lan.address_probe import ClusterProbes, Repliers, Role
from vyos_agent.daemon.lan.duplicate_search import ReplyFilter, any_reply
from vyos_agent.daemon.lan.prober import Prober
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address
from vyos_api.states import AWAY, OWNING, State

GAP_MS = 10_000
"""The shortest interval between announcements after a conflict, so that two nodes do not trigger each other."""
RECHECK_MS = 500
"""The interval of the probes during a conflict. It keeps ARP below the 15 packets a second that switches allow."""
CEDED = Role(owner=None, mine=False)
"""No reply for an address that is left to a peer is wrong, but the core still needs that peer's announcements."""

OnDuplicates = Callable[[Mapping[Address, bytes]], None]


class AddressChecks:
    """Checks the owners of one cluster's addresses. Call `update` whenever the core's report changes."""

    def __init__(
        self,
        prober: Prober,
        announce: Callable[[Address], object],
        name: str,
        *,
        peer_ip: Callable[[str, str], str | None],
        on_change: Callable[[], None],
        on_conflict: Callable[[Address, bytes], None],
        on_verified: Callable[[Address, str], None],
        on_mac_conflict: Callable[[], None] = lambda: None,
        on_conflict_ended: Callable[[Address], None] = lambda address: None,
        on_used: Callable[[AddressUsed], None] = lambda event: None,
        excuses_silence: Callable[[str], bool] = lambda interface: False,
        stated_macs: Callable[[str], Collection[bytes]] = lambda member: (),
        clock: Callable[[], int] = now,
    ) -> None:
        """`on_conflict(address, mac)` is called when another node claims one of the addresses, at most once per GAP_MS.
        `on_mac_conflict()` is called each time that another node sends from a virtual MAC address of this one.
        The other functions are those of `ClusterProbes`."""
        self._prober = prober
        self._on_conflict = on_conflict
        self._on_mac_conflict = on_mac_conflict
        self._on_used = on_used
        self._asking: set[asyncio.Task[None]] = set()
        """The checks of the LAN that are in progress."""
        self._announce = announce
        self._clock = clock
        self._node: Node | None = None
        self._rechecks = 0
        """How often to probe for the end of a conflict: for one dead interval, and only with fast takeover."""
        self._announced_ms: dict[Address, int] = {}
        """When this member last reacted to a conflict about each address."""
        self._probes = ClusterProbes(
            prober,
            name,
            peer_ip=peer_ip,
            on_change=on_change,
            on_duplicate=self._on_duplicate,
            on_verified=on_verified,
            on_conflict_ended=on_conflict_ended,
            on_used=self._report_use,
            excuses_silence=excuses_silence,
            stated_macs=stated_macs,
        )

    def update(self, core: Config, node: Node) -> None:
        """Update this member's role for each address, which determines the expected replies."""
        self._node = node
        self._rechecks = 1 + core.dead_ms // RECHECK_MS if core.fast_takeover_ms else 0

        groups = {group.name: group for group in core.groups}
        roles = {}
        for report in node.report().groups:
            if report.name not in groups:
                continue
            role = Role(report.owner, mine=report.state in OWNING)
            for address in groups[report.name].addresses:
                if address.interface is not None and address.scoped not in report.needs_conflict_probe:
                    roles[address] = CEDED if address in report.ceded else role
        self._probes.set(roles)

    def first_claim(self, addresses: Collection[Address]) -> None:
        """Ask the LAN whether addresses without a known owner are in use, and report each reply as a conflict."""
        self.ask(addresses, lambda duplicates: self._prober.report(self._probes, duplicates))

    def ask(self, addresses: Collection[Address], on_result: OnDuplicates, counts: ReplyFilter = any_reply) -> None:
        """Ask the LAN which of these addresses other hosts have. `on_result` is called once, with their MACs."""
        self._start(lambda: self._ask(addresses, on_result, counts))

    def _start(self, check: Callable[[], Coroutine[None, None, None]]) -> None:
        task = background.start("address probes", check)
        self._asking.add(task)
        task.add_done_callback(self._asking.discard)

    async def _ask(self, addresses: Collection[Address], on_result: OnDuplicates, counts: ReplyFilter) -> None:
        peers = self._node.report().peers if self._node is not None else ()
        live_peers = [peer.name for peer in peers if peer.state not in AWAY]
        on_result(await self._prober.find_duplicates(self._probes, addresses, live_peers, counts))

    @property
    def failures(self) -> dict[str, str]:
        """The `ProbeFailure` of each address that has one, by `Address.scoped`."""
        return self._probes.failures

    def repliers(self, address: Address) -> Repliers:
        """Return whose replies have caused the failure of an address."""
        probe = self._probes.probes.get(address)
        return Repliers.UNKNOWN if probe is None else probe.repliers

    def close(self) -> None:
        """Stop checking. The `on_result` of a pending `ask` is not called."""
        for task in self._asking:
            task.cancel()
        self._probes.close()
        self._node = None

    def _report_use(self, event: AddressUsed) -> None:
        if self._node is not None and self._node.wants_address_use:
            self._on_used(event)

    def _on_duplicate(self, address: Address, mac: bytes) -> None:
        """Announce the address again if this node owns it. During a handover, replies from both nodes are normal."""
        if mac.hex(":") == address.mac:
            self._on_mac_conflict()

        at_ms = self._clock()
        last_ms = self._announced_ms.get(address)
        has_just_reacted = last_ms is not None and at_ms - last_ms < GAP_MS
        if has_just_reacted or not self._owns(address):
            return

        self._announced_ms[address] = at_ms
        if self._node is not None and self._node.may_defend(address, mac):
            self._announce(address)
        self._on_conflict(address, mac)
        if self._rechecks and not address.mac:  # the switches learn a virtual MAC address every second
            self._start(lambda: self._announce_when_alone(address))

    async def _announce_when_alone(self, address: Address) -> None:
        """Announce the address once an unreachable standby has undone its false fast takeover ([FAST-9])."""
        for _ in range(self._rechecks):
            await asyncio.sleep(RECHECK_MS / 1000)
            if not self._owns(address):
                return
            duplicates = await self._prober.find_duplicates(self._probes, [address])
            if not duplicates and self._owns(address):  # the group may have moved during the probes
                self._announce(address)
                return

    def _owns(self, address: Address) -> bool:
        if self._node is None or not self._node.may_hold(self._clock()):
            return False
        return any(address in group.addresses and group.state is State.OWNER for group in self._node.report().groups)
