"""Since when a cluster has had no faults of certain kinds. Some invariants apply only after such a time.

The values are computed again whenever a fault begins or ends.
"""

from __future__ import annotations

import typing

from vyos_api.states import Quorum

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

NEVER = 2**62


class QuietTimes:
    """Simulator times since when a condition has been true. NEVER: it is false now."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.joined_ms = NEVER
        """Every host runs, every two hear each other directly or through a neighbour, and there is no random loss."""
        self.whole_ms = NEVER
        """Every host runs, all hear each other on every LAN, and all have the same configuration."""
        self.same_ms = NEVER
        """All hosts have and use the same configuration."""
        self.disturbed_ms: dict[str, int] = {}
        """When something last happened that may move the group, by group."""
        self.replayed_ms = -NEVER
        """When a recorded frame was last replayed."""
        self._lacks_votes = False
        self._cut_until_ms = -NEVER
        self.calm = self.reach = True
        """`calm`: no random frame loss. `reach`: in addition, all running hosts reach each other."""

    def recalculate(self) -> None:
        """Compute the values again after a fault began or ended."""
        world = self._world
        now, network = world.now, world.network
        self.calm = not network.weather.loss
        running = [h.name for h in world.hosts.values() if h.runs]
        self.reach = self.calm and network.joined(running)
        lacked, self._lacks_votes = self._lacks_votes, world.may_vote and not all(map(self._has_quorum, running))
        if not self.reach or lacked or self._lacks_votes:
            self.may_move(None)
        joined = self.reach and len(running) == len(world.hosts)
        cut = bool(network.cut or network.cut_on or network.deaf or network.mute)
        self._cut_until_ms = NEVER if cut else min(self._cut_until_ms, now)
        if any(map(self._may_miss_two_frames, world.hosts.values())):
            self.may_move(None)
        same = {(h.config.generation, h.seen_generation) for h in world.hosts.values()}
        self.joined_ms = min(self.joined_ms, now) if joined else NEVER
        self.same_ms = min(self.same_ms, now) if len(same) == 1 else NEVER
        self.whole_ms = min(self.whole_ms, now) if joined and not cut and len(same) == 1 else NEVER

    def _may_miss_two_frames(self, host: Host) -> bool:
        """Return whether a cut and a short pause, which are each harmless, have come within one dead interval."""
        since_ms = self._world.now - host.config.dead_ms
        return self._cut_until_ms > since_ms and (host.clock.paused or host.resumed_ms > since_ms)

    def _has_quorum(self, name: str) -> bool:
        """Return whether a host can rely on enough votes. Unlike reports about members, votes are not passed on."""
        world, host = self._world, self._world.hosts[name]
        hears, config = world.network.hears, host.config
        votes = 1 + sum(
            other.runs
            and other.up_ms <= world.now - config.init_dead_ms - config.dead_ms  # [QUORUM-6]
            and hears(name, other.name)
            and hears(other.name, name)
            for other in world.hosts.values()
            if other is not host
        )
        in_contact = all(h.runs and hears(name, h.name) and hears(h.name, name) for h in world.hosts.values())
        if in_contact or 2 * votes > len(world.hosts):
            return True
        return 2 * votes == len(world.hosts) and config.quorum is Quorum.WITNESS and world.witness.would_grant(host)

    def may_move(self, groups: typing.Iterable[str] | None) -> None:
        """Note that these groups may move now, until the cluster has settled again.

        None means all groups, including removed ones: a member that has not received the removal may still own such a
        group.
        """
        for group in {*self._world.groups, *self.disturbed_ms} if groups is None else groups:
            self.disturbed_ms[group] = self._world.now

    def quiet_since(self, group: str) -> int:
        """Return since when nothing has happened that may move this group. NEVER: a fault is active."""
        return self.disturbed_ms.get(group, 0) if self.reach else NEVER
