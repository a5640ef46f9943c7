"""Play scenarios with the product that Python finds, and judge them by the promise of docs/health-checks.md.

    python -m sim.uplinks.judge FIRST COUNT    print the `Result` of each scenario as a line of JSON
    python -m sim.uplinks.judge NUMBER         print the timeline of one

The promise: if one router's uplink would work within 120 s of being brought up, clients get online in a bounded time,
whatever has happened before. They then stay online, and no router stays green while they are offline.
"""

from __future__ import annotations

import contextlib

import msgspec

from sim import versions
from sim.cluster import moves, plug
from sim.memo import shared_decoding
from sim.uplinks import scenarios
from sim.uplinks.routers import Routers, Setup
from sim.uplinks.scenarios import CONNECT_MAX_S, Change, Scenario
from vyos_api.states import Reason

ROUTER_S = 240
"""What each further router may add: its turn with a late carrier, its short tries, and its scripts."""
RETRY_S = 600
"""The same again with a forwarding check. A router that has failed it may not be tried again before that."""
CALM_S = 170
"""For each further router, the clients must stay online for this long. That outlasts the memory of a failed try."""
FAILBACK_S = 40
"""The same again with autoFailback."""
GREEN_MAX_S = 45
"""A missing route is reported 30 s after each claim, and a host service may need some time before that."""
STATUS_S = 5
"""A status takes long to compute. It is read only while the clients are offline, and this often."""


class Result(msgspec.Struct):
    number: int
    offline_s: int = 0
    """The time without service, while a router could have served."""
    longest_s: int = 0
    """The longest outage after the last change."""
    moves: int = 0
    ends_offline: bool = False
    breaches: list[str] = []
    """How the promise is broken."""


def bound_s(setup: Setup) -> int:
    """Return the longest time from the last change until the clients are online."""
    return CONNECT_MAX_S + (len(setup.members) - 1) * (ROUTER_S + (RETRY_S if setup.fall else 0))


class _Client:
    """Looks once a second whether it is online."""

    def __init__(self, routers: Routers, result: Result) -> None:
        self.online_s = 0
        self.outage_s = 0
        self._routers = routers
        self._result = result
        self._moves = 0
        self._green_s: dict[str, int] = {}

    def wait_a_second(self) -> None:
        routers = self._routers
        routers.world.run(1_000)
        if routers.is_online() == bool(self.outage_s):
            routers.world.note("client", "is online" if self.outage_s else "is offline")
        if routers.is_online():
            self.online_s += 1
            self.outage_s = 0
            self._green_s = {}
            return
        self.online_s = 0
        self.outage_s += 1
        if any(map(routers.could_serve, routers.uplinks)):
            self._result.offline_s += 1
        if self.outage_s % STATUS_S == 0:
            if len(moves(routers.world)) != self._moves:
                self._moves = len(moves(routers.world))
                self._green_s = {}
            self._green_s = {name: self._green_s.get(name, 0) + STATUS_S for name in routers.green()}
            if GREEN_MAX_S + STATUS_S in self._green_s.values():
                self._result.breaches.append("green while offline")


def play(scenario: Scenario) -> tuple[Result, list[str]]:
    """Return the result and the timeline of a scenario."""
    result = Result(scenario.number)
    with shared_decoding():
        routers = Routers(scenario.setup, idle_ms=1000 * scenario.idle_s)
        with contextlib.closing(routers.world) as world:
            assert routers.is_online(), "the clients are offline before the first change"
            for name, times in scenario.times.items():
                carrier_ms, blocked_ms, lease_ms = (1000 * time_s for time_s in times)
                routers.slow_down(name, carrier_ms=carrier_ms, blocked_ms=blocked_ms, lease_ms=lease_ms)
                world.hosts[name].systemd.job_ms = 2 * (round(1000 * scenario.job_s),)
            world.log.clear()
            zero_ms = world.now
            client = _Client(routers, result)
            for change in scenario.changes:
                while world.now < zero_ms + 1000 * change.at_s:
                    client.wait_a_second()
                _cause(routers, change)
            _watch_recovery(scenario, routers, client, result)
            result.moves = len(moves(world, zero_ms))
            lines = (line.split(maxsplit=1) for line in world.log)
            return result, [f"{(int(at_ms) - zero_ms) / 1000:8.2f} {text}" for at_ms, text in lines]


def _cause(routers: Routers, change: Change) -> None:
    routers.world.note("site", str(change))
    for name in change.members:
        host = routers.world.hosts[name]
        match change.kind:
            case "unplugged":
                routers.plug(name, up=not change.begins)
            case "silent":
                routers.uplinks[name].is_silent = change.begins
            case "no lease":
                routers.uplinks[name].gets_lease = not change.begins
            case "LAN unplugged":
                plug(routers.world, name, up=not change.begins)
            case "stopped":
                (host.terminate if change.begins else host.start)()
            case "off":
                (host.power_off if change.begins else host.start)()
            case "force":
                routers.force(name)


def _watch_recovery(scenario: Scenario, routers: Routers, client: _Client, result: Result) -> None:
    """Watch until the clients have stayed online for long enough, or an outage has lasted twice the bound.

    The only exception is that of docs/limits.md: a failback to a router may interrupt the clients once.
    """
    members = len(scenario.setup.members)
    calm_s = (members - 1) * CALM_S + (FAILBACK_S if scenario.setup.auto_failback else 0)
    began_ms = routers.world.now
    client.online_s = 0
    outages_s = [0]
    while client.online_s < calm_s and outages_s[-1] < 2 * bound_s(scenario.setup) and len(outages_s) <= 2 * members:
        was_online = client.online_s > 0
        client.wait_a_second()
        if client.outage_s:
            is_new = was_online and routers.world.now > began_ms + 1000 * scenario.job_s + 3_000
            outages_s.append(1 if is_new else outages_s.pop() + 1)
    failbacks = {name for _, name, reason in moves(routers.world, began_ms) if reason is Reason.FAILBACK}
    result.longest_s = max(outages_s)
    result.ends_offline = bool(client.outage_s) and outages_s[-1] > bound_s(scenario.setup)
    if result.longest_s > bound_s(scenario.setup):
        result.breaches.append("offline for too long")
    if len(outages_s) > 1 + len(failbacks):
        result.breaches.append("offline again")


def _result(number: int) -> Result:
    result, _ = play(scenarios.draw(number))
    return result


def _report(number: int) -> list[str]:
    result, timeline = play(scenarios.draw(number))
    return [*timeline, str(result)]


if __name__ == "__main__":
    versions.print_results(_result, _report)
