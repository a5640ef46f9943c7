"""Directories of the testbed, all outside the repository.

Build results are in the cache. Each directory's name has a hash of everything that determines its content, so that a
change causes a new build. The files of the running testbed are in STATE.
"""

import fcntl
import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from testbed.layout import PREFIX
from testbed.shell import TestbedError

HERE = Path(__file__).resolve().parent
REPO = HERE.parent
STATE = Path(f"/run/{PREFIX}-testbed")


def cache() -> Path:
    """Return the cache directory, and create it if needed. VYOS_CLUSTER_CACHE overrides its path."""
    xdg = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    path = Path(os.environ.get("VYOS_CLUSTER_CACHE") or f"{xdg}/vyos-cluster")
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise TestbedError(f"{path}: {error.strerror}; set XDG_CACHE_HOME to a writable directory") from None
    return path.resolve()


def digest(*parts: Path | str) -> str:
    """Return a short hash of texts, files and directories, for use as a cache key."""
    total = hashlib.sha256()
    for part in parts:
        if isinstance(part, str):
            total.update(b"text\0" + part.encode() + b"\0")
            continue
        files = sorted(p for p in part.rglob("*") if p.is_file()) if part.is_dir() else [part]
        for file in files:
            if "__pycache__" in file.parts:
                continue
            mode = file.stat().st_mode & 0o777
            total.update(f"{file.relative_to(part.parent)}\0{mode:o}\0".encode())
            total.update(hashlib.sha256(file.read_bytes()).digest())
    return total.hexdigest()[:12]


@contextmanager
def locked(name: str) -> Iterator[None]:
    """Hold a lock during a `with` block, so that only one process builds `name`. The others wait and then find the
    result.
    """
    with open(cache() / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
