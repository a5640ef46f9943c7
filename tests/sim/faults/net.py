"""Faults of the network: cuts, partitions, lost and delayed frames, dead links, and an attacker that replays frames."""

from __future__ import annotations

import random

from sim.faults.driver import Driver
from sim.faults.kinds import SLOW_TIME_KEPT_MS, Args, Shape, for_pair, host, kind, some
from sim.machine.kernel import TRUNK

PORT_LOSSES = {"silent": (1.0, 1.0), "no-tx": (1.0, 0.0), "no-rx": (0.0, 1.0)}
"""The shares of sent and of received frames that a broken port loses."""


@kind("cut", for_pair)
def cut(driver: Driver, x: str, y: str, for_ms: str) -> bool:
    """Cut the connection between two members in both directions."""
    return _cut(driver, {(x, y), (y, x)}, for_ms)


@kind("cut-one-way", for_pair)
def cut_one_way(driver: Driver, x: str, y: str, for_ms: str) -> bool:
    """Cut the connection from the first member to the second."""
    return _cut(driver, {(x, y)}, for_ms)


def _cut(driver: Driver, pairs: set[tuple[str, str]], for_ms: str) -> bool:
    network = driver.world.network
    new = pairs - network.cut
    if not new:
        return False
    network.cut |= new
    driver.end_later(int(for_ms), lambda: network.cut.difference_update(new))
    return True


def _sides(rng: random.Random, shape: Shape) -> Args:
    parts = rng.randint(2, len(shape.members))
    side = [rng.randrange(parts) for _ in shape.members]
    names = ["".join(f"{m}," for m, s in zip(shape.members, side, strict=True) if s == p) for p in range(parts)]
    return "|".join(n.strip(",") for n in names if n), str(shape.draw_ms(rng))


@kind("partition", _sides)
def partition(driver: Driver, sides: str, for_ms: str) -> bool:
    """Cut all connections between members of different sides."""
    parts = [side.split(",") for side in sides.split("|")]
    return _cut(driver, {(x, y) for s in parts for x in s for t in parts if t is not s for y in t}, for_ms)


def _on_lan(rng: random.Random, shape: Shape) -> Args:
    return *for_pair(rng, shape)[:2], rng.choice(shape.interfaces), str(shape.draw_ms(rng))


@kind("cut-on", _on_lan, weight=5)
def cut_on(driver: Driver, x: str, y: str, interface: str, for_ms: str) -> bool:
    """Cut the connection from the first member to the second on one LAN."""
    network = driver.world.network
    if (x, y, interface) in network.cut_on:
        return False
    network.cut_on.add((x, y, interface))
    driver.end_later(int(for_ms), lambda: network.cut_on.discard((x, y, interface)))
    return True


@kind("carrier", lambda rng, shape: (host(rng, shape), rng.choice(shape.interfaces), str(shape.draw_ms(rng))))
def carrier(driver: Driver, name: str, interface: str, for_ms: str) -> bool:
    """Take the carrier of an interface away."""
    return _carrier(driver, [name], interface, for_ms)


@kind("switch", lambda rng, shape: (rng.choice(shape.interfaces), str(shape.draw_ms(rng))), weight=3)
def switch(driver: Driver, interface: str, for_ms: str) -> bool:
    """Take the carrier of all interfaces of a LAN away, as when a switch reboots."""
    return _carrier(driver, list(driver.world.hosts), interface, for_ms)


def _carrier(driver: Driver, names: list[str], interface: str, for_ms: str) -> bool:
    network = driver.world.network
    new = [n for n in names if (n, interface) not in network.deaf]
    driver.may_move()
    for name in new:
        network.deaf.add((name, interface))
        driver.host(name).kernel.set_carrier(interface, up=False)

    def up() -> None:
        driver.may_move()
        network.note_cuts()
        for name in new:
            network.deaf.discard((name, interface))
            driver.host(name).kernel.set_carrier(interface, up=True)

    driver.end_later(int(for_ms), up)
    return bool(new)


@kind(
    "unnumbered", lambda rng, shape: (host(rng, shape), rng.choice(shape.interfaces), str(shape.draw_ms(rng))), weight=4
)
def unnumbered(driver: Driver, name: str, interface: str, for_ms: str) -> bool:
    """Remove an interface's own address, so that it accepts frames but does not send them."""
    network = driver.world.network
    if (name, interface) in network.mute:
        return False
    driver.may_move()
    network.mute.add((name, interface))
    driver.host(name).kernel.set_mute(interface, mute=True)

    def over() -> None:
        driver.may_move()
        network.note_cuts()
        network.mute.discard((name, interface))
        driver.host(name).kernel.set_mute(interface, mute=False)

    driver.end_later(int(for_ms), over)
    return True


@kind("loss", lambda rng, shape: (str(rng.choice((1, 5, 10, 20, 40))), str(2 * shape.draw_ms(rng))))
def loss(driver: Driver, percent: str, for_ms: str) -> bool:
    """Lose a random share of all frames."""
    weather = driver.world.network.weather
    if weather.loss:
        return False
    weather.loss = int(percent) / 100

    def over() -> None:
        weather.loss = 0.0

    driver.end_later(int(for_ms), over)
    return True


@kind("duplicate", lambda rng, shape: (str(rng.choice((5, 50))), str(2 * shape.draw_ms(rng))), weight=5)
def duplicate(driver: Driver, percent: str, for_ms: str) -> bool:
    """Duplicate a random share of all frames."""
    weather = driver.world.network.weather
    if weather.duplicate:
        return False
    weather.duplicate = int(percent) / 100

    def over() -> None:
        weather.duplicate = 0.0

    driver.end_later(int(for_ms), over)
    return True


@kind(
    "reorder", lambda rng, shape: (str(rng.choice((5, 50))), str(shape.keepalive_ms // 2), str(2 * shape.draw_ms(rng)))
)
def reorder(driver: Driver, percent: str, late_ms: str, for_ms: str) -> bool:
    """Delay a random share of all frames, so that later ones overtake them."""
    weather = driver.world.network.weather
    if weather.late_ms:
        return False
    weather.reorder, weather.late_ms = int(percent) / 100, int(late_ms)
    driver.may_move()

    def over() -> None:
        weather.reorder = 0.0
        driver.may_move()

    def slow_time_over() -> None:
        weather.late_ms = 0

    driver.end_later(int(for_ms), over)
    driver.end_later(int(for_ms) + SLOW_TIME_KEPT_MS, slow_time_over)
    return True


@kind(
    "delay",
    lambda rng, shape: (str(rng.randint(2, max(3, min(40, shape.keepalive_ms // 4)))), str(2 * shape.draw_ms(rng))),
    weight=5,
)
def delay(driver: Driver, most_ms: str, for_ms: str) -> bool:
    """Make the network slower."""
    network = driver.world.network
    before = network.delay_ms
    if network.slow_ms or before[1] >= int(most_ms):
        return False
    network.delay_ms = (before[0], int(most_ms))
    network.slow_ms = int(most_ms)
    driver.may_move()

    def over() -> None:
        network.delay_ms = before
        driver.may_move()

    def slow_time_over() -> None:
        network.slow_ms = 0

    driver.end_later(int(for_ms), over)
    driver.end_later(int(for_ms) + SLOW_TIME_KEPT_MS, slow_time_over)
    return True


def _recording(rng: random.Random, shape: Shape) -> Args:
    return some(rng, shape.members), str(rng.randint(1, 200)), str(rng.choice((0, 1, 10, 100)))


@kind("replay", _recording)
def replay(driver: Driver, targets: str, count: str, gap_ms: str) -> bool:
    """Replay recorded frames of any host, time and link to these members."""
    driver.world.quiet.replayed_ms = driver.world.now + int(count) * int(gap_ms)
    return driver.world.network.replay(int(count), int(gap_ms), targets.split(",")) > 0


def _of_one(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), *_recording(rng, shape)


@kind("replay-of", _of_one)
def replay_of(driver: Driver, source: str, targets: str, count: str, gap_ms: str) -> bool:
    """Replay frames of one member, including those of its earlier incarnations."""
    driver.world.quiet.replayed_ms = driver.world.now + int(count) * int(gap_ms)
    return driver.world.network.replay(int(count), int(gap_ms), targets.split(","), source=source) > 0


@kind("forge", lambda rng, shape: (some(rng, shape.members), str(rng.randint(1, 50)), str(rng.getrandbits(32))))
def forge(driver: Driver, targets: str, count: str, seed: str) -> bool:
    """Send frames without a valid key: noise, cut frames, changed bits, other clusters' frames, oversized frames."""
    network, rng = driver.world.network, random.Random(int(seed))
    for _ in range(int(count)):
        data = bytearray(rng.choice(network.tape).data if network.tape else rng.randbytes(200))
        match rng.randrange(5):
            case 0:
                data = bytearray(rng.randbytes(rng.randint(0, 1500)))
            case 1:
                del data[rng.randrange(len(data)) :]
            case 2:
                data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
            case 3:
                data[12:28] = rng.randbytes(16)
            case _:
                data += rng.randbytes(1500)
        for target in targets.split(","):
            network.deliver(target, rng.choice(driver.world.interfaces), bytes(data), rng.randint(0, 50))
    return True


def _on_cable(rng: random.Random, shape: Shape) -> Args:
    trunk = ",".join(TRUNK)
    cable = rng.choice((trunk, trunk, *(name for name in shape.interfaces if name not in TRUNK)))
    return host(rng, shape), cable, rng.choice(("carrier", "carrier", *PORT_LOSSES)), str(shape.draw_ms(rng))


@kind("cable", _on_cable, weight=0, feature="served")
def cable(driver: Driver, name: str, interfaces: str, how: str, for_ms: str) -> bool:
    """Break one cable with all its VLANs. `how` is "carrier", or a key of PORT_LOSSES, with which the carrier stays."""
    if how == "carrier":
        pulled = [_carrier(driver, [name], interface, for_ms) for interface in interfaces.split(",")]
        return any(pulled)
    network = driver.world.network
    network.port_loss |= {(name, interface): PORT_LOSSES[how] for interface in interfaces.split(",")}
    driver.end_later(int(for_ms), network.port_loss.clear)
    return True
