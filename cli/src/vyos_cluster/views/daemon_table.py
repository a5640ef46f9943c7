"""The tables of `watch` for the status of one daemon: groups, peers, links, monitors and health checks."""

from __future__ import annotations

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from vyos_api import limits
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_api.escaping import printable
from vyos_api.states import Liveness
from vyos_api.status import from_daemon, serving
from vyos_api.status.group_summary import GroupSummary, check_title
from vyos_cluster.output.formats import abridged
from vyos_cluster.views import connection_sync, member_votes

PASSED = {True: ("Passes", "green"), False: ("Fails", "red"), None: ("Undecided", "")}
REACHED = {True: ("Reachable", "green"), False: ("Unreachable", "red"), None: ("Undecided", "")}


def table(title: str, *columns: str) -> Table:
    """Return an empty table."""
    empty = Table(*columns, title=title, title_justify="left", box=None, pad_edge=False)
    for column in empty.columns:
        column.overflow = "fold"  # wrap long names on a narrow terminal instead of cutting them
    return empty


def owner_cell(group: GroupSummary) -> Text:
    """Return the name of a group's owner, which is green only if it serves the group."""
    if group.owner is None:
        return Text("unknown" if group.owner_is_unknown else "nobody", "red")
    if group.rivals:
        return Text(printable(f"split brain: {' and '.join(group.rivals)}"), "red")
    if serving.serves(group):
        return Text(printable(group.owner), "green")
    why = serving.objection(group) or serving.doubt(group) or f"has a fault ({serving.faults(group)[0].reason})"
    return Text(printable(f"{group.owner}, but {why}"), "red")


def render(status: StatusAnswer) -> RenderableType:
    """Return the problems, and the tables."""
    groups = table(f"Groups, seen by {status.node}", "group", "owner", "epoch", "why", "here", "holds", "best first")
    peers = table("Peers", "cluster", "peer", "state", "heard over")
    links = table("Links", "cluster", "link", "state")
    monitors = table("Monitors", "group", "monitor", "state")
    checks = table("Health checks", "group", "check", "state")

    for cluster in status.clusters:
        # With many interfaces, as on a VLAN trunk, those that are up share one row.
        is_trunk = len(cluster.interfaces) > limits.INTERFACES
        if is_trunk:
            up_links = [link for link, up in cluster.interfaces.items() if up]
            count = Text(f"{len(up_links)} of {len(cluster.interfaces)}")
            links.add_row(Text(cluster.cluster), count, Text("Up", "green"))
        for link, up in cluster.interfaces.items():
            if up and is_trunk:
                continue
            links.add_row(Text(cluster.cluster), Text(link), Text("Up", "green") if up else Text("Down", "red"))

        for group in cluster.groups:
            name = Text(f"{cluster.cluster}/{group.name}")
            summary = from_daemon.summary(status.node, cluster, group)
            holds = abridged(group.addresses + group.services)
            ranked = " ".join(c.name for c in group.candidates if c.candidate)
            cells = [str(group.epoch or ""), group.reason or "", group.state, holds, ranked]
            groups.add_row(name, owner_cell(summary), *map(Text, cells))
            for monitor, reached in group.monitors.items():
                monitors.add_row(name, Text(monitor), Text(*REACHED[reached]))
            for check, result in summary.checks.items():
                checks.add_row(name, Text(check_title(check)), Text(*PASSED[result.passes]))

        for peer in cluster.peers:
            state = Text(peer.state, "green" if peer.state == Liveness.ALIVE else "red")
            peers.add_row(Text(cluster.cluster), Text(peer.name), state, Text(" ".join(peer.links)))

    problems = [
        Text(printable(from_daemon.line(cluster.cluster, problem)), "red" if problem.endangers_failover else "yellow")
        for cluster in status.clusters
        for problem in from_daemon.stated_problems(status, cluster)
    ]
    stopped = from_daemon.stopped_clusters(status)
    rejected = (rejection for rejection in status.refused if rejection.cluster not in stopped)
    rejections = [*stopped.values(), *(printable(from_daemon.rejection_line(rejection)) for rejection in rejected)]
    votes = [
        Text(f"{c.cluster}: {line}")
        for c in status.clusters
        for line in member_votes.lines(from_daemon.votes(status.node, c))
    ]
    lines = ((group, connection_sync.line(group)) for group in from_daemon.groups(status))
    copies = [Text(f"{group.cluster}/{group.name}: connections: {line}") for group, line in lines if line]
    # problems are first, because a terminal that is too short shows only the top
    return Group(
        *(Text(sentence, "red") for sentence in rejections),
        *problems,
        groups,
        peers,
        *(optional for optional in (links, monitors, checks) if optional.row_count),
        *copies,
        *votes,
    )
