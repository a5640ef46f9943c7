"""Measures the time from a clean clone to a failover, with only the commands of README.md.

    PYTHONPATH=tests .venv/bin/python -m hack.newcomer

It clones the last commit to a temporary directory, and runs the blocks that are marked `run: lab`, including `make
setup`. This is a measurement, not a test: it needs the package index.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from documents.reading import ROOT
from documents.test_lab import MOVED, READY, terminal
from documents.test_run import marked, run

PROMISED_S = 180
"""The time that README.md promises."""


def main() -> int:
    """Measure. Return 1 if it took too long."""
    begun_s = time.monotonic()

    def print_time(what: str) -> None:
        print(f"{time.monotonic() - begun_s:6.1f} s  {what}", flush=True)

    first, kill = marked("README.md", "lab")
    with tempfile.TemporaryDirectory(prefix="vyos-cluster-newcomer-") as folder:
        clone = Path(folder) / "clone"
        os.environ |= {
            "UV_CACHE_DIR": f"{folder}/cache",
            "PIP_NO_CACHE_DIR": "1",
        }  # an empty cache, as on a new machine
        subprocess.run(["git", "clone", "--quiet", f"file://{ROOT}", str(clone)], check=True)
        print_time("cloned")
        with terminal(first, clone, Path(folder) / "log", 2 * PROMISED_S) as up:
            up.wait("up: node1, node2")
            print_time("installed (`make setup`), and the lab is up")
            up.wait(*READY)
            print_time("node1 owns the address, and it answers")
            up.wait_peers()
            run([kill], clone)
            up.wait(*MOVED)
            took_s = time.monotonic() - begun_s
            print_time("node1 was killed; node2 owns the address, and it answers again")
    print(f"{took_s:.0f} s in total, on {os.cpu_count()} CPUs; README.md promises {PROMISED_S} s")
    return int(took_s > PROMISED_S)


if __name__ == "__main__":
    sys.exit(main())
