"""Faults of processes and machines: kill, freeze, pause, power loss, restore, stop and restart."""

from __future__ import annotations

import random

from sim.faults.driver import Driver
from sim.faults.kinds import Args, Shape, for_host, host, kind, two
from sim.machine.sockets import QUEUE_MAX

BOUNDARIES = ("Send", "Hold", "Serve", "Prepare", "Announce", "AnnounceAgain", "Persist", "Decided")
"""Effects before which a freeze may happen."""


def _kill(driver: Driver, name: str, down_ms: str, disk: dict[str, int] | None = None, *, power: bool = False) -> bool:
    """Kill the daemon or power off the machine. It restarts with its own state file, or with the one given."""
    machine = driver.host(name)
    if machine.node is None or machine.clock.paused:
        return False
    driver.may_move_groups_of(name)
    if power:
        machine.power_off()
    else:
        machine.kill()
    if disk is not None:
        machine.disk = disk
    _start_later(driver, name, int(down_ms))
    return True


def _start_later(driver: Driver, name: str, wait_ms: int) -> None:
    def start() -> None:
        machine = driver.host(name)
        if machine.clock.paused:
            driver.end_later(500, start)  # a paused machine cannot start anything
        elif machine.node is None:
            driver.may_move_back_to(name)
            machine.start()

    driver.end_later(wait_ms, start)


@kind("kill", for_host)
def kill(driver: Driver, name: str, down_ms: str) -> bool:
    return _kill(driver, name, down_ms)


@kind("kill-forget", for_host, weight=5)
def kill_forget(driver: Driver, name: str, down_ms: str) -> bool:
    """Kill the daemon, and restart it without its state file."""
    return _kill(driver, name, down_ms, {})


@kind("kill-foreign", lambda rng, shape: (*two(rng, shape), str(shape.draw_ms(rng))), weight=5)
def kill_foreign(driver: Driver, name: str, other: str, down_ms: str) -> bool:
    """Kill the daemon, and restart it with another node's state file."""
    return _kill(driver, name, down_ms, dict(driver.host(other).disk))


@kind("power", for_host)
def power(driver: Driver, name: str, down_ms: str) -> bool:
    return _kill(driver, name, down_ms, power=True)


@kind("blackout", lambda rng, shape: (str(shape.draw_ms(rng)), str(rng.randint(0, 500))), weight=3)
def blackout(driver: Driver, down_ms: str, spread_ms: str) -> bool:
    """Power off all machines. They return within `spread_ms`."""
    for i, name in enumerate(driver.world.hosts):
        _kill(driver, name, str(int(down_ms) + i * int(spread_ms)), power=True)
    driver.may_move()
    return True


def _thaw_later(driver: Driver, name: str, wait_ms: int) -> None:
    def thaw() -> None:
        machine = driver.host(name)
        machine.trap = None
        if machine.frozen:
            driver.may_move_back_to(name)
            machine.thaw()

    driver.end_later(wait_ms, thaw)


@kind("freeze", for_host)
def freeze(driver: Driver, name: str, for_ms: str) -> bool:
    machine = driver.host(name)
    if not machine.runs:
        return False
    driver.may_move_groups_of(name)
    machine.freeze()
    _thaw_later(driver, name, int(for_ms))
    return True


def _at_boundary(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), rng.choice(BOUNDARIES), str(shape.draw_ms(rng))


@kind("freeze-before", _at_boundary)
def freeze_before(driver: Driver, name: str, effect: str, for_ms: str) -> bool:
    """Freeze the daemon between a decision and its effect."""
    machine = driver.host(name)
    if not machine.runs:
        return False

    def sprung() -> None:
        driver.may_move_groups_of(name)
        _thaw_later(driver, name, int(for_ms))

    machine.trap, machine.on_trap = effect, sprung
    driver.end_later(10_000, lambda: _disarm(driver, name))
    return True


def _disarm(driver: Driver, name: str) -> None:
    driver.host(name).trap = None


@kind("overflow", for_host, weight=5)
def overflow(driver: Driver, name: str, for_ms: str) -> bool:
    """Freeze the daemon and fill its receive queue with recorded frames, so that the newest frames are lost."""
    machine = driver.host(name)
    if not machine.runs or not driver.world.network.tape:
        return False
    driver.may_move()  # It loses the frames of all others, possibly for too short a time to count as late.
    machine.freeze()
    driver.world.quiet.replayed_ms = driver.world.now
    driver.world.network.replay(3 * QUEUE_MAX, 0, [name])
    _thaw_later(driver, name, int(for_ms))
    return True


@kind("pause", for_host, weight=5)
def pause(driver: Driver, name: str, for_ms: str) -> bool:
    """Pause the whole machine with its clocks."""
    return _pause(driver, name, for_ms, suspend=False)


@kind("suspend", for_host, weight=5)
def suspend(driver: Driver, name: str, for_ms: str) -> bool:
    """Suspend the machine. Only CLOCK_BOOTTIME includes the time of the suspension."""
    return _pause(driver, name, for_ms, suspend=True)


def _pause(driver: Driver, name: str, for_ms: str, *, suspend: bool) -> bool:
    machine = driver.host(name)
    if machine.clock.paused:
        return False
    driver.may_move_groups_of(name)
    machine.pause(suspend=suspend)

    def resume() -> None:
        driver.may_move_back_to(name)
        machine.resume()

    driver.end_later(int(for_ms), resume)
    return True


@kind("roll-back", for_host, weight=3)
def roll_back(driver: Driver, name: str, after_ms: str) -> bool:
    """Take a snapshot of the machine now, and restore it later."""
    saved = driver.host(name).snapshot()
    if saved is None or not driver.host(name).runs:
        return False

    def restore() -> None:
        machine = driver.host(name)
        if machine.runs and machine.config == saved.config:
            driver.may_move()
            machine.roll_back(saved)

    driver.end_later(int(after_ms), restore)
    return True


@kind("sigterm", for_host)
def sigterm(driver: Driver, name: str, back_ms: str) -> bool:
    """Stop the daemon and start it again, as in a rolling upgrade."""
    machine = driver.host(name)
    if not machine.runs:
        return False
    driver.may_move_groups_of(name)
    life = machine.life
    machine.terminate()

    def gone() -> None:
        if machine.clock.paused:
            driver.end_later(500, gone)
            return
        if machine.node is not None and machine.life == life:
            driver.may_move_groups_of(name)
            machine.kill()  # the grace period is over
        _start_later(driver, name, 1)

    driver.end_later(20_000 + int(back_ms), gone)
    return True


@kind("clock-rate", lambda rng, shape: (host(rng, shape), str(rng.randint(-500, 500))), weight=5)
def clock_rate(driver: Driver, name: str, ppm: str) -> bool:
    """Let the machine's clock run fast or slow from now on."""
    machine = driver.host(name)
    if machine.clock.paused:
        return False
    machine.clock.run_at(int(ppm))
    return True


def _step(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), str(rng.choice((-1, 1)) * rng.choice((50, 1_000, 30_000, 3_600_000)))


@kind("wall-step", _step, weight=5)
def wall_step(driver: Driver, name: str, by_ms: str) -> bool:
    """Step the wall clock."""
    driver.host(name).clock.step_wall(int(by_ms))
    return True
