"""Whether the owner of a group serves it.

A claim proves nothing: the owner then adds the addresses and routes, and starts the host services. `shortfalls` are
those that are still missing. It *serves* when it lacks none, has no fault that its clients notice, and no report
speaks against it. Whether a standby could take over is another question.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from vyos_api.condition_reasons import VerifiedReason
from vyos_api.host_units import NOT_ALLOWED
from vyos_api.problem_kinds import UNKNOWN_SENDER, AddressProblem, FailoverEffect, ProblemKind
from vyos_api.states import Serving, State
from vyos_api.status.group_summary import UNIT, GroupSummary
from vyos_api.status.problems import Problem, stops_service

UNKNOWN_FAILURE = "it fails a health check, or cannot add a route or a rule"
"""All that heartbeats show of an owner's failed check, if its group has both."""


class Shortfall(NamedTuple):
    """Something that keeps an owner from serving. `clause` follows "r1 owns the group, but"."""

    kind: ProblemKind
    clause: str
    is_failure: bool = False
    """Whether it is known to have failed. Otherwise, it may still be starting."""


def serves(group: GroupSummary) -> bool:
    """Return whether a group has one owner, and that owner serves it."""
    has_one_owner = group.owner is not None and not group.rivals
    return has_one_owner and not (faults(group) or objection(group) or doubt(group))


def faults(group: GroupSummary) -> list[Problem]:
    """Return the problems that the clients of the owner have now."""
    reported = group.problems
    return [problem for problem in reported if group.owner and stops_service(problem, group.owner, reported)]


def objection(group: GroupSummary) -> str:
    """Return why an owner without faults does not serve, as a clause that follows "r1 owns the group, but"; or ""."""
    if group.fails_through_owner:
        return f"the check {group.fails_through_owner[0]} fails through it"
    if group.is_suspended:
        return "first checks that no other member has taken over"
    if group.owner_is_outsider:
        return "is not a member"
    if lack := group.contradiction or first_shortfall(group):
        return lack
    if group.owner_lacks_objects is None:
        return UNKNOWN_FAILURE
    if group.owner_fails_check:
        return "it fails a health check"
    awaited = awaited_checks(group)
    return f"the check {awaited[0]} has no result yet" if awaited else ""


def awaited_checks(group: GroupSummary) -> list[str]:
    """Return the owner's own health checks that have no result yet."""
    return [name for name in group.own_checks if name in group.undecided]


def doubt(group: GroupSummary) -> str:
    """Return a clause like `objection` if a member gets no reply from the owner. Either of them may be at fault."""
    cause = next((problem for problem in group.problems if problem.state != UNKNOWN_SENDER), None)
    is_unanswered = cause is not None and cause.state == VerifiedReason.NO_ANSWER
    return f"{cause.member} gets no reply for {cause.name}" if cause and is_unanswered else ""


def shortfalls(group: GroupSummary) -> Iterator[Shortfall]:
    """Yield what the owner lacks, in the order in which it sets things up; nothing if it serves, or there is none."""
    owner = group.owning_member
    if owner is None:
        return
    active = {
        text.removesuffix(UNIT)
        for text in (group.resources if group.active_resources is None else group.active_resources)
    }
    active |= {text.rpartition("/")[0] for text in active}  # the spec may omit the interface of an address
    forbidden = [problem.name.removesuffix(UNIT) for problem in owner.problems if problem.state == NOT_ALLOWED]
    missing = [text for text in group.resources if text not in active and text not in forbidden]
    addresses = [text for text in missing if "/" in text]
    # A check may be named like a unit, but has no suffix.
    starting = [text for text in group.undecided if "." in text and text.removesuffix(UNIT) in group.resources]

    if in_use := [problem.name for problem in owner.problems if problem.state == AddressProblem.IN_USE]:
        yield Shortfall(ProblemKind.ADDRESS, f"another host uses {', '.join(in_use)}", is_failure=True)
    elif addresses:
        which = "all addresses" if group.is_from_heartbeats else ", ".join(addresses)
        yield Shortfall(ProblemKind.ADDRESS, f"it does not hold {which}")
    elif not group.resources and group.active_resources == ():  # the status of a paused cluster lists only what runs
        yield Shortfall(ProblemKind.ADDRESS, "it holds no address, and runs no host service")
    if group.uplinks == ():  # it is None if the group has no uplinks
        yield Shortfall(ProblemKind.GATEWAY, "it has no address on its uplink")

    rejected = ", ".join(problem.name for problem in owner.problems if problem.kind == ProblemKind.ROUTING)
    if rejected or group.owner_lacks_objects:
        yield Shortfall(ProblemKind.ROUTING, f"it cannot add the {rejected or 'routes or rules'}", is_failure=True)
    elif group.owner_lacks_objects is None and _standby_has_rejected_route(group):
        yield Shortfall(ProblemKind.ROUTING, UNKNOWN_FAILURE, is_failure=True)

    if failure := next(filter(_is_service_down, owner.problems), None):
        cause = failure.cause or failure.reason
        yield Shortfall(ProblemKind.SERVICE, f"a host service does not run ({cause})", is_failure=True)
    elif starting:
        yield Shortfall(ProblemKind.SERVICE, f"it is still starting {', '.join(starting)}")
    elif missing != addresses:
        runs_a_unit = any("/" not in text for text in group.active_resources or ())
        waits_for_peers = owner.state == State.OWNER and not (addresses or runs_a_unit or group.is_from_heartbeats)
        why = " until the other members have stopped theirs" if waits_for_peers else ""
        yield Shortfall(ProblemKind.SERVICE, f"its host services do not run{why}")
    if forbidden:
        yield Shortfall(ProblemKind.CONFIGURATION, f"it may not start {', '.join(forbidden)}", is_failure=True)


def first_shortfall(group: GroupSummary) -> str:
    """Return the clause of the first shortfall; "" if there is none."""
    return next((shortfall.clause for shortfall in shortfalls(group)), "")


def _is_service_down(problem: Problem) -> bool:
    """Return whether a problem says that a unit does not run now, and not that it failed in an earlier run."""
    is_remembered = problem.state == Serving.FAILED and problem.effect == FailoverEffect.IMPAIRS_SERVICE
    is_fault = problem.kind == ProblemKind.SERVICE and problem.endangers_failover
    return is_fault and not is_remembered and problem.state != NOT_ALLOWED


def _standby_has_rejected_route(group: GroupSummary) -> bool:
    """Return whether the queried standby cannot add a route or a rule. The owner then most likely cannot either."""
    own_problems = (problem for member in group.members if member.name == group.node for problem in member.problems)
    return any(problem.kind == ProblemKind.ROUTING for problem in own_problems)
