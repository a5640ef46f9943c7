"""Conversion of conntrackd to connection sync. conntrackd syncs all entries, so sync is enabled for all groups.

A router uses conntrackd if it has VyOS's `service conntrack-sync`, or if one of its scripts or checks mentions it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from vyos_cluster.convert.vrrp import links
from vyos_cluster.convert.vrrp.grouping import VrrpGroup
from vyos_cluster.convert.vrrp.model import ConversionReport, Router, Script, Tracking, VrrpCheck
from vyos_cluster.convert.vyos import conntrack_sync
from vyos_cluster.output.diagnostics import Place


def replace(
    routers: Sequence[Router], groups: Sequence[VrrpGroup], spec: dict[str, Any], report: ConversionReport
) -> None:
    """If a router uses conntrackd, add `connectionSync` to all groups, and the sync link to `spec.interfaces`."""
    trackings = [(router.node, tracking) for router in routers for tracking in router.trackings]
    services = [(node, tracking.conntrack) for node, tracking in trackings if tracking.conntrack]
    uses = [use for _, tracking in trackings for use in _uses(tracking)]
    if not services and not uses:
        return

    links.compare_with_first([(node, service.interface) for node, service in services if service.interface], report)
    field: dict[str, Any] = {}
    if services:
        _, first_service = services[0]
        field = first_service.field(spec["interfaces"])
    scope = conntrack_sync.copy_all(spec["groups"], _controlling(groups), field)

    for _, service in services:
        report.add_note(service.at, f"{service.note(spec['interfaces'])}; {scope}")
    for at, what in uses:
        report.add_note(at, f"connectionSync replaces {what}; by hand: disable conntrackd; {scope}")


def _controlling(groups: Sequence[VrrpGroup]) -> int:
    """Return the index of the first group whose state conntrackd follows; 0 if there is none."""
    for index, group in enumerate(groups):
        if any(tracking.conntrack or _uses(tracking) for _, tracking in group.tracking):
            return index
    return 0


def _uses(tracking: Tracking) -> list[tuple[Place, str]]:
    """Return the position of each command that mentions conntrackd, and a text for the note about it."""
    users: list[Script | VrrpCheck] = [*tracking.scripts, *tracking.checks]
    uses = []
    for user in users:
        if user.command and user.command.controls_conntrackd():
            uses.append((user.at, f"{user.command.title}, so nothing else in that script runs any more"))
        elif user.command and user.command.names_conntrackd():
            uses.append((user.at, "conntrackd, so this command must no longer need it"))
    return uses
