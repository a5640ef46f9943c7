"""The groups of a VyosCluster: members, failback, addresses, monitors, health checks and scripts."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Sequence
from typing import Any

from vyos_api import limits
from vyos_api.schema import durations
from vyos_cluster.vrrp import links, timing
from vyos_cluster.vrrp.grouping import Group, VirtualRouter
from vyos_cluster.vrrp.model import Address, Check, ConversionReport, Instance, Ip, ScriptEvent

Held = dict[str, tuple[Instance, Address]]
"""A virtual address as each router has it configured, by node name."""
OWNER_PRIORITY = 255
"""The priority of a router whose own address is the virtual one (RFC 5798, 5.2.4)."""
CHECK_LEAST_MS, CHECK_MOST_MS, CHECK_TIMEOUT_MOST_MS = map(
    durations.parse_ms, (limits.CHECK_INTERVAL_LEAST, limits.CHECK_INTERVAL_MOST, limits.CHECK_TIMEOUT_MOST)
)
_HOOKS = {
    ScriptEvent.MASTER: "the hook `acquire`",
    ScriptEvent.BACKUP: "the hook `release`",
    ScriptEvent.FAULT: "the hook `release`",
    ScriptEvent.STOP: "the hook `release`",
    ScriptEvent.ANY: "the hooks `acquire` and `release`",
}


def entries(groups: Sequence[Group], report: ConversionReport) -> list[dict[str, Any]]:
    """Return `spec.groups`."""
    shared = {str(network.ip) for group in groups for instance in group.instances for network in instance.addresses}
    found = []
    names: set[str] = set()
    for i, group in enumerate(groups):
        at = f"spec.groups[{i}]"
        report.where[at] = group.at
        name = _name(group, names, report)
        entry: dict[str, Any] = {"name": name, "primary": group.order[0], "secondaries": group.order[1:]}
        entry |= _failback(group, report) | _monitors(group, shared, at, report) | _checks(group, at, report)
        _scripts(group, name, report)
        services = _services(group, at, report)
        if not services:
            report.fault(group.at, f"{group.name} has no virtual address, so there is nothing to share")
        if len(services) > limits.SERVICES:
            text = f"{group.name} has {len(services)} addresses, and a group has at most {limits.SERVICES}"
            report.fault(group.at, f"{text}; divide them among several instances or sync groups")
        found.append(entry | {"services": services})
    return found


def _name(group: Group, taken: set[str], report: ConversionReport) -> str:
    """Return a valid name that no other group has."""
    name = _valid(group.name, limits.GROUP_NAME) or "group"
    number = 1
    while name in taken:
        number += 1
        name = f"{name[: limits.GROUP_NAME - 4]}-{number}"
    taken.add(name)
    if name != group.name:
        report.add_note(group.at, f"{group.name} is called {name} here: names are letters, digits, - and _, and unique")
    return name


def _failback(group: Group, report: ConversionReport) -> dict[str, Any]:
    """Return the fields for preemption. The primary's settings count, as only it normally preempts others."""
    primary = group.on(group.order[0])
    failback = all(instance.preempt.value for instance in primary)
    delay_ms = max(instance.preempt_delay_ms.value for instance in primary) if failback else 0
    for instance in group.instances:
        if failback and not instance.preempt.value:
            text = f"not carried: the primary {group.order[0]} preempts, so autoFailback is true"
            report.add_note(instance.preempt.at, f"preemption is off here only: {text}")
        if instance.preempt_delay_ms.value not in (0, delay_ms):
            rest = f"failbackDelay is {timing.text(delay_ms)}" if delay_ms else "there is no delayed failback"
            report.add_note(instance.preempt_delay_ms.at, f"preemption delay: not carried: {rest} in the group")
    return {"autoFailback": failback} | ({"failbackDelay": timing.text(delay_ms)} if delay_ms else {})


def _monitors(group: Group, shared: set[str], at: str, report: ConversionReport) -> dict[str, Any]:
    monitors: list[str] = []
    for ping in (ping for tracking in group.tracking for ping in tracking.pings):
        if ping.address in shared:
            report.add_note(ping.at, f"{ping.address}: not carried: a shared address cannot be a monitor")
        elif ping.address not in monitors:
            report.where.setdefault(f"{at}.monitors", ping.at)
            monitors.append(ping.address)
    return {"monitors": monitors} if monitors else {}


def _checks(group: Group, at: str, report: ConversionReport) -> dict[str, Any]:
    """Return the health checks. If the routers have different settings for one, those of the first router count."""
    found: dict[str, Check] = {}
    for check in (check for tracking in group.tracking for check in tracking.checks):
        name = _valid(check.name, limits.CHECK_NAME) or "check"
        first = found.get(name)
        if first is None and len(found) == limits.CHECKS:
            report.add_note(check.at, f"{check.name}: not carried: a group has at most {limits.CHECKS} checks")
        elif first is None:
            report.where[f"{at}.checks[{len(found)}]"] = check.at
            found[name] = check
            text = f"put an executable {name} that runs {_program(check.command)} into the directory of the hooks"
            report.add_note(check.at, f"{check.name}: by hand: {text} of each router")
        elif dataclasses.replace(check, at=first.at, command=first.command) != first:
            report.add_note(check.at, f"{check.name}: not carried: other settings than at {first.at.text()}")
    return {"checks": [_check(name, check) for name, check in found.items()]} if found else {}


def _check(name: str, check: Check) -> dict[str, Any]:
    entry: dict[str, Any] = {
        "name": name,
        "exec": {"command": name},
        "interval": timing.text(min(max(check.interval_ms, CHECK_LEAST_MS), CHECK_MOST_MS)),
        "timeout": timing.text(min(check.timeout_ms, CHECK_TIMEOUT_MOST_MS)),
        "fall": min(check.fall, limits.CHECK_RUNS),
        "rise": min(check.rise, limits.CHECK_RUNS),
    }
    return entry if check.weighted else entry | {"onFailure": "Release"}


def _valid(name: str, most: int) -> str:
    """Return the name with only the characters that names of groups, checks and hooks can have."""
    return re.sub(r"[^A-Za-z0-9_-]+", "-", name)[:most].strip("-_")


def _program(command: str) -> str:
    """Return the program of a command line, without the arguments, which may be secret."""
    return (command.split() or ["it"])[0]


def _scripts(group: Group, name: str, report: ConversionReport) -> None:
    for script in (script for tracking in group.tracking for script in tracking.scripts):
        text = f"by hand: run {_program(script.command)} for group {name} in {_HOOKS[script.event]} of each router"
        report.add_note(script.at, f"{script.option}: {text}")


def _services(group: Group, at: str, report: ConversionReport) -> list[str]:
    services: list[str] = []
    for virtual in group.virtual_routers:
        for instance in virtual.instances.values():
            if instance.priority.value == OWNER_PRIORITY:
                text = "this router has the address permanently; remove it from the configuration of the interface"
                report.add_note(instance.priority.at, f"priority {OWNER_PRIORITY}: by hand: {text}")
        for held in _addresses(virtual, report):
            report.where[f"{at}.services[{len(services)}]"] = next(iter(held.values()))[1].at
            services.append(_service(held, group, report))
    return services


def _addresses(virtual: VirtualRouter, report: ConversionReport) -> list[Held]:
    """Return each address as each router has it configured."""
    found: dict[Ip, Held] = {}
    for node, instance in virtual.instances.items():
        for network, address in instance.addresses.items():
            _, first = found.setdefault(network.ip, {}).setdefault(node, (instance, address))
            if first is not address:
                report.fault(
                    address.at, f"{network.ip} is also at {first.at.text()}, and a group has it once; remove one"
                )
    return list(found.values())


def _service(held: Held, group: Group, report: ConversionReport) -> str:
    """Return an address as a service, and report differences between the routers."""
    (node, (instance, address)), *others = held.items()
    ip, interface = address.network.ip, links.interface_of(instance, address)
    if missing := [member for member in group.order if member not in held]:
        text = f"{ip} is configured on {', '.join(held)} only, but {', '.join(missing)} will take it too"
        report.add_note(address.at, text)
    for other, (its_instance, its_address) in others:
        its_interface = links.interface_of(its_instance, its_address)
        links.compare((node, interface), (other, its_interface), its_address.at, report)
        if its_address.network != address.network:
            report.add_note(its_address.at, f"{ip} has another prefix length on {node}, which is used")
    parts = [str(address.network), interface, address.broadcast if interface else None]
    return "/".join(part for part in parts if part)
