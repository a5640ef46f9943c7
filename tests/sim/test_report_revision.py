"""No field of a group's report becomes stale: `Node.revision` increases when the field changes.

`report_facts` says for each field how a change is noticed. One test fails if a field is missing there. The other one
compares the complete reports before and after each step of a simulated cluster.
"""

from __future__ import annotations

import dataclasses

import pytest

from sim.golden import STORIES
from vyos_agent.core import events
from vyos_agent.core.effects import Effect
from vyos_agent.core.node import Node
from vyos_agent.core.report import CoreGroupReport
from vyos_agent.core.report_facts import CHANGED_WITH_OTHERS, READ_ON_REQUEST, ReportFacts
from vyos_api.states import State

FIELDS = [field.name for field in dataclasses.fields(CoreGroupReport)]


def test_each_field_of_the_report_is_accounted_for() -> None:
    accounted = [*ReportFacts.__struct_fields__, *CHANGED_WITH_OTHERS, *READ_ON_REQUEST]
    assert sorted(accounted) == sorted(FIELDS), "say in report_facts.py how a change of the field is noticed"


def revised_fields(node: Node) -> dict[tuple[str, str], object]:
    """Return all that must stay the same within a revision, by group and field."""
    me = node.config.me
    values = {}
    for group in node.report().groups:
        peers = [member for member in group.candidates if member.name != me]
        fields = {name: getattr(group, name) for name in FIELDS if name not in READ_ON_REQUEST}
        # `ReportFacts` covers only a part of these fields.
        fields["overridden"] = group.overridden and group.owner == me
        fields["obstacles"] = group.obstacles[me]
        fields["unverified"] = group.unverified if group.obstacles[me] else None
        fields["profiles"] = set(group.profiles)
        fields["candidates"] = (
            {peer.name for peer in peers if peer.in_sync},
            {peer.name for peer in peers if peer.state == State.OWNER},
        )
        values |= {(group.name, name): value for name, value in fields.items()}
    return values


@pytest.mark.parametrize("story", STORIES)
def test_revision_increases_with_each_change(story: str, monkeypatch: pytest.MonkeyPatch) -> None:
    step = Node.step
    cached: dict[Node, dict[tuple[str, str], object]] = {}
    stale: set[str] = set()

    def checked_step(node: Node, event: events.Event, now: int) -> tuple[Effect, ...]:
        revision = node.revision
        effects = step(node, event, now)
        values = revised_fields(node)
        if node.revision != revision or node not in cached:
            cached[node] = values
        stale.update(field for (group, field), value in values.items() if cached[node].get((group, field)) != value)
        return effects

    monkeypatch.setattr(Node, "step", checked_step)
    STORIES[story]()
    assert cached
    assert not stale
