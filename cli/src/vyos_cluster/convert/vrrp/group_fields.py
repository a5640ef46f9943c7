"""Conversion of VRRP's groups to the items of `spec.groups`: members, failback, addresses, routes and rules.

Each router has its own VRRP configuration, but a VyosCluster has one for all. Where the routers differ, a note in the
report says what is used. The parameter `at` is a group's path in the manifest, such as spec.groups[0].
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from vyos_api import limits
from vyos_cluster.convert.vrrp import checks, links, reasons, scripts, timing, virtual_macs
from vyos_cluster.convert.vrrp.grouping import VirtualRouter, VrrpGroup
from vyos_cluster.convert.vrrp.hook_files import HookFiles
from vyos_cluster.convert.vrrp.model import ConversionReport, Instance, Ip, VirtualAddress, free_name, valid_name
from vyos_cluster.output.diagnostics import Rank

Held = dict[str, tuple[Instance, VirtualAddress]]
"""A virtual address as each router has it configured, by node name."""


def entries(groups: Sequence[VrrpGroup], files: HookFiles, report: ConversionReport) -> list[dict[str, Any]]:
    """Return `spec.groups`, without connection sync."""
    shared = {str(network.ip) for group in groups for network in group.addresses}
    converted: list[dict[str, Any]] = []
    for i, (group, mac) in enumerate(zip(groups, virtual_macs.fields(groups, report), strict=True)):
        at = f"spec.groups[{i}]"
        report.where[at] = group.at
        name = _name(group, [entry["name"] for entry in converted], report)
        primary, *secondaries = group.order
        entry: dict[str, Any] = {"name": name, "primary": primary, "secondaries": secondaries}
        entry |= _failback(group, report)
        entry |= checks.monitors(group, shared, at, report)

        services = _services(group, at, report)
        if not services:
            report.add_error(group.at, f"{group.name} has no virtual address, so there is nothing to share")
        if len(services) > limits.SERVICES:
            text = f"{group.name} has {len(services)} addresses, and a group has at most {limits.SERVICES}"
            report.add_error(group.at, f"{text}; divide them among several instances or sync groups")

        units = scripts.host_services(group, groups, limits.SERVICES - len(services), report)
        entry |= checks.checks(group, at, units, files, report)
        scripts.hooks(group, name, units, files, report)
        entry["services"] = services + units
        entry |= _routing(group, converted, at, report)
        converted.append(entry | mac)
    return converted


def _name(group: VrrpGroup, taken: Sequence[str], report: ConversionReport) -> str:
    """Return a valid name that no other group has."""
    name = free_name(valid_name(group.name, limits.GROUP_NAME) or "group", taken, limits.GROUP_NAME)
    if name != group.name:
        report.add_note(group.at, f"{group.name} is called {name} here: names are letters, digits, - and _, and unique")
    return name


def _failback(group: VrrpGroup, report: ConversionReport) -> dict[str, Any]:
    """Return the failback fields. They follow the primary's settings, because normally only the primary preempts."""
    primary = group.on(group.primary)
    failback = group.preempts
    delay_ms = max(instance.preempt_delay_ms.value for instance in primary) if failback else 0

    *preferred_nodes, last_node = group.order
    last_priority = group.on(last_node)[0].best_priority
    for node in preferred_nodes:
        first = group.on(node)[0]
        if not failback and first.preempt.value and first.best_priority > last_priority:
            text = f"{node} does not take {group.name} back from {last_node}, as it did in VRRP"
            report.add_note(
                first.priority.at, f"{text}: autoFailback applies to all members, and is false", Rank.OTHER_OWNER
            )

    for instance in group.instances:
        if failback and not instance.preempt.value:
            text = f"not converted: the primary {group.primary} preempts, so autoFailback is true"
            report.add_note(instance.preempt.at, f"preemption is off on this router only: {text}", Rank.OTHER_OWNER)
        if instance.preempt_delay_ms.value not in (0, delay_ms):
            rest = f"failbackDelay is {timing.text(delay_ms)}" if delay_ms else "there is no delayed failback"
            report.add_note(instance.preempt_delay_ms.at, f"preemption delay: not converted: {rest} in the group")

    fields: dict[str, Any] = {"autoFailback": failback}
    if delay_ms:
        fields["failbackDelay"] = timing.text(delay_ms)
    return fields


def _routing(
    group: VrrpGroup, preceding: Sequence[dict[str, Any]], at: str, report: ConversionReport
) -> dict[str, Any]:
    """Return the routes and rules that all members have. `preceding` has the groups that are already converted."""
    fields: dict[str, list[dict[str, Any]]] = {}
    all_items = []
    values_by_node = {}
    for node in group.order:
        items = [pair for instance in group.on(node) for pair in instance.routing]
        all_items += items
        values_by_node[node] = {frozenset(item.value.items()) for _, item in items}

    for field, item in all_items:
        kept = fields.get(field, [])
        most = limits.ROUTES if field == "routes" else limits.RULES
        if item.value in kept:
            continue
        value = frozenset(item.value.items())
        if missing := [node for node, values in values_by_node.items() if value not in values]:
            why = f"all members must have the same {field}, but this line differs on {', '.join(missing)}"
        elif other := next((entry for entry in preceding if item.value in entry.get(field, [])), None):
            why = f"only one group can have this line, and {other['name']} has it"
        elif len(kept) == most:
            why = f"a group has at most {most} {field}"
        else:
            report.where[f"{at}.{field}[{len(kept)}]"] = item.at
            fields[field] = [*kept, item.value]
            continue
        report.add_note(item.at, f"not converted: {why}; {reasons.ROUTING}")
    return fields


def _services(group: VrrpGroup, at: str, report: ConversionReport) -> list[str]:
    services: list[str] = []
    for virtual in group.virtual_routers:
        for held in _addresses(virtual, report):
            _, address = next(iter(held.values()))
            report.where[f"{at}.services[{len(services)}]"] = address.at
            services.append(_service(held, group, report))
    return services


def _addresses(virtual: VirtualRouter, report: ConversionReport) -> list[Held]:
    """Return each address as each router has it configured."""
    by_ip: dict[Ip, Held] = {}
    for node, instance in virtual.instances.items():
        for network, address in instance.addresses.items():
            held = by_ip.setdefault(network.ip, {})
            _, first = held.setdefault(node, (instance, address))
            if first is not address:
                report.add_error(
                    address.at,
                    f"{network.ip} is also at {first.at.text()}, but a group can have it only once; remove one",
                )
    return list(by_ip.values())


def _service(held: Held, group: VrrpGroup, report: ConversionReport) -> str:
    """Return an address as a service, and report differences between the routers."""
    (node, (instance, address)), *others = held.items()
    ip = address.network.ip
    interface = instance.interface_of(address)
    if missing := [member for member in group.order if member not in held]:
        text = f"{ip} is configured on {', '.join(held)} only, but {', '.join(missing)} will take it too"
        report.add_note(address.at, text)
    for other, (its_instance, its_address) in others:
        its_interface = its_instance.interface_of(its_address)
        links.compare((node, interface), (other, its_interface), its_address.at, report)
        if its_address.network != address.network:
            report.add_note(its_address.at, f"{ip} has another prefix length on {node}, which is used")
    parts = [str(address.network), interface, address.broadcast if interface else None]
    return "/".join(part for part in parts if part)
