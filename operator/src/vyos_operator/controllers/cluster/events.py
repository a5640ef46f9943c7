"""A cluster's Events: an accepted or rejected spec, a pause, the witness, new owners, and problems. Pure.

Each plan has all recent Events. An Event's name is derived from what happened, so no Event is created twice.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator

from vyos_api.agent.node_config import NodeConfig
from vyos_api.condition_reasons import AcceptedReason, ConditionType, ProgrammedReason
from vyos_api.keys import secret_strength
from vyos_api.models.status import GroupRecord, Status
from vyos_api.problem_kinds import CONNECTIONS_LOST, ProblemKind
from vyos_api.runtime.times import milliseconds, timestamp
from vyos_api.states import EventAction, Reason
from vyos_api.status.reports import problems_of
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.controllers.cluster.spec.validation import ValidationResult
from vyos_operator.controllers.cluster.status import conditions, problems
from vyos_operator.kube.resources import Body

EVENT_AGE_MAX_S = 600
"""The maximum age of a change that is reported in an Event, so that a restarted operator does not repeat old ones."""
ACTIONS: dict[str, str] = {
    Reason.FIRST_CLAIM: EventAction.FIRST_CLAIM,
    Reason.PEER_DEAD: EventAction.TAKEOVER,
    Reason.FAST_TAKEOVER: EventAction.TAKEOVER,
    Reason.PEER_LEFT: EventAction.TAKEOVER,
    Reason.PEER_RELEASED: EventAction.TAKEOVER,
    Reason.HANDOVER_REQUESTED: EventAction.HANDOVER,
    Reason.PORT_FAILED: EventAction.HANDOVER,
    Reason.MONITORS_LOST: EventAction.HANDOVER,
    Reason.CHECK_FAILED: EventAction.HANDOVER,
    Reason.MAINTENANCE: EventAction.HANDOVER,
    Reason.CORDONED: EventAction.HANDOVER,
    Reason.SERVICE_FAILED: EventAction.HANDOVER,
    Reason.FAILBACK: EventAction.FAILBACK,
    Reason.SETTLED: EventAction.SETTLEMENT,
}
"""The `action` field of the Event for each reason of an owner change."""
WEAK_SECRET = "WeakSecret"  # noqa: S105 (a reason, no password)
SERVICE_TAKEN_OVER = "ServiceTakenOver"
MEMBER_RETURNED = "MemberReturned"
SAME_OWNER_REASONS = (Reason.ADOPTED, Reason.EPOCH_RAISED)
"""Reasons for a new epoch without a new owner, for which there is no Event."""


def of_cluster(
    world: World, validated: ValidationResult, fields: Body, running: NodeConfig | None, status: Status
) -> tuple[Body, ...]:
    """Return the Events to send.

    `fields` is the operator's part of the new status. `status` is the current status. `running` is the configuration
    that the agents run.
    """
    return (
        *_acceptance_events(world, validated, status),
        *_secret_events(world, validated),
        *_pause_events(world, fields, status),
        *_witness_events(world),
        *_false_takeover_events(world, status),
        *_taken_over_events(world, status),
        *(_ownership_events(world, running, status) if running else ()),
        *(_problem_events(world, running, status) if running else ()),
    )


def of_returns(world: World, members: Iterable[str]) -> Iterator[Body]:
    """Yield an Event for each of these members, which were down."""
    for member in sorted(members):
        identity = ("returned", member, timestamp(world.now))
        note = f"{member} has returned: it reports, and its heartbeats arrive."
        yield world.event(*identity, reason=MEMBER_RETURNED, note=note, warning=False)


def _acceptance_events(world: World, validated: ValidationResult, status: Status) -> tuple[Body, ...]:
    """Return an Event if the Accepted condition changes."""
    generation = world.cluster["metadata"].get("generation", 0)
    result = conditions.accepted(generation, validated)
    before = next((condition for condition in status.conditions if condition.type == ConditionType.ACCEPTED), None)
    current = (result.status, result.reason, result.message)
    if before is not None and (before.status, before.reason, before.message) == current:
        return ()
    previous = before.model_dump_json() if before is not None else ""  # so that a recurring result gets a new Event
    identity = ("verdict", *current, previous)
    warning = result.reason != AcceptedReason.ACCEPTED
    note = result.message if not warning else f"generation {generation}: {result.message}"
    return (world.event(*identity, reason=result.reason, note=note, warning=warning),)


def _secret_events(world: World, validated: ValidationResult) -> Iterator[Body]:
    """Yield a warning about a weak secret. It is repeated each hour, because the API server keeps Events that long."""
    if validated.applied and (text := secret_strength.warning(validated.secret)):
        identity = ("secret", f"{world.now:%F %H}")
        note = f"spec.preSharedSecret: {text}."
        yield world.event(*identity, reason=WEAK_SECRET, note=note, warning=True)


def _pause_events(world: World, fields: Body, status: Status) -> Iterator[Body]:
    """Yield an Event for each generation that is not applied because of `spec.paused`."""
    before = {(condition.reason, condition.observed_generation) for condition in status.conditions}
    for condition in fields["conditions"]:
        reason = condition["reason"]
        note = condition["message"]
        is_paused = condition["type"] == ConditionType.PROGRAMMED and reason == ProgrammedReason.PAUSED
        if is_paused and (reason, condition["observedGeneration"]) not in before:
            identity = ("paused", str(condition["observedGeneration"]))
            yield world.event(*identity, reason=reason, note=note, warning=False)


def _witness_events(world: World) -> Iterator[Body]:
    """Yield an Event for each recent change of the witness's vote."""
    for member, reason, note, warning, version, seen in world.witness_changes:
        if (world.now - seen).total_seconds() < EVENT_AGE_MAX_S:
            identity = ("witness", member, version)
            yield world.event(*identity, reason=reason, note=note, warning=warning)


def _false_takeover_events(world: World, status: Status) -> Iterator[Body]:
    """Yield an Event for the last false takeover of each member, identified by its time."""
    for entry in status.nodes:
        fast = entry.fast_takeover
        reason = Reason.FALSE_TAKEOVER
        if fast is not None and fast.last_false_takeover and _is_recent(world, fast.last_false_takeover):
            identity = ("false takeover", entry.name, fast.last_false_takeover)
            note = (
                f"{entry.name} declared the owner dead, but it was only silent for {fast.silence_milliseconds} ms. "
                "The fast takeover backs off. If this recurs, raise spec.fastTakeover.timeout."
            )
            yield world.event(*identity, reason=reason, note=note, warning=True)


def _taken_over_events(world: World, status: Status) -> Iterator[Body]:
    """Yield a warning for each member that has recently begun to manage units that were enabled and running."""
    for entry in status.nodes:
        taken = entry.taken_over
        if taken is not None and _is_recent(world, taken.since):
            identity = ("taken over", entry.name, taken.services, taken.since)
            note = (
                f"{entry.name} had {taken.services} enabled and running. A host service runs only on the owner, until "
                "no cluster lists it. Delete this cluster before you uninstall the agents, or it stays stopped."
            )
            yield world.event(*identity, reason=SERVICE_TAKEN_OVER, note=note, warning=True)


def _ownership_events(world: World, running: NodeConfig, status: Status) -> Iterator[Body]:
    """Yield an Event for each new owner, identified by its epoch."""
    groups = {group.name for group in running.groups}
    for group in status.groups:
        if group.name not in groups or not _is_recent(world, group.since):
            continue
        if not group.reason or group.reason in SAME_OWNER_REASONS:
            continue
        identity = ("owner", group.name, group.owner, str(group.epoch))
        yield world.event(
            *identity,
            action=ACTIONS.get(group.reason, group.reason),
            reason=group.reason,
            note=f"{_describe_move(world, group, status)} (epoch {group.epoch}).",
            warning=group.reason in (Reason.PEER_DEAD, Reason.FAST_TAKEOVER),
        )
        if group.connections_lost:
            identity = ("connections", group.name, group.owner, str(group.epoch))
            note = f"{group.owner} was not in sync when it took over group {group.name}, so connections may be lost."
            yield world.event(*identity, reason=CONNECTIONS_LOST, note=note, warning=True)


def _problem_events(world: World, running: NodeConfig, status: Status) -> Iterator[Body]:
    """Yield a warning for each recent problem that is serious enough for an Event."""
    for entry in status.nodes:
        for stated, problem in zip(entry.problems or (), problems_of(entry), strict=True):
            reason = problems.event_reason(problem)
            if reason and entry.name in running.members and _is_recent(world, stated.since):
                identity = ("problem", entry.name, problem.group, problem.name, problem.message, stated.since or "")
                (note,) = problems.explain([problem], world.rendered().spec)
                yield world.event(*identity, reason=reason, note=note, warning=True)


def _describe_move(world: World, group: GroupRecord, status: Status) -> str:
    """Return a sentence that says why a group has its owner. It begins with the cause."""
    owner = group.owner
    name = f"group {group.name}"
    previous = world.previous_owners.get(group.name)
    other = previous if previous and previous != owner else ""
    who = other or "the previous owner"
    subject = other or "The previous owner"
    took = f"{owner} took over {name}"
    failure = _describe_failed_check(world, group.name, other, status)
    first_claim = f"Group {group.name} had no owner, so {owner} claimed it"
    if other:
        # If the owner had the group before another member was recorded, its claim keeps the original reason
        # ([EPOCH-5]).
        first_claim = f"{owner} owned {name} before {other} was recorded as its owner, and keeps it"

    causes: dict[str, str] = {
        Reason.FIRST_CLAIM: first_claim,
        Reason.PEER_DEAD: f"{subject} sent no heartbeats for the dead interval, so {took}",
        Reason.FAST_TAKEOVER: f"{subject} replied to no echo request for fastTakeover.timeout, so {took}",
        Reason.PEER_LEFT: f"{subject} left the cluster, so {took}",
        Reason.PEER_RELEASED: f"{subject} released {name}, so {owner} took it over",
        Reason.HANDOVER_REQUESTED: f"A user requested the handover, so {took} from {who}",
        Reason.PORT_FAILED: f"A port of {who} does not reach its neighbors, so {owner} took over {name}",
        Reason.MONITORS_LOST: f"{owner} reaches more monitors than {who}, so it took over {name}",
        Reason.CHECK_FAILED: f"{failure}, so {took}",
        Reason.MAINTENANCE: f"{subject} is in maintenance, so {took}",
        Reason.CORDONED: f"{subject} is cordoned, so {took}",
        Reason.SERVICE_FAILED: f"A host service failed on {who}, so {took}",
        Reason.FAILBACK: f"{owner} is preferred to {who} and is available again, so it took back {name}",
        Reason.SETTLED: f"{owner} and {who} both owned {name}, so {who} released it and {owner} keeps it",
    }
    return causes.get(group.reason or "", f"{owner} owns {name}")


def _describe_failed_check(world: World, group: str, previous_owner: str, status: Status) -> str:
    """Return which of its three causes a move with the reason CheckFailed had. `previous_owner` is "" if unknown."""
    entries = (entry for entry in status.nodes if entry.name == previous_owner)
    reported = (problem for entry in entries for problem in entry.problems or ())
    rejected = (problem.name for problem in reported if problem.kind == ProblemKind.ROUTING and problem.group == group)
    if failed_object := next(rejected, None):
        return f"{previous_owner} cannot add the {failed_object}"
    if previous_owner and group in world.favored and previous_owner not in world.favored[group]:
        return f"The Node {previous_owner} is not Ready"
    return f"A health check failed on {previous_owner or 'the previous owner'}"


def _is_recent(world: World, since: str | None) -> bool:
    since_ms = milliseconds(since)
    return since_ms / 1000 > (world.now - datetime.timedelta(seconds=EVENT_AGE_MAX_S)).timestamp()
