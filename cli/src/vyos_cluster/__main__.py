"""Entry point of `vyos-cluster`, which is also installed as the kubectl plugin `kubectl vyos-cluster`."""

from __future__ import annotations

import sys
from typing import Annotated

import typer

from vyos_api import __version__
from vyos_cluster.commands import (
    convert,
    drill,
    explain,
    force,
    history,
    lint,
    manifest,
    restart,
    show,
    support_bundle,
    watch,
)
from vyos_cluster.lab.commands import app as lab

app = typer.Typer(
    name="vyos-cluster",
    help="Query and control VyosClusters. Exit codes: 0 for success, 1 for an error, 2 for wrong usage. "
    "Some commands also use 3.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)
app.add_typer(lab, name="lab")
app.add_typer(show.app, name="show")
app.add_typer(force.app, name="force")
app.add_typer(manifest.app, name="manifest")
app.command("convert")(convert.command)
app.command("drill")(drill.command)
app.command("explain")(explain.command)
app.command("history")(history.command)
app.command("lint")(lint.command)
app.command("restart")(restart.command)
app.command("status")(show.status)
app.command("support-bundle")(support_bundle.command)
app.command("watch")(watch.command)


def _version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"vyos-cluster {__version__}")
        raise typer.Exit


@app.callback()
def _options(
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Show the version and exit.")
    ] = False,
) -> None:
    pass


def main() -> None:
    """Run the command line, and exit."""
    try:
        app()
    except OSError as error:  # such as a full disk
        sys.exit(f"vyos-cluster: {error.strerror or error}")


if __name__ == "__main__":
    main()
