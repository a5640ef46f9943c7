"""Complete, classify and sort the problems that members report.

A problem has a kind (Interface), a name (eth0) and a state. Its *effect* says what it means for a failover, and its
*reason* is what a condition shows. Conditions, rollouts, metrics and commands select problems by their effect. A
reporter may leave some fields empty, so readers first pass each problem through `complete`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

import msgspec

from vyos_api import service_checks
from vyos_api.agent.control_protocol import Problem
from vyos_api.states_and_reasons import DegradedReason, FailoverEffect, FailoverReason, ProblemKind, VerifiedReason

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

_CAUSES: tuple[str, ...] = (
    DegradedReason.NO_HEARTBEAT_LINK,
    DegradedReason.INTERFACE_DOWN,
    FailoverReason.UPLINK_DOWN,
    FailoverReason.PORT_FAILED,
    FailoverReason.NO_STANDBY,
    DegradedReason.ADDRESS_OCCUPIED,
    DegradedReason.ADDRESS_FAILED,
    DegradedReason.SERVICE_FAILED,
    FailoverReason.STANDBY_UNHEALTHY,
    DegradedReason.HEARTBEATS_LOST,
)
"""The reasons that tend to bring other problems with them, from the cable upwards."""
_SYMPTOMS: tuple[str, ...] = (
    DegradedReason.MONITOR_UNREACHABLE,
    DegradedReason.CHECK_FAILED,
    FailoverReason.FORWARDING_FAILED,
    FailoverReason.FORWARDING_UNKNOWN,
    FailoverReason.NOT_VERIFIED,
    FailoverReason.NOT_IN_SYNC,
    FailoverReason.HANDOVER_FAILED,
    FailoverReason.BACKING_OFF,
    FailoverReason.CHECKING,
)
"""The reasons that say only that something does not work."""
_KINDS_THAT_STOP_SERVICE = frozenset(
    {
        ProblemKind.INTERFACE,
        ProblemKind.ADDRESS,
        ProblemKind.ROUTING,
        ProblemKind.CHECK,
        ProblemKind.SERVICE,
        ProblemKind.HOOK,
        ProblemKind.FENCE,
    }
)
_STATES_THAT_STOP_SERVICE = frozenset(
    {
        FailoverReason.PORT_FAILED,
        FailoverReason.NOT_FORWARDING,
        FailoverReason.NO_NAT,
        FailoverReason.UPLINK_DOWN,
        FailoverReason.NO_UPLINK_ADDRESS,
        FailoverReason.NEXT_HOP_UNREACHABLE,
    }
)
_STATES_ABOUT_THE_OWNER = frozenset({FailoverReason.OWNER_UNHEALTHY, VerifiedReason.WRONG_MAC, VerifiedReason.TWO_MACS})
"""These concern the clients of the owner, even if a standby reports them."""


def complete(problem: Problem, reporter: str) -> Problem:
    """Return a problem with its member, reason, effect and message. An unknown effect becomes BLOCKS_TAKEOVER."""
    reason = problem.reason
    effect = problem.effect
    message = problem.message
    if not effect:
        reason, effect = _guess(problem)
    if not (problem.effect and message):
        subject = f"{problem.kind} {problem.name}".strip()
        details = f" ({message})" if message else ""
        message = f"{reporter} reports {problem.state} for {subject}{details}"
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


def stops_service(problem: Problem, owner: str, reported: Iterable[Problem]) -> bool:
    """Return whether a complete problem means that a group's clients are not fully served by its owner now.

    All other problems matter only for a failover, or leave it open which member is at fault, as lost heartbeats do.
    `reported` are all problems of the group.
    """
    if problem.state in _STATES_ABOUT_THE_OWNER:
        return True
    if problem.member != owner or not problem.endangers_failover:
        return False
    if problem.state == FailoverReason.FORWARDING_FAILED:
        # Without the failed check beside it, this is an old result, which only a standby could renew.
        failed_checks = (other for other in reported if other.kind == ProblemKind.CHECK)
        return any(check.member == owner and check.name == problem.name for check in failed_checks)
    return problem.kind in _KINDS_THAT_STOP_SERVICE or problem.state in _STATES_THAT_STOP_SERVICE


def causes_first(problems: Iterable[Problem]) -> list[Problem]:
    """Sort complete problems so that the most likely cause is first, and those without an effect are last.

    For example, a silent port also loses heartbeats, ARP replies, a monitor and the connection sync.
    """
    any_other = ""
    order = (*_CAUSES, any_other, *_SYMPTOMS)

    def position(problem: Problem) -> tuple[bool, int]:
        is_harmless = not problem.endangers_failover
        reason = problem.reason if problem.reason in order else any_other
        return is_harmless, order.index(reason)

    return sorted(problems, key=position)


def _guess(problem: Problem) -> tuple[str, str]:
    """Return the reason and the effect of a problem from an agent of 0.2. Each is "" if the table has none."""
    of_kind = _OF_RELEASE_0_2.get((problem.kind, ""), ("", ""))
    reason, effect = _OF_RELEASE_0_2.get((problem.kind, problem.state), of_kind)
    if problem.kind == ProblemKind.CHECK and problem.name.startswith(service_checks.PREFIX):
        return reason, FailoverEffect.NONE
    return reason, effect
