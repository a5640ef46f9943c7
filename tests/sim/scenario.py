"""A complete run from one seed: the cluster, its members' clocks, bursts of faults, and quiet periods.

The random choices do not depend on the state of the cluster. A schedule can therefore be written down, shortened and
repeated.
"""

from __future__ import annotations

import dataclasses
import functools
import random
from collections.abc import Iterator

from msgspec import structs

from sim.build import INTERNET, KEYRING, check
from sim.checks import bounds
from sim.faults import kinds as faults
from sim.faults.driver import Driver, Spec
from sim.faults.kinds import Fault, Shape
from sim.layouts import Layout, draw_faults
from sim.machine.clock import Clock
from sim.machine.kernel import VLANS
from sim.witness import KubeSync
from sim.world import World
from vyos_api.agent.node_config import Address, ConnectionSync, Group, Route, RoutingRule
from vyos_api.lease_timing import min_quorum_dead_ms
from vyos_api.states import Fence, Quorum

HOUR_MS = 3_600_000
LAN = "/lan/"
"""Hosts outside the cluster may have its addresses if its seed contains this."""
STRANGER_MS = 600_000
"""The longest time for which such a host keeps an address."""
QUORUM = "/quorum/"
"""The members of a cluster vote if its seed contains this."""
GATEWAY = "/gateway/"
"""Most groups have routes, rules and connection sync if the seed contains this."""
FORWARDING = "/forwarding/"
"""All groups have a forwarding check if the seed contains this."""
PINGS = "/pings/"
"""The cluster is a pair with two links and a fast takeover if the seed contains this."""
READY = "/ready/"
"""If the seed contains this, a few faults never end, and an owner dies if FailoverReady is True all the same."""
SERVED = "/served/"
"""If the seed contains this, a site of `sim.layouts` gets a fault that never ends, and its clients must be served."""
WIDE = "/wide/"
"""If the seed contains this, a small cluster has up to six heartbeat LANs, and some groups have no addresses."""
LASTING = (
    *("power", "power", "power", "kill", "freeze", "pause", "cut", "cut-one-way", "partition", "cut-on", "carrier"),
    *("switch", "unnumbered", "occupy", "unit-absent", "monitors", "monitor-down", "check-fails", "maintenance"),
    *("cordon", "no-config", "add-address", "move-address", "sync-stalls", "forwarding-off", "api-away"),
)
"""The kinds of those faults. A fault that only an owner can find, such as a rejected address, is not among them."""
FENCES = (Fence.NFTABLES, Fence.NONE, Fence.LIFETIME)
"""With a quorum rule, the API refuses None, and the daemon treats it like Lifetime."""
MONITORS = ("192.0.2.1", "192.0.2.2", "192.0.2.3")
UNITS = ("ssh.service", "named.service", "dhcpd.service")
HOOKS_MS = (0, 30, 600, 1_500, 3_000)
"""How long a hook may take. The last one exceeds the limit of before-acquire."""
FAST_MS = {10: 1, 50: 2, 100: 4, 250: 8, 500: 16, 1_000: 24}
SLOW_MS = {2_000: 2, 3_000: 1, 5_000: 3}
"""Keepalive intervals and their weights. Half of the simulated hours have 1 s or less."""
MEMBERS = {2: 5, 3: 6, 4: 4, 5: 2, 6: 1, 7: 1, 8: 1}
WITNESS_MEMBERS, WITNESS_MEMBERS_BUSY = {2: 6, 4: 3, 6: 1, 3: 1, 5: 1}, {2: 6, 4: 1, 3: 1}
"""The same in clusters with a witness, which has a vote if their number is even."""
GROUPS = {1: 5, 2: 4, 3: 3, 4: 2, 5: 1, 6: 1, 7: 1, 8: 1}
RUN_S = 6.0
STEP_S, STEP_GROUP_S = 120e-6, 40e-6
"""Measured time for one step of a node, and for each group in addition."""
BUSY_MS = 250
"""Clusters with a shorter keepalive interval are small, because large ones need minutes of CPU time for each hour."""


@dataclasses.dataclass(frozen=True, slots=True)
class Burst:
    """Faults in quick succession, and the quiet period after them."""

    faults: tuple[Fault, ...]
    quiet: str
    """How long the quiet period is: none, settled or placed. With owner-dies or served, the faults last to the end."""


@dataclasses.dataclass(frozen=True, slots=True)
class Scenario:
    """The parameters that follow from one seed."""

    seed: str
    spec: Spec
    shape: Shape
    delay_ms: tuple[int, int]
    ppm: tuple[int, ...]

    @classmethod
    def drawn(cls, seed: str) -> Scenario:
        """Return the scenario of this seed."""
        rng = random.Random(f"scenario {seed}")
        if SERVED in seed:
            return cls.of_layout(seed, Layout.drawn(rng))
        keepalive_ms = _weighted(rng, FAST_MS if seed.endswith("fast") or rng.random() < 0.1 else SLOW_MS)
        dead_ms = min(29_000, max(2 * keepalive_ms + 1, 30, int(keepalive_ms * rng.choice((2.1, 2.5, 3, 4, 5, 6)))))
        quorum = Quorum.NONE
        if QUORUM in seed:
            dead_ms = max(dead_ms, min_quorum_dead_ms(keepalive_ms))
            quorum = random.Random(f"quorum {seed}").choice((Quorum.MAJORITY, Quorum.WITNESS, Quorum.WITNESS))
        busy = keepalive_ms <= BUSY_MS or WIDE in seed
        members = {2: 3, 3: 3, 4: 1} if busy else MEMBERS
        if quorum is Quorum.WITNESS:
            members = WITNESS_MEMBERS_BUSY if busy else WITNESS_MEMBERS
        names = tuple("abcdefgh"[: 2 if PINGS in seed else _weighted(rng, members)])
        if quorum is Quorum.MAJORITY and len(names) == 2:
            quorum = Quorum.WITNESS  # the API refuses Majority for two members
        count = _weighted(rng, {1: 2, 2: 1} if busy else GROUPS)
        has_one_link = rng.random() < 0.6 and PINGS not in seed
        interfaces: tuple[str, ...] = ("eth0",) if has_one_link else ("eth0", "eth1")
        groups = tuple(_group(rng, i, names, interfaces, dead_ms) for i in range(count))
        if WIDE in seed:
            interfaces = ("eth0", *VLANS[: rng.randint(3, 5)])
            groups = (_on_each_lan(groups[0], interfaces), *groups[1:], _without_addresses(rng, names, dead_ms))
        if GATEWAY in seed:
            groups = tuple(_as_gateway(rng, i, group) for i, group in enumerate(groups))
        if FORWARDING in seed:
            groups = tuple(structs.replace(group, checks=(*group.checks, INTERNET)) for group in groups)
        spec = Spec(
            groups=groups,
            keepalive_ms=keepalive_ms,
            dead_ms=dead_ms,
            init_dead_ms=max(dead_ms, rng.choice((dead_ms, 2 * dead_ms, 30_000))),
            quorum=quorum,
            asks_first=LAN in seed,
            fence=FENCES[int(rng.random() * len(FENCES))],
            interfaces=interfaces,
            keyring=KEYRING,
            fast_takeover_ms=rng.choice((20, 100, 100, 300)) if PINGS in seed else 0,
        )
        shape = _shape(spec, names)
        delay_ms = (0, rng.choice((0, 1, 2, 2, 5)))
        return cls(seed, spec, shape, delay_ms, tuple(rng.randint(-bounds.DRIFT_PPM, bounds.DRIFT_PPM) for _ in names))

    @classmethod
    def of_layout(cls, seed: str, layout: Layout) -> Scenario:
        """Return the scenario of a site with exact clocks."""
        return cls(seed, layout.spec, _shape(layout.spec, layout.members), (0, 2), (0,) * len(layout.members))

    @property
    def length_ms(self) -> int:
        """Return the simulated time that takes some seconds of CPU time, at most an hour.

        Every frame is a step for each other member, and a step costs more with more groups.
        """
        members, groups = len(self.shape.members), len(self.shape.groups)
        steps = members * members * HOUR_MS / self.shape.keepalive_ms
        steps *= len(self.shape.interfaces) if WIDE in self.seed else 1
        steps += HOUR_MS / self.spec.fast_takeover_ms if self.spec.fast_takeover_ms else 0
        hours = RUN_S / (steps * (STEP_S + groups * STEP_GROUP_S))
        return int(min(1.0, max(hours, 0.02)) * HOUR_MS)

    def bursts(self) -> Iterator[Burst]:
        """Yield bursts without end, unless the seed has READY or SERVED."""
        rng, api = random.Random(f"faults {self.seed}"), random.Random(f"api {self.seed}")
        if READY in self.seed:
            names = rng.choices(LASTING, k=rng.choice((1, 1, 2, 3)))
            yield Burst(tuple(Fault(1_000, n, faults.KINDS[n].draw(rng, self.shape)) for n in names), "owner-dies")
            return
        if SERVED in self.seed:
            yield Burst(draw_faults(rng, self.spec, self.shape), "served")
            return
        while True:
            count = rng.choice((1, 1, 2, 2, 3, 4, 6, 8))
            wait_ms = rng.choice((0, 100, self.shape.keepalive_ms, self.shape.dead_ms, 2 * self.shape.dead_ms))
            drawn = tuple(faults.draw(rng, self.shape, rng.randint(0, wait_ms)) for _ in range(count))
            if self.spec.quorum is not Quorum.NONE:
                drawn = self._with("api", drawn, api)
            if GATEWAY in self.seed:
                drawn = self._with("gateway", drawn, api)
            if FORWARDING in self.seed:
                drawn = self._with("forwarding", drawn, api)
            if PINGS in self.seed:
                drawn = self._with("pings", drawn, api)
            yield Burst(drawn, rng.choice(("none", "settled", "placed", "placed")))

    def _with(self, feature: str, drawn: tuple[Fault, ...], rng: random.Random) -> tuple[Fault, ...]:
        """Add faults of a feature at random places."""
        extended = list(drawn)
        for _ in range(rng.choice((0, 0, 1, 1, 2, 3))):
            extended.insert(
                rng.randint(0, len(extended)), faults.draw_of(feature, rng, self.shape, rng.randint(0, 500))
            )
        return tuple(extended)

    def driver(self) -> Driver:
        """Return a driver for a new cluster whose hosts are about to start."""
        driver = Driver(self.spec, self.shape.members, seed=self.seed, delay_ms=self.delay_ms)
        rng = random.Random(f"clocks {self.seed}")
        guardians = random.Random(f"guardians {self.seed}")
        hooked = rng.random() < 0.3 and SERVED not in self.seed
        for machine, ppm in zip(driver.world.hosts.values(), self.ppm, strict=True):
            machine.clock = Clock(driver.world, local_ms=rng.randint(1_000, 10**9), ppm=ppm)
            machine.monitored_after_ms = rng.choice((0, 50, 1_000))
            machine.kube_sync = KubeSync(machine)
            machine.guarded = guardians.random() < 0.7
            machine.guardian_steps = guardians.choice((None, None, None, None, 0, 1, 2, 3))
            if hooked:
                machine.hooks_ms = {hook: rng.choice(HOOKS_MS) for hook in ("before-acquire", "acquire", "release")}
            if "/aligned/" in self.seed and rng.random() < 0.8:
                rng.randrange(HOUR_MS)  # unused, but recorded schedules depend on the draws that follow
        if LAN in self.seed:
            self._add_other_hosts(driver.world)
        driver.may_move()
        driver.world.start(spread_ms=rng.choice((0, 30, 2_000)))
        return driver

    def _add_other_hosts(self, world: World) -> None:
        """Let hosts outside the cluster have some of its addresses for a while."""
        rng = random.Random(f"strangers {self.seed}")
        for address in (address for group in self.spec.groups for address in group.addresses):
            if rng.random() < 0.5:
                world.strangers.add(address)
                world.at(world.now + rng.randint(1, STRANGER_MS), functools.partial(world.strangers.discard, address))


def _shape(spec: Spec, names: tuple[str, ...]) -> Shape:
    # A name that is in no group is not a member: that host only listens.
    return Shape(
        members=names,
        groups=tuple(group.name for group in spec.groups),
        interfaces=spec.interfaces,
        monitors=tuple(sorted({monitor for group in spec.groups for monitor in group.monitors})),
        units=tuple(sorted({unit for group in spec.groups for unit in group.units})),
        keepalive_ms=spec.keepalive_ms,
        dead_ms=spec.dead_ms,
    )


def _weighted(rng: random.Random, weights: dict[int, int]) -> int:
    return rng.choices(list(weights), list(weights.values()))[0]


def _group(rng: random.Random, number: int, names: tuple[str, ...], interfaces: tuple[str, ...], dead_ms: int) -> Group:
    members = rng.sample(names, len(names) if number == 0 else rng.randint(2, len(names)))
    addresses = [Address(f"10.0.{number}.{i}", 24, rng.choice(interfaces)) for i in range(rng.choice((1, 1, 2)))]
    units = rng.sample(UNITS, rng.choice((0, 0, 1, 2)))
    return Group(
        name=f"g{number}",
        members=tuple(members),
        auto_failback=rng.random() < 0.4,
        failback_delay_ms=rng.choice((0, 1_000, dead_ms)),
        addresses=tuple(addresses),
        monitors=tuple(rng.sample(MONITORS, rng.choice((0, 0, 1, 2, 3)))),
        units=tuple(f"{number}-{u}" for u in units),
        checks=(check(releases=rng.random() < 0.5),) if rng.random() < 0.3 else (),
    )


def _on_each_lan(group: Group, interfaces: tuple[str, ...]) -> Group:
    addresses = (Address(f"10.2.{number}.1", 24, interface) for number, interface in enumerate(interfaces))
    return structs.replace(group, addresses=tuple(addresses))


def _without_addresses(rng: random.Random, names: tuple[str, ...], dead_ms: int) -> Group:
    return structs.replace(_group(rng, 9, names, ("eth0",), dead_ms), addresses=(), units=("9-cron.service",))


def _as_gateway(rng: random.Random, number: int, group: Group) -> Group:
    objects = Route("0.0.0.0/0", f"10.0.{number}.254", table=100 + number), RoutingRule(4, 100 + number, 1, mark=1)
    sync = ConnectionSync(()) if rng.random() < 0.8 else None
    return structs.replace(group, objects=objects if rng.random() < 0.8 else (), connection_sync=sync)
