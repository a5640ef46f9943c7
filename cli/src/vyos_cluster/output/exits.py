"""How commands end if something is wrong: the message on stderr, and the exit code."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence

import typer

from vyos_agent import control_client
from vyos_cluster.output.diagnostics import CommandError

OWNERLESS = 3
"""The exit code if the command succeeded, but a listed group has no owner."""


@contextlib.contextmanager
def exit_on_error(command: str) -> Iterator[None]:
    """If the daemon, Kubernetes or the input prevents a command, print the reason to stderr and exit with 1."""
    try:
        yield
    except (control_client.ControlError, CommandError) as error:
        typer.echo(f"vyos-cluster {command}: {error}", err=True)
        raise typer.Exit(1) from None


def exit_if_unhealthy(command: str, errors: Sequence[str], owners: Iterable[str | None]) -> None:
    """Print the errors and exit with 1 if there are any, or exit with OWNERLESS if a group has no owner."""
    with exit_on_error(command):
        if errors:
            raise CommandError("; ".join(errors))
    if None in owners:
        raise typer.Exit(OWNERLESS)
