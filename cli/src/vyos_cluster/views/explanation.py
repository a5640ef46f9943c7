"""The output of `explain`: sentences, and a table of the members.

The daemon ranks the members with the same order for takeovers, failbacks, checks and monitors: candidates first, then
those that pass more of the same health checks, then those that reach more of the same monitors, then those with the
pods of more Services, then those on a Ready Node, then those that are in sync, then by preference. This module only
explains that order. A view without a `node` is from the status of the resource, which has fewer details.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Any

import msgspec

from vyos_api import service_checks
from vyos_api.agent.node_config import OBJECTS_CHECK
from vyos_api.states_and_reasons import Arming, State, reason_text
from vyos_cluster.output.diagnostics import printable
from vyos_cluster.output.formats import columns
from vyos_cluster.views import member_votes
from vyos_cluster.views.group_summary import GroupSummary, MemberSummary

MISSING_DETAILS = (
    "The status does not show which members are ready for a move, which links carry heartbeats, which move is in "
    "progress, and which nodes are cordoned. To see them, run vyos-cluster explain --socket on a router."
)
PAUSED = (
    "The cluster is paused (spec.paused): its members keep their previous configuration, and still fail over. The "
    "table is based on the current spec, which is not applied."
)
SPREAD = "spec.placement is Spread: the preference is calculated, and does not follow primary and secondaries."


def text(group: GroupSummary) -> str:
    """Return the sentences and the table for one group."""
    cells = [_cells(group, member) for member in group.ranking]
    table = columns([list(cells[0]), *(list(by_title.values()) for by_title in cells)])
    problems = [printable(f"On {member.name}: {problem}") for member in group.ranking for problem in member.problems]
    limits = [MISSING_DETAILS] if group.node is None else []
    uplinks = [] if group.uplinks is None else [f"Its uplinks have {', '.join(group.uplinks) or 'no address'}."]
    label = [f"labelOwner asks for the label {group.owner_label} on the owner's Node."] if group.owner_label else []
    return "\n".join(
        [*_why(group), *map(printable, uplinks), *label, "", table, *_order(group), *problems, *limits, "", ""]
    )


def row(group: GroupSummary) -> dict[str, Any]:
    """Return a group as a dict for JSON and YAML."""
    return {
        "cluster": group.cluster,
        "group": group.name,
        "node": group.node,
        "state": group.state,
        "owner": group.owner,
        "recorded": group.recorded,
        "epoch": group.epoch,
        "since": group.since,
        "reason": group.reason,
        "services": group.service_state,
        "handover": msgspec.to_builtins(group.handover),
        "failbackMs": group.failback_ms,
        "paused": group.paused,
        "placement": group.placement,
        "waits": list(group.waits),
        "inUse": list(group.in_use),
        "monitors": len(group.monitors),
        "checks": len(group.checks),
        "failedChecks": _failed_checks(group),
        "candidates": [
            {
                "place": _place(group, m),
                "name": m.name,
                "here": m.name == group.node,
                "state": m.state,
                "candidate": m.eligible,
                "monitors": m.monitors,
                "checks": m.checks,
                "unableToForward": bool(m.handicap),
                "preference": _preference(group, m),
                "ready": m.ready,
                "peer": m.peer,
                "links": list(m.links),
                "maintenance": m.maintenance,
                "hindrances": list(m.hindrances),
                "problems": list(m.problems),
            }
            for m in group.ranking
        ],
        **({"ownerLabel": group.owner_label} if group.owner_label else {}),
        **group.feature_fields(),
        "why": list(_why(group)),
        "order": list(_order(group)),
    }


# -- the table


def _cells(group: GroupSummary, member: MemberSummary) -> dict[str, str]:
    """Return a row of the table by the titles of its columns."""
    cells = {
        "": str(_place(group, member) or ""),
        "member": member.name,
        "state": member.state or f"({member.peer or 'unknown'})",
        "candidate": "yes" if member.eligible else "no",
        "monitors": _count(member.monitors, len(group.monitors)),
    }
    if group.checks:
        cells["checks"] = _count(member.checks, len(group.checks))
    if group.connections is not None:
        cells["in sync"] = {True: "yes", False: "no", None: "?"}[member.in_sync]
    cells["preference"] = str(_preference(group, member) or "")
    if group.node is not None:
        cells["ready"] = "yes" if member.ready else "-" if member.name == group.owner else "no"
        cells["heard over"] = "(this router)" if member.name == group.node else " ".join(member.links)
    return cells


def _place(group: GroupSummary, member: MemberSummary) -> int | None:
    return [m for m in group.ranking if m.eligible].index(member) + 1 if member.eligible else None


def _preference(group: GroupSummary, member: MemberSummary) -> int | None:
    return group.members.index(member) + 1 if member in group.members else None


def _count(passed: int | None, total: int) -> str:
    return "?" if passed is None else f"{passed}/{total}"


# -- why the group is on its owner


def _why(group: GroupSummary) -> Iterator[str]:
    yield from _recorded_owner(group) if group.node is None else _known_owner(group)
    node, move = group.node or group.owner or "", group.handover
    for address in group.in_use:
        yield f"{node} does not add {address}."
    if group.service_state is not None:
        yield f"Its host services on {node}: {group.service_state}."
    for check, problem in _failed_checks(group).items():
        if check == OBJECTS_CHECK:
            yield f"{node} cannot add the {problem}. This counts like a failed health check."
        else:
            yield service_checks.explain(check, problem, node) or f"Health check {check} fails on {node}: {problem}."
    if move is not None:
        how = "is given the group" if move.given else "is asked to take the group"
        yield f"A handover is in progress: {move.target} {how} ({move.reason})."
    elif group.owner is not None and not group.paused:  # paused members may use another order or autoFailback
        yield from _stays(group, group.owner)
    yield from (f"{line}." for line in member_votes.lines(group.votes))
    for member, state in group.fast_takeover.items():
        yield f"Fast takeover of {member}: {Arming.named(state)}. {Arming.named(state).text}"
    if group.placement == "Spread":
        yield SPREAD
    if group.paused:
        yield PAUSED


def _known_owner(group: GroupSummary) -> Iterator[str]:
    """Yield sentences about the owner, from the view of the queried daemon."""
    name, owner, node = f"{group.cluster}/{group.name}", group.owner, group.node
    if owner is None:
        yield f"{name}: nobody owns it, as far as {node} knows."
        if group.waits:
            yield f"{node} does not claim it: {'; '.join(group.waits)}."
    else:
        yield f"{name}: {owner} owns it (epoch {group.epoch})."
    because = f"{group.reason}: {reason_text(group.reason)}" if group.reason else "it has just started."
    yield f"{owner} took it: {because}" if owner == node else f"{node}, which was queried, is {group.state}: {because}"


def _recorded_owner(group: GroupSummary) -> Iterator[str]:
    """Yield sentences about the owner, according to the reports of all members, and to status.groups."""
    name, owner = f"{group.cluster}/{group.name}", group.owner
    if owner is None:
        if group.owner_is_unknown:
            yield f"{name}: the owner is unknown. To ask a router itself, use --socket there."
        else:
            yield f"{name}: no live member reports that it owns the group."
        if group.waits:
            yield f"Nobody claims it: {'; '.join(group.waits)}."
        if group.recorded is not None:
            yield f"The last recorded owner is {group.recorded} (epoch {group.epoch})."
    elif owner != group.recorded:
        yield f"{name}: {owner} reports that it owns the group, but status.groups does not show that yet."
    else:
        yield f"{name}: {owner} owns it (epoch {group.epoch}{f', since {group.since}' if group.since else ''})."
        for other in (m.name for m in group.members if m.state == State.OWNER and m.name != owner):
            yield f"{other} reports that it owns it too. If this lasts, restore the network between them."
        if group.reason is not None:
            yield f"{owner} took it: {group.reason}: {reason_text(group.reason)}"


def _failed_checks(group: GroupSummary) -> dict[str, str]:
    return {name: check.problem for name, check in group.checks.items() if check.passes is False}


def _stays(group: GroupSummary, owner: str) -> Iterator[str]:
    """Explain why the best candidate is not the owner."""
    best = next((m for m in group.ranking if m.eligible), None)
    current = next((m for m in group.ranking if m.name == owner), None)
    if group.failback_ms is not None:
        preferred = itertools.takewhile(lambda m: m.name != owner, group.members)
        for waiting in (m for m in preferred if m.eligible and m.in_sync is False):
            yield f"{waiting.name} is preferred, but the failback waits until it is in sync."
    if best is None or best.name == owner:
        return
    if current is None or not current.eligible:
        yield f"{best.name} would be the next owner."
    elif best.handicap < current.handicap:
        yield f"{owner} cannot forward traffic, so the group will move to {best.name}."
    elif _is_more(best.own_checks, current.own_checks):
        yield f"{best.name} passes more health checks than {owner}: the group moves if this persists."
    elif _is_more(best.monitors, current.monitors):
        yield f"{best.name} reaches more monitors than {owner}: the group moves if this persists."
    elif best.unserved < current.unserved:
        yield f"{best.name} has pods of more Services than {owner}: the group moves if this persists."
    elif best.favored and not current.favored:
        yield f"The Node {owner} is not Ready, and the group has Services: the group moves if this persists."
    elif group.failback_ms is None:
        yield f"{best.name} ranks first, but autoFailback is off, so the group stays until you move it."
    else:
        yield f"{best.name} ranks first: autoFailback moves the group back after {group.failback_ms / 1000:g} s."
        yield f"This requires {owner} to hear {best.name} on each heartbeat interface that has a shared address."
    if best.ready is False:
        yield f"{best.name} is not ready for a move now."


# -- why the candidates are in this order


def _order(group: GroupSummary) -> Iterator[str]:
    for before, after in itertools.pairwise(m for m in group.ranking if m.eligible):
        yield f"{after.name} comes after {before.name}: {_disadvantage(group, before, after)}."
    for member in group.ranking:
        if not member.eligible:
            yield f"{member.name} is not a candidate: {'; '.join(member.hindrances)}."


def _disadvantage(group: GroupSummary, before: MemberSummary, after: MemberSummary) -> str:
    if before.handicap < after.handicap:
        return "it cannot forward traffic"
    if _is_more(before.own_checks, after.own_checks):
        return f"it passes fewer health checks ({after.checks} of {len(group.checks)}, not {before.checks})"
    if _is_more(before.monitors, after.monitors):
        return f"it reaches fewer monitors ({after.monitors} of {len(group.monitors)}, not {before.monitors})"
    if before.unserved < after.unserved:
        return "it has ready pods of fewer Services"
    if before.favored and not after.favored:
        return "its Node is not Ready, and the group has Services"
    if before.in_sync and after.in_sync is False:
        return "its conntrack entries are not in sync"
    if group.node is not None:  # in the status, a count is also unknown while a result is undecided
        if group.checks and None in (before.checks, after.checks):
            return "it is less preferred (checks are not compared, because the two have different checks or monitors)"
        if group.monitors and None in (before.monitors, after.monitors):
            return "it is less preferred (monitors are not compared, because the two have different ones)"
    return "it is less preferred"


def _is_more(one: int | None, other: int | None) -> bool:
    return one is not None and other is not None and one > other
