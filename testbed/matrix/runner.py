"""Select rows, and run each on a new site. Several threads may do that at once."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
import threading
from collections.abc import Iterable
from pathlib import Path

from testbed.matrix import faults, trial
from testbed.matrix.faults import Row
from testbed.matrix.site import site
from testbed.matrix.systems import SYSTEMS
from testbed.matrix.trial import Outcome

_starting = threading.Lock()
"""Only one site starts at a time, because that keeps a processor busy."""


def select(words: Iterable[str], seed: str) -> list[tuple[str, Row]]:
    """Return the systems and rows that words of the form [SYSTEM,...=]ROWS select. Raises ValueError."""
    selected = []
    for word in words:
        names, _, pattern = word.rpartition("=")
        rows = faults.select(f"random:{seed}" if pattern == "random" else pattern)
        for name in (names or "gateway").split(","):
            if name not in SYSTEMS:
                raise ValueError(f"there is no system {name}: use {', '.join(SYSTEMS)}")
            selected += [(name, row) for row in rows if all(map(SYSTEMS[name].has_part, row))]
    return list(dict.fromkeys(selected))


def run(system: str, row: Row, kept: Path, watch_s: float = trial.WATCH_S, *, only_outage: bool = False) -> Outcome:
    """Run a row on a new site, and leave the routers' logs in `kept`."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))  # a socket needs a short path
        ignore = shutil.ignore_patterns("*.sock", "state")
        stack.callback(shutil.copytree, directory, kept, ignore=ignore, dirs_exist_ok=True)
        with _starting:
            built = stack.enter_context(site(directory, SYSTEMS[system]))
        trial.await_service(built)
        return (trial.run_outage if only_outage else trial.run)(built, row, watch_s)
