"""Installs Python packages of the testbed in a temporary environment, so that it needs no virtual environment."""

import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from testbed.paths import cache
from testbed.shell import run


@contextmanager
def installed(lock: Path, parent: Path | None = None) -> Iterator[Path]:
    """Install the packages of a lock file during a `with` block. Yield the directory of their environment.

    It is in `parent`, or else in the cache.
    """
    with tempfile.TemporaryDirectory(dir=parent or cache(), prefix=".wheels-") as folder:
        run(sys.executable, "-m", "venv", folder)
        install = ("install", "-q", "--disable-pip-version-check", "--no-deps", "--only-binary", ":all:")
        run(f"{folder}/bin/python", "-m", "pip", *install, "--require-hashes", "-r", str(lock))
        yield Path(folder)
