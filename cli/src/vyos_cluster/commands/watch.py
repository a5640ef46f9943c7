"""`vyos-cluster watch`: the state of the local daemon, or of Kubernetes, as it changes.

On a terminal, one table is updated in place. In a pipe, or if TERM is "dumb", each change is printed, without colors.
"""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer
from msgspec.structs import replace
from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.text import Text

from vyos_agent import control_client
from vyos_api.control_protocol import StatusAnswer, StatusRequest
from vyos_api.states_and_reasons import Liveness
from vyos_cluster.connect.daemon import refusals
from vyos_cluster.connect.kubectl import Kubectl, KubectlError
from vyos_cluster.connect.options import selects_target
from vyos_cluster.connect.target import Target, select
from vyos_cluster.output.formats import table
from vyos_cluster.views import connection_sync, from_daemon, live_table, member_votes

INTERVAL_S, API_INTERVAL_S = 0.2, 1.0
"""Minimum intervals between two queries, of a daemon and of Kubernetes. The latter lists all VyosClusters each time."""
POLL_MS = 1000
"""How long the daemon may delay its answer while nothing changes. This is the interval between queries of an idle
cluster."""
ANSWER_S = 5.0
"""Time limit for an answer of the daemon, including POLL_MS. If the daemon hangs, its last answer is out of date."""
PIPE_WIDTH = 100_000
"""A pipe has no width. Rich assumes 80 columns, and would wrap long rows."""
PASSED = {True: ("Passes", "green"), False: ("Fails", "red"), None: ("Undecided", "")}
REACHED = {True: ("Reachable", "green"), False: ("Unreachable", "red"), None: ("Undecided", "")}


def picture(answer: StatusAnswer) -> RenderableType:
    """Return the deviations, and tables of groups, peers, links, monitors and health checks, from a daemon's answer."""
    groups = table(f"Groups, seen by {answer.node}", "group", "owner", "epoch", "why", "here", "holds", "best first")
    peers = table("Peers", "cluster", "peer", "state", "heard over")
    links, monitors = table("Links", "cluster", "link", "state"), table("Monitors", "group", "monitor", "state")
    checks = table("Health checks", "group", "check", "state")
    for cluster in answer.clusters:
        for link, up in cluster.interfaces.items():
            links.add_row(Text(cluster.cluster), Text(link), Text("Up", "green") if up else Text("Down", "red"))
        for group in cluster.groups:
            name = Text(f"{cluster.cluster}/{group.name}")
            owner = Text(group.owner, "green") if group.owner else Text("nobody", "red")
            holds = " ".join(group.addresses + group.services)
            ranked = " ".join(c.name for c in group.candidates if c.candidate)
            cells = [str(group.epoch or ""), group.reason or "", group.state, holds, ranked]
            groups.add_row(name, owner, *map(Text, cells))
            for monitor, reached in group.monitors.items():
                monitors.add_row(name, Text(monitor), Text(*REACHED[reached]))
            for check, result in group.checks.items():
                checks.add_row(name, Text(check), Text(*PASSED[result.passes]))
        for peer in cluster.peers:
            state = Text(peer.state, "green" if peer.state == Liveness.ALIVE else "red")
            peers.add_row(Text(cluster.cluster), Text(peer.name), state, Text(" ".join(peer.links)))
    wrong = [Text(f"{c.cluster}: {d.kind} {d.text}: {d.state}", "red") for c in answer.clusters for d in c.deviations]
    votes = [
        Text(f"{c.cluster}: {line}")
        for c in answer.clusters
        for line in member_votes.lines(member_votes.of_daemon(answer.node, c))
    ]
    lines = ((group, connection_sync.line(group)) for group in from_daemon.groups(answer))
    copies = [Text(f"{group.cluster}/{group.name}: connections: {line}") for group, line in lines if line]
    # deviations are first, because a terminal that is too short shows only the top
    return Group(
        *wrong, groups, peers, *(found for found in (links, monitors, checks) if found.row_count), *copies, *votes
    )


@selects_target
def command(
    target: Target = None,
    *,
    where: Path | Kubectl,
    once: Annotated[bool, typer.Option("--once", help="Show the current state, and exit.")] = False,
) -> None:
    """Show groups, owners, peers, links, monitors and problems live. Ctrl-C ends it.

    The state is that of this router, or over Kubernetes the status of every VyosCluster. If the daemon or Kubernetes
    does not answer, the command waits for it. Exit codes: 0 after Ctrl-C or with --once, 1 if with --once the daemon or
    Kubernetes cannot be queried, 2 for wrong usage.
    """
    console = Console()
    if not console.is_terminal:
        console.width = PIPE_WIDTH
    with refusals("watch"), contextlib.ExitStack() as stack:
        query: Callable[[], RenderableType]
        if isinstance(where, Path):
            session = stack.enter_context(contextlib.closing(control_client.Session(where, ANSWER_S)))
            query = _Router(session, target).query
        else:
            query = functools.partial(_of_kubernetes, where, target)
        if once:
            console.print(query())
            return
        with contextlib.suppress(KeyboardInterrupt):
            _follow(console, query, INTERVAL_S if isinstance(where, Path) else API_INTERVAL_S)


def _of_kubernetes(kubectl: Kubectl, target: str | None) -> RenderableType:
    clusters, errors = kubectl.clusters()
    selection = select(target, [(c.metadata.name, g.name) for c in clusters for g in c.spec.groups], None, errors)
    return live_table.picture(clusters, errors if target is None else (), selection)


def _follow(console: Console, query: Callable[[], RenderableType], interval_s: float) -> None:
    if console.is_terminal and not console.is_dumb_terminal:
        with Live(console=console, auto_refresh=False) as live:
            while True:
                live.update(_query_or_wait(query), refresh=True)
                time.sleep(interval_s)
    before = ""
    while True:
        with console.capture() as capture:
            console.print(_query_or_wait(query))
        if capture.get() != before:
            before = capture.get()
            typer.echo(before)
        time.sleep(interval_s)


def _query_or_wait(query: Callable[[], RenderableType]) -> RenderableType:
    try:
        return query()
    except control_client.ControlError as error:
        return Text(f"waiting for the daemon: {error}", "red")
    except KubectlError as error:
        return Text(f"waiting for Kubernetes: {error}", "red")


class _Router:
    """The daemon of this router, queried over one connection, and only once per POLL_MS while nothing changes."""

    def __init__(self, session: control_client.Session, target: str | None) -> None:
        self._target = target
        self._session = session
        self._revision: int | None = None

    def query(self) -> RenderableType:
        """Return the current state. Except for the first call, wait until the report changes or POLL_MS have passed."""
        after, self._revision = self._revision, None
        answer = self._session.ask(StatusRequest(after, POLL_MS), StatusAnswer)
        self._revision = answer.revision
        if not answer.clusters:  # the daemon may have just started
            return picture(answer)
        selection = select(self._target, [(c.cluster, g.name) for c in answer.clusters for g in c.groups], answer.node)
        narrowed = (
            replace(c, groups=tuple(g for g in c.groups if selection.has(c.cluster, g.name))) for c in answer.clusters
        )
        return picture(replace(answer, clusters=tuple(c for c in narrowed if c.groups or self._target is None)))
