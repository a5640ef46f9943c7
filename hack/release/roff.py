"""Converts text, and the Markdown of the documents, to the format of man(7)."""

import re
from collections.abc import Iterator

_ESCAPES = str.maketrans({"\\": r"\e", "-": r"\-", "'": r"\(aq", "^": r"\(ha", "~": r"\(ti", "|": r"|\:"})
"""Characters that roff would interpret or replace. A long list of choices may break after each bar."""
_FENCE = re.compile(r"^```\w*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_COMMENT = re.compile(r"<!--.*?-->")


def text(paragraphs: str) -> str:
    """Escape paragraphs, and print code in backticks in bold."""
    bold = re.sub(r"(`|\*\*)(.+?)\1", r"\\fB\2\\fR", paragraphs.translate(_ESCAPES), flags=re.DOTALL)
    return "\n.PP\n".join(_protected(" ".join(paragraph.split())) for paragraph in bold.split("\n\n"))


def markdown(source: str) -> Iterator[str]:
    """Yield the subsections, paragraphs, bullet lists, tables and blocks of code of a text without links."""
    prose_start = 0
    for fence in _FENCE.finditer(source):
        yield from _prose(source[prose_start : fence.start()])
        yield f".PP\n.RS 4\n.nf\n{_protected(fence[1].translate(_ESCAPES))}.fi\n.RE"
        prose_start = fence.end()
    yield from _prose(source[prose_start:])


def _prose(source: str) -> Iterator[str]:
    blocks = (block.strip() for block in _COMMENT.sub("", source).split("\n\n"))
    for block in filter(None, blocks):
        if block.startswith("#"):
            yield f".SS {text(block.lstrip('# '))}"
        elif block.startswith("|"):
            yield from _table(block)
        elif block.startswith("* "):
            yield from (f".IP \\(bu 2\n{text(entry)}" for entry in block.removeprefix("* ").split("\n* "))
        else:
            yield f".PP\n{text(block)}"


def _table(block: str) -> Iterator[str]:
    """Yield an item for each row, because sentences in columns are unreadable in a terminal."""
    headings, _rule, *rows = ([cell.strip() for cell in line[1:-1].split(" | ")] for line in block.splitlines())
    for term, *cells in rows:
        labeled = (text(f"{heading}: {cell}") for heading, cell in zip(headings[1:], cells, strict=True))
        yield f".TP\n{text(term)}\n" + "\n.br\n".join(labeled)


def _protected(lines: str) -> str:
    """Keep lines that begin with a period from being requests."""
    return re.sub(r"^\.", r"\\&.", lines, flags=re.MULTILINE)
