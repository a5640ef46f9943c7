"""Separates the problems that stop a rollout (faults) from those that it tolerates. `decision` uses this. Pure.

Before a rollout replaces one router's agent, another router must be able to stand in. If that one had to be free of all
problems, a pair with a lasting flaw could never be upgraded. So a problem is a *fault* only if it makes its member
worse than the others. A problem is tolerated in these cases:

1. Another member may do no better, as when the provider is down (the effect RisksOutage).
2. The owner has it, too, and keeps the group nevertheless.
3. All members have it. A `Mismatch` counts even if a member has it in another group or cluster.
4. It is a difference in rulesets or MTUs, and case 3 applied to such a difference when this rollout began.

The last two exist because a difference counts against the standby, whichever router is wrong. Suppose that r1 and r2
have different rulesets:

                        group a             group b
    at rest             r1 owns it,         r2 owns it,         Both routers have the problem (case 3). The
                        r2 differs          r1 differs          protected pod, on r1, gets the reason PeersDiffer.

    r2 is replaced      r1 owns it,         r1 owns it,         Only r2 has the problem, although it is no worse than
                        r2 differs          r2 differs          before. The reason on r1's pod shows that (case 4).

Without case 3, this rollout would never begin. Without case 4, it would never end. The pod stores the fact, because an
upgrade also restarts the operator.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status import takeover
from vyos_api.status.group_summary import GroupSummary, Presence
from vyos_api.status.problems import Problem

_MOVES_THE_GROUP = (FailoverEffect.BLOCKS_TAKEOVER, FailoverEffect.RANKS_LOWER)
_OF_CONNECTIONS = (FailoverEffect.LOSES_CONNECTIONS, FailoverEffect.LOSES_SOME_CONNECTIONS)
_BETWEEN_MEMBERS = (ProblemKind.GATEWAY, ProblemKind.LINK, ProblemKind.CONNECTIONS)
_DIFFERENCES = (FailoverReason.RULESET_DIFFERS, FailoverReason.MTU_DIFFERS)
"""The states for case 4. Their effect, ImpairsService, would also select a standby that cannot reach a LAN."""


class ProblemIdentity(NamedTuple):
    """The fields that are equal if two members have the same problem."""

    kind: str
    state: str
    name: str


class Mismatch(NamedTuple):
    """A problem between a standby and its owner, such as another ruleset, or a firewall that blocks connection sync.

    It counts against the standby. If two groups have different owners, both routers have it, so neither is worse.
    """

    member: str
    among: frozenset[str]
    """The members of the group."""
    identity: ProblemIdentity


class MemberFaults:
    """Compares the problems of one cluster's members."""

    def __init__(
        self,
        running: NodeConfig,
        groups: Mapping[str, GroupSummary],
        of_other_clusters: Collection[Mismatch],
        *,
        is_settling: bool,
        began_with_difference: bool,
    ) -> None:
        """Read the problems from `groups`, in which each member whose report counts is heard.

        `is_settling` is whether an agent has just started, or a group has just moved. `began_with_difference` is
        whether a rollout is under way and a pod has the reason PeersDiffer.
        """
        self._running = running
        self._groups = groups
        self._is_settling = is_settling
        self._began_with_difference = began_with_difference
        self._problems: dict[str, list[Problem]] = {}
        """The problems that endanger a failover, by group."""
        for group in running.groups:
            compared = self.compared(group)
            dangers = takeover.dangers(groups[group.name])
            self._problems[group.name] = [problem for problem in dangers if problem.member in compared]
        self.mismatches = frozenset(self._find_mismatches())
        """The mismatches in this cluster, which the other clusters need."""
        self._all_mismatches = self.mismatches.union(of_other_clusters)

    def compared(self, group: Group) -> list[str]:
        """Return the members of a group whose report counts, except those in maintenance."""
        members = self._groups[group.name].members
        return [member.name for member in members if member.presence is Presence.HEARD and not member.maintenance]

    def by_member(self, group: Group, owners: Collection[str]) -> dict[str, list[Problem]]:
        """Return the problems that make a member worse than the owner, or that make the owner give the group away."""
        reported = self._problems[group.name]
        of_owner = [problem for problem in reported if problem.member in owners]
        kept_despite = [problem for problem in of_owner if problem.effect not in _MOVES_THE_GROUP]
        tolerated = {self._identity(problem) for problem in kept_despite}
        owner_sends_no_copy = any(problem.effect == FailoverEffect.LOSES_CONNECTIONS for problem in kept_despite)

        faults: dict[str, list[Problem]] = {}
        for problem in reported:
            if problem.effect == FailoverEffect.RISKS_OUTAGE:  # case 1
                continue
            if self._identity(problem) in tolerated:  # case 2
                continue
            if owner_sends_no_copy and problem.effect in _OF_CONNECTIONS:  # case 2: no standby can be in sync
                continue
            if self._all_have(problem, group):  # case 3
                continue
            if self._began_with_difference and problem.state in _DIFFERENCES:  # case 4
                continue
            faults.setdefault(problem.member, []).append(problem)
        return faults

    def unverified_ports(self, group: Group, member: str) -> list[Problem]:
        """Return that a switch may still block a member's ports. That is no fault, and ends by itself."""
        of_member = (problem for problem in self._problems[group.name] if problem.member == member)
        return [problem for problem in of_member if problem.state == FailoverReason.PORT_UNVERIFIED]

    def peers_differ(self, group: Group) -> bool:
        """Return whether the protected pod of a group must get, or keep, the reason PeersDiffer."""
        if self._began_with_difference:
            return True
        differences = (problem for problem in self._problems[group.name] if problem.state in _DIFFERENCES)
        return any(self._all_have(problem, group) for problem in differences)

    def _all_have(self, problem: Problem, group: Group) -> bool:
        """Return whether each member of a group has a problem, in this group or as a mismatch in another one."""
        identity = self._identity(problem)
        affected = {other.member for other in self._problems[group.name] if self._identity(other) == identity}
        for mismatch in self._all_mismatches:
            if mismatch.identity == identity and problem.member in mismatch.among:
                affected.add(mismatch.member)
        return affected.issuperset(self.compared(group))

    def _find_mismatches(self) -> Iterator[Mismatch]:
        for group in self._running.groups:
            for problem in self._problems[group.name]:
                if self._is_mismatch(problem):
                    yield Mismatch(problem.member, frozenset(group.members), self._identity(problem))

    def _is_mismatch(self, problem: Problem) -> bool:
        if problem.kind == ProblemKind.CONNECTIONS and self._is_settling:
            return False  # the first copy after a start or a move may still be on its way
        if problem.effect in _MOVES_THE_GROUP or problem.effect == FailoverEffect.RISKS_OUTAGE:
            return False
        return problem.kind in _BETWEEN_MEMBERS

    def _identity(self, problem: Problem) -> ProblemIdentity:
        # Each member names a difference after the other one, so the name of a member is not compared.
        name = "" if problem.name in self._running.members else problem.name
        return ProblemIdentity(problem.kind, problem.state, name)
