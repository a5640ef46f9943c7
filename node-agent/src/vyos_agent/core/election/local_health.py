"""What is known about this node itself: its links, ports, monitors, checks and permanent addresses.

The daemon's events and `Ports` write these facts. `Groups` condenses them into this member's `Health` in each group.
A *port* is an interface with shared addresses. It is an *uplink* if it has the next hop of a default route, and
otherwise a *LAN*. A group's first LAN is its *main LAN*.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping
from typing import NamedTuple, assert_never

from vyos_agent.core import events
from vyos_agent.core.election.check_results import CheckResults
from vyos_agent.core.election.ranking import Candidate, list_hash
from vyos_agent.core.events import GatewayHealth
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import Config, Damage, LinkName, MemberId, wire_id
from vyos_agent.core.wire_options import MAC_BYTES, MACS_MAX
from vyos_api.agent.node_config import Group

PORTS_DAMAGE_MAX = Damage.OUTDONE - 1
"""However many ports are broken, their sum stays below the next kind of `Damage`."""


class PortHealth(NamedTuple):
    """What the neighbors and the other members show about an interface with shared addresses."""

    damage: Damage = Damage.NONE
    is_uplink: bool = False
    is_doubted: bool = False
    """Whether the members lose many frames between them. The fault may be that of another member."""
    is_untested: bool = False
    unstable_for: frozenset[str] = frozenset()
    """The groups for which the port has failed again and again, although it may work at this moment ([PORT-11])."""

    def is_faulty(self, group: str) -> bool:
        """Whether the port is damaged or unstable."""
        return bool(self.damage) or group in self.unstable_for


class PortDamage(NamedTuple):
    """The sum of the `Damage` of a group's ports, and the part of it that weighs less than checks and monitors."""

    total: int
    minor: int = 0


class LocalHealth:
    """The health of this node. Until the first report, a link counts as up, and a monitor has no result."""

    def __init__(self) -> None:
        self._links: dict[LinkName, bool] = {}
        self._macs: dict[LinkName, bytes] = {}
        self._mute: set[LinkName] = set()
        """The interfaces that cannot send a heartbeat."""
        self.occupied: frozenset[str] = frozenset()
        """Addresses of the cluster that are permanently configured on this machine."""
        self.unprepared: frozenset[str] = frozenset()
        """Groups whose addresses this node cannot hold yet."""
        self.not_ready = events.NotReady(frozenset())
        self.in_sync: frozenset[str] = frozenset()
        """Groups whose conntrack entries this node has."""
        self.monitors: Mapping[str, bool] = {}
        self.default_routes_down: frozenset[str] = frozenset()
        """See `events.DefaultRoutesDown`."""
        self.own_uplinks_failed: Mapping[str, int] = {}
        """See `events.OwnUplinksFailed`."""
        self.checks = CheckResults()
        self.gateways: Mapping[str, GatewayHealth] = {}
        self.ports: Mapping[str | None, PortHealth] = {}
        self.unverified: frozenset[str] = frozenset()
        """The ports that have not passed traffic yet, after a start or the return of their carrier."""

    def record(self, event: events.LocalFinding) -> None:
        """Store a finding of the daemon in place of the previous one."""
        match event:
            case events.Occupied(addresses):
                self.occupied = addresses
            case events.DefaultRoutesDown(groups):
                self.default_routes_down = groups
            case events.OwnUplinksFailed(damage):
                self.own_uplinks_failed = damage
            case events.Monitored(reachable):
                self.monitors = dict(reachable)
            case events.Checked():
                self.checks.report(event)
            case events.Rechecked(group):
                self.checks.rechecked[group] = event
            case events.Unprepared(groups):
                self.unprepared = groups
            case events.NotReady():
                self.not_ready = event
            case events.ObjectsRejected(groups):
                self.checks.refused = groups
            case events.InSync(groups):
                self.in_sync = groups
            case events.GatewaysChecked(gateways):
                self.gateways = gateways
            case _:
                assert_never(event)

    def differs_only_in_profiles(self, gateways: Mapping[str, GatewayHealth]) -> bool:
        """Whether these findings are the recorded ones, apart from the profiles, which the core only passes on."""
        return _without_profiles(gateways) == _without_profiles(self.gateways)

    def record_link(self, interface: LinkName, *, up: bool, carries: bool | None = None) -> None:
        """Record an interface's carrier. `carries` says whether it can send a heartbeat, and defaults to `up`."""
        self._links[interface] = up
        if carries or (carries is None and up):
            self._mute.discard(interface)
        else:
            self._mute.add(interface)

    def record_mac(self, interface: LinkName, mac: bytes) -> bool:
        """Record an interface's MAC address. Returns whether the MAC address has changed."""
        before = self._macs.get(interface, mac)
        self._macs[interface] = mac
        return before != mac

    def macs(self, config: Config) -> tuple[bytes, ...]:
        """Return up to MACS_MAX of the MAC addresses with which this node may reply for shared addresses."""
        macs = {self._macs.get(address.interface or "", b"") for address in config.addresses}
        return tuple(sorted(mac for mac in macs if len(mac) == MAC_BYTES)[:MACS_MAX])

    def carries(self, interfaces: Iterable[LinkName]) -> bool:
        """Whether one of these interfaces can send a heartbeat."""
        return not self._mute.issuperset(interfaces)

    def occupies(self, group: Group) -> bool:
        """Whether one of the group's addresses is permanently configured on this machine."""
        return bool(self.occupied) and any(address.scoped in self.occupied for address in group.addresses)

    def up(self, interface: LinkName | None) -> bool:
        """Whether an interface has a carrier. `interface` is None if none was found for an address."""
        return interface is not None and self._links.get(interface, True)

    def has_all_links(self, group: Group) -> bool:
        """Whether the interfaces of all of a group's addresses have a carrier."""
        return all(self.up(address.interface) for address in group.addresses)

    def down(self, group: Group) -> frozenset[str | None]:
        """Return the interfaces of a group's addresses that have no carrier, or are missing."""
        return frozenset(address.interface for address in group.addresses if not self.up(address.interface))

    def ports_of(self, group: Group) -> dict[str | None, PortHealth]:
        """Return the interfaces of a group's addresses, in the order of the configuration."""
        unknown = PortHealth()
        return {address.interface: self.ports.get(address.interface, unknown) for address in group.addresses}

    def unverified_interfaces(self, group: Group) -> frozenset[str]:
        """Return the group's ports, and its other interfaces with a next hop, that a switch may still block."""
        ports = {address.interface for address in group.addresses}
        awaited = self.gateways.get(group.name, GatewayHealth()).awaited_interfaces
        return frozenset(filter(self.up, self.unverified.intersection(ports))) | awaited.difference(ports)

    def damage(self, group: Group) -> PortDamage:
        """Return the damage of a group's ports ([PORT-4], [PORT-10])."""
        ports = self.ports_of(group)
        uplinks: list[Damage] = []
        lans: list[Damage] = []
        for interface, port in ports.items():
            side = uplinks if port.is_uplink else lans
            side.append(port.damage if self.up(interface) else Damage.TOTAL)
        if _are_all_dead(uplinks) or _are_all_dead(lans):
            return PortDamage(Damage.USELESS)

        total = sum(uplinks) + sum(lans)
        total += sum(Damage.PARTIAL for port in ports.values() if group.name in port.unstable_for and not port.damage)
        total += self.own_uplinks_failed.get(group.name, 0)  # only minor, because the user's checks outrank our guess
        total = min(total, PORTS_DAMAGE_MAX)
        main_lan = lans[0] if lans else Damage.NONE
        major = sum(uplinks) + main_lan
        if group.name in self.default_routes_down:
            # This outweighs a failed check. It weighs less than a dead main LAN, whose clients may need no route.
            major += Damage.PARTIAL
        return PortDamage(total, minor=max(0, total - major))

    def may_lack_uplink(self, group: Group) -> bool:
        """Whether this member is known not to forward, or has lost a link that may be its way out ([LINK-9]).

        Only `uplinks` and default routes show which port is an uplink. Without them, any lost carrier counts.
        """
        if self.gateways.get(group.name, GatewayHealth()).unfit:
            return True
        uplinks = {interface: port for interface, port in self.ports_of(group).items() if port.is_uplink}
        if uplinks or group.uplinks:  # a member is unfit if one of `group.uplinks` is down
            return any(port.damage or not self.up(interface) for interface, port in uplinks.items())
        if not self.has_all_links(group):
            return True
        results = self.checks.of(group)
        return any(check.immediate and results.get(check.name) is False for check in group.checks)

    def failed_checks(self, group: Group) -> frozenset[str]:
        """Return the checks that fail on this node, without those of Services, and the monitors that it has lost."""
        checks = [name for name, passes in self.checks.own(group).items() if passes is False]
        monitors = [address for address in group.monitors if self.monitors.get(address) is False]
        return frozenset(checks + monitors)

    def up_links(self, interfaces: Iterable[LinkName]) -> frozenset[int]:
        """Return the numbers of the heartbeat links that have a carrier."""
        return frozenset(i for i, name in enumerate(interfaces) if self.up(name))

    def candidate(self, me: MemberId, rank: int, group: Group, *, in_sync: bool) -> Candidate:
        """Return this node as a candidate. The caller must add damage and forwarding, which depend on the peers."""
        reached = [address for address in group.monitors if self.monitors.get(address) is not False]  # [ELECT-8]
        health = Health(
            checks=self.checks.passed_count(group),
            monitors=len(reached),
            unserved=self.checks.unserved_count(group),
            has_proxy=self.checks.has_proxy(group),
            favored=me in map(wire_id, group.favored),
        )
        return Candidate(me, rank, health, self.list_hash(group), in_sync)

    def list_hash(self, group: Group) -> int:
        """Return the hash of the monitors and checks by which this node is ranked."""
        check_names = (*self.checks.own(group), *(check.name for check in group.forwarding_checks))
        return list_hash(group.monitors, check_names)

    def has_all_results(self, group: Group) -> bool:
        """Whether every monitor and every check of the group has a result, and a gateway has been examined."""
        if group.is_gateway and group.name not in self.gateways:
            return False
        if any(port.is_untested for port in self.ports_of(group).values()):
            return False
        return all(address in self.monitors for address in group.monitors) and self.checks.has_all_results(group)

    def links(self, config: Config) -> dict[LinkName, bool]:
        """Return the carrier of every heartbeat interface, then of the other interfaces of this node's addresses."""
        mine = {address.interface for address in config.addresses if address.interface is not None}
        return {name: self.up(name) for name in dict.fromkeys([*config.interfaces, *sorted(mine)])}


def _without_profiles(gateways: Mapping[str, GatewayHealth]) -> dict[str, GatewayHealth]:
    return {name: dataclasses.replace(gateway, profile=b"") for name, gateway in gateways.items()}


def _are_all_dead(ports: list[Damage]) -> bool:
    return set(ports) == {Damage.TOTAL}
