"""Turns problems into the sentences of conditions, and into the reasons of Degraded and of Events. Pure.

A problem is something wrong that an agent or the operator has observed. It arrives with its own reason and message, so
this module only decides where it is shown, and adds its groups and its field in the spec.
"""

from __future__ import annotations

from collections.abc import Iterable

from vyos_api.condition_reasons import DegradedReason, FailoverReason, ProgrammedReason
from vyos_api.models.v1alpha1 import Spec
from vyos_api.problem_kinds import CONNECTIONS_LOST, FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster.spec import spec_fields
from vyos_operator.controllers.cluster.status import wording

SYNC_NOT_RUNNING = "SyncNotRunning"
_OF_DEGRADED = frozenset(DegradedReason) - {DegradedReason.NOT_RUNNING, DegradedReason.HEALTHY}
_OF_OTHER_CONDITIONS = frozenset({*FailoverReason, *ProgrammedReason, CONNECTIONS_LOST})
_WITH_EVENT = (
    DegradedReason.NO_HEARTBEAT_LINK,
    DegradedReason.NO_QUORUM,
    DegradedReason.ADDRESS_OCCUPIED,
    DegradedReason.ROUTING_FAILED,
    CONNECTIONS_LOST,
)


def observed(reason: str, message: str, effect: FailoverEffect = FailoverEffect.NONE) -> Problem:
    """Return a problem of the whole cluster that the operator has observed."""
    return Problem(ProblemKind.KUBERNETES, "", reason, message=message.removesuffix("."), effect=effect, reason=reason)


def explain(problems: Iterable[Problem], spec: Spec | None) -> list[str]:
    """Return one sentence for each message, with its groups and its field. `spec` is None if it is invalid."""
    by_message: dict[str, list[Problem]] = {}
    for problem in problems:
        by_message.setdefault(problem.message, []).append(problem)
    sentences = []
    for message, same in by_message.items():
        groups = wording.names(dict.fromkeys(problem.group for problem in same if problem.group))
        field = spec_fields.of_problem(spec, same[0]) if spec is not None else ""
        sentence = f"Group {groups}: {message}" if groups else message
        sentences.append(f"{sentence} ({field})." if field else f"{sentence}.")
    return sentences


def degraded_reason(problem: Problem) -> DegradedReason | None:
    """Return the reason under which Degraded lists a problem; None if that is left to another condition."""
    if problem.reason in _OF_DEGRADED:
        return DegradedReason(problem.reason)
    return None if problem.reason in _OF_OTHER_CONDITIONS else DegradedReason.OTHER


def event_reason(problem: Problem) -> str | None:
    """Return the reason of the Event for a problem; None if only a condition reports it."""
    if problem.reason == FailoverReason.NOT_RUNNING:
        return SYNC_NOT_RUNNING
    return problem.reason if problem.kind == ProblemKind.GATEWAY or problem.reason in _WITH_EVENT else None
