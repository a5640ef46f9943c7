"""The models of a VyosCluster, from which the CRD and the reference page (docs/fields.md) are generated.

Each rule is defined in CEL and in Python next to its field (`cel_rules.Rule`). The docstring below a field is its
description in `kubectl explain`. The configuration of the agents is in `node_config`.

The API server limits the estimated cost of a CRD's CEL rules. The methods with `@model_validator` have no CEL form, so
the API server admits a spec that violates them, and the operator rejects it. *Rendered* means converted to the form
of `node_config`.
"""

from __future__ import annotations

import dataclasses
import itertools
import re
from collections.abc import Iterator
from typing import Annotated, Any, ClassVar, Literal, NamedTuple, Self

from pydantic import BaseModel, ConfigDict, Field, SecretStr, ValidationError, model_validator
from pydantic.fields import FieldInfo

from vyos_api import limits, names
from vyos_api.agent.node_config import Address, KernelObject, Macvlan, Uplink, is_link_local, macvlans
from vyos_api.lease_timing import QUORUM_REST_MS, min_quorum_dead_ms
from vyos_api.models import services, unicast
from vyos_api.models.announcements import Announcements
from vyos_api.models.connection_sync import ConnectionSync
from vyos_api.models.fast_takeover import FastTakeover
from vyos_api.models.health_checks import Check
from vyos_api.models.routing import Route, RoutingRule
from vyos_api.models.selector import LabelSelector
from vyos_api.models.status import Status
from vyos_api.models.unicast import UnicastAddress
from vyos_api.models.virtual_mac import VirtualMac
from vyos_api.schema import validation_errors
from vyos_api.schema.cel_rules import Rule, unique
from vyos_api.schema.durations import Duration, cel_duration, cel_ok
from vyos_api.schema.field_types import (
    ApiModel,
    DurationField,
    GroupName,
    InterfaceName,
    LenientModel,
    ListMap,
    Many,
    MonitorAddress,
    MulticastGroup,
    NodeName,
    Ordered,
    Satisfies,
    SecretKey,
    SecretName,
    ServiceText,
    invalid,
)
from vyos_api.schema.validation_errors import InvalidObject

_NAME = f"^{names.DNS_LABEL}$"
_ChainPattern = Annotated[str, Field(min_length=1, max_length=limits.CHAIN_PATTERN)]
_UplinkName = Annotated[str, Field(max_length=limits.INTERFACE_NAME, pattern="^[a-zA-Z0-9_][-a-zA-Z0-9_.]*$")]
_UNIT = "; a number without a unit means milliseconds"
"""A hint for users who meant seconds. Printing each number with its unit would exceed the CEL cost limit."""


def _more_than_twice(field: str, attribute: str, *, also: str = "") -> Rule:
    """Return the rule, taken from VyOS, that a dead interval must be more than twice the keepalive interval.

    `also` is CEL for a duration that is added to the bound.
    """
    keepalive = "self.keepaliveInterval"
    dead = f"self.{field}"
    bound = f"{cel_duration(keepalive)} + {cel_duration(keepalive)}"
    if also:
        bound += f" + {also}"
    return Rule(
        cel=f"!{cel_ok(keepalive)} || !{cel_ok(dead)} || {bound} < {cel_duration(dead)}",
        message=f"{field} must be more than twice keepaliveInterval",
        message_cel=f"'{field} (' + string({dead}) + ') must be more than twice keepaliveInterval (' + "
        f"string({keepalive}) + '){_UNIT}'",
        describe=lambda s: (
            f"{field} ({getattr(s, attribute)}) must be more than twice keepaliveInterval ({s.keepalive_interval})"
            + _UNIT
        ),
        at=f".{field}",
        holds=lambda s: 2 * s.keepalive_interval.ms < getattr(s, attribute).ms,
    )


def _dead_interval() -> Rule:
    """Return the rule for deadInterval. With a quorum it must be longer, or one lost heartbeat would end the lease.

    One rule covers clusters with and without a quorum, because two rules exceed the cost limit of Kubernetes 1.31.
    """
    # The rule compares with "more than", so 1 ms less makes it "at least".
    rest = f"(self.quorum == 'None' ? duration('0s') : duration('{QUORUM_REST_MS - 1}ms'))"
    plain = _more_than_twice("deadInterval", "dead_interval", also=rest)
    longer = "with a quorum, deadInterval must be at least twice keepaliveInterval plus 3s"
    return dataclasses.replace(
        plain,
        message=f"{plain.message}; with a quorum, at least twice plus 3s",
        message_cel=f"self.quorum == 'None' ? {plain.message_cel} : '{longer}'",
        describe=lambda s: plain.text(s) if s.quorum == "None" else longer,
        holds=lambda s: (
            s.dead_interval.ms > 2 * s.keepalive_interval.ms
            if s.quorum == "None"
            else s.dead_interval.ms >= min_quorum_dead_ms(s.keepalive_interval.ms)
        ),
    )


_FIRST = "self.groups[0].primary, self.groups[0].secondaries[0]"
"""CEL for the first two members. A cluster has three or more if any group names another one."""
_QUORUM_OF_TWO = Rule(
    cel="self.quorum != 'Majority' || self.groups.exists(g, g.secondaries.size() > 1 || "
    f"!(g.primary in [{_FIRST}]) || !(g.secondaries[0] in [{_FIRST}]))",
    message="Majority needs three members or more: with two, neither would own a group when the other is down. "
    "Use Witness",
    at=".quorum",
    holds=lambda s: s.quorum != "Majority" or len(s.members) > 2,
)


class ObjectPath(NamedTuple):
    """Where a route or a rule is in the spec: `spec.groups[group].field[item]`."""

    group: int
    field: str
    item: int


class SecretKeyRef(ApiModel):
    """A key of a Secret in the operator's namespace."""

    model_config = ConfigDict(json_schema_extra={"x-kubernetes-map-type": "atomic"})

    name: SecretName
    """The name of the Secret."""
    key: SecretKey
    """The key in the Secret."""


class PreSharedSecret(ApiModel):
    """The secret that authenticates heartbeats. Set either value or secretKeyRef."""

    model_config = ConfigDict(json_schema_extra={"x-kubernetes-map-type": "atomic"})

    value: Annotated[SecretStr, Field(min_length=1, max_length=256)] | None = None
    """The secret itself. Use this only for tests: everyone who can read this resource can read the secret."""
    secret_key_ref: SecretKeyRef | None = None
    """The Secret that contains the secret (recommended)."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            cel="has(self.value) != has(self.secretKeyRef)",
            message="exactly one of value and secretKeyRef must be set",
            holds=lambda s: (s.value is None) != (s.secret_key_ref is None),
        ),
    )


class Group(ApiModel):
    """Addresses and host services that are always on the same member, the owner."""

    name: GroupName
    """The name of the group, unique in the cluster."""
    primary: NodeName
    """The preferred owner of the group."""
    secondaries: Annotated[
        Many[NodeName], Field(min_length=1, max_length=limits.SECONDARIES), Ordered, Satisfies(unique("secondaries"))
    ]
    """The nodes that take over, in order of preference."""
    auto_failback: bool = False
    """Whether the group returns to a preferred member when that member is available again."""
    failback_delay: Annotated[Duration, DurationField("failbackDelay", most="24h", many=True)] | None = None
    """How long the preferred member must be available before the group returns, at most 24h. Default: deadInterval."""
    monitors: Annotated[
        Many[MonitorAddress], Field(max_length=limits.MONITORS), Ordered, Satisfies(unique("monitors"))
    ] = ()
    """Addresses that each member pings to check its uplink."""
    checks: Annotated[Many[Check], Field(max_length=limits.CHECKS), ListMap("name")] = ()
    """Health checks that decide which members can own the group."""
    maintenance: Annotated[
        Many[NodeName], Field(max_length=limits.MAINTENANCE), Ordered, Satisfies(unique("maintenance"))
    ] = ()
    """Members that must not own the group for now. If the owner is listed, it hands over the group."""
    services: Annotated[Many[ServiceText], Field(min_length=1, max_length=limits.SERVICES), Ordered]
    """IP addresses (ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]) and systemd units, in the order in which they start.
    Without INTERFACE, an address is on the interface whose subnet contains it."""
    routes: Annotated[Many[Route], Field(max_length=limits.ROUTES), Ordered] = ()
    """Routes that the owner adds after the addresses, and removes with them."""
    routing_rules: Annotated[Many[RoutingRule], Field(max_length=limits.RULES), Ordered] = Field((), alias="rules")
    """Policy routing rules that the owner adds after the routes, and removes with the addresses."""
    uplinks: Annotated[Many[_UplinkName], Field(max_length=limits.UPLINKS), Ordered] | None = None
    """Interfaces whose address comes from the provider, by DHCP or PPP, and belongs to the group. List the client's
    unit in services. With virtualMAC, an Ethernet uplink gets a macvlan for that client (docs/uplinks.md).
    Experimental (docs/stability.md)."""
    connection_sync: ConnectionSync | None = None
    """Keeps connections through the owner alive when the group moves, including their NAT. {} turns it on."""
    virtual_mac: VirtualMac | None = Field(None, alias="virtualMAC")
    """Gives the group's addresses a MAC address that moves with them. {} derives one from the names of the cluster and
    the group. Firewall rules must then also name the new interface (docs/virtual-mac.md)."""
    namespace_selector: LabelSelector | None = None
    """The namespaces whose Services of type LoadBalancer may use the group's addresses. {} means all. Default: none.
    Experimental (docs/stability.md)."""
    label_owner: bool | None = None
    """Whether the owner's Node gets the label owner.cluster.vyos.io/CLUSTER.GROUP=true, so that pods can follow the
    group. It needs the chart's value operator.ownerLabels.enabled (docs/kubernetes-services.md). Default: false.
    Experimental (docs/stability.md)."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            cel="!(self.primary in self.secondaries)",
            message="secondaries must not contain the primary",
            message_cel="'secondaries must not contain the primary (' + self.primary + ')'",
            describe=lambda g: f"secondaries must not contain the primary ({g.primary})",
            at=".secondaries",
            holds=lambda g: g.primary not in g.secondaries,
        ),
        Rule(
            cel="self.maintenance.all(m, m == self.primary || m in self.secondaries)",
            message="maintenance must name members of the group only",
            message_cel="'maintenance must name members of the group only, not ' + "
            "self.maintenance.filter(m, m != self.primary && !(m in self.secondaries))[0]",
            describe=lambda g: (
                "maintenance must name members of the group only, not "
                + next(m for m in g.maintenance if m not in g.members)
            ),
            at=".maintenance",
            holds=lambda g: set(g.maintenance) <= set(g.members),
        ),
        Rule(
            cel="self.services.exists(s, s.contains('/')) || "
            "(self.routes.size() == 0 && self.rules.size() == 0 && !has(self.connectionSync) && !has(self.virtualMAC))",
            message="routes, rules, connectionSync and virtualMAC follow the addresses: add an address to services",
            at=".services",
            holds=lambda g: (
                bool(g.addresses) or not (g.routes or g.routing_rules or g.connection_sync or g.virtual_mac)
            ),
        ),
    )

    @model_validator(mode="after")
    def _checks_fit(self) -> Self:
        for i, check in enumerate(self.checks):
            for name in check.members or ():
                if name not in self.members:
                    message = f"members must name members of the group only, not {name}"
                    raise invalid((("checks", i, "members"), message))
            if check.forwarding:
                for loc, message in check.forwarding.problems(self.addresses):
                    raise invalid((("checks", i, "forwarding", *loc), message))
        return self

    @property
    def addresses(self) -> tuple[Address, ...]:
        """The addresses among the services."""
        return tuple(service for service in map(services.parse, self.services) if isinstance(service, Address))

    @property
    def units(self) -> tuple[str, ...]:
        """The full names of the systemd units among the services."""
        return tuple(unit.name for unit in map(services.parse, self.services) if isinstance(unit, services.Unit))

    def mac(self, cluster: str, ip: str) -> str | None:
        """Return the virtual MAC address for an address or a network, if the group has one."""
        return None if self.virtual_mac is None else self.virtual_mac.rendered(cluster, self.name, ip)

    def rendered_addresses(self, cluster: str) -> tuple[Address, ...]:
        """Return the addresses with their virtual MAC addresses."""
        return tuple(dataclasses.replace(address, mac=self.mac(cluster, address.ip)) for address in self.addresses)

    def rendered_uplinks(self, cluster: str) -> tuple[Uplink, ...]:
        """Return the uplinks with their virtual MAC address."""
        return tuple(Uplink(name, self.mac(cluster, "0.0.0.0/0")) for name in self.uplinks or ())

    def macvlans(self, cluster: str) -> frozenset[Macvlan]:
        """Return the macvlans whose interfaces the group names."""
        return macvlans(*self.rendered_addresses(cluster), *self.rendered_uplinks(cluster))

    @property
    def members(self) -> tuple[str, ...]:
        """The primary and the secondaries, in order of preference."""
        return (self.primary, *self.secondaries)


class Spec(ApiModel):
    """The desired state."""

    interfaces: Annotated[
        Many[InterfaceName], Field(min_length=1, max_length=limits.INTERFACES), Ordered, Satisfies(unique("interfaces"))
    ]
    """The network interfaces that carry heartbeats, by name or alternative name."""
    keepalive_interval: Annotated[
        Duration, DurationField("keepaliveInterval", least="10ms", under=limits.INTERVAL_UNDER)
    ] = Duration(5_000, "5s")
    """Time between heartbeats: a Go duration, or a number of milliseconds."""
    dead_interval: Annotated[Duration, DurationField("deadInterval", under=limits.INTERVAL_UNDER)] = Duration(
        20_000, "20s"
    )
    """A member that sends no heartbeats for this long is considered dead. Must be more than twice keepaliveInterval."""
    fast_takeover: FastTakeover | None = None
    """Lets the standby take over before deadInterval if the owner's kernel stops replying to pings, as after a power
    failure. {} turns it on. It needs two members, two independent interfaces, and no quorum (docs/tuning.md).
    Experimental (docs/stability.md)."""
    monitor_dead_interval: Annotated[Duration, DurationField("monitorDeadInterval", under=limits.INTERVAL_UNDER)] = (
        Duration(20_000, "20s")
    )
    """A monitor that does not reply for this long is considered unreachable. Must be more than twice
    keepaliveInterval."""
    init_dead_interval: Annotated[Duration, DurationField("initDeadInterval", most="24h")] = Duration(30_000, "30s")
    """How long a member that has just started, or whose heartbeat links have returned, waits for the other members
    before it claims a group. Must be at least deadInterval, and as long as a switch may block a port."""
    mcast_group: MulticastGroup = "239.251.252.253"
    """The multicast group for heartbeats: an IPv4 group in 239.0.0.0/8, or an IPv6 group in ff02:: to ff05::."""
    port: Annotated[int, Field(ge=1, le=65535)] = 694
    """The UDP port for heartbeats, and the TCP port for connectionSync. IANA assigned the default to ha-cluster."""
    ttl: Annotated[int, Field(ge=1, le=255)] = 1
    """The TTL of multicast heartbeats. With 1, routers do not forward them to other networks."""
    announcements: Announcements = Announcements()
    """How the owner announces its addresses."""
    on_cordon: Literal["Ignore", "Standby"] = "Ignore"
    """What a cordoned node does with its groups. Ignore: it keeps them. Standby: it hands them over."""
    unicast: bool = False
    """Whether heartbeats are also sent by unicast to the members' node addresses, for networks that drop multicast."""
    unicast_addresses: Annotated[
        Many[UnicastAddress], Field(max_length=limits.MEMBERS * limits.INTERFACES), Ordered
    ] = ()
    """The members' own addresses on heartbeat interfaces. An interface that is listed here carries heartbeats by
    unicast between these addresses, instead of by multicast."""
    fence: Literal["None", "Lifetime", "Nftables"] | None = None
    """What stops an owner from replying on its addresses if both processes of its agent die, as in a killed
    container. None: nothing, until the agent restarts, or for at most 30 s. Lifetime: the addresses expire before
    another member takes over; their frequent renewals disturb daemons such as ntpd and radvd. Nftables: the node drops
    packets for the addresses. Default: None without a quorum, and Lifetime with one."""
    placement: Literal["Ordered", "Spread"] = "Ordered"
    """How each group ranks its members. Ordered: the primary, then the secondaries in their order. Spread: an order in
    which each member gets about the same number of groups, even after the loss of a member.
    Spread is experimental (docs/stability.md)."""
    paused: bool = False
    """Whether the operator stops applying changes to the spec. The members keep their configuration, and fail over as
    usual."""
    quorum: Literal["None", "Majority", "Witness"] = "None"
    """Which side of a network partition may own groups. None: each side. Majority: only the side with more than half of
    the members. Witness: like Majority, but if the number of members is even, the Kubernetes API decides between two
    equal sides. Use Witness for two members. Witness is experimental (docs/stability.md)."""
    conflict_policy: Literal["Refuse", "Report"] = "Refuse"
    """What happens if another host on the LAN has a shared address that no member has had before. Refuse: the host
    keeps it, and the owner of the group adds it when it is free. Report: the owner adds it anyway, and reports the
    conflict."""
    ignored_chains: Annotated[Many[_ChainPattern], Field(max_length=limits.IGNORED_CHAINS), Ordered] | None = None
    """Tables, chains, sets and maps of nftables that may differ between the members of a gateway, as NAME or
    TABLE/NAME, with * for any text. Those of Kubernetes, the common network plugins, fail2ban and the like are always
    ignored."""
    pre_shared_secret: PreSharedSecret
    """The secret that authenticates heartbeats."""
    groups: Annotated[Many[Group], Field(min_length=1, max_length=limits.GROUPS), ListMap("name")]
    """The groups of addresses and host services."""

    rules: ClassVar[tuple[Rule, ...]] = (
        _dead_interval(),
        _more_than_twice("monitorDeadInterval", "monitor_dead_interval"),
        Rule(
            cel=f"!{cel_ok('self.initDeadInterval')} || !{cel_ok('self.deadInterval')} || "
            f"{cel_duration('self.initDeadInterval')} >= {cel_duration('self.deadInterval')}",
            message="initDeadInterval must not be less than deadInterval",
            message_cel="'initDeadInterval (' + string(self.initDeadInterval) + ') must not be less than deadInterval ("
            f"' + string(self.deadInterval) + '){_UNIT}'",
            describe=lambda s: (
                f"initDeadInterval ({s.init_dead_interval}) must not be less than deadInterval ({s.dead_interval})"
                + _UNIT
            ),
            at=".initDeadInterval",
            holds=lambda s: s.init_dead_interval.ms >= s.dead_interval.ms,
        ),
        Rule(
            cel="!self.unicast || self.unicastAddresses.size() == 0",
            message="unicastAddresses replaces the node addresses: remove unicast",
            at=".unicast",
            holds=lambda s: not (s.unicast and s.unicast_addresses),
        ),
        _QUORUM_OF_TWO,
        Rule(
            cel="self.quorum == 'None' || !has(self.fence) || self.fence != 'None'",
            message="with a quorum, fence must be Lifetime or Nftables, because addresses must expire with the votes",
            at=".fence",
            holds=lambda s: s.quorum == "None" or s.fence != "None",
        ),
        Rule(
            cel="self.groups.all(g, !has(g.connectionSync) || !has(g.connectionSync.interface) || "
            "g.connectionSync.interface in self.interfaces)",
            message="connectionSync.interface must be one of spec.interfaces: heartbeats show the members' addresses",
            at=".groups",
            holds=lambda s: all(
                g.connection_sync is None or g.connection_sync.interface in (None, *s.interfaces) for g in s.groups
            ),
        ),
    )

    @property
    def effective_fence(self) -> Literal["None", "Lifetime", "Nftables"]:
        """`fence`, or its default, which depends on `quorum`."""
        return self.fence or ("None" if self.quorum == "None" else "Lifetime")

    @property
    def members(self) -> tuple[str, ...]:
        """The members of all groups, sorted."""
        return tuple(sorted({member for group in self.groups for member in group.members}))

    @property
    def shared_ips(self) -> frozenset[str]:
        """The addresses of all groups in canonical spelling, without prefix length and interface."""
        return frozenset(address.ip for group in self.groups for address in group.addresses)

    def failback_delay_ms(self, group: Group) -> int:
        """Return the `failbackDelay` of a group, or its default."""
        if group.failback_delay is None:
            return self.dead_interval.ms
        return group.failback_delay.ms

    @model_validator(mode="after")
    def _beyond_cel(self) -> Self:
        """Check the totals of all groups, repeated services, the unicast addresses and the fast takeover."""
        members = self.members
        if len(members) > limits.MEMBERS:
            message = f"at most {limits.MEMBERS} nodes can be members of a cluster, not {len(members)}"
            raise invalid((("groups",), message))

        totals = {
            "services": sum(len(group.services) for group in self.groups),
            "routes": sum(len(group.routes) for group in self.groups),
            "connectionSync.networks": sum(
                len(g.connection_sync.networks or ()) for g in self.groups if g.connection_sync
            ),
        }
        for field, total in totals.items():
            if total > limits.CLUSTER_TOTAL:
                message = f"the groups have {total} {field} together, and at most {limits.CLUSTER_TOTAL} are possible"
                raise invalid((("groups",), f"{message}: move some groups to another cluster"))

        seen: dict[str, str] = {}
        for loc, name in self._service_keys():
            if name in seen:
                hint = f", or once on each interface if all are named: {services.FORM}" if is_link_local(name) else ""
                raise invalid((loc, f"{name} is already used by {seen[name]}; a cluster may list it only once{hint}"))
            seen[name] = validation_errors.path(("spec", *loc))

        for loc, message in unicast.problems(self.unicast_addresses, self.interfaces, members, self.shared_ips):
            raise invalid((("unicastAddresses", *loc), message))
        if self.fast_takeover is not None:
            for loc, message in self.fast_takeover.problems(members, self.interfaces, self.quorum, self.dead_interval):
                raise invalid((("fastTakeover", *loc), message))
        return self

    @model_validator(mode="after")
    def _objects_differ(self) -> Self:
        """Reject routes and rules that a node could have twice, because removing one copy would remove both."""
        tables: dict[int, list[tuple[ObjectPath, KernelObject]]] = {}
        for at, added in self.kernel_objects():
            members = set(self.groups[at.group].members)
            earlier = tables.setdefault(added.table, [])
            for other_at, other in earlier:
                if added.clashes(other) and members.intersection(self.groups[other_at.group].members):
                    path = validation_errors.path(("spec", "groups", *other_at))
                    raise invalid((("groups", *at), f"is indistinguishable in the kernel from {path}: {added.HINT}"))
            earlier.append((at, added))
        return self

    @model_validator(mode="after")
    def _uplinks_are_exclusive(self) -> Self:
        for i, group in enumerate(self.groups):
            for j, name in enumerate(group.uplinks or ()):
                for message in self._uplink_problems(group, name):
                    raise invalid((("groups", i, "uplinks", j), message))
        return self

    def _uplink_problems(self, group: Group, name: str) -> Iterator[str]:
        # The groups that have a member in common with this one, including itself
        neighbors = [other for other in self.groups if not set(other.members).isdisjoint(group.members)]
        if not group.addresses:
            yield "uplinks follow the addresses: add the gateway's address in the LAN to services"
        if name in self.interfaces:
            yield f"{name} carries heartbeats, but a standby has no address on an uplink: remove it from one of the two"
        if sum((other.uplinks or ()).count(name) for other in neighbors) > 1:
            yield f"{name} is listed as an uplink twice: remove one"
        if not group.virtual_mac:
            return
        for other in neighbors:
            has_address = any(address.interface == name for address in other.addresses)
            has_route = any(route.interface == name for route in other.routes)
            if has_address or has_route:
                yield (
                    f"group {other.name} has an address or a route on {name}, for which members would use their real "
                    "MAC addresses: let the unit of the uplink's client add it instead"
                )

    def kernel_objects(self) -> Iterator[tuple[ObjectPath, KernelObject]]:
        """Yield each rendered route and rule, with its path in spec.groups, such as (0, "routes", 1)."""
        places = itertools.count()
        for i, group in enumerate(self.groups):
            # The kernel accepts a next hop only if it already has a route to that next hop.
            direct = [(j, route) for j, route in enumerate(group.routes) if route.via is None]
            with_next_hop = [(j, route) for j, route in enumerate(group.routes) if route.via is not None]
            for j, route in direct + with_next_hop:
                yield ObjectPath(i, "routes", j), route.rendered()
            for j, rule in enumerate(group.routing_rules):
                versions = {address.version for address in group.addresses}
                for rendered in rule.rendered(next(places), versions):
                    yield ObjectPath(i, "rules", j), rendered

    def _service_keys(self) -> Iterator[tuple[tuple[int | str, ...], str]]:
        """Yield the path of each service, and the name that only one service of a cluster may have."""
        # A link-local address may be repeated on different interfaces, but only if each entry names its interface.
        addresses = (address for group in self.groups for address in group.addresses)
        without_interface = {address.ip for address in addresses if address.interface is None}
        for i, group in enumerate(self.groups):
            for j, text in enumerate(group.services):
                service = services.parse(text)
                if isinstance(service, Address):
                    name = service.ip if service.ip in without_interface else service.scoped
                else:
                    name = service.name
                yield ("groups", i, "services", j), name


class Metadata(LenientModel):
    """The metadata that this project reads."""

    name: str
    """At most 63 lower-case letters, digits and '-', because the name is used as a label value and as a name prefix."""
    uid: str = ""
    """Set by the API server. A cluster that is deleted and created again gets a new UID."""
    generation: int = 0
    """Set by the API server. It counts the changes to the spec."""


class VyosCluster(ApiModel):
    """Linux routers or servers that share addresses and services, with automatic failover. Not made by VyOS."""

    api_version: Literal["cluster.vyos.io/v1alpha1"]
    kind: Literal["VyosCluster"]
    metadata: Metadata
    spec: Spec
    """The desired state."""
    status: Status = Status()
    """The observed state."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            cel=f"self.metadata.name.matches('{_NAME}')",
            message="the name of a VyosCluster must be 1 to 63 lower-case letters, digits and '-' (no dots)",
            at_in_python=".metadata.name",
            holds=lambda c: re.fullmatch(names.DNS_LABEL, c.metadata.name) is not None,
        ),
        Rule(
            cel="!has(oldSelf.status) || !has(oldSelf.status.groups) || oldSelf.status.groups.all(o, "
            "(has(self.status) && has(self.status.groups) && self.status.groups.exists(n, n.name == o.name)) || "
            "!self.spec.groups.exists(g, g.name == o.name))",
            message="a group that is still in spec.groups must keep its entry in status.groups",
            at=".status.groups",
            forbidden=True,
            holds=None,
        ),
    )

    @model_validator(mode="after")
    def _macs_differ(self) -> Self:
        """Reject a virtual MAC address that could have two owners on one LAN."""
        distinct = {}  # one address for each group, interface and MAC address
        for i, group in enumerate(self.spec.groups):
            if group.virtual_mac:
                for address in group.rendered_addresses(self.metadata.name):
                    distinct[i, address.interface, address.mac] = (i, address)
        for (i, one), (j, other) in itertools.combinations(distinct.values(), 2):
            if why := one.clash(other, same_group=i == j):
                raise invalid((("spec", "groups", j, "virtualMAC"), f"conflicts with spec.groups[{i}]: {why}"))
        return self

    @model_validator(mode="after")
    def _owner_labels_fit(self) -> Self:
        for i, group in enumerate(self.spec.groups):
            name = names.owner_label(self.metadata.name, group.name).removeprefix(names.OWNER_LABEL_PREFIX)
            if group.label_owner and len(name) > limits.LABEL_VALUE:
                problem = f"the label's name {name} has more than {limits.LABEL_VALUE} characters"
                raise invalid(
                    (("spec", "groups", i, "labelOwner"), f"{problem}: shorten the group's or cluster's name")
                )
        return self


def parse(raw: object) -> VyosCluster:
    """Parse a VyosCluster from the API or a file. Raises InvalidObject with one error for each invalid field."""
    try:
        return VyosCluster.model_validate(raw)
    except ValidationError as error:
        raise InvalidObject(validation_errors.problems(error, field_names)) from None


def object_at(field: str) -> type[BaseModel] | None:
    """Return the model of the object at a path such as spec.groups[0], or None. "" is the path of the VyosCluster."""
    model: type[BaseModel] | None = VyosCluster
    for part in _parts(field):
        inner = _field(model, part) if model else None
        model = next(_models(inner.annotation), None) if inner else None
    return model


def field_names(path: str) -> tuple[str, ...]:
    """Return the field names of the object at a path; none if there is no object."""
    model = object_at(path)
    return tuple(field.alias or name for name, field in model.model_fields.items()) if model else ()


def description(field: str) -> str:
    """Return the description of a field, as in `kubectl explain`; "" if the field is unknown or has none."""
    *above, last = _parts(field) or [""]
    parent = object_at(".".join(above))
    field_info = _field(parent, last) if parent else None
    if field_info is None:
        return ""
    return field_info.description or ""


def _parts(field: str) -> list[str]:
    """Return the names in a path: spec, groups and name for spec.groups[0].name."""
    return re.findall(r"[^.\[\]]+", re.sub(r"\[[0-9]+\]", "", field))


def _field(model: type[BaseModel], name: str) -> FieldInfo | None:
    return next((field for attribute, field in model.model_fields.items() if name == (field.alias or attribute)), None)


def _models(annotation: Any) -> Iterator[type[BaseModel]]:
    """Yield the models in a type annotation, such as Group for `tuple[Group, ...] | None`."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for inner in getattr(annotation, "__args__", ()):
        yield from _models(inner)
