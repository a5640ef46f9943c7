"""Add the fields of a guide's example to a manifest, as its reader does in an editor: `editing.py FILE < EXAMPLE`."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import yaml


def merged(old: Any, new: Any) -> Any:
    """Return a value with the fields of another. Groups are matched by their name, and other lists are replaced."""
    if isinstance(old, dict):
        return old | {key: merged(old.get(key), value) for key, value in new.items()}
    if isinstance(old, list) and all(isinstance(entry, dict) and "name" in entry for entry in old + new):
        by_name = merged({entry["name"]: entry for entry in old}, {entry["name"]: entry for entry in new})
        return list(by_name.values())
    return new


def edit(path: Path, example: str) -> None:
    """Add the fields of an example to a file with one manifest."""
    path.write_text(yaml.safe_dump(merged(yaml.safe_load(path.read_text()), yaml.safe_load(example))))


if __name__ == "__main__":
    edit(Path(sys.argv[1]), sys.stdin.read())
