"""The network stack of one machine: interfaces, addresses with lifetimes and late removal, and the fence's table."""

from __future__ import annotations

import dataclasses
import errno
import ipaddress
import re
import socket
import typing
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from vyos_agent.daemon.kernel.nftables.source_nat import NatSource
from vyos_agent.daemon.kernel.routing.routes import InstalledRoute, RouteState
from vyos_agent.daemon.kernel.rtnetlink import (
    ARPHRD_ETHER,
    Egress,
    KernelAddress,
    Link,
    LinkDetails,
    Put,
    object_removals,
    removal,
)
from vyos_api.agent.node_config import MAIN_TABLE, Address, KernelObject, Route

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.machine.process import Process

NEXT_HOP = "203.0.113.1"
"""That of the host's default route."""
LATE_MS = 1_100
"""How late a kernel may remove an expired address: docs/protocol.md [LEASE-1]. The core has its own constant."""
VLANS = tuple(f"vlan{number}" for number in range(1, 8))
TRUNK = ("eth0", *VLANS)
"""The LANs that the fault `cable` breaks together."""
INTERFACES = ("lo", "eth0", "eth1", "eth2", *VLANS)
"""The names by index."""
PERMANENT_S = 2**32 - 2


@dataclasses.dataclass(frozen=True, slots=True)
class Lease:
    """An address that the daemon has added."""

    address: Address
    broadcast: str | None
    ends_ms: int
    gone_ms: int
    """When the kernel removes it: up to LATE_MS after its end."""


@dataclasses.dataclass(slots=True)
class Tables:
    """What the daemon has put into the kernel, by the machine's clock. It survives the daemon, but not a power loss."""

    leases: dict[KernelAddress, Lease] = dataclasses.field(default_factory=dict)
    objects: dict[object, KernelObject] = dataclasses.field(default_factory=dict)
    """Routes and rules, by key."""
    fenced: dict[str, int] = dataclasses.field(default_factory=dict)
    """Until when the fence lets packets for each address pass."""
    fence_life_ms: int = 0
    fence_name: str = ""


class Kernel:
    """The kernel of one machine, with its faults."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.tables = Tables()
        self._carrier_changes: dict[str, int] = {}
        self.carrier: dict[str, bool] = {}
        self._disabled: set[str] = set()
        self._negotiating: set[str] = set()
        self.mute: set[str] = set()
        """Interfaces without an address of their own, which cannot send heartbeats."""
        self.occupied: set[str] = set()
        """Shared addresses that the administrator has configured permanently."""
        self.refuses: set[Address] = set()
        self.refuses_objects = False
        self.subnets: list[ipaddress.IPv4Network | ipaddress.IPv6Network] | None = None
        """The subnets of the machine's own addresses. None: every next hop is on a link."""
        self.default_route: str | None = None
        """The interface of the host's own IPv4 default route."""
        self.source_nat: set[str] = set()
        """The interfaces that a rule for source NAT names."""
        self.newer_than_fence: frozenset[Address] = frozenset()
        """While the fence's table is replaced: the addresses that have appeared since nft was started."""
        self.late_ms = (0, LATE_MS)
        self.monitor: LinkMonitor | None = None
        self._check_ms: int | None = None

    # -- faults

    def set_carrier(self, interface: str, up: bool) -> None:
        self.carrier[interface] = up
        self._carrier_changes[interface] = self._carrier_changes.get(interface, 0) + 1
        if up:
            self._host.world.link_recovered(self._host)
        self._link_changed(interface)

    def set_enabled(self, interface: str, *, is_enabled: bool, is_negotiating: bool) -> None:
        """Set an interface up or down. It has no carrier while it is down, and while its card negotiates."""
        if (is_enabled, is_negotiating) != (interface not in self._disabled, interface in self._negotiating):
            (self._disabled.discard if is_enabled else self._disabled.add)(interface)
            (self._negotiating.add if is_negotiating else self._negotiating.discard)(interface)
            self._link_changed(interface)

    def _link_changed(self, interface: str) -> None:
        self._host.world.disturbed()
        if self.monitor is not None:
            self.monitor.link_changed(interface)
            if interface == self.default_route or interface in self.source_nat:
                self.monitor.routing_changed()

    def set_default_route(self, interface: str | None, *, has_source_nat: bool) -> None:
        self.default_route = interface
        self.source_nat = {interface or "eth1"} if has_source_nat else set()
        if self.monitor is not None:
            self.monitor.routing_changed()

    def set_mute(self, interface: str, mute: bool) -> None:
        (self.mute.add if mute else self.mute.discard)(interface)
        if not mute:
            self._host.world.link_recovered(self._host)
        self._host.world.disturbed()
        self._addresses_changed()

    def occupy(self, *ips: str) -> None:
        self.occupied = set(ips)
        self._host.world.disturbed()
        self._addresses_changed()

    def remove(self, addresses: Collection[Address]) -> None:
        """Remove addresses, as another program does."""
        self._remove([entry for entry, lease in self.tables.leases.items() if lease.address in addresses])

    def flush_objects(self) -> None:
        """Remove all routes and rules, as another program does."""
        self.tables.objects.clear()
        if self.monitor is not None:
            self.monitor.routing_changed()

    def restore(self, tables: Tables) -> None:
        """Replace the contents, after a power loss or from a snapshot."""
        self.tables, self._check_ms = tables, None
        self.update()

    # -- requests

    def link(self, name: str | int | None) -> Link | None:
        if isinstance(name, int):
            name = INTERFACES[name]
        if name not in INTERFACES:
            return None
        is_enabled = name not in self._disabled
        is_up = is_enabled and name not in self._negotiating and self.carrier.get(name, True)
        settings = {"forwarding": int(self._host.name not in self._host.world.not_forwarding)}
        details = LinkDetails(enabled=is_enabled, ipv4=settings, carrier_changes=self._carrier_changes.get(name, 0))
        return Link(INTERFACES.index(name), name, self._host.mac, ARPHRD_ETHER, is_up, promotes=True, details=details)

    def nat_sources(self, link: Link) -> frozenset[NatSource]:
        return frozenset([NatSource(ipaddress.IPv4Network("0.0.0.0/0"))] if link.name in self.source_nat else [])

    def entries(self) -> list[KernelAddress]:
        """Return all addresses as netlink reports them, with whole seconds of their lifetimes."""
        now = self._host.now
        own = [(i, f"100.64.{i}.1") for i, name in enumerate(INTERFACES) if name not in self.mute]
        own += [(0, ip) for ip in sorted(self.occupied)]
        return [KernelAddress(index, ip, 32, marked=False, left_s=PERMANENT_S) for index, ip in own] + [
            dataclasses.replace(entry, left_s=max(0, -((now - lease.ends_ms) // 1000)), broadcast=lease.broadcast)
            for entry, lease in self.tables.leases.items()
        ]

    def reaches_next_hop(self, item: KernelObject) -> bool:
        """Return false for a route whose next hop is in the subnet of no address."""
        if self.subnets is None or not isinstance(item, Route) or item.via is None:
            return True
        subnets = (*self.subnets, *(entry.network for entry in self.tables.leases))
        return any(ipaddress.ip_address(item.via) in subnet for subnet in subnets)

    def put(self, puts: Sequence[Put]) -> list[OSError | None]:
        now, late_ms, leases = self._host.now, self._host.rng.randint(*self.late_ms), self.tables.leases
        refusals: list[OSError | None] = []
        for put in puts:
            entry, known = put.entry, leases.get(put.entry)
            address = known.address if known else _configured(put)
            if self.refuses and address in self.refuses:
                refusals.append(OSError(errno.EPERM, "refused"))
            elif put.new and known:
                refusals.append(OSError(errno.EEXIST, "File exists"))
            else:
                ends_ms = now + 1000 * put.life_s
                leases[entry] = Lease(address, put.broadcast, ends_ms, ends_ms + late_ms)
                refusals.append(None)
        self.update()
        return refusals

    def delete(self, entries: Sequence[KernelAddress]) -> list[OSError | None]:
        """Remove addresses for the daemon, which gets no event for its own changes."""
        removed = [self.tables.leases.pop(entry, None) for entry in entries]
        self.update()
        return [None if lease else OSError(errno.EADDRNOTAVAIL, "no such address") for lease in removed]

    def request(self, requests: Collection[bytes]) -> None:
        """Carry out encoded removals, as the guardian sends them."""
        self.tables.objects = {k: o for k, o in self.tables.objects.items() if object_removals([o])[0] not in requests}
        self._remove([entry for entry in self.tables.leases if removal(entry) in requests])

    def load_fence(self, ruleset: str) -> None:
        """Replace the fence's table by the sets of this transaction for nft."""
        self.tables.fence_name = "".join(re.findall(r"; table netdev (\S+) \{", ruleset))
        sets = dict(re.findall(r"set (\w+)4 \{(.*?); ?\}", ruleset))
        self.tables.fenced = dict.fromkeys(re.findall(r"\d+\.[\d.]+", sets.get("fenced", "")), 0)
        for ip, left_ms in re.findall(r"([\d.]*) (?:timeout \d+ms expires|timeout) (\d+)ms", sets.get("live", "")):
            if ip:
                self.tables.fenced[ip] = self._host.now + int(left_ms)
            else:
                self.tables.fence_life_ms = int(left_ms)
        self.update()

    def renew_fence(self, ip: str) -> bool:
        """Pass the daemon's marked packet through the fence. Returns whether a rule has dropped it."""
        if ip not in self.tables.fenced:
            return False
        self.tables.fenced[ip] = self._host.now + self.tables.fence_life_ms
        self.update()
        return True

    # -- what the LAN sees

    def answers(self) -> frozenset[Address]:
        """Return the addresses that answer ARP now."""
        now, fenced = self._host.now, self.tables.fenced
        addresses = [lease.address for lease in self.tables.leases.values()]
        return frozenset([a for a in addresses if fenced.get(a.ip, now + 1) > now] if fenced else addresses)

    def update(self) -> None:
        """Report the holders to the world, and check again when an address or its pass through the fence ends."""
        host, tables = self._host, self.tables
        host.world.update_holders(host)
        ends_ms = [lease.gone_ms for lease in tables.leases.values()]
        ends_ms += [ms for ms in tables.fenced.values() if ms > host.now]
        if ends_ms and (self._check_ms is None or min(ends_ms) < self._check_ms):
            self._check_ms = check_ms = min(ends_ms)
            host.at_local(check_ms, lambda: self._expire(check_ms))

    def _expire(self, check_ms: int) -> None:
        if check_ms == self._check_ms:
            self._check_ms = None
            self._remove([entry for entry, lease in self.tables.leases.items() if lease.gone_ms <= self._host.now])

    def _remove(self, entries: Sequence[KernelAddress]) -> None:
        self.delete(entries)
        for index in sorted({entry.index for entry in entries}):
            self._addresses_changed(index)

    def _addresses_changed(self, removed_from: int | None = None) -> None:
        if self.monitor is not None:
            self.monitor.address_changed(removed_from)


def _configured(put: Put) -> Address:
    """Return the address as a configuration names it."""
    entry = put.entry
    broadcast = None if put.broadcast == str(entry.network.broadcast_address) else put.broadcast
    return Address(entry.address, entry.prefix, INTERFACES[entry.index], broadcast)


class Netlink:
    """The daemon's access to the kernel, in place of `rtnetlink.Kernel`. Changes take time."""

    port = 1

    def __init__(self, process: Process) -> None:
        self._process, self._kernel = process, process.host.kernel
        self.link = self._kernel.link
        self.writing = False
        """Whether the daemon has permitted an addition that the kernel has not carried out yet."""

    def addresses(self, index: int = 0, **filters: object) -> list[KernelAddress]:
        return [entry for entry in self._kernel.entries() if index in (0, entry.index)]

    def addresses_among(self, ips: Collection[object]) -> list[KernelAddress]:
        return [entry for entry in self._kernel.entries() if entry.ip in ips]

    def route(self, ip: str, source: str | None = None) -> Egress | None:
        return Egress(local=True, index=0) if ip in self._kernel.occupied else None

    def host_default_route(self, version: int) -> InstalledRoute | None:
        if version != 4 or self._kernel.default_route is None:
            return None
        index = INTERFACES.index(self._kernel.default_route)
        return InstalledRoute(
            bytes(4), 0, MAIN_TABLE, 0, NEXT_HOP, protocol=0, link_index=index, multipath=False, source=None
        )

    def macvlans(self) -> list[Link]:
        return []

    def objects(self) -> list[KernelObject]:
        return list(self._kernel.tables.objects.values())

    def add_object(self, item: KernelObject, shared: Iterable[KernelAddress], *, replace: bool) -> OSError | None:
        if self._kernel.refuses_objects or not self._kernel.reaches_next_hop(item):
            return OSError(errno.ENETUNREACH, "Nexthop has invalid gateway")
        if item.key in self._kernel.tables.objects and not replace:
            return OSError(errno.EEXIST, "File exists")
        self._kernel.tables.objects[item.key] = item
        return None

    def route_state(self, route: Route, shared: Iterable[KernelAddress]) -> RouteState:
        return RouteState.CURRENT if self._kernel.tables.objects[route.key] == route else RouteState.OUTDATED

    def is_taken(self, item: KernelObject) -> bool:
        return isinstance(item, Route) and item.key in self._kernel.tables.objects

    def remove_objects(self, objects: Iterable[KernelObject]) -> list[OSError]:
        missing = [o for o in objects if self._kernel.tables.objects.pop(o.key, None) is None]
        return [OSError(errno.ESRCH, "No such process") for _ in missing]

    def put(self, puts: Sequence[Put]) -> list[OSError | None]:
        self.writing = True
        self._process.sleep(self._process.host.netlink_delay_ms())
        self.writing = False
        return self._kernel.put(puts)

    def remove(self, entries: Sequence[KernelAddress]) -> list[OSError | None]:
        if entries:
            self._process.sleep(self._process.host.netlink_delay_ms())
        return self._kernel.delete(entries)

    def close(self) -> None:
        pass


class FenceSocket:
    """The packet socket through which the daemon renews the fence."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel

    def sendto(self, frame: bytes, target: object) -> None:
        if self._kernel.renew_fence(socket.inet_ntoa(frame[-4:])):
            raise OSError(errno.ENOBUFS, "dropped by a rule")

    def close(self) -> None:
        pass


class Ruleset:
    """The tables of nftables, in place of `ruleset.Ruleset`. No firewall is simulated, so nothing removes them."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self.listeners: set[object] = set()

    def start(self) -> None:
        pass

    async def untrack(self, ports: Iterable[int]) -> None:
        pass

    @property
    def latest(self) -> dict[str, int]:
        return {self._kernel.tables.fence_name: 1}

    async def tables(self) -> dict[str, int]:
        return self.latest

    async def close(self) -> None:
        pass


class LinkMonitor:
    """The kernel's events for one daemon, in place of `link_monitor.Links`."""

    def __init__(
        self,
        process: Process,
        on_links: Callable[[dict[str, Link | None]], None],
        on_address: Callable[[int | None], None],
        on_routing: Callable[[], None],
        on_subnet_route: Callable[[int], None],
        on_topology: Callable[[], None],
        on_setting: Callable[[], None],
        is_routed: Callable[[int], bool],
        own_port: Callable[[], int],
    ) -> None:
        self._loop, self._kernel = process.loop, process.host.kernel
        self._on_links, self._on_address, self._on_routing = on_links, on_address, on_routing
        self._on_setting = on_setting
        self._table: dict[str | None, Link | None] = {}
        self.get = self._table.get
        self.kernel_name = str  # no interface has an alternative name

    def start(self) -> None:
        self._kernel.monitor = self

    async def want(self, names: Iterable[str]) -> None:
        self._table.update({name: self._kernel.link(name) for name in names if name not in self._table})

    async def run(self, work: Callable[[], Any]) -> Any:
        return work()

    def soon(self, work: Callable[[], None]) -> None:
        work()

    async def close(self) -> None:
        pass

    def link_changed(self, name: str) -> None:
        self._loop.call_soon(self._read_link, name)

    def address_changed(self, removed_from: int | None) -> None:
        self._loop.call_soon(self._on_address, removed_from or 0)

    def routing_changed(self) -> None:
        self._loop.call_soon(self._on_routing)

    def setting_changed(self) -> None:
        self._loop.call_soon(self._on_routing)
        self._loop.call_soon(self._on_setting)

    def _read_link(self, name: str) -> None:
        link = self._kernel.link(name)
        if self._table.get(name, link) != link:
            self._table[name] = link
            self._on_links({name: link})
