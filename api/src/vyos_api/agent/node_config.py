"""NodeConfig, the file that configures a member's heartbeat daemon. Its keys are in a second file, `keys.key_set`.

This is not the users' API (`v1alpha1`): all defaults are filled in, and durations are integer milliseconds. An invalid
field is a bug or a damaged file, and the error names its path. Unknown fields are ignored, so that an agent can run
with a newer operator; fields with a default may be missing, so that it can run with an older one.

The heartbeat process imports this module, so it needs no library except msgspec.
"""

from __future__ import annotations

import dataclasses
import ipaddress
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, ClassVar, Literal, TypeVar

import msgspec
from msgspec import Meta

from vyos_api import limits, service_checks
from vyos_api.agent.control_protocol import validation_text

VERSION = 1
"""The version of both files. It changes only if agents that know the previous version could not use the new one."""
UID_TEXT = 64
"""The maximum length of a UID (36 in Kubernetes). It must fit into a unix socket's name of 107 characters."""

Number = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Positive = Annotated[int, Meta(ge=1, le=2**32 - 1)]
INTERFACE = rf"^[!-.0-9;-~]{{1,{limits.INTERFACE_NAME}}}$"
"""Printable ASCII except '/' and ':', which Linux rejects in interface names (dev_valid_name in net/core/dev.c)."""
Interface = Annotated[str, Meta(pattern=rf"^(?!\.\.?$){INTERFACE[1:]}")]

COMMAND = r"^[a-zA-Z0-9][-a-zA-Z0-9_.]*$"
"""The name of a file in the hooks directory. It cannot refer to a file outside that directory."""
HTTP_PATH = r"^/[!-~]*$"
HTTP_HOST = r"^[-a-zA-Z0-9_.:\[\]]+$"
"""Patterns for the path and the Host header. Both forbid spaces and control characters, to prevent header injection."""
TcpPort = Annotated[int, Meta(ge=1, le=65_535)]
MAIN_TABLE = 254
"""RT_TABLE_MAIN in linux/rtnetlink.h."""
IPV6_METRIC = 1024
"""The metric that the kernel gives to an IPv6 route with metric 0 (IP6_RT_PRIO_USER)."""
OBJECTS_CHECK = "kernel objects"
"""The reserved name of the health check that fails while the kernel rejects a route, a rule or a macvlan."""
Mac = Annotated[str, Meta(pattern="^[0-9a-f]{2}(:[0-9a-f]{2}){5}$")]
VRRP_MACS = {4: "00:00:5e:00:01:", 6: "00:00:5e:00:02:"}
"""The MAC addresses of VRRP by IP version, without the VRID (RFC 9568 section 7.3)."""
MACVLAN_TEXT = "virtual MAC"
"""The prefix of `Macvlan.text`. It distinguishes a macvlan from a route or a rule in a problem."""
NAME_BYTES = 15
"""IFNAMSIZ without the terminating NUL. Only an alternative name of an interface can be longer."""


def is_link_local(address: str) -> bool:
    """Return whether this is a link-local IPv6 address (fe80::/10), in canonical spelling."""
    return address.startswith(("fe8", "fe9", "fea", "feb")) and address[4:5] == ":"


class ConfigError(ValueError):
    """An invalid NodeConfig or KeySet. The message begins with the path of the field."""


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Macvlan:
    """The interface that has a virtual MAC address on top of a real `interface`."""

    interface: str
    mac: str
    of_uplink: bool = dataclasses.field(default=False, compare=False)
    """Whether the macvlan is for an uplink. If so, it is skipped on non-Ethernet interfaces such as ppp0."""

    @property
    def name(self) -> str:
        """The interface name: eth0v51v4 for a VRID, as in VyOS, or else eth0v3fa2 for a MAC ending in 3f:a2."""
        suffix = self.mac[-5:].replace(":", "")
        for version, prefix in VRRP_MACS.items():
            if self.mac.startswith(prefix):
                vrid = int(self.mac.removeprefix(prefix), 16)
                suffix = f"{vrid}v{version}"
        return f"{self.interface}v{suffix}"[-NAME_BYTES:]

    @property
    def text(self) -> str:
        """The macvlan as it is named in messages."""
        return f"{MACVLAN_TEXT} {self.mac} on {self.name}"


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Address:
    """A shared address. If `interface` is None, it is on the interface whose subnet contains the address."""

    ip: str
    prefix: int
    interface: Interface | None = None
    broadcast: str | None = None
    mac: Mac | None = None
    """The virtual MAC address. If set, the IP address is on a macvlan, but the carrier of `interface` is watched."""

    @property
    def version(self) -> int:
        """The IP version: 4 or 6."""
        return 6 if ":" in self.ip else 4

    @property
    def macvlan(self) -> Macvlan | None:
        """The macvlan for the address, if it has a virtual MAC address and its interface is known."""
        return Macvlan(self.interface, self.mac) if self.interface and self.mac else None

    @property
    def device(self) -> str | None:
        """The name of the interface on which the kernel has the address."""
        macvlan = self.macvlan
        return macvlan.name if macvlan else self.interface

    def clash(self, other: Address, *, same_group: bool = False) -> str:
        """Return why the virtual MAC of this address conflicts with that of `other`, or "" if it does not."""
        if self.mac is None or other.mac is None:
            return ""
        if self.mac == other.mac and not same_group:
            if self.interface is None or other.interface is None:
                return f"both have {self.mac}: change one, or name different interfaces in their addresses"
            if self.interface == other.interface:
                return f"both have {self.mac} on {self.interface}: change one, or join the groups"
        are_two_macvlans = self.macvlan and other.macvlan and self.macvlan != other.macvlan
        if are_two_macvlans and self.device == other.device:
            return f"two virtual MAC addresses would need the interface name {self.device}: set another vrid or address"
        return ""

    @property
    def text(self) -> str:
        """The address in the syntax of VyOS: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]."""
        return "/".join(str(p) for p in (self.ip, self.prefix, self.interface, self.broadcast) if p is not None)

    @property
    def scoped(self) -> str:
        """The IP address, with its zone if it is link-local (fe80::1%eth0). It is unique among all groups."""
        return f"{self.ip}%{self.interface}" if self.interface and is_link_local(self.ip) else self.ip


@dataclasses.dataclass(frozen=True, slots=True)
class Uplink:
    """An interface whose addresses come from the provider, and belong to the group."""

    interface: Interface
    mac: Mac | None = None
    """The group's virtual MAC address for IPv4."""

    @property
    def macvlan(self) -> Macvlan | None:
        """The macvlan for the DHCP or PPPoE client, if the group has a virtual MAC address."""
        return Macvlan(self.interface, self.mac, of_uplink=True) if self.mac else None

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the interface and of its macvlan."""
        return (self.interface, self.macvlan.name) if self.macvlan else (self.interface,)

    @property
    def text(self) -> str:
        """The uplink as it is named in messages."""
        return f"uplink {self.interface}"


class Route(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="route"):
    """A route, with the fields of `routing.Route`."""

    HINT: ClassVar[str] = "remove one, or give them different metrics or tables"

    to: str
    via: str | None = None
    interface: Interface | None = None
    source: str | None = None
    metric: Annotated[int, Meta(ge=0, le=2**32 - 1)] = 0
    table: Positive = MAIN_TABLE
    type: Literal["unicast", "blackhole", "unreachable", "prohibit"] = "unicast"
    on_link: bool = False
    mac: Mac | None = None
    """The group's virtual MAC address. The route may use the macvlan on `interface` instead."""

    def __post_init__(self) -> None:
        _check_version(ipaddress.ip_network(self.to).version, self.via, self.source)

    @property
    def key(self) -> tuple[object, ...]:
        """The fields that identify a route in the kernel."""
        return self.to, self.table, self.metric

    def clashes(self, other: KernelObject) -> bool:
        """Return whether the kernel would confuse this object with `other`, which is in the same table."""
        return self.key == other.key

    @property
    def text(self) -> str:
        """The route as `ip route` shows it, without its source and flags."""
        destination = self.to if self.type == "unicast" else f"{self.type} to {self.to}"
        table = None if self.table == MAIN_TABLE else self.table
        return _words(route=destination, via=self.via, dev=self.interface, table=table, metric=self.metric)


class RoutingRule(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="rule"):
    """A rule of policy routing for one IP version, with the fields of `routing.RoutingRule`."""

    HINT: ClassVar[str] = "remove one, or give them different priorities"

    version: Annotated[int, Meta(ge=4, le=6, multiple_of=2)]
    table: Positive
    priority: Positive
    source: str | None = None
    to: str | None = None
    mark: Positive | None = None
    interface: ClassVar[None] = None

    def __post_init__(self) -> None:
        _check_version(self.version, self.source, self.to)

    @property
    def key(self) -> tuple[object, ...]:
        """The fields that identify the rule."""
        return msgspec.structs.astuple(self)

    def clashes(self, other: KernelObject) -> bool:
        """Return whether the kernel would confuse this object with `other`, which is in the same table.

        When the kernel adds or removes a rule, a missing field matches any value.
        """
        if not isinstance(other, RoutingRule) or (self.version, self.priority) != (other.version, other.priority):
            return False
        pairs = (self.source, other.source), (self.to, other.to), (self.mark, other.mark)
        return all(one == two or None in (one, two) for one, two in pairs)

    @property
    def text(self) -> str:
        """The rule as `ip rule` shows it."""
        anywhere = "0.0.0.0/0" if self.version == 4 else "::/0"
        rest = _words(to=self.to, fwmark=self.mark, table=self.table, priority=self.priority)
        return f"rule from {self.source or anywhere} {rest}"


KernelObject = Route | RoutingRule
"""A route or a routing rule that the owner of a group installs."""


def _check_version(version: int, *networks: str | None) -> None:
    if any(text is not None and ipaddress.ip_network(text).version != version for text in networks):
        raise ValueError(f"all its addresses must be IPv{version} addresses")


def _words(**values: object) -> str:
    """Return each name with its value, such as "via 192.0.2.1 dev eth0". Omit the values None and 0."""
    return " ".join(f"{name} {value}" for name, value in values.items() if value)


class ConnectionSync(msgspec.Struct, frozen=True, rename="camel"):
    """The connection sync of a group, with the fields of `connection_sync.ConnectionSync`."""

    networks: Annotated[tuple[str, ...], Meta(max_length=max(limits.NETWORKS, limits.SERVICES))]
    interface: Interface | None = None

    def __post_init__(self) -> None:
        for text in self.networks:
            ipaddress.ip_network(text)


class TcpProbe(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="tcp"):
    """A connection to a TCP port."""

    address: str
    port: TcpPort


class HttpProbe(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="http"):
    """A GET request. `expect` is the status code; None accepts 200 to 399."""

    address: str
    port: TcpPort
    path: Annotated[str, Meta(pattern=HTTP_PATH, max_length=limits.HTTP_PATH)]
    host: Annotated[str, Meta(pattern=HTTP_HOST, max_length=limits.NODE_NAME)]
    tls: bool = False
    expect: int | None = None


class ExecProbe(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="exec"):
    """An executable in the hooks directory."""

    command: Annotated[str, Meta(pattern=COMMAND, max_length=limits.COMMAND)]


class LinkProbe(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="link"):
    """The carrier of an interface."""

    interface: Interface


class UnitProbe(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="unit"):
    """The state of a systemd unit."""

    name: str


class ForwardingProbe(msgspec.Struct, frozen=True, rename="camel", tag_field="kind", tag="forwarding"):
    """Echo requests that each standby sends through the owner. `size` is the size of the IP packet, in bytes."""

    addresses: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.FORWARDING_ADDRESSES)]
    interface: Interface | None = None
    size: Annotated[int, Meta(ge=limits.PACKET_LEAST, le=limits.PACKET_MOST)] = limits.PACKET_LEAST

    def __post_init__(self) -> None:
        for text in self.addresses:
            ipaddress.ip_address(text)

    def gateways(self, shared: Sequence[Address], version: int) -> list[Address]:
        """Return the shared addresses of one IP version that are, or may be, on the LAN of this check."""
        lan = self.interface or next((address.interface for address in shared), None)
        of_version = [address for address in shared if address.version == version]
        if lan is None:
            return of_version
        return [address for address in of_version if address.interface in (lan, None)]


Probe = TcpProbe | HttpProbe | ExecProbe | LinkProbe | UnitProbe | ForwardingProbe


class Check(msgspec.Struct, frozen=True, rename="camel"):
    """A health check, with the fields of `health_checks.Check`. The operator also adds checks of its own."""

    name: Annotated[str, Meta(min_length=1, max_length=limits.SERVICE_CHECK_NAME)]
    probe: Probe
    interval_ms: Annotated[int, Meta(ge=10, le=86_400_000)]
    timeout_ms: Annotated[int, Meta(ge=1, le=86_400_000)]
    fall: Positive
    rise: Positive
    on_failure: Literal["Demote", "Release"] = "Demote"
    when: Literal["Always", "Owner"] = "Always"
    members: tuple[str, ...] = ()
    """The members that run the check. If the list is empty, all members run it."""

    @property
    def of_service(self) -> bool:
        """Whether the operator has added this check for Kubernetes Services."""
        return self.name.startswith(service_checks.PREFIX) or self.name == service_checks.PROXY

    def runs_on(self, member: str) -> bool:
        """Return whether a member runs this check. The check counts as passed on members that do not run it."""
        return not self.members or member in self.members

    @property
    def immediate(self) -> bool:
        """Whether link events decide the check. With `when: Owner` it is polled, so that the link has time to
        appear."""
        return isinstance(self.probe, LinkProbe) and self.when == "Always"

    @property
    def of_forwarding(self) -> bool:
        """Whether this is a forwarding check, which the standbys run to test the owner."""
        return isinstance(self.probe, ForwardingProbe)

    @property
    def periodic(self) -> bool:
        """Whether a member runs the check on itself, at each interval."""
        return not (self.immediate or self.of_forwarding)


class Group(msgspec.Struct, frozen=True, rename="camel"):
    """A group. `members` is in order of preference, and begins with the primary."""

    name: str
    members: Annotated[tuple[str, ...], Meta(min_length=2, max_length=1 + limits.SECONDARIES)]
    auto_failback: bool
    failback_delay_ms: Number
    addresses: Annotated[tuple[Address, ...], Meta(max_length=limits.SERVICES)]
    units: tuple[str, ...] = ()
    monitors: tuple[str, ...] = ()
    maintenance: tuple[str, ...] = ()
    checks: Annotated[tuple[Check, ...], Meta(max_length=limits.GROUP_CHECKS)] = ()
    objects: Annotated[tuple[KernelObject, ...], Meta(max_length=limits.ROUTES + 2 * limits.RULES)] = ()
    """The routes and rules, in the order in which they are added."""
    connection_sync: ConnectionSync | None = None
    favored: tuple[str, ...] = ()
    """The members whose Node is Ready, if the group has Kubernetes Services and another member's Node is not."""
    uplinks: Annotated[tuple[Uplink, ...], Meta(max_length=limits.UPLINKS)] = ()
    proxy_check: Check | msgspec.UnsetType = msgspec.UNSET
    """The check of kube-proxy, if the group has Kubernetes Services. It is none of `checks`, because it fails on all
    members of a cluster without kube-proxy, and must not show there."""

    def __post_init__(self) -> None:
        if len(set(self.members)) != len(self.members):
            raise ValueError("a member is listed twice")
        if len({check.name for check in self.checks}) != len(self.checks):
            raise ValueError("checks: two checks have the same name")

    @property
    def macvlans(self) -> frozenset[Macvlan]:
        """The macvlans that each member needs for the group's virtual MAC addresses."""
        return macvlans(*self.addresses, *self.uplinks)

    @property
    def has_objects(self) -> bool:
        """Whether the group needs anything in the kernel besides its addresses."""
        return bool(self.objects) or any(address.mac for address in self.addresses)

    @property
    def all_checks(self) -> tuple[Check, ...]:
        """The checks that the daemon runs."""
        return (*self.checks, self.proxy_check) if self.proxy_check else self.checks

    @property
    def common_checks(self) -> tuple[Check, ...]:
        """The user's periodic checks that all members run, and that only rank them. They may test a shared backend."""
        common = []
        for check in self.checks:
            runs_everywhere = check.when == "Always" and all(map(check.runs_on, self.members))
            if runs_everywhere and check.periodic and check.on_failure == "Demote" and not check.of_service:
                common.append(check)
        return tuple(common)

    @property
    def forwarding_checks(self) -> list[Check]:
        """The forwarding checks, sorted by name. Frames number them in this order."""
        return sorted((check for check in self.checks if check.of_forwarding), key=lambda check: check.name)

    @property
    def is_gateway(self) -> bool:
        """Whether the group's owner forwards the traffic of clients, as far as the configuration shows."""
        return self.has_forwarding_feature or bool(self.objects)

    @property
    def has_forwarding_feature(self) -> bool:
        """Whether the group has a feature that only a gateway can use. A server may have routes, too."""
        return bool(self.connection_sync or self.uplinks or self.forwarding_checks)

    def default_routes(self, version: int) -> list[Route]:
        """Return the group's default routes of an IP version, in any table."""
        destination = "0.0.0.0/0" if version == 4 else "::/0"
        return [obj for obj in self.objects if isinstance(obj, Route) and obj.to == destination]

    def needs_host_route(self, version: int) -> bool:
        """Whether the group has neither `uplinks` nor a default route of its own in the main table."""
        return not self.uplinks and all(route.table != MAIN_TABLE for route in self.default_routes(version))


def macvlans(*users: Address | Uplink) -> frozenset[Macvlan]:
    """Return the macvlans that addresses and uplinks need."""
    return frozenset(macvlan for user in users if (macvlan := user.macvlan))


def subnets(addresses: Iterable[Address]) -> tuple[str, ...]:
    """Return the distinct subnets of shared addresses, except link-local ones, such as ("192.0.2.0/24",)."""
    routable = (f"{a.ip}/{a.prefix}" for a in addresses if not is_link_local(a.ip))
    return tuple(dict.fromkeys(str(ipaddress.ip_network(text, strict=False)) for text in routable))


def object_texts(addresses: Iterable[Address], objects: Iterable[KernelObject]) -> tuple[str, ...]:
    """Return the virtual MAC addresses, routes and rules of a group as readable text."""
    macs = (a.macvlan.text if a.macvlan else f"{MACVLAN_TEXT} {a.mac}" for a in addresses if a.mac)
    return (*dict.fromkeys(macs), *(kernel_object.text for kernel_object in objects))


class Announcements(msgspec.Struct, frozen=True, rename="camel"):
    """Gratuitous ARP and unsolicited neighbor advertisements."""

    count: Positive = 5
    interval_ms: Positive = 200
    refresh_ms: Positive = 60_000


class Requirement(msgspec.Struct, frozen=True):
    """A requirement of a label selector, as in Kubernetes."""

    key: str
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]
    values: tuple[str, ...] = ()

    def is_met(self, labels: Mapping[str, str]) -> bool:
        """Return whether an object with these labels meets the requirement."""
        match self.operator:
            case "In":
                return labels.get(self.key) in self.values
            case "NotIn":
                return labels.get(self.key) not in self.values
            case "Exists":
                return self.key in labels
            case "DoesNotExist":
                return self.key not in labels


class NodeConfig(msgspec.Struct, frozen=True, rename="camel", tag_field="version", tag=VERSION):
    """The configuration of one member for one cluster."""

    cluster: str
    uid: Annotated[str, Meta(min_length=1, max_length=UID_TEXT)]
    generation: Number
    node: str
    interfaces: Annotated[tuple[Interface, ...], Meta(min_length=1, max_length=limits.INTERFACES)]
    keepalive_ms: Positive
    dead_ms: Annotated[int, Meta(le=limits.DEAD_MS_MAX)]
    monitor_dead_ms: Positive
    init_dead_ms: Positive
    mcast_group: str
    port: Annotated[int, Meta(ge=1, le=65_535)]
    ttl: Annotated[int, Meta(ge=1, le=255)]
    announcements: Announcements
    groups: Annotated[tuple[Group, ...], Meta(max_length=limits.GROUPS)]
    unicast: bool = False
    fence: Literal["None", "Lifetime", "Nftables"] = "None"
    quorum: Literal["None", "Majority", "Witness"] = "None"
    conflict_policy: Literal["Refuse", "Report"] = "Refuse"
    nodes: Mapping[str, tuple[str, ...]] = {}
    """Node addresses of the members, which also receive frames if `unicast` is set."""
    unicast_addresses: Mapping[str, Mapping[str, str]] = {}
    """The address of each node on each interface that carries frames by unicast."""
    standby: bool = False
    """Whether the node is cordoned and onCordon is Standby."""
    namespaces: Mapping[str, tuple[Requirement, ...]] = {}
    """The namespaceSelector of each group that has one. The operator reads it here while a newer spec is invalid."""
    shared_node_addresses: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """Current or former shared addresses that the members' Nodes report. Only the operator reads this field."""
    ignored_chains: tuple[str, ...] = ()
    fast_takeover_ms: Annotated[int, Meta(ge=0, le=limits.DEAD_MS_MAX)] = 0
    """`fastTakeover.timeout`; 0 if there is no fast takeover."""

    def __post_init__(self) -> None:
        if self.dead_ms <= 2 * self.keepalive_ms:
            raise ValueError(f"deadMs: {self.dead_ms} is not more than 2 x keepaliveMs ({self.keepalive_ms})")
        if len(set(self.interfaces)) != len(self.interfaces):
            raise ValueError("interfaces: one is named twice")
        if len({g.name for g in self.groups}) != len(self.groups):
            raise ValueError("groups: two groups have the same name")

    @property
    def members(self) -> tuple[str, ...]:
        """All members of the cluster, sorted. Frames list them in this order."""
        return tuple(sorted({member for group in self.groups for member in group.members}))


File = TypeVar("File", bound=msgspec.Struct)
"""A NodeConfig or a KeySet."""


def to_dict(file: msgspec.Struct) -> dict[str, Any]:
    """Return the JSON form. A KeySet contains secrets, so write it only to a Secret or to a file of mode 0600."""
    document: dict[str, Any] = msgspec.to_builtins(file)
    return document


def to_json(file: msgspec.Struct) -> str:
    """Return JSON with sorted keys, so that a ConfigMap changes only if the configuration does."""
    return json.dumps(to_dict(file), indent=1, sort_keys=True)


def from_json(kind: type[File], text: str | bytes) -> File:
    """Parse and validate a file. Raises ConfigError, whose message never quotes a key."""
    try:
        raw = json.loads(text)
    except (ValueError, RecursionError):
        raise ConfigError("the file is not valid JSON") from None
    return from_dict(kind, raw)


def from_dict(kind: type[File], raw: object) -> File:
    """Validate the JSON form of a file. Raises ConfigError, whose message never quotes a key."""
    if isinstance(raw, Mapping) and raw.get("version") != VERSION:
        raise ConfigError(f"version: {raw.get('version')} is not supported (this release reads {VERSION})")
    try:
        return msgspec.convert(raw, kind)
    except msgspec.ValidationError as error:
        raise ConfigError(validation_text(error)) from None


def unknown_fields(raw: object, known: object, path: str = "") -> Iterator[str]:
    """Yield the paths of the fields in `raw` that are missing from `known`, the JSON form of the validated file."""
    if isinstance(raw, Mapping) and isinstance(known, Mapping):
        for name, value in raw.items():
            if name in known:
                yield from unknown_fields(value, known[name], f"{path}{name}.")
            else:
                yield f"{path}{name}"
    elif isinstance(raw, list | tuple) and isinstance(known, list | tuple):
        for value, other in zip(raw, known, strict=True):
            yield from unknown_fields(value, other, f"{path.removesuffix('.')}[].")
