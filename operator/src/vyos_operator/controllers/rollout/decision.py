"""Chooses the members of a cluster whose pods a rollout must not replace now (docs/decisions/0019). Pure.

Each group has a protected member even between rollouts, because the DaemonSet controller can delete all pods before the
operator reacts. The protection moves to the first member that works with the new pod template.
"""

from __future__ import annotations

import dataclasses
import datetime
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import Group
from vyos_api.lease_timing import has_witness, votes_needed
from vyos_api.states_and_reasons import OWNING, DegradedReason, FailoverEffect, FailoverReason, ProblemKind, Quorum
from vyos_operator.controllers.cluster.plan import Assessment
from vyos_operator.controllers.cluster.status import failover, problems, wording
from vyos_operator.controllers.cluster.status.health import READY
from vyos_operator.controllers.rollout.pod_protection import ObservedAgent, Protection

REDETECTION_S = 30
"""How long a new agent may need to detect a fault that its predecessor reported."""
_MOVES_THE_GROUP = (FailoverEffect.BLOCKS_TAKEOVER, FailoverEffect.RANKS_LOWER)
_BETWEEN_MEMBERS = (ProblemKind.GATEWAY, ProblemKind.LINK, ProblemKind.CONNECTIONS)
_DIFFERENCES = (FailoverReason.RULESET_DIFFERS, FailoverReason.MTU_DIFFERS)
_OF_CONNECTIONS = (FailoverEffect.LOSES_CONNECTIONS, FailoverEffect.LOSES_SOME_CONNECTIONS)


class Mismatch(NamedTuple):
    """A problem between a standby and its owner, such as another ruleset, or a firewall that blocks connection sync.

    It counts against the standby. If two groups have different owners, both routers have it, so neither is worse.
    """

    member: str
    among: frozenset[str]
    """The members of the group."""
    identity: tuple[str, str, str]


@dataclasses.dataclass(frozen=True, slots=True)
class Decision:
    """The protected pods of a cluster."""

    pods: Mapping[str, Protection] = dataclasses.field(default_factory=dict)
    """Why each protected pod is protected, by pod name."""
    waiting: tuple[Problem, ...] = ()
    """That a rollout waits, and why; empty if none waits."""
    requeue_s: float | None = None
    """When the decision may change without an event."""
    needed: frozenset[str] = frozenset()
    """The protected members for which no other member could stand in."""
    mismatches: frozenset[Mismatch] = frozenset()


@dataclasses.dataclass(frozen=True, slots=True)
class _Budget:
    """A disruption budget: how many members must keep running, for a group or for the quorum."""

    purpose: str
    count: int
    members: Sequence[str]
    not_working: Mapping[str, Sequence[Problem]]
    """The members that could not stand in for another one, each with the reasons."""
    fallback: Sequence[str]
    """The members to protect if too few work."""
    protection: Protection = Protection.WORKING

    @property
    def working(self) -> list[str]:
        return [member for member in self.members if member not in self.not_working]

    @property
    def needed(self) -> Sequence[str]:
        """The members to protect if there is no choice; otherwise empty."""
        if len(self.working) < self.count:
            return self.fallback
        return self.working if len(self.working) == self.count else ()


def decide(assessment: Assessment, agents: Mapping[str, ObservedAgent], others: Collection[Decision] = ()) -> Decision:
    """Return which pods to protect. `agents` has the agent on each Node, unless its pod is terminating.

    `others` are the decisions of the other clusters. Clusters share pods, so two of them that each protect another
    router of a pair would stop a rollout forever.
    """
    if assessment.running is None or agents.keys().isdisjoint(assessment.running.members):
        return Decision()
    rollout = _Rollout(assessment, agents, {mismatch for other in others for mismatch in other.mismatches})
    pods = rollout.pods
    protected: dict[str, Protection] = {}
    waiting: list[Problem] = []
    budgets = list(rollout.budgets())
    needed = frozenset(member for budget in budgets for member in budget.needed)
    protected_anyway = needed.union(*(other.needed for other in others))
    for budget in budgets:
        working = budget.working
        # All groups and clusters use the same order. Otherwise two groups could protect both routers of a pair.
        working.sort(
            key=lambda member: (pods[member].outdated, member not in protected_anyway, member not in protected, member)
        )
        kept = working[: budget.count] if len(working) >= budget.count else budget.fallback
        for member in kept:
            protected[member] = budget.protection.stricter(protected.get(member))
        blocked = [member for member in kept if pods[member].outdated]
        if blocked and len(working) <= budget.count:
            waiting += _because(f"The rollout does not replace {wording.names(blocked)}, which {budget.purpose} needs")
            waiting += (problem for reasons in budget.not_working.values() for problem in reasons)
    return Decision(
        pods={name: protection for member, protection in protected.items() if (name := pods[member].name)},
        waiting=tuple(msgspec.structs.replace(problem, reason=DegradedReason.ROLLOUT_WAITING) for problem in waiting),
        requeue_s=rollout.settling_s,
        needed=needed,
        mismatches=rollout.mismatches,
    )


class _Rollout:
    """The pods and the reports of one running cluster."""

    def __init__(
        self, assessment: Assessment, agents: Mapping[str, ObservedAgent], of_other_clusters: Collection[Mismatch]
    ) -> None:
        running = assessment.running
        health = assessment.health
        status = assessment.status
        assert running is not None
        assert health is not None
        self._running = running
        self._health = health
        self._now = assessment.world.now
        self.pods = {member: agents[member] for member in running.members if member in agents}
        self.moves = {g.name: datetime.datetime.fromisoformat(g.since) for g in status.groups if g.since}
        self._down = {member: _because(why) for member in running.members if (why := self._why_down(member))}
        # A protected member's last report counts while it restarts. Otherwise, its peers' faults would seem shared.
        counted = {member for member, pod in self.pods.items() if member in health.living or pod.protection}
        self._entries = {entry.name: entry for entry in status.nodes if entry.name in counted}
        self._problems = {
            group.name: list(failover.of_group(group, [self._entries[member] for member in self._counted(group)]))
            for group in running.groups
        }
        starts = [*(pod.ready_since for pod in self.pods.values()), *self.moves.values()]
        self.settling_s = min(filter(None, map(self.redetection_s, starts)), default=None)
        """When the next recent start or move is REDETECTION_S old; None if there is none."""
        self.mismatches = frozenset(
            Mismatch(problem.member, frozenset(group.members), self._identity(problem))
            for group in running.groups
            for problem in self._problems[group.name]
            if self._is_mismatch(problem)
        )
        self._all_mismatches = self.mismatches.union(of_other_clusters)
        is_rolling = any(pod.outdated for pod in self.pods.values())
        self._began_with_difference = is_rolling and any(
            pod.protection is Protection.PEERS_DIFFER for pod in self.pods.values()
        )

    def budgets(self) -> Iterator[_Budget]:
        """Yield a disruption budget for each group, and for the quorum unless it needs every member."""
        for group in self._running.groups:
            if not set(group.members) <= set(group.maintenance):
                yield self._of_group(group)
        members = self._running.members
        quorum = Quorum(self._running.quorum)
        witness = has_witness(quorum, len(members))
        needed = votes_needed(len(members), witness=witness)
        if witness:
            needed -= 1
        if quorum is not Quorum.NONE and needed < len(members):
            daemons = [member for member, pod in self.pods.items() if pod.protection or member not in self._down]
            yield _Budget("the quorum", needed, members, not_working=self._down, fallback=daemons[:needed])

    def redetection_s(self, start: datetime.datetime | None) -> float:
        """Return how much of REDETECTION_S is left. It is 0 if the node's clock is far ahead."""
        elapsed_s = REDETECTION_S if start is None else (self._now - start).total_seconds()
        return REDETECTION_S - elapsed_s if abs(elapsed_s) < REDETECTION_S else 0

    def _counted(self, group: Group) -> list[str]:
        return [member for member in group.members if member in self._entries and member not in group.maintenance]

    def _why_down(self, member: str) -> str | None:
        """Return a sentence that says why a member is not known to run; None if it runs."""
        if member not in self._health.living:
            return self._health.why_down(member)
        if member in self._health.stale:
            return self._health.stale[member]
        if member not in self.pods:
            return f"The agent on {member} is restarting."
        return f"The agent pod of {member} is not ready." if self.pods[member].ready_since is None else None

    def _of_group(self, group: Group) -> _Budget:
        pods = {member: self.pods[member] for member in group.members if member in self.pods}
        protected = [member for member, pod in pods.items() if pod.protection]
        living = (member for member in self._counted(group) if member in self._health.living)
        owners = [member for member in living if self._entries[member].state(group.name) in OWNING]
        faults = self._own_faults(group, owners)
        was_faulty = any(pods[member].protection is not Protection.WORKING for member in protected)
        untested = self._untested(group, pods)
        not_working: dict[str, Sequence[Problem]] = {}
        for member in group.members:
            if member in group.maintenance:
                not_working[member] = _because(f"{member} is in maintenance")
            elif member in faults:
                not_working[member] = faults[member]
            elif member in self._down:
                not_working[member] = self._down[member]
            elif self._entries[member].state(group.name) not in READY:
                not_working[member] = _because(f"{member} is not a standby of group {group.name} yet")
            elif member in untested:
                hint = f"test {member} with vyos-cluster drill"
                not_working[member] = _because(f"A standby had failed a forwarding check: {hint}")
            elif was_faulty and member not in protected and self.redetection_s(pods[member].ready_since):
                message = f"The new agent of {member} must first run for {REDETECTION_S} s without a fault"
                not_working[member] = _because(message)
        # Keep only one of the protected members, so that a repair can be rolled out to the others
        fallback = sorted(protected, key=lambda member: (len(faults.get(member, ())), member))[:1] or owners[:1]
        fallback += [owner for owner in owners if owner not in self._down and owner not in fallback]
        states = {fault.state for member in faults.keys() - self._down.keys() for fault in faults[member]}
        protection = Protection.PEER_FAULTY if states or (was_faulty and not_working) else Protection.WORKING
        differences = (problem for problem in self._problems[group.name] if problem.state in _DIFFERENCES)
        if self._began_with_difference or any(self._is_shared(problem, group) for problem in differences):
            protection = Protection.PEERS_DIFFER
        if untested or FailoverReason.FORWARDING_FAILED in states:
            protection = Protection.PEER_UNTESTED
        return _Budget(f"group {group.name}", 1, group.members, not_working, fallback=fallback, protection=protection)

    def _own_faults(self, group: Group, owners: Collection[str]) -> dict[str, list[Problem]]:
        """Return the problems that make a member worse than the owner, or that make the owner give the group away."""
        counted = self._counted(group)
        reported = self._problems[group.name]
        # The owner keeps the group despite these, so a standby that has them is no worse.
        of_owner = [p for p in reported if p.member in owners and p.effect not in _MOVES_THE_GROUP]
        tolerated = set(map(self._identity, of_owner))
        sends_no_copy = any(problem.effect == FailoverEffect.LOSES_CONNECTIONS for problem in of_owner)
        faults: dict[str, list[Problem]] = {}
        for problem in reported:
            if problem.member not in counted or problem.effect == FailoverEffect.RISKS_OUTAGE:
                continue
            if self._identity(problem) in tolerated or (sends_no_copy and problem.effect in _OF_CONNECTIONS):
                continue
            if not self._is_shared(problem, group):
                faults.setdefault(problem.member, []).append(problem)
        return faults

    def _is_shared(self, problem: Problem, group: Group) -> bool:
        """Return whether all members of a group have a problem."""
        if self._began_with_difference and problem.state in _DIFFERENCES:
            return True
        identity = self._identity(problem)
        members = {other.member for other in self._problems[group.name] if self._identity(other) == identity}
        for mismatch in self._all_mismatches:
            if mismatch.identity == identity and problem.member in mismatch.among:
                members.add(mismatch.member)
        return members.issuperset(self._counted(group))

    def _is_mismatch(self, problem: Problem) -> bool:
        if problem.kind == ProblemKind.CONNECTIONS and self.settling_s:
            return False  # the first copy after a start or a move may still be on its way
        return problem.kind in _BETWEEN_MEMBERS and problem.effect not in (
            *_MOVES_THE_GROUP,
            FailoverEffect.RISKS_OUTAGE,
        )

    def _identity(self, problem: Problem) -> tuple[str, str, str]:
        """Return what is equal if two members have the same problem. Each names a difference after the other one."""
        return problem.kind, problem.state, "" if problem.name in self._running.members else problem.name

    def _untested(self, group: Group, pods: Mapping[str, ObservedAgent]) -> set[str]:
        """Return the members whose forwarding is untested since this rollout restarted them. Only a move tests it."""
        waiting = {name for name, pod in pods.items() if pod.outdated and pod.protection is Protection.PEER_UNTESTED}
        failing = {p.member for p in self._health.problems if p.state == FailoverReason.FORWARDING_FAILED}
        if not group.forwarding_checks or waiting <= failing:
            return set()
        moved = self.moves.get(group.name)
        if moved is None or self.redetection_s(moved):
            return set(group.members) - waiting
        tested = {member for member, pod in pods.items() if pod.ready_since and pod.ready_since <= moved}
        return set(group.members) - waiting - tested


def _because(message: str) -> list[Problem]:
    return [problems.observed(DegradedReason.ROLLOUT_WAITING, message)]
