"""Read interfaces and addresses from the kernel, and add and remove addresses, routes and rules.

All calls block: another process may hold the kernel's RTNL lock for 100 ms and more. Only worker threads use this
module, each with its own `Kernel`. `address_diff` decides which addresses an interface gets.
"""

from __future__ import annotations

import dataclasses
import errno
import functools
import ipaddress
import os
import socket
from collections.abc import Iterable, Mapping, Sequence

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, rtnl
from pyroute2.netlink.rtnl.ifaddrmsg import IFA_F_DEPRECATED, IFA_F_NODAD, IFA_F_NOPREFIXROUTE, ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import IFF_LOWER_UP, IFF_NOARP, IFF_RUNNING, IFF_UP, ifinfmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from vyos_agent.daemon.kernel.links.link_requests import IPV4_SETTINGS, ipv4_change
from vyos_agent.daemon.kernel.routing import routes, rules
from vyos_agent.daemon.kernel.routing.object_kind import FAMILIES, ObjectKind
from vyos_agent.netlink.netlink_socket import NetlinkSocket, decoded, encode
from vyos_api.agent import node_config
from vyos_api.agent.node_config import NAME_BYTES, Address, KernelObject, Macvlan, Route, is_link_local

KINDS: Mapping[type, ObjectKind] = {node_config.Route: routes, node_config.RoutingRule: rules}

MARK = 0x76
"""IFA_PROTO of every address that this daemon adds ('v'; the kernel itself uses 1 to 3, if_addr.h). Kernels before 5.18
do not store it. There, a restarted daemon cannot recognize the addresses of its previous run until they expire."""

READY = IFF_UP | IFF_RUNNING | IFF_LOWER_UP
"""Administratively up, operationally up (RFC 2863) and with a carrier."""
RTEXT_FILTER_SKIP_STATS = 8
ARPHRD_ETHER, ARPHRD_LOOPBACK = 1, 772

IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address


@dataclasses.dataclass(frozen=True, slots=True)
class LinkDetails:
    """The properties of an interface that matter for macvlans. Their changes are not reported to clusters."""

    enabled: bool = False
    """Whether the interface is administratively up."""
    lower: int = 0
    """The index of a macvlan's parent interface; 0 for other interfaces."""
    master: int = 0
    group: int = 0
    mtu: int = 0
    alias: str = ""
    ipv4: Mapping[str, int] = dataclasses.field(default_factory=dict, hash=False)
    """The values of IPV4_SETTINGS."""


@dataclasses.dataclass(frozen=True, slots=True)
class Link:
    """State of one interface."""

    index: int
    name: str
    """The primary name, even if the interface was looked up by an alternative one."""
    mac: bytes
    """The MAC address; empty if the interface has no Ethernet header."""
    type: int
    """ARPHRD_*: 1 is Ethernet."""
    up: bool
    promotes: bool
    """Whether secondary addresses survive the removal of the primary address of their subnet."""
    in_vrf: bool = False
    """Whether the interface belongs to a VRF, which has its own routing table."""
    uses_arp: bool = True
    """False for a dummy interface, for example."""
    details: LinkDetails = dataclasses.field(default=LinkDetails(), compare=False)

    @property
    def on_ethernet(self) -> bool:
        """Whether the interface has a carrier and Ethernet headers, which ARP and neighbor discovery need."""
        return self.up and self.type == ARPHRD_ETHER and len(self.mac) == 6


@dataclasses.dataclass(frozen=True, slots=True)
class KernelAddress:
    """One address in the kernel."""

    index: int
    address: str
    prefix: int
    marked: bool = True
    left_s: int = dataclasses.field(default=0, compare=False)
    """The remaining lifetime when the kernel was asked, rounded up (inet_fill_ifaddr); 0 if it has expired."""
    broadcast: str | None = dataclasses.field(default=None, compare=False)
    """The IPv4 broadcast address. Comparisons ignore it, because it is not part of an address's identity."""
    deprecated: bool = dataclasses.field(default=False, compare=False)
    has_subnet_route: bool = dataclasses.field(default=False, compare=False)
    """Whether the kernel has added a subnet route for the address: it has neither a host prefix nor noprefixroute."""

    @property
    def place(self) -> tuple[str, int]:
        """The address's identity on this node: its IP, and its interface index if it is link-local."""
        return self.address, self.index if is_link_local(self.address) else 0

    @property
    def ip(self) -> IpAddress:
        """The address without its prefix."""
        return _ip(self.address)

    @property
    def network(self) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
        """The subnet of the address."""
        return ipaddress.ip_network(f"{self.address}/{self.prefix}", strict=False)


@dataclasses.dataclass(frozen=True, slots=True)
class Egress:
    """Where the kernel sends packets to one address."""

    local: bool
    """Whether the packets are delivered to this node itself."""
    index: int
    """The outgoing interface."""
    gateway: str | None = None


def packed(mac: str) -> bytes:
    """Return the six bytes of a MAC address."""
    return bytes.fromhex(mac.replace(":", ""))


def place(address: Address, link: Link | None) -> tuple[str, int]:
    """Return the identity of a shared address on this node, like `KernelAddress.place`."""
    return address.ip, link.index if link is not None and is_link_local(address.ip) else 0


@dataclasses.dataclass(frozen=True, slots=True)
class Put:
    """A request to add or renew one address. With `new`, it fails if the address exists already."""

    entry: KernelAddress
    life_s: int
    new: bool
    broadcast: str | None = None
    deprecated: bool = False


class Kernel:
    """Access to rtnetlink for one thread."""

    def __init__(self) -> None:
        self._socket = NetlinkSocket()
        self.port = self._socket.port
        """The port ID that the kernel puts into events caused by this object."""

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def link(self, name: str | int) -> Link | None:
        """Return the interface with this name, alternative name or index, or None. Raises OSError."""
        try:
            return _link(self._socket.get(_link_request(name)))
        except OSError as error:
            if error.errno == errno.ENODEV:
                return None
            raise

    def macvlans(self) -> list[Link]:
        """Return all macvlans, also those of other programs. Raises OSError."""
        # A kernel that has not loaded the driver returns all interfaces.
        return [link for reply in self._socket.dump(_MACVLANS_REQUEST) if (link := _link(reply)).details.lower]

    def attempt(self, requests: Sequence[bytes]) -> list[OSError | None]:
        """Send encoded requests in one batch. Returns the kernel's error, or None, for each."""
        return self._socket.change(requests)

    def change(self, requests: Sequence[bytes]) -> None:
        """Send encoded requests in one batch. Raises the kernel's first error."""
        for error in filter(None, self.attempt(requests)):
            raise error

    def addresses(self, index: int = 0) -> list[KernelAddress]:
        """Return the addresses of one interface, or of all interfaces if `index` is 0. Raises OSError."""
        try:
            replies = self._socket.dump(_addresses_request(index))
        except OSError as error:
            if error.errno == errno.ENODEV:
                return []
            raise
        return [entry for reply in replies if (entry := _entry(reply)) is not None and index in (0, entry.index)]

    def route(self, address: str, source: str | None = None) -> Egress | None:
        """Return the path of this node's packets to an address, or None if there is none. Raises OSError."""
        try:
            reply = self._socket.get(_route_request(address, source))
        except OSError as error:
            if error.errno in routes.NO_ROUTE:
                return None
            raise
        return _route(reply)

    def put(self, puts: Sequence[Put]) -> list[OSError | None]:
        """Add or renew addresses in one batch. Returns the kernel's error, or None, for each."""
        return self._socket.change([_put(put) for put in puts])

    def remove(self, entries: Sequence[KernelAddress]) -> list[OSError | None]:
        """Remove addresses in one batch. Returns the kernel's error, or None, for each."""
        return self._socket.change([removal(entry) for entry in entries])

    def objects(self) -> list[KernelObject]:
        """Return the routes and rules that a daemon has added. See `ObjectKind.listed`. Raises OSError."""
        return [obj for kind in KINDS.values() for obj in kind.listed(self._socket)]

    def add_object(self, obj: KernelObject, shared: Iterable[KernelAddress], *, replace: bool) -> OSError | None:
        """Add a route or a rule, or `replace` ours with the same key. Returns the kernel's error, or None.

        `shared` are the cluster's addresses here. A next hop in the subnet of such an address uses its interface.
        """
        try:
            index = self._index(obj, shared) if isinstance(obj, Route) else None
        except OSError as error:
            return error
        return self._socket.change([KINDS[type(obj)].addition(obj, index, replace=replace)])[0]

    def route_state(self, route: Route, shared: Iterable[KernelAddress]) -> routes.RouteState:
        """Compare what `add_object` would add with the kernel's route of the same key. Raises OSError."""
        return routes.state(self._socket, route, self._index(route, shared))

    def matching_prefix(self, address: str) -> int:
        """Return the prefix length of the route to an address; 0 if there is none. Raises OSError."""
        used = routes.lookup(self._socket, address)
        return ipaddress.ip_network(used.route.to).prefixlen if used else 0

    def _index(self, route: Route, shared: Iterable[KernelAddress]) -> int | None:
        """Return the outgoing interface of a route; None if the kernel chooses it."""
        if route.interface is None:
            # The kernel could choose the previous interface of an IPv6 address, whose subnet route expires later.
            subnets = (entry for entry in shared if entry.prefix < entry.ip.max_prefixlen)
            indexes = {entry.index for entry in subnets if route.via and _ip(route.via) in entry.network}
            return indexes.pop() if len(indexes) == 1 else None
        link = self.link(route.interface)
        if link is None:
            raise OSError(errno.ENODEV, f"there is no interface {route.interface}")
        return self._outgoing(route, link).index

    def is_taken(self, obj: KernelObject) -> bool:
        """Return whether the kernel is known to have a route with the key of this object."""
        return isinstance(obj, Route) and routes.is_taken(self._socket, obj)

    def _outgoing(self, route: Route, named: Link) -> Link:
        """Return the group's macvlan on a route's interface, unless that interface has the next hop's subnet."""
        macvlan = self.link(Macvlan(route.interface, route.mac).name) if route.interface and route.mac else None
        if macvlan is None or not macvlan.details.enabled:
            return named
        direct = route.via and not is_link_local(route.via) and self.route(route.via) == Egress(False, named.index)
        return named if direct else macvlan

    def remove_objects(self, objects: Iterable[KernelObject]) -> list[OSError]:
        """Remove routes and rules in one batch. Returns the kernel's errors."""
        return [error for error in self._socket.change(object_removals(objects)) if error is not None]

    def promote(self, index: int) -> None:
        """Set promote_secondaries on an interface. Raises OSError."""
        self.change([ipv4_change(index, {"promote_secondaries": 1})])


_MACVLANS_REQUEST = encode(
    ifinfmsg(),
    rtnl.RTM_GETLINK,
    NLM_F_DUMP,
    {"index": 0},
    [("IFLA_EXT_MASK", RTEXT_FILTER_SKIP_STATS), ("IFLA_LINKINFO", {"attrs": [("IFLA_INFO_KIND", "macvlan")]})],
)


@functools.lru_cache(maxsize=4096)
def _ip(text: str) -> IpAddress:
    return ipaddress.ip_address(text)


# A takeover repeats the requests from the cluster's start, mostly with the same replies, so these caches save it 1 ms.
@functools.lru_cache(maxsize=1024)
def _link_request(name: str | int) -> bytes:
    if isinstance(name, int):
        return encode(ifinfmsg(), rtnl.RTM_GETLINK, 0, {"index": name}, [("IFLA_EXT_MASK", RTEXT_FILTER_SKIP_STATS)])
    kind = "IFLA_IFNAME" if len(name.encode()) <= NAME_BYTES else "IFLA_ALT_IFNAME"
    attributes = ((kind, name), ("IFLA_EXT_MASK", RTEXT_FILTER_SKIP_STATS))
    return encode(ifinfmsg(), rtnl.RTM_GETLINK, 0, {"index": 0}, attributes)


@functools.lru_cache(maxsize=1024)
def _addresses_request(index: int) -> bytes:
    return encode(ifaddrmsg(), rtnl.RTM_GETADDR, NLM_F_DUMP, {"index": index})


@functools.lru_cache(maxsize=4096)
def _route_request(address: str, source: str | None) -> bytes:
    ip = _ip(address)
    fields = {"family": FAMILIES[ip.version], "dst_len": ip.max_prefixlen, "src_len": ip.max_prefixlen if source else 0}
    return encode(
        rtmsg(), rtnl.RTM_GETROUTE, 0, fields, [("RTA_DST", address), *([("RTA_SRC", source)] if source else [])]
    )


@functools.lru_cache(maxsize=4096)
def _route(reply: bytes) -> Egress:
    with decoded(rtmsg(), reply) as route:
        local = route["type"] == rtnl.rt_type["local"]
        return Egress(local, route.get_attr("RTA_OIF") or 0, route.get_attr("RTA_GATEWAY"))


def _address(kind: int, flags: int, entry: KernelAddress, *attributes: tuple[str, object]) -> bytes:
    fields = {"family": FAMILIES[entry.ip.version], "prefixlen": entry.prefix, "index": entry.index}
    named = (("IFA_LOCAL", entry.address), ("IFA_ADDRESS", entry.address))
    return encode(ifaddrmsg(), kind, flags, fields, (*named, *attributes))


@functools.lru_cache(maxsize=4096)
def removal(entry: KernelAddress) -> bytes:
    """Encode the request that removes an address."""
    return _address(rtnl.RTM_DELADDR, 0, entry)


def object_removals(objects: Iterable[KernelObject]) -> list[bytes]:
    """Encode the requests that remove routes and rules."""
    return [KINDS[type(obj)].removal(obj) for obj in objects]


@functools.lru_cache(maxsize=4096)
def _put(put: Put) -> bytes:
    """Encode one request. Cached, because renewals of the same address are equal."""
    entry = put.entry
    attributes: list[tuple[str, object]] = [
        ("IFA_CACHEINFO", {"ifa_preferred": 0 if put.deprecated else put.life_s, "ifa_valid": put.life_s}),
        ("IFA_PROTO", MARK),
    ]
    if put.broadcast is not None:
        attributes.append(("IFA_BROADCAST", put.broadcast))
    if entry.ip.version == 6:
        # No duplicate address detection (RFC 4862) between members: the protocol decides which of them has the address.
        attributes.append(("IFA_FLAGS", IFA_F_NODAD | (IFA_F_NOPREFIXROUTE if entry.prefix == 128 else 0)))
    flags = NLM_F_CREATE | (NLM_F_EXCL if put.new else NLM_F_REPLACE)
    return _address(rtnl.RTM_NEWADDR, flags, entry, *attributes)


@functools.lru_cache(maxsize=256)
def _link(reply: bytes) -> Link:
    with decoded(ifinfmsg(), reply) as link:
        kind = link["ifi_type"]
        mac = link.get_attr("IFLA_ADDRESS") if kind in (ARPHRD_ETHER, ARPHRD_LOOPBACK) else None
        families = link.get_attr("IFLA_AF_SPEC")
        inet = families.get_attr("AF_INET") if families else None
        driver, master = link.get_nested("IFLA_LINKINFO", "IFLA_INFO_KIND"), link.get_attr("IFLA_MASTER") or 0
        return Link(
            index=link["index"],
            name=os.fsdecode(link.get_attr("IFLA_IFNAME")),  # bytes, if it is not UTF-8
            mac=packed(mac) if mac else b"",
            type=kind,
            up=link["flags"] & READY == READY,
            promotes=bool(inet and inet["promote_secondaries"]),
            in_vrf=bool(master) and link.get_nested("IFLA_LINKINFO", "IFLA_INFO_SLAVE_KIND") == "vrf",
            uses_arp=not link["flags"] & IFF_NOARP,
            details=LinkDetails(
                enabled=bool(link["flags"] & IFF_UP),
                lower=link.get_attr("IFLA_LINK") if driver == "macvlan" else 0,
                master=master,
                group=link.get_attr("IFLA_GROUP") or 0,
                mtu=link.get_attr("IFLA_MTU") or 0,
                alias=os.fsdecode(link.get_attr("IFLA_IFALIAS") or ""),
                ipv4={name: inet[name] for name in IPV4_SETTINGS} if inet else {},
            ),
        )


@functools.lru_cache(maxsize=8192)
def _entry(reply: bytes) -> KernelAddress | None:
    """Decode one address. Returns None if it is not an IP address.

    The result is cached, because kube-proxy in IPVS mode may give a node thousands of permanent addresses.
    """
    with decoded(ifaddrmsg(), reply) as address:
        if address["family"] not in (socket.AF_INET, socket.AF_INET6):
            return None
        lifetime = address.get_attr("IFA_CACHEINFO")
        return KernelAddress(
            index=address["index"],
            address=address.get_attr("IFA_LOCAL") or address.get_attr("IFA_ADDRESS"),
            prefix=address["prefixlen"],
            marked=address.get_attr("IFA_PROTO") == MARK,
            left_s=lifetime["ifa_valid"],
            broadcast=address.get_attr("IFA_BROADCAST") if address["family"] == socket.AF_INET else None,
            deprecated=bool(address["flags"] & IFA_F_DEPRECATED),
            has_subnet_route=address["prefixlen"] < (32 if address["family"] == socket.AF_INET else 128)
            and not (address.get_attr("IFA_FLAGS") or 0) & IFA_F_NOPREFIXROUTE,
        )
