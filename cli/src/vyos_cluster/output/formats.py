"""Output formats of the commands: text, JSON and YAML. Only `watch` uses colors."""

from __future__ import annotations

import enum
import json
from collections.abc import Sequence
from typing import Annotated, assert_never

import typer

from vyos_api.escaping import printable

NOT_CONFIGURED = "Clustering is not configured\n"
"""The text that VyOS prints if there is no cluster."""

CELL_ITEMS_MAX = 8


class Output(enum.StrEnum):
    """Output formats."""

    TEXT = "text"
    JSON = "json"
    YAML = "yaml"


Form = Annotated[Output, typer.Option("-o", "--output", help="Output format.")]


def show(form: Output, text: str, data: object) -> None:
    """Print a result. `text` must end with a newline. Control characters are escaped, as nodes are untrusted."""
    match form:
        case Output.TEXT:
            typer.echo("\n".join(map(printable, text.split("\n"))), nl=False)
        case Output.JSON:
            typer.echo(json.dumps(data, indent=2))
        case Output.YAML:
            from vyos_api.manifests import yaml_writer  # slow to import, and rarely needed

            typer.echo(yaml_writer.dump(data), nl=False)
        case _:
            assert_never(form)


def columns(rows: Sequence[Sequence[str]]) -> str:
    """Return a text table whose first row is the header. Cells are never cut or wrapped."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ["  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)) for row in rows]
    return "".join(f"{line.rstrip()}\n" for line in lines)


def abridged(items: Sequence[str]) -> str:
    """Join items with spaces for a cell of a table. Of a long list, only the first ones are shown."""
    if len(items) <= CELL_ITEMS_MAX:
        return " ".join(items)
    shown = CELL_ITEMS_MAX - 1
    return f"{' '.join(items[:shown])} and {len(items) - shown} more"
