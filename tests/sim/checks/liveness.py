"""The invariant that a failover happens: a group gets a holder within the dead interval plus the stagger.

For each address that no running daemon holds, each member that could take it has a clock. A wait that docs/protocol.md
prescribes stops the clock for its own length, and only if the run met its cause. The invariant is broken if a clock
reaches the limit while no host answers for the address.
"""

from __future__ import annotations

import collections
import dataclasses
import typing
from collections.abc import Callable

from sim.checks import bounds, expected
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import Quorum, State

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

WAITS_MAX = 512
BLOCKED_PORT = "waiting for a blocked port"
"""The cause of the wait of [LINK-4]."""


@dataclasses.dataclass(slots=True)
class Wait:
    """A time in which the protocol lets a member wait."""

    cause: str
    host: str
    begin_ms: int
    end_ms: int
    group: str | None = None
    """None: all groups."""
    blocks_others: bool = False
    """Whether other members wait for this one, too."""


class Liveness:
    """The clocks, and the waits that stop them."""

    def __init__(self, world: World, fail: Callable[[str, str, str], None]) -> None:
        self._world, self._fail = world, fail
        self._waits: collections.deque[Wait] = collections.deque(maxlen=WAITS_MAX)
        self._since_ms: dict[tuple[Address, str], int] = {}
        """When each clock started, by address and member."""
        self._counted: set[tuple[Address, str]] = set()

    def wait(self, cause: str, host: Host, for_ms: int, group: str | None = None, *, blocks: bool = False) -> None:
        """Record that a wait begins now, and lasts at most this long."""
        now = self._world.now
        self._waits.append(
            Wait(cause, host.name, now, now + for_ms + bounds.of(self._world).drift(for_ms), group, blocks)
        )

    def end_waits(self, cause: str, host: Host | None = None, group: str | None = None) -> None:
        """Record that waits are over before their limit: those of one host and group, or all with this cause."""
        for wait in self._waits:
            if wait.cause == cause and (host is None or (wait.host, wait.group) == (host.name, group)):
                wait.end_ms = min(wait.end_ms, self._world.now)

    def prolong_waits(self, cause: str, host: Host, paused_at_ms: int) -> None:
        """Record that the clock by which a host ends these waits has stood still until now."""
        for wait in self._waits:
            if (wait.cause, wait.host) == (cause, host.name) and wait.begin_ms <= paused_at_ms < wait.end_ms:
                wait.end_ms += self._world.now - paused_at_ms

    def restart(self, group: str) -> None:
        """Start the clocks of a group again, because it has lost another owner."""
        self._since_ms = {k: ms for k, ms in self._since_ms.items() if self._world.group_of(k[0]) != group}

    def check(self) -> None:
        world, before = self._world, self._since_ms
        self._since_ms = {}
        served = frozenset().union(*(world.held[host.name] for host in world.hosts.values() if host.runs))
        for group in world.groups.values():
            for address in group.addresses:
                if address in served or world.is_withheld(address):
                    continue
                for host in world.hosts.values():
                    if self.expects(host, group):
                        since = self._since_ms[address, host.name] = before.get((address, host.name), world.now)
                        self._check_clock(address, host, group, since)
        self._counted = {key for key in self._counted if key[0] not in served}

    def expects(self, host: Host, group: Group) -> bool:
        """Return whether this member must take the group if no other one does."""
        world = self._world
        if not expected.is_fit(host, group) or host.agent is None or host.agent.stopping:
            return False
        running = [h for h in world.hosts.values() if h.runs]
        if any(expected.occupies(h, group) for h in running) or not self._is_known(group, running):
            return False  # [ELECT-16], [SKEW-1], [SKEW-2]
        network = world.network
        if all({(host.name, str(link))} & (network.deaf | network.mute) for link in host.config.interfaces):
            return False  # [ELECT-14]
        if self._hears_waiting_owner(host, group):
            return False
        return not world.may_vote or self._has_votes(host, running)

    def _hears_waiting_owner(self, host: Host, group: Group) -> bool:
        """Return whether this member hears the claim of a suspended owner that still waits to hear it ([LINK-7])."""
        world = self._world
        states = world.history.states[group.name]
        waiting = {wait.host for wait in self._waits if wait.cause == BLOCKED_PORT and wait.end_ms > world.now}
        suspended = {name for name in waiting if states.get(name) is State.SUSPENDED}
        hears = world.network.hears
        return any(hears(host.name, owner) and not hears(owner, host.name) for owner in suspended)

    def _is_known(self, group: Group, running: list[Host]) -> bool:
        """Return whether all running members have this group with the same members and addresses."""
        for host in running:
            assert host.node is not None
            known = next((g for g in host.node.config.groups if g.name == group.name), None)
            if known is None or (known.addresses, set(known.members)) != (group.addresses, set(group.members)):
                return False
        return True

    def _has_votes(self, host: Host, running: list[Host]) -> bool:
        """Return whether the quorum rule permits an owner on this host's side. Votes are not relayed."""
        world, network = self._world, self._world.network
        near = [h for h in running if network.hears(h.name, host.name) or network.hears(host.name, h.name)]
        side = {host, *near}
        pairs = [(x, y) for x in side for y in running if x is not y]
        if not network.weather.calm or any(network.hears(x.name, y.name) != (y in side) for x, y in pairs):
            return False
        if any(network.hears(y.name, x.name) and y not in side for x, y in pairs) or not world.voting:
            return False
        voters = {member for group in world.groups.values() for member in group.members}
        votes = sum(h.name in voters and h.agent is not None and not h.agent.stopping for h in side)
        if 2 * votes != len(voters) or host.config.quorum is not Quorum.WITNESS:
            return 2 * votes > len(voters)
        newest = max(h.config.generation for h in world.hosts.values())
        alone = len(side) == len(running)  # otherwise, the other half may have the vote of the witness
        return alone and all(world.witness.serves(h) and h.seen_generation == newest for h in side)

    def _check_clock(self, address: Address, host: Host, group: Group, since: int) -> None:
        world = self._world
        until = since + bounds.of(world).takeover_ms + world.replay_delay_ms
        causes, covered_ms = set(), since
        for wait in self._waits:
            applies = wait.group in (None, group.name) and (wait.blocks_others or wait.host == host.name)
            if applies and wait.end_ms > covered_ms and wait.begin_ms <= until:
                causes.add(wait.cause)
                until += wait.end_ms - max(wait.begin_ms, covered_ms)
                covered_ms = wait.end_ms
        for cause in causes:
            if (address, cause) not in self._counted:
                self._counted.add((address, cause))
                world.history.excuses["has a holder", cause] += 1
        if world.now > until and not world.holders(address):
            self._fail(
                "has a holder",
                "if a fit member runs and the quorum rule permits, a group has a holder within the dead interval plus "
                "the stagger, and the waits that the protocol prescribes",
                f"{host.name} could have taken {address.ip} since {since}, allowed until {until} {sorted(causes)}",
            )
        world.look_again(until + 1)
