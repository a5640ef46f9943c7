"""Lists of names and sentences in messages, shortened where they are long. Pure."""

from __future__ import annotations

from collections.abc import Iterable

LISTED_MAX = 8
"""The maximum number of names or sentences in one message. The others are only counted."""


def names(texts: Iterable[str]) -> str:
    """Join names: `a`, `a and b`, `a, b and c`, or the first few `and 12 more`."""
    items = list(texts)
    shown = items[:LISTED_MAX]
    last = f"{len(items) - LISTED_MAX} more" if len(items) > LISTED_MAX else shown.pop() if len(shown) > 1 else ""
    return f"{', '.join(shown)} and {last}" if last else "".join(shown)


def sentences(texts: Iterable[str]) -> str:
    """Join sentences without duplicates. If there are many, list only the first few."""
    items = list(dict.fromkeys(texts))
    more = len(items) - LISTED_MAX
    rest = "There is 1 more problem." if more == 1 else f"There are {more} more problems."
    return " ".join([*items[:LISTED_MAX], *([rest] if more > 0 else [])])
