"""Conversion of a manifest to the layout of its lab: interfaces, addresses and peers. This module creates nothing.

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
    routers = tuple(dict.fromkeys(m for g in spec.groups for m in g.members))
    if len(routers) > ROUTERS_MAX:
        raise CommandError(f"spec.groups: a lab has at most {ROUTERS_MAX} routers, not {len(routers)}")
    held = [(group, address) for group in spec.groups for address in _addresses(group)]
    names = tuple(dict.fromkeys([*spec.interfaces, *(a.interface for _, a in held if a.interface)]))
    for name in names:
        if len(name) > NAME_BYTES or name == "lo":
            raise CommandError(
                f"interface {name}: a lab needs a name of at most {NAME_BYTES} characters that is not lo"
            )
    taken = {ipaddress.ip_address(a.ip) for _, a in held} | {
        ipaddress.ip_address(m) for g in spec.groups for m in g.monitors
    }
    lans = []
    routes = []
    notes = [*_omissions(spec)]
    for number, name in enumerate(names):
        on_interface = [a for _, a in held if (a.interface or names[0]) == name]
        networks = [ipaddress.ip_interface(f"{a.ip}/{a.prefix}").network for a in on_interface]
        wide = [n for n in dict.fromkeys(networks) if n.num_addresses > len(routers) + len(taken) + 3]
        if not any(n.version == 4 for n in wide):
            wide.append(ipaddress.ip_network(SPARE.format(number)))
        wide.sort(key=lambda n: n.version)
        lans.append(_lan(name, routers, wide, taken, [m for g in spec.groups for m in g.monitors]))
        routes += [(a.ip, name) for a in on_interface if not any(ipaddress.ip_address(a.ip) in n for n in wide)]
    if spec.unicast_addresses:
        notes.append("unicastAddresses is left out: the routers of a lab have other addresses, and use multicast")
    reached = {str(i.ip) for lan in lans for i in lan.client}
    for monitor in dict.fromkeys(m for g in spec.groups for m in g.monitors):
        if str(ipaddress.ip_address(monitor)) not in reached:
            notes.append(f"monitor {monitor} is outside all subnets of the lab, so no router reaches it")
    dead_ms = 3000 if fast else spec.dead_interval.ms
    return Layout(
        routers=routers,
        lans=tuple(lans),
        addresses={address.ip: group.name for group, address in held},
        routes=tuple(routes),
        unicast=spec.unicast,
        dead_ms=dead_ms,
        manifest=_manifest(manifest, fast=fast),
        notes=tuple(notes),
        gateway=_gateway(
            spec, names[0], taken | {i.ip for lan in lans for i in lan.client + sum(lan.routers.values(), ())}
        ),
    )


def _gateway(spec: Spec, default_interface: str, taken: Collection[object]) -> tuple[Side, Side] | None:
    """Return the LAN and WAN sides of a gateway, if any. A side's host gets the address of a next hop if possible."""
    for group in (group for group in spec.groups if group.connection_sync is not None):
        sides: dict[str, Side] = {}
        for address in (a for a in group.addresses if ":" not in a.ip):
            name = address.interface or default_interface
            network = ipaddress.IPv4Network((address.ip, address.prefix), strict=False)
            routers = [ipaddress.IPv4Address(r.via) for r in group.routes if r.via and ":" not in r.via]
            free = (ip for ip in itertools.chain(routers, network.hosts()) if ip in network and ip not in taken)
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
    by_router: dict[str, list[Interface]] = {router: [] for router in routers}
    client: list[Interface] = []
    for network in networks:
        free = (a for a in network.hosts() if a not in taken)
        for owner in (*by_router.values(), client):
            owner.append(ipaddress.ip_interface(f"{next(free)}/{network.prefixlen}"))
        inside = (m for m in dict.fromkeys(monitors) if ipaddress.ip_address(m) in network)
        client += [ipaddress.ip_interface(f"{m}/{network.prefixlen}") for m in inside]
    return Lan(name, {router: tuple(addresses) for router, addresses in by_router.items()}, tuple(client))


def _manifest(manifest: manifest_file.Manifest, *, fast: bool) -> str:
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
    spec |= FAST if fast else {}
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
