"""The groups of a cluster: instances of all routers that share addresses, and instances that move together.

Each router's file has only that router's VRRP *instances*. `convert` finds the groups in three steps:

1. Instances on different routers with a common address, or else the same name, form a *virtual router*. For example,
   LAN on r1 and VI_1 on r2 both have 192.0.2.1.
2. The virtual routers of a sync group form one group, whatever each router calls it. Each other virtual router is a
   group of its own.
3. If that makes more groups than a cluster may have, similar groups are merged.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Sequence

from vyos_api import limits
from vyos_cluster.convert.vrrp.model import ConversionReport, Instance, Interface, Ip, Router, Tracking, free_name
from vyos_cluster.output.diagnostics import Place, Rank

Key = tuple[Ip, str | None]
"""A virtual address, with its interface if it is link-local."""


@dataclasses.dataclass(slots=True)
class VirtualRouter:
    """The matching VRRP instances of all routers, by node name. The names of the instances may differ."""

    instances: dict[str, Instance] = dataclasses.field(default_factory=dict)
    sync_group: str | None = None

    @property
    def first(self) -> Instance:
        """The first router's instance, after which the virtual router is named."""
        return next(iter(self.instances.values()))


@dataclasses.dataclass(slots=True)
class VrrpGroup:
    """Virtual routers that move together."""

    name: str
    at: Place
    order: list[str] = dataclasses.field(default_factory=list)
    """The node names of the routers, preferred ones first."""
    virtual_routers: list[VirtualRouter] = dataclasses.field(default_factory=list)
    tracking: list[tuple[str, Tracking]] = dataclasses.field(default_factory=list)
    """The tracking options of the instances and the sync group, each with the node name of its router."""

    def on(self, node: str) -> list[Instance]:
        """Return the instances of a router."""
        return [virtual.instances[node] for virtual in self.virtual_routers if node in virtual.instances]

    @property
    def instances(self) -> list[Instance]:
        """The instances of all routers."""
        return [instance for virtual in self.virtual_routers for instance in virtual.instances.values()]

    @property
    def addresses(self) -> set[Interface]:
        """The virtual addresses that any router has."""
        return {address for instance in self.instances for address in instance.addresses}

    @property
    def primary(self) -> str:
        """The node name of the preferred router."""
        return self.order[0]

    @property
    def preempts(self) -> bool:
        """Whether the primary takes the addresses back. In VRRP, an equal priority does not preempt."""
        if len(self.order) < 2:
            return False
        first = self.on(self.primary)
        second = self.on(self.order[1])
        return all(instance.preempt.value for instance in first) and _priorities(first) != _priorities(second)


def groups(routers: Sequence[Router], report: ConversionReport) -> list[VrrpGroup]:
    """Return the groups in the order of the configuration."""
    virtual_routers, by_instance = _virtual_routers(routers)

    sync_tracking: dict[str, list[tuple[str, Tracking]]] = {}
    for router in routers:
        earlier = set(sync_tracking)
        for sync_group in router.sync_groups.values():
            # The first router that has a member in a sync group names the group.
            members = (by_instance.get((router.node, member.text)) for member in sync_group.members)
            known_names = (virtual.sync_group for virtual in members if virtual and virtual.sync_group in earlier)
            name = next(known_names, None) or free_name(sync_group.name.text, sync_tracking, limits.GROUP_NAME)
            has_members = False
            for member in sync_group.members:
                synced = by_instance.get((router.node, member.text))
                if synced is None:
                    report.add_note(member.at, f"{member.text} is not converted, so group {name} does not contain it")
                elif synced.sync_group in (None, name):
                    synced.sync_group = name
                    has_members = True
                else:
                    text = f"{member.text} is already in group {synced.sync_group}, so group {name} does not contain it"
                    report.add_note(member.at, text)
            if has_members:
                sync_tracking.setdefault(name, []).append((router.node, sync_group.tracking))
            else:
                text = "not converted: keepalived ignores a sync group without members, with its scripts and checks"
                report.add_note(sync_group.name.at, f"{name}: {text}")

    made: dict[str | int, VrrpGroup] = {}  # by the name of the sync group, or else the index of the virtual router
    for i, virtual in enumerate(virtual_routers):
        name = virtual.sync_group or virtual.first.name.text
        group = made.setdefault(virtual.sync_group or i, VrrpGroup(name, virtual.first.name.at))
        group.virtual_routers.append(virtual)
        group.tracking += [(node, instance.tracking) for node, instance in virtual.instances.items()]

    for key, group in made.items():
        if isinstance(key, str):
            group.tracking += sync_tracking[key]
        group.order = _order(group, [router.node for router in routers], report)
    return _within_limit(list(made.values()), report)


def _within_limit(all_groups: list[VrrpGroup], report: ConversionReport) -> list[VrrpGroup]:
    """Merge groups if there are too many. Groups with different tracking options are merged only if necessary."""
    if len(all_groups) <= limits.GROUPS:
        return all_groups
    parts = _alike(all_groups, same_tracking=True)
    if len(parts) > limits.GROUPS:
        parts = _alike(all_groups, same_tracking=False)
    return [_joined(part, len(all_groups), report) for part in parts]


def _alike(all_groups: Sequence[VrrpGroup], *, same_tracking: bool) -> list[list[VrrpGroup]]:
    """Partition the groups into sets with the same interfaces, order and preemption. Each set fits into one group."""
    parts: list[list[VrrpGroup]] = []
    latest: dict[object, list[VrrpGroup]] = {}  # for each key, the part that is being filled
    for group in all_groups:
        interfaces = frozenset(instance.interface.text for instance in group.instances if instance.interface)
        delay_ms = max(instance.preempt_delay_ms.value for instance in group.on(group.primary))
        tracked = {(node, check.command, check.link) for node, tracking in group.tracking for check in tracking.checks}
        pinged = {ping.address for _, tracking in group.tracking for ping in tracking.pings}
        macs = {instance.virtual_mac.mac for instance in group.instances if instance.virtual_mac}
        options = frozenset([*tracked, *pinged, *macs]) if same_tracking else None
        key = (interfaces, tuple(group.order), group.preempts, delay_ms, options)

        part = latest.get(key, [])
        addresses = group.addresses.union(*(other.addresses for other in part))
        if not part or len(addresses) > limits.SERVICES:
            part = []
            latest[key] = part
            parts.append(part)
        part.append(group)
    return parts


def _joined(part: Sequence[VrrpGroup], count: int, report: ConversionReport) -> VrrpGroup:
    """Merge the other groups of `part` into the first group, and return that group."""
    first, *others = part
    for other in others:
        first.virtual_routers += other.virtual_routers
        first.tracking += other.tracking
        why = f"there are {count} groups, and a cluster has at most {limits.GROUPS}"
        what = f"{other.name} is joined to {first.name}, so they move together and share their checks"
        report.add_note(other.at, f"{what}: {why}", Rank.OTHER_OWNER)
    return first


def _priorities(instances: Sequence[Instance]) -> list[int]:
    """Return a key that sorts the instances of the preferred router first."""
    return [-instance.best_priority for instance in instances]


def _virtual_routers(
    routers: Sequence[Router],
) -> tuple[list[VirtualRouter], dict[tuple[str, str], VirtualRouter]]:
    """Match the instances of the routers, by their addresses or else by their names.

    The second result maps the names of a node and of its instance to the virtual router.
    """
    virtual_routers: list[VirtualRouter] = []
    by_address: dict[Key, VirtualRouter] = {}
    by_name: dict[str, VirtualRouter] = {}
    by_instance: dict[tuple[str, str], VirtualRouter] = {}
    for router in routers:
        # All matches by address come first, so that a match by name cannot take their virtual router.
        unmatched = []
        for name, instance in router.instances.items():
            sharing = [by_address[key] for key in _keys(instance) if key in by_address]
            matches = [known for known in sharing if router.node not in known.instances]
            if matches:
                matches[0].instances[router.node] = instance
                by_instance[router.node, name] = matches[0]
            else:
                unmatched.append((name, instance))

        for name, instance in unmatched:
            virtual = by_name.get(name)
            if virtual is None or router.node in virtual.instances:
                virtual = VirtualRouter()
                virtual_routers.append(virtual)
            virtual.instances[router.node] = instance
            by_instance[router.node, name] = virtual

        # Let the following routers find this router's instances.
        for name, instance in router.instances.items():
            virtual = by_instance[router.node, name]
            by_name.setdefault(name, virtual)
            for key in _keys(instance):
                by_address.setdefault(key, virtual)
    return virtual_routers, by_instance


def _keys(instance: Instance) -> list[Key]:
    """Return what identifies the addresses of an instance. A link-local address is unique only on its interface."""
    return [
        (network.ip, instance.interface_of(address) if network.is_link_local else None)
        for network, address in instance.addresses.items()
    ]


def _order(group: VrrpGroup, nodes: Sequence[str], report: ConversionReport) -> list[str]:
    """Sort a group's members by descending priority and interface address. Ties keep the order of `nodes`."""
    members = [node for node in nodes if group.on(node)]
    priorities = {node: _priorities(group.on(node)) for node in members}
    sources = _sources(group, members)
    ranked = sorted(members, key=lambda node: (priorities[node], -sources.get(node, 0)))

    for node, following in itertools.pairwise(ranked):
        if priorities[node] != priorities[following]:
            continue
        text = f"{node} and {following} have the same priority, and VRRP then prefers the higher interface address"
        if sources:
            text += f", that of {node}"
        else:
            text += ", which is not in these files; the order of the command line is used, so correct it if necessary"
        report.add_note(group.on(node)[0].priority.at, text)
        break

    for virtual in group.virtual_routers[1:]:
        values = [virtual.instances[node].best_priority for node in ranked if node in virtual.instances]
        if values != sorted(values, reverse=True):
            name = virtual.first.name
            first = group.virtual_routers[0].first.name.text
            text = f"its priorities order the routers differently than those of {first}, which the group uses"
            report.add_note(name.at, f"{name.text}: {text}", Rank.OTHER_OWNER)
    return ranked


def _sources(group: VrrpGroup, nodes: Sequence[str]) -> dict[str, int]:
    """Return the interface address of each router as a number, or an empty dict if any address is unknown."""
    sources = {}
    for node in nodes:
        instance = group.on(node)[0]
        versions = {network.version for network in instance.addresses}
        if instance.source is None or instance.source.version not in versions:
            return {}
        sources[node] = int(instance.source)
    return sources
