"""Conversion of a manifest to the layout of its lab: interfaces, addresses and peers. This module creates nothing.

`vyos-cluster lab up` runs each member in a network namespace. Each interface in the manifest becomes a LAN: a bridge
with all routers, and with a client that pings the shared addresses and replies for the monitors. The routers and the
client need addresses of their own, so they get free ones from the subnets of the shared addresses.

The lab has only the addresses of the groups. Host services are omitted, because all routers share the machine's
systemd: a failover in the lab would stop the machine's own ssh.
"""

from __future__ import annotations

import base64
import dataclasses
import ipaddress
import itertools
import secrets
from collections.abc import Collection, Iterator
from typing import Any

from vyos_api.agent.node_config import NAME_BYTES, Address
from vyos_api.manifests import manifest_file, yaml_writer
from vyos_api.models import services
from vyos_api.models.v1alpha1 import Group, Spec
from vyos_cluster.output.diagnostics import CommandError

FAST: dict[str, object] = {
    "keepaliveInterval": "200ms",
    "deadInterval": "3s",
    "monitorDeadInterval": "3s",
    "initDeadInterval": "5s",
}
"""The intervals of examples/demo.yaml."""
FAST_DEAD_MS = 3_000
"""The `deadInterval` of FAST."""
SPARE = "10.254.{}.0/24"
"""Subnet of an interface that has no IPv4 shared address, because IPv4 multicast needs a source address."""
OBJECT = "lab"
"""Name of the Secret in the manifest of the daemons."""
ROUTERS_MAX = 16
"""Maximum number of routers. More daemons would start too slowly on one machine."""

Interface = ipaddress.IPv4Interface | ipaddress.IPv6Interface


@dataclasses.dataclass(frozen=True, slots=True)
class Lan:
    """One interface of every router, and the bridge that connects them."""

    interface: str
    routers: dict[str, tuple[Interface, ...]]
    client: tuple[Interface, ...]
    """The client's addresses on the bridge, including the monitors in its subnets."""


@dataclasses.dataclass(frozen=True, slots=True)
class Side:
    """One side of a gateway: the group's address there, and a host."""

    interface: str
    shared: str
    host: ipaddress.IPv4Interface


@dataclasses.dataclass(frozen=True, slots=True)
class Layout:
    """Everything that a lab consists of."""

    routers: tuple[str, ...]
    lans: tuple[Lan, ...]
    addresses: dict[str, str]
    """The group of each shared address."""
    routes: tuple[tuple[str, str], ...]
    """(address, interface) of the shared addresses that are in no subnet of the client."""
    unicast: bool
    dead_ms: int
    manifest: str = dataclasses.field(repr=False)
    """The manifest of the daemons. It contains the secret."""
    notes: tuple[str, ...] = ()
    """Messages about the parts of the manifest that the lab omits."""
    gateway: tuple[Side, Side] | None = None
    """The LAN and the WAN of the first group with connection sync and IPv4 addresses on two interfaces."""

    def peers(self, me: str) -> Iterator[str]:
        """Yield the `--peer` arguments for unicast."""
        for name, addresses in self.lans[0].routers.items():
            if name != me:
                yield f"{name}={addresses[0].ip}"


def plan(text: str, *, fast: bool = False) -> Layout:
    """Return the layout for a manifest. Raises CommandError."""
    try:
        manifest = manifest_file.read(text, default_secret=secrets.token_bytes())
    except manifest_file.ManifestError as error:
        raise CommandError(str(error)) from None
    spec = manifest.cluster.spec
    routers = tuple(dict.fromkeys(member for group in spec.groups for member in group.members))
    if len(routers) > ROUTERS_MAX:
        raise CommandError(f"spec.groups: a lab has at most {ROUTERS_MAX} routers, not {len(routers)}")
    held = [(group, address) for group in spec.groups for address in _addresses(group)]
    names = tuple(dict.fromkeys([*spec.interfaces, *(address.interface for _, address in held if address.interface)]))
    for name in names:
        if len(name) > NAME_BYTES or name == "lo":
            raise CommandError(
                f"interface {name}: a lab needs a name of at most {NAME_BYTES} characters that is not lo"
            )

    default_interface = names[0]
    monitors = [monitor for group in spec.groups for monitor in group.monitors]
    taken = {ipaddress.ip_address(address.ip) for _, address in held}
    taken.update(map(ipaddress.ip_address, monitors))
    needed = len(routers) + len(taken) + 3  # the client, the network address and the broadcast address
    lans = []
    routes = []
    for number, name in enumerate(names):
        on_interface = [address for _, address in held if (address.interface or default_interface) == name]
        networks = [ipaddress.ip_interface(f"{address.ip}/{address.prefix}").network for address in on_interface]
        usable = [network for network in dict.fromkeys(networks) if network.num_addresses > needed]
        if not any(network.version == 4 for network in usable):
            usable.append(ipaddress.ip_network(SPARE.format(number)))
        usable.sort(key=lambda network: network.version)
        lans.append(_lan(name, routers, usable, taken, monitors))
        for address in on_interface:
            if not any(ipaddress.ip_address(address.ip) in network for network in usable):
                routes.append((address.ip, name))

    notes = [*_omissions(spec)]
    if spec.unicast_addresses:
        notes.append("unicastAddresses is left out: the routers of a lab have other addresses, and use multicast")
    reached = {str(own.ip) for lan in lans for own in lan.client}
    for monitor in dict.fromkeys(monitors):
        if str(ipaddress.ip_address(monitor)) not in reached:
            notes.append(f"monitor {monitor} is outside all subnets of the lab, so no router reaches it")

    assigned = {own.ip for lan in lans for own in itertools.chain(lan.client, *lan.routers.values())}
    dead_ms = FAST_DEAD_MS if fast else spec.dead_interval.ms
    return Layout(
        routers=routers,
        lans=tuple(lans),
        addresses={address.ip: group.name for group, address in held},
        routes=tuple(routes),
        unicast=spec.unicast,
        dead_ms=dead_ms,
        manifest=_manifest(manifest, fast=fast),
        notes=tuple(notes),
        gateway=_gateway(spec, default_interface, taken | assigned),
    )


def _gateway(spec: Spec, default_interface: str, taken: Collection[object]) -> tuple[Side, Side] | None:
    """Return the LAN and WAN sides of a gateway, if any. A side's host gets the address of a next hop if possible."""
    for group in (group for group in spec.groups if group.connection_sync is not None):
        sides: dict[str, Side] = {}
        for address in (a for a in group.addresses if ":" not in a.ip):
            name = address.interface or default_interface
            network = ipaddress.IPv4Network((address.ip, address.prefix), strict=False)
            next_hops = [
                ipaddress.IPv4Address(route.via) for route in group.routes if route.via and ":" not in route.via
            ]
            free = (ip for ip in itertools.chain(next_hops, network.hosts()) if ip in network and ip not in taken)
            if (host := next(free, None)) is not None:
                sides.setdefault(name, Side(name, address.ip, ipaddress.IPv4Interface((host, address.prefix))))
        if len(sides) > 1:
            inside, *_, outside = sides.values()
            return inside, outside
    return None


def _addresses(group: Group) -> tuple[Address, ...]:
    if not group.addresses:
        raise CommandError(f"group {group.name}: has host services only, which a lab cannot run; add an address")
    return group.addresses


def _omissions(spec: Spec) -> Iterator[str]:
    for group in spec.groups:
        for text in group.services:
            if not isinstance(services.parse(text), Address):
                yield f"service {text} of group {group.name} is left out: a lab must not touch this machine's systemd"
        for check in (check for check in group.checks if check.forwarding):
            yield f"check {check.name} of group {group.name} is left out: a lab has no internet"


def _lan(
    name: str,
    routers: tuple[str, ...],
    networks: list[ipaddress.IPv4Network | ipaddress.IPv6Network],
    taken: Collection[object],
    monitors: list[str],
) -> Lan:
    """Give each router and the client a free address in each network. The client also gets the monitors there."""
    by_router: dict[str, list[Interface]] = {router: [] for router in routers}
    client: list[Interface] = []
    for network in networks:
        free = (a for a in network.hosts() if a not in taken)
        for addresses in (*by_router.values(), client):
            addresses.append(ipaddress.ip_interface(f"{next(free)}/{network.prefixlen}"))
        inside = (m for m in dict.fromkeys(monitors) if ipaddress.ip_address(m) in network)
        client += [ipaddress.ip_interface(f"{m}/{network.prefixlen}") for m in inside]
    return Lan(name, {router: tuple(addresses) for router, addresses in by_router.items()}, tuple(client))


def _manifest(manifest: manifest_file.Manifest, *, fast: bool) -> str:
    """Return the YAML that the lab's daemons read: a Secret, and the VyosCluster without what a lab cannot run."""
    cluster = manifest.cluster
    spec: dict[str, Any] = cluster.spec.model_dump(
        mode="json",
        by_alias=True,
        exclude_none=True,
        exclude_unset=True,
        exclude={"pre_shared_secret", "unicast_addresses"},
    )
    for group in spec["groups"]:
        group["services"] = [s for s in group["services"] if isinstance(services.parse(s), Address)]
        group["checks"] = [check for check in group.get("checks", ()) if "forwarding" not in check]
    if fast:
        spec |= FAST
    spec["preSharedSecret"] = {"secretKeyRef": {"name": OBJECT, "key": "secret"}}

    data = {"secret": base64.b64encode(manifest.secret).decode()}
    documents = [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": OBJECT}, "data": data},
        {
            "apiVersion": cluster.api_version,
            "kind": cluster.kind,
            "metadata": {"name": cluster.metadata.name},
            "spec": spec,
        },
    ]
    return yaml_writer.dump_all(documents)
