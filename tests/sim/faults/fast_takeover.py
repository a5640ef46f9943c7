"""Faults that last about as long as the timeout of a fast takeover, or that concern only its echo requests."""

from __future__ import annotations

import random

from sim.faults import life, net
from sim.faults.driver import Driver
from sim.faults.kinds import Args, Shape, for_host, host, kind, two


def _moment(rng: random.Random) -> str:
    return str(rng.randint(1, rng.choice((40, 200, 600))))


def _for_host(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), _moment(rng)


def _for_pair(rng: random.Random, shape: Shape) -> Args:
    return *two(rng, shape), _moment(rng)


kind("kernel-pauses", _for_host, weight=0, feature="pings")(life.pause)
kind("blip", _for_pair, weight=0, feature="pings")(net.cut)
kind("blip-one-way", _for_pair, weight=0, feature="pings")(net.cut_one_way)


@kind("icmp-dropped", for_host, weight=0, feature="pings")
def icmp_dropped(driver: Driver, name: str, for_ms: str) -> bool:
    """Let a member's firewall drop incoming ICMP. That moves nothing while the owner's daemon answers in time."""
    dropping = driver.world.network.dropping_icmp
    if name in dropping:
        return False
    dropping.add(name)
    driver.end_later(int(for_ms), lambda: dropping.discard(name))
    return True
