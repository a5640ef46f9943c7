"""The tables of `watch` for the status of VyosClusters: groups, members and conditions.

A member's counts come from its own last report. Its peers' reports decide whether it is alive (see `from_resource`).
"""

from __future__ import annotations

from collections.abc import Sequence

from rich.console import Group, RenderableType
from rich.text import Text

from vyos_api.escaping import printable
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.status.group_summary import Presence
from vyos_cluster.connect.target import ALL, Selection
from vyos_cluster.output.formats import abridged
from vyos_cluster.views import connection_sync, from_resource, member_votes
from vyos_cluster.views.daemon_table import owner_cell, table
from vyos_cluster.views.from_resource import ReportedGroup

LIFE = {
    Presence.HEARD: ("Alive", "green"),
    Presence.GONE: ("Gone", "red"),
    Presence.UNHEARD: ("No report", "red"),
    Presence.UNKNOWN: ("Unknown", "red"),
}


def render(clusters: Sequence[VyosCluster], errors: Sequence[str] = (), selection: Selection = ALL) -> RenderableType:
    """Return the tables and the conditions that need attention, for the selected groups. `errors` are shown first."""
    groups = table("Groups", "group", "owner", "epoch", "why", "since", "resources")
    members = table("Members", "cluster", "member", "is", "here", "peers", "links", "monitors")
    notes: list[Text] = []
    problems: list[Text] = []
    clusters = [c for c in clusters if any(selection.has(c.metadata.name, g.name) for g in c.spec.groups)]
    for cluster in clusters:
        views = [
            view
            for view in from_resource.views([cluster], None)
            if selection.has(cluster.metadata.name, view.spec.name)
        ]
        for view in views:
            groups.add_row(*_group(view))
            if view.spec.connection_sync:
                copies = connection_sync.line(view.group())
                notes.append(_plain(f"{cluster.metadata.name}/{view.spec.name}: connections: {copies}"))
        for name in dict.fromkeys(member for view in views for member in view.spec.members):
            members.add_row(*_member(views, name))
        reported = {name: votes for view in views for name, votes in view.votes.items()}
        notes += [Text(f"{cluster.metadata.name}: {line}") for line in member_votes.lines(reported)]
        for condition in from_resource.abnormal_conditions(cluster):
            text = f"{condition.type} is {condition.status}: {condition.reason}: {condition.message}"
            problems.append(Text(printable(f"{cluster.metadata.name}: {text}"), "red"))

    # A terminal that is too short shows only the top
    return Group(*(Text(error, "red") for error in errors), *problems, groups, members, *notes)


def _group(view: ReportedGroup) -> tuple[Text, ...]:
    record = view.record
    owner = view.owner
    epoch = str(record.epoch) if record else ""
    reason = ""
    since = ""
    if record is not None and record.owner == owner:  # otherwise, the record describes a previous owner
        reason = record.reason or ""
        since = record.since or ""
    cells = [epoch, reason, since, abridged(view.group().resources)]

    name = Text(f"{view.cluster.metadata.name}/{view.spec.name}")
    return name, owner_cell(view.group()), *map(_plain, cells)


def _member(views: Sequence[ReportedGroup], name: str) -> tuple[Text, ...]:
    groups = [view for view in views if name in view.spec.members]
    presence = groups[0].presence(name)
    entry = groups[0].entries.get(name)
    states = " ".join(
        f"{view.spec.name}:{view.state(name)}" for view in groups if presence is Presence.HEARD and view.state(name)
    )
    counts = [entry.peers or "", entry.interfaces or "", entry.monitors or ""] if entry else ["", "", ""]
    return (
        Text(groups[0].cluster.metadata.name),
        Text(name),
        Text(*LIFE[presence]),
        _plain(states),
        *map(_plain, counts),
    )


def _plain(text: object) -> Text:
    """Escape control characters, which could manipulate the terminal. The status contains texts from the nodes."""
    return Text(printable(str(text)))
