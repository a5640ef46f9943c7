"""Saves results during the run, so that an interrupted run keeps them: trials at once, rows after each job."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from benchmarks.failover.results import rows
from testbed.paths import REPO
from testbed.shell import progress

BUILD = REPO / "build"
DOCS = REPO / "docs/benchmarks"
HISTORY = BUILD / "bench-history.jsonl"
"""The rows of all runs, from which summary.py takes the newest."""


class Store:
    """The files of one run: build/NAME.json, NAME-trials.jsonl, NAME-rest.json."""

    def __init__(self, name: str, run: Mapping[str, Any]) -> None:
        self.trials: list[dict[str, Any]] = []
        self.rest: list[dict[str, Any]] = []
        self.run = run
        self.lost: list[str] = []
        """Jobs that were given up, so that some of their trials are missing."""
        self._name = name
        BUILD.mkdir(exist_ok=True)
        self._lines = (BUILD / f"{name}-trials.jsonl").open("w")

    @property
    def rows(self) -> list[rows.Row]:
        """Return the rows of the trials so far."""
        return rows.rows(self.trials, self.run)

    def take(self, what: str, content: Any) -> None:
        """Save what a lane sends."""
        match what:
            case "trial":
                self.trials.append(content)
                self._lines.write(json.dumps(content) + "\n")
                self._lines.flush()
            case "rest":
                self.rest.append(content | self.run)
            case "lost":
                self.lost.append(content)
            case "done":
                self.save()
                progress(f"{content}; {len(self.trials)} trials so far")
            case _:
                raise AssertionError(what)

    def save(self) -> None:
        write(BUILD / f"{self._name}.json", self.rows)
        if self.rest:
            write(BUILD / f"{self._name}-rest.json", self.rest)

    def close(self) -> None:
        """Write the rows, and close the files."""
        self.save()
        self._lines.close()
        remember([*self.rows, *self.rest])


def remember(found: Iterable[rows.Row]) -> None:
    """Add rows to the history."""
    with HISTORY.open("a") as file:
        file.writelines(json.dumps(row) + "\n" for row in found)


def write(path: Path, content: object) -> None:
    """Write a file atomically."""
    new = path.with_suffix(".new")
    new.write_text(json.dumps(content, indent=1) + "\n")
    new.replace(path)
