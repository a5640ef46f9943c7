"""Notice that a decision has changed a group's report, without building the report.

The daemon caches what it derives from the report until `Node.revision` increases. Most events and each `Decided`
increase the revision. But a frame or a timeout can change the report without either, for example when a peer claims
the group. A report is too costly to build for each decision, so `Groups` compares the `ReportFacts` before and after.

Each field of `report.CoreGroupReport` must be a field of `ReportFacts`, or be in one of the two sets here.
"""

from __future__ import annotations

import msgspec

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.wire_entries import GroupEntry
from vyos_api.states import State

CHANGED_WITH_OTHERS = frozenset(
    {
        # These change with a `Decided`, or with the owner's claim.
        "state",
        "reason",
        "since_ms",
        "epoch",
        "connections_lost",
        # These change with an event that increases the revision.
        "name",
        "favored",
        "addresses",
        # These follow from the state, the facts, and such events.
        "withheld",
        "ceded",
        "obstacle_causes",
    }
)
"""The fields of the report that need no fact of their own."""

READ_ON_REQUEST = frozenset({"handover", "occupied", "owner_forwarding", "unready"})
"""The fields of the report that may change within a revision. The daemon reads them only for a request of a client."""


class ReportFacts(msgspec.Struct):
    """For each of these fields of the report, a cheap value that changes when the field does."""

    owner: object
    overridden: object
    """Only this member's override. That of a peer is read on request."""
    wait: object
    services: object
    message: object
    needs_conflict_probe: object
    held_by_peer: object
    in_sync: object
    failed_forwarding: object
    obstacles: object
    """Only this member's obstacles. Those of the peers are read on request."""
    unverified: object
    """Only while this member has an obstacle, because nothing else shows these interfaces."""
    with_other_checks: object
    needs_proxy: object
    profiles: object
    """Only which peers have a profile. `Node.profiles_revision` covers the content."""
    candidates: object
    """Only which peers are in sync, and which are in the state Owner. The rest may change within a revision."""


def collect(machine: GroupMachine, snap: GroupSnapshot, entry: GroupEntry) -> ReportFacts:
    """Return the facts of a group. `entry` is the group's entry in this node's frame."""
    of_peers = {member: standing.entry for member, standing in snap.view.standings.items()}
    return ReportFacts(
        owner=machine.owner_tracker.owner,
        overridden=machine.is_overridden,
        wait=machine.results.wait,
        services=machine.services.reported,
        message=(machine.services.wanted, machine.services.awaited),
        needs_conflict_probe=machine.first_use.withheld,
        held_by_peer=machine.peer_addresses.held,
        in_sync=machine.copy.in_sync,
        failed_forwarding=(machine.forwarding.results, machine.forwarding.health),
        obstacles=entry.obstacles,
        unverified=snap.unverified if entry.obstacles else None,
        with_other_checks=snap.with_other_checks,
        needs_proxy=snap.view.needs_proxy,
        profiles={member for member, stated in of_peers.items() if stated.profile},
        candidates=(
            {member for member, stated in of_peers.items() if stated.in_sync},
            {member for member, stated in of_peers.items() if stated.state is State.OWNER},
        ),
    )
