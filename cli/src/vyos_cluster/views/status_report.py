"""The report of VyOS's `show cluster status`, for any number of groups and members.

For one group with one secondary, the text is identical to VyOS's (vyatta-cluster, scripts/vyatta-show-cluster.pl),
except where this report has more information: each member reports its own monitors, a dead member is shown as down, and
a group that no member serves is not shown as active.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Any

from vyos_api.states import OWNING, Arming, State
from vyos_api.status.group_summary import IN_TRANSITION, GroupSummary, MemberSummary, Presence, check_title
from vyos_api.status.serving import first_shortfall
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.views import connection_sync, member_votes

WAITING = "Initializing"
MOVING = "Node status in transition"
UNKNOWN = "Unknown"
DOWN = "Down"
ACTIVE = "Active"
_NEEDS_NO_ACTION = (Arming.NOT_STANDBY, Arming.STARTING, Arming.LISTING_CONNTRACK)


class Phase(enum.Enum):
    """The phase of a group that determines the texts of its report."""

    WAITING = enum.auto()
    """This node is starting, and waits for another member."""
    MOVING = enum.auto()
    SETTLED = enum.auto()
    UNKNOWN = enum.auto()
    """The owner may be a member that cannot report, or this node has a state that this release does not know."""


def text(groups: Sequence[GroupSummary]) -> str:
    """Return the reports of all groups. Raises CommandError."""
    return "".join(_block(group, named=len(groups) > 1) for group in groups)


def rows(groups: Sequence[GroupSummary]) -> list[dict[str, Any]]:
    """Return the reports as dicts for JSON and YAML. Raises CommandError."""
    return [_row(group) for group in groups]


def _block(group: GroupSummary, *, named: bool) -> str:
    phase = _phase(group)
    where = "" if group.node is None else f" on {group.role(group.node)} node {group.node}"
    title = f", group {group.cluster}/{group.name}" if named else ""
    lines = [f"=== Status report{where}{title} ===", ""]
    for member in group.members:
        role = group.role(member.name).title()
        lines += [f"  {role} {_named(group, member.name)}: {_member(group, phase, member)}", ""]

    lines += [f"  Monitor {address}: {_monitor(phase, reached)}" for address, reached in group.monitors.items()]
    lines += [f"  Check {check_title(name)}: {_check(group, phase, name)}" for name in group.checks]
    if group.uplinks is not None:
        lines.append(f"  Uplink: {', '.join(group.uplinks) or 'no address'}")
    if connections := connection_sync.line(group):
        lines.append(f"  Connections: {connections}")
    lines += [f"  {line}" for line in member_votes.lines(group.votes)]
    lines += [
        f"  Fast takeover of {member}: {Arming.named(state)}"
        for member, state in group.fast_takeover.items()
        if state not in _NEEDS_NO_ACTION
    ]

    lines += ["", f"  Resources [{' '.join(group.resources)}]:", f"    {_resources(group, phase)}"]
    lines += [
        f"    {'wants' if group.lacks(kernel_object) else 'with'} {kernel_object}" for kernel_object in group.objects
    ]
    return "\n".join([*lines, "", ""])


def _row(group: GroupSummary) -> dict[str, Any]:
    phase = _phase(group)
    return {
        "cluster": group.cluster,
        "group": group.name,
        "owner": group.owner,
        "status": _resources(group, phase),
        "resources": list(group.resources),
        "members": [
            {
                "name": m.name,
                "role": group.role(m.name),
                "here": m.name == group.node,
                "state": m.state,
                "status": _member(group, phase, m),
            }
            for m in group.members
        ],
        "monitors": [
            {"address": address, "reachable": reached, "status": _monitor(phase, reached)}
            for address, reached in group.monitors.items()
        ],
        "checks": [
            {"name": name, "passes": c.passes, "problem": c.problem, "status": _check(group, phase, name)}
            for name, c in group.checks.items()
        ],
        **({"routing": list(group.objects)} if group.objects else {}),
        **group.feature_fields(),
    }


def _me(group: GroupSummary) -> MemberSummary | None:
    """Return the member whose view this is. Raises CommandError."""
    if group.node is None:
        return None
    member = next((m for m in group.members if m.name == group.node), None)
    if member is None:
        primary, *secondaries = (m.name for m in group.members)  # the message is VyOS's
        roles = f"neither primary ({primary}) nor secondary ({', '.join(secondaries)})"
        raise CommandError(f"Error: this node ({group.node}) is {roles}")
    return member


def _phase(group: GroupSummary) -> Phase:
    me = _me(group)
    if group.owner_is_unknown:
        return Phase.UNKNOWN
    if me is not None and me.presence is Presence.HEARD:
        if me.state == State.LISTENING:
            waits = any(m.presence is Presence.UNHEARD for m in group.members)
            return Phase.WAITING if waits else Phase.MOVING
        if me.state not in OWNING | IN_TRANSITION | {State.STANDBY}:
            return Phase.UNKNOWN
    if any(m.state in IN_TRANSITION for m in group.members):
        return Phase.MOVING
    unclaimed = group.owner is None and not group.waits
    if unclaimed and any(m.state == State.STANDBY and m.candidate for m in group.members):
        return Phase.MOVING  # a standby is about to take the group
    return Phase.SETTLED


def _member(group: GroupSummary, phase: Phase, member: MemberSummary) -> str:
    if phase is Phase.UNKNOWN or member.presence is Presence.UNKNOWN:
        return UNKNOWN
    if phase is Phase.MOVING:
        return MOVING
    if phase is Phase.WAITING and member.name == group.node:
        return f"Started (waiting for {_awaited(group, member)})"
    if member.name == group.owner or member.state in OWNING:
        return ACTIVE
    if member.state == State.LISTENING or (phase is Phase.WAITING and member.presence is Presence.UNHEARD):
        return WAITING
    if member.presence is not Presence.HEARD:
        return DOWN
    if member.state != State.STANDBY:
        return UNKNOWN
    if member.monitors_lost:
        return "Down (at least 1 monitor not reachable)"
    if member.checks_failed:
        return "Active (standby, at least 1 health check fails)"
    if member.maintenance:
        return "Active (standby, in maintenance)"
    if not member.candidate:
        return "Active (standby, not a candidate)"
    if any(problem.endangers_failover for problem in member.problems):
        return "Active (standby, not ready for a failover)"
    return "Active (standby)"


def _awaited(group: GroupSummary, me: MemberSummary) -> str:
    """Return VyOS's text for a group of two members, or else the names of the members that have not been heard."""
    if len(group.members) == 2:
        return "secondary" if group.role(me.name) == "primary" else "primary"
    return ", ".join(m.name for m in group.members if m.presence is Presence.UNHEARD)


def _monitor(phase: Phase, reached: bool | None) -> str:
    if phase is Phase.WAITING:
        return WAITING
    if phase is Phase.MOVING:
        return MOVING
    if reached is None:
        return UNKNOWN
    return "Reachable" if reached else "Unreachable"


def _check(group: GroupSummary, phase: Phase, name: str) -> str:
    check = group.checks[name]
    if phase is Phase.WAITING:
        return WAITING
    if check.passes is None:
        return "No standby reports a failure" if name in group.tested_by_standbys else UNKNOWN
    if check.passes:
        return "Passes"
    return f"Fails ({check.problem})" if check.problem else "Fails"


def _resources(group: GroupSummary, phase: Phase) -> str:
    if phase is Phase.UNKNOWN:
        return UNKNOWN
    if phase is Phase.MOVING:
        return "Resource status in transition"
    if group.owner is None:
        why = "; ".join(group.waits) or "no member can take them"
        return WAITING if phase is Phase.WAITING else f"Active on no node: {why}"
    if group.owner not in {m.name for m in group.members}:
        return f"Active on {group.owner}, which is not a member"
    where = f"{group.role(group.owner)} {_named(group, group.owner)}"
    if lack := first_shortfall(group):
        return f"Owned by {where}, but {lack}"
    return f"Active on {where}"


def _named(group: GroupSummary, name: str) -> str:
    return f"{name} (this node)" if name == group.node else name
