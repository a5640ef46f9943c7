"""Until when two hosts may hold the same address, claim the same group or run the same unit, and why.

These are the exceptions that the invariants allow. Each function returns an excuse only if the run met its cause, and
the excuse ends a fixed time after that cause. In particular, a partition excuses only hosts that run: one that is down
must lose its addresses with their lifetimes.
"""

from __future__ import annotations

import typing
from collections.abc import Iterable

from sim.checks import bounds
from sim.checks.bounds import Bounds
from sim.checks.history import Down
from sim.checks.quiet_times import NEVER
from sim.machine.kernel import LATE_MS
from vyos_agent.core.effects import Decided
from vyos_agent.core.ownership.relocation import UNNUMBERED_MS
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, Reason, State

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

GIVEN_MS = 2_000
"""How long an owner that has given the group away may still count its votes (docs/protocol.md [QUORUM-8])."""
VOTES_MS = 1_000
"""How long a claim may wait for its quorum (docs/protocol.md [QUORUM-5])."""
ASKING_SHARE = 7 / 12
"""The part of fastTakeover.timeout in which the owner's frame must come: rounds 2 to 8 (docs/protocol.md [FAST-3])."""


class Excuse(typing.NamedTuple):
    until_ms: int
    cause: str


def for_holders(world: World, address: Address, x: Host, y: Host, since: int) -> Excuse:
    """Return until when both hosts may hold the address, which they have done `since` then."""
    limits = bounds.of(world)
    # One of the two may have a configuration in which the address belongs to another group.
    names = {name for name in (world.was_of(address), x.group_of(address), y.group_of(address)) if name is not None}
    excuses = [_handover(world, name, x, y, since, limits) for name in names]
    excuses += [
        _relocated(world, address, x, y, since, limits),
        *(_late_write(world, h, since, limits) for h in (x, y)),
    ]
    excuses += [_quiet(world, address, host, other, names, limits) for host, other in ((x, y), (y, x))]
    if world.voting:
        excuses += [_counts_old_votes(host, limits) for host in (x, y)]
        return _longest(excuses, since)
    after_ms = limits.contact_ms + bounds.REMOVE_MS
    excuses += [_down(world, address, host, other, names, since, limits) for host, other in ((x, y), (y, x))]
    if x.runs and y.runs:
        excuses += [_apart(world, x, y, after_ms), *(_back(world, host, since, after_ms) for host in (x, y))]
        excuses += [_simultaneous(world, name, x, y, limits) for name in names]
        excuses += [_settlement(world, name, host, limits) for name in names for host in (x, y)]
        excuses += [_slow_network(world, name, host, limits) for name in names for host in (x, y)]
    return _longest(excuses, since)


def for_owners(world: World, group: str, x: Host, y: Host, since: int) -> Excuse:
    """Return until when both hosts, which run, may claim the group."""
    limits = bounds.of(world)
    excuses: list[Excuse | None] = [_simultaneous(world, group, x, y, limits)]
    excuses += [_back(world, host, since, limits.contact_ms) for host in (x, y)]
    excuses += [_slow_network(world, group, host, limits) for host in (x, y)]
    if (apart := _apart(world, x, y, limits.contact_ms)) is not None:
        # Members that have a common neighbor learn of each other's claims from it.
        relayed_ms = max(since, world.quiet.joined_ms + limits.settled_ms + world.replay_delay_ms) + limits.exchange_ms
        excuses.append(Excuse(min(apart.until_ms, relayed_ms), apart.cause))
    if (giving := world.history.handed(group, x.name, y.name, since)) is not None:
        until = since + limits.handover_ms + 2 * bounds.RESEND_MS
        if world.network.lost_ms(x.name, y.name) >= giving.at_ms:
            until += 2 * limits.validity_ms  # the old owner waits until the target must have given up
        excuses.append(Excuse(until, "handover"))
    longest = _longest(excuses, since)
    if world.may_vote and longest.until_ms >= since:
        return Excuse(longest.until_ms + VOTES_MS, longest.cause)  # a claim without addresses beats none ([QUORUM-13])
    return longest


def for_services(world: World, unit: str, x: Host, y: Host, since: int) -> Excuse:
    """Return until when both hosts may run the unit."""
    limits = bounds.of(world)
    stop_ms = limits.contact_ms + 6 * limits.job_ms
    excuses = [_service_lease(world, host, limits) for host in (x, y)]
    requested_ms = since - limits.job_ms  # a unit runs only when its start job has ended
    excuses += [_back(world, host, requested_ms, limits.dead_ms + stop_ms) for host in (x, y)]
    excuses.append(_unit_edited(world, unit, since, stop_ms))
    if x.runs and y.runs:
        excuses.append(_apart(world, x, y, stop_ms))
    for host in (x, y):
        # A stuck unit prolongs an overlap. It begins one only if its member may count as dead ([SERVICE-3]).
        systemd, dead = host.systemd, not host.runs or host.up_ms > world.now - limits.dead_ms
        is_stuck = unit in systemd.jobs and unit in systemd.stuck
        prolongs = since < world.now and (is_stuck or _waits_for_stuck_unit(world, host, unit))
        if prolongs or (is_stuck and dead):
            excuses.append(Excuse(NEVER, "does not stop"))
        elif systemd.unstuck_ms > since:
            excuses.append(Excuse(systemd.unstuck_ms + stop_ms, "does not stop"))
    return _longest(excuses, since)


def _waits_for_stuck_unit(world: World, host: Host, unit: str) -> bool:
    """Return whether the host is stopping a stuck unit that must stop before this one ([SERVICE-2])."""
    stuck_jobs = host.systemd.stuck.intersection(host.systemd.jobs)
    for group in world.groups.values():
        if unit in group.units:
            later_units = group.units[group.units.index(unit) + 1 :]
            return not stuck_jobs.isdisjoint(later_units)
    return False


def _longest(excuses: Iterable[Excuse | None], since: int) -> Excuse:
    return max(
        (excuse for excuse in excuses if excuse is not None and excuse.until_ms >= since),
        default=Excuse(since - 1, "none"),
    )


def _last_decision(host: Host, group: str) -> tuple[int, Decided | None]:
    return next(((at_ms, d) for at_ms, d in reversed(host.decisions) if d.group == group), (0, None))


# -- one function for each cause


def _handover(world: World, group: str, x: Host, y: Host, since: int, limits: Bounds) -> Excuse | None:
    """Both may hold it for a frame's delay, a turn and 20 ms. Each lost frame costs a resend."""
    giving = world.history.handed(group, x.name, y.name, since)
    if giving is None:
        return None
    until = max(since, world.network.lost_ms(x.name, y.name) + bounds.RESEND_MS) + limits.handover_ms
    edited = [address for address, at_ms in world.edited_ms.items() if since - at_ms < limits.settled_ms]
    if any(host.group_of(address) == group for host in (x, y) for address in edited):
        until += bounds.RESEND_MS  # the target adds a new address with its next frame, and is ready only then
    cause = "handover"
    for host in (x, y):
        down = world.history.downs.get(host.name)
        if down is not None and down.at_ms >= giving.at_ms:
            until = max(until, _expiry_ms(host, down, bounds.GIVEN_LIFE_MS, limits), host.up_ms + limits.contact_ms)
            cause = "down during a handover"
    if world.voting:
        until = min(until, since + GIVEN_MS + bounds.GIVEN_LIFE_MS + LATE_MS + 200)
    return Excuse(until, cause)


def _relocated(world: World, address: Address, x: Host, y: Host, since: int, limits: Bounds) -> Excuse | None:
    """An address that moves to another group stays on the old owner until the new one reports that it holds it."""
    history = world.history
    keeper = next((h for h in (x, y) if (history.kept_ms(address, h.name) or 0) >= since), None)
    if keeper is None:  # the new owner may hand over while the keeper's kernel still removes the address
        removing = any(gives_up(world, host, address) for host in (x, y))
        return Excuse(world.now, "address moves to another group") if removing else None
    until = max(since + UNNUMBERED_MS, world.network.lost_ms(x.name, y.name) + limits.keepalive_ms) + limits.handover_ms
    if (down := history.downs.get(keeper.name)) is not None:
        until = max(until, _expiry_ms(keeper, down, bounds.GIVEN_LIFE_MS, limits))
    owner = y if keeper is x else x
    if owner.config.generation < keeper.config.generation:
        # A keeper that learned of several changes at once cannot know which of them moved the address, and waits
        # until the owner has the last one.
        kept_ms = max(since, history.configured_ms[keeper.name]) + limits.init_dead_ms + limits.dead_ms
        until = max(until, kept_ms + limits.handover_ms)
    else:
        until = max(until, history.configured_ms.get(owner.name, 0) + limits.keepalive_ms + limits.handover_ms)
    if _got_later_address(world, owner.group_of(address), address):
        # The owner reports only when it has all addresses, and the later one waits for every member ([SKEW-2]).
        reported_ms = world.quiet.same_ms + limits.keepalive_ms
        timeout_ms = since + limits.init_dead_ms + limits.dead_ms
        until = max(until, min(reported_ms, timeout_ms) + limits.handover_ms)
    return Excuse(until, "address moves to another group")


def _got_later_address(world: World, group: str | None, moved: Address) -> bool:
    """Return whether an edit added an address to the group after the edit that moved this address there."""
    moved_ms = world.added_ms.get((group, moved), NEVER)
    return any(name == group and added_ms > moved_ms for (name, _), added_ms in world.added_ms.items())


def _simultaneous(world: World, group: str, x: Host, y: Host, limits: Bounds) -> Excuse | None:
    """Two members that both think that they are the best candidate claim at once ([ELECT-7])."""
    first_ms, last_ms = sorted(world.history.claimed_ms.get((group, host.name), 0) for host in (x, y))
    if last_ms - first_ms > limits.exchange_ms:
        return None
    if world.quiet.same_ms > first_ms - limits.contact_ms:
        return Excuse(last_ms + limits.exchange_ms + limits.netlink_ms, "ranked by different configurations")
    if world.quiet.whole_ms > first_ms - limits.settled_ms:
        return Excuse(last_ms + limits.exchange_ms + limits.netlink_ms, "ranked by different views")
    return None


def _settlement(world: World, group: str, host: Host, limits: Bounds) -> Excuse | None:
    """The winner of a settlement does not wait until the loser's kernel has removed the addresses."""
    at_ms, last = _last_decision(host, group)
    if last is None or (last.after, last.reason) != (State.YIELDING, Reason.SETTLED):
        return None
    return Excuse(at_ms + 2 * limits.netlink_ms + limits.drift(0), "settlement")


def _slow_network(world: World, group: str, host: Host, limits: Bounds) -> Excuse | None:
    """A fast takeover from an owner whose replies were only late lasts until that owner receives the claim."""
    at_ms, last = _last_decision(host, group)
    if last is None or last.reason is not Reason.FAST_TAKEOVER or not replies_may_be_late(world, host, at_ms):
        return None
    return Excuse(at_ms + limits.exchange_ms + limits.netlink_ms, "slower than the fast takeover")


def _apart(world: World, x: Host, y: Host, after_ms: int) -> Excuse | None:
    """Members between which frames were lost, in one or both directions, have two keepalives after contact."""
    network = world.network
    if not (network.hears(x.name, y.name) and network.hears(y.name, x.name)):
        return Excuse(NEVER, "partition")
    pairs = network.pairs[x.name, y.name], network.pairs[y.name, x.name]
    cut_ms, lost_ms = max(pair.was_cut_ms for pair in pairs), max(pair.lost_ms for pair in pairs)
    return Excuse(max(cut_ms, lost_ms) + after_ms, "partition" if cut_ms >= lost_ms else "lost frames")


def _back(world: World, host: Host, since: int, after_ms: int) -> Excuse | None:
    """A host that was down or paused while the other one took over, or decided to, learns of that from its frames."""
    if not host.runs:
        return None
    if host.resumed_ms == host.up_ms:  # its clocks show no gap, so its next frame may be a keepalive interval away
        return Excuse(host.up_ms + after_ms, "machine was paused")
    if since > host.up_ms + bounds.of(world).exchange_ms:
        return None
    return Excuse(host.up_ms + after_ms, "daemon is back")


def _late_write(world: World, host: Host, since: int, limits: Bounds) -> Excuse | None:
    """A daemon that was frozen between its check and the kernel's call undoes the call after it ([LEASE-6])."""
    down = world.history.downs.get(host.name)
    if down is None or not down.writing or since < host.up_ms:
        return None
    return Excuse(host.up_ms + 2 * limits.netlink_ms + limits.drift(0), "frozen during a netlink call")


def _counts_old_votes(host: Host, limits: Bounds) -> Excuse | None:
    """A machine that was paused completely counts the votes that it had then, by clocks that stood still."""
    if not host.resumed_ms:
        return None
    return Excuse(host.resumed_ms + limits.dead_ms + limits.drift(limits.dead_ms), "machine was paused")


def _down(
    world: World, address: Address, host: Host, other: Host, names: set[str], since: int, limits: Bounds
) -> Excuse | None:
    """The addresses of a killed or frozen daemon expire, and usually before another member takes over ([LEASE-7])."""
    down = world.history.downs.get(host.name)
    if down is None:
        return None
    life_ms = bounds.QUIET_LIFE_MS if down.quiet else bounds.lifetime_ms(down.dead_ms, down.keepalive_ms)
    until = min(_expiry_ms(host, down, life_ms, limits), _cleaned_ms(host, down, limits))
    if since <= max(down.at_ms, host.resumed_ms):
        return Excuse(until, "down during an overlap")
    fast = any(d.reason is Reason.FAST_TAKEOVER for at_ms, d in other.decisions if down.at_ms <= at_ms <= since)
    if fast and world.network.echo_lost_ms >= down.at_ms - other.config.fast_takeover_ms:
        return Excuse(until, "daemon is down and kernel is silent")  # docs/tuning.md#choosing-a-fence
    if down.guards(address, names) and host.resumed_ms < down.at_ms:
        return None  # the guardian removes the addresses before any member can take over ([GUARD-1], [GUARD-5])
    if any(down.states.get(name) in (State.ASKING, State.GIVING, State.YIELDING) for name in names):
        return Excuse(until, "down while releasing")
    tolerated = bounds.allowance(down.dead_ms, down.keepalive_ms)
    if tolerated < 0:
        return Excuse(until, "dead interval shorter than the lifetime")
    if down.frames - world.network.pairs[host.name, other.name].delivered > tolerated:
        return Excuse(until, "down after lost frames")
    if host.resumed_ms > down.at_ms - limits.dead_ms:
        return Excuse(until, "machine was paused")
    return Excuse(min(until, since + down.netlink_ms + limits.drift(limits.dead_ms)), "slow kernel or clock")


def _quiet(world: World, address: Address, host: Host, other: Host, names: set[str], limits: Bounds) -> Excuse | None:
    """Quiet addresses that no guardian removes stay until the daemon runs again, or their fence closes ([LEASE-11])."""
    down = world.history.downs.get(host.name)
    if down is None or not down.quiet or (down.guards(address, names) and host.resumed_ms < down.at_ms):
        return None
    lost = down.frames - world.network.pairs[host.name, other.name].delivered
    if down.fence_ms + lost * down.keepalive_ms + limits.drift(down.dead_ms) < down.dead_ms:
        return None
    until = min(_expiry_ms(host, down, bounds.QUIET_LIFE_MS, limits), _cleaned_ms(host, down, limits))
    return Excuse(until, "quiet addresses without a guardian")


def _cleaned_ms(host: Host, down: Down, limits: Bounds) -> int:
    """Return when a daemon that runs again has adopted or removed its quiet addresses."""
    return host.up_ms + bounds.ADOPT_MS + limits.contact_ms if down.quiet and host.runs else NEVER


def _expiry_ms(host: Host, down: Down, life_ms: int, limits: Bounds) -> int:
    """Return when the addresses of a daemon that went down no longer answer. A paused kernel counts no time."""
    begin_ms = max(down.at_ms, host.resumed_ms) + limits.drift(limits.dead_ms)
    return begin_ms + min(life_ms + LATE_MS, down.fence_ms)


def _service_lease(world: World, host: Host, limits: Bounds) -> Excuse | None:
    """systemd stops the units of a killed or frozen daemon when their lease ends."""
    down = world.history.downs.get(host.name)
    if down is None:
        return None
    life_ms = max(limits.dead_ms - 2 * down.keepalive_ms, limits.keepalive_ms + bounds.SERVICE_STALL_MS)
    until = max(down.at_ms, host.resumed_ms) + life_ms + 2 * limits.job_ms + limits.drift(life_ms)
    return Excuse(until, "lease of a daemon that is down")


def _unit_edited(world: World, unit: str, since: int, stop_ms: int) -> Excuse | None:
    """A member whose configuration does not have a unit yet, or no longer has it, does not stop it."""
    named = [any(unit in g.units and h.name in g.members for g in h.config.groups) for h in world.hosts.values()]
    if world.unit_edited_ms.get(unit, -NEVER) > since - bounds.of(world).placed_ms:
        return Excuse(world.quiet.same_ms + stop_ms if any(named) else NEVER, "unit was edited")
    return None


# -- facts for other invariants


def gives_up(world: World, host: Host, address: Address) -> bool:
    """Return whether the host gives up an address of another owner's group just now ([SKEW-10]).

    Its kernel needs a moment to remove the address.
    """
    return _is_recent(world, host, world.history.kept_ms(address, host.name))


def was_unnamed(world: World, host: Host, address: Address) -> bool:
    """Return whether the host removes the address because a configuration just now had it in no group."""
    return _is_recent(world, host, world.history.unnamed_ms.get((address, host.name)))


def replies_may_be_late(world: World, host: Host, at_ms: int) -> bool:
    """Return whether the network was so slow that a living owner could miss the host's fastTakeover.timeout.

    The kernel's echo replies must be late or lost, and the daemon's frame must be late too ([FAST-3]).
    """
    timeout_ms = host.config.fast_takeover_ms
    network = world.network
    echoes_may_fail = 2 * network.slow_ms >= timeout_ms or network.echo_lost_ms >= at_ms - timeout_ms
    frame_may_be_late = 2 * bounds.of(world).delay_ms >= ASKING_SHARE * timeout_ms
    return echoes_may_fail and frame_may_be_late


def never_heard_old_owner(world: World, host: Host, group: str) -> bool:
    """Return whether the host took over from an owner whose frames it could not read (section 24).

    It knew that owner only through other members, or with another configuration.
    """
    claims = [d for _, d in host.decisions if d.group == group and d.before not in OWNING and d.after in OWNING]
    former = claims[-1].peer if claims else None
    if former is None or former == host.name or host.node is None:
        return False
    down = world.history.downs.get(former)
    started_later = down is not None and down.at_ms <= world.history.started_ms[host.name] <= world.hosts[former].up_ms
    owned_ms = [at for at, d in world.hosts[former].decisions if d.group == group and d.before in OWNING]
    differs = world.hosts[former].config.generation != host.config.generation
    other_configuration = differs or (bool(owned_ms) and world.quiet.same_ms >= owned_ms[-1])
    return started_later or other_configuration or host.node.members.last_heard_ms(former) is None


def missed_move(world: World, address: Address, x: Host, y: Host) -> bool:
    """Return whether one host lacks a move of the address to another group, and the other one could not wait for it.

    They were out of contact since, their claims have crossed, the outdated one claimed only after initDeadInterval, or
    the other one has skipped an edit and got only its reversal. Frames name no addresses, so that host cannot learn of
    the move from them (docs/protocol.md, section 24).
    """
    old, new = sorted((x, y), key=lambda host: host.config.generation)
    groups = old.group_of(address), new.group_of(address)
    moved_ms = world.added_ms.get((groups[1], address), NEVER)  # a later move may have reached neither of them
    apart = max(old.up_ms, new.up_ms, world.network.lost_ms(x.name, y.name)) > moved_ms
    first_ms, last_ms = sorted(world.history.claimed_ms.get((h.group_of(address) or "", h.name), 0) for h in (x, y))
    apart |= first_ms >= moved_ms and last_ms - first_ms <= bounds.of(world).exchange_ms
    old_claim_ms = world.history.claimed_ms.get((groups[0] or "", old.name), 0)
    apart |= old_claim_ms - moved_ms >= new.config.init_dead_ms
    skipped = set(world.history.generations[old.name]).difference(world.history.generations[new.name])
    apart |= old.config.generation in skipped and world.added_ms.get((groups[0], address), NEVER) < moved_ms < NEVER
    states = [world.history.states.get(host.group_of(address) or "", {}).get(host.name) for host in (old, new)]
    return None not in groups and groups[0] != groups[1] and apart and State.STANDBY not in states


def _is_recent(world: World, host: Host, kept_ms: int | None) -> bool:
    """Return whether the kernel may still have an address that the daemon gave up at that time."""
    if kept_ms is None:
        return False
    limits = bounds.of(world)
    moment_ms = 2 * limits.netlink_ms + limits.drift(0)  # a renewal may be in progress
    down = world.history.downs.get(host.name)
    if down is not None and kept_ms <= down.at_ms <= kept_ms + moment_ms:
        kept_ms = max(kept_ms, host.up_ms)  # the daemon was frozen before it could ask the kernel
    return world.now <= kept_ms + moment_ms
