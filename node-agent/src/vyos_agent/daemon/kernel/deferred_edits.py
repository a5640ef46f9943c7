"""Defer the parts of an edit that this member cannot carry out, so that a typo does not take down what works.

The member runs the new generation, but an address or a check keeps its interface, a route keeps its next hop, and a new
address is left out, together with the new routes that need it. The decision does not depend on the member's role, so a
standby can still take over.

For example, an edit moves 192.0.2.1 from eth1 to "eht1". `defer` returns the new configuration with that address still
on eth1, and a problem that says why. A *part* is an address, a route, a rule or an uplink. It is *written* if the spec
has it, and *in use* if this member runs with it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import ipaddress
from collections.abc import Iterable

import msgspec

from vyos_agent.core.addresses import routes
from vyos_agent.core.model import Config
from vyos_agent.daemon.config.configure_request import AppliedGroups, DesiredCluster
from vyos_agent.daemon.kernel.addresses import rejections
from vyos_agent.daemon.kernel.addresses.kube_proxy import has_harmless_copies
from vyos_agent.daemon.kernel.links import name_advice
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress
from vyos_api.agent.node_config import Address, Check, ForwardingProbe, Group, LinkProbe, Route, Uplink, is_link_local
from vyos_api.condition_reasons import ProgrammedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem


def has_new_parts(desired: DesiredCluster, previous: AppliedGroups) -> bool:
    """Return whether an edit adds or changes an address or a kernel object. Only then can `defer` have an effect."""
    return bool(previous.in_use and _parts(desired.core.my_groups) - _parts(previous.in_use))


def defer(open_kernel: type[Kernel], desired: DesiredCluster, previous: AppliedGroups) -> DesiredCluster:
    """Return the usable configuration, with a problem for each deferred part. Blocks. Raises OSError."""
    core = desired.core
    with contextlib.closing(open_kernel()) as kernel:
        edit = _Edit(kernel, core, previous)
        # Addresses are first, because their subnets decide which next hops are reachable.
        my_groups = [edit.with_addresses(group) for group in core.my_groups]
        my_groups = [edit.with_routes_and_checks(group, my_groups) for group in my_groups]
    if not edit.deferred:
        return desired
    by_name = {group.name: group for group in my_groups}
    groups = tuple(by_name.get(group.name, group) for group in core.groups)
    emptied = [group.name for group in core.my_groups if group.has_objects and not by_name[group.name].has_objects]
    return dataclasses.replace(
        desired,
        config=msgspec.structs.replace(desired.config, groups=groups),
        core=dataclasses.replace(core, groups=groups, with_deferred_objects=frozenset(emptied)),
        deferred=tuple(edit.deferred),
    )


def deferral(me: str, group: str, name: str, cause: str, advice: str) -> Problem:
    """Return the problem that reports a deferred part of an edit."""
    return Problem(
        kind=ProblemKind.CONFIGURATION,
        name=name,
        state=ProgrammedReason.DEFERRED,
        group=group,
        effect=FailoverEffect.IMPAIRS_SERVICE,
        fact=f"{me} does not apply {name}, because {cause}",
        advice=advice,
        cause=cause,
    )


class _Edit:
    """The difference between the running groups and those in the new spec."""

    def __init__(self, kernel: Kernel, written: Config, previous: AppliedGroups) -> None:
        self.deferred: list[Problem] = []
        self._me = written.me
        self._kernel = kernel
        self._previous = {group.name: group for group in previous.in_use}
        self._in_use = _parts(previous.in_use)
        self._removed = sorted(self._in_use - _parts(written.groups), key=str)
        self._waiting = _parts(previous.written) - self._in_use
        """The parts that were deferred before. They stay deferred even if the old interface is missing, as at boot."""
        self._moves: set[tuple[str | None, str | None]] = set()
        """The old and the new interface of each deferred address."""
        self._left_out: list[Address] = []

    def with_addresses(self, group: Group) -> Group:
        addresses = (self._address(group, address) for address in group.addresses)
        return msgspec.structs.replace(group, addresses=tuple(filter(None, addresses)), uplinks=self._uplinks(group))

    def with_routes_and_checks(self, group: Group, my_groups: list[Group]) -> Group:
        objects = (self._route(group, obj, my_groups) if isinstance(obj, Route) else obj for obj in group.objects)
        checks = (self._check(group, check) for check in group.checks)
        return msgspec.structs.replace(group, objects=tuple(filter(None, objects)), checks=tuple(checks))

    def _address(self, group: Group, address: Address) -> Address | None:
        """Return the address as written, in its old form or on its old interface, or None to leave it out."""
        if address in self._in_use:
            return address
        rejection = self._rejection(address)
        problem = rejection or self._interface_problem(address.interface)
        if not problem:
            return address
        must_wait = bool(rejection) or address in self._waiting

        same_ip = [old for old in self._removed if isinstance(old, Address) and old.ip == address.ip]
        old_form = next((old for old in same_ip if old.interface == address.interface), None)
        if old_form is not None:
            if not must_wait:
                return address
            self._report(group, address.text, f"{problem}, so the address stays as it was", address.interface)
            return old_form
        for old in same_ip:
            if address in self._waiting or self._exists(old.interface):
                self._removed.remove(old)  # several interfaces can have the same link-local address
                if self._interface_problem(address.interface):
                    self._moves.add((old.interface, address.interface))
                self._report(
                    group, address.text, f"{problem}, so the address stays on {old.interface}", address.interface
                )
                return dataclasses.replace(address, interface=old.interface)

        # A member that cannot add one address would release all addresses of the group.
        if (must_wait or not self._exists(address.interface)) and self._has_working_part(group):
            self._report(group, address.text, f"{problem}, so the group runs without this address", address.interface)
            self._left_out.append(address)
            return None
        return address

    def _has_working_part(self, group: Group) -> bool:
        """Return whether a group that has run before is of use to its clients without the addresses that cannot work.

        Its host services count only if they have run without an address, because clients reach them at the addresses.
        """
        if not self._in_use.isdisjoint(group.addresses):
            return True
        previous = self._previous.get(group.name)
        if previous is None:
            return False
        if group.units and not previous.addresses:
            return True
        return any(self._exists(address.interface) and not self._rejection(address) for address in group.addresses)

    def _rejection(self, address: Address) -> str:
        """Return why an owner could not add an address although its interface exists, or ""."""
        link = self._kernel.link(address.interface) if address.interface else None
        if link is None:
            return ""
        return self._ipv6_problem(address) or rejections.conflict(self._kernel, address, link, self._own_addresses)

    def _ipv6_problem(self, address: Address) -> str:
        return rejections.ipv6_problem(address, self._kernel.link)

    @functools.cached_property
    def _own_addresses(self) -> list[KernelAddress]:
        """The addresses of all interfaces, without the shared ones. They are read once for all parts of the edit."""
        shared = {part.ip for part in self._in_use if isinstance(part, Address)}  # kernels before 5.18 store no mark
        entries = self._kernel.addresses(skip=has_harmless_copies)
        return [entry for entry in entries if not entry.marked and entry.address not in shared]

    def _uplinks(self, group: Group) -> tuple[Uplink, ...]:
        """Keep the old uplinks if a new uplink is missing, unless a changed host service might create that uplink."""
        previous = self._previous.get(group.name)
        if previous is None or previous.units != group.units:
            return group.uplinks
        written = {uplink.interface for uplink in group.uplinks}
        unwritten = (old for old in previous.uplinks if old.interface not in written)
        removed = [old for old in unwritten if old.mac and self._exists(old.interface)]
        missing = [new for new in group.uplinks if new not in previous.uplinks and not self._exists(new.interface)]
        for new, old in zip(missing, removed, strict=False):
            self._report(group, new.text, f"{new.interface} does not exist, so the {old.text} stays", new.interface)
        return previous.uplinks if removed and missing else group.uplinks

    def _route(self, group: Group, route: Route, my_groups: list[Group]) -> Route | None:
        """Return the route as written or, if the kernel would reject it, the route that it replaces or None."""
        if route in self._in_use or route.type != "unicast":
            return route
        removed = (obj for obj in self._removed if isinstance(obj, Route))
        similar = (other for other in removed if (other.to, other.table) == (route.to, route.table))
        old = min(similar, key=lambda other: other.metric != route.metric, default=None)  # prefer the same metric
        if old is None:
            return self._new_route(group, route, my_groups)
        kept = msgspec.structs.replace(old, metric=route.metric, mac=route.mac)
        problem = self._interface_problem(route.interface) if route.interface not in (None, old.interface) else ""
        problem = problem or self._route_problem(route, my_groups)
        if not problem:
            return route
        if route not in self._waiting and self._route_problem(kept, my_groups):  # the old route is no better
            return route
        self._report(group, route.text, f"{problem}, so the {kept.text} stays")
        return kept

    def _new_route(self, group: Group, route: Route, my_groups: list[Group]) -> Route | None:
        """Return a route that replaces none, or None if it cannot work without an address that is left out.

        A rejected route counts as a failed check, so the group would move to a member that rejects it, too.
        """
        version = ipaddress.ip_network(route.to).version
        for address in self._left_out:
            if address.version != version:
                continue
            if routes.depends_on(route, [address]):
                would_fail = self._ipv6_problem(address) or self._route_problem(route, my_groups)
            else:  # such as the default route on the uplink, if IPv6 is disabled there, too
                would_fail = self._ipv6_problem(dataclasses.replace(address, interface=route.interface, mac=None))
            if would_fail:
                self._report(group, route.text, f"{address.text} is not applied, so the group runs without this route")
                return None
        return route

    def _check(self, group: Group, check: Check) -> Check:
        checks = self._previous[group.name].checks if group.name in self._previous else ()
        old = next((other.probe for other in checks if other.name == check.name), None)
        if not (isinstance(check.probe, LinkProbe | ForwardingProbe) and isinstance(old, LinkProbe | ForwardingProbe)):
            return check
        # A check is deferred only together with an address. Otherwise, a missing interface is a normal check result.
        if (old.interface, check.probe.interface) not in self._moves:
            return check
        problem = self._interface_problem(check.probe.interface)
        self._report(group, f"check {check.name}", f"{problem}, so the check stays on {old.interface}")
        return msgspec.structs.replace(check, probe=msgspec.structs.replace(check.probe, interface=old.interface))

    def _report(self, group: Group, name: str, cause: str, interface: str | None = None) -> None:
        fix = "correct the field, or the node"
        if interface is not None and not self._exists(interface):
            fix += f"; {name_advice.if_named_differently(interface)}"
        self.deferred.append(deferral(self._me, group.name, name, cause, fix))

    def _exists(self, interface: str | None) -> bool:
        return interface is not None and self._kernel.link(interface) is not None

    def _interface_problem(self, interface: str | None) -> str:
        if interface is None:
            return "no interface is in its subnet"
        if (link := self._kernel.link(interface)) is None:
            return f"{interface} does not exist"
        return "" if link.up else f"{interface} is down"

    def _route_problem(self, route: Route, my_groups: list[Group]) -> str:
        """Return why the kernel would reject a route if this member owned its groups, or ""."""
        link = self._kernel.link(route.interface) if route.interface else None
        if route.interface and link is None:
            return f"{route.interface} does not exist"
        entries = self._kernel.addresses(skip=has_harmless_copies)
        if route.source:  # the kernel also accepts one of the skipped copies
            entries += self._kernel.addresses_among([ipaddress.ip_address(route.source)])
        own = [entry for entry in entries if not entry.marked]
        shared = [address for group in my_groups for address in group.addresses]
        if route.source not in (None, *(entry.address for entry in own), *(address.ip for address in shared)):
            return f"{route.source} is not an address of this member"
        if route.via is None or route.on_link or is_link_local(route.via):
            return ""

        # The next hop must be in the subnet of an own or a shared address, or behind a group's direct route.
        direct = (obj for group in my_groups for obj in group.objects if isinstance(obj, Route) and not obj.via)
        on_link = (address for address in shared if route.interface in (None, address.interface, address.device))
        networks = [str(entry.network) for entry in own if link is None or entry.index == link.index]
        networks += (f"{address.ip}/{address.prefix}" for address in on_link)
        networks += (other.to for other in direct if other.interface and route.interface in (None, other.interface))
        next_hop = ipaddress.ip_address(route.via)
        for network in (ipaddress.ip_network(text, strict=False) for text in networks):
            if next_hop in network:
                has_broadcast = network.version == 4 and network.num_addresses > 2
                return (
                    f"{next_hop} is a broadcast address"
                    if has_broadcast and next_hop == network.broadcast_address
                    else ""
                )
        path = self._kernel.route(route.via)  # a point-to-point peer, or a direct route of another program
        if path is not None and path.gateway is None and (link is None or path.index == link.index):
            return ""
        return f"{next_hop} is on no network of {route.interface or 'this member'}"


def _parts(groups: Iterable[Group]) -> set[object]:
    return {part for group in groups for part in (*group.addresses, *group.objects, *group.uplinks)}
