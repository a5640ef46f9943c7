"""Computes the values of a trial from what was observed. Pure: no clock, no socket.

A trial has a fault at `fault_ns`, and a repair at `heal_ns` if both daemons are still alive. Outages are measured
separately before and after the repair, because the takeover and the return are different events.
"""

from __future__ import annotations

import bisect
import dataclasses
import itertools
from collections.abc import Iterable, Mapping, Sequence

from benchmarks.failover.lan import Change
from benchmarks.failover.probe import EVERY_NS, Seen
from benchmarks.failover.words import FREEZES, JUDGED, Fault

MS = 1_000_000
EARLY_NS = 200 * MS
"""Outages are measured from this time before the fault, because they start with the last reply before it."""
RETURN_NS = 500 * MS
"""Probes from the last part of a trial are never counted as lost, because their replies may still come."""
FAREWELL_NS = 2 * MS
"""A frame that arrives this soon after the fault was sent before it. This includes the delay of the harness."""


@dataclasses.dataclass(frozen=True, slots=True)
class Course:
    """The observations of one trial. Times are nanoseconds of the wall clock."""

    fault: Fault
    dead_ms: float
    """The real dead time of the system."""
    fault_ns: int
    heal_ns: int | None
    old: str
    new: str
    held: frozenset[str]
    """The routers that had the address at the time of the fault."""
    changes: Sequence[Change]
    seen: Seen


def measure(course: Course) -> dict[str, float | int | None]:
    """Return all values of a trial. They are in milliseconds, unless they are counts."""
    seen, since, end = course.seen, course.fault_ns, course.heal_ns or course.seen.end_ns
    held = course.held - ({course.old} if course.fault is Fault.POWER_OFF else set())
    changes = [c for c in course.changes if c.at_ns >= since - EARLY_NS]
    if (
        course.fault is Fault.POWER_OFF
    ):  # a machine without power serves nothing, although its namespace still has the address
        changes = [c for c in changes if c.node != course.old]
    added_ns = next((c.at_ns for c in changes if c.node == course.new and c.holds and c.at_ns >= since), None)
    both, nobody = spans(held, changes, since, end)
    figures: dict[str, float | int | None] = {
        "outage_ms": _ms(longest_gap(seen, since - EARLY_NS, end)),
        "lost": lost(seen, since, end),
        "took_ms": None if added_ns is None else _ms(added_ns - since),
        "floor_ms": _ms(longest_gap(seen, seen.begin_ns + EARLY_NS, since)),
        "stalls": seen.stalls,
        "both_ms": _ms(both),
        "nobody_ms": _ms(nobody),
    }
    last_ns = last_frame(seen, course.old, since)
    if course.fault in JUDGED and added_ns is not None and last_ns is not None:
        figures["over_dead_ms"] = round(_ms(added_ns - last_ns) - course.dead_ms, 2)
    if course.heal_ns is not None:
        figures |= _healing(course, held, changes, course.heal_ns)
    return figures


def longest_gap(seen: Seen, since: int, until: int) -> int:
    """Return the longest time without a reply that overlaps the window. The end of the window counts as a reply.

    If the client is late with its next request after a reply, that delay is its own, and does not count.
    """
    answers = sorted(when for when, _, _ in seen.answers)
    before = max((a for a in answers if a < since), default=since)
    inside = [a for a in answers if since <= a <= until]
    longest_ns = 0
    for reply_ns, next_reply_ns in itertools.pairwise([before, *inside, until]):
        next_request = bisect.bisect_right(seen.sent_ns, reply_ns)
        if next_request < len(seen.sent_ns):
            begin_ns = max(reply_ns, seen.sent_ns[next_request] - EVERY_NS)
            longest_ns = max(longest_ns, next_reply_ns - begin_ns)
    return longest_ns


def lost(seen: Seen, since: int, until: int) -> int:
    """Return the number of probes in the window that were never answered."""
    answered = {number for _, number, _ in seen.answers}
    last = min(until, seen.end_ns - RETURN_NS)
    return sum(since <= at <= last and number not in answered for number, at in enumerate(seen.sent_ns))


def spans(held: Iterable[str], changes: Iterable[Change], since: int, until: int) -> tuple[int, int]:
    """Return how long both routers had the address, and how long none had it."""
    holders, at, both, nobody = set(held), since, 0, 0
    for change in [*sorted(changes, key=lambda c: c.at_ns), None]:
        now = until if change is None else min(max(change.at_ns, since), until)
        both += (now - at) * (len(holders) > 1)
        nobody += (now - at) * (not holders)
        at = now
        if change is None or change.at_ns > until:
            break
        (holders.add if change.holds else holders.discard)(change.node)
    return both, nobody


def last_frame(seen: Seen, node: str, fault_ns: int) -> int | None:
    """Return when the client received the last frame that the node sent before the fault."""
    return max((when for when, sender in seen.frames if sender == node and when < fault_ns + FAREWELL_NS), default=None)


def _healing(
    course: Course, held: Iterable[str], changes: Sequence[Change], heal_ns: int
) -> Mapping[str, float | int | None]:
    owners = set(held)
    for change in changes:
        if change.at_ns < heal_ns:
            (owners.add if change.holds else owners.discard)(change.node)
    after = [c for c in changes if c.at_ns >= heal_ns]
    end = course.seen.end_ns
    both, nobody = spans(owners, after, heal_ns, end)
    figures: dict[str, float | int | None] = {}
    if course.fault in FREEZES:
        # count only the time directly after the thaw; in a later failback, both have the address by design
        figures["thaw_both_ms"] = _ms(spans(owners, after, heal_ns, min(end, heal_ns + round(course.dead_ms * MS)))[0])
    return figures | {
        "heal_outage_ms": _ms(longest_gap(course.seen, heal_ns, end)),
        "heal_lost": lost(course.seen, heal_ns, end),
        "heal_both_ms": _ms(both),
        "heal_nobody_ms": _ms(nobody),
        "heal_settled_ms": _ms(after[-1].at_ns - heal_ns) if after else 0.0,
    }


def _ms(ns: int) -> float:
    return round(ns / MS, 2)
