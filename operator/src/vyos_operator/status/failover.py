"""Whether each standby could carry the connections of its groups, for the condition FailoverReady. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from vyos_api.models.status import NodeStatus, Status
from vyos_api.node_config import Group, NodeConfig
from vyos_api.states_and_reasons import OWNING, UNFIT, DeviationKind, FailoverReason
from vyos_operator.status import deviations
from vyos_operator.status.health import Health

Problem = tuple[FailoverReason, str]
"""A reason, and a sentence with the cause and the fix."""


def problems(running: NodeConfig, health: Health, status: Status) -> list[Problem]:
    """Return why connections would be lost in a failover. Causes come before their effects."""
    reported = [d for d in health.deviations if d.kind == DeviationKind.CONNECTIONS]
    found = [(_reason(d.state), deviations.explain([d], None)[0]) for d in reported]
    explained = {(d.member, d.group) for d in reported if d.state in (*UNFIT, FailoverReason.NOT_RUNNING)}
    living = {entry.name: entry for entry in status.nodes if entry.name in health.living}
    for group in running.groups:
        if group.connection_sync is not None:
            found += _of_group(group, [living[name] for name in group.members if name in living], explained)
    return sorted(found, key=lambda problem: list(FailoverReason).index(problem[0]))


def _of_group(group: Group, living: list[NodeStatus], explained: set[tuple[str, str]]) -> Iterator[Problem]:
    """`living`: in order of preference. `explained`: the members and groups for which a deviation gives the reason."""
    owner = next((entry for entry in living if entry.state(group.name) in OWNING), None)
    standbys = [entry for entry in living if entry.state(group.name) not in OWNING]
    if not standbys:
        yield FailoverReason.NO_STANDBY, f"Group {group.name} has no living standby: see the Degraded condition."
    for entry in (entry for entry in standbys if not entry.in_sync(group.name)):
        if explained.isdisjoint({(entry.name, group.name), (entry.name, "")}):
            yield FailoverReason.NOT_IN_SYNC, f"{entry.name} does not have the connections of group {group.name} yet."
        preferred = owner is not None and living.index(entry) < living.index(owner)
        if group.auto_failback and preferred and entry.name not in group.maintenance:
            yield FailoverReason.NOT_IN_SYNC, f"The failback of group {group.name} waits until {entry.name} is in sync."


def _reason(state: str) -> FailoverReason:
    return next((reason for reason in FailoverReason if reason == state), FailoverReason.OTHER)
