"""Read a user's file as text. Every command and the daemon read their input files here.

A file is UTF-8, or UTF-16 after a byte order mark, as for kubectl. Its line ends are left as they are.

A byte that is not text, such as a Latin-1 letter, stays in the text as a lone surrogate (PEP 383), because only a
parser knows whether it matters. A parser ignores it in a comment. In each word that it uses, it must search for
NOT_TEXT, and report NOT_TEXT_PROBLEM.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import BinaryIO

import webencodings

MIB_MOST = 4
"""The maximum size of a file. A large configuration of a router has a few hundred kilobytes."""

NOT_TEXT = re.compile("[\udc80-\udcff]")
NOT_TEXT_PROBLEM = "a byte is not UTF-8 text; save the file in UTF-8"


class UnreadableFile(ValueError):
    """A file cannot be read. The message has the cause, without the file's name."""


def read(file: str | Path | BinaryIO) -> str:
    """Return the text of a file, or of an open stream. Raises UnreadableFile."""
    bytes_most = MIB_MOST * 2**20
    data = _first_bytes(file, bytes_most + 1)
    if len(data) > bytes_most:
        raise UnreadableFile(f"the file is larger than {MIB_MOST} MiB; remove what is not needed")
    try:
        text: str = webencodings.decode(data, "utf-8", errors="surrogateescape")[0]
    except UnicodeDecodeError:
        raise UnreadableFile("the file begins as UTF-16, but does not continue so; save it in UTF-8") from None
    return text


def _first_bytes(file: str | Path | BinaryIO, count: int) -> bytes:
    try:
        if not isinstance(file, str | Path):
            return file.read(count)
        with open(file, "rb") as opened:
            return opened.read(count)
    except OSError as error:
        raise UnreadableFile(f"cannot be read: {error.strerror}") from None
    except ValueError:  # a NUL character in the file name
        raise UnreadableFile("cannot be read: this is not a valid file name") from None
