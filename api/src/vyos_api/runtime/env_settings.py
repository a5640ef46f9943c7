"""Parsers for settings from environment variables, shared by the operator and kube-sync.

Names and defaults of the variables are in the `settings` module of each process.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
import re
import sys
from collections.abc import Iterator, Mapping, Sequence

from vyos_api import __version__, names

LOG_FORMATS = ("text", "json")


class SettingsError(ValueError):
    """An environment variable has an invalid value. The message begins with the variable's name."""


def namespace(environ: Mapping[str, str], name: str, meaning: str) -> str:
    """Return the name of a namespace. `meaning` describes it in the error message. Raises SettingsError."""
    value = _required(environ, name, meaning)
    if not re.fullmatch(names.DNS_LABEL, value):
        raise SettingsError(f"{name}: {value!r} is not a valid namespace name (lower-case letters, digits and '-')")
    return value


def node(environ: Mapping[str, str], name: str, meaning: str) -> str:
    """Return the name of a Node. `meaning` describes it in the error message. Raises SettingsError."""
    value = _required(environ, name, meaning)
    if not re.fullmatch(names.DNS_SUBDOMAIN, value):
        raise SettingsError(f"{name}: {value!r} is not a valid node name (lower-case letters, digits, '-' and '.')")
    return value


def path(environ: Mapping[str, str], name: str, default: str) -> str:
    """Return an absolute path. Raises SettingsError."""
    value = environ.get(name, "") or default
    if not value.startswith("/"):
        raise SettingsError(f"{name}: {value!r} must be an absolute path")
    return value


def address(environ: Mapping[str, str], name: str) -> str:
    """Return an IP address, or "" if the variable is not set. Raises SettingsError."""
    value = environ.get(name, "")
    try:
        return str(ipaddress.ip_address(value)) if value else ""
    except ValueError:
        raise SettingsError(f"{name}: {value!r} is not an IP address") from None


def number(environ: Mapping[str, str], name: str, default: int, least: int, most: int) -> int:
    """Return a whole number from `least` to `most`. Raises SettingsError."""
    text = environ.get(name, "")
    if not text:
        return default
    if not re.fullmatch(r"[0-9]{1,9}", text) or not least <= int(text) <= most:
        raise SettingsError(f"{name}: {text!r} is not a whole number from {least} to {most}")
    return int(text)


def choice(environ: Mapping[str, str], name: str, default: str, known: tuple[str, ...]) -> str:
    """Return one of the `known` values. Raises SettingsError."""
    value = environ.get(name, "") or default
    if value not in known:
        raise SettingsError(f"{name}: {value!r} is not one of {', '.join(known)}")
    return value


def _required(environ: Mapping[str, str], name: str, meaning: str) -> str:
    value = environ.get(name, "")
    if not value:
        raise SettingsError(f"{name}: is not set; it must name {meaning}")
    return value


# Command line of a process that is configured only by environment variables: it has only `--help` and `--version`.
# This does not use argparse, which would stay in memory for the life of the process.
BAD_USAGE = 2
"""Exit code for a wrong command line, the same as argparse's."""


def handle_arguments(text: str, arguments: Sequence[str]) -> None:
    """Print the help or the version and exit, unless there are no arguments. `text` begins with "usage: PROGRAM"."""
    _, program, *_ = text.split()
    with quiet_broken_pipe():
        match arguments:
            case []:
                return
            case ["--version"]:
                print(program, __version__)
            case ["--help" | "-h"]:
                print(text, end="")
            case [first, *_]:
                reason = f"{first!r}: takes no arguments but --help or --version"
                print(f"{program}: {reason}\n{text}", end="", file=sys.stderr)
                sys.exit(BAD_USAGE)
    sys.exit()


@contextlib.contextmanager
def quiet_broken_pipe(*, end: bool = True) -> Iterator[None]:
    """If standard output was closed by its reader (`| head`), suppress the traceback and, if `end`, exit with 1."""
    try:
        try:
            yield
        finally:
            sys.stdout.flush()
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes again at exit
        if end:
            sys.exit(1)
