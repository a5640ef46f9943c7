"""Faults between the members and the Kubernetes API, which matter only in a cluster whose members vote.

They have a random stream of their own, so that the schedules of all other clusters do not depend on them.
"""

from __future__ import annotations

import random

from sim.faults.driver import Driver
from sim.faults.kinds import Args, Shape, for_host, host, kind


def _trouble(driver: Driver) -> None:
    driver.world.witness.trouble_ms = driver.world.now


@kind("api-away", lambda rng, shape: (str(3 * shape.draw_ms(rng)),), weight=0)
def api_away(driver: Driver, for_ms: str) -> bool:
    """Stop the API server."""
    witness = driver.world.witness
    if witness.away:
        return False
    witness.away = True
    driver.world.lost_votes()

    def back() -> None:
        witness.away = False
        _trouble(driver)
        for machine in driver.world.hosts.values():
            machine.kube_sync.watch()

    driver.end_later(int(for_ms), back)
    return True


@kind(
    "api-hangs", lambda rng, shape: (str(rng.choice((100, 1_000, 2_900, 5_000))), str(2 * shape.draw_ms(rng))), weight=0
)
def api_hangs(driver: Driver, by_ms: str, for_ms: str) -> bool:
    """Let each request take longer."""
    witness = driver.world.witness
    if witness.hangs_ms:
        return False
    witness.hangs_ms = int(by_ms)
    driver.world.lost_votes()

    def over() -> None:
        witness.hangs_ms = 0
        _trouble(driver)

    driver.end_later(int(for_ms), over)
    return True


def _lost(driver: Driver, name: str, for_ms: str, *, replies: bool) -> bool:
    witness = driver.world.witness
    names = witness.dumb if replies else witness.deaf
    if name in names:
        return False
    names.add(name)
    driver.world.lost_votes()

    def over() -> None:
        names.discard(name)
        _trouble(driver)
        driver.host(name).kube_sync.watch()

    driver.end_later(int(for_ms), over)
    return True


@kind("api-requests", lambda rng, shape: (host(rng, shape), str(3 * shape.draw_ms(rng))), weight=0)
def api_requests(driver: Driver, name: str, for_ms: str) -> bool:
    """Lose all requests of a machine to the API server."""
    return _lost(driver, name, for_ms, replies=False)


@kind("api-replies", lambda rng, shape: (host(rng, shape), str(3 * shape.draw_ms(rng))), weight=0)
def api_replies(driver: Driver, name: str, for_ms: str) -> bool:
    """Lose all replies and news to a machine. What it writes is written."""
    return _lost(driver, name, for_ms, replies=True)


def _restart(rng: random.Random, shape: Shape) -> Args:
    return *for_host(rng, shape), rng.choice(("new", "old"))


@kind("kube-sync", _restart, weight=0)
def kube_sync(driver: Driver, name: str, after_ms: str, version: str) -> bool:
    """Restart the kube-sync of a machine. It may read an old version of the Lease."""
    machine = driver.host(name)
    if not machine.kube_sync.runs or machine.clock.paused:
        return False
    machine.kube_sync.restart(after_ms=int(after_ms), old=version == "old")
    driver.world.lost_votes()
    driver.end_later(int(after_ms), lambda: _trouble(driver))
    return True
