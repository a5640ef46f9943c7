"""Check that every container in a node has a limited size.

The check finds all containers below the node object, so that it also covers new ones.
"""

from __future__ import annotations

import collections
import dataclasses
import typing
from collections.abc import Callable

from vyos_agent.core.model import Config
from vyos_agent.core.node import Node

EVERY_STEPS = 4_096
"""Number of steps between two checks. A check takes as long as some tens of steps."""
SIZE_MAX = 8_192
"""Maximum size of a container."""
SENT_MAX = 3 * 100 * 70 + 256
"""The same for the log of sent frames: 70 s of heartbeats, answers and proofs ([SKEW-8]), each 100 times a second."""


class TableBounds:
    """Counts the steps of nodes, and checks their containers regularly."""

    def __init__(self, fail: Callable[[str, str, str], None]) -> None:
        self._fail = fail
        self._steps = 0

    def count_step(self, node: Node) -> None:
        """Count a step of this node, and check it if it is time."""
        self._steps += 1
        if self._steps % EVERY_STEPS == 0:
            for path, size in sizes(node):
                if size > (SENT_MAX if ".sent." in path else SIZE_MAX):
                    self._fail("tables are bounded", "every container has a limited size", f"{path} has {size} entries")


def sizes(root: object) -> list[tuple[str, int]]:
    """Return the path and size of every container below `root`."""
    containers: list[tuple[str, int]] = []
    seen: set[int] = set()
    todo: list[tuple[str, object]] = [("node", root)]
    while todo:
        path, thing = todo.pop()
        if id(thing) in seen or isinstance(thing, (str, bytes, int, float, Config, type(None))):
            continue
        seen.add(id(thing))
        match thing:
            case dict():
                containers.append((path, len(thing)))
                todo += [(f"{path}[{k!r}]", item) for k, item in thing.items()]
            case list() | tuple() | set() | frozenset() | collections.deque():
                containers.append((path, len(thing)))
                todo += [(f"{path}[]", item) for item in thing]
            case _:
                todo += [(f"{path}.{name}", value) for name, value in _fields(thing)]
    return containers


def _fields(thing: object) -> list[tuple[str, typing.Any]]:
    if dataclasses.is_dataclass(thing):
        return [(f.name, getattr(thing, f.name, None)) for f in dataclasses.fields(thing)]
    return list(getattr(thing, "__dict__", {}).items())
