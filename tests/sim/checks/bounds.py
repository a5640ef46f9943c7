"""The time limits of docs/protocol.md, computed for a simulated cluster. The invariants use them."""

from __future__ import annotations

import dataclasses
import typing

from sim.machine.kernel import LATE_MS

if typing.TYPE_CHECKING:
    from sim.world import World

DRIFT_PPM = 500
"""Maximum error of a clock. Between two machines the error is twice as large."""
LOOP_MS = 5
"""Time for one turn of the event loop, and for the rounding of two clocks to whole milliseconds."""
REMOVE_MS = 20
"""The old owner keeps its addresses this long after it received the new claim (docs/protocol.md [HAND-8])."""
GIVEN_LIFE_MS = 1_000
"""Lifetime of addresses during a handover (docs/protocol.md [HAND-5])."""
RESEND_MS = 50
HOOK_MS = 2_000
"""How long addresses wait for the hook before-acquire (docs/host-services.md)."""
GATEWAY_MS = 5_000
"""How long a planned move waits for a copy (docs/protocol.md [SYNC-3])."""
SERVICE_STALL_MS = 600
"""The lease of host services lasts at least this much longer than a keepalive interval."""
GRANT_MS = 10_000
"""The shortest time for which the witness grants its vote (docs/protocol.md [QUORUM-9])."""
QUIET_LIFE_MS = 30_000
"""The lifetime of quiet addresses (docs/protocol.md [LEASE-11])."""
ADOPT_MS = 1_000
"""Within this time, a restarted daemon adopts or removes quiet addresses (docs/protocol.md [ADOPT-7])."""
TOP_UP_MS = 400
"""An address is renewed when less than this is left (docs/protocol.md [LEASE-4])."""


@dataclasses.dataclass(frozen=True, slots=True)
class Bounds:
    """The limits that follow from the longest intervals in any host's configuration."""

    keepalive_ms: int
    dead_ms: int
    init_dead_ms: int
    members: int
    delay_ms: int
    netlink_ms: int
    job_ms: int
    failback_ms: int
    hook_ms: int
    gateway_ms: int
    """What a move may wait for a copy of the connections, or until a refused route counts."""

    @property
    def validity_ms(self) -> int:
        """Time for which a handover message is valid: max(4 K, 500 ms)."""
        return max(4 * self.keepalive_ms, 500)

    def drift(self, of_ms: int) -> int:
        """Return the maximum difference between two clocks over this time, with rounding."""
        return 2 * of_ms * DRIFT_PPM // 1_000_000 + LOOP_MS

    @property
    def contact_ms(self) -> int:
        """Time until one of two owners that hear each other has removed the address, two keepalives after contact."""
        return 2 * self.keepalive_ms + 4 * self.delay_ms + 2 * self.netlink_ms + self.drift(2 * self.keepalive_ms)

    @property
    def exchange_ms(self) -> int:
        """Time for a frame that is sent at once, its relay by another member, and a turn of the loop."""
        return 2 * self.delay_ms + self.netlink_ms + 2 * LOOP_MS

    @property
    def handover_ms(self) -> int:
        """Time for which both owners may hold an address: a frame's delay, a turn, 20 ms, and netlink calls.

        A pass of the address worker removes and adds, and the pass for an edit may have just begun.
        """
        return self.delay_ms + LOOP_MS + REMOVE_MS + 4 * self.netlink_ms + LOOP_MS

    @property
    def takeover_ms(self) -> int:
        """The dead interval and the stagger of the last member, with the time for frames, votes and netlink calls."""
        stagger_ms = (self.members - 1) * (self.keepalive_ms + 50)
        return self.dead_ms + stagger_ms + 2 * self.exchange_ms + self.drift(self.dead_ms + stagger_ms)

    @property
    def blocked_port_ms(self) -> int:
        """Time for which a member that hears no other one claims nothing after its link has recovered ([LINK-4])."""
        return self.init_dead_ms + 2_000 + self.keepalive_ms

    @property
    def settled_ms(self) -> int:
        """Time until each group has an owner after all members hear each other, with all waiting times and moves."""
        turns_ms = self.members * (self.keepalive_ms + TOP_UP_MS)
        moves_ms = 4 * self.validity_ms + 8 * self.job_ms + 2 * self.hook_ms + self.members * self.gateway_ms
        return 2 * self.dead_ms + turns_ms + moves_ms + 2 * self.keepalive_ms + 2 * self.contact_ms + 3_000

    @property
    def placed_ms(self) -> int:
        """The same with failbacks and moves because of monitors."""
        moves_ms = self.failback_ms + 4 * self.keepalive_ms + 2 * self.validity_ms + 8 * self.job_ms + self.hook_ms
        return self.settled_ms + 2 * moves_ms + self.dead_ms


def of(world: World) -> Bounds:
    """Return the limits for the hosts' configurations, including those that were replaced a short time ago."""
    configs = [h.config for h in world.hosts.values()] + [c for until, c in world.old_configs if until > world.now]
    return Bounds(
        keepalive_ms=max(c.keepalive_ms for c in configs),
        dead_ms=max(c.dead_ms for c in configs),
        init_dead_ms=max(c.init_dead_ms for c in configs),
        members=len(world.hosts),
        delay_ms=max(world.network.delay_ms[1], world.network.slow_ms) + world.network.weather.late_ms,
        netlink_ms=max([world.netlink_ms[1]] + [ms for h in world.hosts.values() for ms in h.netlink_bounds_ms]),
        job_ms=max(h.systemd.job_ms[1] for h in world.hosts.values()),
        failback_ms=max((g.failback_delay_ms for c in configs for g in c.groups), default=0),
        hook_ms=HOOK_MS * any("before-acquire" in h.hooks_ms for h in world.hosts.values()),
        gateway_ms=GATEWAY_MS * any(g.objects or g.connection_sync for c in configs for g in c.groups),
    )


def lifetime_ms(dead_ms: int, keepalive_ms: int) -> int:
    """Return L = max(1 s, D - 2K - 1.1 s in whole seconds), computed independently of the product code."""
    return max(1_000, (dead_ms - 2 * keepalive_ms - LATE_MS) // 1_000 * 1_000)


def allowance(dead_ms: int, keepalive_ms: int) -> int:
    """Return how many of a killed owner's last frames may be lost without two holders (docs/protocol.md [LEASE-7])."""
    life_ms = lifetime_ms(dead_ms, keepalive_ms)
    step_ms = life_ms - TOP_UP_MS
    top_up_ms = 0 if life_ms >= keepalive_ms + TOP_UP_MS else (keepalive_ms - 1) // step_ms * step_ms
    return (dead_ms - top_up_ms - life_ms - LATE_MS) // keepalive_ms
