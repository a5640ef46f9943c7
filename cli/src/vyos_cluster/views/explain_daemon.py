"""The output of `explain` for a daemon's answer: sentences, and a table of the candidates.

The daemon ranks the members with the same order for takeovers, failbacks, checks and monitors: candidates first, then
those that pass more of the same health checks, then those that reach more of the same monitors, then by preference.
This module only explains that order.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from vyos_api import service_checks
from vyos_api.control_protocol import ClusterStatus, GroupStatus, StatusAnswer
from vyos_api.states_and_reasons import DeviationKind, Liveness, State, reason_text
from vyos_cluster.output.formats import columns
from vyos_cluster.views import member_votes

HEAD = ("", "member", "state", "candidate", "monitors", "preference", "ready", "heard over")
CHECKS = 5
"""The position of the column "checks" in the table. Only groups with health checks have it."""
SILENCE: Mapping[str, str] = {
    Liveness.UNHEARD: "was never heard",
    Liveness.DEAD: "is no longer heard",
    Liveness.LEFT: "has left",
}
"""Texts for the states of a peer (docs/control-socket.md) that is not heard."""

Row = dict[str, Any]


def rows(answer: StatusAnswer) -> list[Row]:
    """Return each group as a dict for JSON and YAML."""
    return [_group(answer.node, cluster, group) for cluster in answer.clusters for group in cluster.groups]


def text(row: Row) -> str:
    """Return the sentences and the table for one group."""
    cells = [_cells(row, c) for c in row["candidates"]]
    head = (*HEAD[:CHECKS], "checks", *HEAD[CHECKS:]) if row["checks"] else HEAD
    return "\n".join([*row["why"], "", columns([head, *cells]), *row["order"], "", ""])


def _group(node: str, cluster: ClusterStatus, group: GroupStatus) -> Row:
    peers = {peer.name: peer for peer in cluster.peers}
    places = itertools.count(1)
    candidates = [
        {
            "place": next(places) if c.candidate else None,
            "name": c.name,
            "here": c.name == node,
            "state": c.state,
            "candidate": c.candidate,
            "monitors": c.monitors,
            "checks": c.checks,
            "preference": group.members.index(c.name) + 1 if c.name in group.members else None,
            "ready": c.ready,
            "peer": peers[c.name].state if c.name in peers else None,
            "links": list(peers[c.name].links) if c.name in peers else [],
            "maintenance": c.name in group.maintenance,
        }
        for c in group.candidates
    ]
    votes = member_votes.of_daemon(node, cluster)
    row: Row = {
        "cluster": cluster.cluster,
        "group": group.name,
        "node": node,
        "state": group.state,
        "owner": group.owner,
        "epoch": group.epoch,
        "reason": group.reason,
        "services": group.service_state,
        "handover": msgspec.to_builtins(group.handover),
        "failbackMs": group.failback_ms,
        "waits": list(group.waits),
        "inUse": list(_in_use(cluster, group)),
        "monitors": len(group.monitors),
        "checks": len(group.checks),
        "failedChecks": {name: check.problem for name, check in group.checks.items() if check.passes is False},
        "candidates": candidates,
        **member_votes.fields(votes),
    }
    why = [*_why(row), *(f"{line}." for line in member_votes.lines(votes))]
    return row | {"why": why, "order": list(_order(candidates, row["monitors"], row["checks"]))}


def _in_use(cluster: ClusterStatus, group: GroupStatus) -> Iterator[str]:
    """Yield the group's addresses that this router does not add, because another host has them."""
    addresses = {text.partition("/")[0] for text in group.resources}
    for deviation in cluster.deviations:
        is_address = deviation.kind == DeviationKind.ADDRESS and deviation.state == "InUse"
        if is_address and deviation.name.partition("/")[0] in addresses:
            yield deviation.text


# -- the table


def _cells(row: Row, candidate: Row) -> list[str]:
    links = "(this router)" if candidate["here"] else " ".join(candidate["links"])
    state = candidate["state"] or f"({candidate['peer'] or 'unknown'})"
    cells = [
        str(candidate["place"] or ""),
        candidate["name"],
        state,
        "yes" if candidate["candidate"] else "no",
        _count(candidate["monitors"], row["monitors"]),
        str(candidate["preference"] or ""),
        "yes" if candidate["ready"] else "no",
        links,
    ]
    if row["checks"]:
        cells.insert(CHECKS, _count(candidate["checks"], row["checks"]))
    return cells


def _count(found: int | None, all_: int) -> str:
    return "?" if found is None else f"{found}/{all_}"


# -- why the group is on its owner


def _why(row: Row) -> Iterator[str]:
    name, owner = f"{row['cluster']}/{row['group']}", row["owner"]
    reason = row["reason"]
    because = f"{reason}: {reason_text(reason)}" if reason else "it has just started."
    if owner is None:
        yield f"{name}: nobody owns it, as far as {row['node']} knows."
        if row["waits"]:
            yield f"{row['node']} does not claim it: {'; '.join(row['waits'])}."
    else:
        yield f"{name}: {owner} owns it (epoch {row['epoch']})."
    if owner == row["node"]:
        yield f"{owner} took it: {because}"
    else:
        yield f"{row['node']}, which was queried, is {row['state']}: {because}"
    for text in row["inUse"]:
        yield f"{row['node']} does not add {text}."
    if row["services"] is not None:
        yield f"Its host services on {row['node']}: {row['services']}."
    for check, problem in row["failedChecks"].items():
        sentence = service_checks.explain(check, problem, row["node"])
        yield sentence or f"Health check {check} fails on {row['node']}: {problem}."
    if row["handover"] is not None:
        move = row["handover"]
        how = "is given the group" if move["given"] else "is asked to take the group"
        yield f"A move is under way: {move['target']} {how} ({move['reason']})."
    elif owner is not None:
        yield from _stays(row, owner)


def _stays(row: Row, owner: str) -> Iterator[str]:
    """Explain why the best candidate is not the owner."""
    best = next((c for c in row["candidates"] if c["candidate"]), None)
    found = next((c for c in row["candidates"] if c["name"] == owner), None)
    if best is None or best["name"] == owner:
        return
    if found is None or not found["candidate"]:
        yield f"{best['name']} would be the next owner."
    elif _has_more("checks", best, found):
        yield f"{best['name']} passes more health checks than {owner}: a move follows when that lasts."
    elif _has_more("monitors", best, found):
        yield f"{best['name']} reaches more monitors than {owner}: a move follows when that lasts."
    elif row["failbackMs"] is None:
        yield f"{best['name']} comes first, but autoFailback is off: it stays until somebody moves it."
    else:
        yield f"{best['name']} comes first: autoFailback brings it back after {row['failbackMs'] / 1000:g} s."
    if not best["ready"]:
        yield f"{best['name']} is not ready for a move now."


# -- why the candidates are in this order


def _order(candidates: Sequence[Row], monitors: int, checks: int) -> Iterator[str]:
    ranked = [c for c in candidates if c["candidate"]]
    for before, after in itertools.pairwise(ranked):
        if _has_more("checks", before, after):
            said = f"it passes fewer health checks ({after['checks']} of {checks}, not {before['checks']})"
        elif _has_more("monitors", before, after):
            said = f"it reaches fewer monitors ({after['monitors']} of {monitors}, not {before['monitors']})"
        elif checks and None in (before["checks"], after["checks"]):
            said = "it is less preferred (one of the two has other checks or monitors, so they do not count)"
        elif monitors and None in (before["monitors"], after["monitors"]):
            said = "it is less preferred (one of the two pings other monitors, so they do not count)"
        else:
            said = "it is less preferred"
        yield f"{after['name']} comes after {before['name']}: {said}."
    for candidate in candidates:
        if not candidate["candidate"]:
            yield f"{candidate['name']} is not a candidate: it {_hindrance(candidate, checks)}."


def _has_more(what: str, one: Row, other: Row) -> bool:
    """Return whether one member passes more checks, or reaches more monitors, than the other."""
    known = one[what] is not None and other[what] is not None
    return known and one[what] > other[what]


def _hindrance(candidate: Row, checks: int) -> str:
    if candidate["maintenance"]:
        return "is in maintenance"
    if candidate["state"] is None:
        return SILENCE.get(candidate["peer"] or "", "reports nothing about this group")
    if candidate["state"] == State.LISTENING:
        return "has just started, and listens"
    if candidate["checks"] is not None and candidate["checks"] < checks:
        return "fails a health check that an owner must pass, or one of the other conditions (docs/concepts.md)"
    return (
        "has lost a link of the addresses, a host service failed or is missing there, its node is cordoned, or it has "
        "one of the addresses permanently"
    )
