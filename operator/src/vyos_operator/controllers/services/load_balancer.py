"""Plans the addresses of Services of type LoadBalancer: which shared addresses each gets, or why it gets none. Pure.

kube-proxy serves the addresses in a Service's status on every node, so the owner of an address forwards its packets.

A Service names a group in an annotation, as CLUSTER/GROUP. Several Services can share an address if their ports differ.
"""

from __future__ import annotations

import collections
import dataclasses
import datetime
import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from vyos_api import limits, names, service_checks
from vyos_api.agent.node_config import HttpProbe, NodeConfig, Requirement
from vyos_api.condition_reasons import ConditionType, ServiceReason
from vyos_api.schema import cel_rules
from vyos_operator.controllers.cluster.spec.service_checks import LocalService
from vyos_operator.controllers.cluster.status import wording
from vyos_operator.controllers.services import service_events
from vyos_operator.controllers.services.service_events import ServiceWarning
from vyos_operator.kube.resources import Body

GROUP_TEXT = limits.GROUP_NAME + 1 + limits.GROUP_NAME
"""The maximum length of the annotation CLUSTER/GROUP. A cluster's name has the same limit as a group's."""
ADDRESSES_TEXT = 32 * (limits.ADDRESS_TEXT + 2)
"""The maximum length of the annotation that selects addresses: enough for 32 of them. Tenants write it."""


class Freeze(NamedTuple):
    """Why the members of a cluster keep their configuration. Tenants read these words, so they quote no spec."""

    cause: str
    fix: str


_PAUSED = Freeze("is paused (spec.paused)", "end the pause")
_REJECTED = Freeze("has a rejected spec", "correct the spec")


class AddressPool(NamedTuple):
    """The addresses of a group that Services can use, and the namespaces that may use them."""

    addresses: tuple[str, ...]
    """The group's IP addresses, in canonical form."""
    namespaces: tuple[Requirement, ...] | None
    """The label selector for a Service's namespace; None if no namespace may use the group."""
    free_checks: int = limits.GROUP_CHECKS
    """The number of health checks that the spec leaves for Services with externalTrafficPolicy Local."""
    followed: frozenset[tuple[str, int]] = frozenset()
    """The name and the port of each health check that the members have for such a Service."""
    freeze: Freeze | None = None
    """Why the members get no new health checks; None if they do."""


Groups = Mapping[str, AddressPool]


class ServicePort(NamedTuple):
    """A port of a Service."""

    number: int
    protocol: str


@dataclasses.dataclass(frozen=True, slots=True)
class Service:
    """The fields of a Service that are needed here."""

    namespace: str
    name: str
    uid: str
    created: str
    """The creationTimestamp. Its fixed format makes it sortable as text."""
    group: str
    """The annotation that names the group; empty if there is none."""
    addresses: str
    """The annotation that selects addresses of the group; empty for all."""
    load_balancer_ip: str
    """The deprecated field that selects one address; empty if it is not set."""
    families: tuple[str, ...]
    needs_all_families: bool
    ports: frozenset[ServicePort]
    health_port: int
    """The port on which kube-proxy reports whether a node has a ready pod; 0 unless externalTrafficPolicy is Local."""
    ingress: tuple[Mapping[str, Any], ...]
    """The Service's current `status.loadBalancer.ingress`."""
    namespace_labels: Mapping[str, str] = dataclasses.field(default_factory=dict)

    @property
    def granted(self) -> set[tuple[str, ServicePort]]:
        """The pairs of address and port in the Service's status, except for ports that were removed from its spec."""
        pairs = set()
        for entry in self.ingress:
            for listed in entry.get("ports") or ():
                port = ServicePort(listed["port"], listed["protocol"])
                if port in self.ports:
                    pairs.add((entry.get("ip", ""), port))
        return pairs

    @property
    def selects(self) -> bool:
        """Whether the Service names addresses. Otherwise, it asks for all addresses of its group."""
        return bool(self.addresses or self.load_balancer_ip)

    @property
    def path(self) -> str:
        """Namespace and name, as in messages."""
        return f"{self.namespace}/{self.name}"

    @property
    def cluster(self) -> str:
        """The VyosCluster that the annotation names."""
        cluster, _, _ = self.group.partition("/")
        return cluster

    @property
    def group_name(self) -> str:
        """The group that the annotation names, without its cluster."""
        _, _, group = self.group.partition("/")
        return group


_Warned = tuple[Service, ServiceWarning]
_Holders = Mapping[tuple[str, ServicePort], Service]
"""The Service that has each pair of address and port."""


class _Conflict(NamedTuple):
    """A port of an address that another Service has."""

    holder: Service
    address: str
    port: ServicePort


@dataclasses.dataclass(frozen=True, slots=True)
class Assignment:
    """The addresses that a Service should have. If there are none, `rejection` may give the reason."""

    service: Service
    addresses: tuple[str, ...] = ()
    rejection: ServiceWarning | None = None

    @property
    def ingress(self) -> tuple[Mapping[str, Any], ...]:
        """The desired `status.loadBalancer.ingress`."""
        ports = [{"port": port.number, "protocol": port.protocol} for port in sorted(self.service.ports)]
        return tuple({"ip": address, "ipMode": "VIP", "ports": ports} for address in self.addresses)


@dataclasses.dataclass(frozen=True, slots=True)
class ServicesPlan:
    """Changes for all Services, in the order in which they are carried out."""

    writes: tuple[Assignment, ...] = ()
    """Services whose status must change. Those that lose their addresses are first."""
    events: tuple[Body, ...] = ()


def plan(
    services: Iterable[Service], clusters: Mapping[str, Groups | None], now: datetime.datetime, instance: str
) -> ServicesPlan:
    """Return the status updates and Events that give each Service the addresses that `assign` chooses."""
    assignments = assign(services, clusters)
    writes = [assignment for assignment in assignments if assignment.ingress != assignment.service.ingress]
    writes.sort(key=lambda assignment: bool(assignment.addresses))
    events = (
        service_events.event(service, warning, now, instance) for service, warning in _warnings(assignments, clusters)
    )
    return ServicesPlan(tuple(writes), tuple(events))


def assign(services: Iterable[Service], clusters: Mapping[str, Groups | None]) -> tuple[Assignment, ...]:
    """Assign addresses to Services, oldest first. In a port conflict, the current holder or the oldest Service wins.

    `clusters` has the groups of each VyosCluster, or None while its members have no ConfigMap. The conditions and
    Events of the VyosCluster give the reason for that, so it is not a rejection.
    """
    oldest_first = sorted(services, key=lambda service: (service.created, service.namespace, service.name))
    requests = [(service, _addresses(service, clusters)) for service in oldest_first]

    # Reserve the ports that are in use, so that an edit of an older Service cannot take them away.
    taken: dict[tuple[str, ServicePort], Service] = {}
    for service, requested in requests:
        if isinstance(requested, ServiceWarning):
            continue
        for address, port in service.granted:
            if address in requested:
                taken.setdefault((address, port), service)

    conflicts: dict[str, _Conflict] = {}
    for service, requested in requests:
        if isinstance(requested, ServiceWarning):
            continue
        if conflict := _conflict(service, requested, taken):
            conflicts[service.path] = conflict
        else:
            taken |= {(address, port): service for address in requested for port in service.ports}

    # Only now is it known which addresses stay free, and can be recommended to the loser of a conflict.
    assignments = []
    for service, requested in requests:
        if isinstance(requested, ServiceWarning):
            assignments.append(Assignment(service, rejection=requested))
        elif conflict := conflicts.get(service.path):
            offers = clusters[service.cluster]
            offered = offers[service.group_name].addresses if offers else requested
            assignments.append(
                Assignment(service, rejection=_port_conflict(service, requested, offered, conflict, taken))
            )
        else:
            assignments.append(Assignment(service, requested))
    return tuple(assignments)


def local_services(assignments: Iterable[Assignment]) -> dict[str, tuple[LocalService, ...]]:
    """Return the Services with addresses and externalTrafficPolicy Local, by the name of their group."""
    by_group: dict[str, tuple[LocalService, ...]] = {}
    for assignment in assignments:
        service = assignment.service
        addresses = assignment.addresses
        if service.health_port and addresses:
            group = service.group_name
            version = _version(addresses[0])
            by_group[group] = (*by_group.get(group, ()), LocalService(service.path, service.health_port, version))
    return by_group


def of_body(body: Body) -> Service | None:
    """Read a Service; None if another load balancer is responsible for it."""
    meta = body["metadata"]
    spec = body.get("spec") or {}
    if spec.get("type") != "LoadBalancer" or spec.get("loadBalancerClass") != names.LOAD_BALANCER_CLASS:
        return None
    annotations = meta.get("annotations") or {}
    status = (body.get("status") or {}).get("loadBalancer") or {}
    return Service(
        namespace=meta["namespace"],
        name=meta["name"],
        uid=meta.get("uid", ""),
        created=meta.get("creationTimestamp", ""),
        # Keep one character more than the limit, so that a text that is too long is still rejected.
        group=annotations.get(names.ANNOTATION_GROUP, "")[: GROUP_TEXT + 1],
        addresses=annotations.get(names.ANNOTATION_ADDRESS, "")[: ADDRESSES_TEXT + 1],
        load_balancer_ip=(spec.get("loadBalancerIP") or "")[: limits.ADDRESS_TEXT + 1],
        families=tuple(spec.get("ipFamilies") or ()),
        needs_all_families=spec.get("ipFamilyPolicy") == "RequireDualStack",
        ports=frozenset(ServicePort(port["port"], port.get("protocol") or "TCP") for port in spec.get("ports") or ()),
        health_port=spec.get("healthCheckNodePort") or 0,
        ingress=tuple(status.get("ingress") or ()),
    )


def freeze_of(cluster: Body) -> Freeze | None:
    """Return why the members of a VyosCluster do not learn of changed Services; None if they do."""
    if (cluster.get("spec") or {}).get("paused"):
        return _PAUSED
    conditions = (cluster.get("status") or {}).get("conditions") or ()
    accepted = (condition.get("status") for condition in conditions if condition.get("type") == ConditionType.ACCEPTED)
    return _REJECTED if "False" in accepted else None


def groups(config: NodeConfig) -> Groups:
    """Return each group's address pool. Link-local addresses are omitted, because remote clients cannot use them."""
    pools = {}
    for group in config.groups:
        ips = (ipaddress.ip_address(address.ip) for address in group.addresses)
        usable = dict.fromkeys(str(ip) for ip in ips if not ip.is_link_local)
        free_checks = limits.GROUP_CHECKS - len([check for check in group.checks if not check.of_service])
        followed = frozenset(
            (check.name, check.probe.port)
            for check in group.checks
            if check.of_service and isinstance(check.probe, HttpProbe)
        )
        pools[group.name] = AddressPool(tuple(usable), config.namespaces.get(group.name), free_checks, followed)
    return pools


def _warnings(assignments: Iterable[Assignment], clusters: Mapping[str, Groups | None]) -> Iterator[_Warned]:
    """Yield why Services get no address, and which fields of the others have no effect."""
    checks_by_group = collections.Counter[str]()
    for assignment in assignments:
        service = assignment.service
        if assignment.rejection is not None:
            yield service, assignment.rejection
        offers = clusters.get(service.cluster)
        if not assignment.addresses or offers is None:
            continue

        requested = _canonical(service.load_balancer_ip)
        agrees_with_annotation = bool(service.addresses) and requested in assignment.addresses
        if requested and assignment.addresses != (requested,) and not agrees_with_annotation:
            message = (
                f"spec.loadBalancerIP: is ignored, and the Service keeps {wording.names(assignment.addresses)}: "
                f"remove the field, and select addresses with the annotation {names.ANNOTATION_ADDRESS}."
            )
            yield service, ServiceWarning(ServiceReason.FIELD_IGNORED, message)

        if service.health_port:
            checks_by_group[service.group] += 1
            if why := _why_not_followed(service, offers[service.group_name], checks_by_group[service.group]):
                message = f"spec.externalTrafficPolicy: {service.group} does not follow the pods of this Service, {why}"
                yield service, ServiceWarning(ServiceReason.FIELD_IGNORED, message)


def _why_not_followed(service: Service, pool: AddressPool, position: int) -> str:
    """Return the cause and the fix if a Local Service gets no health check. The group's oldest has the position 1."""
    if position > pool.free_checks:
        return (
            f"because it already has {limits.GROUP_CHECKS} health checks: "
            "run a pod on every member, or use another group."
        )
    has_check = (service_checks.name(service.path), service.health_port) in pool.followed
    if pool.freeze is not None and not has_check:
        return (
            f"because the VyosCluster {pool.freeze.cause}: "
            f"run a pod on every member, or ask an administrator to {pool.freeze.fix}."
        )
    return ""


def _addresses(service: Service, clusters: Mapping[str, Groups | None]) -> tuple[str, ...] | ServiceWarning:
    """Return the addresses that a Service asks for and may use, without regard to other Services."""
    field = f"metadata.annotations[{names.ANNOTATION_GROUP}]"
    cluster, _, group = service.group.partition("/")
    if not cluster or not group or "/" in group or len(service.group) > GROUP_TEXT:
        problem = f"{service.group!r} is not CLUSTER/GROUP" if service.group else "is not set"
        example = "set it to the names of a VyosCluster and one of its groups, such as edge/cluster."
        return ServiceWarning(ServiceReason.INVALID_ANNOTATION, f"{field}: {problem}: {example}")
    if cluster not in clusters:
        message = f"{field}: there is no VyosCluster {cluster!r}: correct the name, or create the VyosCluster."
        return ServiceWarning(ServiceReason.GROUP_NOT_FOUND, message)
    offers = clusters[cluster]
    if offers is None:
        # The routers keep their addresses if the ConfigMaps are deleted, so the Service does, too. But it must not keep
        # the address of another cluster by naming one that was never accepted.
        pools = (pool for other in clusters.values() if other for pool in other.values())
        foreign = {address for pool in pools for address in pool.addresses}
        return tuple(entry["ip"] for entry in service.ingress if "ip" in entry and entry["ip"] not in foreign)
    if group not in offers:
        message = f"{field}: VyosCluster {cluster} has no group {group!r}: use one of {wording.names(offers)}."
        return ServiceWarning(ServiceReason.GROUP_NOT_FOUND, message)
    requirements = offers[group].namespaces
    if requirements is None or not all(requirement.is_met(service.namespace_labels) for requirement in requirements):
        line = f"namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: {service.namespace}}}}}"
        fix = (
            f"add to the group: {line}" if requirements is None else "label it, or extend the group's namespaceSelector"
        )
        message = f"{field}: namespace {service.namespace} may not use {service.group}: an administrator must {fix}"
        return ServiceWarning(ServiceReason.NOT_ALLOWED, message)
    selected = _selected(service, offers[group].addresses)
    return selected if isinstance(selected, ServiceWarning) else _of_families(service, selected)


def _selected(service: Service, offered: tuple[str, ...]) -> tuple[str, ...] | ServiceWarning:
    """Return the addresses that the Service selects from those of its group."""
    if not service.addresses:
        return _of_load_balancer_ip(service, offered) if service.load_balancer_ip else offered
    field = f"metadata.annotations[{names.ANNOTATION_ADDRESS}]"
    if len(service.addresses) > ADDRESSES_TEXT:
        message = f"{field}: has more than {ADDRESSES_TEXT} characters: name fewer addresses."
        return ServiceWarning(ServiceReason.INVALID_ANNOTATION, message)
    selected = []
    for text in (part.strip() for part in service.addresses.split(",")):
        ip = cel_rules.parse_ip(text)
        if ip is None:
            message = (
                f"{field}: {text[: limits.ADDRESS_TEXT]!r} is not an IP address: write one, or several separated by "
                "commas."
            )
            return ServiceWarning(ServiceReason.INVALID_ANNOTATION, message)
        if str(ip) not in offered:
            return _not_offered(field, str(ip), service, offered)
        selected.append(str(ip))
    return tuple(dict.fromkeys(selected))


def _of_load_balancer_ip(service: Service, offered: tuple[str, ...]) -> tuple[str, ...] | ServiceWarning:
    """Return the address in spec.loadBalancerIP, unless the Service would lose addresses that clients may use.

    Manifests often have this field from another load balancer, so it takes no address from a Service that is served.
    The exception is a field that is changed to an address of the group which the Service does not have, and can use.
    """
    requested = _canonical(service.load_balancer_ip)
    in_status = {entry.get("ip") for entry in service.ingress}
    held = tuple(address for address in offered if address in in_status)
    if requested in offered and requested not in held:
        fits_families = not isinstance(_of_families(service, (requested,)), ServiceWarning)
        if fits_families or not held:
            return (requested,)
    return held or _not_offered("spec.loadBalancerIP", requested, service, offered)


def _not_offered(field: str, address: str, service: Service, offered: tuple[str, ...]) -> ServiceWarning:
    fix = f"use {wording.names(offered)}" if offered else "add one to the group"
    return ServiceWarning(ServiceReason.NO_ADDRESS, f"{field}: {address} is not an address of {service.group}: {fix}.")


def _canonical(text: str) -> str:
    """Return an IP address in canonical form, and any other text as it is."""
    return str(cel_rules.parse_ip(text) or text)


def _of_families(service: Service, addresses: tuple[str, ...]) -> tuple[str, ...] | ServiceWarning:
    """Return the addresses that match the Service's `ipFamilies`, in the order of that list."""
    by_family = {family: tuple(a for a in addresses if f"IPv{_version(a)}" == family) for family in service.families}
    missing = [family for family, of_family in by_family.items() if not of_family]
    if missing and (service.needs_all_families or len(missing) == len(by_family)):
        selector = names.ANNOTATION_ADDRESS if service.addresses else "spec.loadBalancerIP"
        selection = f" that {selector} selects" if service.selects else ""
        message = (
            f"spec.ipFamilies: {service.group} has no {wording.names(missing)} address{selection}: "
            "add one to the group, or change ipFamilies or ipFamilyPolicy."
        )
        return ServiceWarning(ServiceReason.NO_ADDRESS, message)
    return tuple(address for of_family in by_family.values() for address in of_family)


def _conflict(service: Service, addresses: Iterable[str], taken: _Holders) -> _Conflict | None:
    """Return the first of the Service's ports that another Service has on one of these addresses."""
    for address in addresses:
        for port in sorted(service.ports):
            holder = taken.get((address, port))
            if holder is not None and holder is not service:
                return _Conflict(holder, address, port)
    return None


def _port_conflict(
    service: Service, requested: tuple[str, ...], offered: tuple[str, ...], conflict: _Conflict, taken: _Holders
) -> ServiceWarning:
    """Describe a conflict, and how the Service can get an address. The message names only one other Service."""
    free_by_family: list[str] = []
    must_select: set[str] = set()
    must_add: list[str] = []
    versions = sorted({_version(address) for address in requested})
    for version in versions:
        addresses = [address for address in offered if _version(address) == version]
        if free := [address for address in addresses if not _conflict(service, [address], taken)]:
            free_by_family.append(wording.names(free))
            continue
        rivals = _rivals(service, addresses, taken)
        # A Service without a selection would also take an address that is added to the group.
        must_select.update(rival.path for rival, held in rivals if held > 1 or not rival.selects)
        if len(addresses) <= len(rivals):
            must_add.append(f"an IPv{version} address")

    holder, address, port = conflict
    problem = f"spec.ports: the Service {holder.path} has {address} port {port.number}/{port.protocol}"
    if len(free_by_family) == len(versions):
        message = (
            f"{problem}: use another port, or select a free address of each IP family with the annotation "
            f"{names.ANNOTATION_ADDRESS}. The ports are free on {', and on '.join(free_by_family)}."
        )
        return ServiceWarning(ServiceReason.PORT_CONFLICT, message)

    steps = []
    if must_select:
        who = holder.path if must_select == {holder.path} else "each Service that has one of these ports"
        steps.append(f"{who} must select only one address of each IP family")
    if must_add:
        steps.append(f"an administrator must add {wording.names(must_add)} to the group")
    steps.append("this Service must select a free address")
    message = (
        f"{problem}, and no suitable address of {service.group} is free: use another port. To keep the port, "
        f"{', and then '.join(steps)}. A Service selects addresses with the annotation {names.ANNOTATION_ADDRESS}."
    )
    return ServiceWarning(ServiceReason.PORT_CONFLICT, message)


def _rivals(service: Service, addresses: Iterable[str], taken: _Holders) -> list[tuple[Service, int]]:
    """Return the other Services that have one of its ports, each with the number of these addresses that it has."""
    rivals: dict[str, Service] = {}
    held = collections.Counter[str]()
    for address in addresses:
        holders = (taken.get((address, port)) for port in service.ports)
        on_address = {holder.path: holder for holder in holders if holder is not None and holder is not service}
        rivals |= on_address
        held.update(on_address.keys())
    return [(rival, held[path]) for path, rival in rivals.items()]


def _version(address: str) -> int:
    return ipaddress.ip_address(address).version
