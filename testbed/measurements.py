"""Writes the reports in benchmarks/results/, and joins their summaries into docs/measurements.md.

Each measurement has one report: a summary, the line SUMMARY_END, and all figures. It rewrites no other report, so the
reports may be from different runs and clones. `make generate` joins them again.
"""

from __future__ import annotations

import itertools
import os
import platform
import re
import string
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from testbed.paths import REPO
from vyos_api import __version__

PAGE = Path("docs/measurements.md")
PLOTS = Path("docs/measurements")
RESULTS = Path("benchmarks/results")
REPORTS = ("faults", "healthy-owner", "smallest-manifest", "benchmarks", "commands")
SUMMARY_END = "<!-- The text above is also in docs/measurements.md. -->\n"
DOCS = "../../docs/"
"""The start of a link from a report to the manual."""
_INTRODUCTION = """\
# Measurements

<!-- `make generate` joins this page from the reports in benchmarks/results/. Each names the template to edit. -->

What clients notice of faults and of routine events, and what VyosCluster costs, beside keepalived. Routers, switches
and clients are network namespaces that share one kernel: **nothing was measured with a physical switch or cable.**
To repeat a measurement, run its command in a clone, as root on an idle Debian 12.
"""
_PROVENANCE = re.compile(r"(?:\.\nMeasured|,)? on [\d-]+, with commit `\w+`, on (.+)(?=\.$)", re.MULTILINE)
"""The result of `provenance` in a summary. The page leaves it out, and names the version and the machine once."""
_VERSION = re.compile(r"<!-- Generated .* by version (\S+)\. ")


def write(name: str, template: Path, fields: Mapping[str, object], root: Path) -> Path:
    """Write a report below `root`, and return its path. If that is the repository, update the page, too."""
    path = root / RESULTS / f"{name}.md"
    path.parent.mkdir(parents=True, exist_ok=True)
    text = string.Template(template.read_text()).substitute(fields, docs=DOCS, summary_end=SUMMARY_END)
    comment = f"<!-- Generated from {template.relative_to(REPO)} by version {__version__}. Edit the template. -->"
    path.write_text(f"{comment}\n{text}")
    if root == REPO:
        (REPO / PAGE).write_text(page())
    return path


def plot_path(name: str, root: Path) -> Path:
    """Return the file for a plot of a report below `root`, and create its directory."""
    (root / PLOTS).mkdir(parents=True, exist_ok=True)
    return root / PLOTS / f"{name}.svg"


def page() -> str:
    """Return the text of docs/measurements.md."""
    reports = {name: (REPO / RESULTS / f"{name}.md").read_text() for name in REPORTS}
    return "\n".join([_INTRODUCTION, _origin(reports.values()), *itertools.starmap(_summary, reports.items())])


def _origin(reports: Collection[str]) -> str:
    """Return what was measured, and where. It names the version only if all reports have the same."""
    versions = {match[1] if (match := _VERSION.match(report)) else None for report in reports}
    product = f"VyosCluster {versions.pop()}" if len(versions) == 1 and None not in versions else "VyosCluster"
    machines = sorted({machine for report in reports for machine in _PROVENANCE.findall(report)})
    return f"{product} was measured on {' and on '.join(machines)}.\nEach report has its date and its commit.\n"


def _summary(name: str, report: str) -> str:
    _comment, text = report.split("\n", 1)
    summary, _figures = text.split(SUMMARY_END)
    section = re.sub(r"^#", "##", _PROVENANCE.sub("", summary), flags=re.MULTILINE).replace(DOCS, "")
    return f"{section}All figures and the details of the method are in `{RESULTS / name}.md`.\n"


def provenance(commit: str) -> str:
    """Return when, with which code and where a measurement has just run, as the end of a sentence."""
    return f"on {time.strftime('%Y-%m-%d')}, with commit `{commit}`, on {machine()}"


def machine() -> str:
    """Return the CPU, memory, kernel and distribution in one line."""
    cpuinfo = Path("/proc/cpuinfo").read_text()
    models = re.findall(r"^model name\s*: (.+)$", cpuinfo, re.MULTILINE) or [platform.machine()]
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    system = platform.freedesktop_os_release().get("PRETTY_NAME", "")
    return (
        f"{os.cpu_count()} x {models[0]}, {memory_gib:.0f} GiB, Linux {platform.release()}, {system}, "
        f"Python {platform.python_version()}"
    )


def table(headings: Sequence[str], lines: Iterable[Sequence[str]]) -> str:
    """Return a table in Markdown."""
    return "\n".join(f"| {' | '.join(line)} |" for line in (headings, ["---"] * len(headings), *lines))
