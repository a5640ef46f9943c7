"""`make pictures`: records a failover in the lab for README.md and the lab's documentation, with a still picture.

The commands are typed into a real shell. The terminal's output is saved in the format asciicast v2
(https://docs.asciinema.org/manual/asciicast/v2/), and the picture shows the recording's last screen. This needs root
for the lab.
"""

from __future__ import annotations

import fcntl
import io
import json
import os
import pty
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time

from rich.console import Console
from rich.terminal_theme import MONOKAI
from rich.text import Text

from documents.reading import ROOT
from documents.test_run import BIN
from vyos_cluster.lab.namespaces import Lab

CAST = ROOT / "docs/failover.cast"
PICTURE = ROOT / "docs/failover.svg"
COLUMNS, LINES = 100, 24
TITLE = "vyos-cluster lab: a killed daemon, and a pulled cable"
KEY_S = 0.04
"""Time between two keys."""
PATIENCE_S = 60
STEPS = (
    ("vyos-cluster lab up examples/demo.yaml &", ("owns 192.168.0.123 (FirstClaim)", "192.168.0.123 answers")),
    ("vyos-cluster lab kill node1", ("(PeerLeft)",)),
    ("vyos-cluster lab start node1", ("the daemon of node1 is running",)),
    ("vyos-cluster lab cut node2 eth0", ("(PeerDead)", "192.168.0.123 answers again")),
    ("vyos-cluster lab down", ("The lab was removed.",)),
)
"""Commands, and the output to wait for before the next command."""


class Recorder:
    """A shell on a terminal, with all of its output."""

    def __init__(self) -> None:
        self._begun_s = time.monotonic()
        self.events: list[tuple[float, str, str]] = []
        self._terminal, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", LINES, COLUMNS, 0, 0))
        self._shell = subprocess.Popen(
            ["bash", "--norc", "--noprofile", "--noediting", "-i"],
            cwd=ROOT,
            env=os.environ | {"PATH": f"{BIN}:{os.environ['PATH']}", "PS1": "# ", "TERM": "dumb"},
            stdin=slave,
            stdout=slave,
            stderr=slave,
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        )
        os.close(slave)

    @property
    def shown(self) -> str:
        return "".join(data for _, _, data in self.events)

    def type(self, line: str) -> None:
        for key in f"{line}\n":
            os.write(self._terminal, key.encode())
            self.read(KEY_S)

    def read(self, for_s: float) -> None:
        end = time.monotonic() + for_s
        while (left := end - time.monotonic()) > 0:
            if select.select([self._terminal], [], [], left)[0]:
                data = os.read(self._terminal, 65536).decode()
                self.events.append((round(time.monotonic() - self._begun_s, 3), "o", data))

    def wait(self, since: int, *words: str) -> None:
        end = time.monotonic() + PATIENCE_S
        while not all(word in self.shown[since:] for word in words):
            if time.monotonic() > end:
                raise SystemExit(f"record: {words} did not appear:\n{self.shown}")
            self.read(0.1)

    def close(self) -> None:
        os.killpg(self._shell.pid, signal.SIGHUP)
        self._shell.wait()
        Lab("lab").sweep()


def record() -> str:
    """Run the failover and return the recording."""
    recorder = Recorder()
    try:
        recorder.read(0.5)
        for line, words in STEPS:
            since = len(recorder.shown)
            recorder.type(line)
            recorder.wait(since, *words)
            recorder.read(2)
    finally:
        recorder.close()
    header = {"version": 2, "width": COLUMNS, "height": LINES, "timestamp": int(time.time()), "title": TITLE}
    return "".join(f"{json.dumps(line)}\n" for line in (header, *recorder.events))


def screen(cast: str) -> str:
    """Return the terminal's content at the end of a recording."""
    return "".join(json.loads(line)[2] for line in cast.splitlines()[1:]).replace("\r\n", "\n").strip()


def picture(cast: str) -> str:
    """Convert the last screen of a recording to an SVG."""
    return svg(screen(cast), TITLE, COLUMNS, "failover")


def svg(output: str, title: str, columns: int, name: str) -> str:
    """Convert terminal output to an SVG without external resources."""
    console = Console(record=True, width=columns, file=io.StringIO(), force_terminal=True, color_system="truecolor")
    console.print(Text.from_ansi(output))
    drawn = console.export_svg(title=title, theme=MONOKAI, unique_id=name)
    return re.sub(r"@font-face \{.*?\}\s*", "", drawn, flags=re.DOTALL) + "\n"


def main() -> int:
    """Write the recording and the picture."""
    cast = record()
    CAST.write_text(cast)
    PICTURE.write_text(picture(cast))
    print(f"record: {CAST.relative_to(ROOT)}, {PICTURE.relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
