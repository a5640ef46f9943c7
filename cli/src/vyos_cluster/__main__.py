"""Entry point of `vyos-cluster`, which is also installed as the kubectl plugin `kubectl vyos-cluster`."""

from __future__ import annotations

import gc
import os
import sys
from typing import Annotated

import typer

from vyos_api import __version__
from vyos_cluster.command_table import RootGroup
from vyos_cluster.output import help_text

app = typer.Typer(
    name="vyos-cluster",
    help="Query and control VyosClusters. Exit codes: 0 for success, 1 for an error, 2 for wrong usage. "
    "Some commands also use 3 and 4.",
    cls=RootGroup,
    context_settings={"help_option_names": help_text.HELP_OPTIONS},
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)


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
    finally:
        gc.freeze()  # the interpreter's last garbage collections would take a fifth of a short command's time


if __name__ == "__main__":
    main()
