"""Run a module of the working tree's simulator with the product of any commit."""

from __future__ import annotations

import hashlib
import logging
import multiprocessing
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import msgspec

from testbed import commits
from testbed.paths import REPO
from testbed.shell import TestbedError

PACKAGES = ("api/src", "node-agent/src", "operator/src")
SIMULATOR = ("tests/sim", "testbed/matrix")


def short_hash(revision: str) -> str:
    return commits.git("rev-parse", "--short=8", "--verify", f"{revision}^{{commit}}").strip()


def run(module: str, product: Path, *arguments: int) -> str:
    """Return the output of a module with the product in this folder."""
    path = [*(product / package for package in PACKAGES), REPO / "tests", REPO]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, path)), "PYTHONHASHSEED": "0"}
    command = [sys.executable, "-m", module, *map(str, arguments)]
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        raise TestbedError(f"the simulator fails with the product in {product}; the base must be 0.10.0 or later")
    return done.stdout


def run_at(module: str, commit: str, *arguments: int) -> str:
    """Return the same for a commit. It is kept in build/compare, for as long as the simulator is unchanged."""
    sources = (source for folder in SIMULATOR for source in sorted((REPO / folder).rglob("*.py")))
    digest = hashlib.sha256(b"".join(source.read_bytes() for source in sources if not source.match("test_*")))
    kept = REPO / "build/compare" / "-".join(map(str, (module, commit, digest.hexdigest()[:8], *arguments)))
    if not kept.exists():
        kept.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as folder:
            commits.extract(commit, Path(folder))
            kept.write_text(run(module, Path(folder), *arguments))
    return kept.read_text()


def print_results(result_of: Callable[[int], object], timeline_of: Callable[[int], list[str]]) -> None:
    """Be the module that `run` starts. The arguments are NUMBER for a timeline, or FIRST COUNT for lines of JSON."""
    logging.disable(logging.WARNING)
    first, *count = map(int, sys.argv[1:])
    if not count:
        print(*timeline_of(first), sep="\n")
        return
    with multiprocessing.Pool(len(os.sched_getaffinity(0))) as pool:
        for result in pool.imap(result_of, range(first, first + count[0])):
            print(msgspec.json.encode(result).decode(), flush=True)
