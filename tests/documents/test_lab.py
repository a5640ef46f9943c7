"""Run the documents' blocks that are marked `run: lab`, in a lab with real daemons that the page itself starts.

The lab has the name `lab`, as on the pages. If a lab of that name already runs, these tests fail with a message. A
block with `lab up` runs in its own terminal until the end of the page. After `lab kill`, the test waits for the
failover, as a reader would. The output that a transcript shows for `lab up` must appear in any order.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from documents import reading
from documents.reading import Fence
from documents.running import BIN, marked, playground, run
from testbed import paths
from vyos_cluster.lab.namespaces import Lab

pytestmark = pytest.mark.netns
PAGES = [page for page in reading.pages() if marked(page, "lab")]
NAME = "lab"
"""The default name of a lab."""
TIMEOUT_S = 60.0
READY = ("node1 owns 192.168.0.", " answers")
MOVED = ("node2 owns 192.168.0.", "(PeerLeft)")


class Terminal:
    """A terminal in which `lab up` runs."""

    def __init__(self, block: Fence, folder: Path, log: Path, timeout_s: float = TIMEOUT_S) -> None:
        self.block = block
        self._timeout_s = timeout_s
        self._log = log
        with log.open("w") as pen:
            self._process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", block.script],
                cwd=folder,
                env=os.environ | {"PATH": f"{BIN}:{os.environ['PATH']}"},
                stdin=subprocess.DEVNULL,
                stdout=pen,
                stderr=pen,
                start_new_session=True,
            )

    @property
    def lines(self) -> list[str]:
        return reading.comparable(self._log.read_text())

    def wait(self, *words: str) -> None:
        """Wait until each of these texts was printed."""
        self._until(lambda: all(any(word in line for line in self.lines) for word in words), str(words))

    def wait_peers(self) -> None:
        """Wait until the routers hear each other. Before that, no standby could take over."""
        reports = (Lab(NAME).report, ("node1", "node2"))
        self._until(
            lambda: all(r and r["clusters"][0]["peers"]["ready"] == 1 for r in map(*reports)), "the routers to be ready"
        )

    def check_output(self) -> None:
        """Wait until everything was printed that the transcript shows."""
        self._until(lambda: set(self.block.printed) <= set(self.lines), f"{self.block.where}: {self.block.printed}")

    def close(self) -> None:
        """Send Ctrl-C, and return when the lab is gone."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGINT)
        try:
            self._process.wait(TIMEOUT_S)
        finally:
            Lab(NAME).sweep()

    def _until(self, holds: Callable[[], object], what: str) -> None:
        end = time.monotonic() + self._timeout_s
        while not holds():
            if self._process.poll() is not None or time.monotonic() > end:
                raise AssertionError(f"{what} is not in:\n{self._log.read_text()}")
            time.sleep(0.1)


@contextlib.contextmanager
def terminal(block: Fence, folder: Path, log: Path, timeout_s: float = TIMEOUT_S) -> Iterator[Terminal]:
    opened = Terminal(block, folder, log, timeout_s)
    try:
        yield opened
    finally:
        opened.close()


@pytest.fixture
def only_lab() -> Iterator[None]:
    """Wait for the tests of other pages in parallel workers: their labs have the same name."""
    with paths.locked(NAME):
        yield


@pytest.mark.usefixtures("only_lab")
@pytest.mark.timeout(180, func_only=True)
@pytest.mark.parametrize(
    "page", [pytest.param(page, marks=() if page == "docs/start.md" else pytest.mark.e2e_long) for page in PAGES]
)
def test_documented_commands_work(page: str, tmp_path: Path) -> None:
    first, *others = marked(page, "lab")
    assert " lab up " in first.script, f"{first.where}: the first block of a page must start the lab"
    folder = tmp_path / "page"
    folder.mkdir()
    with terminal(first, playground(page, folder), tmp_path / "log") as up:
        up.wait(*READY, *(line for line in first.printed if "are open" in line))
        up.wait_peers()
        for block in others:
            run([block], folder)
            if " lab kill " in block.script:
                up.wait(*MOVED)
            elif " lab start " in block.script:
                up.wait_peers()
        up.check_output()
    assert Lab(NAME).namespaces() == []
