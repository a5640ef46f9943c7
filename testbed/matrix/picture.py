"""Draws a bar for each single fault and each compared system, narrow enough to be legible on a phone."""

from __future__ import annotations

from pathlib import Path

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from testbed.matrix.comparison import COMPARED, WINDOW_S, Outcomes, Service, sections, service
from testbed.matrix.faults import Fault
from testbed.matrix.judge import Outcome

COLORS = {Service.SERVED: "#0072b2", Service.NOT_SERVED: "#d55e00", Service.IMPOSSIBLE: "#808080"}
"""From the palette of Okabe and Ito, for readers with color blindness."""
SIZE_IN = 4.8, 9.2


def draw(outcomes: Outcomes, path: Path) -> None:
    """Write the picture. Its background is white, so that it is legible on dark pages."""
    lines: list[tuple[Fault | None, str]] = []
    for heading, labels in sections().items():
        lines += [(None, heading), *labels.items()]
    # With a salt, the same results give the same file.
    with mpl.rc_context({"font.size": 9.5, "svg.hashsalt": "matrix"}):
        figure = Figure(figsize=SIZE_IN, layout="constrained", facecolor="white")
        columns = figure.subplots(ncols=len(COMPARED), sharey=True)
        for axes, (system, title) in zip(columns, COMPARED.items(), strict=True):
            axes.set_title(title, loc="left", size=9.5, weight="bold", pad=0)
            axes.set(xlim=(0, WINDOW_S), ylim=(len(lines) - 0.5, -0.5), xticks=[], frame_on=False)
            axes.tick_params(length=0)
            for y, (fault, _) in enumerate(lines):
                if fault is not None:
                    _bar(axes, y, fault, outcomes[system][(fault,)])
        columns[0].set_yticks(range(len(lines)), [label for _, label in lines])
        for text, (fault, _) in zip(columns[0].get_yticklabels(), lines, strict=True):
            text.set_weight("normal" if fault else "bold")
        figure.legend(
            handles=[Patch(color=color, label=kind.value) for kind, color in COLORS.items()],
            title=f"Seconds that clients lose in a fault of {WINDOW_S} s",
            title_fontproperties={"weight": "bold", "size": 11},
            loc="outside upper center",
            ncols=len(COLORS),
            frameon=False,
            handlelength=1,
        )
        figure.savefig(path, metadata={"Date": None, "Creator": None})


def _bar(axes: Axes, y: int, fault: Fault, outcome: Outcome) -> None:
    axes.barh(y, WINDOW_S, 0.88, color="#f0f0f0")
    axes.barh(y, outcome.lost_s, 0.88, color=COLORS[service((fault,), outcome)])
    x, color = (1, "white") if outcome.lost_s > WINDOW_S / 2 else (outcome.lost_s + 1, "black")
    axes.text(x, y, f"{outcome.lost_s:.2g}", va="center_baseline", size=8.5, color=color)
