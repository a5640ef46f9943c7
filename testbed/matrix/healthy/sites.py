"""What a table needs to run many sites of machines side by side."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from testbed.machines import cgroups
from testbed.matrix.healthy import image
from testbed.paths import cache

STAGGER_S = 8
"""The shortest time between the starts of two sites. A start keeps a processor busy for some seconds."""
_starting = threading.Lock()


@contextlib.contextmanager
def layers(product: str | None) -> Iterator[list[Path]]:
    """Build the root file system of all machines. Afterwards, remove it and their cgroups."""
    os.umask(0o022)  # the daemon rejects hooks that others can write, and D-Bus must read the root file system
    with tempfile.TemporaryDirectory(dir=cache()) as folder:
        yield image.build(Path(folder), product)
    for cgroup in cgroups.leftovers():
        with contextlib.suppress(OSError):  # a testbed uses it, too
            cgroup.rmdir()


@contextlib.contextmanager
def directory(kept: Path) -> Iterator[Path]:
    """Create the directory of a site. Afterwards, leave the routers' journals and manifests in `kept`."""
    with tempfile.TemporaryDirectory(dir=cache()) as folder:  # like the nodes' disks
        try:
            yield Path(folder)
        finally:
            ignore = shutil.ignore_patterns("*.sock", "disk", "hooks", "client", "server")
            shutil.copytree(folder, kept, ignore=ignore, dirs_exist_ok=True)


@contextlib.contextmanager
def turn_to_start() -> Iterator[None]:
    """Keep other sites from starting during a `with` block, which lasts for at least STAGGER_S."""
    with _starting:
        next_start_s = time.monotonic() + STAGGER_S
        yield
        time.sleep(max(0, next_start_s - time.monotonic()))
