"""Fills page.template with the observations of one complete run."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from testbed import measurements
from testbed.matrix.healthy.events import EventRow
from testbed.matrix.healthy.installations import INSTALLATIONS
from testbed.matrix.healthy.switches import KINDS
from testbed.matrix.healthy.witnesses import Observation
from testbed.matrix.trial import NOTICED_S
from testbed.measurements import table

TEMPLATE = Path(__file__).with_name("page.template")


def write(observations: Mapping[EventRow, Observation], commit: str, root: Path) -> Path:
    """Write the report below `root`, and return its path."""
    wrong = [
        [f"`{row}`", "; ".join(observation.harm())] for row, observation in observations.items() if observation.harm()
    ]
    fields = dict(
        right=len(observations) - len(wrong),
        rows=len(observations),
        wrong=table(["row that is not right", "what was noticed"], wrong)
        if wrong
        else "Nothing was noticed in this run.",
        events=_events(observations),
        installations=table(
            ["installation", "what runs"], ([name, kind.title] for name, kind in INSTALLATIONS.items())
        ),
        switches=table(["switch", "behavior"], ([name, kind.title] for name, kind in KINDS.items())),
        noticed_s=f"{NOTICED_S:g}",
        provenance=measurements.provenance(commit),
    )
    return measurements.write("healthy-owner", TEMPLATE, fields, root)


def _events(observations: Mapping[EventRow, Observation]) -> str:
    sites: dict[tuple[str, str], list[str]] = {}
    for row, observation in observations.items():
        site = row.installation if row.switch == "plain" else f"{row.installation} ({row.switch})"
        event = f"`{row.event}`", str(row.action.__doc__).splitlines()[0]
        sites.setdefault(event, []).append(f"**{site}**" if observation.harm() else site)
    return table(["event", "what happens", "tried on"], ([*event, ", ".join(sites[event])] for event in sorted(sites)))
