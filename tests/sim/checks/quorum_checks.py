"""The invariants of clusters whose members vote (docs/protocol.md, section 26)."""

from __future__ import annotations

import typing
from collections.abc import Callable

from sim.checks import bounds, expected
from sim.checks.expected import Fitness
from sim.machine.kernel import LATE_MS
from vyos_api.node_config import Address, Group
from vyos_api.states_and_reasons import Quorum

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

GRANT_MS = 10_000
"""The shortest time for which the witness grants its vote."""
GIVEN_MS = 2_000
"""How long an owner that has given the group away may still renew its addresses."""
RENEWAL_GAP_MS = 600
"""How long an address with a shortened lifetime may wait for its next renewal (docs/protocol.md, section 24)."""


def handed_ms(since: int) -> int:
    """Return until when both partners of a handover may hold an address, whatever happens to them."""
    return since + GIVEN_MS + bounds.GIVEN_LIFE_MS + LATE_MS + 200


class QuorumChecks:
    """Checks that a side with a quorum has an owner, and that the witness is asked only when it is needed."""

    def __init__(self, world: World, fail: Callable[[str, str, str], None]) -> None:
        self._world, self._fail = world, fail

    def asked(self, host: Host) -> None:
        """Check that a question to the witness has a reason."""
        world, limits = self._world, bounds.of(self._world)
        quiet_ms = min(world.now - t for t in (world.quiet.whole_ms, *world.quiet.disturbed_ms.values()))
        if quiet_ms > limits.settled_ms + limits.dead_ms and not world.network.weather.late_ms:
            self._fail(
                "a quiet cluster must not ask the witness",
                "while all members hear each other, nothing is written to the API server",
                f"{host.name} asks the witness; nothing has happened for {quiet_ms} ms",
            )

    def check(self) -> None:
        """Check that each side that could have an owner has one."""
        world = self._world
        if not world.voting or not world.network.weather.calm:
            return
        limits = bounds.of(world)
        bound_ms = self.bound_ms(limits)
        waiting = [g for g in world.groups.values() if world.now - world.quiet.disturbed_ms.get(g.name, 0) >= bound_ms]
        if not waiting or world.now - world.quiet.replayed_ms < 2 * limits.placed_ms:
            return
        for side in self._sides():
            for group in waiting:
                self._side(side, group, bound_ms)

    def bound_ms(self, limits: bounds.Bounds) -> int:
        """Return how long a side may take to get an owner."""
        turns_ms = limits.members * (limits.keepalive_ms + 50) + 2 * limits.contact_ms
        return limits.dead_ms + max(GRANT_MS, limits.dead_ms + 1_000) + 1_000 + turns_ms + limits.drift(60_000)

    def _sides(self) -> list[list[Host]]:
        """Return the groups of running hosts that hear each other, and no other host."""
        network, left = self._world.network, [h for h in self._world.hosts.values() if h.runs]
        found = []
        while left:
            side, before = [left.pop()], 0
            while len(side) > before:
                before = len(side)
                near = [
                    h for h in left if any(network.hears(h.name, s.name) or network.hears(s.name, h.name) for s in side)
                ]
                side += near
                left = [h for h in left if h not in near]
            if all(network.hears(x.name, y.name) for x in side for y in side if x is not y):
                found.append(side)
        return found

    def _side(self, side: list[Host], group: Group, bound_ms: int) -> None:
        world = self._world
        longest_ms = max(h.config.init_dead_ms for h in side) + bound_ms
        if any(world.now - h.up_ms < longest_ms for h in side) or len({h.seen_generation for h in side}) > 1:
            return
        members = {m for g in world.groups.values() for m in g.members}
        witness = len(members) % 2 == 0 and side[0].config.quorum is Quorum.WITNESS
        needed = (len(members) + witness) // 2 + 1
        votes = len(members & {h.name for h in side})
        asks = votes < needed
        if votes + witness < needed:
            return
        newest = max(h.config.generation for h in world.hosts.values())
        if asks and (
            world.now - world.witness.trouble_ms < bound_ms
            or not all(map(world.witness.reaches, _names(side)))
            or any(h.config.generation < newest for h in side)  # the witness refuses these ([QUORUM-12])
        ):
            return
        fit = [expected.fitness(world, h, group) for h in side]
        if Fitness.FIT not in fit or Fitness.UNSURE in fit or any(expected.occupies(h, group) for h in side):
            return
        able = set(world.hosts) if asks else set(_names(side))  # the other half may have the vote of the witness
        for address in group.addresses:
            if not world.holders(address) & able and not self._awaits_renewal(address):
                self._fail(
                    "a quorum has an owner",
                    "a side with a quorum has an owner after the dead interval, the grant of the witness and 1 s",
                    f"nobody holds {address.ip}; {_names(side)} hear each other since "
                    f"{world.quiet.disturbed_ms.get(group.name, 0)}",
                )

    def _awaits_renewal(self, address: Address) -> bool:
        """Return whether the address has just expired on a host whose kernel processes renewals late."""
        spans = self._world.history.spans.get(address)
        if spans is None:
            return False
        (_, before), (expired_ms, _) = spans[-2], spans[-1]
        return any(
            host.writes_late and self._world.now - expired_ms <= RENEWAL_GAP_MS + max(host.netlink_bounds_ms)
            for host in (self._world.hosts[name] for name in before)
        )


def _names(hosts: list[Host]) -> list[str]:
    return [h.name for h in hosts]
