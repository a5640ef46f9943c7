"""What pyproject.toml and the lock files say about the project."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
PROJECT: dict[str, Any] = tomllib.loads((ROOT / "pyproject.toml").read_text())
SCRIPTS: dict[str, str] = PROJECT["project"]["scripts"]
PROGRAMS = [name for name in SCRIPTS if not name.startswith("kubectl_complete-")]
"""The programs that a person runs. The other one is run by kubectl, and completes any word."""


def pinned(part: str) -> set[str]:
    """Return the packages of a lock file as name==version."""
    lock = (ROOT / f"requirements/{part}.lock").read_text()
    return {f"{name}=={version}" for name, version in re.findall(r"(?m)^([\w.-]+)(?:\[.+\])?==(\S+)", lock)}
