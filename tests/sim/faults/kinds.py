"""Faults as values: their kinds, how they are drawn at random, and their text in a transcript.

Each fault ends by itself (its last argument is often a duration), so that any fault of a schedule can be left out. The
modules `life`, `net`, `work` and `spec` register the kinds.
"""

from __future__ import annotations

import dataclasses
import random
import typing
from collections.abc import Callable

if typing.TYPE_CHECKING:
    from sim.faults.driver import Driver

Args = tuple[str, ...]

SLOW_TIME_KEPT_MS = 2_000
"""After a slow network or kernel is fast again, moves are judged by the slow times for this long."""


@dataclasses.dataclass(frozen=True, slots=True)
class Fault:
    """One fault of a schedule."""

    wait_ms: int
    """Time after the previous fault."""
    kind: str
    args: Args

    @property
    def text(self) -> str:
        """Return the line for a transcript."""
        return " ".join((f"+{self.wait_ms}", self.kind, *self.args))

    @classmethod
    def parse(cls, text: str) -> Fault:
        """Parse a line of a transcript."""
        wait, kind, *args = text.split()
        return cls(int(wait), kind, tuple(args))


@dataclasses.dataclass(frozen=True, slots=True)
class Shape:
    """The properties of a cluster that limit which faults can be drawn for it."""

    members: tuple[str, ...]
    groups: tuple[str, ...]
    interfaces: tuple[str, ...]
    monitors: tuple[str, ...]
    units: tuple[str, ...]
    keepalive_ms: int
    dead_ms: int

    def draw_ms(self, rng: random.Random) -> int:
        """Return a random duration: often close to the cluster's intervals, sometimes long."""
        most_ms = rng.choice(
            (self.keepalive_ms, 2 * self.keepalive_ms, self.dead_ms, 2 * self.dead_ms, 4 * self.dead_ms)
        )
        return rng.randint(1, most_ms + 100)


Draw = Callable[[random.Random, Shape], Args]
Apply = Callable[..., bool]
"""(driver, *args) -> whether the fault was possible in the current state."""


@dataclasses.dataclass(frozen=True, slots=True)
class Kind:
    """A kind of fault."""

    name: str
    draw: Draw
    apply: Apply
    weight: int = 10
    """0: only scenarios with its `feature` draw it."""
    feature: str = "api"


KINDS: dict[str, Kind] = {}


def kind(name: str, draw: Draw, *, weight: int = 10, feature: str = "api") -> Callable[[Apply], Apply]:
    """Register a kind of fault. `apply(driver, *args)` gets the texts that `draw` returns."""

    def register(apply: Apply) -> Apply:
        assert name not in KINDS, name
        KINDS[name] = Kind(name, draw, apply, weight, feature)
        return apply

    return register


def draw(rng: random.Random, shape: Shape, wait_ms: int) -> Fault:
    """Return a random fault."""
    names = list(KINDS)
    name = rng.choices(names, [KINDS[n].weight for n in names])[0]
    return Fault(wait_ms, name, KINDS[name].draw(rng, shape))


def draw_of(feature: str, rng: random.Random, shape: Shape, wait_ms: int) -> Fault:
    """Return a random fault of a feature: "api", "gateway", "forwarding" or "pings". `draw` returns none."""
    name = rng.choice([n for n, kind in KINDS.items() if not kind.weight and kind.feature == feature])
    return Fault(wait_ms, name, KINDS[name].draw(rng, shape))


def inflict(driver: Driver, fault: Fault) -> bool:
    """Apply a fault, and return whether it was possible."""
    return KINDS[fault.kind].apply(driver, *fault.args)


# -- random arguments


def host(rng: random.Random, shape: Shape) -> str:
    return rng.choice(shape.members)


def some(rng: random.Random, names: tuple[str, ...]) -> str:
    """Return a random, non-empty selection of the names as one word."""
    return ",".join(rng.sample(names, rng.randint(1, len(names)))) if names else "-"


def two(rng: random.Random, shape: Shape) -> tuple[str, str]:
    x, y = rng.sample(shape.members, 2)
    return x, y


def for_host(rng: random.Random, shape: Shape) -> Args:
    """Return random arguments (host, duration)."""
    return host(rng, shape), str(shape.draw_ms(rng))


def for_pair(rng: random.Random, shape: Shape) -> Args:
    """Return random arguments (host, host, duration)."""
    return *two(rng, shape), str(shape.draw_ms(rng))
