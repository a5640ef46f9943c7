"""The commands of `vyos-cluster`. Only the one that runs is imported: all of them would double the time to start."""

from __future__ import annotations

import importlib
from typing import Any, NamedTuple

import typer
from typer.core import TyperCommand, TyperGroup

from vyos_cluster.output import help_text


class CommandEntry(NamedTuple):
    """A command. `source` is MODULE:NAME of its function, or of the `typer.Typer` with its subcommands."""

    source: str
    summary: str


PANELS = {
    "Inspect a running cluster": {
        "status": CommandEntry(
            "commands.show:status", "Show who serves each group, and whether a standby could take over."
        ),
        "explain": CommandEntry(
            "commands.explain:command", "Explain why a group is on its owner, and rank its members."
        ),
        "watch": CommandEntry("commands.watch:command", "Show groups, peers, links, monitors and problems live."),
        "history": CommandEntry(
            "commands.history:command", "List a router's last moves, with their reasons and times."
        ),
        "support-bundle": CommandEntry(
            "commands.support_bundle:command", "Write the state and the logs into one archive."
        ),
        "show": CommandEntry("commands.show:app", "Show the report of VyOS's `show cluster status`."),
    },
    "Control a running cluster": {
        "drill": CommandEntry(
            "commands.drill:command", "Rehearse a failover to each standby, and move the group back."
        ),
        "restart": CommandEntry("commands.restart:command", "Restart the heartbeat daemon."),
        "force": CommandEntry("commands.force:app", "Move groups by hand, without an interruption."),
    },
    "Prepare, without a cluster": {
        "lint": CommandEntry("commands.lint:command", "Validate manifests, and give advice."),
        "convert": CommandEntry("commands.convert:command", "Convert from VyOS or keepalived, or back to VyOS."),
        "manifest": CommandEntry("commands.manifest:app", "Print a file that starts the daemon without an API server."),
        "lab": CommandEntry("lab.commands:app", "Try failover on this machine, with real daemons. Needs root."),
    },
}
"""The commands by name, under the titles of `--help`."""
ENTRIES = {name: entry for entries in PANELS.values() for name, entry in entries.items()}


def load(name: str) -> Any:
    """Import a command, and return it as typer runs it."""
    module, _, attribute = ENTRIES[name].source.partition(":")
    source = getattr(importlib.import_module(f"vyos_cluster.{module}"), attribute)
    parent = typer.Typer()
    if isinstance(source, typer.Typer):
        parent.add_typer(source, name=name)
    else:
        parent.command(name)(source)
    command = typer.main.get_group(parent).commands[name]
    help_text.correct(command)
    return command


class RootGroup(TyperGroup):
    """The program itself. It lists placeholders for its commands, and loads the one that the command line names."""

    def main(self, *arguments: Any, **options: Any) -> Any:
        """Run the program. Only now has typer added its options for completion."""
        for panel, entries in PANELS.items():
            for name, entry in entries.items():
                self.add_command(TyperCommand(name, help=entry.summary, rich_help_panel=panel))
        help_text.correct(self)
        return super().main(*arguments, **options)

    def resolve_command(self, ctx: Any, args: list[str]) -> tuple[str | None, Any, list[str]]:
        """Return the name of the command in `args`, the command, and its arguments."""
        name, _, arguments = super().resolve_command(ctx, args)
        return name, load(name) if name else None, arguments
