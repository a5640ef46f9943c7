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
from rich.console import Console, RenderableType
from rich.live import Live
from rich.text import Text

from vyos_agent import control_client
from vyos_api.agent.control_protocol import StatusAnswer, StatusRequest
from vyos_cluster.connect.kubectl import Kubectl, KubectlError
from vyos_cluster.connect.options import advice_if_stopped, notice_if_slow, selects_target
from vyos_cluster.connect.target import Target, select_in_resources, select_on_daemon
from vyos_cluster.output.exits import exit_on_error
from vyos_cluster.views import daemon_table, resource_table

INTERVAL_S = 0.2
"""The minimum interval between queries to a daemon."""
API_INTERVAL_S = 1.0
"""The minimum interval between queries to Kubernetes. Each of them lists all VyosClusters."""
POLL_MS = 1000
"""How long the daemon may delay its reply while nothing changes. This is the interval between queries of an idle
cluster."""
REPLY_TIMEOUT_S = 5.0
"""The timeout for a reply of the daemon, including POLL_MS. After it, `watch` stops showing the stale state."""
PIPE_WIDTH = 100_000
"""The line width for output to a pipe. Rich would otherwise assume 80 columns, and wrap long rows."""


@selects_target
def command(
    target: Target = None,
    *,
    where: Path | Kubectl,
    once: Annotated[bool, typer.Option("--once", help="Show the current state, and exit.")] = False,
) -> None:
    """Show groups, owners, peers, links, monitors and problems live. Ctrl-C ends it.

    The state is that of this router, or over Kubernetes the status of every VyosCluster. If the daemon or Kubernetes
    is unreachable, the command waits for it. Exit codes: 0 after Ctrl-C or with --once, 1 if with --once the daemon or
    Kubernetes cannot be queried, 2 for wrong usage.
    """
    console = Console()
    if not console.is_terminal:
        console.width = PIPE_WIDTH
    with exit_on_error("watch"), contextlib.ExitStack() as stack:
        query: Callable[[], RenderableType]
        if isinstance(where, Path):
            stack.enter_context(advice_if_stopped(where))
            session = stack.enter_context(contextlib.closing(control_client.Session(where, REPLY_TIMEOUT_S)))
            query = _Router(where, session, target).query
        else:
            query = functools.partial(_of_kubernetes, where, target)
        if once:
            console.print(query())
            return
        with contextlib.suppress(KeyboardInterrupt):
            _follow(console, query, INTERVAL_S if isinstance(where, Path) else API_INTERVAL_S)


def _of_kubernetes(kubectl: Kubectl, target: str | None) -> RenderableType:
    clusters, errors = kubectl.clusters()
    selection = select_in_resources(target, clusters, errors)
    return resource_table.render(clusters, errors if target is None else (), selection)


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
    """Queries this router's daemon over one connection. While nothing changes, it sends one query per POLL_MS."""

    def __init__(self, socket: Path, session: control_client.Session, target: str | None) -> None:
        self._socket = socket
        self._target = target
        self._session = session
        self._revision: int | None = None

    def query(self) -> RenderableType:
        """Return the current state. Except for the first call, wait until the report changes or POLL_MS have passed."""
        after = self._revision
        self._revision = None  # if this query fails, the next one does not wait for a change
        with notice_if_slow(self._socket):
            status = self._session.ask(StatusRequest(after, POLL_MS), StatusAnswer)
        self._revision = status.revision
        if not status.clusters:  # the daemon may have just started
            return daemon_table.render(status)

        selection = select_on_daemon(self._target, status)
        clusters = []
        for cluster in status.clusters:
            groups = tuple(group for group in cluster.groups if selection.has(cluster.cluster, group.name))
            if groups or self._target is None:
                clusters.append(replace(cluster, groups=groups))
        rejections = tuple(rejection for rejection in status.refused if selection.has(rejection.cluster))
        return daemon_table.render(replace(status, clusters=tuple(clusters), refused=rejections))
