"""Convert the daemon's report to status entries.

Each node writes its own entry in status.nodes. A group's entry is written by its owner only, with a field manager that
all agents share. An epoch that is not ahead of another owner's would be rejected, so it is not sent. Instead, the
daemon receives that owner's claim and decides whether to exceed it (docs/protocol.md [EPOCH-4]).

The API server rejects a whole entry if one field exceeds its limit, so every text and list is cut here.
"""

from __future__ import annotations

import dataclasses
import itertools
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from vyos_agent.daemon_version import daemon_problems
from vyos_api import limits, names
from vyos_api.agent.control_protocol import ClusterReport, FastTakeoverState, GroupReport, Refusal, Report, Votes
from vyos_api.condition_reasons import ProgrammedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.runtime.times import timestamp_of_ms
from vyos_api.states import OWNING, State
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

EPOCH_STEP_MAX = 1000
"""The maximum increase of an epoch in one write, which the chart's ValidatingAdmissionPolicy enforces."""
ASK_MEMBER = "see vyos-cluster status there"
"""What replaces advice that is too long for the status."""
ELLIPSIS = "..."


@dataclasses.dataclass(frozen=True, slots=True)
class RecordedClaim:
    """A group's owner and epoch in the status."""

    epoch: int
    owner: str


@dataclasses.dataclass(frozen=True, slots=True)
class NodeView:
    """The parts of a VyosCluster that matter to one node."""

    uid: str
    deleting: bool
    """Whether the cluster is being deleted, which cannot be undone."""
    members: frozenset[str]
    groups: Mapping[str, Mapping[str, Any]]
    """The entries of status.groups by name."""
    node: Mapping[str, Any] | None
    """This node's entry in status.nodes."""
    version: str = dataclasses.field(compare=False)
    """The object's resourceVersion."""


@dataclasses.dataclass(frozen=True, slots=True)
class StatusEntry:
    """One status entry, and the field manager that owns all of it."""

    manager: str
    field: str
    value: Mapping[str, Any]

    def document(self, cluster: str, version: str) -> dict[str, Any]:
        """Return the body of the server-side apply request.

        For a group, the request fails if the cluster has changed: a new cluster of the same name would keep the entry
        permanently. Members write their own node entries at the same time, so these requests must not conflict. A
        `uid` would not help: the API server ignores it in requests to the status of a custom resource.
        """
        metadata = {"name": cluster}
        if self.field == "groups":
            metadata["resourceVersion"] = version
        return {
            "apiVersion": f"{names.GROUP}/{names.VERSION}",
            "kind": names.KIND,
            "metadata": metadata,
            "status": {self.field: [self.value]},
        }

    def shown(self, view: NodeView) -> Mapping[str, Any] | None:
        """Return the current entry in the API."""
        return view.node if self.field == "nodes" else view.groups.get(self.value["name"])


def view(cluster: Mapping[str, Any], node: str) -> NodeView:
    """Extract what matters to `node` from a VyosCluster."""
    status = cluster.get("status") or {}
    groups = (cluster.get("spec") or {}).get("groups") or []
    return NodeView(
        uid=cluster["metadata"]["uid"],
        deleting="deletionTimestamp" in cluster["metadata"],
        members=frozenset(member for group in groups for member in (group["primary"], *group.get("secondaries", ()))),
        groups={group["name"]: group for group in status.get("groups") or []},
        node=next((entry for entry in status.get("nodes") or [] if entry["name"] == node), None),
        version=cluster["metadata"]["resourceVersion"],
    )


def entries(
    node: str, public_key: str, report: Report, cluster: ClusterReport, shown: NodeView
) -> tuple[StatusEntry, ...]:
    """Return this node's entry for status.nodes, preceded by an entry for each group that the node owns."""
    groups = (_group_entry(node, group, shown.groups.get(group.name)) for group in cluster.groups)
    owned = [entry for entry in groups if entry is not None]
    return (*owned, _node_entry(node, public_key, report, cluster, shown))


def unknown_claims(node: str, report: ClusterReport | None, shown: NodeView) -> dict[str, RecordedClaim]:
    """Return the claims in the status that the daemon does not know yet, by group."""
    known = {group.name: group for group in report.groups} if report is not None else {}
    claims: dict[str, RecordedClaim] = {}
    for name, entry in shown.groups.items():
        claim = RecordedClaim(min(int(entry["epoch"]), limits.EPOCH_MAX), str(entry["owner"]))
        group = known.get(name)
        ahead = group is None or group.epoch is None or claim.epoch > group.epoch
        # Two owners claimed the same epoch, and the other one wrote first.
        equal = group is not None and _owns(node, group) and claim.epoch == group.epoch and claim.owner != node
        if ahead or equal:
            claims[name] = claim
    return claims


def _owns(node: str, group: GroupReport) -> bool:
    return group.owner == node and group.epoch is not None and group.state in OWNING


def _group_entry(node: str, group: GroupReport, stored: Mapping[str, Any] | None) -> StatusEntry | None:
    if not _owns(node, group) or group.epoch is None:
        return None
    epoch = group.epoch
    if stored is not None:
        behind = stored["epoch"] > epoch or (stored["epoch"] == epoch and stored["owner"] != node)
        if behind:
            return None
    stored_epoch = stored["epoch"] if stored is not None else 0
    epoch = min(epoch, stored_epoch + EPOCH_STEP_MAX)

    value: dict[str, Any] = {
        "name": group.name,
        "owner": node,
        "epoch": epoch,
        "since": timestamp_of_ms(group.since_ms),
    }
    if group.reason is not None:
        value["reason"] = group.reason[: limits.REASON_TEXT]
    value["addresses"] = _resources(group.addresses)
    value["services"] = _resources(group.services)
    if group.uplinks is not None:
        value["uplinks"] = _resources(group.uplinks[: limits.UPLINK_ADDRESSES])
    if group.connections_lost:
        value["connectionsLost"] = True
    return StatusEntry(names.group_manager(group.name), "groups", value)


def _resources(texts: Sequence[str]) -> list[str]:
    """Truncate a list of addresses or units to the status limits. It can be longer than the list in the spec."""
    return [text[: limits.SERVICE_TEXT] for text in texts[: limits.SERVICES]]


def _node_entry(node: str, public_key: str, report: Report, cluster: ClusterReport, shown: NodeView) -> StatusEntry:
    rejections = [_rejection(node, rejection) for rejection in report.refused if rejection.cluster == cluster.cluster]
    value: dict[str, Any] = {
        "name": node,
        "agentVersion": report.agent_version[: limits.VERSION_TEXT],
        "publicKey": public_key,
    }
    if not cluster.generation and not rejections:  # the operator does not count this as a report
        return StatusEntry(names.node_manager(node), "nodes", value)
    problems = (problem for problem in daemon_problems(report) if problem.name in ("", cluster.cluster))
    value |= {
        "renewsLease": True,
        "groups": _memberships(cluster.groups),
        "peers": cluster.peers.text,
        "monitors": cluster.monitors.text,
        "interfaces": cluster.interfaces.text,
        "deviations": _problems((*rejections, *problems, *cluster.problems), len(shown.members)),
    }
    if cluster.checks is not None:
        value["checks"] = cluster.checks.text
    if cluster.votes is not None:
        value["quorum"] = _quorum(cluster.votes)
    if cluster.fast_takeover is not None:
        value["fastTakeover"] = _fast_takeover(cluster.fast_takeover)
    if cluster.taken_over_ms:
        value["takenOver"] = _taken_over(cluster.taken_over_ms)
    if cluster.generation:
        value["configGeneration"] = cluster.generation
    if cluster.keys is not None:
        value["sendKey"] = cluster.keys.send
        value["acceptKeys"] = list(cluster.keys.accept)
    return StatusEntry(names.node_manager(node), "nodes", value)


def _fast_takeover(report: FastTakeoverState) -> dict[str, int | str]:
    value: dict[str, int | str] = {"state": report.state[: limits.STATE_TEXT]}
    if report.last_false_takeover_ms is not None:
        value["falseTakeovers"] = report.false_takeovers
        value["lastFalseTakeover"] = timestamp_of_ms(report.last_false_takeover_ms)
        value["silenceMilliseconds"] = report.silence_ms or 0
    return value


def _taken_over(since_ms: Mapping[str, int]) -> dict[str, str]:
    units = sorted(since_ms, key=lambda unit: (-since_ms[unit], unit))
    return {"services": ", ".join(units)[: limits.PROBLEM_TEXT], "since": timestamp_of_ms(since_ms[units[0]])}


def _quorum(votes: Votes) -> dict[str, int | str]:
    value: dict[str, int | str] = {"votes": votes.present, "needed": votes.needed}
    if votes.witness is not None:
        value["witness"] = votes.witness[: limits.STATE_TEXT]
    return value


def _memberships(groups: Sequence[GroupReport]) -> list[dict[str, Any]]:
    """Return the member's state in each group. If there are too many groups, Yielding groups are omitted first."""
    if len(groups) > limits.GROUPS:
        groups = sorted(groups, key=lambda group: group.state == State.YIELDING)
    return [_membership(group) for group in groups[: limits.GROUPS]]


def _membership(group: GroupReport) -> dict[str, Any]:
    value: dict[str, Any] = {"name": group.name[: limits.GROUP_NAME], "state": group.state[: limits.STATE_TEXT]}
    if group.owner is not None:
        value["owner"] = group.owner[: limits.NODE_NAME]
    if group.in_sync is not None:
        value["inSync"] = group.in_sync
    if group.favored:
        value["favored"] = True
    if group.undecided:
        value["undecided"] = [name[: limits.PROBLEM_TEXT] for name in group.undecided][: limits.UNDECIDED]
    return value


def _problems(problems: Iterable[Problem], members: int) -> list[dict[str, str]]:
    """Return the most important problems, as many as fit into this member's share of the status."""
    ordered = sorted(problems, key=_is_important, reverse=True)
    values = [_problem(problem) for problem in ordered[: limits.PROBLEMS]]
    sizes = itertools.accumulate(len(msgspec.json.encode(value)) for value in values)
    share_bytes = limits.PROBLEM_BYTES // max(members, 1)
    return [value for value, size in zip(values, sizes, strict=True) if size <= share_bytes]


def _is_important(problem: Problem) -> bool:
    # Liveness depends on the missed peers, and FailoverReady on the problems with an effect.
    return problem.kind == ProblemKind.PEER or problem.endangers_failover


def _problem(problem: Problem) -> dict[str, str]:
    value = {
        "kind": problem.kind[: limits.STATE_TEXT],
        "group": problem.group[: limits.GROUP_NAME],
        "name": problem.name[: limits.PROBLEM_TEXT],
        "state": problem.state[: limits.STATE_TEXT],
        "message": _message(problem),
        "cause": _shortened(problem.cause),
        "since": timestamp_of_ms(problem.since_ms) if problem.since_ms else "",
        "effect": problem.effect[: limits.STATE_TEXT],
        "reason": problem.reason[: limits.STATE_TEXT],
        "member": problem.member[: limits.NODE_NAME],
    }
    return {field: text for field, text in value.items() if text or field in ("kind", "state")}


def _message(problem: Problem) -> str:
    """Return a problem's message within its limit. Advice is left out by whole clauses, so no command is cut off."""
    if len(problem.message) <= limits.PROBLEM_TEXT or not problem.fact:
        return _shortened(problem.message)
    clause_ends = [match.start() for match in re.finditer("; |, or ", problem.advice)]
    shorter_advice = [problem.advice[:end] for end in reversed(clause_ends)]
    messages = (Finding(problem.fact, advice).message for advice in (*shorter_advice, ASK_MEMBER, ""))
    return next((message for message in messages if len(message) <= limits.PROBLEM_TEXT), _shortened(problem.fact))


def _shortened(text: str) -> str:
    return text if len(text) <= limits.PROBLEM_TEXT else text[: limits.PROBLEM_TEXT - len(ELLIPSIS)] + ELLIPSIS


def _rejection(node: str, rejection: Refusal) -> Problem:
    return Problem(
        kind=ProblemKind.CONFIGURATION,
        name="",
        state=ProgrammedReason.REFUSED,
        effect=FailoverEffect.IMPAIRS_SERVICE,
        fact=f"{node} rejects generation {rejection.generation}: {rejection.message}",
    )
