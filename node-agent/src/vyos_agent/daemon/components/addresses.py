"""Pass addresses, routes and rules to the address worker, and report the addresses that this node cannot hold.

The core's `Hold` says what the kernel should have. The worker applies that in its own thread, and its result returns to
the core as `Held`. The worker serves all clusters, and knows this one by its `AddressScope`.
"""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import Iterator, Mapping

import msgspec

from vyos_agent.core.effects import Effect, Hold
from vyos_agent.core.events import Held, Occupied
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice, Repaired
from vyos_agent.daemon.kernel.addresses import kube_proxy
from vyos_agent.daemon.kernel.addresses.address_worker import AddressScope, AddressWorker
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.links import name_advice
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.routing.objects import MemberPath
from vyos_agent.daemon.state_store import StateStore
from vyos_api.agent.node_config import Address, Macvlan, is_link_local
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import AddressProblem, FailoverEffect, ProblemKind
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import State
from vyos_api.status.problems import Problem

logger = logging.getLogger(__name__)


class AddressComponent(Component):
    """The shared addresses of one cluster in the kernel."""

    def __init__(
        self,
        member: LocalMember,
        worker: AddressWorker,
        node_addresses: NodeAddresses,
        release: PreparedRelease,
        links: Links,
        state: StateStore,
    ) -> None:
        self._links = links
        self._member = member
        self._worker = worker
        self._node_addresses = node_addresses
        self._failed: dict[Address, str] = {}
        """The error of each address that could not be added."""
        self._without_link: set[Address] = set()
        """Those of `_failed` whose interface was down or missing. They are forgotten when it is up."""
        self._lifetimes_ms: Mapping[Address, int] = {}
        """The address lifetimes in the core's latest Hold effect."""
        self._occupied: dict[Address, str] = {}
        """Shared addresses that the administrator has set permanently on this node, and the interface of each."""
        self._examined: frozenset[Address] = frozenset()
        """The shared addresses that `_log_other_subnets` has seen."""
        self._scope = AddressScope(member.desired.config.cluster, self._named(), member.may_hold, self._held, release)
        self._state = state
        self._scope.unmarked = state.addresses(member.desired.core.cluster_id, member.desired.uid).unmarked
        self._scope.on_unmarked = self._save_unmarked
        worker.open(self._scope)

    @property
    def is_adding(self) -> bool:
        """Whether the core has granted a changed set of addresses, and the worker has not reported its result yet."""
        return self._scope.reported is None and any(self._lifetimes_ms.values())

    def configure(self) -> list[Occupied]:
        self._failed = {}
        self._without_link = set()
        core = self._member.desired.core
        self._worker.rescope(self._scope, self._named(), core.macvlans, core.objects)
        self._log_other_subnets()
        return [self._find_occupied()]

    def perform(self, effect: Effect, at_ms: int) -> None:
        if isinstance(effect, Hold):
            if effect.objects:
                self._protect()
            self._lifetimes_ms = effect.lifetimes_ms
            self._hold_uplinks()
            self._worker.hold(self._scope, effect.lifetimes_ms, at_ms, effect.objects)

    def observe(self, notice: Notice) -> None:
        if notice is Change.NODE_ADDRESSES:
            before = self._occupied
            event = self._find_occupied()
            if before != self._occupied:
                self._member.turn(event)
        elif notice is Change.INTERFACES:
            self._forget_failures(set(filter(self._has_link, self._without_link)))
        elif isinstance(notice, Repaired):
            self._forget_failures(set(notice.addresses))
        elif notice is Change.REPORT:
            self._hold_uplinks()
            if any(group.objects for group in self._member.desired.core.groups):
                self._protect()

    def problems(self) -> Iterator[Problem]:
        me = self._member.desired.core.me
        cluster = self._member.desired.config.cluster
        for group in self._member.desired.core.my_groups:
            for address in group.addresses:
                if address in self._failed:
                    # Only an owner adds addresses, so a standby notices only the repair of a cause that it can see.
                    mistake = self._failed[address]
                    hint = f"repair it; if this stays, run vyos-cluster force active {cluster}/{group.name} there"
                    link = self._links.get(address.interface)
                    if address.interface and link is not None and link.port_of:
                        mistake, hint = name_advice.instead_of_port(me, address.interface, link.port_of)
                    yield Problem(
                        kind=ProblemKind.ADDRESS,
                        name=address.text,
                        state=AddressProblem.FAILED,
                        group=group.name,
                        reason=DegradedReason.ADDRESS_FAILED,
                        effect=FailoverEffect.RANKS_LOWER,
                        fact=f"{me} cannot add {address.text}: {mistake}",
                        advice=hint,
                    )
                if address.interface is None:
                    text = f"{address.ip}/{address.prefix}"
                    yield Problem(
                        kind=ProblemKind.ADDRESS,
                        name=text,
                        state=AddressProblem.NO_INTERFACE,
                        group=group.name,
                        reason=DegradedReason.ADDRESS_FAILED,
                        effect=FailoverEffect.RANKS_LOWER,
                        fact=f"no interface of {me} is in the subnet of {text}",
                        advice="add the interface's name to it",
                    )

        for address, interface in self._occupied.items():
            hint = "remove it there, or take it out of the cluster"
            if interface == kube_proxy.INTERFACE:
                hint = "set strictARP in kube-proxy"
            yield Problem(
                kind=ProblemKind.ADDRESS,
                name=address.text,
                state=AddressProblem.OCCUPIED,
                group=self._member.desired.core.group_of(address),
                reason=DegradedReason.ADDRESS_OCCUPIED,
                effect=FailoverEffect.BLOCKS_TAKEOVER,
                fact=f"{address.ip} is configured permanently on {interface} of {me}",
                advice=hint,
                cause=interface,
            )

    async def close(self, *, keep: bool) -> None:
        self._worker.close(self._scope, keep=keep)

    def _hold_uplinks(self) -> None:
        """Keep an owner's uplinks and their routes up, even while an edit leaves the owner without an address."""
        uplinks: dict[Macvlan, bool] = {}
        for group in self._member.desired.core.groups:
            if not group.uplinks:
                continue
            reports = self._member.node.report().groups
            owns = any(report.name == group.name and report.state is State.OWNER for report in reports)
            lifetimes_ms = [self._lifetimes_ms[address] for address in group.addresses if address in self._lifetimes_ms]
            if owns or lifetimes_ms:  # a lifetime of 0 means that a restarted daemon may still adopt the group
                is_served = owns or any(lifetimes_ms)
                uplinks |= {uplink.macvlan: is_served for uplink in group.uplinks if uplink.macvlan}
        self._worker.hold_uplinks(self._scope, uplinks)

    def _protect(self) -> None:
        """Give the worker the paths to the other members, which a group's routes and rules must not divert."""
        peers = self._member.peer_addresses()
        paths = (MemberPath(peer.member, peer.address, peer.source, peer.interface) for peer in peers)
        self._worker.protect(self._scope, frozenset(path for path in paths if not is_link_local(path.address)))

    def _named(self) -> frozenset[Address]:
        """Return all shared addresses that the configuration names."""
        return frozenset(address for group in self._member.desired.core.groups for address in group.addresses)

    def _log_other_subnets(self) -> None:
        """Log one new shared address of each interface that is in none of that interface's subnets.

        This is how a typo looks, such as 192.168.10.123/24 beside 192.168.0.11/24, and every check passes with it. But
        a second subnet on one LAN looks the same, so it is not a problem.
        """
        lines = {}
        for address in sorted(self._named() - self._examined):
            link = self._links.get(address.interface)
            ip = ipaddress.ip_address(address.ip)
            if link is None or ip.is_link_local or address.prefix == ip.max_prefixlen:
                continue
            own = (entry for entry in self._node_addresses.on(link.index) if entry.ip.version == ip.version)
            subnets = [entry.network for entry in own if not entry.ip.is_link_local]
            if subnets and not any(ip in subnet for subnet in subnets):
                lines[link.index] = f"{ip} is outside of the subnet {subnets[0]} of {address.interface}"
        self._examined = self._named()

        log = ClusterLogger(logger, self._member.desired.config.cluster)
        for line in lines.values():
            log.info("%s: if that is not intended, correct the address or its interface in the spec", line)

    def _find_occupied(self) -> Occupied:
        permanent_on = self._node_addresses.permanent_on
        self._occupied = {address: name for address in sorted(self._named()) if (name := permanent_on(address))}
        return Occupied(frozenset(address.scoped for address in self._occupied))

    def _save_unmarked(self, unmarked: frozenset[tuple[int, str, int]]) -> None:
        desired = self._member.desired
        record = self._state.addresses(desired.core.cluster_id, desired.uid)
        self._state.save_addresses(desired.core.cluster_id, msgspec.structs.replace(record, unmarked=unmarked))

    def _has_link(self, address: Address) -> bool:
        link = self._links.get(address.interface)
        return link is not None and link.up

    def _forget_failures(self, repaired: set[Address]) -> None:
        if not repaired.isdisjoint(self._failed):
            self._failed = {address: error for address, error in self._failed.items() if address not in repaired}
            self._without_link -= repaired
            self._member.problems_changed()

    def _held(self, held: Held) -> None:
        # A rejected address is no longer requested, so it counts as failed until it is held, its cause is seen to end,
        # or the spec changes.
        failed = {**self._failed, **held.failed}
        self._failed = {address: error for address, error in failed.items() if address not in held.addresses}
        self._without_link -= held.addresses | held.failed.keys()
        self._without_link |= {address for address in held.failed if not self._has_link(address)}
        self._member.notify(held)
        self._member.turn(held)
