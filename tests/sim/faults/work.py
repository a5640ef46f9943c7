"""Faults of addresses, host services and monitors, and commands of an administrator."""

from __future__ import annotations

import random

from sim.faults.driver import Driver
from sim.faults.kinds import SLOW_TIME_KEPT_MS, Args, Shape, host, kind, some
from vyos_agent.core.events import Forced, Hint, Hinted
from vyos_api.states import Force


def _on_group(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), rng.choice(shape.groups), str(shape.draw_ms(rng))


@kind("refuse", _on_group, weight=4)
def refuse(driver: Driver, name: str, group: str, for_ms: str) -> bool:
    """Let the kernel refuse the group's addresses."""
    affected, machine = driver.world.groups.get(group), driver.host(name)
    if affected is None or machine.kernel.refuses & set(affected.addresses):
        return False
    addresses = set(affected.addresses)
    kernel = machine.kernel
    kernel.refuses |= addresses
    driver.may_move([group])

    def over() -> None:
        kernel.refuses -= addresses
        driver.may_move([group])

    driver.end_later(int(for_ms), over)
    return True


@kind("occupy", _on_group, weight=4)
def occupy(driver: Driver, name: str, group: str, for_ms: str) -> bool:
    """Configure an address of the group permanently on the machine."""
    affected, machine = driver.world.groups.get(group), driver.host(name)
    if affected is None or machine.kernel.occupied:
        return False
    driver.may_move([group])
    machine.kernel.occupy(*(address.ip for address in affected.addresses))

    def over() -> None:
        driver.may_move(None)
        machine.kernel.occupy()

    driver.end_later(int(for_ms), over)
    return True


@kind("steal", lambda rng, shape: _on_group(rng, shape)[:2], weight=4)
def steal(driver: Driver, name: str, group: str) -> bool:
    """Remove the group's addresses from the interface."""
    affected, machine = driver.world.groups.get(group), driver.host(name)
    if affected is None or machine.clock.paused or driver.world.held[name].isdisjoint(affected.addresses):
        return False
    driver.may_move([group])
    machine.robbed_ms = driver.world.now
    machine.kernel.remove(affected.addresses)
    return True


@kind(
    "slow-netlink",
    lambda rng, shape: (host(rng, shape), str(rng.choice((20, 60, 150, 400))), str(2 * shape.draw_ms(rng))),
)
def slow_netlink(driver: Driver, name: str, most_ms: str, for_ms: str) -> bool:
    """Make netlink calls slow, as when other processes hold the kernel's lock."""
    machine = driver.host(name)
    if machine.netlink_ms is not None:
        return False
    machine.netlink_ms = (0, int(most_ms))
    machine.netlink_bounds_ms.append(int(most_ms))

    def over() -> None:
        machine.netlink_ms = None

    def slow_time_over() -> None:
        world = driver.world
        # A slow call does not continue while the machine is paused.
        if machine.clock.paused or world.now < machine.resumed_ms + int(most_ms):
            world.at(world.now + int(most_ms), slow_time_over)
        else:
            machine.netlink_bounds_ms.remove(int(most_ms))
            world.recalculate()

    driver.end_later(int(for_ms), over)
    driver.end_later(int(for_ms) + SLOW_TIME_KEPT_MS, slow_time_over)
    return True


def _unit(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), rng.choice(shape.units) if shape.units else "-", str(shape.draw_ms(rng))


def _break_unit(driver: Driver, name: str, unit: str, for_ms: str, what: str) -> bool:
    systemd = driver.host(name).systemd
    broken: set[str] = getattr(systemd, what)
    if unit == "-" or unit in broken:
        return False
    groups = [g.name for g in driver.world.groups.values() if unit in g.units]
    broken.add(unit)
    driver.may_move(groups)

    def over() -> None:
        broken.discard(unit)
        if what == "stuck":
            systemd.unstuck_ms = driver.world.now
        systemd.on_unit(unit)
        driver.may_move(groups)

    driver.end_later(int(for_ms), over)
    return True


@kind("unit-fails", _unit, weight=4)
def unit_fails(driver: Driver, name: str, unit: str, for_ms: str) -> bool:
    """Let a service fail to start."""
    return _break_unit(driver, name, unit, for_ms, "fails")


@kind("unit-stuck", _unit, weight=4)
def unit_stuck(driver: Driver, name: str, unit: str, for_ms: str) -> bool:
    """Let a service fail to stop."""
    return _break_unit(driver, name, unit, for_ms, "stuck")


@kind("unit-absent", _unit, weight=3)
def unit_absent(driver: Driver, name: str, unit: str, for_ms: str) -> bool:
    """Remove a service from the machine."""
    return _break_unit(driver, name, unit, for_ms, "absent")


@kind("unit-crash", lambda rng, shape: _on_group(rng, shape)[:2], weight=6)
def unit_crash(driver: Driver, name: str, group: str) -> bool:
    """Let a running service end by itself, on the named member or else on one that runs any."""
    affected = driver.world.groups.get(group)
    machine = next((h for h in (driver.host(name), *driver.world.hosts.values()) if h.systemd.running), None)
    if machine is None:
        return False
    running = [unit for unit in machine.systemd.running if affected is not None and unit in affected.units]
    if not running or not machine.runs:
        return False
    driver.may_move([group])
    machine.systemd.crash(running[-1])
    return True


def _some_monitors(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), some(rng, shape.monitors), str(2 * shape.draw_ms(rng))


@kind("monitors", _some_monitors)
def monitors(driver: Driver, name: str, lost: str, for_ms: str) -> bool:
    """Make monitors unreachable for one member."""
    return _monitors(driver, [name], lost, for_ms)


@kind("monitor-down", lambda rng, shape: _some_monitors(rng, shape)[1:], weight=5)
def monitor_down(driver: Driver, lost: str, for_ms: str) -> bool:
    """Make monitors unreachable for all members. This is a tie."""
    return _monitors(driver, list(driver.world.hosts), lost, for_ms)


def _monitors(driver: Driver, names: list[str], lost: str, for_ms: str) -> bool:
    addresses = lost.split(",")
    hosts = [driver.host(n) for n in names if all(driver.host(n).monitors.get(a, True) for a in addresses)]
    if lost == "-" or len(hosts) < len(names):
        return False
    _set_monitors(driver, names, addresses, reachable=False)
    driver.end_later(int(for_ms), lambda: _set_monitors(driver, names, addresses, reachable=True))
    return True


def _set_monitors(driver: Driver, names: list[str], addresses: list[str], *, reachable: bool) -> None:
    driver.may_move([g.name for g in driver.world.groups.values() if set(g.monitors) & set(addresses)])
    for name in names:
        driver.host(name).reaches(dict.fromkeys(addresses, reachable))


@kind("check-fails", _on_group, weight=6)
def check_fails(driver: Driver, name: str, group: str, for_ms: str) -> bool:
    """Let the health check of a group fail on one member."""
    affected, machine = driver.world.groups.get(group), driver.host(name)
    if affected is None or not affected.checks or (group, affected.checks[0].name) in machine.failing:
        return False
    if affected.checks[0].of_forwarding:
        return False
    check = affected.checks[0].name

    def set_result(*, passes: bool) -> None:
        driver.may_move([group])
        machine.check(group, check, passes=passes)

    set_result(passes=False)
    driver.end_later(int(for_ms), lambda: set_result(passes=True))
    return True


def _command(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), rng.choice((*shape.groups, "-"))


@kind("force-active", _command)
def force_active(driver: Driver, name: str, group: str) -> bool:
    return _force(driver, name, group, Force.ACTIVE)


@kind("force-standby", _command)
def force_standby(driver: Driver, name: str, group: str) -> bool:
    return _force(driver, name, group, Force.STANDBY)


def _force(driver: Driver, name: str, group: str, command: Force) -> bool:
    if not driver.host(name).runs:
        return False
    driver.may_move(None if group == "-" else [group])
    driver.host(name).feed(Forced(command, None if group == "-" else group))
    return True


@kind("hint", lambda rng, shape: (host(rng, shape), rng.choice(shape.groups), str(rng.randint(1, 40))), weight=5)
def hint(driver: Driver, name: str, group: str, above: str) -> bool:
    """Give a member a higher epoch from the status than it knows."""
    machine = driver.host(name)
    if not machine.runs or group not in driver.world.groups:
        return False
    epoch = max(h.disk.get(group, 0) for h in driver.world.hosts.values()) + int(above)
    machine.feed(Hinted({group: Hint(epoch)}))
    return True


@kind("status", lambda rng, shape: (host(rng, shape), rng.choice(shape.groups)), weight=8)
def status(driver: Driver, name: str, group: str) -> bool:
    """Let a member read the claim of a group in the status: its own, or one from the other side of a partition."""
    machine = driver.host(name)
    if not machine.runs or group not in driver.world.claimed or name in driver.deprived:
        return False
    machine.feed(Hinted({group: driver.world.claimed[group]}))
    return True


@kind(
    "old-status", lambda rng, shape: (*rng.sample(shape.members, 2), rng.choice(shape.groups), str(rng.randint(0, 9)))
)
def old_status(driver: Driver, name: str, owner: str, group: str, above: str) -> bool:
    """Give a member an old claim from the status, with an epoch that no living member knows."""
    machine = driver.host(name)
    if not machine.runs or group not in driver.world.groups:
        return False
    epoch = max(h.disk.get(group, 0) for h in driver.world.hosts.values()) + int(above)
    machine.feed(Hinted({group: Hint(epoch, owner)}))
    return True
