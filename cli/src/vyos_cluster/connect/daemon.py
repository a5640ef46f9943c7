"""Queries to a heartbeat daemon: common options and arguments, requests, and errors."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, TypeVar

import typer

from vyos_agent import control_client
from vyos_api.control_protocol import Answer, Request
from vyos_cluster.connect.agent_pod import AgentPod
from vyos_cluster.output.diagnostics import CommandError, Refused

A = TypeVar("A", bound=Answer)

OptionalSocket = Annotated[
    Path | None,
    typer.Option("--socket", envvar="VYOS_CLUSTER_SOCKET", help="Control socket of the heartbeat daemon."),
]
Target = Annotated[
    str | None,
    typer.Argument(metavar="GROUP", help="A group, or CLUSTER/GROUP. The default is all groups."),
]


def split(target: str | None) -> tuple[str | None, str | None]:
    """Split CLUSTER/GROUP or GROUP into cluster and group. None means any. An empty name is an error."""
    if target is None:
        return None, None
    cluster, slash, group = target.rpartition("/")
    if not group or (slash and not cluster):
        raise typer.BadParameter(f"{target!r} is neither GROUP nor CLUSTER/GROUP")
    return cluster or None, group


def ask(where: Path | AgentPod, request: Request, kind: type[A]) -> A:
    """Send a request to the daemon of this router or to an agent, and return its answer of this type.

    Raises ControlError, which includes refusals by the daemon, and KubectlError.
    """
    if isinstance(where, AgentPod):
        return where.ask(request, kind)
    with contextlib.closing(control_client.Session(where)) as session:
        return session.ask(request, kind)


@contextlib.contextmanager
def refusals(command: str) -> Iterator[None]:
    """If the daemon, Kubernetes or the input prevents a command, print the reason to stderr and exit with 1."""
    try:
        yield
    except (control_client.ControlError, CommandError, Refused) as error:
        lines = error.lines() if isinstance(error, Refused) else [f"vyos-cluster {command}: {error}"]
        typer.echo("\n".join(lines), err=True)
        raise typer.Exit(1) from None
