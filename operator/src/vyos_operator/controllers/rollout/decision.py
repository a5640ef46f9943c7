"""Chooses the members of a cluster whose pods a rollout must not replace now (docs/decisions/0019). Pure.

Each group has a protected member even between rollouts, because the DaemonSet controller can delete all pods before the
operator reacts. The protection moves to the first member that works with the new pod template.

    at rest                     r1 is protected.
    the template changes        Both pods are outdated. The admission policy lets only the pod on r2 be deleted.
    r2's new agent works        The protection moves to r2, so the pod on r1 is replaced.
    or: r2 has a fault          r1 stays protected, and the condition Degraded says why the rollout waits.

A member *works* if it could stand in for another one: its agent runs, it owns the group or stands by, and it has no
fault. The module `faults` decides which problems are faults.

A new agent does not know the faults of its predecessor, so a broken router looks healthy after a restart. The protected
pod therefore records that a peer was faulty (`Protection`), and that peer must prove itself first.
"""

from __future__ import annotations

import dataclasses
import datetime
from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec

from vyos_api.agent.node_config import Group
from vyos_api.condition_reasons import DegradedReason, FailoverReason
from vyos_api.lease_timing import has_witness, votes_needed
from vyos_api.states import Quorum, State
from vyos_api.status import takeover
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster.plan import Assessment
from vyos_operator.controllers.cluster.status import problems, wording
from vyos_operator.controllers.cluster.status.health import judge
from vyos_operator.controllers.rollout.faults import MemberFaults, Mismatch
from vyos_operator.controllers.rollout.pod_protection import ObservedAgent, Protection

REDETECTION_S = 30
"""How long a new agent may need to detect a fault that its predecessor reported."""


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
    """The problems between owners and standbys, for the decisions of the other clusters."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Budget:
    """A disruption budget: how many members must keep running, for a group or for the quorum."""

    purpose: str
    """What needs the members, for messages: "group NAME" or "the quorum"."""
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

    def preference(member: str) -> tuple[bool, bool, bool, str]:
        """Sort an updated pod first, then a member that is protected already. False sorts before True."""
        return pods[member].outdated, member not in protected_anyway, member not in protected, member

    for budget in budgets:
        # All groups and clusters use the same order. Otherwise two groups could protect both routers of a pair.
        working = sorted(budget.working, key=preference)
        kept = working[: budget.count] if len(working) >= budget.count else budget.fallback
        for member in kept:
            protected[member] = budget.protection.stricter(protected.get(member))
        blocked = [member for member in kept if pods[member].outdated]
        if blocked and len(working) <= budget.count:
            waiting += _because(f"The rollout does not replace {wording.names(blocked)}, which {budget.purpose} needs")
            for reasons in budget.not_working.values():
                waiting += reasons

    return Decision(
        pods={name: protection for member, protection in protected.items() if (name := pods[member].name)},
        waiting=tuple(msgspec.structs.replace(problem, reason=DegradedReason.ROLLOUT_WAITING) for problem in waiting),
        requeue_s=rollout.settling_s,
        needed=needed,
        mismatches=rollout.faults.mismatches,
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
        self.moves = {
            group.name: datetime.datetime.fromisoformat(group.since) for group in status.groups if group.since
        }
        """When each group got its owner."""
        self._down = {member: _because(why) for member in running.members if (why := self._why_down(member))}
        # A protected member's last report counts while it restarts. Otherwise, its peers' faults would seem shared.
        counted = frozenset(member for member, pod in self.pods.items() if member in health.living or pod.protection)
        believed = dataclasses.replace(health.reports, living=counted.intersection(health.reports.entries))
        self._groups = {group.name: judge(running, group, believed).summary for group in running.groups}

        starts = [*(pod.ready_since for pod in self.pods.values()), *self.moves.values()]
        remaining_s = [self.redetection_s(start) for start in starts]
        self.settling_s = min((seconds for seconds in remaining_s if seconds > 0), default=None)
        """When the next recent start or move is REDETECTION_S old; None if there is none."""

        is_rolling = any(pod.outdated for pod in self.pods.values())
        peers_differed = any(pod.protection is Protection.PEERS_DIFFER for pod in self.pods.values())
        self.faults = MemberFaults(
            running,
            self._groups,
            of_other_clusters,
            is_settling=self.settling_s is not None,
            began_with_difference=is_rolling and peers_differed,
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
        if witness:  # the Kubernetes API supplies one of the votes
            needed -= 1
        if quorum is not Quorum.NONE and needed < len(members):
            daemons = [member for member, pod in self.pods.items() if pod.protection or member not in self._down]
            yield _Budget("the quorum", needed, members, not_working=self._down, fallback=daemons[:needed])

    def redetection_s(self, start: datetime.datetime | None) -> float:
        """Return how much of REDETECTION_S is left. It is 0 if the node's clock is far ahead."""
        elapsed_s = REDETECTION_S if start is None else (self._now - start).total_seconds()
        return REDETECTION_S - elapsed_s if abs(elapsed_s) < REDETECTION_S else 0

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
        """Return the budget of a group, which needs one working member."""
        pods = {member: self.pods[member] for member in group.members if member in self.pods}
        protected = [member for member, pod in pods.items() if pod.protection]
        claimants = self._health.ownership[group.name].claimants
        owners = [member for member in self.faults.compared(group) if member in claimants]
        faults = self.faults.by_member(group, owners)
        was_faulty = any(pods[member].protection is not Protection.WORKING for member in protected)
        untested = self._untested(group, pods)
        own_checks = set(self._groups[group.name].own_checks)
        reported = {member.name: member for member in self._groups[group.name].members}

        not_working: dict[str, Sequence[Problem]] = {}
        for member in group.members:
            if member in group.maintenance:
                not_working[member] = _because(f"{member} is in maintenance")
            elif member in faults:
                not_working[member] = faults[member]
            elif member in self._down:
                not_working[member] = self._down[member]
            elif takeover.why_away(reported[member]) or reported[member].state == State.YIELDING:
                not_working[member] = _because(f"{member} is not a standby of group {group.name} yet")
            elif member not in owners and own_checks.intersection(reported[member].undecided):
                not_working[member] = _because(f"A health check of group {group.name} has no result on {member} yet")
            elif unverified := self.faults.unverified_ports(group, member):
                not_working[member] = unverified
            elif member in untested:
                hint = f"test {member} with vyos-cluster drill"
                not_working[member] = _because(f"A standby had failed a forwarding check: {hint}")
            elif was_faulty and member not in protected and self.redetection_s(pods[member].ready_since):
                message = f"The new agent of {member} must first run for {REDETECTION_S} s without a fault"
                not_working[member] = _because(message)

        # Keep only one of the protected members, so that a repair can be rolled out to the others.
        least_faulty_first = sorted(protected, key=lambda member: (len(faults.get(member, ())), member))
        fallback = least_faulty_first[:1] or owners[:1]
        fallback += [owner for owner in owners if owner not in self._down and owner not in fallback]

        running_with_fault = faults.keys() - self._down.keys()
        states = {fault.state for member in running_with_fault for fault in faults[member]}
        # This selects by state, because the effect of a fault does not say whether a standby can test it.
        if untested or FailoverReason.FORWARDING_FAILED in states:
            protection = Protection.PEER_UNTESTED
        elif self.faults.peers_differ(group):
            protection = Protection.PEERS_DIFFER
        elif running_with_fault or (was_faulty and not_working):
            protection = Protection.PEER_FAULTY
        else:
            protection = Protection.WORKING
        return _Budget(
            f"group {group.name}",
            count=1,
            members=group.members,
            not_working=not_working,
            fallback=fallback,
            protection=protection,
        )

    def _untested(self, group: Group, pods: Mapping[str, ObservedAgent]) -> set[str]:
        """Return the members whose forwarding is untested since this rollout restarted them. Only a move tests it."""
        waiting = {name for name, pod in pods.items() if pod.outdated and pod.protection is Protection.PEER_UNTESTED}
        failing = {p.member for p in self._health.problems if p.state == FailoverReason.FORWARDING_FAILED}
        if not group.forwarding_checks:
            return set()
        if waiting <= failing:  # no pod waits for a test, or its own member fails the check, too
            return set()
        moved = self.moves.get(group.name)
        if moved is None or self.redetection_s(moved):  # after a recent move, a failure may still show
            return set(group.members) - waiting
        tested = {member for member, pod in pods.items() if pod.ready_since and pod.ready_since <= moved}
        return set(group.members) - waiting - tested


def _because(message: str) -> list[Problem]:
    """Return a reason why the rollout waits, in the same form as a member's faults."""
    return [problems.observed(DegradedReason.ROLLOUT_WAITING, message)]
