"""Faults of routes, rules, connection sync and forwarding."""

from __future__ import annotations

import typing

from sim.faults.kinds import for_host, host, kind, some

if typing.TYPE_CHECKING:
    from sim.faults.driver import Driver


@kind("sync-stalls", for_host, weight=0, feature="gateway")
def sync_stalls(driver: Driver, name: str, for_ms: str) -> bool:
    """Stop the sync process of a member. That moves nothing, but its end lets a failback go ahead."""
    stalled = driver.world.stalled_copies
    if name in stalled:
        return False
    stalled.add(name)

    def over() -> None:
        stalled.discard(name)
        driver.may_move([g.name for g in driver.world.groups.values() if g.auto_failback])

    driver.end_later(3 * int(for_ms), over)
    return True


@kind("routes-flushed", lambda rng, shape: (host(rng, shape),), weight=0, feature="gateway")
def routes_flushed(driver: Driver, name: str) -> bool:
    """Remove the routes and rules of a member. That moves nothing."""
    machine = driver.host(name)
    if not machine.kernel.tables.objects or machine.clock.paused:
        return False
    machine.kernel.flush_objects()
    return True


@kind("routes-refused", for_host, weight=0, feature="gateway")
def routes_refused(driver: Driver, name: str, for_ms: str) -> bool:
    """Let the kernel of a member remove and refuse all routes and rules."""
    machine = driver.host(name)
    if machine.kernel.refuses_objects or machine.clock.paused:
        return False

    def refuse(*, refuses: bool) -> None:
        machine.kernel.refuses_objects = refuses
        driver.may_move([g.name for g in driver.world.groups.values() if g.objects])

    refuse(refuses=True)
    machine.kernel.flush_objects()
    driver.end_later(3 * int(for_ms), lambda: refuse(refuses=False))
    return True


@kind(
    "traffic-dropped",
    lambda rng, shape: (some(rng, shape.members), str(shape.draw_ms(rng))),
    weight=0,
    feature="forwarding",
)
def traffic_dropped(driver: Driver, names: str, for_ms: str) -> bool:
    """Let members drop the clients' traffic. If all do, the provider is down."""
    return _list_for_a_while(driver, driver.world.dropping, set(names.split(",")), int(for_ms))


@kind("forwarding-off", for_host, weight=0, feature="forwarding")
def forwarding_off(driver: Driver, name: str, for_ms: str) -> bool:
    """Turn forwarding off on a member."""
    return _list_for_a_while(driver, driver.world.not_forwarding, {name}, int(for_ms))


def _list_for_a_while(driver: Driver, hosts: set[str], names: set[str], for_ms: int) -> bool:
    if hosts & names:
        return False
    hosts |= names
    driver.end_later(5_000 + 3 * for_ms, lambda: hosts.difference_update(names))  # a check needs 5 s to fail
    return True
