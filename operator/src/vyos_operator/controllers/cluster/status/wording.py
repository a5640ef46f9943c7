"""Lists of names and sentences in messages, shortened where they are long. Pure."""

from __future__ import annotations

from collections.abc import Iterable

LISTED_MAX = 8
"""The maximum number of names or sentences in one message. The others are only counted."""


def names(texts: Iterable[str]) -> str:
    """Join names: `a`, `a and b`, `a, b and c`, or the first few `and 12 more`."""
    items = list(texts)
    if len(items) > LISTED_MAX:
        return f"{', '.join(items[:LISTED_MAX])} and {len(items) - LISTED_MAX} more"
    if len(items) < 2:
        return "".join(items)
    *others, last = items
    return f"{', '.join(others)} and {last}" if last else "".join(others)


def sentences(texts: Iterable[str]) -> str:
    """Join sentences without duplicates. If there are many, list only the first few."""
    items = list(dict.fromkeys(texts))
    more = len(items) - LISTED_MAX
    shown = items[:LISTED_MAX]
    if more == 1:
        shown.append("There is 1 more problem.")
    elif more > 1:
        shown.append(f"There are {more} more problems.")
    return " ".join(shown)
