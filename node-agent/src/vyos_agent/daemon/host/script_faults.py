"""Explain why a hook or a check that exists could not be run, from the first line of its file.

The kernel's error does not help: for a script whose interpreter is missing, it is "No such file or directory". The
host's systemd reports only an exit code. A script may contain secrets, so nothing but its interpreter is quoted.

The file is read only after a failure, because a script that works despite such a fault needs no advice.
"""

from __future__ import annotations

import codecs
import itertools
import os
import re
import sys

from vyos_agent.daemon.host.hooks import PATH

HEAD_BYTES = 256
"""How much of a #! line the kernel reads (execve(2))."""
INTERPRETER_MAX = 64
"""How many characters of an interpreter's name are quoted."""
ELF = b"\x7fELF"
ELF_MACHINE = slice(18, 20)
"""The field of the ELF header that names the architecture (elf(5))."""
NOT_STARTED = 203
"""The exit code of a unit whose executable systemd could not start (systemd.exec(5))."""
NOT_FOUND = 127
"""The exit code of `env` and of a shell for a command that does not exist."""
UNPARSED = (2, 126, NOT_FOUND)
"""The exit codes of a shell that was given a file in another language. It gets each file that the kernel rejects."""
_BEFORE_COMMAND = re.compile(r"-S|\w+=[\w/.:-]*")
_PLAIN_COMMAND = re.compile(r"[\w/][\w/.+-]*")


def explain(path: str, code: int, *, sees_host: bool) -> str:
    """Return the fault of a script that has failed with this exit code, and the repair; "" if none is known. May block.

    A daemon in a container sees the script, but not the host's interpreters. It passes `sees_host=False`.
    """
    try:
        if not os.path.isfile(path):  # reading a FIFO would block
            return ""
        if code == NOT_STARTED and os.statvfs(path).f_flag & os.ST_NOEXEC:
            return "its file system is mounted with noexec; move it, or change the mount"
        head = _head(path)
        if head.startswith(ELF):
            return _of_binary(head, code)
    except OSError:
        return ""

    line, *_ = re.split(rb"[\n\0]", head)  # as in the kernel; a path with a null byte would raise ValueError
    if line.startswith(codecs.BOM_UTF8):
        return "it begins with a byte order mark, not with #!; remove the mark"
    if line.endswith(b"\r"):
        return "it has Windows line ends (CRLF); convert it with dos2unix"
    if line.startswith(b"#!"):
        return _of_interpreter(os.fsdecode(line.removeprefix(b"#!")).split(), code, sees_host=sees_host)
    if code in UNPARSED:  # a shell script without that line may exit with these codes, too
        return "it has no #! line; add one, unless it is a script for /bin/sh"
    return "it has no #! line; add one" if code == NOT_STARTED else ""


def exit_text(code: int, fault: str) -> str:
    """Return the failure of a script that has exited with this code, given the result of `explain`."""
    if code == NOT_STARTED and fault:
        return f"cannot be run: {fault}"
    return f"exit code {code}: {fault}" if fault else f"exit code {code}"


def _head(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read(HEAD_BYTES)


def _of_binary(head: bytes, code: int) -> str:
    if code in (NOT_STARTED, *UNPARSED) and head[ELF_MACHINE] != _head(sys.executable)[ELF_MACHINE]:
        return f"it is built for another architecture; install one for {os.uname().machine}"
    return "its loader is probably missing; check it with ldd" if code == NOT_STARTED else ""


def _of_interpreter(words: list[str], code: int, *, sees_host: bool) -> str:
    """Return the fault of the interpreter in the words of a #! line, or ""."""
    if code == NOT_FOUND and words and os.path.basename(words[0]) == "env":
        if len(words) > 2 and not words[1].startswith("-"):
            return "env gets the rest of its #! line as one word; write env -S"
        words = list(itertools.dropwhile(_BEFORE_COMMAND.fullmatch, words[1:]))
        if words and not _PLAIN_COMMAND.fullmatch(words[0]):
            return ""  # after a quote or another option, a word may be a part of a secret
    elif code != NOT_STARTED:
        return ""
    if not words:
        return "its #! line names no interpreter"

    interpreter = words[0]
    name = ascii(interpreter[:INTERPRETER_MAX]).strip("'")
    if sees_host:
        # shutil.which would load the compression libraries into the daemon.
        directories = PATH.split(":") if code == NOT_FOUND else ["/"]  # only env searches PATH
        is_found = any(os.access(os.path.join(directory, interpreter), os.X_OK) for directory in directories)
        return "" if is_found else f"its interpreter {name} is missing or not executable; install it, or correct #!"
    if code == NOT_FOUND:
        return f"a command in it or its interpreter {name} is missing on the node"
    return f"its interpreter {name} is probably missing on the node; install it, or correct #!"
