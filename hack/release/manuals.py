"""Generates manual pages in the format of man(7), from the help of the programs, the models and the documents."""

import inspect
import os
import re
import sys
import time
from collections.abc import Iterable, Iterator
from importlib.metadata import EntryPoint
from typing import Any

import typer

from hack import docs_fields
from hack.release import documents, roff
from testbed.shell import run
from vyos_api import __version__, names
from vyos_api.schema import crd, durations
from vyos_cluster import command_table
from vyos_cluster.__main__ import app
from vyos_cluster.commands.manifest import CONFIG
from vyos_cluster.output.help_text import HELP_OPTIONS

COMMAND_LINE = "vyos-cluster.1"
CONFIGURATION = "vyos-cluster.yaml.5"
HOOKS = "vyos-cluster-hooks.5"


def pages(programs: Iterable[EntryPoint], epoch: int) -> dict[str, str]:
    """Return the text of each page by its file name. `epoch` is their date, in seconds since 1970."""
    bodies = {COMMAND_LINE: _command_line(), CONFIGURATION: _configuration(), HOOKS: _hooks()}
    texts = {}
    for program in programs:
        if program.module.startswith("vyos_cluster."):
            texts[f"{program.name}.1"] = f".so man1/{COMMAND_LINE}\n"
        else:
            bodies[f"{program.name}.8"] = _daemon(program)
    date = time.strftime("%Y-%m-%d", time.gmtime(epoch))
    for file, body in bodies.items():
        name, _, section = file.rpartition(".")
        title = f'.TH {name.upper()} {section} {date} "VyosCluster {__version__}"'
        others = ", ".join("`{}`({})".format(*other.rsplit(".", 1)) for other in bodies if other != file)
        see_also = _text(f"{others}\n\nThe guides begin with docs/index.md.")
        # Hyphenation would break the names of options and fields.
        texts[file] = "\n".join((title, ".nh", ".ad l", *body, ".SH SEE ALSO", see_also, ""))
    return texts


def _command_line() -> Iterator[str]:
    root = typer.main.get_group(app)
    for name in command_table.ENTRIES:
        root.add_command(command_table.load(name))
    yield _name("vyos-cluster", root.help or "")
    yield ".SH SYNOPSIS"
    yield _text("`vyos-cluster` [OPTIONS] COMMAND [ARGS]...\n\n`kubectl vyos-cluster` [OPTIONS] COMMAND [ARGS]...")
    yield ".SH DESCRIPTION"
    yield from _command(typer.Context(root, info_name="vyos-cluster", help_option_names=HELP_OPTIONS))


def _command(context: typer.Context) -> Iterator[str]:
    """Yield the description and the parameters of a command, and then a subsection for each of its subcommands."""
    command: Any = context.command
    yield _text(inspect.cleandoc(command.help or ""))
    for parameter in command.params if context.parent else command.get_params(context):  # --help only once
        if record := parameter.get_help_record(context):
            yield _item(*record)
    if context.parent is None:
        yield ".SH COMMANDS"
    for name, subcommand in getattr(command, "commands", {}).items():
        if not subcommand.hidden:
            inner = typer.Context(subcommand, info_name=name, parent=context)
            yield ".SS " + _text(" ".join((inner.command_path, *subcommand.collect_usage_pieces(inner))))
            yield from _command(inner)


def _daemon(program: EntryPoint) -> Iterator[str]:
    """Yield the page for a program whose --help has the usage, a description, and indented lists, as with argparse."""
    unwrapped = os.environ | {"COLUMNS": "1000", "NO_COLOR": "1"}
    help_text = run(sys.executable, "-m", program.module, "--help", env=unwrapped)
    usage, _, description = help_text.partition("\n\n")
    yield _name(program.name, description)
    yield ".SH SYNOPSIS"
    yield _text(usage.removeprefix("usage: "))
    yield ".SH DESCRIPTION"
    for line in re.sub(r"\n {3,}", "  ", description).splitlines():
        if line.startswith(" "):
            term, _, meaning = line.strip().partition("  ")
            yield _item(term, meaning)
        elif re.fullmatch(r"\w+( \w+)?:", line):
            yield f".SH {line.removesuffix(':').upper()}"
        else:
            yield _text(line) if line else ".PP"


def _configuration() -> Iterator[str]:
    yield _name("vyos-cluster.yaml", "Configuration of a VyosCluster without Kubernetes")
    yield ".SH SYNOPSIS"
    yield _text(f"{CONFIG}/cluster.yaml")
    yield ".SH DESCRIPTION"
    yield _text(
        "The file is the same on all members, and only root should be able to read it. It has two YAML documents. "
        f"One has `apiVersion: {names.GROUP}/{names.VERSION}`, `kind: {names.KIND}`, `metadata.name` and `spec`. "
        "The other is the Secret that `spec.preSharedSecret` names. "
        f"Start from `{CONFIG}/cluster.yaml.example`.\n\n"
        "Check an edit with `vyos-cluster lint`, and apply it with `systemctl reload vyos-cluster`.\n\n"
        f"Each interval or timeout is {durations.HELP}."
    )
    yield ".SH FIELDS"
    for field in docs_fields.fields("spec", crd.schema()["properties"]["spec"]):
        yield _item(field.path, f"({field.summary}) {field.description}")
        yield from (f".RS\n.IP \\(bu 2\n{_text(rule)}\n.RE" for rule in field.rules)


def _hooks() -> Iterator[str]:
    yield _name("vyos-cluster-hooks", "Scripts that run when a group of a VyosCluster moves, or its verdict changes")
    yield ".SH SYNOPSIS"
    yield _text(f"`{CONFIG}/hooks/`EVENT EVENT CLUSTER GROUP")
    yield ".SH DESCRIPTION"
    yield from roff.markdown(documents.section("docs/host-services.md", "Hooks"))
    yield ".SH NOTIFICATIONS"
    yield from roff.markdown(documents.section("docs/monitoring.md", "Without Prometheus"))


def _name(name: str, description: str) -> str:
    """Return the section that apropos searches, with the first sentence of the description."""
    sentence = re.split(r"\.\s", description)[0]
    return f".SH NAME\n{name} \\- {_text(sentence)}"


def _item(term: str, meaning: str) -> str:
    return f".TP\n{_text(f'`{term}`')}\n{_text(meaning)}"


def _text(text: str) -> str:
    return roff.text(documents.with_installed_paths(text))
