"""The health checks and monitors of a group, from the interfaces, scripts and addresses that VRRP tracks.

In VRRP, a failed check without a weight is a fault: the router gives up its addresses. This becomes
`onFailure: Release`. A check with a weight only changes the priority. A VyosCluster has no weights, and prefers the
member that passes more checks. So a weight of -10 on a master with priority 150 did nothing against a backup with 100,
but the converted check moves the group. Each such difference gets a note in the report.

The parameter `at` is the group's path in the manifest, such as spec.groups[0].
"""

from __future__ import annotations

import dataclasses
import functools
import shlex
from collections.abc import Sequence
from typing import Any

from vyos_api import host_units, limits
from vyos_api.schema import durations
from vyos_cluster.convert.vrrp import keepalived_stops, timing
from vyos_cluster.convert.vrrp.grouping import VrrpGroup
from vyos_cluster.convert.vrrp.hook_files import HookFiles
from vyos_cluster.convert.vrrp.model import ConversionReport, VrrpCheck, free_name, valid_name
from vyos_cluster.output.diagnostics import Rank

# The lowest and the highest value that the API accepts.
INTERVAL_MS = (durations.parse_ms(limits.CHECK_INTERVAL_LEAST), durations.parse_ms(limits.CHECK_INTERVAL_MOST))
TIMEOUT_MS = (durations.parse_ms(limits.CHECK_TIMEOUT_LEAST), durations.parse_ms(limits.CHECK_TIMEOUT_MOST))

REPLACED = ("keepalived.service", "conntrackd.service")
"""Units that no longer run after the migration."""


def monitors(group: VrrpGroup, shared: set[str], at: str, report: ConversionReport) -> dict[str, Any]:
    """Return the field `monitors`. `shared` has the addresses of all groups."""
    pinged_by: dict[str, list[str]] = {}
    pings = [(node, ping) for node, tracking in group.tracking for ping in tracking.pings]
    for node, ping in pings:
        if ping.address in shared:
            report.add_note(ping.at, f"{ping.address}: not converted: a shared address cannot be a monitor")
        else:
            report.where.setdefault(f"{at}.monitors", ping.at)
            pinged_by.setdefault(ping.address, []).append(node)

    for ping in (ping for _, ping in pings if ping.address in pinged_by):
        others = [node for node in group.order if node not in pinged_by[ping.address]]
        who = f", and {', '.join(others)} will ping it too" if others else ""
        text = "if no member reaches it, the owner keeps the group, while VRRP had no master"
        report.add_note(ping.at, f"{ping.address} is a monitor{who}; {text}")
    return {"monitors": list(pinged_by)} if pinged_by else {}


def checks(
    group: VrrpGroup, at: str, units: Sequence[str], files: HookFiles, report: ConversionReport
) -> dict[str, Any]:
    """Return the field `checks`. Routers that track different things get different checks, with `members`.

    `units` are the group's host services.
    """
    uses_by_check: dict[VrrpCheck, list[tuple[str, VrrpCheck]]] = {}
    for node, check in _tracked(group, report):
        if why := _always_fails(check, units):
            report.add_note(check.at, f"{check.name}: not converted: {why}")
            continue
        # Checks that differ only in the size of their weight become one check.
        normalized = dataclasses.replace(check, weight=1 if check.weight else 0)
        uses_by_check.setdefault(normalized, []).append((node, check))

    entries: list[dict[str, Any]] = []
    # If there are too many checks, prefer the unweighted checks, whose failure releases the group.
    kept = sorted(uses_by_check, key=lambda check: check.weight)[: limits.CHECKS]
    for check, uses in uses_by_check.items():
        if check not in kept:
            report.add_note(
                check.at, f"{check.name}: not converted: a group has at most {limits.CHECKS} checks", Rank.OTHER_OWNER
            )
            continue
        report.where[f"{at}.checks[{len(entries)}]"] = check.at
        name = valid_name(check.name, limits.CHECK_NAME) or "check"
        name = free_name(name, [entry["name"] for entry in entries], limits.CHECK_NAME)
        entry = {"name": name, **_test(name, check, files, report)}
        members = [node for node in group.order if node in dict(uses)]
        if members != group.order:
            entry["members"] = members
            report.add_note(check.at, f"{name} is checked on {', '.join(members)} only, and passes on the others")
        if not check.weight:
            entry["onFailure"] = "Release"
        entries.append(entry)
        for node, use in uses:
            _compare_weight(group, node, use, report)
            if "exec" in entry and use.command:
                report.add_command_notes(use.at, use.command)
                keepalived_stops.warn(use, report)

    weighted = [check for check in kept if check.weight]
    weights = {abs(use.weight) for check in weighted for _, use in uses_by_check[check]}
    if len(weighted) > 1 or len(weights) > 1:
        text = f"the weights of {group.name} are not added up: the member that passes more of these checks is preferred"
        fix = "keep only the checks that should decide, or give those that must pass onFailure: Release"
        report.add_note(weighted[0].at, f"{text}; {fix}", Rank.OTHER_OWNER)
    return {"checks": entries} if entries else {}


def _always_fails(check: VrrpCheck, units: Sequence[str]) -> str:
    """Return why a check would fail on healthy members after the migration, or ""."""
    if check.command and check.command.controls_conntrackd():
        return "the agent replaces conntrackd"
    unit = check.process or (check.command and (check.command.process() or check.command.active_unit()))
    if not unit or check.reverse:
        return ""
    if host_units.full_name(unit) in REPLACED:
        return f"the agent replaces {unit}"
    if host_units.full_name(unit) in map(host_units.full_name, units):
        return f"{unit} runs only on the owner, which hands the group over if it fails"
    return ""


def _tracked(group: VrrpGroup, report: ConversionReport) -> list[tuple[str, VrrpCheck]]:
    """Return what each router tracks. Most links with a shared address are omitted, because agents monitor them."""
    tracked = [(node, check) for node, tracking in group.tracking for check in tracking.checks]
    for node in group.order:
        for instance in group.on(node):
            if instance.interface and instance.tracks_interface:
                tracked.append((node, VrrpCheck.of_link(instance.interface)))

    address_links: dict[str, set[str | None]] = {node: set() for node in group.order}
    for node in group.order:
        for instance in group.on(node):
            address_links[node].update(map(instance.interface_of, instance.addresses.values()))
    if len(address_links[group.primary]) > 1:
        what = f"if one link of {group.name} is down and no other member can take over, the owner may keep the group"
        report.add_note(group.at, f"{what}, while VRRP had no master")

    needed = []
    needs_check = functools.cache(functools.partial(_needs_check, group))  # many instances may track one link
    for node, check in tracked:
        agent_monitors_it = check.link is not None and check.link in address_links[node] and not check.reverse
        if not agent_monitors_it or needs_check(node, check):
            needed.append((node, check))
        elif check.weight:
            text = "a member that loses the link of one of the group's addresses always releases the group"
            report.add_note(check.at, f"weight of {check.link}: not converted: {text}", Rank.OTHER_OWNER)
    return needed


def _needs_check(group: VrrpGroup, node: str, check: VrrpCheck) -> bool:
    """Return whether an address's link needs an explicit check, as the group also has routes, scripts or other links.

    An owner without any heartbeat link hears no member that could take over, and keeps the group unless a check fails.
    One check is enough for that.
    """
    instances = group.on(node)
    vrrp_links = [instance.interface.text for instance in instances if instance.interface]
    if check.weight or not vrrp_links or check.link != vrrp_links[0]:
        return False

    addresses = [address for instance in instances for address in instance.addresses.values()]
    has_other_links = any(address.interface not in (None, *vrrp_links) for address in addresses)
    has_routing = any(instance.routing for instance in instances)
    has_scripts = any(tracking.scripts for router, tracking in group.tracking if router == node)
    return has_other_links or has_routing or has_scripts


def _test(name: str, check: VrrpCheck, files: HookFiles, report: ConversionReport) -> dict[str, Any]:
    """Return the fields that say what is tested, and how often."""
    command = check.command
    if command is None and not check.reverse:
        return {"link": {"interface": check.link}}
    times = _times(check, report)
    if command and not check.reverse:
        if process := command.process():
            text = f"it tests the unit {process} instead of the process; correct unit.name if the unit has another name"
            report.add_note(check.at, f"{check.name}: {text}", Rank.REQUIRED)
        if unit := process or command.active_unit():
            return {"unit": {"name": unit}, **times}
        if tcp := command.tcp():
            return {"tcp": tcp, **times}

    # No other kind of check fits, so an executable runs the test.
    line = command.line() if command else f"grep -qsx 1 {shlex.quote(f'/sys/class/net/{check.link}/carrier')}"
    # Use exec, because `pgrep -f` could match a parent shell that has this file's name in its command line.
    executable = files.add_check(name, f"exec sh <<'END'\n! {line}\nEND" if check.reverse else f"exec {line}")

    what = f"runs {command.title}" if command else f"tests the carrier of {check.link}"
    if check.purpose:
        what = check.purpose
    elif check.reverse:
        what += ", and inverts the result (reverse)"
    if files.directory:
        report.add_note(check.at, f"{check.name}: {files.directory / executable} {what}")
    else:
        text = f"add an executable {executable} to the directory of the hooks that {what}"
        report.add_note(check.at, f"{check.name}: by hand, or with --hooks DIR: {text}", Rank.REQUIRED)
    return {"exec": {"command": executable}, **times}


def _times(check: VrrpCheck, report: ConversionReport) -> dict[str, Any]:
    """Return a check's interval, timeout, fall and rise, each clamped to the limits of the API."""
    fields: dict[str, Any] = {}
    for field, value, (least, most), spell in (
        ("interval", check.interval_ms, INTERVAL_MS, timing.text),
        ("timeout", check.timeout_ms, TIMEOUT_MS, timing.text),
        ("fall", check.fall, (1, limits.CHECK_RUNS), int),
        ("rise", check.rise, (1, limits.CHECK_RUNS), int),
    ):
        fields[field] = spell(min(max(value, least), most))
        if not least <= value <= most:
            report.add_note(check.at, f"{field} of the check is {fields[field]}, the limit, instead of {spell(value)}")
    return fields


def _compare_weight(group: VrrpGroup, node: str, check: VrrpCheck, report: ConversionReport) -> None:
    """Add a note if a weighted check caused no failover in VRRP, because the converted check will cause one."""
    following = group.order[group.order.index(node) + 1 :]
    if not check.weight or not following:
        return
    own = group.on(node)[0]
    other = group.on(following[0])[0]
    lowered = max(own.best_priority - abs(check.weight), 1)
    if not other.preempt.value:
        why = f"{following[0]} does not preempt"
    elif lowered >= other.best_priority:
        why = f"priority {lowered} is not below the {other.best_priority} of {following[0]}"
    else:
        return
    what = f"its failure on {node} moves {group.name}, which it did not in VRRP, where {why}"
    report.add_note(check.at, f"{check.name}: {what}; remove the check if the group should stay", Rank.OTHER_OWNER)
