"""Observe the code under test from outside: the objects that it creates, its threads, and its sockets."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any, TypeVar

import pytest

T = TypeVar("T")


def instances(monkeypatch: pytest.MonkeyPatch, kind: type[T]) -> list[T]:
    """Return a list that receives each new instance of a class."""
    found: list[T] = []
    initialize = kind.__init__

    def recorded(self: T, *arguments: Any, **keywords: Any) -> None:
        initialize(self, *arguments, **keywords)
        found.append(self)

    monkeypatch.setattr(kind, "__init__", recorded)
    return found


def calling_threads(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> set[threading.Thread]:
    """Return a set that receives each thread that calls a function of a module or class."""
    found: set[threading.Thread] = set()
    function = getattr(owner, name)

    def recorded(*arguments: Any, **keywords: Any) -> Any:
        found.add(threading.current_thread())
        return function(*arguments, **keywords)

    monkeypatch.setattr(owner, name, recorded)
    return found


def udp_sockets() -> list[tuple[int, int]]:
    """Return the IP version and the port of each UDP socket in this network namespace, in ascending order."""
    tables = {4: _rows("udp"), 6: _rows("udp6")}
    return sorted((version, int(row[1].split(":")[1], 16)) for version, rows in tables.items() for row in rows)


def packet_sockets() -> set[int]:
    """Return the inodes of the packet sockets in this network namespace."""
    return {int(row[-1]) for row in _rows("packet")}


def _rows(table: str) -> list[list[str]]:
    return [line.split() for line in Path("/proc/thread-self/net", table).read_text().splitlines()[1:]]
