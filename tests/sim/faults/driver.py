"""Applies faults to a simulated cluster, ends them in time, and publishes configurations.

It also has the operator's role: it renders one specification for each member, with increasing generations.
"""

from __future__ import annotations

import collections
import dataclasses
from collections.abc import Callable, Iterable, Mapping

from msgspec import structs

from sim.build import config
from sim.checks import bounds
from sim.faults.kinds import Fault, inflict
from sim.machine.host import Host
from sim.machine.sockets import PORT
from sim.world import World
from vyos_agent.core.model import Config, Keyring
from vyos_agent.daemon.transport.staged_heartbeats import OLD_MAX
from vyos_api.agent.node_config import Group
from vyos_api.states import Fence, Quorum

HEAL_LIMIT_MS = 3_600_000
"""Time limit for the end of all faults, far above the longest one."""
FOLLOWED_MS = 500
"""How often it is looked whether all members have followed a change of where frames go."""
LATE_MS = 400
"""A published configuration reaches a member without faults within this time, or one keepalive interval."""
RENAMED = "-renamed"


@dataclasses.dataclass(frozen=True, slots=True)
class Spec:
    """The specification of a cluster, as its resource has it."""

    groups: tuple[Group, ...]
    keepalive_ms: int
    dead_ms: int
    init_dead_ms: int
    interfaces: tuple[str, ...]
    keyring: Keyring
    port: int = PORT
    generation: int = 1
    removed: frozenset[str] = frozenset()
    """The names of groups that the resource does not have now. They come back with all changes made meanwhile."""
    standby: frozenset[str] = frozenset()
    quorum: Quorum = Quorum.NONE
    asks_first: bool = False
    fence: Fence = Fence.LIFETIME
    fast_takeover_ms: int = 0
    announcements: tuple[int, int, int] = (5, 200, 60_000)
    """Count, interval and refresh interval."""
    renamed: frozenset[str] = frozenset()
    """Groups whose names end with RENAMED now. Faults use the original names."""

    @property
    def present(self) -> tuple[Group, ...]:
        """The groups that the resource has now."""
        return tuple(g for g in self.groups if g.name not in self.removed)

    def render(self, me: str) -> Config:
        """Return the NodeConfig of one member."""
        return config(
            me,
            [structs.replace(g, name=g.name + RENAMED) if g.name in self.renamed else g for g in self.present],
            keepalive_ms=self.keepalive_ms,
            dead_ms=self.dead_ms,
            init_dead_ms=self.init_dead_ms,
            generation=self.generation,
            interfaces=self.interfaces,
            keyring=self.keyring,
            standby=me in self.standby,
            quorum=self.quorum,
            asks_first=self.asks_first,
            fence=self.fence,
            fast_takeover_ms=min(self.fast_takeover_ms, self.dead_ms // 2),
            announcements=self.announcements,
        )


class Driver:
    """The driver of one run."""

    def __init__(
        self, spec: Spec, members: Iterable[str], *, seed: int | str, delay_ms: tuple[int, int] = (0, 2)
    ) -> None:
        self.spec = spec
        self.world = World([spec.render(m) for m in members], seed=seed, delay_ms=delay_ms)
        self.world.careful = True
        self.done: collections.Counter[str] = collections.Counter()
        self.deprived: set[str] = set()
        """Members that currently receive no configurations."""
        self.rotating = False
        """Whether a change of keys is in progress."""
        self.edited: set[tuple[str, str]] = set()
        """The fields that are changed for a while, by group ("-": the cluster) and name."""
        self.edits = 0
        """Changes of where frames go, or of their secret, since every member had the same."""
        self.added_addresses = 0
        """How many addresses the fault `add-address` has used. Each one is new to all members."""
        self.lasting = False
        """Whether new faults never end."""
        self._mending = 0

    def host(self, name: str) -> Host:
        return self.world.hosts[name]

    def inflict(self, fault: Fault) -> None:
        """Wait for the fault's delay, and apply it."""
        self.world.run(fault.wait_ms)
        done = inflict(self, fault)
        self.world.note("!", f"{fault.kind} {' '.join(fault.args)}{'' if done else ' (not now)'}")
        if done:
            self.done[fault.kind] += 1
        self.world.recalculate()

    # -- faults that end by themselves

    def end_later(self, wait_ms: int, mend: Callable[[], None]) -> None:
        """End this fault after this time."""
        if self.lasting:
            return
        self._mending += 1

        def over() -> None:
            self._mending -= 1
            mend()
            self.world.recalculate()

        self.world.at(self.world.now + max(1, wait_ms), over)

    @property
    def broken(self) -> bool:
        """Return whether any fault is still active."""
        return self._mending > 0

    def may_move(self, groups: Iterable[str] | None = None) -> None:
        """Note that a fault may move these groups; None: all."""
        names = None if groups is None else [name.removesuffix(RENAMED) for name in groups]
        self.world.quiet.may_move(names and [*names, *(name + RENAMED for name in names)])

    def may_move_groups_of(self, name: str) -> None:
        """Note that the loss of this member may move the groups that it owns, and those that are moving."""
        world = self.world
        for group in world.groups:
            claiming_hosts = world.history.claiming_hosts(group)
            if len(claiming_hosts) != 1 or name in claiming_hosts or self._unsettled(group):
                self.may_move([group])

    def may_move_back_to(self, name: str) -> None:
        """Note that this member's return may move groups back to it."""
        for group in self.world.groups.values():
            claiming_hosts = self.world.history.claiming_hosts(group.name)
            returns = (
                group.auto_failback
                or bool(group.monitors or group.objects or group.forwarding_checks)
                or name in claiming_hosts
                or len(claiming_hosts) != 1
            )
            if returns or self._unsettled(group.name):
                self.may_move([group.name])

    def _unsettled(self, group: str) -> bool:
        world = self.world
        return world.now - world.quiet.quiet_since(group) <= bounds.of(world).placed_ms

    # -- the operator's role

    @property
    def latest_ms(self) -> int:
        """How long a configuration may take. At least a keepalive interval, so that it arrives at any moment of it."""
        return max(LATE_MS, *(host.config.keepalive_ms for host in self.world.hosts.values()))

    def publish(self, change: Callable[[Spec], Spec], *, late: Mapping[str, int] | None = None) -> None:
        """Publish a new generation. Members receive it after a delay, or read it at their next start."""
        self.spec = dataclasses.replace(change(self.spec), generation=self.spec.generation + 1)
        for host in self.world.hosts.values():
            wait_ms = (late or {}).get(host.name, self.world.rng.randint(0, self.latest_ms))
            if host.name not in self.deprived:
                self.world.at(self.world.now + wait_ms, lambda h=host: self.deliver_config(h))  # type: ignore[misc]

    def deliver_config(self, host: Host) -> None:
        """Deliver the newest configuration to this member."""
        if host.name not in self.deprived and host.config.generation < self.spec.generation:
            host.configure(self.spec.render(host.name), self.spec.port)

    def publish_transport_change(self, change: Callable[[Spec], Spec], late: Mapping[str, int]) -> bool:
        """Publish a change of where frames go, or of their secret; whether members can follow one more."""
        if self.edits == OLD_MAX:
            return False
        self.edits += 1
        self.publish(change, late=late)
        self.world.interfaces = tuple(dict.fromkeys((*self.world.interfaces, *self.spec.interfaces)))
        self.world.network.ways.append(self.spec.interfaces)
        if self.edits == 1:
            self.end_later(FOLLOWED_MS, self._is_followed)
        return True

    def _is_followed(self) -> None:
        """Look whether all members have followed."""
        hosts = self.world.hosts.values()
        if any(h.seen_generation != self.spec.generation or h.changing for h in hosts):
            self.end_later(FOLLOWED_MS, self._is_followed)
            return
        self.edits = 0
        self.world.network.note_cuts()
        del self.world.network.ways[:-1]

    def with_group(self, name: str, change: Callable[[Group], Group]) -> Callable[[Spec], Spec]:
        """Return a change of the specification that changes only one group."""
        return lambda spec: dataclasses.replace(
            spec, groups=tuple(change(g) if g.name == name else g for g in spec.groups)
        )

    # -- end of all faults

    def heal(self) -> None:
        """End all faults now, and start every host."""
        world = self.world
        limit_ms = world.now + HEAL_LIMIT_MS
        while self._mending:
            world.run(100)
            assert world.now < limit_ms, "a fault does not end"
