"""Draw a scenario from its number: a set-up, a standing state, a routine action, and one or two faults. Pure.

A scenario depends only on its number, and never on what the routers do. So both commits get the same one.

Besides the faults of testbed/matrix (faults.py and smallest/rows.py), a router can have these:

    cordoned       Its node is cordoned, with `onCordon: Standby`.
    forced         It gets `force standby` if it is r1, and otherwise `force active`.
    activated      It gets `force active`.
    no-lease       It has no default route.
    slow-lease     Its default route comes late after a hook has set the uplink up.
    slow-carrier   Its uplink's carrier comes late after that, or after the cable's return.
    no-monitor     It does not reach the group's monitor. The clients do not need that.
    no-pod         It has no pod of the group's Service.
    unit-crashes   Its host service ends once, if it runs.
    unit-broken    The same, and the service cannot be started.
    drops          It forwards nothing, for a reason that only a forwarding check finds.

The part `guests` is a second LAN, which the clients do not need.
"""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Iterable
from typing import Literal, NamedTuple

from testbed.matrix.faults import PAIR, parse
from testbed.matrix.smallest.rows import Outage

DEFAULT_MS = (5_000, 20_000)
SHORT_MS = (500, 3_000)
STOPS = ("off", "shut-down", "killed", "crashed", "frozen", "stopped")
"""The faults during which a router's daemon does not run."""
LONG_S = (45, 160)
"""The lengths of a long fault of an own uplink. The daemon reports a missing route before the first, and moves the
group for it before the second."""
OUTAGE_S = (130, 420)
"""The range of an outage of both own uplinks."""
BOTH_APART_S = 0.7
"""How much later a fault of both routers ends on the second one."""


class Setup(NamedTuple):
    """A manifest and its cabling. By default, that is one floating IP on one link."""

    intervals_ms: tuple[int, int] = DEFAULT_MS
    uplink: Literal["none", "own", "by-unit", "by-hook", "shared"] = "none"
    """An own uplink has the host's default route and NAT. With `by-unit`, it has that route only while the host service
    runs. With `by-hook`, hooks set it up on the owner, and down on a standby."""
    is_nat_readable: bool = True
    """The daemon cannot read a rule of iptables-legacy, for example."""
    has_hooks: bool = False
    """Unless the uplink is `by-hook`, they only log."""
    members: tuple[str, ...] = PAIR
    quorum: str = "None"
    has_cable: bool = False
    has_unit: bool = False
    has_check: bool = False
    has_monitor: bool = False
    has_guests: bool = False
    has_pods: bool = False
    fails_back: bool = False

    @property
    def dead_s(self) -> float:
        _, dead_ms = self.intervals_ms
        return dead_ms / 1000

    @property
    def has_own_uplink(self) -> bool:
        return self.uplink not in ("none", "shared")


SETUPS = {
    # The smallest manifests
    "floating": Setup(),
    "service": Setup(has_unit=True),
    "nat": Setup(uplink="own"),
    # Those of the guides
    "web": Setup(SHORT_MS, has_check=True),
    "vyos": Setup(has_unit=True, has_monitor=True, fails_back=True),
    "checked": Setup(has_check=True, has_monitor=True, has_cable=True, has_guests=True),
    "pods": Setup(has_pods=True, has_monitor=True),
    "nat-failback": Setup(uplink="own", has_guests=True, fails_back=True),
    "nat-dns": Setup(uplink="own", has_unit=True),
    "nat-raised": Setup(uplink="by-unit", has_unit=True),
    "gateway": Setup(SHORT_MS, uplink="shared", has_cable=True),
    "gateway-service": Setup(uplink="shared", has_cable=True, has_unit=True),
    "three": Setup(members=(*PAIR, "r3"), has_check=True),
    "majority": Setup(members=(*PAIR, "r3"), quorum="Majority", has_unit=True),
    "witness": Setup(quorum="Witness", has_unit=True),
    # Routers whose uplink the daemon can misjudge
    "nat-hook-logs": Setup(uplink="own", has_hooks=True),
    "nat-hook-raises": Setup(uplink="by-hook", has_hooks=True),
    "nat-unreadable": Setup(uplink="own", is_nat_readable=False),
}


class Part(NamedTuple):
    """The standing state, the action or a fault of a scenario."""

    text: str
    outages: list[Outage]

    @property
    def end_s(self) -> float:
        """When the last change happens."""
        times_s = (at_s for outage in self.outages for at_s in (outage.begin_s, outage.end_s))
        return max(filter(math.isfinite, times_s), default=0)

    def settled_s(self, setup: Setup) -> float:
        """Return when the routers have reacted to the last change."""
        return self.end_s + setup.dead_s + 5 if self.outages else 0

    def delayed(self, by_s: float) -> Part:
        outages = [Outage(fault, begin_s + by_s, end_s + by_s) for fault, begin_s, end_s in self.outages]
        return Part(f"{self.text} at {by_s:.1f} s" if outages else self.text, outages)


class Scenario(NamedTuple):
    """r1 owns the group at the time 0."""

    number: int
    setup_name: str
    standing: Part
    action: Part
    faults: list[Part]

    @property
    def setup(self) -> Setup:
        return SETUPS[self.setup_name]

    @property
    def parts(self) -> list[Part]:
        return [self.standing, self.action, *self.faults]

    @property
    def outages(self) -> list[Outage]:
        return [outage for part in self.parts for outage in part.outages]

    @property
    def has_cordon(self) -> bool:
        return any(outage.fault.kind == "cordoned" for outage in self.outages)

    def __str__(self) -> str:
        return " | ".join((self.setup_name, *(part.text for part in self.parts if part.outages)))


def draw(number: int) -> Scenario:
    """Return the scenario of a number."""
    rng = random.Random(f"scenario {number}")
    setup_name = rng.choice(list(SETUPS))
    while True:
        scenario = _draw(number, setup_name, rng)
        if not any(itertools.starmap(_exclude_each_other, itertools.combinations(scenario.outages, 2))):
            return scenario


def _draw(number: int, setup_name: str, rng: random.Random) -> Scenario:
    setup = SETUPS[setup_name]
    standing = _standing(setup, rng)
    settled_s = standing.settled_s(setup)
    action = _action(setup, rng)
    at_s = settled_s + rng.uniform(0, action.end_s + 1)
    faults = []
    for _ in range(rng.choice((1, 1, 2))):
        fault = _fault(setup, rng)
        faults.append(fault.delayed(at_s))
        at_s += rng.uniform(0, fault.end_s + setup.dead_s / 2)
    return Scenario(number, setup_name, standing, action.delayed(settled_s), faults)


def _exclude_each_other(one: Outage, other: Outage) -> bool:
    """Whether two outages overlap, although the end of one would also end the other."""
    are_stops = one.fault.kind in STOPS and other.fault.kind in STOPS
    are_alike = one.fault.part == other.fault.part and (are_stops or one.fault.kind == other.fault.kind)
    return are_alike and one.begin_s < other.end_s + 1 and other.begin_s < one.end_s + 1


def _out(text: str, for_s: float = math.inf, at_s: float = 0) -> list[Outage]:
    return [Outage(fault, at_s, at_s + for_s) for fault in parse(text)]


def _lasting_faults(setup: Setup) -> list[str]:
    """Return the faults that only some set-ups can have, without the router's name."""
    wanted = {
        ":check-fails": setup.has_check,
        ":no-monitor": setup.has_monitor,
        ":no-pod": setup.has_pods,
        ":unit-broken": setup.has_unit,
        ".guests:carrier": setup.has_guests,
        ".wan:carrier": setup.uplink != "none",
        ".wan:silent": setup.uplink != "none",
        ":no-forward": setup.uplink != "none",
        ":no-lease": setup.has_own_uplink,
        ":drops": setup.uplink == "shared",
    }
    return [fault for fault, is_wanted in wanted.items() if is_wanted]


def _standing(setup: Setup, rng: random.Random) -> Part:
    """Return nothing, a cordon, a fault of the standby, or one that both have and that spares the clients."""
    own = _lasting_faults(setup)
    blocked = [] if setup.quorum == "Majority" else [":no-heartbeats"]  # which rightly leaves no owner
    harmless = [*blocked, *(fault for fault in own if fault in (":no-monitor", ".guests:carrier"))]
    choices = [
        [""],
        ["r1:cordoned", "r2:cordoned", "r2:cordoned+r2:no-pod" if setup.has_pods else "r2:cordoned"],
        [f"r2{fault}" for fault in (*own, *blocked, ":off")],
        ["", "", *(f"r1{fault}+r2{fault}" for fault in harmless)],
    ]
    text = rng.choice(rng.choice(choices))
    if text == "r2:drops" and rng.choice((False, True)):  # only an owner is tested, so this standby remembers it
        return Part("r1:drops earlier", _out("r1:drops", 30))
    return Part(text, _out(text) if text else [])


def _action(setup: Setup, rng: random.Random) -> Part:
    router, other = rng.sample(PAIR, 2)
    down_s = 1.5 * setup.dead_s + 5
    eviction = _out(f"{router}:no-pod", down_s + 15, 5) if setup.has_pods else []
    actions = {
        f"{router} reboots": _out(f"{router}:shut-down", down_s),
        f"{router} is drained": [
            *_out(f"{router}:cordoned", down_s + 15),
            *eviction,
            *_out(f"{router}:shut-down", down_s, 10),
        ],
        f"upgrade from {router} on": _out(f"{router}:stopped", 4) + _out(f"{other}:stopped", 4, setup.dead_s + 5),
        f"force on {router}": _out(f"{router}:forced", setup.dead_s / 2),
    }
    return Part(*rng.choice([*actions.items(), *4 * [("", [])]]))


def _fault(setup: Setup, rng: random.Random) -> Part:
    """Return a fault that is shorter or longer than the dead interval. At least half are special to the set-up."""
    router, other = rng.sample(PAIR, 2)
    for_s = round(rng.choice((0.1, 0.25, 0.5, 0.75, 1.25, 3)) * max(setup.dead_s, 8) + rng.random(), 1)
    blink_s = round(rng.uniform(1, 5), 1)
    lease_s = [round(rng.uniform(1, 40), 1) for _ in PAIR]

    def of_site(fault: str) -> Part:
        return Part(f"{fault} for {for_s} s", _out(fault, for_s))

    def alone(fault: str) -> Part:
        return of_site(router + fault)

    def both(fault: str) -> Part:
        outages = _out(router + fault, for_s) + _out(other + fault, for_s + BOTH_APART_S)
        return Part(f"{router}{fault}+{other}{fault} for {for_s} s", outages)

    def repeated(*faults: str) -> Part:
        times_s = [count * (blink_s + for_s / 2 + 3) for count in range(3)]
        outages = [
            outage
            for at_s in times_s
            for place, fault in enumerate(faults)
            for outage in _out(fault, blink_s + place * BOTH_APART_S, at_s)
        ]
        return Part(f"{'+'.join(faults)} 3 times for {blink_s} s, {times_s[1]:.1f} s apart", outages)

    def then(first: Part, faults: Iterable[str], more_s: Iterable[float]) -> Part:
        """Return a fault after whose end something else is still missing for a while."""
        later = dict(zip(faults, more_s, strict=False))
        outages = [outage for fault, wait_s in later.items() for outage in _out(fault, for_s + wait_s)]
        texts = (f"{fault} for {wait_s} s more" for fault, wait_s in later.items())
        return Part(", ".join((first.text, *texts)), first.outages + outages)

    ports = (".lan:carrier", ".lan:silent", ".lan:no-rx", ".lan:no-tx", ":no-heartbeats")
    common = [
        *map(alone, (":off", ":killed", ":crashed", ":frozen", ":stopped", *ports)),
        *map(both, (".lan:carrier", ".lan:silent", ":no-heartbeats")),
        repeated(f"{router}.lan:carrier"),
        repeated(f"{router}.lan:carrier", f"{other}.lan:carrier"),
        then(alone(".lan:carrier"), [f"{router}.lan:silent"], [30]),  # spanning tree
    ]
    special = list(map(alone, _lasting_faults(setup)))
    if setup.has_cable:
        special.append(of_site("cable:carrier"))
    if setup.has_unit:
        special.append(Part("the unit crashes", _out("r1:unit-crashes+r2:unit-crashes", 0.1)))
    if setup.has_check:
        special += both(":check-fails"), repeated(f"{router}:check-fails")
    if setup.has_monitor:
        special.append(both(":no-monitor"))
    if setup.uplink != "none":
        special += both(".wan:carrier"), both(".wan:silent"), repeated(f"{router}.wan:carrier")
        special.append(of_site("provider:down"))
    if setup.uplink == "shared":
        special.append(of_site("target:down"))
    if setup.has_own_uplink:
        special += [then(alone(fault), [f"{router}:no-lease"], lease_s) for fault in (".wan:carrier", ":off")]
        special.append(then(both(".wan:carrier"), ["r1:no-lease", "r2:no-lease"], lease_s))
        long_faults = _long_uplink_faults(setup, rng)
        if setup.has_hooks or setup.uplink == "by-unit" or not setup.is_nat_readable:  # these set-ups exist for them
            return rng.choice(rng.choice((common, special, long_faults, long_faults)))
        special += rng.sample(long_faults, 2)  # they take long to simulate
    return rng.choice(rng.choice((common, special or common)))


def _long_uplink_faults(setup: Setup, rng: random.Random) -> list[Part]:
    """Return faults of own uplinks that outlast the daemon's waits, or that mislead it about who adds the route."""
    router, other = rng.sample(PAIR, 2)
    for_s = round(rng.choice(LONG_S) + rng.random(), 1)
    soon_s = round(rng.uniform(3, 25), 1)
    setback, setback_s = rng.choice((("r2:stopped", 4), ("r2.wan:carrier", 14)))

    lease_ends_after_move = Part(
        f"r2:activated, r1:no-lease {soon_s} s later for {for_s + 10:.1f} s, then {setback} for {setback_s} s",
        _out("r2:activated", 1) + _out("r1:no-lease", for_s + 10, soon_s) + _out(setback, setback_s, soon_s + 5),
    )

    def power_cut(first_lease_s: float, second_lease_s: float) -> Part:
        """Return a power cut of the site. The routers start first, then the modem, and then the switch."""
        off_s = 5
        outages = _out("r1:off+r2:off", off_s) + _out("wan:off", off_s + 1) + _out("lan:off", off_s + 3)
        outages += _out(f"{router}:no-lease", off_s + first_lease_s) + _out(f"{other}:no-lease", off_s + second_lease_s)
        return Part(f"power cut, leases after {first_lease_s} s on {router} and {second_lease_s} s on {other}", outages)

    def in_turn(first: Part, second: Part) -> Part:
        later = second.delayed(first.end_s + 5)
        return Part(f"{first.text}, then {second.text}", first.outages + later.outages)

    def outage(fault: str) -> Part:
        """Return a long fault of both uplinks, which one router keeps for another three minutes."""
        outage_s = rng.randint(*OUTAGE_S)
        outages = _out(router + fault, outage_s) + _out(other + fault, outage_s + 180)
        return Part(f"{router}{fault} for {outage_s} s, {other}{fault} for 180 s more", outages)

    faults = [
        outage(rng.choice((".wan:carrier", ".wan:silent", ":no-lease"))),
        Part(f"{router}:no-lease for {for_s} s", _out(f"{router}:no-lease", for_s)),
        Part(f"{router}.wan:carrier for {for_s} s", _out(f"{router}.wan:carrier", for_s)),
        lease_ends_after_move,
        power_cut(for_s, soon_s),
        in_turn(power_cut(soon_s, soon_s), lease_ends_after_move),
    ]
    if setup.uplink == "by-hook":
        outages = _out("r1:slow-lease+r2:slow-lease", 70) + _out("r2:activated", 1) + _out("r1:activated", 1, 35)
        faults.append(Part("a move and one back, with slow leases", outages))
        slow = _out("r1:slow-carrier+r2:slow-carrier", 200)
        faults.append(Part("a move, with slow carriers", slow + _out("r2:activated", 1)))
        faults.append(Part("r1.wan:carrier for 200 s, with slow carriers", slow + _out("r1.wan:carrier", 200)))
    return faults
