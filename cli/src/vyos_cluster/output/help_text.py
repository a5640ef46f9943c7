"""Corrections to the help that typer prints."""

from __future__ import annotations

import inspect
import re
from typing import Any

import typer
from typer.core import TyperOption

HELP_OPTIONS = ["-h", "--help"]


def correct(command: Any) -> None:
    """Correct the help of a command and of its subcommands."""
    # typer keeps the line breaks of a docstring, and adds its own
    command.help = re.sub(r"(?<=\S)\n(?=\S)", " ", inspect.cleandoc(command.help or ""))
    for parameter in command.get_params(typer.Context(command, help_option_names=HELP_OPTIONS)):
        if isinstance(parameter, TyperOption) and parameter.is_flag:
            parameter.metavar = ""  # typer would print <bool>, although a flag takes no value
    for subcommand in getattr(command, "commands", {}).values():
        correct(subcommand)
