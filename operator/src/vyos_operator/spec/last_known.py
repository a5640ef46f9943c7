"""What the ConfigMaps still say if a spec is refused, or if the Node of a member was deleted. Pure.

Such a router keeps running, and may own groups. Without its node address, the members would not hear each other on a
LAN that drops multicast. Without its cordon, groups would return to it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from msgspec.structs import replace

from vyos_api.node_config import NodeConfig
from vyos_operator import manifests
from vyos_operator.observed import World


def configs(world: World) -> Iterator[NodeConfig]:
    """Yield the readable configurations in the ConfigMaps of this cluster."""
    for config in map(manifests.config_of, world.config_maps):
        if config is not None and config.uid == world.cluster["metadata"].get("uid"):
            yield config


def addresses(world: World, members: Collection[str]) -> Mapping[str, tuple[str, ...]]:
    """Return the addresses of each Node. A member without any keeps its last known ones."""
    missing = [member for member in members if not world.addresses.get(member)]
    if not missing:
        return world.addresses
    return {**world.addresses, **{m: c.nodes[m] for c in configs(world) for m in missing if m in c.nodes}}


def cordoned(world: World, members: Collection[str]) -> frozenset[str]:
    """Return the cordoned Nodes, and the members that were cordoned when their Node was deleted."""
    deleted = set(members) - world.nodes
    return world.cordoned.union(c.node for c in (configs(world) if deleted else ()) if c.standby and c.node in deleted)


def with_maintenance(world: World) -> Iterator[NodeConfig]:
    """Yield the configurations that change if they get the `maintenance` of a refused spec, and nothing else.

    An administrator must be able to take a router out of service, whatever else is wrong.
    """
    spec = world.cluster.get("spec") or {}
    wanted = {group["name"]: group.get("maintenance") or () for group in spec.get("groups") or ()}
    for config in () if spec.get("paused") else configs(world):
        groups = tuple(
            replace(g, maintenance=tuple(m for m in wanted.get(g.name, g.maintenance) if m in g.members))
            for g in config.groups
        )
        if groups != config.groups:
            yield replace(config, groups=groups)
