"""The problems that members report, in the form that conditions, rollouts, metrics and commands filter by effect."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from vyos_api import service_checks
from vyos_api.agent.control_protocol import Problem
from vyos_api.states_and_reasons import DegradedReason, FailoverEffect, FailoverReason, ProblemKind

if TYPE_CHECKING:  # kube-sync imports this module, and would load pydantic only for it
    from vyos_api.models.status import NodeStatus

_OF_RELEASE_0_2: dict[tuple[str, str], tuple[str, FailoverEffect]] = {
    (ProblemKind.PEER, ""): (DegradedReason.PEER_UNHEARD, FailoverEffect.NONE),
    (ProblemKind.MULTICAST, ""): (DegradedReason.MULTICAST_LOST, FailoverEffect.NONE),
    (ProblemKind.INTERFACE, ""): (DegradedReason.INTERFACE_DOWN, FailoverEffect.RANKS_LOWER),
    (ProblemKind.HEARTBEAT, ""): (DegradedReason.NO_HEARTBEAT_LINK, FailoverEffect.BLOCKS_TAKEOVER),
    (ProblemKind.QUORUM, ""): (DegradedReason.NO_QUORUM, FailoverEffect.BLOCKS_TAKEOVER),
    (ProblemKind.ADDRESS, ""): (DegradedReason.ADDRESS_FAILED, FailoverEffect.RANKS_LOWER),
    (ProblemKind.ADDRESS, "Occupied"): (DegradedReason.ADDRESS_OCCUPIED, FailoverEffect.BLOCKS_TAKEOVER),
    (ProblemKind.ADDRESS, "InUse"): (DegradedReason.ADDRESS_OCCUPIED, FailoverEffect.RISKS_OUTAGE),
    (ProblemKind.ROUTING, ""): (DegradedReason.ROUTING_FAILED, FailoverEffect.IMPAIRS_SERVICE),
    (ProblemKind.GATEWAY, ""): ("", FailoverEffect.IMPAIRS_SERVICE),
    (ProblemKind.CONNECTIONS, ""): ("", FailoverEffect.LOSES_SOME_CONNECTIONS),
    (ProblemKind.CONNECTIONS, "NotRunning"): ("", FailoverEffect.LOSES_CONNECTIONS),
    (ProblemKind.CONNECTIONS, "ConnectionsLost"): ("", FailoverEffect.NONE),
    (ProblemKind.FENCE, ""): (DegradedReason.FENCE_FAILED, FailoverEffect.NONE),
    (ProblemKind.ANSWER, ""): (FailoverReason.NOT_VERIFIED, FailoverEffect.RISKS_OUTAGE),
    (ProblemKind.MONITOR, ""): (DegradedReason.MONITOR_UNREACHABLE, FailoverEffect.IMPAIRS_SERVICE),
    (ProblemKind.CHECK, ""): (DegradedReason.CHECK_FAILED, FailoverEffect.IMPAIRS_SERVICE),
    (ProblemKind.SERVICE, ""): (DegradedReason.SERVICE_FAILED, FailoverEffect.IMPAIRS_SERVICE),
    (ProblemKind.SERVICE, "NotAllowed"): (DegradedReason.SERVICE_NOT_ALLOWED, FailoverEffect.IMPAIRS_SERVICE),
    (ProblemKind.AGENT, ""): ("", FailoverEffect.NONE),
    (ProblemKind.CONFIGURATION, ""): ("", FailoverEffect.IMPAIRS_SERVICE),
}
"""The reason and the effect, which agents of 0.2 do not state, by kind and state. "" is any other state."""


def complete(problem: Problem, reporter: str) -> Problem:
    """Return a problem with its member, reason, effect and message. An unknown effect becomes BLOCKS_TAKEOVER."""
    reason, effect, message = problem.reason, problem.effect, problem.message
    if not effect:
        reason, effect = _guess(problem)
    if not (problem.effect and message):
        subject = f"{problem.kind} {problem.name}".strip()
        message = f"{reporter} reports {problem.state} for {subject}{f' ({message})' if message else ''}"
    return msgspec.structs.replace(
        problem,
        member=problem.member or reporter,
        reason=reason or problem.state,
        effect=effect if effect in set(FailoverEffect) else FailoverEffect.BLOCKS_TAKEOVER,
        message=message,
    )


def of_entry(entry: NodeStatus) -> list[Problem]:
    """Return the complete problems in a member's status entry, without their times."""
    stated = (Problem(**problem.model_dump(exclude={"since"})) for problem in entry.problems or ())
    return [complete(problem, entry.name) for problem in stated]


def _guess(problem: Problem) -> tuple[str, str]:
    of_kind = _OF_RELEASE_0_2.get((problem.kind, ""), ("", ""))
    reason, effect = _OF_RELEASE_0_2.get((problem.kind, problem.state), of_kind)
    if problem.kind == ProblemKind.CHECK and problem.name.startswith(service_checks.PREFIX):
        return reason, FailoverEffect.NONE
    return reason, effect
