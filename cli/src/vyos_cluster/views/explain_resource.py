"""The output of `explain` for the status of a VyosCluster: sentences, and a table of the members.

A daemon knows more than the status (`explain_daemon`): which members are ready for a move, which links carry
heartbeats, and which move is in progress.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from vyos_api.states_and_reasons import DeviationKind, State, reason_text
from vyos_cluster.output.formats import columns
from vyos_cluster.views import member_votes
from vyos_cluster.views.from_resource import ReportedGroup
from vyos_cluster.views.status_report import Presence

HEAD = ("member", "state", "preference", "monitors", "cannot take it")
ABSENT = {Presence.GONE: "(gone)", Presence.UNHEARD: "(no report)"}
MISSING_DETAILS = (
    "The status does not show which members are ready for a move, which links carry heartbeats, which move is in "
    "progress, and which nodes are cordoned. To see them, run vyos-cluster explain --socket on a router."
)
PAUSED = (
    "The cluster is paused (spec.paused): its members keep their previous configuration, and still fail over. The "
    "table is based on the current spec, which is not applied."
)
SPREAD = "spec.placement is Spread: the preference is calculated, and does not follow primary and secondaries."

Row = dict[str, Any]


def row(view: ReportedGroup) -> Row:
    """Return a group as a dict for JSON and YAML."""
    record, owner = view.record, view.owner
    by_owner = record is not None and record.owner == owner
    members = [
        {
            "name": name,
            "preference": place,
            "state": view.state(name) if view.presence(name) is Presence.HEARD else None,
            "presence": view.presence(name).name.title(),
            "sees": view.sees(name),
            "unreachable": sorted(view.unreachable(name)) if view.has_results(name, DeviationKind.MONITOR) else None,
            "failedChecks": sorted(view.failed_checks(name)) if view.has_results(name, DeviationKind.CHECK) else None,
            "hindrances": [*view.hindrances(name), *(f"it has only {votes}" for votes in view.missing_votes(name))],
        }
        for place, name in enumerate(view.spec.members, 1)
    ]
    found: Row = {
        "cluster": view.cluster.metadata.name,
        "group": view.spec.name,
        "owner": owner,
        "epoch": record.epoch if record else None,
        "since": record.since if record and by_owner else None,
        "reason": record.reason if record and by_owner else None,
        "recorded": record.owner if record else None,
        "autoFailback": view.spec.auto_failback,
        "monitors": len(view.spec.monitors),
        "checks": len(view.checks),
        "members": members,
        "waits": list(view.waits),
        "inUse": view.in_use,
        "paused": view.cluster.spec.paused,
        "placement": view.cluster.spec.placement,
        **member_votes.fields(view.votes),
    }
    why = [*_why(found), *(f"{line}." for line in member_votes.lines(view.votes))]
    if found["placement"] == "Spread":
        why.append(SPREAD)
    if found["paused"]:
        why.append(PAUSED)
    return found | {"why": why}


def text(found: Row) -> str:
    """Return the sentences and the table for one group."""
    cells = [_cells(found, member) for member in found["members"]]
    head = (*HEAD[:-1], "checks", HEAD[-1]) if found["checks"] else HEAD
    return "\n".join([*found["why"], "", columns([head, *cells]), MISSING_DETAILS, "", ""])


def _cells(found: Row, member: Row) -> list[str]:
    return [
        member["name"],
        member["state"] or ABSENT.get(Presence[member["presence"].upper()], "(unknown)"),
        str(member["preference"]),
        _count(found["monitors"], member["unreachable"]),
        *([_count(found["checks"], member["failedChecks"])] if found["checks"] else []),
        "; ".join(member["hindrances"]),
    ]


def _count(all_: int, wrong: list[str] | None) -> str:
    return "?" if wrong is None else f"{all_ - len(wrong)}/{all_}"


def _why(found: Row) -> Iterator[str]:
    name, owner, recorded = f"{found['cluster']}/{found['group']}", found["owner"], found["recorded"]
    if owner is None:
        yield f"{name}: no living member reports that it owns the group."
        if found["waits"]:
            yield f"Nobody claims it: {'; '.join(found['waits'])}."
        if recorded is not None:
            yield f"The last recorded owner is {recorded} (epoch {found['epoch']})."
        return
    if owner != recorded:
        yield f"{name}: {owner} owns it by its own report; it is not recorded yet."
        return
    yield f"{name}: {owner} owns it (epoch {found['epoch']}{', since ' + found['since'] if found['since'] else ''})."
    for member in found["members"]:
        if member["state"] == State.OWNER and member["name"] != owner:
            yield f"{member['name']} reports that it owns it too. If this lasts, restore the network between them."
    for text in found["inUse"]:
        yield f"{owner} does not add {text}."
    reason = found["reason"]
    if reason is not None:
        yield f"{owner} took it: {reason}: {reason_text(reason)}"
    if not found["paused"]:  # otherwise the members may use another order, or another autoFailback
        yield from _stays(found, owner)


def _stays(found: Row, owner: str) -> Iterator[str]:
    """Explain why the most preferred member is not the owner."""
    preferred = [m for m in found["members"] if not m["hindrances"] and m["state"] not in (None, State.LISTENING)]
    if not preferred or preferred[0]["name"] == owner or all(m["name"] != owner for m in found["members"]):
        return
    first, own = preferred[0], next(m for m in found["members"] if m["name"] == owner)
    lost, kept = first["unreachable"], own["unreachable"]
    if own["preference"] < first["preference"]:
        return
    failed, passed = first["failedChecks"], own["failedChecks"]
    if failed and passed is not None and len(failed) > len(passed):
        yield f"{first['name']} is preferred, and passes fewer health checks than {owner}."
    elif lost and kept is not None and len(lost) > len(kept):
        yield f"{first['name']} is preferred, and reaches fewer monitors than {owner}."
    elif not found["autoFailback"]:
        yield f"{first['name']} is preferred, but autoFailback is off: it stays until somebody moves it."
    else:
        yield f"{first['name']} is preferred, and autoFailback brings it back after failbackDelay."
