"""Run the marked blocks of a page, in a folder with the repository's and the page's files."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from documents import reading
from documents.reading import ROOT, Fence
from testbed.apiserver import ApiServer
from testbed.programs.bins import bins

TIMEOUT_S = 300
"""Time limit for one page. A command takes about a second on an idle machine."""
BIN = Path(sys.executable).parent
"""The folder of the project's own commands."""
MARK = "--- block"
"""Separates the output of the blocks."""


def playground(page: str, folder: Path) -> Path:
    """Fill a folder in which a page's commands find the files that they name. What they write stays in it.

    Files that are already there stay as they are, because a reader keeps them from one page to the next.
    """
    present = {entry.name for entry in folder.iterdir()}
    for entry in ROOT.iterdir():
        if entry.name not in (".git", "build", *present):
            (folder / entry.name).symlink_to(entry)
    for fence in reading.fences(page):
        if fence.file and fence.file not in present:
            (folder / fence.file).write_text(fence.text)
    return folder


def api_environment(api: ApiServer, home: Path) -> dict[str, str]:
    """Return the variables with which kubectl and helm are found, and with which they find the API server."""
    places = {f"HELM_{kind}_HOME": str(home / kind.lower()) for kind in ("CACHE", "CONFIG", "DATA")}
    path = f"{bins()}:{os.environ['PATH']}"
    return {"KUBECONFIG": str(api.kubeconfig), "PATH": path, "NO_PROXY": "*", **places}


def run(blocks: Iterable[Fence], folder: Path, **environment: str) -> str:
    """Run blocks one after the other in one shell, compare the output with the transcripts, and return all output."""
    blocks = list(blocks)
    everything = os.environ | environment
    begin = [f"echo '{MARK} {block.where}' | tee /dev/stderr\n" for block in blocks]
    done = subprocess.run(
        ["bash", "-euo", "pipefail"],
        input="".join(f"{first}{block.script}" for first, block in zip(begin, blocks, strict=True)),
        cwd=folder,
        env=everything | {"PATH": f"{BIN}:{everything['PATH']}"},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    parts = done.stdout.split(f"{MARK} ")[1:]
    outputs = [part.partition("\n")[2] for part in parts]
    for block, printed in zip(blocks, outputs, strict=True):
        if block.language == "console":
            assert reading.comparable(printed) == block.printed, block.where
    return "".join(outputs)


def marked(page: str, *ways: str) -> list[Fence]:
    """Return the blocks of a page that are run in one of these ways."""
    return [f for f in reading.fences(page) if f.ways & set(ways)]
