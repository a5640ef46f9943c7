"""Until when two hosts may hold the same address or run the same services, and why.

These are the exceptions that the invariants allow. docs/protocol.md [LEASE-7] states the guarantee, and [LEASE-8]
limits every other overlap.
"""

from __future__ import annotations

import typing

from sim.checks import bounds
from sim.checks.quiet_times import NEVER
from sim.checks.quorum_checks import handed_ms
from sim.machine.kernel import LATE_MS
from sim.machine.services import RETRY_MS
from sim.network import NEVER_MS
from vyos_agent.core.ownership.relocation import UNNUMBERED_MS
from vyos_api.node_config import Address
from vyos_api.states_and_reasons import OWNING, State

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

Excuse = tuple[int, str]


def gives_up(world: World, host: Host, address: Address) -> bool:
    """Return whether the host gives up an address of another owner's group just now ([SKEW-10]).

    Its kernel needs a moment to remove the address.
    """
    return _is_recent(world, host, world.history.kept_ms(address, host.name))


def was_unnamed(world: World, host: Host, address: Address) -> bool:
    """Return whether the host removes the address because a configuration just now had it in no group."""
    return _is_recent(world, host, world.history.unnamed_ms.get((address, host.name)))


def never_heard_former_owner(world: World, host: Host, group: str) -> bool:
    """Return whether the host took over from an owner that it knew only through other members (section 24)."""
    claims = [d for _, d in host.decisions if d.group == group and d.before not in OWNING and d.after in OWNING]
    former = claims[-1].peer if claims else None
    if former is None or former == host.name or host.node is None:
        return False
    down = world.history.downs.get(former)
    started_later = down is not None and down.at_ms <= world.history.started_ms[host.name] <= world.hosts[former].up_ms
    return started_later or host.node.last_heard_ms(former) is None


def missed_move(world: World, address: Address, x: str, y: str) -> bool:
    """Return whether one host lacks a move of the address to another group, and one was down since (section 24)."""
    old, new = sorted((world.hosts[x], world.hosts[y]), key=lambda host: host.config.generation)
    groups = old.group_of(address), new.group_of(address)
    was_down = max(old.up_ms, new.up_ms) > world.edited_ms.get(address, NEVER)
    states = [world.history.states.get(host.group_of(address) or "", {}).get(host.name) for host in (old, new)]
    return None not in groups and groups[0] != groups[1] and was_down and State.STANDBY not in states


def _is_recent(world: World, host: Host, kept_ms: int | None) -> bool:
    """Return whether the kernel may still have an address that the daemon gave up at that time."""
    if kept_ms is None:
        return False
    limits = bounds.of(world)
    moment_ms = limits.netlink_ms + limits.drift(0)
    down = world.history.downs.get(host.name)
    if down is not None and kept_ms <= down.at_ms <= kept_ms + moment_ms:
        kept_ms = max(kept_ms, host.up_ms)  # the daemon was frozen before it could ask the kernel
    return world.now <= kept_ms + moment_ms


class Excuses:
    """Computes the allowed overlaps from the state of the world, without a state of its own."""

    def __init__(self, world: World) -> None:
        self._world = world

    def holders(self, address: Address, x: str, y: str, since: int) -> Excuse:
        """Return until when both hosts may hold the address."""
        limits = bounds.of(self._world)
        # One of the two may have a configuration in which the address belongs to another group.
        names = {self._world.was_of(address), *(self._world.hosts[h].group_of(address) for h in (x, y))}
        return max(self._holders(address, name, x, y, since, limits) for name in names)

    def _holders(self, address: Address, name: str | None, x: str, y: str, since: int, limits: bounds.Bounds) -> Excuse:
        if self._world.voting:
            until, why = self._handed(name, x, y, since, limits)
            return max(
                (since - 1, "the members vote"),
                (min(until, handed_ms(since)), why),
                self._relocated(address, x, y, since, limits),
                self._resumed(x, limits),
                self._resumed(y, limits),
            )
        found = [
            (since + limits.drift(limits.dead_ms), "the rounding of two clocks"),
            self._handed(name, x, y, since, limits),
            self._relocated(address, x, y, since, limits),
            self._ranked_differently(x, y, since, limits),
            self._apart(x, y, since, limits.contact_ms + bounds.REMOVE_MS),
            self.paused(x, limits),
            self.paused(y, limits),
            self._killed(x, y, name, since, limits),
            self._killed(y, x, name, since, limits),
        ]
        return max(found)

    def services(self, name: str, x: str, y: str, since: int) -> Excuse:
        """Return until when both hosts may run units of the group."""
        limits = bounds.of(self._world)
        stop_ms = 6 * limits.job_ms
        back_ms = limits.dead_ms + limits.contact_ms + stop_ms
        found = [
            (since - 1, "none"),
            self._apart(x, y, since, limits.contact_ms + stop_ms),
            self._was_down(x, back_ms),
            self._was_down(y, back_ms),
        ]
        until, why = max(found)
        for host in (self._world.hosts[x], self._world.hosts[y]):
            if until >= since and not host.systemd.stuck.isdisjoint(self._world.groups[name].units):
                return NEVER, f"those of {host.name} do not stop"
            if until >= since and host.systemd.unstuck_ms + RETRY_MS >= since:
                until = max(until, host.systemd.unstuck_ms + RETRY_MS + stop_ms)
        return until, why

    # -- the exceptions

    def _handed(self, name: str | None, x: str, y: str, since: int, limits: bounds.Bounds) -> Excuse:
        """(ii) In a handover both may hold it for a frame's delay, a turn and 20 ms. Each lost frame costs a resend."""
        giving = self._world.history.handed(name, x, y)
        if giving is None or giving.at_ms > since:
            return NEVER_MS, "no handover"
        lost_ms = max(since, self._world.network.lost_ms(x, y) + bounds.RESEND_MS)
        end_ms = lost_ms + limits.handover_ms
        hosts = self._world.hosts[x], self._world.hosts[y]
        edited = [address for address, at_ms in self._world.edited_ms.items() if since - at_ms < limits.settled_ms]
        if any(host.group_of(address) == name for host in hosts for address in edited):
            end_ms += bounds.RESEND_MS  # the target adds a new address with its next frame, and is ready only then
        for host in hosts:
            down = self._world.history.downs.get(host.name)
            if down is not None and down.at_ms >= giving.at_ms:
                given_ms = down.at_ms + bounds.GIVEN_LIFE_MS + LATE_MS
                end_ms = max(end_ms, given_ms + limits.drift(3_000), host.up_ms + limits.contact_ms)
        return end_ms, "handover"

    def _relocated(self, address: Address, x: str, y: str, since: int, limits: bounds.Bounds) -> Excuse:
        """An address that moves to another group stays on the old owner until the new one reports that it holds it."""
        history = self._world.history
        keeper = next((h for h in (x, y) if (kept := history.kept_ms(address, h)) is not None and kept >= since), None)
        if keeper is None:
            return NEVER_MS, "not moved between groups"
        end_ms = (
            max(since + UNNUMBERED_MS, self._world.network.lost_ms(x, y) + limits.keepalive_ms) + limits.handover_ms
        )
        down = history.downs.get(keeper)
        if down is not None:
            end_ms = max(end_ms, down.at_ms + bounds.GIVEN_LIFE_MS + LATE_MS + limits.drift(3_000))
        owner = self._world.hosts[y if keeper == x else x]
        if owner.config.generation < self._world.hosts[keeper].config.generation:
            # A keeper that learned of several changes at once cannot know which of them moved the address, and waits
            # until the owner has the last one.
            end_ms = max(end_ms, since + owner.config.init_dead_ms + limits.dead_ms)
        else:
            end_ms = max(end_ms, history.configured_ms.get(owner.name, 0) + limits.keepalive_ms + limits.handover_ms)
        return end_ms, f"{keeper} keeps the address for another group"

    def _ranked_differently(self, x: str, y: str, since: int, limits: bounds.Bounds) -> Excuse:
        """Members with different configurations may both be the best candidate. Both then claim at once ([ELECT-7])."""
        if self._world.hosts[x].config.generation == self._world.hosts[y].config.generation:
            return NEVER_MS, "one configuration"
        return since + limits.exchange_ms, "both claimed, with different configurations"

    def _apart(self, x: str, y: str, since: int, after_ms: int) -> Excuse:
        """(iii) Members that did not hear each other, in one or both directions, have 2 keepalives after contact."""
        network, limits = self._world.network, bounds.of(self._world)
        if not (network.hears(x, y) and network.hears(y, x)):
            return NEVER, "cut"
        pairs = network.pairs[x, y], network.pairs[y, x]
        cut_ms = max(p.was_cut_ms for p in pairs)
        for host in (self._world.hosts[x], self._world.hosts[y]):
            down = self._world.history.downs.get(host.name)
            if down is not None and down.at_ms <= cut_ms < host.up_ms:  # a frozen host has no contact
                cut_ms = host.up_ms
        # A series of randomly lost frames also counts as a partition, but not for a killed host, whose lost frames
        # [LEASE-7] limits.
        run = self._world.hosts[x].runs and self._world.hosts[y].runs
        silent = run and any(p.lost_ms >= since - limits.dead_ms for p in pairs)
        if cut_ms < since - 3 * limits.dead_ms - limits.settled_ms and not silent:
            return NEVER_MS, "never cut"
        return max(cut_ms, *(p.lost_ms for p in pairs)) + after_ms, "contact"

    def paused(self, x: str, limits: bounds.Bounds) -> Excuse:
        """The guarantee does not cover a machine that was paused completely (VM suspend), until it receives a claim."""
        host, down = self._world.hosts[x], self._world.history.downs.get(x)
        resumed_ms = host.resumed_ms
        if not resumed_ms:
            return NEVER_MS, f"{x} was never paused"
        until = resumed_ms + limits.contact_ms + bounds.REMOVE_MS
        if down is not None and down.at_ms <= resumed_ms and (not host.runs or host.up_ms > resumed_ms):
            life_ms = bounds.lifetime_ms(down.dead_ms, down.keepalive_ms)  # it receives nothing; its kernel continues
            until = max(until, resumed_ms + life_ms + LATE_MS + limits.drift(limits.dead_ms))
        return until, f"{x} was paused"

    def _resumed(self, x: str, limits: bounds.Bounds) -> Excuse:
        """A machine that was paused completely counts the votes that it had then, by clocks that stood still."""
        resumed_ms = self._world.hosts[x].resumed_ms
        if not resumed_ms:
            return NEVER_MS, f"{x} was never paused"
        return resumed_ms + limits.dead_ms + limits.drift(limits.dead_ms), f"{x} was paused"

    def _killed(self, x: str, y: str, name: str | None, since: int, limits: bounds.Bounds) -> Excuse:
        """(i) x was killed or frozen, and y did not receive more of its last frames than the guarantee allows."""
        down = self._world.history.downs.get(x)
        if down is None or down.at_ms > self._world.now:
            return NEVER_MS, f"{x} was never killed"
        drift_ms = limits.drift(limits.dead_ms)
        life_ms = bounds.lifetime_ms(down.dead_ms, down.keepalive_ms)
        match down.states.get(name or ""):
            case State.GIVING:
                return down.at_ms + bounds.GIVEN_LIFE_MS + LATE_MS + drift_ms, f"{x} was killed in a handover"
            case State.YIELDING | State.ASKING:  # a member that yields to a rival still uses the lifetimes of an owner
                return down.at_ms + life_ms + LATE_MS + drift_ms, f"{x} was killed while releasing"
            case _ if since <= down.at_ms:  # both already held it when this one was stopped
                return down.at_ms + life_ms + LATE_MS + drift_ms, f"{x} was killed while {y} also held it"
            case _:
                pass
        n = bounds.allowance(down.dead_ms, down.keepalive_ms)
        lost = down.frames - self._world.network.pairs[x, y].delivered
        if n >= 0 and lost <= n:
            return NEVER_MS, f"{x} went down with {lost} of {n} frames lost"
        return down.at_ms + life_ms + LATE_MS + drift_ms, f"{x} went down with {lost} frames lost"

    def _was_down(self, x: str, after_ms: int) -> Excuse:
        """Services survive a kill or freeze of the agent, until it runs again and cleans up or receives a claim."""
        host = self._world.hosts[x]
        if not host.runs:
            return NEVER, f"{x} is down"
        if x not in self._world.history.downs and not host.resumed_ms:
            return NEVER_MS, f"{x} was never down"
        return host.up_ms + after_ms, f"{x} was down"
