"""`make pictures`: records `make demo` for README.md, as an animated SVG in which each line appears at its real time.

GitHub plays such a file, but no terminal recording.
"""

from __future__ import annotations

import html
import itertools
import subprocess
import sys
import textwrap
import time
from collections.abc import Sequence

from testbed.product import ROOT

PICTURE = ROOT / "docs/pictures/failover.svg"
FIRST, LAST = "$ kubectl get vyosclusters", "has taken over"
"""The recording begins when the gateway is ready. It omits the Events and the cleanup."""
POWER_CUT = "cutting the power"
"""The lines before this one are there from the start, so that the picture is never empty."""
COLUMNS, COLUMN_PX, LINE_PX, MARGIN_PX = 96, 8.4, 18, 16
PAUSE_MAX_S, HOLD_S = 4.0, 12.0
"""Longer waits are shortened, and the last screen stays before the recording repeats."""


def record() -> list[tuple[float, str]]:
    """Run the demo. Returns the lines to show, each with the seconds since the line before it."""
    command = [sys.executable, "-m", "hack.demo", "--on=lab"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as demo:
        assert demo.stdout is not None
        timed = [(time.monotonic(), line.rstrip()) for line in demo.stdout]
    if demo.returncode != 0:
        raise SystemExit("\n".join(line for _, line in timed))
    lines = [(now_s - before_s, line) for (before_s, _), (now_s, line) in itertools.pairwise(timed)]
    begin = next(i for i, (_, line) in enumerate(lines) if FIRST in line)
    end = next(i for i, (_, line) in enumerate(lines) if "  event " in line)
    cut = next(i for i, (_, line) in enumerate(lines) if POWER_CUT in line)
    at_once = [(0.0, line) for _, line in lines[begin:cut]]
    return [
        *at_once,
        (2.0, lines[cut][1]),
        *lines[cut + 1 : end],
        (1.0, next(line for _, line in lines if LAST in line)),
    ]


def picture(lines: Sequence[tuple[float, str]]) -> str:
    """Return the SVG. A viewer without animations shows the last screen."""
    times_s = list(itertools.accumulate(min(pause_s, PAUSE_MAX_S) for pause_s, _ in lines))
    total_s = times_s[-1] - times_s[0] + HOLD_S
    rows = [
        (
            100 * (at_s - times_s[0]) / total_s,
            row,
            "#7ee787" if LAST in line else "#79c0ff" if "$ " in line else "#e6edf3",
        )
        for at_s, (_, line) in zip(times_s, lines, strict=True)
        for row in textwrap.wrap(line, COLUMNS, subsequent_indent=" " * 9) or [""]
    ]
    width, height = round(COLUMNS * COLUMN_PX) + 2 * MARGIN_PX, len(rows) * LINE_PX + 2 * MARGIN_PX
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">',
        "<style>text { font: 14px Menlo, Consolas, 'DejaVu Sans Mono', monospace; white-space: pre }",
        "@media (prefers-reduced-motion) { text { animation: none !important } }",
        *(
            f"@keyframes r{i} {{ 0% {{ opacity: 0 }} {at:.2f}%, 100% {{ opacity: 1 }} }}"
            for i, (at, _, _) in enumerate(rows)
        ),
        '</style><rect width="100%" height="100%" rx="8" fill="#0d1117"/>',
        *(
            f'<text x="{MARGIN_PX}" y="{MARGIN_PX + 13 + i * LINE_PX}" fill="{color}" xml:space="preserve"'
            f' style="animation: r{i} {total_s:.1f}s step-end infinite">{html.escape(row)}</text>'
            for i, (_, row, color) in enumerate(rows)
            if row
        ),
        "</svg>\n",
    ]
    return "\n".join(parts)


if __name__ == "__main__":
    PICTURE.write_text(picture(record()))
    print(f"record: {PICTURE.relative_to(ROOT)}")
