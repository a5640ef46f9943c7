"""Draws comparisons as horizontal bars, in one narrow column that is legible on a phone."""

from __future__ import annotations

import math
from collections.abc import Sequence
from pathlib import Path

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.patches import Patch

from benchmarks.report.comparisons import OURS, Comparison, number, systems

COLORS = {
    OURS: "#0072b2",
    "keepalived": "#e69f00",
    "fast keepalived": "#d55e00",
    "newest keepalived": "#cc79a7",
    "heartbeat": "#a0a0a0",
    "conntrackd": "#e69f00",
}
"""From the palette of Okabe and Ito, for readers with color blindness."""
WIDTH_IN, BAR_IN, TITLE_IN, LEGEND_IN = 4.8, 0.16, 0.42, 0.3
VALUES_PT = 46
"""Width of the column with the medians, between the labels and the bars."""
GAP = 0.7
"""Between two cases, in bars."""


def draw(comparisons: Sequence[Comparison], path: Path) -> None:
    """Write a plot with a panel for each comparison. Its background is white, so that it is legible on dark pages."""
    names = systems(comparisons)
    bars = [sum(len(case) + GAP for case in comparison.cases.values()) for comparison in comparisons]
    columns = 2 if len(names) > 3 else len(names)
    height_in = sum(bars) * BAR_IN + len(bars) * TITLE_IN + LEGEND_IN * len(names) / columns
    with mpl.rc_context(
        {"font.size": 10.5, "svg.hashsalt": "bench"}
    ):  # with a salt, the same results give the same file
        figure = Figure(figsize=(WIDTH_IN, height_in), layout="constrained", facecolor="white")
        panels = figure.subplots(len(bars), squeeze=False, height_ratios=bars)[:, 0]
        for axes, comparison in zip(panels, comparisons, strict=True):
            _panel(axes, comparison)
        keys = [Patch(color=COLORS[name], label=name) for name in names]
        figure.legend(handles=keys, loc="outside upper center", ncols=columns, frameon=False, handlelength=1)
        figure.savefig(path, metadata={"Date": None, "Creator": None})


def _panel(axes: Axes, comparison: Comparison) -> None:
    # heartbeat can be a hundred times slower than the others, whose bars would then be invisible.
    medians = [(name, spread.median) for case in comparison.cases.values() for name, spread in case.items()]
    others = [median for name, median in medians if name != "heartbeat"] or [math.inf]
    edge = min(1.1 * max(median for _, median in medians), 3 * max(others))
    if edge <= 0:  # by chance, an added cost can be negative
        edge = 1
    y, middles = 0.0, []
    for case in comparison.cases.values():
        middles.append(y + (len(case) - 1) / 2)
        for name in (name for name in COLORS if name in case):
            spread, end = case[name], min(case[name].most, edge)
            axes.barh(y, min(spread.median, edge), 0.86, color=COLORS[name])
            if spread.median > edge:
                axes.text(0.93 * edge, y, "//", color="white", va="center", size=15, weight="bold")
            else:
                axes.plot([spread.least, end], [y, y], color="black", linewidth=0.8)
            weight = "bold" if name == OURS else "normal"
            axes.text(-edge / 50, y, number(spread.median), ha="right", va="center_baseline", size=9.5, weight=weight)
            y += 1
        y += GAP
    labels = [name.replace(", ", ",\n") for name in comparison.cases]
    axes.set(xlim=(0, edge), ylim=(y - GAP - 0.2, -0.8), xticks=[], yticks=middles, yticklabels=labels)
    axes.tick_params(length=0, pad=VALUES_PT)
    axes.spines[["top", "right", "bottom"]].set_visible(False)
    # The title starts at the edge of the figure, because it may be wider than the bars.
    title = axes.annotate(
        comparison.title, (0.015, 1), (0, 6), ("figure fraction", "axes fraction"), "offset points", weight="bold"
    )
    title.set_in_layout(False)
    axes.set_title(" ", pad=12)  # room for it
