"""Changes of `status.nodes[].quorum.witness`, for Events. The status has only the current state, and no time. Pure.

The witness is the Kubernetes API as a tiebreaker in a quorum. A member asks for its vote when too few peers reply.
"""

from __future__ import annotations

import dataclasses
import datetime
from collections.abc import Mapping
from typing import Any, NamedTuple

from vyos_api.states import WITNESS_TEXTS, WitnessState

REPEAT_S = 60
"""The minimum time between two Events with the same member and reason. An unreliable link can cause many changes."""


class WitnessChange(NamedTuple):
    """A change of the witness's vote for a member, to be reported in an Event."""

    member: str
    reason: str
    note: str
    warning: bool
    version: str
    """The first resourceVersion that showed the change, so that a standby operator gives the Event the same name."""
    seen: datetime.datetime


@dataclasses.dataclass(slots=True)
class WitnessChanges:
    """The recent changes of the witness's vote in one cluster."""

    latest: dict[tuple[str, str], WitnessChange] = dataclasses.field(default_factory=dict)
    """The most recent change for each member and reason."""
    _states: dict[str, str | None] = dataclasses.field(default_factory=dict)

    def observe(self, cluster: Mapping[str, Any], now: datetime.datetime) -> None:
        """Record the vote changes in a status. A member's first state is skipped, so that restarts repeat no Event."""
        entries = (cluster.get("status") or {}).get("nodes") or ()
        before = self._states
        self._states = {entry["name"]: (entry.get("quorum") or {}).get("witness") for entry in entries}
        self.latest = {key: change for key, change in self.latest.items() if change.member in self._states}
        for member, state in self._states.items():
            if member not in before or state == before[member]:
                continue
            if state not in WITNESS_TEXTS or state == WitnessState.UNUSED:
                continue
            lost = before[member] == WitnessState.GRANTED
            reason = "WitnessLost" if lost else f"Witness{state}"
            last = self.latest.get((member, reason))
            if last is None or (now - last.seen).total_seconds() >= REPEAT_S:
                self.latest[member, reason] = WitnessChange(
                    member=member,
                    reason=reason,
                    note=f"{member} {'has lost a' if lost else 'needed another'} vote: {WITNESS_TEXTS[state]}.",
                    warning=lost or state in (WitnessState.REFUSED, WitnessState.UNREACHABLE),
                    version=cluster["metadata"].get("resourceVersion", ""),
                    seen=now,
                )
