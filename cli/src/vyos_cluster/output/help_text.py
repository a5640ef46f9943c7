"""Corrections to the help that typer prints."""

from __future__ import annotations

import inspect
import re
from typing import Any

import typer
from typer.core import TyperGroup, TyperOption

HELP_OPTIONS = ["-h", "--help"]


class RootGroup(TyperGroup):
    """The program itself. It corrects the help of all its commands."""

    def main(self, *arguments: Any, **options: Any) -> Any:
        """Run the program. Only now has typer added its options for completion."""
        _correct(self)
        return super().main(*arguments, **options)


def _correct(command: Any) -> None:
    # typer keeps the line breaks of a docstring, and adds its own
    command.help = re.sub(r"(?<=\S)\n(?=\S)", " ", inspect.cleandoc(command.help or ""))
    for parameter in command.get_params(typer.Context(command, help_option_names=HELP_OPTIONS)):
        if isinstance(parameter, TyperOption) and parameter.is_flag:
            parameter.metavar = ""  # typer would print <bool>, although a flag takes no value
    for subcommand in getattr(command, "commands", {}).values():
        _correct(subcommand)
