"""Queries to a heartbeat daemon: the option for its socket, and errors."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from vyos_agent import control_client
from vyos_cluster.output.diagnostics import CommandError, Refused

OptionalSocket = Annotated[
    Path | None,
    typer.Option("--socket", envvar="VYOS_CLUSTER_SOCKET", help="Control socket of the heartbeat daemon."),
]


@contextlib.contextmanager
def refusals(command: str) -> Iterator[None]:
    """If the daemon, Kubernetes or the input prevents a command, print the reason to stderr and exit with 1."""
    try:
        yield
    except (control_client.ControlError, CommandError, Refused) as error:
        lines = error.lines() if isinstance(error, Refused) else [f"vyos-cluster {command}: {error}"]
        typer.echo("\n".join(lines), err=True)
        raise typer.Exit(1) from None
