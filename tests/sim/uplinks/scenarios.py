"""Draw a scenario from its number: routers, the times of their uplinks, and what happens to them. Pure.

A scenario never depends on what the routers do, so each commit gets the same one. At its end, one router can serve.
"""

from __future__ import annotations

import random
from typing import Literal, NamedTuple

from sim.uplinks.routers import Setup
from sim.uplinks.uplink import UNIT

CONNECT_MAX_S = 120
"""The promise covers an uplink that works within this time after it is brought up."""
OUTAGE_MAX_S = 420
UPLINK_FAULTS = ("unplugged", "silent", "no lease")

Kind = Literal["unplugged", "silent", "no lease", "LAN unplugged", "stopped", "off", "force"]


class Times(NamedTuple):
    """The steps of an uplink's start, in seconds."""

    carrier_s: int
    blocked_s: int
    lease_s: int


class Change(NamedTuple):
    """A fault begins or ends on these members, or one of them gets `force active`."""

    at_s: int
    kind: Kind
    members: str
    begins: bool = True

    def __str__(self) -> str:
        return f"{self.at_s} s {self.members} {self.kind}{'' if self.begins else ' ends'}"


class Scenario(NamedTuple):
    number: int
    setup: Setup
    times: dict[str, Times]
    job_s: float
    """How long a host service needs to stop, and to start."""
    idle_s: int
    """The time since the last planned move."""
    changes: list[Change]

    def __str__(self) -> str:
        setup = {key: value for key, value in self.setup._asdict().items() if value}
        times = ", ".join(f"{name} {'+'.join(map(str, times))} s" for name, times in self.times.items())
        return f"{setup} | {times}, jobs {self.job_s} s | {', '.join(map(str, self.changes))}"


def draw(number: int) -> Scenario:
    rng = random.Random(f"uplinks {number}")
    members = rng.choice(["ab", "ab", "ab", "ab", "abc"])
    job_s = rng.choice([1.5, 1.5, 1.5, 12])
    times = {name: _times(rng, CONNECT_MAX_S - job_s) for name in members}
    if rng.random() < 0.6:
        times = dict.fromkeys(members, times["a"])
    # As the manual advises, the check outlasts the slowest uplink. It runs every 2 s.
    fall = max(35, round(job_s + max(map(sum, times.values()))) // 2 + 3)
    setup = Setup(
        raised_by=rng.choice(["acquire", "acquire", "before-acquire", UNIT, UNIT]),
        stays_enabled=rng.random() < 0.2,
        is_static=rng.random() < 0.25,
        members=members,
        always_up="a" if rng.random() < 0.12 else "",
        auto_failback=rng.random() < 0.25,
        has_second_group=rng.random() < 0.15,
        fall=fall if rng.random() < 0.15 else 0,
    )
    while not _leaves_one_intact(changes := _changes(members, rng), members):
        pass
    return Scenario(number, setup, times, job_s, rng.choice([20, 20, 170]), changes)


def _times(rng: random.Random, limit_s: float) -> Times:
    while True:
        carrier_s = rng.choice([1, 1, 3, 6, 15, 40, rng.randint(1, CONNECT_MAX_S)])
        lease_s = rng.choice([2, 2, 5, 15, 30, rng.randint(1, CONNECT_MAX_S)])
        times = Times(carrier_s, rng.choice([0, 0, 0, 30]), lease_s)
        if sum(times) <= limit_s:
            return times


def _changes(members: str, rng: random.Random) -> list[Change]:
    changes = []
    at_s = 0
    for _ in range(rng.randint(1, 3)):
        name = rng.choice(members)
        fault = rng.choice(["unplugged", *UPLINK_FAULTS])
        end_s = at_s + rng.choice([rng.randint(5, 40), rng.randint(40, OUTAGE_MAX_S)])
        soon_s = at_s + rng.randint(5, 40)
        all_fail = Change(at_s, fault, members)
        stories = [
            *2 * [[all_fail, Change(end_s, fault, members, begins=False)]],
            *2 * [[all_fail, Change(end_s, fault, name, begins=False)]],
            [Change(at_s, fault, name), Change(end_s, fault, name, begins=False)],
            [Change(at_s, fault, name)],
            *2 * [[Change(at_s, "force", name)]],
            *(
                [Change(at_s, kind, name), Change(soon_s, kind, name, begins=False)]
                for kind in ("LAN unplugged", "off")
            ),
            [Change(at_s, "stopped", name), Change(at_s + 5, "stopped", name, begins=False)],
        ]
        changes += rng.choice(stories)
        at_s = changes[-1].at_s + rng.choice([10, 40, 100, 200])
    return changes


def _leaves_one_intact(changes: list[Change], members: str) -> bool:
    lasting = {(name, change.kind): change.begins for change in changes for name in change.members}
    return any(not any(lasting.get((name, fault)) for fault in UPLINK_FAULTS) for name in members)
