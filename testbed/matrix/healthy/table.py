"""The table of routine events: the site of a row, and the report."""

from __future__ import annotations

import collections
import contextlib
import fnmatch
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from testbed.matrix.healthy import trial
from testbed.matrix.healthy.events import ROWS, EventRow
from testbed.matrix.healthy.installations import INSTALLATIONS, Installation
from testbed.matrix.healthy.switches import KINDS, Switches
from testbed.matrix.judge import NOTICED_S, Outcome
from testbed.matrix.runner import Table
from testbed.matrix.site import network
from testbed.measurements import table


class HealthyOwner(Table[EventRow, Installation]):
    report = "healthy-owner"
    template = Path(__file__).with_name("page.template")
    everything = ("*",)
    sites = 14

    def matching(self, pattern: str) -> list[EventRow]:
        """A pattern has the form EVENT[:INSTALLATION[:SWITCH]]."""
        rows = [row for row in ROWS if fnmatch.fnmatch(f"{row}:", f"{pattern}:*")]
        if not rows:
            raise ValueError(f"{pattern} matches no row: use {' '.join(map(str, ROWS))}")
        return rows

    @contextlib.contextmanager
    def site(self, row: EventRow, directory: Path, layers: Sequence[Path]) -> Iterator[Installation]:
        installation = INSTALLATIONS[row.installation]
        with network(directory, interfaces=installation.interfaces) as routers:
            site = installation(routers, Switches(routers, KINDS[row.switch]), layers)
            site.start()
            yield site

    def judge(self, row: EventRow, site: Installation) -> Outcome:
        return trial.run(site, row)

    def describe(self, row: EventRow) -> str:
        switch = "" if row.switch == "plain" else f" {KINDS[row.switch].title}"
        return f"{row.words} Tried with {INSTALLATIONS[row.installation].name}.{switch}"

    def fields(self, outcomes: Mapping[EventRow, Outcome], results: Path, root: Path) -> dict[str, object]:
        sites = collections.defaultdict(list)
        for row, outcome in outcomes.items():
            site = row.installation if row.switch == "plain" else f"{row.installation} ({row.switch})"
            sites[f"`{row.event}`", row.words].append(f"**{site}**" if outcome.findings else site)
        events = ([*event, ", ".join(sites[event])] for event in sorted(sites))
        installations = ([name, kind.title] for name, kind in INSTALLATIONS.items())
        return {
            "events": table(["event", "what happens", "tried on"], events),
            "installations": table(["installation", "what runs"], installations),
            "switches": table(["switch", "behavior"], ([name, kind.title] for name, kind in KINDS.items())),
            "noticed_s": f"{NOTICED_S:g}",
        }
