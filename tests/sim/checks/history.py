"""The facts of a run: states of groups, holders of addresses, and state transitions.

The invariants decide whether these facts are allowed.
"""

from __future__ import annotations

import collections
import dataclasses
import itertools
import typing
from collections.abc import Callable

from sim.checks import bounds
from sim.checks.quiet_times import NEVER
from vyos_agent.core.effects import Decided
from vyos_agent.core.events import Served
from vyos_agent.core.model import group_id
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import OWNING, Fence, Quorum, Reason, Serving, State

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

SPANS_MAX = 4_000
FRAMES_REMEMBERED = 3
"""Lifetimes follow the smallest dead interval in an owner's last three frames (docs/protocol.md [LEASE-2])."""
GIVINGS_MAX = 8
FAILURES = frozenset({Reason.ADD_FAILED})
DAMPING = frozenset({Reason.TAKEN_BACK, Reason.CANCELLED})
"""Reasons of failed moves, after which the next voluntary move is delayed."""
BACKOFF_MS, BACKOFF_MAX_MS = 30_000, 3_600_000
"""30 s x 2^n, at most an hour (docs/protocol.md [MOVE-5])."""


@dataclasses.dataclass(slots=True)
class Giving:
    """One time that a group was given away."""

    giver: str
    target: str | None
    at_ms: int
    ended_ms: int = NEVER
    """When the giver stood by, or owned the group again."""


@dataclasses.dataclass(frozen=True, slots=True)
class Down:
    """The latest time that a host's daemon was killed or frozen, and its state then."""

    at_ms: int
    states: dict[str, State]
    frames: int
    """Number of frames that it had sent."""
    dead_ms: int
    """The smallest dead interval in its last three frames."""
    keepalive_ms: int
    netlink_ms: int
    """How long its netlink calls could take."""
    writing: bool
    """Whether one of them was about to add or renew addresses."""
    quiet: bool
    """Whether its addresses may have the long lifetime."""
    fence_ms: int
    """For how long its fence lets packets pass; NEVER: it has none."""
    guarded: frozenset[str]
    """The groups that its guardian must release, because the guardian lives and a candidate was heard."""
    group_of: dict[Address, str]
    """The group of each address in its configuration at that time."""

    def guards(self, address: Address, names: set[str]) -> bool:
        """Return whether the guardian must remove an address, which some configuration has in each of these groups.

        It knows nothing of later edits: what it keeps for lack of a candidate stays, whatever its group is now.
        """
        group = self.group_of.get(address)
        if group is not None and self.states.get(group) is State.OWNER:
            return group in self.guarded
        return not names.isdisjoint(self.guarded)


class History:
    """Records the facts of a run."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.states: dict[str, dict[str, State]] = collections.defaultdict(dict)
        """State by group and host. A host without a daemon has no entry."""
        self.moved_ms: dict[str, int] = {}
        """Time of the latest state change of any member, by group."""
        self.spans: dict[Address, collections.deque[tuple[int, frozenset[str]]]] = {}
        self.crowded: set[Address] = set()
        """Addresses that have more than one holder now."""
        self.givings: dict[str, collections.deque[Giving]] = collections.defaultdict(
            lambda: collections.deque(maxlen=GIVINGS_MAX)
        )
        """The latest handovers, by group."""
        self.relocated: dict[tuple[Address, str], int] = {}
        """When the host last held the address for the owner of another group, by (address, host)."""
        self.unnamed_ms: dict[tuple[Address, str], int] = {}
        """When a host that held the address changed to or from a configuration without it, by (address, host)."""
        self._named: dict[str, set[Address]] = {}
        """The addresses in the configuration that each daemon uses."""
        self.generations: dict[str, list[int]] = collections.defaultdict(list)
        """The generations that each host has been reconfigured with."""
        self.configured_ms: dict[str, int] = {}
        """When each host last received a configuration."""
        self.started_ms: dict[str, int] = {}
        """When each host's daemon last started."""
        self._kept: dict[str, frozenset[Address]] = {}
        self.claimed_ms: dict[tuple[str, str], int] = {}
        """When the host last began to own the group, by (group, host)."""
        self.candidates: dict[tuple[int, str], int] = {}
        """Since when the host's frames state that it is a candidate, by (identity of the group, host)."""
        self.excuses: collections.Counter[tuple[str, str]] = collections.Counter()
        """How often an excuse was needed, by invariant and cause."""
        self.armed: collections.Counter[str] = collections.Counter()
        """At how many claims each invariant was armed; "claims" counts all of them."""
        self.downs: dict[str, Down] = {}
        self.failed_ms: dict[tuple[str, str], list[int]] = collections.defaultdict(list)
        """When the host failed to bring up or move the group, by (host, group)."""
        self._failing: set[tuple[str, str]] = set()
        """(host, group) with services that failed in this incarnation and have not run since."""
        self.transitions: collections.Counter[tuple[State, State, Reason]] = collections.Counter()
        self.facts: collections.Counter[str] = collections.Counter()
        """Number of events that change no state but are rows of the state table, by name."""
        self._quiet_until_ms: dict[str, int] = {}
        self._dead_ms: dict[str, collections.deque[int]] = collections.defaultdict(
            lambda: collections.deque(maxlen=FRAMES_REMEMBERED)
        )

    # -- facts

    def started(self, host: Host) -> None:
        self.started_ms[host.name] = self._world.now
        self._named[host.name] = {address for group in host.config.groups for address in group.addresses}
        self._failing -= {(host.name, group.name) for group in host.config.groups}
        for states in self.states.values():
            states.pop(host.name, None)
        for group in host.config.groups:
            if host.name in group.members:
                self.states[group.name][host.name] = State.LISTENING

    def restored(self, host: Host) -> None:
        """Note that a daemon was restored to an earlier state."""
        assert host.node is not None
        for group in host.node.report().groups:
            self.states[group.name][host.name] = group.state

    def went_down(self, host: Host) -> None:
        """Note that a daemon was killed or frozen."""
        assert host.node is not None
        assert host.agent is not None
        tables, limits = host.kernel.tables, bounds.of(self._world)
        fenced = all(address.ip in tables.fenced for address in self._world.held[host.name])
        self.downs[host.name] = Down(
            at_ms=self._world.now,
            states={g: s[host.name] for g, s in self.states.items() if host.name in s},
            frames=self._world.network.frames[host.name],
            dead_ms=min(self._dead_ms[host.name], default=host.config.dead_ms),
            keepalive_ms=host.node.config.keepalive_ms,
            netlink_ms=limits.netlink_ms,
            writing=host.agent.netlink.writing,
            quiet=self._world.now < self._quiet_until_ms.get(host.name, 0),
            fence_ms=tables.fence_life_ms if fenced and host.config.fence is Fence.NFTABLES else NEVER,
            guarded=frozenset(g.name for g in host.node.config.groups if self._is_guarded(host, g, limits)),
            group_of={address: group.name for group in host.node.config.groups for address in group.addresses},
        )

    def _is_guarded(self, host: Host, group: Group, limits: bounds.Bounds) -> bool:
        """Return whether the host has a guardian, and had heard a candidate for the group before its last frame."""
        world, guardian = self._world, host.guardian
        if guardian is None or not guardian.process.alive or guardian.steps_left is not None:
            return False
        before_ms = world.now - limits.contact_ms - limits.keepalive_ms
        return max(host.up_ms, self.configured_ms.get(host.name, 0)) < before_ms and any(
            max(self.candidates.get((group_id(group), other.name), NEVER), other.up_ms) < before_ms
            and world.network.lost_ms(host.name, other.name) < before_ms - limits.dead_ms
            and other.runs
            and other.name in group.members
            for other in world.hosts.values()
            if other is not host
        )

    def ended(self, host: Host) -> None:
        for states in self.states.values():
            states.pop(host.name, None)

    def sent(self, host: Host) -> None:
        assert host.node is not None
        self._dead_ms[host.name].append(host.node.config.dead_ms)

    def stepped(self, host: Host) -> None:
        assert host.node is not None
        config = host.node.config
        if config.fence is not Fence.LIFETIME and config.quorum is Quorum.NONE:
            self._quiet_until_ms[host.name] = self._world.now + bounds.QUIET_LIFE_MS

    def decided(self, host: Host, d: Decided) -> None:
        now = self._world.now
        self.states[d.group][host.name] = d.after
        self.moved_ms[d.group] = now
        self.transitions[d.before, d.after, d.reason] += 1
        if d.after is State.GIVING:
            self.givings[d.group].append(Giving(host.name, d.peer, now))
        elif d.after in (State.OWNER, State.STANDBY, State.NONE) and d.before is not d.after:
            for giving in self.givings[d.group]:
                giving.ended_ms = min(giving.ended_ms, now if giving.giver == host.name else NEVER)
        if d.after is State.OWNER and d.before not in (State.OWNER, State.ASKING):
            self.claimed_ms[d.group, host.name] = now
        if d.reason in FAILURES | DAMPING:
            self._failed(host, d.group)

    def served(self, host: Host, result: Served) -> None:
        """Note the result of host services that a daemon receives, even if it then loses the group."""
        key = (host.name, result.group)
        if result.state is Serving.RUNNING:
            self._failing.discard(key)
        elif result.state in (Serving.FAILED, Serving.ABSENT) and host.served.running.get(result.group):
            if key not in self._failing:
                self._failed(host, result.group)
            self._failing.add(key)

    def keeps(self, host: str, addresses: frozenset[Address]) -> None:
        """A host holds these addresses for the owners of other groups; what it gives up now it has held until now."""
        for address in addresses | self._kept.get(host, frozenset()):
            self.relocated[address, host] = self._world.now
        self._kept[host] = addresses

    def reconfigured(self, host: Host) -> None:
        """Note that a daemon uses a new configuration, before its decisions that follow from it.

        An address that it moves to a group of another owner may be given up at once, in the same step.
        """
        assert host.node is not None
        self.configured_ms[host.name] = self._world.now
        self.generations[host.name].append(host.node.config.generation)
        named = {address for group in host.node.config.groups for address in group.addresses}
        # An address that an edit removed while the daemon was dead stays until it expires. If another edit brings it
        # back first, a standby must remove it, which is no part of a move.
        for address in self._world.held[host.name] - (named & self._named[host.name]):
            self.unnamed_ms[address, host.name] = self._world.now
        self._named[host.name] = named
        for group in host.node.config.groups:
            if self.states[group.name].get(host.name, State.NONE) in (State.NONE, State.STANDBY):
                for address in self._world.held[host.name].intersection(group.addresses):
                    self.relocated[address, host.name] = self._world.now

    def kept_ms(self, address: Address, host: str) -> int | None:
        """Until when a host has held an address for the owner of another group; None: it never did."""
        return self._world.now if address in self._kept.get(host, ()) else self.relocated.get((address, host))

    def _failed(self, host: Host, group: str) -> None:
        times = self.failed_ms[host.name, group]
        times.append(self._world.now)
        del times[:-16]

    def held(self, address: Address, holders: set[str]) -> None:
        spans = self.spans.setdefault(address, collections.deque([(0, frozenset())], maxlen=SPANS_MAX))
        spans.append((self._world.now, frozenset(holders)))
        if len(holders) > 1:
            self.crowded.add(address)
        else:
            self.crowded.discard(address)

    # -- queries

    def claiming_hosts(self, group: str) -> list[str]:
        """Return the hosts whose state is a claim of the group."""
        return [h for h, state in self.states.get(group, {}).items() if state in OWNING]

    def handed(self, group: str, x: str, y: str, at_ms: int) -> Giving | None:
        """Return the handover of the group between these two hosts that was in progress at this time."""
        handovers = (g for g in reversed(self.givings[group]) if {g.giver, g.target} == {x, y})
        return next((giving for giving in handovers if giving.at_ms <= at_ms <= giving.ended_ms), None)

    def backs_off(self, host: str, group: str, within_ms: int) -> bool:
        """Return whether the host may back off now, or did within this time."""
        times = self.failed_ms.get((host, group))
        if not times:
            return False
        return self._world.now <= times[-1] + min(BACKOFF_MAX_MS, BACKOFF_MS << (len(times) - 1)) + within_ms

    def damped(self, group: str, within_ms: int) -> bool:
        """Return whether any host may back off now, or did within this time."""
        return any(self.backs_off(host, group, within_ms) for host, name in self.failed_ms if name == group)

    def moving(self, group: str, within_ms: int) -> bool:
        """Return whether the group was handed over so recently that two hosts may claim it."""
        return any(self._world.now - g.at_ms <= within_ms for g in self.givings[group])

    def since_ms(self, address: Address) -> int:
        """Return when the holders of the address last changed."""
        spans = self.spans.get(address)
        return spans[-1][0] if spans else 0

    def before(self, address: Address) -> frozenset[str]:
        """Return the holders before the last change."""
        spans = self.spans.get(address)
        return spans[-2][1] if spans and len(spans) > 1 else frozenset()

    def total_ms(self, address: Address, since: int, wanted: Callable[[frozenset[str]], bool]) -> int:
        """Return for how long the holders matched the condition `wanted`."""
        nobody = frozenset[str]()
        spans = [*self.spans.get(address, [(0, nobody)]), (self._world.now, nobody)]
        return sum(
            max(0, end - max(begin, since)) for (begin, held), (end, _) in itertools.pairwise(spans) if wanted(held)
        )
