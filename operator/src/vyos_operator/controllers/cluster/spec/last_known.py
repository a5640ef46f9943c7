"""Last known values from the ConfigMaps, for a rejected spec or a member whose Node was deleted. Pure.

A router without a Node keeps running, and may own groups. Without its node address, the members would not hear each
other on a LAN that drops multicast. Without its cordon, groups would return to it.

A kubelet without --node-ip may report a shared address as its InternalIP. Heartbeats to that address would reach
whichever member holds it, so the last known address stays in use then, too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from msgspec import UNSET
from msgspec.structs import replace

from vyos_api import limits
from vyos_api.agent.node_config import NodeConfig
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.observed import World

PREVIOUS_MAX = 2
"""How many previous addresses a member with an uplink keeps: enough for both IP versions."""


def configs(world: World) -> Iterator[NodeConfig]:
    """Yield the readable configurations in the ConfigMaps of this cluster."""
    for config in map(manifests.config_of, world.config_maps):
        if config is not None and config.uid == world.cluster["metadata"].get("uid"):
            yield config


def addresses(world: World, members: Collection[str]) -> tuple[Mapping[str, tuple[str, ...]], tuple[str, ...]]:
    """Return the heartbeat targets of each member, and the `NodeConfig.shared_node_addresses`.

    A member keeps its last known addresses while its Node reports no address, or a current or former shared address
    (kubelets lag behind the spec). A new cluster copies them from the cluster that has the shared address. A member
    with an uplink always keeps previous addresses, as its kubelet may report a leased address before its agent does.
    """
    own = list(configs(world))
    all_configs = [*own, *filter(None, map(manifests.config_of, world.holders_config_maps))]
    were_shared = {ip for config in own for ip in config.shared_node_addresses or ()}
    groups = (group for config in own for group in config.groups)
    with_uplink = {member for group in groups if group.uplinks for member in group.members}

    targets: dict[str, tuple[str, ...]] = {}
    shared_ips: set[str] = set()
    for member in members:
        reported = world.addresses.get(member, ())
        shared_ips.update(ip for ip in reported if ip in world.holders or ip in were_shared)
        previous = _previous_addresses(world, all_configs, member)
        never_shared = [ip for ip in previous if ip not in were_shared]
        if not reported:
            kept = previous
        elif shared_ips.intersection(reported):
            kept = never_shared
        elif member in with_uplink:
            kept = [ip for ip in never_shared if ip not in reported][:PREVIOUS_MAX]
        else:
            kept = []
        targets[member] = tuple(ip for ip in dict.fromkeys((*reported, *kept)) if ip not in world.holders)
    return targets, tuple(sorted(shared_ips))


def _previous_addresses(world: World, known: Collection[NodeConfig], member: str) -> list[str]:
    """Return a member's addresses from the first configuration that has any, except those that a cluster shares."""
    for config in known:
        if ips := [ip for ip in config.nodes.get(member, ()) if ip not in world.holders]:
            return ips
    return []


def cordoned(world: World, members: Collection[str]) -> frozenset[str]:
    """Return the cordoned Nodes, and the members that were cordoned when their Node was deleted."""
    deleted = set(members) - world.nodes
    if not deleted:
        return world.cordoned
    return world.cordoned.union(config.node for config in configs(world) if config.standby and config.node in deleted)


def labeled_groups(world: World) -> list[str]:
    """Return the groups that had labelOwner in the last spec that was applied."""
    recorded = ((body["metadata"].get("annotations") or {}).get(manifests.LABELED_GROUPS) for body in world.config_maps)
    return sorted({name for text in recorded if text for name in text.split(",")})


def on_cordon(world: World) -> str:
    """Return onCordon of the last spec that was applied; "" if there is none."""
    recorded = ((body["metadata"].get("annotations") or {}).get(manifests.ON_CORDON) for body in world.config_maps)
    return str(next(filter(None, recorded), ""))


def updated(world: World) -> Iterator[NodeConfig]:
    """Yield the configurations that must change although the spec is rejected.

    An administrator must be able to take a router out of service, whatever else is wrong. So the last accepted
    configuration follows `maintenance` and cordons. It also follows the Nodes' addresses, for unicast heartbeats.
    """
    spec = world.cluster.get("spec") or {}
    if spec.get("paused"):
        return
    wanted = {group["name"]: group.get("maintenance") or () for group in spec.get("groups") or ()}
    accepted = list(configs(world))
    nodes = [config.node for config in accepted]
    standbys = cordoned(world, nodes) if on_cordon(world) == "Standby" else frozenset()
    targets, shared_ips = addresses(world, nodes)

    for config in accepted:
        groups = []
        for group in config.groups:
            maintenance = wanted.get(group.name, group.maintenance)
            groups.append(replace(group, maintenance=tuple(name for name in maintenance if name in group.members)))
        current = replace(config, groups=tuple(groups), standby=config.node in standbys)
        if config.unicast:
            known = {node: ips[: limits.NODE_ADDRESSES] for node, ips in targets.items() if ips}
            current = replace(current, nodes={**config.nodes, **known}, shared_node_addresses=shared_ips or UNSET)
        if current != config:
            yield current
