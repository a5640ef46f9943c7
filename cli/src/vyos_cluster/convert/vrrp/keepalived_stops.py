"""Warnings of check scripts that report a failure by stopping keepalived, and not by their exit code.

`pidof haproxy || systemctl stop keepalived` moves the address under keepalived. After the migration, it always passes.
The scripts are only searched, never run. Notes do not quote them, because they may have secrets.
"""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

from vyos_cluster.convert.vrrp.model import ConversionReport, VrrpCheck
from vyos_cluster.output.diagnostics import Rank

SCRIPT_BYTES = 64 * 1024
LINE_CHARACTERS = 500
"""How much of a script, and of each line, is searched. A usual check has a few short lines."""

_COMMENT = re.compile(r"(?:^|\s)#.*")
_MESSAGE = re.compile(r"""\b(?:echo|printf|logger)\s(?:"[^"]*"|'[^']*'|[^;&|"'])*""")
_SEPARATOR = re.compile(r";|&&|\|\|")
"""What separates pipelines. A pipeline is searched as a whole, for `pgrep keepalived | xargs kill`."""
_KEEPALIVED = re.compile(r"\bkeepalived(?:\.service|\.pid|/vrrp\.pid)?(?![\w./-])|\[k\]eepalived")
"""The process, its unit or its PID file, but not another file such as /etc/keepalived/app.pid or keepalived.log."""
_STOP = re.compile(r"(?<![\w.-])(?:(?:force-|--)?stop|p?kill|killall|killproc)(?![\w./-])")
_DISABLE_NOW = re.compile(r"(?=.*\s--now\b).*\s(?:disable|mask)\s")
_HARMLESS_SIGNAL = re.compile(
    r"[^(`|]*\s(?:-|-[sn] ?|--signal[ =])(?:0|1|10|12|(?:SIG)?(?:HUP|USR[12]))\b", re.IGNORECASE
)
"""Signals that test for the process, or make keepalived reload or write its state. The -1 in $(head -1) is none."""
_ASSIGNMENT = re.compile(r"\s*(?:(?:local|export|readonly|then|else|do|for)\s+)*(\w+)(?:=| in )")
_VARIABLE = re.compile(r"\$\{?(\w+)")
_BEFORE_PROGRAM = re.compile(r"(?:ba|da|k|z)?sh|python[\d.]*|perl|sudo|env|exec|nice|timeout|-.*|[\d.]+s?|\w+=.*")
_SYSTEM_DIRECTORIES = ("/bin", "/sbin", "/usr/bin", "/usr/sbin")


def warn(check: VrrpCheck, report: ConversionReport) -> None:
    """Add a note if the check's command line or script stops keepalived, or if the script cannot be read."""
    if check.command is None:
        return
    line = " ".join(check.command.words)
    scripts = {program: _read(program, Path(check.at.file).parent) for program in _programs(line)}
    fix = "make it exit with 1 instead, and give the check onFailure: Release"
    if any(_stops_keepalived(text) for text in (line, *check.command.words, *scripts.values()) if text):
        text = "its script stops keepalived, which no longer moves the group"
        report.add_note(check.at, f"{check.name}: {text}; by hand: {fix}", Rank.OTHER_OWNER)
    elif any(text is None and _is_custom(program) for program, text in scripts.items()):
        report.add_note(check.at, f"{check.name}: its script cannot be read here; if it stops keepalived, {fix}")


def _programs(line: str) -> Iterator[str]:
    """Yield the program of each command, such as /opt/check in `timeout 2 sh /opt/check 80`."""
    for command in _SEPARATOR.split(line):
        words = [word for word in command.split() if not _BEFORE_PROGRAM.fullmatch(posixpath.basename(word))]
        yield from words[:1]


def _is_custom(program: str) -> bool:
    """Return whether this looks like the administrator's script, and not like a tool such as curl."""
    return program.endswith(".sh") or posixpath.dirname(program) not in ("", *_SYSTEM_DIRECTORIES)


def _read(program: str, config_directory: Path) -> str | None:
    """Return a script's text, "" for a binary, or None. A copy beside the configuration outranks this machine's."""
    for path in (config_directory / posixpath.basename(program), Path(program)):
        with contextlib.suppress(OSError, ValueError):  # ValueError is for a NUL character in the name
            if path.is_file():
                with path.open("rb") as script:
                    data = script.read(SCRIPT_BYTES)
                return "" if b"\0" in data else data.decode(errors="replace")
    return None


def _stops_keepalived(script: str) -> bool:
    variables: set[str] = set()  # those that refer to keepalived, as after pid=$(pidof keepalived)
    for line in script.replace("\\\n", " ").splitlines():
        code = _COMMENT.sub("", _MESSAGE.sub("", line[:LINE_CHARACTERS]))
        for pipeline in _SEPARATOR.split(code):
            if not _KEEPALIVED.search(pipeline) and variables.isdisjoint(_VARIABLE.findall(pipeline)):
                continue
            stop = _STOP.search(pipeline)
            if _DISABLE_NOW.match(pipeline) or (stop and not _HARMLESS_SIGNAL.match(pipeline, stop.end())):
                return True
            if assignment := _ASSIGNMENT.match(pipeline):
                variables.add(assignment[1])
    return False
