"""Read interfaces and addresses from the kernel, and add and remove addresses, routes and rules.

All calls block: another process may hold the kernel's RTNL lock for 100 ms and more. Only worker threads use this
module, each with its own `Kernel`. `address_diff` decides which addresses an interface gets.

pyroute2 needs 0.1 ms or more for a message, and 100 LANs need hundreds. Recurring messages are therefore encoded or
decoded only once. No result can be out of date: the kernel is always asked, and its reply is the key of the cache.
"""

from __future__ import annotations

import dataclasses
import errno
import functools
import ipaddress
import itertools
import os
import socket
import struct
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import ClassVar

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, rtnl
from pyroute2.netlink.rtnl.ifaddrmsg import (
    IFA_F_DEPRECATED,
    IFA_F_NODAD,
    IFA_F_NOPREFIXROUTE,
    IFA_F_SECONDARY,
    IFA_F_TENTATIVE,
    ifaddrmsg,
)
from pyroute2.netlink.rtnl.ifinfmsg import IFF_LOWER_UP, IFF_NOARP, IFF_RUNNING, IFF_UP, ifinfmsg

from vyos_agent.daemon.kernel.links import link_messages
from vyos_agent.daemon.kernel.links.link_messages import IPV4_SETTINGS, ipv4_change
from vyos_agent.daemon.kernel.routing import routes, rules
from vyos_agent.daemon.kernel.routing.object_kind import FAMILIES, ObjectKind
from vyos_agent.netlink.netlink_socket import (
    CACHED_MAX,
    HEADER,
    NetlinkSocket,
    attribute_offset,
    attributes_of,
    decoded,
    encode,
    request,
)
from vyos_api.agent import node_config
from vyos_api.agent.node_config import Address, KernelObject, Macvlan, Route, is_link_local

KINDS: Mapping[type, ObjectKind] = {node_config.Route: routes, node_config.RoutingRule: rules}

MARK = 0x76
"""IFA_PROTO of every address that this daemon adds ('v'; the kernel itself uses 1 to 3, if_addr.h). Kernels before 5.18
do not store it. There, a restarted daemon recognizes the addresses of its previous run by `AddressRecord.unmarked`."""

READY = IFF_UP | IFF_RUNNING | IFF_LOWER_UP
"""Administratively up, operationally up (RFC 2863) and with a carrier."""
ARPHRD_ETHER = 1
ARPHRD_LOOPBACK = 772
_IFA_CACHEINFO = 6
_LIFETIMES = struct.Struct("=8xI8x")
"""The attribute IFA_CACHEINFO with its header. Only the valid lifetime is read."""
_ADDRESS_ORIGIN = struct.Struct("=16xB3xI")
"""The family and the interface index in a message about an address. They decide whether it is decoded at all."""
_IPV4_ADDRESS = struct.Struct("=16xBBB9x4s")
"""The family, the prefix and the flags in such a message, and its first attribute, which is IFA_ADDRESS."""
_MARK_ATTRIBUTE = struct.pack("=HHB", 5, 11, MARK)
"""IFA_PROTO with its length and its type."""
_ADDRESS_ATTRIBUTES = ("IFA_LOCAL", "IFA_ADDRESS", "IFA_BROADCAST", "IFA_FLAGS", "IFA_PROTO")
_LINK_ATTRIBUTES = (
    "IFLA_IFNAME",
    "IFLA_LINK",
    "IFLA_MASTER",
    "IFLA_GROUP",
    "IFLA_MTU",
    "IFLA_IFALIAS",
    "IFLA_CARRIER_CHANGES",
    "IFLA_LINKINFO",
    "IFLA_AF_SPEC",
)
LOCAL_ROUTE_S = 0.025
"""The longest wait for the local route of one new IPv6 address."""
LOCAL_ROUTES_MAX_S = 0.25
"""The longest wait for the local routes of a batch: a quarter of the shortest lifetime."""
_POLL_S = 0.0001

IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address


@dataclasses.dataclass(frozen=True, slots=True)
class LinkDetails:
    """The properties of an interface whose changes are not reported to clusters. Most matter for macvlans."""

    enabled: bool = False
    """Whether the interface is administratively up."""
    lower: int = 0
    """The index of a macvlan's parent interface; 0 for other interfaces."""
    master: int = 0
    is_port: bool = False
    """Whether `master` is a bridge or a bond, which gets the packets that arrive on this interface."""
    group: int = 0
    mtu: int = 0
    alias: str = ""
    ipv4: Mapping[str, int] = dataclasses.field(default_factory=dict, hash=False)
    """The values of IPV4_SETTINGS."""
    carrier_changes: int = 0
    """How often the carrier has come or gone since the interface was created."""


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
    port_of: str = dataclasses.field(default="", compare=False)
    """The name of the topmost bridge or bond of which this is a port. Only `Links` looks it up, for messages."""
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
    tentative: bool = dataclasses.field(default=False, compare=False)
    """Whether duplicate address detection is still running, or has failed."""

    @property
    def identity(self) -> tuple[str, int]:
        """The address's identity on this node: its IP, and its interface index if it is link-local."""
        return self.address, self.index if is_link_local(self.address) else 0

    @property
    def form(self) -> tuple[int, str, int]:
        """The interface index, the IP and the prefix."""
        return self.index, self.address, self.prefix

    @property
    def ip(self) -> IpAddress:
        """The address without its prefix."""
        return ip_address(self.address)

    @property
    def network(self) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
        """The subnet of the address."""
        kind = ipaddress.IPv4Network if self.ip.version == 4 else ipaddress.IPv6Network
        return kind((int(self.ip), self.prefix), strict=False)


class SubnetIndex:
    """The subnets of some of this node's addresses, arranged for a fast search."""

    def __init__(self, entries: Iterable[KernelAddress]) -> None:
        self._indexes: dict[tuple[int, int], dict[int, set[int]]] = {}
        """The interfaces of each subnet, by IP version and number of host bits, and then by the subnet's other bits."""
        for entry in entries:
            if host_bits := entry.ip.max_prefixlen - entry.prefix:
                subnets = self._indexes.setdefault((entry.ip.version, host_bits), {})
                subnets.setdefault(int(entry.ip) >> host_bits, set()).add(entry.index)

    def index_of(self, ip: IpAddress) -> int | None:
        """Return the interface whose subnet contains an address; None if there is none, or more than one."""
        indexes = self.indexes_of(ip)
        return indexes.pop() if len(indexes) == 1 else None

    def indexes_of(self, ip: IpAddress) -> set[int]:
        """Return all interfaces whose subnets contain an address."""
        indexes: set[int] = set()
        for (version, host_bits), subnets in self._indexes.items():
            if version == ip.version:
                indexes.update(subnets.get(int(ip) >> host_bits, ()))
        return indexes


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


def identity(address: Address, link: Link | None) -> tuple[str, int]:
    """Return the identity of a shared address on this node, like `KernelAddress.identity`."""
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

    _known_entries: ClassVar[dict[bytes, KernelAddress]] = {}
    """The decoded addresses of all threads, by the kernel's message without the lifetimes. A list of all interfaces'
    addresses replaces them. The daemon makes one after each change, so a takeover finds the permanent ones decoded."""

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
            return _link(self._socket.get(link_messages.query(name)))
        except OSError as error:
            if error.errno == errno.ENODEV:
                return None
            raise

    def macvlans(self) -> list[Link]:
        """Return all macvlans, also those of other programs. Raises OSError."""
        replies = self._socket.dump(link_messages.macvlans_query())
        # A kernel that has not loaded the driver returns all interfaces, including those of all pods.
        links = [_link(reply) for reply in replies if b"macvlan\0" in reply]
        return [link for link in links if link.details.lower]

    def attempt(self, requests: Sequence[bytes]) -> list[OSError | None]:
        """Send encoded requests in one batch. Returns the kernel's error, or None, for each."""
        return self._socket.change(requests)

    def change(self, requests: Sequence[bytes]) -> None:
        """Send encoded requests in one batch. Raises the kernel's first error."""
        for error in filter(None, self.attempt(requests)):
            raise error

    def addresses(
        self, index: int = 0, *, skip: Callable[[int, int], bool] | None = None, of_cluster: Collection[bytes] = ()
    ) -> list[KernelAddress]:
        """Return the IP addresses of one interface, or of all interfaces if `index` is 0. Raises OSError.

        If `skip(family, index)` is true, the addresses of that family on that interface are left out, and not decoded.
        With the packed addresses `of_cluster`, so are those of other clusters, unless a subnet's route depends on them.
        An interface may have hundreds, and the kernel cannot be asked for a single IPv4 address.
        """
        replies = self._address_replies(index, skip)
        if of_cluster:
            replies = [reply for reply in replies if not _is_of_other_cluster(reply, of_cluster)]
        entries = self._entries(replies)
        if index == 0:
            Kernel._known_entries = dict(entries)
        else:
            Kernel._known_entries.update(entries)
        return list(entries.values())

    def addresses_among(self, ips: Collection[IpAddress]) -> list[KernelAddress]:
        """Return those of these addresses that an interface has, without decoding all others. Raises OSError."""
        replies = self._address_replies(0, None)
        patterns = [ip.packed for ip in ips]
        candidates = self._entries(reply for pattern in patterns for reply in replies if pattern in reply)
        return [entry for entry in candidates.values() if entry.ip in ips]

    def _entries(self, replies: Iterable[bytes]) -> dict[bytes, KernelAddress]:
        """Return the addresses in these replies, with the keys of `_known_entries`. Only unknown ones are decoded."""
        entries = {}
        for reply in replies:
            at = attribute_offset(reply, _IFA_CACHEINFO, _ADDRESS_ORIGIN.size)
            (left_s,) = _LIFETIMES.unpack_from(reply, at)
            key = reply[HEADER.size : at] + reply[at + _LIFETIMES.size :]  # the header's flags depend on the query
            entry = Kernel._known_entries.get(key) or _entry(reply, left_s)
            entries[key] = entry if entry.left_s == left_s else dataclasses.replace(entry, left_s=left_s)
        return entries

    def _address_replies(self, index: int, skip: Callable[[int, int], bool] | None) -> list[bytes]:
        try:
            replies = self._socket.dump(_addresses_query(index))
        except OSError as error:
            if error.errno == errno.ENODEV:
                return []
            raise

        selected: list[bytes] = []
        for (family, link_index), of_link in itertools.groupby(replies, _ADDRESS_ORIGIN.unpack_from):
            if family not in FAMILIES.values() or index not in (0, link_index):
                continue
            if skip is None or not skip(family, link_index):
                selected.extend(of_link)
        return selected

    def route(self, address: str, source: str | None = None) -> Egress | None:
        """Return the path of this node's packets to an address, or None if there is none. Raises OSError."""
        try:
            reply = self._socket.get(routes.path_request(address, source))
        except OSError as error:
            if error.errno in routes.NO_ROUTE:
                return None
            raise
        path = routes.decode(reply)
        return Egress(routes.is_local(reply), path.link_index or 0, path.via)

    def host_default_route(self, version: int) -> routes.InstalledRoute | None:
        """See `routes.host_default`. The route that dhcpcd or avahi-autoipd adds without a lease does not count."""
        route = routes.host_default(self._socket, version)
        if route is not None and version == 4 and route.via is None and routes.has_link_local_source(self._socket):
            link = self.link(route.link_index) if route.link_index else None
            if link is not None and link.type == ARPHRD_ETHER:  # a tunnel may work with such an address
                return None
        return route

    def delivers(self, entry: KernelAddress) -> bool:
        """Return whether packets to an address on its interface are delivered to this node."""
        try:
            return routes.is_local(self._socket.get(routes.path_request(entry.address, None, entry.index)))
        except OSError:  # there is no route, or no such interface
            return False

    def put(self, puts: Sequence[Put]) -> list[OSError | None]:
        """Add or renew addresses in one batch. Returns the kernel's error, or None, for each."""
        errors = self._socket.change([_put(put) for put in puts])
        added = (put.entry for put, error in zip(puts, errors, strict=True) if put.new and error is None)
        self._await_local_routes([entry for entry in added if entry.ip.version == 6])
        return errors

    def _await_local_routes(self, entries: Sequence[KernelAddress]) -> None:
        """Wait until new IPv6 addresses work, so that they are not announced before.

        Even without DAD, a kernel thread adds their local routes (addrconf_dad_work). It has no real-time priority, so
        it may not run until this daemon sleeps.
        """
        end_s = time.monotonic() + min(LOCAL_ROUTE_S * len(entries), LOCAL_ROUTES_MAX_S)
        for entry in entries:
            while time.monotonic() < end_s and not self.delivers(entry):
                time.sleep(_POLL_S)

    def remove(self, entries: Sequence[KernelAddress]) -> list[OSError | None]:
        """Remove addresses in one batch. Returns the kernel's error, or None, for each."""
        return self._socket.change([removal(entry) for entry in entries])

    def objects(self) -> list[KernelObject]:
        """Return the routes and rules that a daemon has added. See `ObjectKind.listed`. Raises OSError."""
        return [obj for kind in KINDS.values() for obj in kind.listed(self._socket)]

    def add_object(self, obj: KernelObject, shared: SubnetIndex, *, replace: bool) -> OSError | None:
        """Add a route or a rule, or `replace` ours with the same key. Returns the kernel's error, or None.

        A next hop in one of the `shared` subnets uses that subnet's interface.
        """
        try:
            index = self._index(obj, shared) if isinstance(obj, Route) else None
        except OSError as error:
            return error
        return self._socket.change([KINDS[type(obj)].addition(obj, index, replace=replace)])[0]

    def route_state(self, route: Route, shared: SubnetIndex) -> routes.RouteState:
        """Compare what `add_object` would add with the kernel's route of the same key. Raises OSError."""
        return routes.state(self._socket, route, self._index(route, shared))

    def matching_route(self, address: str) -> routes.InstalledRoute | None:
        """See `routes.lookup`."""
        return routes.lookup(self._socket, address)

    def drops(self, address: str) -> bool:
        """See `routes.drops`."""
        return routes.drops(self._socket, address)

    def rule_sources(self) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
        """See `rules.sources`."""
        return list(rules.sources(self._socket))

    def matching_prefix(self, address: str) -> int:
        """Return the prefix length of the route to an address; 0 if there is none. Raises OSError."""
        return routes.matching_prefix(self._socket, address)

    def _index(self, route: Route, shared: SubnetIndex) -> int | None:
        """Return the outgoing interface of a route; None if the kernel chooses it."""
        if route.interface is None:
            # The kernel could choose the previous interface of an IPv6 address, whose subnet route expires later.
            return shared.index_of(ip_address(route.via)) if route.via else None
        link = self.link(route.interface)
        if link is None:
            raise OSError(errno.ENODEV, f"there is no interface {route.interface}")
        return self._outgoing(route, link).index

    def is_taken(self, obj: KernelObject) -> bool:
        """Return whether the kernel is known to have a route with the key of this object."""
        return isinstance(obj, Route) and routes.is_taken(self._socket, obj)

    def _outgoing(self, route: Route, named: Link) -> Link:
        """Return the group's macvlan on a route's interface, unless that interface has the route's subnet."""
        macvlan = self.link(Macvlan(route.interface, route.mac).name) if route.interface and route.mac else None
        if macvlan is None or not macvlan.details.enabled:
            return named
        target = route.via or route.to.partition("/")[0]
        direct = not is_link_local(target) and self.route(target) == Egress(False, named.index)
        return named if direct else macvlan

    def remove_objects(self, objects: Iterable[KernelObject]) -> list[OSError]:
        """Remove routes and rules in one batch. Returns the kernel's errors."""
        return [error for error in self._socket.change(object_removals(objects)) if error is not None]

    def promote(self, index: int) -> None:
        """Set promote_secondaries on an interface. Raises OSError."""
        self.change([ipv4_change(index, {"promote_secondaries": 1})])


@functools.lru_cache(maxsize=4096)
def ip_address(text: str) -> IpAddress:
    """Parse an IP address. The same few are parsed again and again, and each takes up to 10 µs."""
    return ipaddress.ip_address(text)


def is_in_subnet(ip: IpAddress, member: IpAddress, prefix: int) -> bool:
    """Return whether `ip` is in the subnet `member`/`prefix`. Building an `ip_network` takes several times as long."""
    if ip.version != member.version:
        return False
    host_bits = member.max_prefixlen - prefix
    return (int(ip) >> host_bits) == (int(member) >> host_bits)


@functools.lru_cache(CACHED_MAX)  # a takeover reads the addresses of each LAN
def _addresses_query(index: int) -> bytes:
    return encode(ifaddrmsg(), rtnl.RTM_GETADDR, NLM_F_DUMP, {"index": index})


@functools.lru_cache(CACHED_MAX)  # the addition, each renewal and the removal of an address begin alike
def _address_body(entry: KernelAddress) -> bytes:
    """Encode the part of a request that identifies an address."""
    fields = {"family": FAMILIES[entry.ip.version], "prefixlen": entry.prefix, "index": entry.index}
    attributes = [("IFA_LOCAL", entry.address), ("IFA_ADDRESS", entry.address)]
    return encode(ifaddrmsg(), rtnl.RTM_NEWADDR, 0, fields, attributes)[HEADER.size :]


@functools.lru_cache(CACHED_MAX)  # most addresses of a takeover or a renewal have the same options
def _address_options(preferred_s: int, valid_s: int, broadcast: str | None, flags: int | None) -> bytes:
    """Encode the attributes that follow `_address_body` in an addition or a renewal."""
    attributes = [
        ("IFA_CACHEINFO", {"ifa_preferred": preferred_s, "ifa_valid": valid_s}),
        ("IFA_PROTO", MARK),
        ("IFA_BROADCAST", broadcast),
        ("IFA_FLAGS", flags),
    ]
    return encode(ifaddrmsg(), rtnl.RTM_NEWADDR, 0, {}, attributes)[HEADER.size + ifaddrmsg.get_size() :]


def encode_ahead(entry: KernelAddress) -> None:
    """Put the requests that `Kernel.put` needs for a new address into the caches. Nothing is sent.

    Most takeovers are a daemon's first. With empty caches, one of 100 LANs spends a quarter of its time on encoding.
    """
    _address_body(entry)
    if entry.ip.version == 6:
        routes.path_request(entry.address, None, entry.index)


def removal(entry: KernelAddress) -> bytes:
    """Encode the request that removes an address."""
    return request(rtnl.RTM_DELADDR, 0, _address_body(entry))


def object_removals(objects: Iterable[KernelObject]) -> list[bytes]:
    """Encode the requests that remove routes and rules."""
    return [KINDS[type(obj)].removal(obj) for obj in objects]


def _put(put: Put) -> bytes:
    entry = put.entry
    address_flags = None
    if entry.ip.version == 6:
        # No duplicate address detection (RFC 4862) between members: the protocol decides which of them has the address.
        address_flags = IFA_F_NODAD
        if entry.prefix == ipaddress.IPV6LENGTH:
            address_flags |= IFA_F_NOPREFIXROUTE
    preferred_s = 0 if put.deprecated else put.life_s
    options = _address_options(preferred_s, put.life_s, put.broadcast, address_flags)
    if_it_exists = NLM_F_EXCL if put.new else NLM_F_REPLACE
    return request(rtnl.RTM_NEWADDR, NLM_F_CREATE | if_it_exists, _address_body(entry) + options)


def _link(reply: bytes) -> Link:
    """Decode one interface."""
    return _reduced_link(link_messages.reduced(reply, (*_LINK_ATTRIBUTES, "IFLA_ADDRESS"), link_messages.STABLE_PARTS))


@functools.lru_cache(CACHED_MAX)  # a takeover reads the interface of each LAN, and so does each check of the macvlans
def _reduced_link(reduced: bytes) -> Link:
    with decoded(ifinfmsg(), reduced) as message:
        flags = message["flags"]
        attributes = attributes_of(message, _LINK_ATTRIBUTES)

        mac = ""
        if message["ifi_type"] in (ARPHRD_ETHER, ARPHRD_LOOPBACK):  # pyroute2 takes any link address for six bytes
            mac = message.get_attr("IFLA_ADDRESS", "")
        driver = {}
        if "IFLA_LINKINFO" in attributes:
            driver = attributes_of(attributes["IFLA_LINKINFO"], ("IFLA_INFO_KIND", "IFLA_INFO_SLAVE_KIND"))
        ipv4 = {}
        if "IFLA_AF_SPEC" in attributes and (settings := attributes["IFLA_AF_SPEC"].get_attr("AF_INET")):
            ipv4 = {name: settings[name] for name in IPV4_SETTINGS}

        return Link(
            index=message["index"],
            name=os.fsdecode(attributes["IFLA_IFNAME"]),  # pyroute2 returns bytes if a text is not UTF-8
            mac=packed(mac),
            type=message["ifi_type"],
            up=flags & READY == READY,
            promotes=bool(ipv4.get("promote_secondaries")),
            in_vrf=driver.get("IFLA_INFO_SLAVE_KIND") == "vrf",
            uses_arp=not flags & IFF_NOARP,
            details=LinkDetails(
                enabled=bool(flags & IFF_UP),
                lower=attributes.get("IFLA_LINK", 0) if driver.get("IFLA_INFO_KIND") == "macvlan" else 0,
                master=attributes.get("IFLA_MASTER", 0),
                is_port=driver.get("IFLA_INFO_SLAVE_KIND") in ("bridge", "bond", "team"),
                group=attributes.get("IFLA_GROUP", 0),
                mtu=attributes.get("IFLA_MTU", 0),
                alias=os.fsdecode(attributes.get("IFLA_IFALIAS", "")),
                ipv4=ipv4,
                carrier_changes=attributes.get("IFLA_CARRIER_CHANGES", 0),
            ),
        )


def _is_of_other_cluster(reply: bytes, wanted: Collection[bytes]) -> bool:
    """Return whether a message is about another shared IPv4 address, which has brought no route to its subnet."""
    family, prefix, flags, ip = _IPV4_ADDRESS.unpack_from(reply)
    has_no_route = prefix == ipaddress.IPV4LENGTH or flags & IFA_F_SECONDARY
    return family == socket.AF_INET and has_no_route and ip not in wanted and _MARK_ATTRIBUTE in reply


def _entry(reply: bytes, left_s: int) -> KernelAddress:
    """Decode one IP address."""
    with decoded(ifaddrmsg(), reply) as message:
        attributes = attributes_of(message, _ADDRESS_ATTRIBUTES)
        prefix = message["prefixlen"]
        host_prefix = ipaddress.IPV4LENGTH if message["family"] == socket.AF_INET else ipaddress.IPV6LENGTH
        return KernelAddress(
            index=message["index"],
            # On a point-to-point link, IFA_ADDRESS is the peer. IPv6 has IFA_LOCAL only there.
            address=attributes.get("IFA_LOCAL") or attributes["IFA_ADDRESS"],
            prefix=prefix,
            marked=attributes.get("IFA_PROTO") == MARK,
            left_s=left_s,
            broadcast=attributes.get("IFA_BROADCAST"),
            deprecated=bool(message["flags"] & IFA_F_DEPRECATED),
            has_subnet_route=prefix < host_prefix and not attributes.get("IFA_FLAGS", 0) & IFA_F_NOPREFIXROUTE,
            tentative=bool(message["flags"] & IFA_F_TENTATIVE),
        )
