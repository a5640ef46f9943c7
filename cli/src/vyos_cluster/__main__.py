"""Entry point of `vyos-cluster`, which is also installed as the kubectl plugin `kubectl vyos-cluster`."""

from __future__ import annotations

import os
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
from vyos_cluster.output import help_text

INSPECT = "Inspect a running cluster"
CONTROL = "Control a running cluster"
PREPARE = "Prepare, without a cluster"

app = typer.Typer(
    name="vyos-cluster",
    help="Query and control VyosClusters. Exit codes: 0 for success, 1 for an error, 2 for wrong usage. "
    "Some commands also use 3 and 4.",
    cls=help_text.RootGroup,
    context_settings={"help_option_names": help_text.HELP_OPTIONS},
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)
app.command("status", rich_help_panel=INSPECT)(show.status)
app.command("explain", rich_help_panel=INSPECT)(explain.command)
app.command("watch", rich_help_panel=INSPECT)(watch.command)
app.command("history", rich_help_panel=INSPECT)(history.command)
app.command("support-bundle", rich_help_panel=INSPECT)(support_bundle.command)
app.add_typer(show.app, name="show", rich_help_panel=INSPECT)
app.command("drill", rich_help_panel=CONTROL)(drill.command)
app.command("restart", rich_help_panel=CONTROL)(restart.command)
app.add_typer(force.app, name="force", rich_help_panel=CONTROL)
app.command("lint", rich_help_panel=PREPARE)(lint.command)
app.command("convert", rich_help_panel=PREPARE)(convert.command)
app.add_typer(manifest.app, name="manifest", rich_help_panel=PREPARE)
app.add_typer(lab, name="lab", rich_help_panel=PREPARE)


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
        # Python would fail to flush the buffered output again, and exit with 120
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        sys.exit(f"vyos-cluster: {error.strerror or error}")


if __name__ == "__main__":
    main()
