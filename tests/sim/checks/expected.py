"""Which host should own a group, computed without the core's code (docs/protocol.md [ELECT-4] and [ELECT-5])."""

from __future__ import annotations

import enum
import typing

from sim.checks import bounds
from vyos_api.agent.node_config import OBJECTS_CHECK, Group

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World


class Fitness(enum.Enum):
    """Whether a host can own a group."""

    FIT = "fit"
    UNFIT = "unfit"
    UNSURE = "unsure"
    """It failed, and may still back off."""


def is_fit(host: Host, group: Group) -> bool:
    """Return whether the host can hold the group's addresses now, from the facts that the simulator knows."""
    if host.name not in group.members or host.name in group.maintenance or not host.runs:
        return False
    if not all(host.kernel.carrier.get(address.interface or "", True) for address in group.addresses):
        return False
    if any(check.on_failure == "Release" and (group.name, check.name) in host.failing for check in group.checks):
        return False
    refused = occupies(host, group) or not host.kernel.refuses.isdisjoint(group.addresses)
    return not refused and host.systemd.absent.isdisjoint(group.units)


def fitness(world: World, host: Host, group: Group) -> Fitness:
    """Return whether the host can own the group for good, with its host services."""
    if not is_fit(host, group) or not host.systemd.fails.isdisjoint(group.units):
        return Fitness.UNFIT
    if group.connection_sync and group.auto_failback and world.stalled_copies:
        return Fitness.UNSURE
    if world.history.backs_off(host.name, group.name, bounds.of(world).placed_ms):
        return Fitness.UNSURE
    return Fitness.FIT if host.systemd.stuck.isdisjoint(group.units) else Fitness.UNSURE


def occupies(host: Host, group: Group) -> bool:
    """Return whether the machine has one of the group's addresses configured permanently."""
    return any(address.ip in host.kernel.occupied for address in group.addresses)


def reached(host: Host, group: Group) -> tuple[int, int]:
    """Return how many of the group's checks the host passes, and how many of its monitors it reaches."""
    passed = sum((group.name, check.name) not in host.failing for check in group.checks)
    if group.objects and host.node is not None:  # only the daemon knows which refusal it still remembers
        passed += host.node.report().checks.get(group.name, {}).get(OBJECTS_CHECK) is not False
    return passed, sum(host.monitors.get(m, True) for m in group.monitors)


def handicap(host: Host, group: Group) -> tuple[int, ...]:
    """Return the host's own handicap, because only the daemon knows which failure it still remembers."""
    reports = host.node.report().groups if host.node is not None and group.is_gateway else ()
    return next((c.handicap for g in reports if g.name == group.name for c in g.candidates if c.name == host.name), ())


def expected_owners(world: World, group: Group) -> set[str] | None:
    """Return the hosts of which one must own the group in the end. None: unknown, or no host can own it."""
    fit = {h.name: fitness(world, h, group) for h in world.hosts.values()}
    if Fitness.UNSURE in fit.values():
        return None
    if any(occupies(h, group) for h in world.hosts.values()):
        return None  # a group with an owner keeps it, and a group without one stays without
    able = [world.hosts[n] for n, f in fit.items() if f is Fitness.FIT]
    willing = [h for h in able if not h.config.standby] or able
    if not willing:
        return None
    least = min(handicap(h, group) for h in willing)
    willing = [h for h in willing if handicap(h, group) == least]
    most = max(reached(h, group) for h in willing)
    best = {h.name for h in willing if reached(h, group) == most}
    if group.auto_failback:
        return {min(best, key=group.members.index)}
    return best
