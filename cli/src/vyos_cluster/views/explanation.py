"""The output of `explain`: sentences, and a table of the members. The daemon has ranked them, and says why."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterator
from typing import Any

import msgspec

from vyos_api.agent.control_protocol import CandidateReport, ClusterStatus, GroupStatus
from vyos_api.condition_reasons import ConditionType
from vyos_api.escaping import printable
from vyos_api.host_units import HOOKS_HINT
from vyos_api.names import owner_label
from vyos_api.problem_kinds import AddressProblem
from vyos_api.states import Arming, RankingCriterion, reason_text
from vyos_api.status import from_daemon
from vyos_api.status.group_summary import of_member, problem_line
from vyos_api.status.serving import shortfalls
from vyos_cluster.output.formats import columns
from vyos_cluster.views import member_votes
from vyos_cluster.views.from_resource import ReportedGroup

PAUSED = "The cluster is paused (spec.paused): its members keep their previous configuration, and still fail over."
SPREAD = "spec.placement is Spread: the preference is calculated, and does not follow primary and secondaries."
_WITHOUT_FAULT = ("", RankingCriterion.IN_SYNC, RankingCriterion.PREFERENCE)
"""The values of `worse_in` with which a member is as healthy as the best candidate."""


@dataclasses.dataclass(frozen=True, slots=True)
class Explanation:
    """One group in the status of the daemon on `node`."""

    node: str
    cluster: ClusterStatus
    group: GroupStatus
    resource: ReportedGroup | None = None
    """The same group in its VyosCluster, if Kubernetes was queried."""

    def text(self) -> str:
        """Return the sentences and the table."""
        cells = [self._cells(member) for member in self.group.candidates]
        titles = list(cells[0])
        rows = [list(by_title.values()) for by_title in cells]
        table = columns([titles, *rows])

        problems = [f"On {m.name}: {line}" for m in self.group.candidates for line in self._problems(m)]
        above = list(self._why())
        below = [*self._order(), *problems]
        if (uplinks := self.group.uplinks) is not None and self.group.owner == self.node:
            above.append(f"Its uplinks have {', '.join(uplinks) or 'no address'}.")
        if self.cluster.large_sets:
            below.append(f"Too large to be compared between the members: {', '.join(self.cluster.large_sets)}.")
        if self.cluster.hooks_off:
            below.append(f"Hooks are off on {self.node}: {HOOKS_HINT}.")
        if self._owner_label:
            above.append(f"labelOwner asks for the label {self._owner_label} on the owner's Node.")
        return "\n".join([*map(printable, above), "", table, *map(printable, below), "", ""])

    def row(self) -> dict[str, Any]:
        """Return the group as a dict for JSON and YAML."""
        group = self.group
        spec = self.resource.cluster.spec if self.resource else None
        record = self.resource.record if self.resource else None
        problems = from_daemon.problems(self.node, self.cluster, group)
        return {
            "cluster": self.cluster.cluster,
            "group": group.name,
            "node": self.node,
            "state": group.state,
            "owner": group.owner,
            "recorded": record.owner if record else None,
            "epoch": group.epoch,
            "since": record.since if record and record.owner == group.owner else None,
            "reason": group.reason,
            "services": group.service_state,
            "handover": msgspec.to_builtins(group.handover),
            "failbackMs": group.failback_ms,
            "paused": spec is not None and spec.paused,
            "placement": spec.placement if spec else None,
            "waits": list(group.waits),
            "keptBecause": group.kept_because or None,
            "inUse": [problem.message for problem in problems if problem.state == AddressProblem.IN_USE],
            "monitors": len(group.monitors),
            "checks": len(group.checks),
            "failedChecks": {name: check.problem for name, check in group.checks.items() if check.passes is False},
            "candidates": [self._fields(member) for member in group.candidates],
            **({"largeSets": list(self.cluster.large_sets)} if self.cluster.large_sets else {}),
            **({"hooksOff": True} if self.cluster.hooks_off else {}),
            **({"ownerLabel": self._owner_label} if self._owner_label else {}),
            **from_daemon.summary(self.node, self.cluster, group).feature_fields(),
            "why": list(self._why()),
            "order": list(self._order()),
        }

    @property
    def _owner_label(self) -> str | None:
        wanted = self.resource is not None and self.resource.spec.label_owner
        return owner_label(self.cluster.cluster, self.group.name) if wanted else None

    @property
    def _candidates(self) -> list[CandidateReport]:
        return [member for member in self.group.candidates if member.candidate]

    # -- the members

    def _fields(self, member: CandidateReport) -> dict[str, Any]:
        return {
            "place": self._place(member),
            "name": member.name,
            "here": member.name == self.node,
            "state": member.state,
            "candidate": member.candidate,
            "monitors": member.monitors,
            "checks": member.checks,
            "unableToForward": member.unable_to_forward,
            "preference": member.rank + 1,
            "worseIn": member.worse_in or None,
            "ready": member.ready,
            "peer": from_daemon.liveness(self.cluster, member.name),
            "links": self._links(member),
            "maintenance": member.name in self.group.maintenance,
            "hindrances": self._why_not_candidate(member),
            "problems": self._problems(member),
        }

    def _cells(self, member: CandidateReport) -> dict[str, str]:
        """Return a row of the table by the titles of its columns."""
        group = self.group
        cells = {
            "": str(self._place(member) or ""),
            "member": member.name,
            "state": member.state or f"({from_daemon.liveness(self.cluster, member.name) or 'unknown'})",
            "candidate": "yes" if member.candidate else "no",
            "monitors": _count(member.monitors, len(group.monitors)),
        }
        if group.checks:
            cells["checks"] = _count(member.checks, len(group.checks))
        if group.connections is not None:
            cells["in sync"] = {True: "yes", False: "no", None: "?"}[member.in_sync]
        cells["preference"] = str(member.rank + 1)
        if member.ready:
            cells["ready"] = "yes"
        else:
            cells["ready"] = "-" if member.name == group.owner else "no"
        cells["heard over"] = "(this router)" if member.name == self.node else " ".join(self._links(member))
        return cells

    def _place(self, member: CandidateReport) -> int | None:
        return self._candidates.index(member) + 1 if member.candidate else None

    def _links(self, member: CandidateReport) -> list[str]:
        return [link for peer in self.cluster.peers if peer.name == member.name for link in peer.links]

    def _why_not_candidate(self, member: CandidateReport) -> list[str]:
        return from_daemon.why_not_candidate(self.node, self.cluster, self.group, member.name)

    def _problems(self, member: CandidateReport) -> list[str]:
        """Return a line for each problem. The resource has the details of the members that were not queried."""
        known = from_daemon.problems(self.node, self.cluster, self.group)
        if self.resource is not None and member.name != self.node:
            known = self.resource.judged.problems
        return [problem_line(problem) for problem in of_member(member.name, self.group.name, known)]

    # -- why the group is on its owner

    def _why(self) -> Iterator[str]:
        group = self.group
        node = self.node
        name = f"{self.cluster.cluster}/{group.name}"
        if group.owner is None:
            yield f"{name}: nobody owns it, as far as {node} knows."
            if group.waits:
                yield f"{node} does not claim it: {'; '.join(group.waits)}."
        else:
            yield f"{name}: {group.owner} owns it (epoch {group.epoch})."
            for lack in shortfalls(from_daemon.summary(node, self.cluster, group)):
                yield f"{group.owner} does not serve it: {lack.clause}."

        because = f"{group.reason}: {reason_text(group.reason)}" if group.reason else "it has just started."
        if group.owner == node:
            yield f"{node} took it: {because}"
        else:
            yield f"{node}, which was queried, is {group.state}: {because}"
        if group.service_state is not None:
            yield f"Its host services on {node}: {group.service_state}."

        if (move := group.handover) is not None:
            how = "is given the group" if move.given else "is asked to take the group"
            yield f"A handover is in progress: {move.target} {how} ({move.reason})."
        elif group.overridden:
            yield f"It stays on {group.owner} by force --override, until another command or a new fault there."
        elif group.kept_because:
            yield f"It stays on {node} despite a fault: {group.kept_because}."
        elif group.owner is not None:
            yield from self._stays(from_daemon.candidate_of(group, group.owner))

        yield from (f"{line}." for line in member_votes.lines(from_daemon.votes(node, self.cluster)))
        if self.cluster.fast_takeover is not None:
            arming = Arming.named(self.cluster.fast_takeover.state)
            yield f"Fast takeover of {node}: {arming}. {arming.text}"
        if self.resource is not None and self.resource.cluster.spec.placement == "Spread":
            yield SPREAD
        if self.resource is not None and self.resource.cluster.spec.paused:
            yield PAUSED
        for condition in self.resource.cluster.status.conditions if self.resource else ():
            if (condition.type, condition.status) == (ConditionType.ACCEPTED, "False"):
                yield f"The latest spec is rejected ({condition.reason}): {condition.message}"

    def _stays(self, owner: CandidateReport) -> Iterator[str]:
        """Explain why the best candidate is not the owner."""
        failback_ms = self.group.failback_ms
        candidates = self._candidates
        for member in candidates:
            if failback_ms is not None and member.rank < owner.rank and member.in_sync is False:
                yield f"{member.name} is preferred, but the failback waits until it is in sync."

        if not candidates or candidates[0].name == owner.name:
            return
        best = candidates[0]
        if not owner.candidate:
            yield f"{best.name} would be the next owner."
        elif owner.worse_in not in _WITHOUT_FAULT:
            yield f"{best.name} is healthier than {owner.name}: the group moves if this persists."
        elif failback_ms is None:
            yield f"{best.name} ranks first, but autoFailback is off, so the group stays until you move it."
        else:
            yield f"{best.name} ranks first: autoFailback moves the group back after {failback_ms / 1000:g} s."
            yield f"This requires {owner.name} to hear {best.name} on each heartbeat interface with a shared address."
        if not best.ready:
            yield f"{best.name} is not ready for a move now."

    def _order(self) -> Iterator[str]:
        """Explain why each other member ranks below the best candidate, or is not a candidate."""
        for member in itertools.islice(self._candidates, 1, None):
            criterion = next((criterion for criterion in RankingCriterion if criterion == member.worse_in), None)
            because = f": {criterion.text}" if criterion else ""
            yield f"{member.name} comes after {self._candidates[0].name}{because}."
        for member in self.group.candidates:
            if not member.candidate:
                yield f"{member.name} is not a candidate: {'; '.join(self._why_not_candidate(member))}."


def _count(passed: int | None, total: int) -> str:
    return "?" if passed is None else f"{passed}/{total}"
