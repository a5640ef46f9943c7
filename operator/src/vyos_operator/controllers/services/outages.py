"""Times the outages of Services with externalTrafficPolicy Local, so that each lasting one gets one Event.

In a deploy that works, the owner also lacks a ready pod until the group has followed the new one. So an outage counts
only after it has lasted longer than such a move. No API access.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import NamedTuple

from vyos_api import service_checks
from vyos_api.status import interruptions
from vyos_api.status.group_summary import GroupSummary
from vyos_operator.controllers.cluster.plan import Assessment

DELAY = datetime.timedelta(seconds=20)
"""How long an outage must last, plus two keepalive intervals. A move to a pod takes 5 s plus those intervals."""
REPEAT = datetime.timedelta(hours=1)
"""Events expire after this time."""


class ServiceOutage(NamedTuple):
    """A time in which the owner of a group cannot serve a Service."""

    group: str
    due: datetime.datetime
    """When it has lasted long enough for an Event, by the operator's clock."""
    origin: str
    """What the status said when the outage began. It is part of the Event's name, so a new leader does not repeat the
    Event, unless the group has moved since then, or the outage has lasted longer than REPEAT."""

    def occasion(self, now: datetime.datetime) -> str:
        """Return what identifies its Event. That changes when the Event expires."""
        return f"{self.origin} {(now - self.due) // REPEAT}"


Outages = dict[str, ServiceOutage]
"""The outages of one cluster, by the NAMESPACE/NAME of their Service."""


def update(before: Outages, assessment: Assessment) -> Outages:
    """Return the present outages of a cluster. Those that continue stay the same, even if the group has moved."""
    if assessment.health is None or assessment.running is None:
        return {}
    now = assessment.world.now
    due = now + DELAY + datetime.timedelta(milliseconds=2 * assessment.running.keepalive_ms)
    outages: Outages = {}
    for group in assessment.health.groups.values():
        if group.owning_member is None:  # nothing shows that an announced outage has ended
            outages |= {path: old for path, old in before.items() if old.group == group.name and old.due <= now}
        for path in interruptions.down(group):
            outages[path] = before.get(path) or ServiceOutage(
                group.name, due, " ".join(_origin(path, group, assessment))
            )
    return outages


def _origin(path: str, group: GroupSummary, assessment: Assessment) -> Iterator[str]:
    """Yield the group's epoch, and since when its owner reports the failed check of a Service."""
    yield from (str(record.epoch) for record in assessment.status.groups if record.name == group.name)
    for entry in assessment.status.nodes:
        if entry.name == group.owner:
            yield from (
                str(problem.since) for problem in entry.problems or () if problem.name == service_checks.name(path)
            )
