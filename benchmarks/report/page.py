"""Fills page.template with the results of one run. Every statement about the results is computed here."""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks import false_takeovers
from benchmarks.failover.plan import MAIN_SETTING
from benchmarks.gateway.takeover import TIMEOUTS_MS
from benchmarks.recording import Results
from benchmarks.report import plots, summary
from benchmarks.report.comparisons import NAMES, Comparison, Spread, behind, level, number, sections, systems
from testbed import measurements

TEMPLATE = Path(__file__).with_name("page.template")
HEADINGS = {
    "failover": "failover",
    "connections": "connections",
    "growth": "many LANs",
    "takeover": "fast takeover",
    "forwarding": "forwarding",
    "rest": "at rest",
    "sync": "connection sync",
}


def write(results: Results, root: Path) -> Path:
    """Write the report and its plots below `root`, and return the path of the report."""
    run, by_section = results.run, sections(results)
    versions = {NAMES.get(name, name): version for name, version in run["versions"].items()}
    shown = [name for name in dict.fromkeys(NAMES.values()) if name in versions]
    compared = [comparison for section in by_section.values() for comparison in section]
    plain_us = [row["plain_ns"] / 1000 for row in results.gateway if row["trial"] == "forwarding"]
    fields = {
        "summary": summary.table(compared),
        "leads": "\n".join(summary.leads(compared)),
        "plain_us": number(statistics.median(plain_us or [math.nan])),
        "commit": f"commit `{run['commit']}`" if run["commit"] else "**uncommitted code**",
        "date": run["started"].partition("T")[0],
        "machine": run["machine"],
        "steal": f"{run['steal']:.1%}",
        "floor": number(statistics.median([row["floor_ms"] for row in results.trials] or [math.nan])),
        "versions": ", ".join(f"{name} {versions[name]}" for name in shown),
        "behind": "\n".join(behind(compared)) or "Nowhere in this run.",
        "level": "\n".join(level(compared)) or "Nowhere in this run.",
        "configurations": "\n\n".join(_configurations(results)),
        "tables": tables(results),
        "false_takeovers": false_takeovers.sentence(run["false_takeovers"]),
        "problems": "".join(f"* {problem}\n" for problem in _problems(results)),
    }
    for name, comparisons in by_section.items():
        fields[name] = "Not measured in this run."
        if plotted := [comparison for comparison in comparisons if comparison.plotted]:
            plots.draw(plotted, measurements.plot_path(name, root))
            titles = "; ".join(comparison.title for comparison in plotted)
            fields[name] = f"![{titles}]({measurements.DOCS}measurements/{name}.svg)"
    return measurements.write("benchmarks", TEMPLATE, fields, root)


def tables(results: Results) -> str:
    """Return a Markdown table for each plot."""
    return "\n\n".join(
        _table(HEADINGS[name], comparisons) for name, comparisons in sections(results).items() if comparisons
    )


def _table(heading: str, comparisons: Sequence[Comparison]) -> str:
    names = systems(comparisons)
    lines = [[heading, *names], ["---"] * (len(names) + 1)]
    for comparison in comparisons:
        counts = sorted({spread.n for case in comparison.cases.values() for spread in case.values()})
        n = f"{counts[0]} to {counts[-1]}" if len(counts) > 1 else counts[0]
        lines.append([f"**{comparison.title}** (n = {n})", *[""] * len(names)])
        lines += ([label, *(_cell(case.get(name)) for name in names)] for label, case in comparison.cases.items())
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _cell(spread: Spread | None) -> str:
    if spread is None:
        return "–"
    median, least, most = map(number, (spread.median, spread.least, spread.most))
    return median if least == most else f"{median} ({least} to {most})"


def _configurations(results: Results) -> Iterator[str]:
    """Return the paragraphs of a folded section for each kind of trial, with the files of all its systems."""
    failovers = [row for row in results.trials if row["setting"] == MAIN_SETTING]
    takeovers = [row for row in results.takeover if row["timeout_ms"] == TIMEOUTS_MS[0]]
    kinds = {
        "Failover, and costs at rest": [row for row in failovers if row["links"] == 1],
        "Link cut": [row for row in failovers if row["links"] == 2],
        "NAT gateway": [row for row in results.gateway if row["trial"] == "survival"],
        "Virtual MAC": [row for row in results.gateway if row["trial"] == "outage"],
        "Fast takeover": [row for row in takeovers if row["trial"] == "survival"],
    }
    shown: set[str] = set()
    for kind, rows in kinds.items():
        if not rows:
            continue
        files = {row["system"]: row["files"] for row in rows}
        yield f'<details markdown="1">\n<summary>{kind}</summary>'
        for system, title in NAMES.items():
            for name, text in files.get(system, {}).items():
                if text not in shown:
                    shown.add(text)
                    language = "yaml" if name.endswith(".yaml") else "text"
                    yield f"{title}, `{name}`:\n\n```{language}\n{text}```"
        yield "</details>"


def _problems(results: Results) -> Iterator[str]:
    for row in results.failover:
        case = f"{row['system']}, setting {row['setting']}, {row['fault']}"
        if unfinished := row["n"] - row["moved_n"]:
            yield f"The pair had not recovered when {unfinished} of {row['n']} trials ended: {case}."
        if row["invalid_n"]:
            yield f"Trials that are left out because they began with the wrong owner: {row['invalid_n']} of {case}."
    for job in results.run["failed"]:
        yield f"This measurement failed, and is left out: {job}."
