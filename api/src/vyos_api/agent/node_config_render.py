"""Conversion of a VyosCluster to the NodeConfig of one member.

The operator uses it for the ConfigMaps, and the heartbeat daemon for a manifest file. Each member receives all groups
of the cluster, because both members of a handover compare the generation of the whole configuration.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from vyos_api import host_units, limits, placement
from vyos_api.agent import node_config
from vyos_api.agent.node_config import KernelObject, NodeConfig
from vyos_api.models import health_checks, unicast, v1alpha1


def render(
    cluster: v1alpha1.VyosCluster,
    node: str,
    addresses: Mapping[str, Sequence[str]] | None = None,
    cordoned: Collection[str] = (),
    departing: Collection[str] = (),
) -> NodeConfig:
    """Return the NodeConfig of a node. Raises ValueError if it is not a member, or if the UID or generation is missing.

    `addresses` are the node addresses, used only with `unicast`; without it, a new address changes no configuration.

    `cordoned` are the cordoned nodes, used only with `onCordon: Standby`, and only for the member itself.

    `departing` are removed members that still own a group. No group of their configuration lists them, so they hand
    over to the listed members.
    """
    spec = placement.ordered(cluster).spec
    metadata = cluster.metadata
    if node not in spec.members and node not in departing:
        raise ValueError(f"{node} is not a member of {metadata.name} (members: {', '.join(spec.members)})")
    if not metadata.uid or metadata.generation < 1:
        raise ValueError(f"{metadata.name} has no uid or generation yet")

    objects = list(spec.kernel_objects())
    groups = []
    for index, group in enumerate(spec.groups):
        group_objects = [kernel_object for path, kernel_object in objects if path.group == index]
        groups.append(_group(metadata.name, spec, group, group_objects))

    return NodeConfig(
        cluster=metadata.name,
        uid=metadata.uid,
        generation=metadata.generation,
        node=node,
        interfaces=spec.interfaces,
        keepalive_ms=spec.keepalive_interval.ms,
        dead_ms=spec.dead_interval.ms,
        fast_takeover_ms=spec.fast_takeover.timeout.ms if spec.fast_takeover else 0,
        monitor_dead_ms=spec.monitor_dead_interval.ms,
        init_dead_ms=spec.init_dead_interval.ms,
        mcast_group=spec.mcast_group,
        port=spec.port,
        ttl=spec.ttl,
        announcements=node_config.Announcements(
            count=spec.announcements.count,
            interval_ms=spec.announcements.interval.ms,
            refresh_ms=spec.announcements.refresh.ms,
        ),
        groups=tuple(groups),
        unicast=spec.unicast,
        fence=spec.effective_fence,
        quorum=spec.quorum,
        conflict_policy=spec.conflict_policy,
        ignored_chains=spec.ignored_chains or (),
        nodes=_nodes(spec, (*spec.members, *departing), addresses or {}) if spec.unicast else {},
        unicast_addresses=unicast.by_interface(spec.unicast_addresses),
        standby=spec.on_cordon == "Standby" and node in cordoned,
        namespaces={g.name: g.namespace_selector.rendered() for g in spec.groups if g.namespace_selector is not None},
    )


def _nodes(
    spec: v1alpha1.Spec, names: Iterable[str], addresses: Mapping[str, Sequence[str]]
) -> dict[str, tuple[str, ...]]:
    """Return the addresses of these nodes, without shared addresses that Kubernetes reports as node addresses."""
    shared = spec.shared_ips
    by_node = {name: tuple(a for a in addresses.get(name, ()) if a not in shared) for name in names}
    return {name: own[: limits.NODE_ADDRESSES] for name, own in by_node.items() if own}


def _group(
    cluster: str, spec: v1alpha1.Spec, group: v1alpha1.Group, objects: Iterable[KernelObject]
) -> node_config.Group:
    objects_with_macs = []
    for kernel_object in objects:
        if isinstance(kernel_object, node_config.Route):
            kernel_object = msgspec.structs.replace(kernel_object, mac=group.mac(cluster, kernel_object.to))
        objects_with_macs.append(kernel_object)

    return node_config.Group(
        name=group.name,
        members=group.members,
        auto_failback=group.auto_failback,
        failback_delay_ms=spec.failback_delay_ms(group),
        addresses=group.rendered_addresses(cluster),
        units=group.units,
        monitors=group.monitors,
        maintenance=group.maintenance,
        checks=tuple(_check(check) for check in group.checks),
        objects=tuple(objects_with_macs),
        connection_sync=connection_sync(group),
        uplinks=group.rendered_uplinks(cluster),
    )


def connection_sync(group: v1alpha1.Group) -> node_config.ConnectionSync | None:
    """Return the connection sync of a group with its defaults, or None if it is off."""
    if group.connection_sync is None:
        return None
    listed = (str(ipaddress.ip_network(text, strict=False)) for text in group.connection_sync.networks or ())
    networks = tuple(dict.fromkeys(listed)) or node_config.subnets(group.addresses)
    return node_config.ConnectionSync(networks, group.connection_sync.interface)


def _check(check: health_checks.Check) -> node_config.Check:
    return node_config.Check(
        name=check.name,
        probe=_probe(check),
        interval_ms=check.interval.ms,
        timeout_ms=check.timeout.ms,
        fall=check.fall,
        rise=check.rise,
        on_failure=check.on_failure,
        when=check.when,
        members=check.members or (),
    )


def _probe(check: health_checks.Check) -> node_config.Probe:
    if check.tcp is not None:
        return node_config.TcpProbe(check.tcp.address, check.tcp.port)
    if check.http is not None:
        http = check.http
        tls = http.scheme == "HTTPS"
        host = f"[{http.address}]" if ":" in http.address else http.address
        default_port = 443 if tls else 80
        if http.port != default_port:
            host = f"{host}:{http.port}"
        return node_config.HttpProbe(http.address, http.port, http.path, http.host or host, tls, http.expect)
    if check.link is not None:
        return node_config.LinkProbe(check.link.interface)
    if check.forwarding is not None:
        return check.forwarding.rendered()
    if check.unit is not None:
        return node_config.UnitProbe(host_units.full_name(check.unit.name))
    assert check.exec is not None, "a rule of the model"
    return node_config.ExecProbe(check.exec.command)
