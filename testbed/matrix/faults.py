"""The faults of a site, and which routers could still serve its clients. This knows only the cabling. Pure."""

from __future__ import annotations

import fnmatch
import itertools
import random
from collections.abc import Collection, Iterable
from typing import NamedTuple

PAIR = ("r1", "r2")
LAN, UPLINK, DIRECT = range(3)
"""The numbers of the links, as in eth0 to eth2."""
PORTS = {
    "r1.lan": ("r1", LAN),
    "r1.wan": ("r1", UPLINK),
    "r2.lan": ("r2", LAN),
    "r2.wan": ("r2", UPLINK),
    "cable": ("r1", DIRECT),
}
PORT_FAULTS = ("carrier", "silent", "no-rx", "no-tx", "no-mcast", "loss")
STOPS = ("off", "killed", "frozen")
WITHOUT_POWER = ("off", "shut-down")
ROUTER_FAULTS = (*STOPS, "no-forward")
SPLITS = {"split-clients": ("client", "visitor"), "split-idle": ("idle",)}
"""The hosts that a split of the LAN leaves on the side of r2."""


class Fault(NamedTuple):
    """What is broken, such as `r1.lan`, and how."""

    part: str
    kind: str

    def __str__(self) -> str:
        return f"{self.part}:{self.kind}"

    @property
    def router(self) -> str | None:
        """The router that has this fault, in itself or in a port to the LAN or the WAN."""
        name = self.part.partition(".")[0]
        return name if name in PAIR else None


Row = tuple[Fault, ...]
"""Faults that happen one after another. The last one is judged."""


def parse(text: str) -> Row:
    return tuple(Fault(*word.split(":")) for word in text.split("+"))


def name(row: Row) -> str:
    return "+".join(map(str, row))


SINGLES = (
    *itertools.starmap(Fault, itertools.product(("r1.lan", "r1.wan", "r2.lan", "r2.wan", "cable"), PORT_FAULTS)),
    *itertools.starmap(Fault, itertools.product(PAIR, ROUTER_FAULTS)),
    *parse("lan:off+wan:off+provider:down+target:down"),
)
CIRCUMSTANCES = tuple(Fault("lan", kind) for kind in ("noisy", "hostile", "forgotten", *SPLITS))
"""States of the LAN that can mislead a router that asks its neighbors."""
SETS = {
    "singles": tuple(map(str, SINGLES)),
    "ports": ("r?.lan:silent", "r?.lan:no-rx"),
    "hard": (
        "cable:carrier+r?.lan:silent",
        "cable:carrier+r?.lan:loss",
        "cable:carrier+r1.lan:carrier",
        "cable:carrier+r1.lan:no-rx",
        "cable:carrier+lan:off",
        "cable:no-rx+r1.lan:carrier",
        "cable:silent+r2.lan:carrier",
        "cable:silent+r2.lan:no-rx",
        "provider:down+r1:off",
        "r1.lan:loss+r2.lan:silent",
        "r1.wan:carrier+provider:down",
        "r2.lan:loss+r1:no-forward",
        "r2.lan:no-mcast+r1.wan:loss",
        "r2.wan:loss+r1.wan:no-tx",
        "r2.wan:silent+target:down",
        "r2:no-forward+r1.lan:loss",
        "target:down+r1.lan:loss",
        "target:down+r1.wan:silent",
        "target:down+r1:no-forward",
    ),
    "traps": (
        "lan:noisy",
        "lan:split-*",
        "lan:forgotten+r1.lan:silent",
        "lan:hostile+lan:noisy",
        "lan:hostile+lan:split-idle",
        "lan:hostile+r1.lan:silent",
    ),
}


def select(pattern: str) -> list[Row]:
    """Return the rows of a set, of a pattern such as `cable:carrier+r1.*`, or of `random:SEED` (20 pairs).

    Raises ValueError if there are none.
    """
    if pattern in SETS:
        return [row for member in SETS[pattern] for row in select(member)]
    if pattern.startswith("random:"):
        pairs: list[Row] = [pair for pair in itertools.permutations(SINGLES, 2) if pair[0].part != pair[1].part]
        return random.Random(pattern).sample([pair for pair in pairs if able(pair, PAIR)], 20)
    known = {str(fault): fault for fault in (*SINGLES, *CIRCUMSTANCES)}
    choices = [[known[text] for text in fnmatch.filter(known, word)] for word in pattern.split("+")]
    if not all(choices):
        raise ValueError(
            f"{pattern} matches no row: use {', '.join(SETS)}, random:SEED, or faults of {' '.join(known)}"
        )
    return list(itertools.product(*choices))


def stopped(faults: Iterable[Fault]) -> set[str]:
    """Return the routers whose daemons do not run."""
    return {fault.part for fault in faults if fault.part in PAIR and fault.kind in STOPS}


def without_carrier(fault: Fault, members: Collection[str]) -> list[tuple[str, int]]:
    """Return the router and the link of each port that loses its carrier. Three members have a switch for a cable."""
    direct_cable = [(router, DIRECT) for router in PAIR] if len(members) == len(PAIR) else []
    match fault:
        case ("cable", "carrier"):
            return [PORTS["cable"], *direct_cable]
        case (part, "carrier"):
            return [PORTS[part]]
        case ("lan" | "wan" as switch, "off"):
            return [(router, LAN if switch == "lan" else UPLINK) for router in members]
        case (router, kind) if kind in WITHOUT_POWER:
            return [(router, LAN), (router, UPLINK), *direct_cable]
    return []


def able(faults: Iterable[Fault], routers: Collection[str]) -> set[str]:
    """Return the routers that run, forward, and have a faultless path from the clients to the provider."""
    remaining = set(routers)
    for fault in faults:
        if fault.router is not None:
            remaining.discard(fault.router)
        elif fault.kind == "off" or fault.part == "provider":
            return set()
        elif fault.kind == "split-clients":
            remaining &= {"r2"}
        elif fault.kind == "split-idle":
            remaining.discard("r2")
    return remaining
